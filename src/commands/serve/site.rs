//! Maps URL paths to result files and to pages rendered from them on demand. A suite run's
//! `index.html` and a run's `report.html` are rendered on every request, so they reflect later
//! suite runs. No URL or symbolic link can reach outside the results directory.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};

use history::{Header, HistoryBuilder, Options};
use records::night::unfinished::STAGED;
use records::night::unfinished::SuiteProgress;
use records::night::{NIGHT, Night, RESULT, folders, read_file};
use records::result::RunResult;
use records::results::{PUBLISHED, is_night, wall_clock};
use report::published::SUMS;
use report::regressions::{ImpactTrends, Record};
use report::site::{self as pages, Entry, Side, Suite};
use report::trends::{NIGHTS_SHOWN, Trends};

use crate::runner::store;
use crate::strategies::kinds::{self, Kind};

const INDEX: &str = "index.html";
const REPORT: &str = "report.html";
/// The memory limit for reading a history to render its page.
const HISTORY_BYTES_MAX: u64 = 1 << 30;
/// The number of runs per suite on the overview page.
const OVERVIEW_RUNS: usize = 14;

pub enum Reply {
    Page {
        html: String,
        /// Whether the page should refresh, because a suite is still running.
        is_live: bool,
    },
    File {
        file: File,
        bytes: u64,
        /// The media type.
        kind: &'static str,
    },
    Redirect(String),
    Refused {
        status: u16,
        why: String,
    },
}

impl Reply {
    pub fn refused(status: u16, why: &str) -> Reply {
        let why = why.to_owned();
        Reply::Refused { status, why }
    }

    fn page(html: String) -> Reply {
        let is_live = false;
        Reply::Page { html, is_live }
    }

    fn not_found() -> Reply {
        Reply::refused(404, "There is no such file or directory in the results.")
    }
}

pub struct Site {
    root: PathBuf,
}

impl Site {
    /// Opens a results directory.
    ///
    /// # Errors
    /// If it is not a readable directory, or is inside a suite run, whose page links to its
    /// siblings.
    pub fn new(root: &Path) -> io::Result<Site> {
        fs::read_dir(root)?;
        let root = fs::canonicalize(root)?;
        if root.ancestors().any(is_suite_run_dir) {
            return Err(io::Error::other(
                "expected a results directory, found a suite run or part of one",
            ));
        }
        Ok(Site { root })
    }

    /// Routes a request's path and query.
    pub fn route(&self, path: &str, query: Option<&str>) -> Reply {
        let Some(inside) = decode_path(path) else {
            return Reply::not_found();
        };
        let has_trailing_slash = path.ends_with('/');
        if inside.as_os_str().is_empty()
            && let Some(query) = query
        {
            return self.comparison_page(query);
        }
        // These pages are rendered on demand, so their files need not exist.
        if let (Some(name), Some(folder)) = (inside.file_name(), inside.parent())
            && !has_trailing_slash
        {
            let rendered = match self.resolve_within_root(folder) {
                Some(dir) if name == INDEX => render_suite_run_page(&dir),
                Some(dir) if name == REPORT => render_run_page(&dir),
                _ => None,
            };
            if let Some(reply) = rendered {
                return reply;
            }
        }
        let Some(found) = self.resolve_within_root(&inside) else {
            return Reply::not_found();
        };
        match found.is_dir() {
            false => serve_file(&found),
            // Relative links on a directory's page need the trailing slash.
            true if !has_trailing_slash => Reply::Redirect(format!("{path}/")),
            true => self.directory_page(&found, path),
        }
    }

    /// Canonicalizes a path; `None` if it leaves the results directory.
    fn resolve_within_root(&self, inside: &Path) -> Option<PathBuf> {
        let found = fs::canonicalize(self.root.join(inside)).ok()?;
        found.starts_with(&self.root).then_some(found)
    }

    fn directory_page(&self, dir: &Path, path: &str) -> Reply {
        if dir.join(RESULT).is_file() {
            return Reply::Redirect(format!("{path}{REPORT}"));
        }
        if is_suite_run_dir(dir) || is_published_report(dir) {
            return Reply::Redirect(format!("{path}{INDEX}"));
        }
        let inside = dir
            .strip_prefix(&self.root)
            .unwrap_or(dir)
            .to_string_lossy();
        if is_suite_dir(dir) {
            let suite = read_suite(dir, &inside, NIGHTS_SHOWN);
            return Reply::Page {
                html: pages::suite(&suite, &ImpactTrends::read(dir, NIGHTS_SHOWN)),
                is_live: is_live(&suite),
            };
        }
        let (suites, mut others): (Vec<String>, Vec<String>) = folders(dir)
            .into_iter()
            .partition(|name| is_suite_dir(&dir.join(name)));
        let mut reports =
            Vec::from_iter(others.extract_if(.., |it| is_published_report(&dir.join(it))));
        let below = folders(&dir.join(PUBLISHED)).into_iter();
        reports.extend(
            below
                .map(|name| format!("{PUBLISHED}/{name}"))
                .filter(|path| is_published_report(&dir.join(path))),
        );
        if inside.is_empty() || !suites.is_empty() || !reports.is_empty() {
            let suites = suites.iter();
            let suites: Vec<Suite> = suites
                .map(|name| read_suite(&dir.join(name), name, OVERVIEW_RUNS))
                .collect();
            return Reply::Page {
                html: pages::suites(Some(dir), &suites, &reports, &others),
                is_live: suites.iter().any(is_live),
            };
        }
        let has_begun = dir.join("nodes").is_dir() || dir.join(STAGED).is_file();
        let is_running = dir.ancestors().skip(1).any(is_suite_run_dir) && has_begun;
        let about = if is_running {
            "This run has no result yet. Files written so far:"
        } else {
            ""
        };
        Reply::Page {
            html: pages::folder(&inside, about, &list_directory(dir)),
            is_live: is_running,
        }
    }

    fn comparison_page(&self, query: &str) -> Reply {
        let asked = |name: &str| {
            let mut pairs = form_urlencoded::parse(query.as_bytes());
            let (_, path) = pairs.find(|(key, _)| key == name)?;
            let inside = safe_relative_path(Path::new(path.trim_start_matches('/')))?;
            let dir = self.resolve_within_root(&inside)?;
            let night = kinds::read(&dir, Night::read_or_run).ok()?;
            Some((path.into_owned(), night, dir))
        };
        let (Some(a), Some(b)) = (asked("a"), asked("b")) else {
            return Reply::refused(
                404,
                "To compare, name two suite runs or two single runs: /?a=SUITE/RUN&b=SUITE/RUN",
            );
        };
        let side = |(path, night)| Side { path, night };
        Reply::page(pages::compared(
            side((&a.0, &a.1)),
            side((&b.0, &b.1)),
            Some([&a.2, &b.2]),
        ))
    }
}

/// Decodes a request's path into a relative path without `..`.
fn decode_path(path: &str) -> Option<PathBuf> {
    let path = percent_encoding::percent_decode_str(path)
        .decode_utf8()
        .ok()?;
    safe_relative_path(Path::new(path.trim_start_matches('/')))
}

/// The path, if it is relative and consists only of plain names.
fn safe_relative_path(path: &Path) -> Option<PathBuf> {
    let is_name = |part: Component<'_>| matches!(part, Component::Normal(_));
    let is_clean = !path.to_string_lossy().contains('\0');
    (is_clean && path.components().all(is_name)).then(|| path.to_owned())
}

/// Whether a directory is that of a suite run.
fn is_suite_run_dir(dir: &Path) -> bool {
    let name = dir.file_name().unwrap_or_default();
    dir.join(NIGHT).is_file() || is_night(&name.to_string_lossy())
}

fn is_published_report(dir: &Path) -> bool {
    dir.join(SUMS).is_file() && dir.join(INDEX).is_file()
}

/// Whether a directory contains suite runs, searches or sweeps.
fn is_suite_dir(dir: &Path) -> bool {
    let is_result = |name: &String| is_night(name) || Kind::is_own_name(name);
    !dir.ends_with(PUBLISHED) && folders(dir).iter().any(is_result)
}

/// Reads the latest runs of a suite. `path` is its directory relative to the root.
fn read_suite(dir: &Path, path: &str, nights_max: usize) -> Suite {
    let trends = kinds::trends(dir, nights_max);
    let unfinished = trends.nights.last().and_then(|night| {
        let dir = dir.join(&night.name);
        match Kind::of(&dir) {
            Some(_) => store::is_locked(&dir).then(|| SuiteProgress {
                begun: Vec::new(),
                last_sign: night.finished(),
                is_going_on: true,
            }),
            None => SuiteProgress::of(&dir, night, wall_clock()),
        }
    });
    Suite {
        name: dir
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
        path: path.to_owned(),
        trends,
        unfinished,
    }
}

/// Whether the latest run of a suite is still in progress.
fn is_live(suite: &Suite) -> bool {
    let unfinished = suite.unfinished.as_ref();
    unfinished.is_some_and(|unfinished| unfinished.is_going_on)
}

/// Renders the page of the suite run in this directory, if there is one.
fn render_suite_run_page(dir: &Path) -> Option<Reply> {
    if !is_suite_run_dir(dir) {
        // Until a search or a sweep has written its page, its files are listed.
        let has_no_page = Kind::of(dir).is_some() && !dir.join(INDEX).exists();
        return has_no_page.then(|| Reply::Redirect("./".to_owned()));
    }
    let night = Night::read(dir)?.with_impact(dir);
    let trends = Trends::read(dir.parent()?, NIGHTS_SHOWN);
    let unfinished = SuiteProgress::of(dir, &night, wall_clock());
    let is_live = unfinished.as_ref().is_some_and(|run| run.is_going_on);
    let impact = ImpactTrends::until(dir, &night);
    let exit = Record::stored_exit(dir, &night);
    let html = report::index::render(&night, exit, &trends, &impact, unfinished.as_ref());
    Some(Reply::Page { html, is_live })
}

/// Renders the page of the run in this directory, if there is one.
fn render_run_page(dir: &Path) -> Option<Reply> {
    let text = read_file(&dir.join(RESULT)).transpose()?;
    let result =
        text.and_then(|text| RunResult::from_json(&text).map_err(|error| error.to_string()));
    let mut result = match result {
        Ok(result) => result,
        Err(why) => {
            let about = format!("{RESULT} cannot be read: {why}. Files in this directory:");
            let inside = dir.to_string_lossy();
            return Some(Reply::page(pages::folder(
                &inside,
                &about,
                &list_directory(dir),
            )));
        }
    };
    records::results::fill_impact(&mut result, dir);
    let options = Options {
        bytes_max: Some(HISTORY_BYTES_MAX),
        ..Options::default()
    };
    let path = dir.join("history.jsonl");
    let read = path_if_regular_file(&path).map(|path| history::read_path_with(path, &options));
    let history = match read {
        Some(Ok(read)) => {
            result.notes.extend(read.warnings);
            read.history
        }
        other => {
            let why = match other {
                Some(Err(error)) => error.to_string(),
                _ => "it is missing or not a regular file".to_owned(),
            };
            let why = format!("history.jsonl is not shown: {why}");
            result.notes.push(why);
            HistoryBuilder::new(Header::new(&result.workload, &[])).finish()
        }
    };
    Some(Reply::page(report::html::render(
        &result,
        &history,
        Some(dir),
    )))
}

/// The path, if it is a regular file and not a link. Reading a pipe could block forever.
fn path_if_regular_file(path: &Path) -> Option<&Path> {
    let file = fs::symlink_metadata(path).ok()?;
    file.is_file().then_some(path)
}

/// Serves a file unchanged. Only `.html` files are served as HTML.
fn serve_file(path: &Path) -> Reply {
    let opened = OpenOptions::new()
        .read(true)
        .custom_flags(nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK)
        .open(path);
    let (about, file) = match opened.and_then(|file| Ok((file.metadata()?, file))) {
        Ok(opened) => opened,
        Err(error) => return Reply::refused(403, &format!("This file cannot be read: {error}.")),
    };
    if !about.is_file() {
        return Reply::refused(403, "This is not a regular file.");
    }
    let kind = match path.extension().and_then(|kind| kind.to_str()) {
        Some("html") => "text/html; charset=utf-8",
        Some("json" | "jsonl" | "log" | "toml" | "md" | "xml" | "prom" | "txt" | "py" | "sh") => {
            "text/plain; charset=utf-8"
        }
        _ => "application/octet-stream",
    };
    Reply::File {
        file,
        bytes: about.len(),
        kind,
    }
}

/// Lists a directory, subdirectories first.
fn list_directory(dir: &Path) -> Vec<Entry> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut entries: Vec<Entry> = entries
        .filter_map(|entry| {
            let about = entry.metadata().ok()?;
            let name = entry.file_name().into_string().ok()?;
            let bytes = (!about.is_dir()).then_some(about.len());
            Some(Entry { name, bytes })
        })
        .collect();
    entries.sort_by(|a, b| (a.bytes.is_some(), &a.name).cmp(&(b.bytes.is_some(), &b.name)));
    entries
}

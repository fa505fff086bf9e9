//! Copies records and their runs without payloads and the paths of this host. The copies are
//! verified, since those are what readers get, and nothing is written unless all of them verify.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use records::night::folders;
use records::result::Exit;
use records::results::{PUBLISHED, read_result};
use report::published::{
    ABOUT, EVIDENCE, MANIFEST, RUNS, SUMS, SYSTEM_SOURCE, is_unfinished, replace_files, write_files,
};
use systems::scratch::Scratch;

use super::earlier_releases;
use super::evidence::{self, Evidence};
use super::recheck::unconfirmed;
use super::verifier::{Verifiable, Verifier};
use crate::runner::store::{self, Record, copy_tree};
use crate::strategies::pages::About;
use support::check::custom::Permission;
use support::error::Failure;
use support::output;
use support::sharing::host_paths::HostPaths;
use support::sharing::logs::{self, Logs};
use support::sharing::payloads;
use support::sharing::runs::{self, Changes, Filter};

pub struct Options {
    pub out: Option<PathBuf>,
    pub disclose: bool,
    /// Whether the logs of the user's own programs are wanted.
    pub logs: bool,
    pub history_bytes_max: u64,
    pub permission: Permission,
}

impl Options {
    /// The report's directory, which by default has this name.
    pub(super) fn destination(&self, name: &str) -> PathBuf {
        let default = || PathBuf::from_iter(["results", PUBLISHED, name]);
        self.out.clone().unwrap_or_else(default)
    }
}

pub(super) trait Publishable: Record + Verifiable {
    /// Whether its pages show the `about.toml` of the report's directory. Only such a report can be
    /// published again in place, which an author does after each edit.
    const TAKES_ABOUT: bool = false;

    /// Refuses a record that an earlier release may have stored with a secret in it.
    fn check_harmless(&self) -> Result<(), Failure> {
        Ok(())
    }

    /// Refuses a record that would make an empty or misleading report.
    fn check_publishable(&self) -> Result<(), Failure> {
        match self.head().shard.filter(|it| it.count() > 1) {
            Some(shard) => Err(Failure::usage(anyhow!(
                "it is only shard {shard}: publish the result of `schism merge`"
            ))),
            None => Ok(()),
        }
    }

    fn has_new_findings(&self) -> bool;

    /// Whether schism wrote its system itself, so that no run has a program of the user's.
    fn has_generated_system(&self) -> bool {
        false
    }

    /// Replaces the figures that another version measured, since the report's pages are this version's.
    async fn measure_again(&mut self, _root: &Path, _permission: Permission) {}

    /// Removes the lines of logs that no pattern matched, if it has any outside its sentences.
    fn remove_unmatched_lines(&mut self) {}

    /// Chooses the runs below `root` that the archive will lack, because their compressed histories exceed
    /// `bytes_max`. They are verified with the others first.
    fn leave_out_large_runs(&mut self, _root: &Path, _bytes_max: u64) {}

    /// Tells it that the report's front page, one directory up, shows it beside others.
    fn link_to_overview(&mut self, _has_overview: bool) {}

    /// Writes the record's files. Returns the directory of the user's system, if it has left that out.
    fn write_record(&mut self, dir: &Path) -> anyhow::Result<Option<String>>;

    /// Copies what readers need of its runs.
    fn copy_runs(&self, copier: &mut Copier<'_>) -> anyhow::Result<()>;

    fn write_pages(&self, evidence: &Evidence) -> anyhow::Result<()>;
}

pub(super) struct Copier<'a> {
    pub from: &'a Path,
    pub to: &'a Path,
    pub filter: Filter<'a>,
    pub changes: &'a mut Changes,
    /// The directory of the report's pages.
    pages: &'a Path,
}

impl Copier<'_> {
    /// Copies runs into the archive. Only the `linked` ones keep their page, which goes beside it.
    pub fn copy_whole_runs(&mut self, all: &[String], linked: &[&String]) -> anyhow::Result<()> {
        for run in all {
            let copy = self.to.join(run);
            runs::copy(&self.from.join(run), &copy, self.filter, self.changes)?;
            let page = copy.join("report.html");
            if linked.contains(&run)
                && let Some((result, history)) = runs::read_for_page(&copy)
            {
                fs::create_dir_all(self.pages.join(run))?;
                let html = report::html::render_beside_archive(&result, &history, &copy, run);
                fs::write(self.pages.join(run).join("report.html"), html)?;
            }
            if page.exists() {
                fs::remove_file(page)?;
            }
        }
        Ok(())
    }
}

/// Reads a record, unless it must not be published.
pub(super) fn read<R: Publishable>(dir: &Path, options: &Options) -> Result<R, Failure> {
    let record: R = store::read(dir)?;
    let place = dir.display();
    record
        .check_harmless()
        .map_err(|failure| in_dir(dir, failure))?;
    if record.has_new_findings() && !options.disclose {
        return Err(Failure::usage(anyhow!(
            "{place} has new findings, which may be unreported bugs: publish them with `--disclose`"
        )));
    }
    record
        .check_publishable()
        .map_err(|failure| in_dir(dir, failure))?;
    Ok(record)
}

fn in_dir(dir: &Path, failure: Failure) -> Failure {
    Failure::new(
        failure.exit,
        failure.error.context(dir.display().to_string()),
    )
}

/// Publishes the record of `dir` by itself.
pub(super) async fn publish<R: Publishable>(
    dir: &Path,
    record: R,
    options: &Options,
) -> Result<PathBuf, Failure> {
    let mut publisher = Publisher::new::<R>(&format!("{}-{}", R::NOUN, record.head().id), options)?;
    publisher.add(dir, record, "").await?;
    publisher.deliver()
}

pub(super) struct Publisher {
    pub staged: Scratch,
    out: PathBuf,
    is_replaceable: bool,
    history_bytes_max: u64,
    wants_logs: bool,
    has_left_out_logs: bool,
    changes: Changes,
    verifier: Verifier,
}

impl Publisher {
    pub fn new<R: Publishable>(
        default_name: &str,
        options: &Options,
    ) -> Result<Publisher, Failure> {
        let out = options.destination(default_name);
        let staged = Scratch::new()?;
        let mut entries = out.read_dir().into_iter().flatten().flatten();
        let is_free = if R::TAKES_ABOUT {
            let is_earlier_report = out.join(SUMS).is_file() && !out.join(MANIFEST).exists();
            is_earlier_report || entries.all(|entry| entry.file_name() == ABOUT)
        } else {
            entries.next().is_none()
        };
        if !is_free && !is_unfinished(&out) {
            return Err(Failure::usage(anyhow!(
                "{} is not empty: choose another directory with --out",
                out.display()
            )));
        }
        if out.join(ABOUT).is_file() {
            About::read(&out).map_err(Failure::usage)?;
            fs::copy(out.join(ABOUT), staged.path().join(ABOUT))?;
        }
        Ok(Publisher {
            staged,
            out,
            is_replaceable: R::TAKES_ABOUT,
            history_bytes_max: options.history_bytes_max,
            wants_logs: options.logs,
            has_left_out_logs: false,
            changes: Changes::default(),
            verifier: Verifier::new(options.permission),
        })
    }

    /// Stages and verifies a copy in the report's subdirectory `name`, and returns the copy's record.
    pub async fn add<R: Publishable>(
        &mut self,
        dir: &Path,
        mut record: R,
        name: &str,
    ) -> Result<R, Failure> {
        let failed = || format!("cannot copy {}", dir.display());
        let source = Evidence::open(dir, R::IS_ARCHIVED && dir.join(EVIDENCE).is_file())
            .with_context(failed)?;
        if source.unpacked.is_some() {
            // A published report has the pages of its runs only beside the archive.
            copy_tree(&dir.join(RUNS), &source.root().join(RUNS)).with_context(failed)?;
        }
        let copy = Evidence {
            dir: self.staged.path().join(name),
            unpacked: R::IS_ARCHIVED.then(Scratch::new).transpose()?,
        };
        fs::create_dir_all(&copy.dir)?;
        let inspected = inspect_runs(source.root()).map_err(|failure| in_dir(dir, failure))?;
        if !record.is_current(&source) {
            record
                .measure_again(source.root(), self.verifier.permission)
                .await;
        }
        let has_own_programs = inspected && !record.has_generated_system();
        let mut logs = Logs::All;
        if has_own_programs && !self.wants_logs {
            logs = Logs::OfBuiltInServers;
            self.has_left_out_logs = true;
            record.remove_unmatched_lines();
        }
        record.link_to_overview(!name.is_empty());
        record.leave_out_large_runs(source.root(), self.history_bytes_max);
        let paths = host_paths(source.root(), record.write_record(&copy.dir)?)?;
        for path in R::FILES.iter().map(|it| copy.dir.join(it)) {
            let mut text = fs::read(&path)?;
            if logs != Logs::All {
                text = logs::remove_from_json(text);
            }
            fs::write(&path, paths.remove_from(&text))?;
        }
        let record: R = store::read(&copy.dir)?;
        let mut copier = Copier {
            from: source.root(),
            to: copy.root(),
            filter: Filter {
                paths: &paths,
                logs,
            },
            changes: &mut self.changes,
            pages: &copy.dir,
        };
        record.copy_runs(&mut copier).with_context(failed)?;
        record.write_pages(&copy)?;
        self.verifier.prefix = format!("{}: ", dir.display());
        // The copy need not have the runs that the record omits.
        self.verifier.check_omissions(&record, source.root());
        self.verifier.check(&record, &copy).await;
        for run in record.runs() {
            let path = copy.root().join(&run);
            if record.leaves_out(&run) && path.exists() {
                fs::remove_dir_all(path)?;
            }
        }
        if R::IS_ARCHIVED {
            fs::write(copy.dir.join(EVIDENCE), evidence::pack(copy.root())?)?;
        }
        Ok(record)
    }

    /// Writes the report, and tells the author what to review.
    pub fn deliver(self) -> Result<PathBuf, Failure> {
        if self.verifier.exit != Exit::Passed {
            if self.changes.has_changed_history {
                output::eprintln(
                    "payloads or paths of this host were removed from the histories before the check; keep such paths out of keys, values and custom checkers",
                );
            }
            return Err(unconfirmed(
                "nothing was published, because the runs do not confirm their record\nhint: restore those runs, or run them again",
            ));
        }
        let write = if self.is_replaceable {
            replace_files
        } else {
            write_files
        };
        if let Some(file) = write(&self.out, self.staged.path())? {
            return Err(not_written_by_schism(&file));
        }
        if self.changes.without_payloads > 0 {
            output::eprintln(payloads::NOTICE);
        }
        for name in self.changes.definitions.iter().map(|it| it.display()) {
            output::warning(format_args!(
                "{name} named a path of this host; readers must fill in their own to run the plans"
            ));
        }
        for name in self.changes.left_out.iter().map(|it| it.display()) {
            output::warning(format_args!(
                "{name} is left out, because it has a key, or is binary and has a path of this host"
            ));
        }
        if self.has_left_out_logs {
            output::eprintln(logs::NOTICE);
        }
        Ok(self.out)
    }
}

/// Refuses the runs below `root` if an earlier release may have stored a secret in one. Returns whether any has
/// a program of the user's.
fn inspect_runs(root: &Path) -> Result<bool, Failure> {
    let mut has_own_programs = false;
    for name in folders(&root.join(RUNS)) {
        let dir = root.join(RUNS).join(name);
        // The check of the copy reports a damaged result.
        if let Ok(Some(run)) = read_result(&dir) {
            earlier_releases::check_harmless(&dir, &run)?;
            has_own_programs |= logs::has_own_programs(&run);
        }
    }
    Ok(has_own_programs)
}

pub(super) fn not_written_by_schism(file: &Path) -> Failure {
    Failure::usage(anyhow!(
        "{}: schism did not write this file, or it was edited: move it away, or choose another directory with --out",
        file.display()
    ))
}

/// The paths of this host that the runs below `dir` may name. Each shard and each resumed session
/// may have had the system in another directory.
pub(super) fn host_paths(
    dir: &Path,
    system_dir: Option<String>,
) -> Result<HostPaths, regex::Error> {
    let sources = [dir.to_owned(), dir.join(RUNS)]
        .into_iter()
        .flat_map(|parent| folders(&parent).into_iter().map(move |it| parent.join(it)))
        .filter_map(|it| fs::read_to_string(it.join(SYSTEM_SOURCE)).ok());
    let systems = Vec::from_iter(sources.chain(system_dir).map(PathBuf::from));
    let own = [
        dir.canonicalize().ok(),
        std::env::home_dir(),
        Some(systems::software::cache_home()),
    ];
    HostPaths::new(&systems, &Vec::from_iter(own.into_iter().flatten()))
}

//! Copies a run for publication: the files that the run wrote, without the author's paths and without
//! the payloads of wire messages.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use history::{Header, History, HistoryBuilder};
use records::inventory;
use records::night::RESULT;
use records::result::RunResult;
use records::results::{digest_of, read_measured_result, read_result, write_result};
use regex::bytes::Regex;
use report::published::{self, CLAIMS, HISTORY, SUITE, SYSTEM_SOURCE};

use super::host_paths::HostPaths;
use super::kind::{Kind, has_extension, is_hidden};
use super::logs::{self, Logs};
use super::payloads;

/// The files that have the digests of the others.
const WITH_DIGESTS: [&str; 3] = ["result.json", "report.html", "report.md"];

/// How the copies differ from their runs, beyond logs and reports.
#[derive(Debug, Default)]
pub struct Changes {
    pub has_changed_history: bool,
    /// How many histories have lost payloads.
    pub without_payloads: usize,
    /// The plans and definitions in which a path was replaced.
    pub definitions: BTreeSet<PathBuf>,
    /// Keys, and binary files with a path.
    pub left_out: BTreeSet<PathBuf>,
}

/// What the copies lack.
#[derive(Clone, Copy)]
pub struct Filter<'a> {
    pub paths: &'a HostPaths,
    pub logs: Logs,
}

pub fn copy(from: &Path, to: &Path, filter: Filter<'_>, changes: &mut Changes) -> io::Result<()> {
    let before = changes.without_payloads;
    copy_files(from, to, inventory::generated_files(from)?, filter, changes)?;
    let result = read_result(to).ok().flatten();
    // An earlier release stored the command line as it was.
    let has_raw_arguments = result.as_ref().is_some_and(|run| !run.withholds_values);
    if let Some(mut result) = result.filter(|_| has_raw_arguments) {
        result.argv.clear();
        write_result(to, &result).map_err(io::Error::other)?;
    }
    if changes.without_payloads > before || filter.logs != Logs::All || has_raw_arguments {
        render_again(to)?;
    }
    inventory::record(to).map_err(io::Error::other)
}

/// The result and the history of a run. The history is empty if the run has none that can be read.
pub fn read_for_page(run: &Path) -> Option<(RunResult, History)> {
    let result = read_measured_result(run).ok()??;
    let read = published::history_of(run).and_then(|path| history::read_path(&path).ok());
    let empty = || HistoryBuilder::new(Header::new(&result.workload, &[])).finish();
    let history = read.map_or_else(empty, |read| read.history);
    Some((result, history))
}

/// Replaces a copy's pages, which also show what its other files have lost.
fn render_again(run: &Path) -> io::Result<()> {
    let [html, markdown] = ["report.html", "report.md"].map(|name| run.join(name));
    for page in [&html, &markdown].into_iter().filter(|page| page.exists()) {
        fs::remove_file(page)?;
    }
    let Some((result, history)) = read_for_page(run) else {
        return Ok(());
    };
    fs::write(markdown, report::markdown::render(&result))?;
    fs::write(html, report::html::render(&result, &history, Some(run)))
}

/// A history without payloads, and without the lines of logs that are left out; `None` if it has neither.
pub fn public_history(history: &[u8], logs: Logs, changes: &mut Changes) -> Option<Vec<u8>> {
    let without_payloads = payloads::remove(history);
    changes.without_payloads += usize::from(without_payloads.is_some());
    if logs == Logs::All {
        return without_payloads;
    }
    logs::remove_from_history(without_payloads.as_deref().unwrap_or(history)).or(without_payloads)
}

/// Copies those of the named files that exist and are not private.
pub fn copy_files(
    from: &Path,
    to: &Path,
    mut names: Vec<PathBuf>,
    Filter { paths, logs }: Filter<'_>,
    changes: &mut Changes,
) -> io::Result<()> {
    if logs != Logs::All {
        let result = read_result(from).ok().flatten();
        let system = result.map(|run| run.system.name).unwrap_or_default();
        names.retain(|name| !logs::is_own_output(name, &system));
    }
    names.retain(|name| {
        let is_private = |part: &std::ffi::OsStr| {
            [SYSTEM_SOURCE, CLAIMS, SUITE, "__pycache__"]
                .iter()
                .any(|it| part == *it)
        };
        let is_file = from
            .join(name)
            .symlink_metadata()
            .is_ok_and(|it| it.is_file());
        is_file && !is_hidden(name) && !name.iter().any(is_private)
    });
    let has_digests = |name: &Path| WITH_DIGESTS.iter().any(|it| name == Path::new(it));
    names.sort_by_key(|name| has_digests(name));
    let mut digests: Vec<(Regex, String)> = Vec::new();
    fs::create_dir_all(to)?;
    for name in names {
        let source = from.join(&name);
        let copy = to.join(&name);
        let is_packed = name.to_string_lossy().ends_with(".jsonl.zst");
        let original = if is_packed {
            history::read_unpacked(&source)?
        } else {
            fs::read(&source)?
        };
        let is_history = is_packed || has_extension(&name, "jsonl");
        let public = if is_history {
            public_history(&original, logs, changes)
        } else {
            (logs != Logs::All && name == Path::new(RESULT))
                .then(|| logs::remove_from_json(original.clone()))
        };
        let mut text = paths
            .remove_from(public.as_ref().unwrap_or(&original))
            .into_owned();
        let is_binary = original.contains(&0) && !has_extension(&name, "log");
        let is_key = name.iter().count() > 1 && Kind::of(&name, 0, &original) == Kind::Key;
        if is_key || (is_binary && text != original) {
            changes.left_out.insert(name);
            continue;
        }
        if has_digests(&name) {
            for (old, new) in &digests {
                text = old.replace_all(&text, new.as_bytes()).into_owned();
            }
        } else if text != original {
            digests.push((
                Regex::new(&digest_of(&original)).map_err(io::Error::other)?,
                digest_of(&text),
            ));
            changes.has_changed_history |= name.to_string_lossy().starts_with(HISTORY);
            if !is_packed && !has_extension(&name, "log txt json jsonl") {
                changes.definitions.insert(name);
            }
        }
        fs::create_dir_all(copy.parent().unwrap_or(to))?;
        fs::write(
            &copy,
            if is_packed {
                zstd::encode_all(&*text, 0)?
            } else {
                text
            },
        )?;
        fs::set_permissions(copy, source.metadata()?.permissions())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_logs(paths: &HostPaths) -> Filter<'_> {
        let logs = Logs::All;
        Filter { paths, logs }
    }

    #[test]
    fn a_copy_has_the_runs_own_files_and_the_digest_of_its_changed_history() {
        let from = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        let from = from.path();
        let to = to.path();
        let text = b"at /home/ann/db/client.py";
        fs::create_dir(from.join("db")).unwrap();
        for name in [
            "client.log",
            SYSTEM_SOURCE,
            "db/.schism-hidden.json",
            "db/store.p12",
        ] {
            fs::write(from.join(name), text).unwrap();
        }
        fs::write(from.join("db/client"), "\0/home/ann/db").unwrap();
        fs::write(from.join("history.jsonl.zst"), history::pack(text)).unwrap();
        fs::write(from.join("result.json"), digest_of(text)).unwrap();
        inventory::record(from).unwrap();
        fs::write(from.join("notes.md"), "mine").unwrap();
        let mut changes = Changes::default();
        copy(
            from,
            to,
            with_logs(&HostPaths::new(&[], &[]).unwrap()),
            &mut changes,
        )
        .unwrap();
        let expected = [
            "client.log",
            "files.json",
            "history.jsonl.zst",
            "result.json",
        ];
        assert_eq!(inventory::files_below(to).unwrap(), expected.map(Path::new));
        let history = history::read_unpacked(&to.join("history.jsonl.zst")).unwrap();
        assert_eq!(history, b"at .../client.py");
        assert_eq!(
            fs::read_to_string(to.join("result.json")).unwrap(),
            digest_of(&history)
        );
        assert!(changes.has_changed_history);
    }

    #[test]
    fn a_copy_has_payloads_neither_in_its_histories_nor_on_its_page() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let text = r#"{"schism":1,"kind":"history","workload":"conversation","rules":7}
{"i":0,"t":1,"p":"observer","type":"info","f":"message","value":{"step":"acquire","command":"CONNECT","text":"sesame"}}
"#;
        let names = [HISTORY, "full-history.jsonl", "report.html"];
        for name in names {
            fs::write(from.path().join(name), text).unwrap();
        }
        let result = serde_json::from_value(serde_json::json!({
            "schema": 2, "id": "a", "suite": "s", "cell": "a", "workload": "register",
            "system": {"name": "db", "version": "1.0", "params": {}}, "backend": "local", "seed": 1,
            "started": "2026-01-01T00:00:00Z", "duration_ms": 1, "outcome": "passed",
            "sentence": "Why.", "properties": [], "coverage": checkers::CheckResult::valid(),
            "harness": [], "faults": [], "nodes": [], "environment": {}, "argv": [],
            "replay": "", "digests": {},
        }))
        .unwrap();
        records::results::write_result(from.path(), &result).unwrap();
        inventory::record(from.path()).unwrap();
        let paths = HostPaths::new(&[], &[]).unwrap();
        copy(
            from.path(),
            to.path(),
            with_logs(&paths),
            &mut Changes::default(),
        )
        .unwrap();
        for name in names {
            let copy = fs::read_to_string(to.path().join(name)).unwrap();
            assert!(
                copy.contains("CONNECT") && !copy.contains("sesame"),
                "{name}"
            );
        }
    }
}

//! What differs between the setups of two runs: versions, programs, settings, the host, and the files
//! of the system, of which each run's directory has a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;
use toml::Value;

use crate::settings::{self, ParameterUse};
use crate::trends::versions;
use records::inventory::files_below;
use records::night::{RESULT, read_file};
use records::result::RunResult;

/// How many changed lines of one file, and how many changed files, are listed.
const LINES_MAX: usize = 4;
const FILES_MAX: usize = 8;
/// A longer line is shortened to the part in which it begins to differ.
const LINE_CHARS_MAX: usize = 80;

/// The content of files, by the name that a report gives them.
type Files = BTreeMap<String, Vec<u8>>;

/// The setting of a summary's row that stands for all of its files and programs.
const INPUTS: &str = "digest-of-inputs";

/// Describes each change from the first run to the second. Files are compared if `dirs` is given.
pub(crate) fn between(runs: [&RunResult; 2], dirs: Option<[PathBuf; 2]>) -> Vec<String> {
    let [old, new] = runs;
    let mut settings = settings::describe_changes(&old.plan, &new.plan, &ParameterUse::of(new));
    // A row of a summary records less of its setup than the run that it names.
    let of_rows = dirs
        .as_ref()
        .filter(|_| old.backend.is_empty() && new.backend.is_empty());
    let named = of_rows.map(|dirs| dirs.each_ref().map(|dir| read_run(dir)));
    let runs = match &named {
        Some([Some(old), Some(new)]) => [old, new],
        _ => runs,
    };
    let mut changes = changes_of_system(runs, dirs);
    if !changes.is_empty() {
        settings.retain(|change| !change.starts_with(INPUTS));
    }
    changes.extend(settings);
    for fact in ["processors", "kernel", "os"] {
        if let [Some(before), Some(after)] = runs.map(|run| run.environment.get(fact))
            && before != after
        {
            changes.push(format!("the host's {fact}: {before} → {after}"));
        }
    }
    changes
}

fn read_run(dir: &Path) -> Option<RunResult> {
    RunResult::from_json(&read_file(&dir.join(RESULT)).ok()??).ok()
}

fn changes_of_system(runs: [&RunResult; 2], dirs: Option<[PathBuf; 2]>) -> Vec<String> {
    let [old, new] = runs;
    let mut changes = Vec::new();
    if versions(old) != versions(new) {
        changes.push(runs.map(versions).join(" → "));
    }
    for (name, after) in &new.system.programs {
        if let Some(before) = old.system.programs.get(name).filter(|it| *it != after) {
            changes.push(format!("program {name}: SHA-256 {before:.8} → {after:.8}"));
        }
    }
    if let Some([old_dir, new_dir]) = dirs {
        for key in ["system", "resource"] {
            if let Some(before) = read_copy(old, &old_dir, key)
                && let Some(after) = read_copy(new, &new_dir, key)
            {
                changes.extend(describe_files(&before, &after));
            }
        }
    }
    changes
}

/// Reads the directory that a key of the plan names; `None` for a built-in system, which has no copy.
fn read_copy(run: &RunResult, dir: &Path, key: &str) -> Option<Files> {
    let cell = settings::parse_cell(&run.plan)?;
    let copy = dir
        .join(cell.get(key)?.as_str()?.strip_prefix("./")?)
        .canonicalize()
        .ok()?;
    // Results are untrusted, and must not make a report quote other files of this host.
    if !copy.starts_with(dir.canonicalize().ok()?) {
        return None;
    }
    let mut files = Files::new();
    for path in files_below(&copy).ok()? {
        let name = path.to_string_lossy().into_owned();
        let is_foreign =
            |part: &str| part.starts_with('.') || ["__pycache__", "schism.py"].contains(&part);
        if !name.split('/').any(is_foreign)
            && let Ok(Some(content)) = read_file(&copy.join(&path))
        {
            files.insert(name, content);
        }
    }
    split_definition(&mut files);
    Some(files)
}

/// Replaces `system.toml` by its values. The copy includes all that the system inherits, so its line
/// numbers would mean nothing to the user.
fn split_definition(files: &mut Files) -> Option<()> {
    let mut table: toml::Table = str::from_utf8(files.get("system.toml")?)
        .ok()?
        .parse()
        .ok()?;
    files.remove("system.toml");
    // The plan has the values of the parameters.
    table.remove("params");
    let mut pending = Vec::from_iter(table);
    while let Some((key, value)) = pending.pop() {
        let text = match value {
            Value::Table(table) => {
                pending.extend(
                    table
                        .into_iter()
                        .map(|it| (format!("{key}.{}", it.0), it.1)),
                );
                continue;
            }
            // Each host encrypts with its own key.
            Value::String(text) => params::encrypted::masked(&text).into_owned(),
            other => other.to_string(),
        };
        let name = key.strip_prefix("files.").unwrap_or(&key);
        files.insert(format!("{name} in system.toml"), text.into_bytes());
    }
    Some(())
}

fn describe_files(before: &Files, after: &Files) -> Vec<String> {
    let mut names = BTreeSet::from_iter(before.keys().chain(after.keys()));
    names.retain(|name| before.get(*name) != after.get(*name));
    let describe = |name: &&String| match [before, after]
        .map(|it| it.get(*name).map(|it| str::from_utf8(it)))
    {
        [None, _] => vec![format!("{name}: added")],
        [_, None] => vec![format!("{name}: removed")],
        [Some(Ok(old)), Some(Ok(new))] => describe_lines(name, old, new),
        _ => vec![format!("{name}: other content")],
    };
    let mut changes = Vec::from_iter(names.iter().take(FILES_MAX).flat_map(describe));
    if names.len() > FILES_MAX {
        changes.push(format!(
            "and {} more in the system's files",
            names.len() - FILES_MAX
        ));
    }
    changes
}

/// The lines of `text` that have no counterpart in `other`, by their numbers.
fn own_lines<'a>(text: &'a str, other: &str) -> BTreeMap<usize, &'a str> {
    let is_same = |pair: &(&str, &str)| pair.0 == pair.1;
    let head = text.lines().zip(other.lines()).take_while(is_same).count();
    let own = Vec::from_iter(text.lines().skip(head));
    let other = Vec::from_iter(other.lines().skip(head));
    let tail = own
        .iter()
        .copied()
        .rev()
        .zip(other.iter().copied().rev())
        .take_while(is_same)
        .count();
    let others = BTreeSet::from_iter(&other[..other.len() - tail]);
    let numbered = (head + 1..).zip(own[..own.len() - tail].iter().copied());
    numbered
        .filter(|it| !it.1.trim().is_empty() && !others.contains(&it.1))
        .collect()
}

fn describe_lines(name: &str, old: &str, new: &str) -> Vec<String> {
    let removed = own_lines(old, new);
    let added = own_lines(new, old);
    let mut numbers = BTreeSet::from_iter(removed.keys().chain(added.keys()));
    // A setting that each server has is named once.
    let mut seen = BTreeSet::new();
    numbers.retain(|number| seen.insert([removed.get(*number), added.get(*number)]));
    let describe = |number: &&usize| {
        let sides = [&removed, &added].map(|lines| lines.get(*number).map(|line| line.trim()));
        let change = match sides {
            _ if sides.into_iter().flatten().chain([name]).any(may_be_secret) => {
                "not shown, because it may be secret".to_owned()
            }
            [Some(old), Some(new)] => format!("{} → {}", excerpt(old, new), excerpt(new, old)),
            [Some(old), None] => format!("removed {}", excerpt(old, "")),
            [None, new] => format!("added {}", excerpt(new.unwrap_or_default(), "")),
        };
        format!("{name}, line {number}: {change}")
    };
    let mut changes = Vec::from_iter(numbers.iter().take(LINES_MAX).map(describe));
    if numbers.is_empty() {
        changes.push(format!(
            "{name}: lines were moved, repeated or spaced differently"
        ));
    } else if numbers.len() > LINES_MAX {
        changes.push(format!("{name}: and {} more", numbers.len() - LINES_MAX));
    }
    changes
}

/// A copy never has a declared secret. This catches undeclared ones, because summaries are posted in
/// places that a run's files do not reach.
fn may_be_secret(text: &str) -> bool {
    static SIGNS: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i:pass|pwd|secret|token|key|auth|cred|crypt|user|digest|jaas)|://\S*@|[A-Za-z0-9+]{32}").expect("a valid pattern")
    });
    SIGNS.is_match(text)
}

fn excerpt(line: &str, other: &str) -> String {
    let length = line.chars().count();
    if length <= LINE_CHARS_MAX {
        return line.to_owned();
    }
    let same = line
        .chars()
        .zip(other.chars())
        .take_while(|it| it.0 == it.1)
        .count();
    let start = same.saturating_sub(LINE_CHARS_MAX / 2);
    let part = String::from_iter(line.chars().skip(start).take(LINE_CHARS_MAX));
    let before = if start > 0 { "…" } else { "" };
    let after = if start + LINE_CHARS_MAX < length {
        "…"
    } else {
        ""
    };
    format!("{before}{part}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_lines_are_named_but_credentials_are_not_quoted() {
        for (old, new, expected) in [
            ("a\nt=1\nb", "a\nt=3\nb", "line 2: t=1 → t=3"),
            ("t=1\nb\nt=1", "t=3\nb\nt=3", "line 1: t=1 → t=3"),
            ("a\nb", "a\nsync no\nb", "line 2: added sync no"),
            ("[a]\nx\n[b]\nx", "[a]\n[b]\nx", "line 2: removed x"),
            (
                "requirepass a",
                "",
                "line 1: not shown, because it may be secret",
            ),
            (
                "",
                "url=db://me:a@b",
                "line 1: not shown, because it may be secret",
            ),
        ] {
            assert_eq!(describe_lines("f", old, new), [format!("f, {expected}")]);
        }
    }

    #[test]
    fn no_file_outside_the_run_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let own = dir.path().join("run");
        std::fs::create_dir_all(own.join("db")).unwrap();
        std::os::unix::fs::symlink(dir.path(), own.join("link")).unwrap();
        let mut run = crate::fixtures::passing_register_run().0;
        for (system, is_read) in [("./db", true), ("./..", false), ("./link", false)] {
            run.plan = format!("[[cell]]\nsystem = '{system}'");
            assert_eq!(
                read_copy(&run, &own, "system").is_some(),
                is_read,
                "{system}"
            );
        }
    }
}

//! Reads and applies unified diffs.
//!
//! All diffs of a file are located in its original text, and applied at once. `patch` applies one
//! after the other, and would misplace an insertion without context once lines have moved.

use std::iter::Peekable;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use super::error::PatchError;

const NO_FILE: &str = "/dev/null";
/// `diff -N` dates a missing file at the epoch, in local time.
const EPOCH: [&str; 2] = ["\t1970-01-01 ", "\t1969-12-31 "];

/// The changes to one file.
#[derive(Default)]
pub(super) struct FileDiff<'t> {
    /// The path without its first component.
    pub path: PathBuf,
    pub creates: bool,
    pub deletes: bool,
    /// The permissions, if Git's header sets them.
    pub mode: Option<u32>,
    hunks: Vec<Hunk<'t>>,
}

struct Hunk<'t> {
    header: &'t str,
    /// The number of lines before it.
    start: usize,
    old: Vec<&'t str>,
    new: Vec<&'t str>,
}

/// A replacement for some lines of the original text.
pub(super) struct Edit<'t> {
    patch: &'t str,
    lines: Range<usize>,
    new: String,
}

/// Parses a diff. Text between its files, such as a description, is skipped.
pub(super) fn parse(text: &str) -> Result<Vec<FileDiff<'_>>, PatchError> {
    let mut files: Vec<FileDiff<'_>> = Vec::new();
    let mut lines = text.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        if let Some(paths) = line.strip_prefix("diff --git ") {
            files.push(parse_git_header(paths.trim_end(), &mut lines)?);
        } else if let Some(file) = parse_names(line, &mut lines)? {
            files.push(file);
        } else if line.starts_with("@@ ") {
            let header = line.trim_end();
            let (file, hunk) = (files.last_mut().zip(parse_hunk(header, &mut lines)))
                .ok_or_else(|| PatchError::MalformedHunk(header.to_owned()))?;
            file.hunks.push(hunk);
        } else if is_unsupported(line) {
            return Err(PatchError::Unsupported(line.trim_end().to_owned()));
        }
    }
    let changes_nothing =
        |it: &FileDiff<'_>| it.hunks.is_empty() && it.mode.is_none() && !it.deletes;
    if files.is_empty() || files.iter().any(changes_nothing) {
        Err(PatchError::NotUnified)
    } else {
        Ok(files)
    }
}

/// Whether this is how `diff` or Git reports a change that has no unified hunk.
fn is_unsupported(line: &str) -> bool {
    static NOTICE: LazyLock<Regex> = LazyLock::new(|| {
        let notices = [
            "rename from |GIT binary patch|Binary files |diff --cc |@@@ ",
            r"Only in [^\s/]+(/.*)?: |(Files|Symbolic links) .*/.* differ\s*$|File .* while file ",
        ];
        Regex::new(&format!("^({})", notices.join("|"))).expect("a valid pattern")
    });
    NOTICE.is_match(line)
}

fn parse_path(named: &str) -> Result<PathBuf, PatchError> {
    let parts = Vec::from_iter(Path::new(named).components());
    let is_plain =
        !named.starts_with('"') && parts.iter().all(|it| matches!(it, Component::Normal(_)));
    if is_plain && parts.len() > 1 {
        Ok(parts[1..].iter().collect())
    } else {
        Err(PatchError::Path(named.to_owned()))
    }
}

/// Parses the lines `---` and `+++`, if `line` is the first of them.
fn parse_names<'t>(
    line: &str,
    lines: &mut Peekable<impl Iterator<Item = &'t str>>,
) -> Result<Option<FileDiff<'t>>, PatchError> {
    let Some(next) = lines.next_if(|it| line.starts_with("--- ") && it.starts_with("+++ ")) else {
        return Ok(None);
    };
    let [old, new] =
        [line, next].map(|it| it[4..].split('\t').next().unwrap_or_default().trim_end());
    let hunk = lines.peek().copied().unwrap_or_default();
    let is_missing =
        |line: &str, range| EPOCH.iter().any(|it| line.contains(it)) && hunk.contains(range);
    Ok(Some(FileDiff {
        path: parse_path(if new == NO_FILE { old } else { new })?,
        creates: old == NO_FILE || is_missing(line, " -0,0 "),
        deletes: new == NO_FILE || is_missing(next, " +0,0 "),
        ..FileDiff::default()
    }))
}

/// Parses the lines before the hunks. An empty file and a change of mode have only these.
fn parse_git_header<'t>(
    paths: &str,
    lines: &mut Peekable<impl Iterator<Item = &'t str>>,
) -> Result<FileDiff<'t>, PatchError> {
    let keys = [
        "old mode ",
        "new mode ",
        "new file mode ",
        "deleted file mode ",
        "index ",
        "similarity index ",
        "dissimilarity index ",
        "rename ",
        "copy ",
    ];
    let mut file = FileDiff::default();
    while let Some(line) = lines.next_if(|line| keys.iter().any(|it| line.starts_with(it))) {
        let words = Vec::from_iter(line.split_whitespace());
        match words[..] {
            ["new", .., "100644"] => file.mode = Some(0o644),
            ["new", .., "100755"] => file.mode = Some(0o755),
            ["old" | "deleted" | "index", .., "100644" | "100755"]
            | [_, "index", _]
            | ["index", _] => {}
            _ => return Err(PatchError::Unsupported(line.trim_end().to_owned())),
        }
        file.creates |= line.starts_with("new file");
        file.deletes |= line.starts_with("deleted file");
    }
    if let Some(line) = lines.next_if(|it| it.starts_with("--- ")) {
        let named = parse_names(line, lines)?.ok_or(PatchError::NotUnified)?;
        return Ok(FileDiff {
            mode: file.mode,
            ..named
        });
    }
    // The paths may contain spaces, but differ only in their first component.
    let (_, after_prefix) = paths.split_once('/').unwrap_or_default();
    let new = after_prefix.match_indices(' ').find_map(|(at, _)| {
        let new = &after_prefix[at + 1..];
        (new.split_once('/')?.1 == &after_prefix[..at]).then_some(new)
    });
    file.path = parse_path(new.ok_or_else(|| PatchError::Path(paths.to_owned()))?)?;
    Ok(file)
}

fn parse_hunk<'t>(
    header: &'t str,
    lines: &mut Peekable<impl Iterator<Item = &'t str>>,
) -> Option<Hunk<'t>> {
    let mut words = header.split(' ').skip(1);
    let mut range = |sign: char| -> Option<(usize, usize)> {
        let range = words.next()?.strip_prefix(sign)?;
        let (first, count) = range.split_once(',').unwrap_or((range, "1"));
        Some((first.parse::<u32>().ok()? as usize, count.parse().ok()?))
    };
    let (first, old_count) = range('-')?;
    let (_, new_count) = range('+')?;
    let mut old = Vec::new();
    let mut new = Vec::new();
    while old.len() < old_count || new.len() < new_count {
        let (sign, mut line) = match lines.next()? {
            // Editors strip the space of an empty line of context.
            "\n" => (" ", "\n"),
            line => line.split_at_checked(1)?,
        };
        let unterminated = line.strip_suffix('\n').filter(|_| " +-".contains(sign))?;
        if lines.next_if(|it| it.starts_with('\\')).is_some() {
            line = unterminated;
        }
        old.extend((sign != "+").then_some(line));
        new.extend((sign != "-").then_some(line));
    }
    let start = first.checked_sub(old_count.min(1))?;
    // Two dashes begin the next file, or the signature of a mail.
    let has_more = lines
        .peek()
        .is_some_and(|it| it.starts_with(['+', '-']) && !it.starts_with("--"));
    ((old.len(), new.len()) == (old_count, new_count) && !has_more).then_some(Hunk {
        header,
        start,
        old,
        new,
    })
}

impl FileDiff<'_> {
    /// Finds each hunk in the original text, as near to its stated line as possible.
    pub fn locate<'t>(&self, patch: &'t str, original: &str) -> Result<Vec<Edit<'t>>, PatchError> {
        let lines = Vec::from_iter(original.split_inclusive('\n'));
        let mut edits = Vec::new();
        let mut offset = 0;
        for Hunk {
            header,
            start,
            old,
            new,
        } in &self.hunks
        {
            let expected = start.saturating_add_signed(offset);
            let found = nearest(&lines, old, expected);
            let at = found.ok_or_else(|| PatchError::Mismatch {
                header: (*header).to_owned(),
                file: self.path.clone(),
            })?;
            offset = at as isize - *start as isize;
            // Another patch may change the context.
            let before = old.iter().zip(new).take_while(|(a, b)| a == b).count();
            let ends = old[before..].iter().rev().zip(new[before..].iter().rev());
            let after = ends.take_while(|(a, b)| a == b).count();
            edits.push(Edit {
                patch,
                lines: at + before..at + old.len() - after,
                new: new[before..new.len() - after].concat(),
            });
        }
        Ok(edits)
    }
}

/// The place of `wanted` that is nearest to `expected`. The search widens in steps, so that a hunk
/// costs only its length and its distance.
fn nearest(lines: &[&str], wanted: &[&str], expected: usize) -> Option<usize> {
    if wanted.is_empty() {
        return (expected <= lines.len()).then_some(expected);
    }
    let expected = expected.min(lines.len());
    let mut radius = wanted.len();
    loop {
        let start = expected.saturating_sub(radius);
        let end = lines.len().min(expected + radius + wanted.len());
        let found = occurrences(&lines[start..end], wanted)
            .map(|at| start + at)
            .min_by_key(|at| at.abs_diff(expected));
        if found.is_some() || end - start == lines.len() {
            return found;
        }
        radius *= 2;
    }
}

/// All places of `wanted`, which is not empty, by the algorithm of Knuth, Morris and Pratt.
fn occurrences(lines: &[&str], wanted: &[&str]) -> impl Iterator<Item = usize> {
    let advance = move |borders: &[usize], mut matched: usize, line: &str| {
        while matched > 0 && wanted.get(matched) != Some(&line) {
            matched = borders[matched - 1];
        }
        matched + usize::from(wanted[matched] == line)
    };
    let mut borders = vec![0];
    for (at, line) in wanted[1..].iter().enumerate() {
        borders.push(advance(&borders, borders[at], line));
    }
    let mut matched = 0;
    lines.iter().enumerate().filter_map(move |(at, line)| {
        matched = advance(&borders, matched, line);
        (matched == wanted.len()).then(|| at + 1 - matched)
    })
}

/// The text with all edits, of which equal ones count once. The error names two patches that change
/// the same line.
pub(super) fn apply<'t>(original: &str, mut edits: Vec<Edit<'t>>) -> Result<String, [&'t str; 2]> {
    edits.sort_by_key(|it| (it.lines.start, it.lines.end));
    edits.dedup_by(|a, b| a.lines == b.lines && a.new == b.new);
    if let Some(pair) = edits
        .windows(2)
        .find(|it| it[0].lines.end > it[1].lines.start)
    {
        return Err([pair[0].patch, pair[1].patch]);
    }
    let lines = Vec::from_iter(original.split_inclusive('\n'));
    let mut text = String::new();
    let mut copied = 0;
    for edit in edits {
        text += &lines[copied..edit.lines.start].concat();
        text += &edit.new;
        copied = edit.lines.end;
    }
    Ok(text + &lines[copied..].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patched(patches: &[&str]) -> anyhow::Result<String> {
        let original = "a\nb\nc\nd";
        let mut edits = Vec::new();
        for hunks in patches {
            let text = format!("A fix.\n--- a/f\t2027\n+++ b/f\t2027\n{hunks}");
            edits.extend(parse(&text)?[0].locate("fix", original)?);
        }
        apply(original, edits).map_err(|_| anyhow::anyhow!("conflict"))
    }

    #[test]
    fn insertions_without_context_keep_their_places_in_the_original() {
        let [first, second] = ["@@ -0,0 +1,2 @@\n+x\n+y\n", "@@ -2,0 +3 @@\n+z\n"];
        assert_eq!(
            patched(&[first, second, first]).unwrap(),
            "x\ny\na\nb\nz\nc\nd"
        );
    }

    #[test]
    fn a_hunk_may_have_moved_and_another_patch_may_change_its_context() {
        let moved = "@@ -7,2 +7,2 @@\n c\n-d\n\\ No newline at end of file\n+e\n";
        assert_eq!(
            patched(&[moved, "@@ -3 +2,0 @@\n-c\n"]).unwrap(),
            "a\nb\ne\n"
        );
    }

    #[test]
    fn a_patch_that_cannot_apply_exactly_is_refused() {
        for (patches, expected) in [
            (&["@@ -1 +1 @@\n-x\n+y\n"][..], "does not match f"),
            (&["@@ -9,0 +10 @@\n+y\n"], "does not match f"),
            (&["@@ -1 +1,2 @@\n-a\n+y\n"], "malformed"),
            (&["@@ -1 +1 @@\n-a\n+y\n+z\n"], "malformed"),
            (&["@@ -1 +0,0 @@\n-a\n-b\n"], "malformed"),
            (&["diff --git a/f b/g\ncopy from f\n"], "`copy from f`"),
            (&["diff --git a/l b/l\nnew file mode 120000\n"], "120000"),
            (&["Only in b/lib: new.py\n"], "`Only in"),
            (&[""], "not a unified diff"),
            (&["--- a/../f\n+++ b/../f\n"], "without `..`"),
            (
                &["@@ -1 +1 @@\n-a\n+x\n", "@@ -1 +1 @@\n-a\n+y\n"],
                "conflict",
            ),
        ] {
            let error = support::error::error_text(patched(patches).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn the_nearest_place_agrees_with_brute_force_and_takes_linear_time() {
        let text = |bits: usize, length| {
            Vec::from_iter((0..length).map(|at: usize| ["a", "b"][bits >> at & 1]))
        };
        for bits in 0..1 << 13 {
            let lines = text(bits, 10);
            let wanted = text(bits >> 10, 3);
            let expected = bits % 13;
            let places = (0..lines.len()).filter(|&at| lines[at..].starts_with(&wanted));
            assert_eq!(
                nearest(&lines, &wanted, expected),
                places.min_by_key(|at| at.abs_diff(expected))
            );
        }
        let wanted = [vec!["a"; 100_000], vec!["b"]].concat();
        assert_eq!(nearest(&vec!["a"; 300_000], &wanted, 0), None);
    }
}

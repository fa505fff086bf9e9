//! Reads and applies unified diffs.
//!
//! All diffs of a file are located in its original text, and applied at once. `patch` applies one
//! after the other, and would misplace an insertion without context once lines have moved.

use std::iter::Peekable;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};

use super::error::PatchError;

const NO_FILE: &str = "/dev/null";

/// The changes to one file.
pub(super) struct FileDiff<'t> {
    /// The path without its first component.
    pub path: PathBuf,
    pub creates: bool,
    pub deletes: bool,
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
        if line.starts_with("--- ")
            && let Some(next) = lines.next_if(|it| it.starts_with("+++ "))
        {
            let [old, new] =
                [line, next].map(|it| it[4..].split('\t').next().unwrap_or_default().trim_end());
            let named = if new == NO_FILE { old } else { new };
            let parts = Vec::from_iter(Path::new(named).components());
            if parts.len() < 2 || !parts.iter().all(|it| matches!(it, Component::Normal(_))) {
                return Err(PatchError::Path(named.to_owned()));
            }
            files.push(FileDiff {
                path: parts[1..].iter().collect(),
                creates: old == NO_FILE,
                deletes: new == NO_FILE,
                hunks: Vec::new(),
            });
        } else if line.starts_with("@@ ") {
            let header = line.trim_end();
            let (file, hunk) = (files.last_mut().zip(parse_hunk(header, &mut lines)))
                .ok_or_else(|| PatchError::MalformedHunk(header.to_owned()))?;
            file.hunks.push(hunk);
        } else if ["rename from ", "Binary files ", "GIT binary patch"]
            .iter()
            .any(|it| line.starts_with(it))
        {
            return Err(PatchError::Unsupported);
        }
    }
    match files.is_empty() || files.iter().any(|it| it.hunks.is_empty()) {
        true => Err(PatchError::NotUnified),
        false => Ok(files),
    }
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
    let ((first, old_count), (_, new_count)) = (range('-')?, range('+')?);
    let (mut old, mut new) = (Vec::new(), Vec::new());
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
    let has_more = lines.peek().is_some_and(|it| it.starts_with('+'));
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
        let (mut edits, mut offset) = (Vec::new(), 0);
        for Hunk {
            header,
            start,
            old,
            new,
        } in &self.hunks
        {
            let expected = start.saturating_add_signed(offset);
            let matches =
                |&at: &usize| lines[at..].starts_with(old) && (!old.is_empty() || at == expected);
            let found = (0..=lines.len())
                .filter(matches)
                .min_by_key(|at| at.abs_diff(expected));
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
    let mut lines = Vec::from_iter(original.split_inclusive('\n'));
    for edit in edits.iter().rev() {
        lines.splice(edit.lines.clone(), [edit.new.as_str()]);
    }
    Ok(lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patched(patches: &[&str]) -> anyhow::Result<String> {
        let (original, mut edits) = ("a\nb\nc\nd", Vec::new());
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
            (&[""], "not a unified diff"),
            (&["--- a/../f\n+++ b/../f\n"], "without `..`"),
            (
                &["@@ -1 +1 @@\n-a\n+x\n", "@@ -1 +1 @@\n-a\n+y\n"],
                "conflict",
            ),
        ] {
            let error = crate::error::error_text(patched(patches).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}

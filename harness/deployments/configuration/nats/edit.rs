//! Makes changes in the text of the files, where a key may have an alias, and share its line with
//! other blocks.

use std::collections::BTreeMap;
use std::ops::Range;

use super::keys;
use super::server::{Server, is_block};
use super::syntax::{self, Entry, Value};
use crate::configuration::member::Configured;
use crate::configuration::{Source, Sources};

/// Replaces a range of a file.
type Splice = (Range<usize>, String);

/// Returns `None` if a changed setting is not written out in a NATS file.
pub fn lines<'a>(
    sources: &'a Sources,
    before: &[Configured],
    after: &[Configured],
) -> Option<Vec<(&'a Source, Vec<String>)>> {
    let mut files = BTreeMap::new();
    for (old, new) in Server::all(before).iter().zip(Server::all(after)) {
        let written = |key: &str| {
            let settings = Vec::from_iter(
                new.settings
                    .iter()
                    .filter(|inner| inner.is_under(key))
                    .cloned(),
            );
            syntax::write(&settings, "").trim_end().to_owned()
        };
        for setting in &old.settings {
            let key = &setting.key;
            let added = new
                .settings
                .iter()
                .filter(|child| !old.has(&child.key) && keys::parent(&child.key) == key);
            let is_kept = new.settings.contains(setting);
            if (is_kept && (!is_block(setting) || added.clone().next().is_none()))
                || !new.has(keys::parent(key))
            {
                continue;
            }
            let place = setting.place.as_ref().filter(|place| !place.is_derived)?;
            let source = sources.get(&place.file)?;
            let root = syntax::parse(source).ok()?;
            let (_, entry) = find(&root, &mut Vec::new(), key, place.line)?;
            let splice = match new.has(key) {
                _ if is_kept => insertion(
                    source.text.expose(),
                    entry,
                    added.map(|child| written(&child.key)),
                )?,
                true => (
                    entry.span.clone(),
                    written(key).strip_prefix(&syntax::label(key))?.to_owned(),
                ),
                false => removal(source.text.expose(), entry),
            };
            files
                .entry(&source.path)
                .or_insert((source, Vec::new()))
                .1
                .push(splice);
        }
    }
    Some(
        files
            .into_values()
            .map(|(source, splices)| (source, spliced(source.text.expose(), splices)))
            .collect(),
    )
}

/// The entry on `line` whose path ends with the most parts of `key`, and their number. The start of
/// the path differs in an included file and in a variable.
fn find<'a>(
    entry: &'a Entry,
    path: &mut Vec<(usize, &'a str)>,
    key: &str,
    line: usize,
) -> Option<(usize, &'a Entry)> {
    if key.is_empty() {
        return Some((0, entry));
    }
    let ancestors = std::iter::successors(Some(key), |key| Some(keys::parent(key)));
    let shared = path
        .iter()
        .rev()
        .zip(ancestors)
        .take_while(|((index, name), key)| {
            if name.is_empty() {
                key.ends_with(&format!("[{index}]"))
            } else {
                keys::join(keys::parent(key), name) == *key
            }
        });
    let mut found = Vec::from_iter((entry.line == line).then(|| (shared.count(), entry)));
    if let Value::Map(children) | Value::List(children) = &entry.value {
        for (index, child) in children.iter().enumerate() {
            path.push((index, &child.name));
            found.extend(find(child, path, key, line));
            path.pop();
        }
    }
    found
        .into_iter()
        .rev()
        .filter(|(shared, _)| *shared > 0)
        .max_by_key(|(shared, _)| *shared)
}

fn insertion(text: &str, block: &Entry, added: impl Iterator<Item = String>) -> Option<Splice> {
    let (Value::Map(children) | Value::List(children)) = &block.value else {
        return None;
    };
    let at = children
        .first()
        .map_or(block.span.start + 1, |first| first.start);
    let indent = text[..at].rsplit('\n').next()?;
    let has_commas = children
        .first()
        .is_some_and(|first| text[first.span.end..].starts_with(','));
    let separator = if indent.trim().is_empty() {
        format!("{}\n{indent}", if has_commas { "," } else { "" })
    } else {
        ", ".to_owned()
    };
    let styled = |entry: String| match entry.split_once(": ") {
        Some((name, value)) if text[at..].starts_with('"') && !name.contains('"') => {
            format!("\"{name}\": {value}{separator}")
        }
        _ => entry + &separator,
    };
    Some((at..at, added.map(styled).collect()))
}

fn removal(text: &str, entry: &Entry) -> Splice {
    let rest = text[entry.span.end..].trim_start_matches([' ', '\t', ',', ';']);
    (entry.start..text.len() - rest.len(), String::new())
}

/// What each line becomes.
fn spliced(text: &str, mut splices: Vec<Splice>) -> Vec<String> {
    splices.sort_by_key(|(range, _)| (range.start, range.end));
    // Several servers may include one file.
    splices.dedup_by_key(|(range, _)| range.clone());
    let mut lines = Vec::new();
    let mut start = 0;
    for old in text.lines() {
        let end = start + old.len();
        let mut line = old.to_owned();
        for (range, new) in splices
            .iter()
            .rev()
            .filter(|(range, _)| range.start <= end && start <= range.end)
        {
            line.replace_range(
                range.start.max(start) - start..range.end.min(end) - start,
                if start <= range.start { new } else { "" },
            );
        }
        lines.push(if line != old && line.trim().is_empty() {
            String::new()
        } else {
            line + "\n"
        });
        start = end + 1;
    }
    lines
}

//! Makes changes to settings in the text of the user's files.

use std::collections::BTreeMap;
use std::ops::Range;

use regex::Regex;

use super::member::Configured;
use super::nested;
use super::{Place, Product, Setting, Source, Sources};

/// The edits that give the members their settings `after`, each with the old setting at or beside which it is.
/// A line that several members read is edited once.
pub fn between<'a>(
    product: &dyn Product,
    before: &'a [Configured],
    after: &'a [Configured],
) -> Vec<(&'a Setting, Edit<'a>)> {
    let mut all = Vec::new();
    for (old, new) in before.iter().zip(after) {
        for edit in of_member(product, &old.settings, &new.settings) {
            if !all.contains(&edit) {
                all.push(edit);
            }
        }
    }
    all
}

fn of_member<'a>(
    product: &dyn Product,
    before: &'a [Setting],
    after: &'a [Setting],
) -> Vec<(&'a Setting, Edit<'a>)> {
    let mut added = Vec::from_iter(after.iter().filter(|new| !before.contains(new)));
    let mut edits = Vec::new();
    for old in before
        .iter()
        .filter(|old| old.place.is_some() && !after.contains(old))
    {
        let new = added
            .iter()
            .position(|new| new.key == old.key)
            .map(|index| added.remove(index));
        edits.push((old, new.map_or(Edit::Remove, Edit::Replace)));
    }
    for new in added {
        if let Some(neighbour) = product.neighbour(before, new) {
            edits.push((neighbour, Edit::Insert(new)));
        }
    }
    edits
}

/// The files that differ once their settings are `after`.
pub fn apply<'a>(
    product: &'a dyn Product,
    sources: &'a Sources,
    before: &'a [Configured],
    after: &[Configured],
) -> Vec<EditedFile<'a>> {
    let mut edits = between(product, before, after);
    let mut files = BTreeMap::new();
    if let Some(edited) = product.edited_lines(sources, before, after) {
        edits.clear();
        for (source, lines) in edited {
            files.insert(
                &source.path,
                EditedFile {
                    product,
                    source,
                    before,
                    lines,
                    remarks: String::new(),
                },
            );
        }
    }
    for (old, edit) in edits {
        if let Some(place) = &old.place
            && let Some(source) = sources.get(&place.file)
        {
            let lines = source
                .text
                .expose()
                .lines()
                .map(|line| format!("{line}\n"))
                .collect();
            let file = files.entry(&place.file).or_insert(EditedFile {
                product,
                source,
                before,
                lines,
                remarks: String::new(),
            });
            file.apply(old, place, edit);
        }
    }
    files.into_values().collect()
}

/// What happens to a setting, or beside it.
#[derive(Clone, Copy, PartialEq)]
pub enum Edit<'a> {
    Remove,
    Replace(&'a Setting),
    Insert(&'a Setting),
}

pub struct EditedFile<'a> {
    product: &'a dyn Product,
    pub source: &'a Source,
    before: &'a [Configured],
    /// What each line has become: any number of lines, with their line feeds.
    pub lines: Vec<String>,
    /// Names the edits that could not be made in the text, without their values.
    pub remarks: String,
}

fn indent_of(line: &str) -> &str {
    &line[..line.len() - line.trim_start_matches([' ', '\t']).len()]
}

fn is_continued(line: &str) -> bool {
    line.trim_end().ends_with('\\')
}

type Spans = (Range<usize>, Range<usize>);

/// The ranges of a setting and of its value, if the text spells them out exactly once.
fn locate(text: &str, setting: &Setting) -> Option<Spans> {
    let name = nested::names(&setting.key).pop()?;
    let name = Vec::from_iter(name.split(['-', '_']).map(regex::escape)).join("[-_]");
    let name = format!(r"(?i:-*(?:[\w.-]*[_.]|-D)?{name})");
    let value = regex::escape(setting.value.expose());
    let pattern = format!(
        r#"(?:^|[\s"'={{,\[])((?:"{name}"|{name})\s*[=:\s]\s*(?:"({value})"|'({value})'|({value})))(?:$|[\s"',;}}\]])"#
    );
    let pattern = Regex::new(&pattern).ok()?;
    let [found] = &Vec::from_iter(pattern.captures_iter(text))[..] else {
        return None;
    };
    let mut groups = found.iter().skip(1).flatten().map(|group| group.range());
    groups.next().zip(groups.next())
}

/// The range of a flag that has no value, if the text has it exactly once.
fn locate_switch(text: &str, key: &str) -> Option<Range<usize>> {
    let pattern = format!(r#"(?:^|[\s"'])({})(?:$|[\s"'])"#, regex::escape(key));
    let [found] = &Vec::from_iter(Regex::new(&pattern).ok()?.captures_iter(text))[..] else {
        return None;
    };
    key.starts_with('-').then_some(found.get(1)?.range())
}

/// Removes an item from a line that has others, with its quotes and one separator.
fn without(text: &str, item: Range<usize>) -> String {
    let mut start = &text[..item.start];
    let mut end = &text[item.end..];
    if start.ends_with('"') && end.starts_with('"') && !start.ends_with("=\"") {
        start = &start[..start.len() - 1];
        end = &end[1..];
    }
    match end.strip_prefix([',', ' ']) {
        Some(end) => format!("{start}{}", end.trim_start_matches(' ')),
        None => format!("{}{end}", start.trim_end_matches([' ', ','])),
    }
}

impl EditedFile<'_> {
    fn apply(&mut self, old: &Setting, place: &Place, edit: Edit<'_>) {
        let range = place.line.saturating_sub(1)..place.last_line.min(self.lines.len());
        let done = match edit {
            _ if range.is_empty() => None,
            _ if place.is_derived => self.edit_derived(old, edit, range),
            Edit::Remove => self.remove(old, range),
            Edit::Replace(new) => self.replace(old, new, range),
            Edit::Insert(new) => match self.product.nested_key(new) {
                Some(key) => self.insert_nested(&nested::names(&key), new),
                None => self.insert_line(new, range),
            },
        };
        if done.is_none() {
            let (verb, setting) = match edit {
                Edit::Remove => ("remove", old),
                Edit::Replace(new) | Edit::Insert(new) => ("set", new),
            };
            let key = self.product.shown_key(&setting.key);
            self.remarks += &format!("# {place}: {verb} {key} by hand\n");
        }
    }

    fn settings_on(&self, range: &Range<usize>) -> Vec<&Setting> {
        let overlaps = |place: &Place| {
            place.file == self.source.path
                && place.line <= range.end
                && range.start < place.last_line
        };
        let mut found = Vec::new();
        for setting in self.before.iter().flat_map(|member| &member.settings) {
            if setting.place.as_ref().is_some_and(overlaps) && !found.contains(&setting) {
                found.push(setting);
            }
        }
        found
    }

    /// Edits lines whose syntax is not the server's, such as those of a Compose file. A value is replaced where it
    /// stands. Only a line that is nothing but one setting is removed, or serves as the model of a new one.
    fn edit_derived(&mut self, old: &Setting, edit: Edit<'_>, range: Range<usize>) -> Option<()> {
        let is_plain = |setting: &Setting| {
            let value = setting.value.expose();
            !value.is_empty()
                && value
                    .chars()
                    .all(|c| c.is_alphanumeric() || "._-".contains(c))
        };
        let [key, value] = [&old.key, old.value.expose()].map(regex::escape);
        if let Edit::Replace(new) = edit {
            let alone = Regex::new(&format!(r#"[\s=:"']({value})["']?\s*$"#)).ok()?;
            let is_only = range.len() == 1 && self.settings_on(&range).len() == 1;
            let of_variable = || {
                Some((
                    range.start,
                    alone
                        .captures(&self.lines[range.start])
                        .filter(|_| is_only)?
                        .get(1)?
                        .range(),
                ))
            };
            let (index, span) = self
                .find(old, &range)
                .map(|(index, (_, span))| (index, span))
                .or_else(of_variable)?;
            self.lines[index]
                .replace_range(span, Some(new).filter(|new| is_plain(new))?.value.expose());
            return Some(());
        }
        let whole = Regex::new(&format!(
            r#"^(\s*(?:- )?["']?){key}(?:(["']?\s*[=: ]\s*["']?){value})?(["']?)\s*$"#
        ))
        .ok()?;
        let original = Vec::from_iter(self.source.text.expose().lines());
        let follows_continuation = range.start > 0 && is_continued(original[range.start - 1]);
        let model = whole
            .captures(original[range.start])
            .filter(|_| range.len() == 1 && !follows_continuation)?;
        match edit {
            Edit::Insert(new) if is_plain(new) => {
                let separator = model.get(2).map_or("=", |separator| separator.as_str());
                self.lines[range.start] += &format!(
                    "{}{}{separator}{}{}\n",
                    &model[1],
                    new.key,
                    new.value.expose(),
                    &model[3]
                );
            }
            Edit::Remove => {
                let removed = format!("{}\n", original[range.start]);
                self.lines[range.start] = self.lines[range.start].replacen(&removed, "", 1);
            }
            _ => return None,
        }
        Some(())
    }

    /// The line that spells out a setting, and the ranges of [`locate`].
    fn find(&self, setting: &Setting, range: &Range<usize>) -> Option<(usize, Spans)> {
        range
            .clone()
            .find_map(|index| Some((index, locate(&self.lines[index], setting)?)))
    }

    fn remove(&mut self, old: &Setting, range: Range<usize>) -> Option<()> {
        let is_shared = self.settings_on(&range).len() > 1;
        let with_value = self
            .find(old, &range)
            .map(|(index, (item, _))| (index, item));
        let as_switch = |index: usize| Some((index, locate_switch(&self.lines[index], &old.key)?));
        if let Some((index, item)) = with_value.or_else(|| range.clone().find_map(as_switch)) {
            let rest = without(&self.lines[index], item);
            let code = rest.split('#').next().unwrap_or_default();
            if is_shared
                || code.contains(['=', '"', '\'', '{', '}', ']', '/'])
                    && code.trim() != "Environment="
            {
                self.lines[index] = rest;
                return Some(());
            }
        } else if is_shared {
            return None;
        }
        // The previous line must not lead on to an item that is gone.
        for separator in ['\\', ','] {
            if !self.lines[range.end - 1].trim_end().ends_with(separator)
                && let Some(previous) = self.lines[..range.start]
                    .iter_mut()
                    .rfind(|line| !line.is_empty())
                && !previous.trim_start().starts_with('#')
                && let Some(kept) = previous.trim_end().strip_suffix(separator)
            {
                *previous = format!("{}\n", kept.trim_end());
            }
        }
        self.lines[range].fill(String::new());
        Some(())
    }

    fn replace(&mut self, old: &Setting, new: &Setting, range: Range<usize>) -> Option<()> {
        let fits =
            |c: char| c.is_alphanumeric() || "._-".contains(c) || old.value.expose().contains(c);
        if let Some((index, (_, value))) = self.find(old, &range)
            && !old.value.is_empty()
            && !new.value.is_empty()
            && new.value.expose().chars().all(fits)
        {
            self.lines[index].replace_range(value, new.value.expose());
            return Some(());
        }
        if self.settings_on(&range).len() > 1 {
            return None;
        }
        let first = &self.lines[range.start];
        let last = self.lines[range.end - 1].trim_end();
        let text = match self.product.nested_key(new) {
            Some(key) if key.ends_with(']') => return None,
            Some(_) if self.is_json() => {
                format!("{}: {}", first.split_once(':')?.0, nested::json_scalar(new))
            }
            Some(_) => format!("{}: {}", first.split_once(':')?.0, nested::yaml_scalar(new)),
            None => format!("{}{}", indent_of(first), self.line(new)),
        };
        let end = [" \\", ","]
            .into_iter()
            .find(|end| last.ends_with(end.trim()))
            .unwrap_or_default();
        self.lines[range.clone()].fill(String::new());
        self.lines[range.start] = format!("{text}{end}\n");
        Some(())
    }

    fn line(&self, setting: &Setting) -> String {
        self.product
            .line(setting, self.source)
            .trim_end_matches([' ', '\\'])
            .to_owned()
    }

    fn is_json(&self) -> bool {
        self.source.text.expose().trim_start().starts_with('{')
    }

    fn insert_line(&mut self, new: &Setting, neighbour: Range<usize>) -> Option<()> {
        let text = self.line(new);
        let first = self.source.text.expose().lines().nth(neighbour.start)?;
        let indent = indent_of(first);
        if !text.starts_with("--") {
            let last = (neighbour.end - 1..self.lines.len())
                .find(|index| !is_continued(&self.lines[*index]))?;
            self.lines[last] += &format!("{indent}{text}\n");
        } else if first.trim_start().starts_with("--") && !self.lines[neighbour.start].is_empty() {
            self.lines[neighbour.start].insert_str(0, &format!("{indent}{text} \\\n"));
        } else {
            let line = &mut self.lines[neighbour.start];
            line.insert_str(line.find(" --")?, &format!(" {text}"));
        }
        Some(())
    }

    /// Inserts a key at the start of the deepest of its mappings that exists.
    fn insert_nested(&mut self, names: &[String], new: &Setting) -> Option<()> {
        let key_of = |names: &[String]| {
            names
                .iter()
                .fold(String::new(), |key, name| nested::join(&key, name))
        };
        let parse = |text: &str| nested::parse(&Source::new("", text)).ok();
        let existing = parse(&self.lines.concat())?;
        let depth = (1..names.len())
            .take_while(|depth| {
                existing
                    .iter()
                    .any(|old| old.is_under(&key_of(&names[..*depth])))
            })
            .count();
        let entry = [Setting {
            key: key_of(&names[depth..]),
            ..new.clone()
        }];
        let json = nested::to_json(&entry);
        let json = &json[1..json.len() - 1];
        let yaml = nested::to_yaml(&entry);
        let parent = names[..depth].last().map_or("", String::as_str);
        let text = self.lines.concat();
        // Each place where the mapping may begin is tried, and the parser says which is right.
        let starts = match depth {
            0 => vec![0],
            _ => text.match_indices(parent).map(|(start, _)| start).collect(),
        };
        let mut candidates = Vec::new();
        for start in starts {
            if let Some(brace) = text[start..].find('{').map(|at| start + at + 1) {
                let comma = if text[brace..].trim_start().starts_with('}') {
                    ""
                } else {
                    ", "
                };
                candidates.push((brace, format!("{json}{comma}")));
            }
            let next = if depth == 0 {
                text.len()
            } else {
                start + text[start..].find('\n')? + 1
            };
            let child = text[next..]
                .lines()
                .find(|line| !line.trim().is_empty() && !line.trim().starts_with('#'));
            let indent = indent_of(child.unwrap_or_default());
            // In an empty mapping, the next line is no child.
            let own_line = &text[text[..start].rfind('\n').map_or(0, |at| at + 1)..];
            for indent in [indent.to_owned(), format!("{}  ", indent_of(own_line))] {
                let lines = yaml.lines().map(|line| format!("{indent}{line}\n"));
                candidates.push((next, lines.collect()));
            }
        }
        let key = key_of(names);
        let (mut at, inserted) = candidates.into_iter().find(|(at, inserted)| {
            let edited = parse(&format!("{}{inserted}{}", &text[..*at], &text[*at..]));
            edited.is_some_and(|edited| {
                edited.len() >= existing.len() && edited.iter().any(|setting| setting.key == key)
            })
        })?;
        for line in &mut self.lines {
            if at <= line.len() {
                line.insert_str(at, &inserted);
                break;
            }
            at -= line.len();
        }
        Some(())
    }
}

//! Builds a tree from the events of a YAML parser, with aliases and merge keys resolved. Scalars
//! are text, and every node keeps its line.

use std::collections::BTreeMap;
use std::ops::Range;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

use super::error::{ComposeError, FLATTEN};
use params::error_text;

const DEPTH_MAX: usize = 64;
/// The maximum number of YAML nodes beyond those that the length of a file explains; nested aliases can expand exponentially.
const NODES_MAX: usize = 200_000;
/// This much text counts as one node, because an alias copies its text too.
const BYTES_PER_NODE: usize = 64;

#[derive(Debug, Clone)]
pub struct Node {
    pub line: usize,
    pub last_line: usize,
    /// Whether the node is a scalar that is a string, whatever it looks like.
    pub quoted: bool,
    /// Whether it has the tag `!reset` or `!override`, so that the value of an earlier file is dropped.
    pub replaces: bool,
    pub value: Value,
}

#[derive(Debug, Clone)]
pub enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    /// The value of a key, unless it is null.
    pub fn get(&self, key: &str) -> Option<&Node> {
        let (_, node) = self.entries().iter().find(|(name, _)| name == key)?;
        (!matches!(node.value, Value::Null)).then_some(node)
    }

    pub fn entries(&self) -> &[(String, Node)] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// The items of a list. Any other node counts as a single-item list.
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub fn entries_of(&self, key: &str) -> &[(String, Node)] {
        self.get(key).map_or(&[], Node::entries)
    }

    pub fn items_of(&self, key: &str) -> &[Node] {
        self.get(key).map_or(&[], Node::items)
    }

    pub fn text(&self) -> Result<&str, ComposeError> {
        match &self.value {
            Value::Text(text) => Ok(text),
            _ => Err(self.error("expected a string; quote it if it contains `: `")),
        }
    }

    pub fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.text().ok()
    }

    pub(super) fn error(&self, message: impl Into<String>) -> ComposeError {
        ComposeError::new(self.line, message)
    }
}

/// Parses a single document, and passes each string value through `expand`.
pub fn parse(
    source: &str,
    expand: &mut dyn FnMut(&str) -> anyhow::Result<String>,
) -> Result<Node, ComposeError> {
    let source = indent_quoted_scalars(source);
    let mut builder = TreeBuilder::new(&source, Dialect::Compose);
    let mut root = builder
        .next_node(0)?
        .ok_or_else(|| ComposeError::new(1, "the file is empty"))?;
    if let Some(second) = builder
        .next_node(0)?
        .filter(|node| !matches!(node.value, Value::Null))
    {
        return Err(second.error(format!("expected one YAML document: {FLATTEN}")));
    }
    expand_values(&mut root, expand)?;
    Ok(root)
}

/// Parses every document of a server's configuration file.
pub fn parse_documents(source: &str) -> Result<Vec<Node>, ComposeError> {
    let source = indent_quoted_scalars(source);
    let mut builder = TreeBuilder::new(&source, Dialect::Verbatim);
    std::iter::from_fn(|| builder.next_node(0).transpose()).collect()
}

/// Indents the continuation lines of quoted scalars, which changes neither values nor line numbers. YAML
/// requires that indentation, but the parsers of Compose, Kubernetes and Patroni do not.
fn indent_quoted_scalars(source: &str) -> String {
    let mut source = source.to_owned();
    let mut done = 0;
    while let Some(error) = Parser::new_from_str(&source).find_map(Result::err)
        && error.info() == "invalid indentation in quoted scalar"
        && let (line, column) = (error.marker().line(), error.marker().col())
        && let Some(scalar) = quoted_scalar_at(&source, line, column).filter(|it| it.start >= done)
    {
        let indented = source[scalar.clone()].replace('\n', &format!("\n {}", " ".repeat(column)));
        done = scalar.start + indented.len();
        source.replace_range(scalar, &indented);
    }
    source
}

/// The bytes of the quoted scalar that begins at this line (from 1) and column (from 0).
fn quoted_scalar_at(source: &str, line: usize, column: usize) -> Option<Range<usize>> {
    let line_start: usize = source
        .split_inclusive('\n')
        .take(line - 1)
        .map(str::len)
        .sum();
    let mut chars = source[line_start..].char_indices().skip(column).peekable();
    let (start, quote) = chars.next().filter(|it| matches!(it.1, '"' | '\''))?;
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            ('"', '\\') => _ = chars.next(),
            ('\'', '\'') if chars.next_if(|it| it.1 == quote).is_some() => {}
            _ if c == quote => return Some(line_start + start..line_start + at + 1),
            _ => {}
        }
    }
    None
}

/// An unquoted scalar as Compose passes it on: `True` is `true`, `0755` is `493`, and `1.10` is `1.1`.
fn normalize_scalar(text: &str) -> String {
    let radix = |prefix: &str, radix| i64::from_str_radix(text.strip_prefix(prefix)?, radix).ok();
    let is_decimal = text.contains('.') && text.chars().all(|c| c.is_ascii_digit() || c == '.');
    match text {
        "True" | "TRUE" | "False" | "FALSE" => text.to_lowercase(),
        _ if is_decimal => text
            .parse::<f64>()
            .map_or(text.to_owned(), |number| number.to_string()),
        _ => radix("0x", 16)
            .or(radix("0o", 8))
            .or(radix("0", 8))
            .map_or(text.to_owned(), |number| number.to_string()),
    }
}

pub(crate) fn expand_values(
    node: &mut Node,
    expand: &mut dyn FnMut(&str) -> anyhow::Result<String>,
) -> Result<(), ComposeError> {
    match &mut node.value {
        Value::Null => {}
        Value::Text(text) => {
            *text = expand(text).map_err(|why| ComposeError::new(node.line, error_text(why)))?
        }
        Value::List(items) => items
            .iter_mut()
            .try_for_each(|item| expand_values(item, expand))?,
        Value::Map(entries) => entries
            .iter_mut()
            .try_for_each(|(_, item)| expand_values(item, expand))?,
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Compose,
    /// Scalars stay as they are written, and the last of two equal keys counts.
    Verbatim,
}

struct TreeBuilder<'a> {
    dialect: Dialect,
    parser: Parser<'a, StrInput<'a>>,
    /// Each anchored node with its size.
    anchors: BTreeMap<usize, (Node, usize)>,
    nodes: usize,
    nodes_max: usize,
}

impl TreeBuilder<'_> {
    fn new(source: &str, dialect: Dialect) -> TreeBuilder<'_> {
        TreeBuilder {
            dialect,
            parser: Parser::new_from_str(source),
            anchors: BTreeMap::new(),
            nodes: 0,
            nodes_max: NODES_MAX + source.len() / 8,
        }
    }

    /// The next node, or `None` at the end of a collection or the file.
    fn next_node(&mut self, depth: usize) -> Result<Option<Node>, ComposeError> {
        let Some(next) = self.parser.next() else {
            return Ok(None);
        };
        let (event, span) = next.map_err(|error| {
            ComposeError::new(
                error.marker().line(),
                format!("invalid YAML: {}", error.info()),
            )
        })?;
        let line = span.start.line();
        let before = self.nodes;
        self.nodes += match &event {
            Event::Scalar(text, ..) => 1 + text.len() / BYTES_PER_NODE,
            _ => 1,
        };
        if depth > DEPTH_MAX || self.nodes > self.nodes_max {
            return Err(ComposeError::new(
                line,
                "the file is too large or nested too deeply",
            ));
        }
        let style = match &event {
            Event::Scalar(_, _, _, Some(tag)) if tag.suffix == "str" => ScalarStyle::DoubleQuoted,
            Event::Scalar(_, style, ..) => *style,
            _ => ScalarStyle::Plain,
        };
        // A block scalar ends at the start of the following line.
        let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
        let (value, anchor, tag) = match event {
            Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => return Ok(None),
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {
                return self.next_node(depth);
            }
            Event::Alias(id) => {
                let (node, size) = self.anchors.get(&id).ok_or_else(|| {
                    ComposeError::new(line, "an anchor cannot contain its own alias")
                })?;
                self.nodes += size;
                return Ok(Some(node.clone()));
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None)
                if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") =>
            {
                (Value::Null, anchor, None)
            }
            Event::Scalar(text, ScalarStyle::Plain, anchor, None)
                if self.dialect == Dialect::Compose =>
            {
                (Value::Text(normalize_scalar(&text)), anchor, None)
            }
            Event::Scalar(text, _, anchor, tag) => (Value::Text(text.into_owned()), anchor, tag),
            Event::SequenceStart(anchor, tag) => {
                let items = std::iter::from_fn(|| self.next_node(depth + 1).transpose());
                (Value::List(items.collect::<Result<_, _>>()?), anchor, tag)
            }
            Event::MappingStart(anchor, tag) => (self.read_mapping(depth + 1)?, anchor, tag),
        };
        let has_tag = |name: &str| tag.as_ref().is_some_and(|tag| tag.suffix == name);
        let is_known = [
            "str", "int", "float", "bool", "null", "map", "seq", "merge", "reset", "override",
        ]
        .into_iter()
        .any(has_tag);
        if tag.is_some() && !is_known {
            let message =
                "schism does not know what this tag makes of its value: write the value itself";
            return Err(ComposeError::new(line, message));
        }
        let is_reset = has_tag("reset");
        let node = Node {
            line,
            last_line: (span.end.line() - usize::from(is_block)).max(line),
            quoted: style != ScalarStyle::Plain,
            replaces: is_reset || has_tag("override"),
            value: if is_reset { Value::Null } else { value },
        };
        if anchor > 0 {
            self.anchors
                .insert(anchor, (node.clone(), self.nodes - before));
        }
        Ok(Some(node))
    }

    fn read_mapping(&mut self, depth: usize) -> Result<Value, ComposeError> {
        let mut entries = Vec::<(String, Node)>::new();
        let mut merged = Vec::new();
        while let Some(key) = self.next_node(depth)?
            && let Some(value) = self.next_node(depth)?
        {
            if self.dialect == Dialect::Verbatim {
                entries.retain(|(name, _)| key.text().ok() != Some(name));
            }
            match key.text()? {
                "<<" if value
                    .items()
                    .iter()
                    .all(|item| matches!(item.value, Value::Map(_))) =>
                {
                    merged.extend(value.items().iter().flat_map(Node::entries).cloned());
                }
                "<<" => return Err(key.error("`<<` merges only mappings")),
                name if entries.iter().any(|(other, _)| other == name) => {
                    return Err(key.error(format!("duplicate key `{name}`")));
                }
                name => entries.push((
                    name.to_owned(),
                    Node {
                        line: key.line,
                        ..value
                    },
                )),
            }
        }
        for (name, value) in merged {
            if entries.iter().all(|(other, _)| *other != name) {
                entries.push((name, value));
            }
        }
        Ok(Value::Map(entries))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_scalar_may_continue_without_indentation() {
        let source = "a:\n  - \"\n  echo \\\"é\\\";\n  b\"\né: 'it''s\nso'\nlast: 1\n";
        let root = &parse_documents(source).unwrap()[0];
        assert_eq!(root.items_of("a")[0].text().unwrap(), " echo \"é\"; b");
        assert_eq!(root.text_of("é"), Some("it's so"));
        assert_eq!(root.get("last").unwrap().line, 7);
        assert!(parse_documents("a: \"open\nb: 1\n").is_err());
    }
}

//! An error in a spec file, with its location. The caller decides how to render it.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;

use crate::did_you_mean;

/// An error in a suite or a system definition.
#[derive(Debug, Clone)]
pub struct SpecError {
    /// The file's path, as given.
    pub path: String,
    /// The file's text.
    pub source: String,
    /// The offending byte range; empty if the error concerns the whole file.
    pub span: Range<usize>,
    /// The error message.
    pub message: String,
    /// Advice on fixing the error.
    pub help: Option<String>,
    /// Whether the spec is well-formed but selects nothing.
    pub selects_nothing: bool,
}

impl SpecError {
    /// Creates an error for a byte range of a file.
    pub fn at(
        path: &str,
        source: &str,
        span: Range<usize>,
        message: impl Into<String>,
    ) -> SpecError {
        SpecError {
            path: path.to_owned(),
            source: source.to_owned(),
            span,
            message: message.into(),
            help: None,
            selects_nothing: false,
        }
    }

    /// Creates the error for an unreadable file.
    pub fn unreadable(path: &Path, error: &io::Error) -> SpecError {
        let why = match error.kind() {
            io::ErrorKind::NotFound => "no such file".to_owned(),
            io::ErrorKind::IsADirectory => "expected a file, found a directory".to_owned(),
            _ => error.to_string(),
        };
        SpecError::at(&path.display().to_string(), "", 0..0, why)
    }

    /// Wraps a TOML parser's error, with a suggestion for an unknown key or an unquoted string.
    pub fn grammar(
        path: &str,
        source: &str,
        span: Option<Range<usize>>,
        message: &str,
    ) -> SpecError {
        let message = message.trim();
        let mut error = SpecError::at(path, source, span.unwrap_or(0..0), message);
        if let Some(rest) = message.strip_prefix("unknown field `")
            && let Some((name, expected)) = rest.split_once('`')
        {
            let names: Vec<&str> = expected.split('`').skip(1).step_by(2).collect();
            error.help = did_you_mean(name, names);
        }
        if let Some(found) = message.strip_prefix("invalid type: ")
            && let Some(found) = found.strip_suffix("`, expected a string")
            && let Some(("integer" | "floating point", number)) = found.split_once(" `")
        {
            error.help = Some(format!(
                "a string needs quotes, and a duration needs a unit too: \"{number}s\""
            ));
        }
        error
    }

    /// Adds advice on fixing the error.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> SpecError {
        self.help = Some(help.into());
        self
    }

    /// Formats the error as `path: message`, without a line or column.
    pub fn in_words(&self) -> String {
        format!("{}: {}", self.path, self.message)
    }

    /// The one-based line and column at which the span starts.
    pub fn place(&self) -> (usize, usize) {
        let before = &self.source[..self.span.start.min(self.source.len())];
        let line = before.matches('\n').count() + 1;
        let column = before.len() - before.rfind('\n').map_or(0, |newline| newline + 1) + 1;
        (line, column)
    }
}

impl fmt::Display for SpecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (line, column) = self.place();
        write!(f, "{}:{line}:{column}: {}", self.path, self.message)
    }
}

impl std::error::Error for SpecError {}

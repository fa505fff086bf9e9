//! Decides which files in a node's directory are logs, to be scanned and kept.

use glob::{MatchOptions, Pattern};
use params::SpecError;
use toml::Spanned;

use super::System;
use super::services::ErrorAt;

/// The number of bytes at the start of a file that show whether it is binary.
const HEAD_BYTES: usize = 512;
/// The length of the header with which a binary record begins, at least.
const RECORD_HEADER_BYTES: usize = 16;

/// What the name of a file says about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogName {
    /// The output of a service, or a file that the system lists.
    Log,
    /// A file named like a log, which may be a write-ahead log.
    LogUnlessBinary,
    /// Any other file.
    Other,
}

/// Whether a file with this beginning is binary: it has a record header with zeros, or few printable
/// lines and many control characters. A text log may print a raw key, and truncation and power loss
/// leave runs of zeros in one.
pub fn is_binary(head: &[u8]) -> bool {
    let head = &head[..head.len().min(HEAD_BYTES)];
    let parts = Vec::from_iter(
        head.split(|&byte| byte == 0)
            .filter(|part| !part.is_empty()),
    );
    let is_control = |byte: &&u8| **byte < b' ' && !b"\t\n\r\x1b".contains(byte);
    let controls = |bytes: &[u8]| bytes.iter().filter(is_control).count();
    let lines = head.split_inclusive(|&byte| byte == b'\n');
    let printable = lines.filter(|line| line.ends_with(b"\n") && controls(line) == 0);
    let header = head
        .iter()
        .skip_while(|&&byte| byte == 0)
        .take(RECORD_HEADER_BYTES);
    let is_dense = (parts.len() + controls(&parts.concat())) * 5 > head.len();
    let has_header = header.filter(is_control).count() > 3;
    let has_lines = printable.map(<[u8]>::len).sum::<usize>() * 2 >= head.len();
    parts.len() > 1
        && (has_header && controls(&parts[0][..1]) > 0 || !has_lines && (has_header || is_dense))
}

pub(super) fn parse_patterns(
    written: Vec<Spanned<String>>,
    at: ErrorAt<'_>,
) -> Result<Vec<Pattern>, SpecError> {
    let parse = |text: Spanned<String>| {
        if !super::hooks::is_plain_relative_path(text.get_ref()) {
            let message = "expected a pattern below the node's directory, such as \"logs/*.out\"";
            return Err(at(text.span(), message.to_owned()));
        }
        Pattern::new(text.get_ref()).map_err(|error| at(text.span(), error.msg.to_owned()))
    };
    written.into_iter().map(parse).collect()
}

impl System {
    /// The suffix of all files that may be logs.
    pub fn log_suffix(&self) -> &'static str {
        let mut listed = self.logs.iter().flatten();
        if listed.all(|pattern| pattern.as_str().ends_with(".log")) {
            ".log"
        } else {
            ""
        }
    }

    /// Classifies a path below a node's directory, without the suffix of a rotation.
    pub fn classify_log_name(&self, path: &str) -> LogName {
        let options = MatchOptions {
            require_literal_separator: true,
            ..MatchOptions::new()
        };
        let mut listed = self.logs.iter().flatten();
        if listed.any(|pattern| pattern.matches_with(path, options)) {
            return LogName::Log;
        }
        match path.strip_suffix(".log") {
            Some(stem) if self.services.iter().any(|(name, _)| name == stem) => LogName::Log,
            Some(stem) if self.logs.is_none() || !stem.contains('/') => LogName::LogUnlessBinary,
            _ => LogName::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse_definition;
    use super::*;

    #[test]
    fn a_list_replaces_the_search_in_subdirectories() {
        let system = |logs: &str| parse_definition(&format!("client = 'c'\nstart = 'db'\n{logs}"));
        let (plain, listing) = (system("").unwrap(), system("logs = ['var/*.out']").unwrap());
        for (path, without, with) in [
            ("db.log", LogName::Log, LogName::Log),
            ("gc.log", LogName::LogUnlessBinary, LogName::LogUnlessBinary),
            ("data/0.log", LogName::LogUnlessBinary, LogName::Other),
            ("var/a.out", LogName::Other, LogName::Log),
            ("var/b/a.out", LogName::Other, LogName::Other),
        ] {
            assert_eq!(plain.classify_log_name(path), without, "{path}");
            assert_eq!(listing.classify_log_name(path), with, "{path}");
        }
        assert_eq!((plain.log_suffix(), listing.log_suffix()), (".log", ""));
        for bad in ["logs = ['/var/log/*']", "logs = ['a[']"] {
            assert_eq!(system(bad).unwrap_err().place().0, 3, "{bad}");
        }
    }

    #[test]
    fn zeros_in_text_do_not_make_it_binary() {
        assert!(is_binary(
            b"\0\0\0\0\0\0\0\0\0\0\0\x45\0\0\0\0\x02panic: x\n"
        ));
        for text in [
            &b""[..],
            b"ready\n",
            b"\0\0\0panic: x\n",
            b"panic: x\n\0\0",
            b"caf\xe9\n",
            b"from \0 to max\npanic: x\n",
            b"loading the range from \0\0\0\0\0\0\0\x01 to \0\x02: panic",
            b"key \x01\0\0\0\x02\npanic: index out of range\n",
        ] {
            assert!(!is_binary(text), "{text:?}");
        }
    }
}

//! Counts the tests in JUnit files. Tools differ in their attributes, so only a few are read.

use std::collections::BTreeMap;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use serde::Serialize;

/// The most failed tests that a violation names.
const NAMES_MAX: usize = 5;

/// The tests of one execution.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct TestCounts {
    pub tests: u64,
    pub skipped: u64,
    /// The first line of each failed test's message, by its name.
    #[serde(skip)]
    failures: BTreeMap<String, String>,
}

impl TestCounts {
    /// `None` if none of these files has a test suite.
    pub fn of<'a>(files: impl Iterator<Item = &'a [u8]>) -> Option<TestCounts> {
        let (mut counts, mut has_suite, mut name) = (TestCounts::default(), false, String::new());
        for file in files {
            let mut reader = Reader::from_reader(file);
            while let Some(event) = reader.read_event().ok().filter(|it| *it != Event::Eof) {
                let (Event::Start(element) | Event::Empty(element)) = event else {
                    continue;
                };
                match element.name().as_ref() {
                    b"testsuite" => has_suite = true,
                    b"testcase" => {
                        counts.tests += 1;
                        name = first_line_of(&element, "name");
                    }
                    b"skipped" => counts.skipped += 1,
                    b"failure" | b"error" if counts.tests > 0 => {
                        let message = first_line_of(&element, "message");
                        counts.failures.entry(name.clone()).or_insert(message);
                    }
                    _ => {}
                }
            }
        }
        has_suite.then_some(counts)
    }

    /// A line that identifies the failed tests, and one with the message of the first.
    pub fn describe_failures(&self) -> Option<String> {
        let message = self.failures.values().next()?;
        let names = self.failures.keys().take(NAMES_MAX).map(String::as_str);
        let names = Vec::from_iter(names).join(", ");
        Some(match self.failures.len().saturating_sub(NAMES_MAX) {
            0 => format!("{names}\n{message}"),
            more => format!("{names} and {more} more\n{message}"),
        })
    }
}

fn first_line_of(element: &BytesStart<'_>, attribute: &str) -> String {
    let found = element.try_get_attribute(attribute).ok().flatten();
    let raw = found.map(|it| String::from_utf8_lossy(&it.value).into_owned());
    let raw = raw.unwrap_or_default();
    let text = quick_xml::escape::unescape(&raw).unwrap_or(raw.as_str().into());
    format!("{:.300}", text.lines().next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tests_are_counted_across_files_and_other_xml_is_ignored() {
        let files: [&[u8]; 3] = [
            b"<coverage><error/></coverage>",
            br#"<testsuite><testcase name="a"/><testcase name="b"><skipped/></testcase></testsuite>"#,
            br#"<testsuites><testsuite><testcase name="c"><failure message="1 &lt; 2&#10;more"/>"#,
        ];
        let expected = TestCounts {
            tests: 3,
            skipped: 1,
            failures: [("c".to_owned(), "1 < 2".to_owned())].into(),
        };
        assert_eq!(expected.describe_failures().unwrap(), "c\n1 < 2");
        assert_eq!(TestCounts::of(files.into_iter()), Some(expected));
        assert_eq!(TestCounts::of(files[..1].iter().copied()), None);
    }
}

//! Counts the tests in JUnit files. Tools differ in their attributes, so only a few are read.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use serde::Serialize;

/// The tests of one execution.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct TestCounts {
    pub tests: u64,
    pub skipped: u64,
    /// The name of the first test that failed, and the first line of its message.
    #[serde(skip)]
    pub first_failure: Option<(String, String)>,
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
                        let failure = (name.clone(), first_line_of(&element, "message"));
                        counts.first_failure.get_or_insert(failure);
                    }
                    _ => {}
                }
            }
        }
        has_suite.then_some(counts)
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
            first_failure: Some(("c".to_owned(), "1 < 2".to_owned())),
        };
        assert_eq!(TestCounts::of(files.into_iter()), Some(expected));
        assert_eq!(TestCounts::of(files[..1].iter().copied()), None);
    }
}

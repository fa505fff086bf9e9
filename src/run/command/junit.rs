//! Reads the tests in JUnit files. Tools differ in their attributes, so only a few are read.

use std::collections::{BTreeMap, BTreeSet};

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

/// The most failed tests that an error names.
const NAMES_MAX: usize = 5;
/// Surefire and nextest record a failure that was retried under the last four names.
const FAILURES: [&str; 6] = [
    "failure",
    "error",
    "flakyFailure",
    "flakyError",
    "rerunFailure",
    "rerunError",
];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TestId {
    pub name: String,
    /// Its class, package or suite.
    pub class: String,
}

/// The tests of one execution.
#[derive(Debug, Default)]
pub(super) struct TestResults {
    pub has_report: bool,
    pub tests: u64,
    pub skipped: u64,
    /// The tests that passed or failed.
    pub ran: BTreeSet<TestId>,
    /// The tests that a report lists as skipped.
    not_run: BTreeSet<TestId>,
    /// The message of each failed test.
    pub failures: BTreeMap<TestId, String>,
    /// The path of a report that is empty, truncated or malformed.
    pub unreadable: Option<String>,
}

/// A `testcase` element, as far as it has been read.
struct OpenTest {
    id: TestId,
    is_skipped: bool,
    /// Whether the test is allowed to fail, like a `todo` of `node --test`.
    may_fail: bool,
    failure: Option<String>,
}

impl TestResults {
    /// Adds the tests of an XML file, unless it is another kind of document.
    pub fn read(&mut self, path: &str, file: &[u8]) {
        // The reader stops at invalid UTF-8, which a report contains if it quotes a test's binary output.
        let text = String::from_utf8_lossy(file);
        let mut reader = Reader::from_str(&text);
        reader.config_mut().expand_empty_elements = true;
        let mut suites = Vec::new();
        let mut test = None::<OpenTest>;
        let mut is_report = false;
        let is_well_formed = loop {
            let element = match reader.read_event() {
                Ok(Event::Start(element)) => element,
                Ok(Event::End(end)) => {
                    match end.name().as_ref() {
                        "testcase" => self.add_test(test.take()),
                        "testsuite" | "testsuites" => drop(suites.pop()),
                        _ => {}
                    }
                    continue;
                }
                Ok(Event::Eof) => break suites.is_empty(),
                Ok(_) => continue,
                Err(_) => break false,
            };
            let get = |name| attribute(&element, name);
            match (element.name().as_ref(), &mut test) {
                ("testsuites", _) => suites.push(String::new()),
                ("testsuite", _) => suites.push(get("name")),
                ("testcase", _) if is_report => test = Some(OpenTest::new(&element, &suites)),
                ("skipped", Some(test)) => {
                    test.is_skipped = true;
                    test.may_fail = get("type") == "todo";
                }
                (name, Some(test)) if FAILURES.contains(&name) => {
                    test.failure.get_or_insert(get("message"));
                }
                (name, None) if is_report && FAILURES.contains(&name) => {
                    let name = suites.concat();
                    let class = String::new();
                    self.failures.insert(TestId { name, class }, get("message"));
                }
                _ => {}
            }
            is_report |= !suites.is_empty();
        };
        self.add_test(test);
        self.has_report |= is_report;
        if is_report && !is_well_formed || file.trim_ascii().is_empty() {
            self.unreadable = Some(path.to_owned());
        }
    }

    fn add_test(&mut self, test: Option<OpenTest>) {
        let Some(test) = test else { return };
        self.tests += 1;
        self.skipped += u64::from(test.is_skipped);
        if let Some(message) = test.failure.filter(|_| !test.may_fail) {
            self.failures.entry(test.id.clone()).or_insert(message);
        }
        if test.is_skipped {
            self.not_run.insert(test.id)
        } else {
            self.ran.insert(test.id)
        };
    }

    /// The tests that ran in `baseline` and not here. A name may contain a random parameter, so an
    /// absent test counts only if fewer tests ran.
    pub fn missing_since(&self, baseline: &TestResults) -> Vec<String> {
        let has_fewer = self.ran.len() < baseline.ran.len();
        let missing = baseline
            .ran
            .difference(&self.ran)
            .filter(|id| has_fewer || self.not_run.contains(id));
        missing
            .map(|id| format!("{} {}", id.class, id.name).trim().to_owned())
            .collect()
    }

    /// Names the failed tests.
    pub fn describe_failures(&self) -> String {
        let all = BTreeSet::from_iter(self.failures.keys().map(|id| id.name.as_str()));
        let names = Vec::from_iter(all.iter().copied().take(NAMES_MAX)).join(", ");
        match all.len().saturating_sub(NAMES_MAX) {
            0 => names,
            more => format!("{names} and {more} more"),
        }
    }
}

impl OpenTest {
    fn new(element: &BytesStart<'_>, suites: &[String]) -> OpenTest {
        let class = match attribute(element, "classname") {
            // `node --test` gives every test the same class.
            class if class.is_empty() || class == "test" => suites.join(" ").trim().to_owned(),
            class => class,
        };
        let name = attribute(element, "name");
        OpenTest {
            id: TestId { name, class },
            is_skipped: matches!(
                &*attribute(element, "status"),
                "notrun" | "disabled" | "skipped"
            ),
            may_fail: false,
            failure: None,
        }
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> String {
    let found = element.try_get_attribute(name).ok().flatten();
    let raw = found.map(|it| it.value.into_owned());
    let raw = raw.unwrap_or_default();
    quick_xml::escape::unescape(&raw)
        .unwrap_or(raw.as_str().into())
        .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(xml: &str) -> TestResults {
        let mut results = TestResults::default();
        results.read("r.xml", xml.as_bytes());
        results
    }

    fn suite(cases: &str) -> TestResults {
        read(&format!(
            "<testsuites><testsuite name='s'>{cases}</testsuite></testsuites>"
        ))
    }

    #[test]
    fn every_kind_of_failure_counts_for_its_own_class() {
        for kind in FAILURES {
            let case = |class| {
                format!(
                    "<testcase classname='{class}' name='t'><{kind} message='1 &lt; 2'/></testcase>"
                )
            };
            let failures = suite(&(case("A") + &case("test"))).failures;
            let found = failures
                .iter()
                .map(|(id, message)| (&*id.class, &**message));
            assert_eq!(Vec::from_iter(found), [("A", "1 < 2"), ("s", "1 < 2")]);
        }
        assert_eq!(suite("<error message='setup'/>").describe_failures(), "s");
        assert!(
            suite("<testcase><skipped type='todo'/><failure/></testcase>")
                .failures
                .is_empty()
        );
    }

    #[test]
    fn invalid_utf8_hides_no_later_failure() {
        let xml = b"<testsuite name='s'><testcase name='caf\xe9'>\xff</testcase><testcase name='b'><failure/></testcase></testsuite>";
        let mut found = TestResults::default();
        found.read("r.xml", xml);
        assert_eq!(
            (found.tests, found.failures.len(), found.unreadable),
            (2, 1, None)
        );
    }

    #[test]
    fn a_report_may_lack_suites_but_not_its_end() {
        for (xml, has_report, is_unreadable) in [
            ("<coverage><error/></coverage>", false, false),
            ("<testsuites tests='0'/>", true, false),
            ("<testsuite><testcase name='a'/>", true, true),
            ("<testsuite></other>", true, true),
            ("\n", false, true),
        ] {
            let found = read(xml);
            assert_eq!(
                (found.has_report, found.unreadable.is_some()),
                (has_report, is_unreadable),
                "{xml}"
            );
            assert!(found.failures.is_empty());
        }
    }

    #[test]
    fn skipped_and_absent_tests_are_missing_but_renamed_ones_are_not() {
        let baseline = suite("<testcase name='a'/><testcase name='b[1]'/>");
        for (later, missing) in [
            ("<testcase name='b[2]'/>", &[][..]),
            (
                "<testcase name='b[1]'><skipped/></testcase><testcase name='c'/>",
                &["s b[1]"],
            ),
            ("", &["s b[1]"]),
        ] {
            assert_eq!(
                suite(&format!("<testcase name='a'/>{later}")).missing_since(&baseline),
                missing
            );
        }
    }
}

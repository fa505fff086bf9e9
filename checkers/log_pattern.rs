//! `log-pattern`: node logs match every required pattern and no forbidden one.
//!
//! The checker reads no files. The harness searches the logs when it collects them, and records the
//! matches in the history.

use history::{EventRef, History, ValueRef};
use rustc_hash::FxHashSet;

use verdict::params::{Param, Takes};

use crate::registry::property::metrics;
use crate::words::{Story, counted};
use crate::{
    BlindSpot, BlindSpotKind, Budget, CheckResult, Checker, Declaration, Evidence, Example,
    Functions, Law, Metric, Reason, Scope, Subject, Violation, ViolationKind,
};
use analysis::fields::{list_items, param_names};
use analysis::host;
use analysis::unknown::not_applicable;

const FORBIDDEN_PATTERN: ViolationKind =
    ViolationKind::new("forbidden-pattern", "Forbidden pattern");
const REQUIRED_PATTERN: ViolationKind = ViolationKind::new("required-pattern", "Required pattern");

/// The `log-pattern` checker: node logs match every required pattern and no forbidden one.
pub struct LogPattern;

/// The header parameter with the patterns that no log may match.
pub const MUST_NOT: &str = "log_must_not";
/// The header parameter with the patterns that every server's logs must match.
pub const MUST: &str = "log_must";
/// The header parameter with the patterns that no log of the protected resource may match.
pub const RESOURCE_MUST_NOT: &str = "resource_must_not";
/// The name of the node that runs the lock-protected resource.
const RESOURCE: &str = "vault";

impl Checker for LogPattern {
    fn name(&self) -> &'static str {
        "log-pattern"
    }

    fn aliases(&self) -> &'static [&'static str] {
        &["log-file-pattern"]
    }

    fn promise(&self) -> &'static str {
        "No log matches a forbidden pattern, and every server's logs match each required pattern."
    }

    fn method(&self) -> &'static str {
        "\
The checker reads only the `log` event that a run records for each file:

| field | meaning |
|---|---|
| `file`, `lines` | the file's name and length |
| `looked_for` | the patterns searched for |
| `found` | for each matching `pattern`: the `count`, the first `line` and its `text`, and `others` that differ in more than numbers and times |
| `explained_by_faults` | the number of fatal matches that a fault explains |

The verdict is `unknown` if a server has no log, or a log was not searched for a pattern, such as
one added after the run.

Required patterns apply only to the initial servers, and never match an empty log. The protected
resource is checked only for the forbidden patterns that the run searched it for.

A system's fatal patterns (`bad-log`) are always forbidden, but a match that a fault explains is
only a [blind spot](../verdicts.md#blind-spots). Only damaged data and disk errors explain a
panic.

Source: Jepsen's `log-file-pattern` checker.

### Example

Then no log of n1 matches the required pattern `ready`."
    }

    fn params(&self) -> &'static [Param] {
        &[
            Param {
                name: MUST_NOT,
                takes: Takes::Names,
                default: "none",
                about: "regular expressions that no line of a log may match",
            },
            Param {
                name: MUST,
                takes: Takes::Names,
                default: "none",
                about: "regular expressions that a line in the logs of every server must match",
            },
            Param {
                name: RESOURCE_MUST_NOT,
                takes: Takes::Names,
                default: "none",
                about: "regular expressions that no log line of the protected resource may match",
            },
        ]
    }

    fn declaration(&self) -> Option<Declaration> {
        Some(Declaration::reading(Functions::Any).in_scope(Scope::Always))
    }

    fn counts(&self) -> &'static [Metric] {
        metrics! {
            number "logs": "logs searched",
            number "lines": "log lines searched",
            number "patterns": "patterns searched for",
            number "matches": "lines that match a forbidden pattern",
            number "nodes_without_log": "nodes without a searched log",
        }
    }

    fn evidence(&self) -> &'static [Evidence] {
        const { &[Evidence::of(&["logs"], 1)] }
    }

    fn example(&self) -> Example {
        Example {
            history: r#"nodes n1
                param log_must ["ready"]
                8 observer log - {"file":"a","lines":9,"looked_for":["ready"],"found":[{"pattern":"ready","count":1,"line":3,"text":"ready"}]} @n1"#,
            change: (
                r#"{"pattern":"ready","count":1,"line":3,"text":"ready"}"#,
                "",
            ),
        }
    }

    fn laws(&self) -> &'static [Law] {
        &[]
    }

    fn check(&self, history: &History, _budget: &Budget) -> CheckResult {
        let lists =
            [MUST_NOT, MUST, RESOURCE_MUST_NOT].map(|param| param_names(&history.header, param));
        let count: usize = lists.iter().map(Vec::len).sum();
        if count == 0 {
            return not_applicable("no pattern is given");
        }
        let logs = latest_logs(history);
        let findings = PatternFindings::of(history, &logs);
        let result = match findings.violations.into_iter().next() {
            Some(violation) => CheckResult::invalid(violation),
            None if findings.gaps.is_empty() => CheckResult::valid(),
            None => CheckResult::unknown(Reason::Coverage(findings.gaps.join("; "))),
        };
        let explained = logs
            .iter()
            .filter_map(|log| log.event.value().get("explained_by_faults")?.as_u64());
        let excused = logs.iter().filter_map(|log| {
            let line = log.event.value().get("first_explained")?.as_str()?;
            Some(BlindSpot::new(
                BlindSpotKind::ExcusedLogLine,
                Subject::System,
                format!("{} on {}: {line:.120}", log.file, log.node),
            ))
        });
        let result = excused.fold(result, CheckResult::blind_spot);
        let result = match explained.fold(0, u64::saturating_add) {
            0 => result,
            matches => result.note(format!(
                "matches of fatal patterns that faults explain: {matches}"
            )),
        };
        host::downgrade_if_disk_full(history, result)
            .count("logs", logs.len() as u64)
            .count("lines", logs.iter().map(|log| log.lines).sum())
            .count("patterns", count as u64)
            .count("matches", findings.matches)
            .count("nodes_without_log", findings.nodes_without_log)
    }

    fn violations(&self, history: &History, _budget: &Budget) -> Vec<Violation> {
        PatternFindings::of(history, &latest_logs(history)).violations
    }
}

#[derive(Default)]
struct PatternFindings {
    /// One counterexample per pattern and distinct log line.
    violations: Vec<Violation>,
    /// Descriptions of the logs and patterns that were not searched.
    gaps: Vec<String>,
    matches: u64,
    nodes_without_log: u64,
}

impl PatternFindings {
    fn of(history: &History, logs: &[Log<'_>]) -> PatternFindings {
        let [must_not, must, resource_must_not] =
            [MUST_NOT, MUST, RESOURCE_MUST_NOT].map(|param| param_names(&history.header, param));
        let servers = expected_servers(history, logs);
        let mut findings = PatternFindings::default();
        let mut lines = FxHashSet::default();
        for log in logs {
            let is_forbidden = |found: &PatternMatches<'_>| {
                must_not.contains(&found.pattern)
                    || log.node == RESOURCE && resource_must_not.contains(&found.pattern)
            };
            for found in log.pattern_matches().filter(is_forbidden) {
                findings.matches += found.count;
                for found in found.distinct_lines() {
                    if lines.insert((found.pattern, normalize(found.text))) {
                        findings.violations.push(log.explain(history, &found));
                    }
                }
            }
        }
        let mut rules: Vec<(&str, &[&str], &[&str])> = servers
            .iter()
            .map(|&node| (node, &must_not[..], &must[..]))
            .collect();
        for spare in crate::servers(history)
            .into_iter()
            .chain(crate::role_nodes(history))
            .filter(|node| !servers.contains(node))
        {
            rules.push((spare, &must_not, &[]));
        }
        if !resource_must_not.is_empty() {
            rules.push((RESOURCE, &resource_must_not, &[]));
        }
        let mut reported = FxHashSet::default();
        for (node, forbidden, required) in rules {
            let own: Vec<&Log<'_>> = logs.iter().filter(|log| log.node == node).collect();
            if own.is_empty() {
                findings.nodes_without_log += 1;
                findings.gaps.push(format!("there is no log of {node}"));
                continue;
            }
            for &pattern in forbidden.iter().chain(required) {
                if own.iter().any(|log| !log.was_searched_for(pattern)) {
                    findings
                        .gaps
                        .push(format!("`{pattern}` was not searched for on {node}"));
                } else if required.contains(&pattern)
                    && !own.iter().any(|log| log.has_match(pattern))
                    && reported.insert(pattern)
                {
                    findings
                        .violations
                        .push(explain_missing_pattern(node, pattern, &own));
                }
            }
        }
        if logs.is_empty() && findings.gaps.is_empty() {
            findings.gaps.push("there are no logs".to_owned());
        }
        findings
    }
}

/// The search results for one log file.
struct Log<'h> {
    event: EventRef<'h>,
    node: &'h str,
    file: &'h str,
    lines: u64,
}

/// The matches of one pattern.
#[derive(Clone, Copy)]
struct PatternMatches<'h> {
    others: Option<ValueRef<'h>>,
    pattern: &'h str,
    count: u64,
    line: u64,
    text: &'h str,
}

impl<'h> PatternMatches<'h> {
    /// The first match, and the later ones that differ from it.
    fn distinct_lines(self) -> impl Iterator<Item = PatternMatches<'h>> {
        let others = list_items(self.others);
        std::iter::once(self).chain(others.filter_map(move |other| {
            Some(PatternMatches {
                line: other.get("line")?.as_u64()?,
                text: other.get("text")?.as_str()?,
                ..self
            })
        }))
    }
}

/// The words of a log line that stay the same from run to run, joined by hyphens. Numbers, ids,
/// dates and directories are left out.
pub fn normalize(line: &str) -> String {
    const CALENDAR: &str =
        "jan feb mar apr may jun jul aug sep oct nov dec mon tue wed thu fri sat sun am pm";
    let line = line.to_lowercase();
    let is_uuid = |token: &&str| {
        token.matches('-').count() >= 4 && token.matches(char::is_numeric).count() >= 8
    };
    let tokens = line
        .split([' ', '"', '\t'])
        .filter_map(|token| token.rsplit('/').next())
        .filter(|token| !is_uuid(token));
    let words = tokens.flat_map(|token| token.split(|c: char| !c.is_alphanumeric()));
    let is_stable = |word: &&str| {
        !word.is_empty()
            && !word.contains(char::is_numeric)
            && !CALENDAR.split(' ').any(|name| name == *word)
    };
    words.filter(is_stable).collect::<Vec<_>>().join("-")
}

/// The latest search results for each log file.
fn latest_logs(history: &History) -> Vec<Log<'_>> {
    let mut logs: Vec<Log<'_>> = Vec::new();
    let events = history.events().filter(|event| event.is_observer());
    for event in events.filter(|event| event.f() == "log") {
        let value = event.value();
        let log = Log {
            event,
            node: event.node().unwrap_or("?"),
            file: value.get("file").and_then(ValueRef::as_str).unwrap_or("?"),
            lines: value.get("lines").and_then(ValueRef::as_u64).unwrap_or(0),
        };
        let known = logs
            .iter_mut()
            .find(|known| known.node == log.node && known.file == log.file);
        match known {
            Some(known) => *known = log,
            None => logs.push(log),
        }
    }
    logs
}

/// The servers that must have logs: the header's nodes, or else the nodes that have a log.
fn expected_servers<'h>(history: &'h History, logs: &[Log<'h>]) -> Vec<&'h str> {
    if !history.header.nodes.is_empty() {
        return history.header.nodes.iter().map(String::as_str).collect();
    }
    let mut nodes: Vec<&str> = logs.iter().map(|log| log.node).collect();
    nodes.retain(|&node| node != RESOURCE);
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

impl<'h> Log<'h> {
    fn list_field(&self, name: &str) -> impl Iterator<Item = ValueRef<'h>> + use<'h> {
        list_items(self.event.value().get(name))
    }

    fn was_searched_for(&self, pattern: &str) -> bool {
        self.list_field("looked_for")
            .any(|known| known.as_str() == Some(pattern))
    }

    fn pattern_matches(&self) -> impl Iterator<Item = PatternMatches<'h>> + use<'h> {
        let text = |found: ValueRef<'h>, name| found.get(name).and_then(ValueRef::as_str);
        let number = |found: ValueRef<'h>, name| found.get(name).and_then(ValueRef::as_u64);
        self.list_field("found").map(move |found| PatternMatches {
            others: found.get("others"),
            pattern: text(found, "pattern").unwrap_or("?"),
            count: number(found, "count").unwrap_or(1),
            line: number(found, "line").unwrap_or(0),
            text: text(found, "text").unwrap_or(""),
        })
    }

    fn has_match(&self, pattern: &str) -> bool {
        self.pattern_matches().any(|found| found.pattern == pattern)
    }

    fn explain(&self, history: &History, found: &PatternMatches<'_>) -> Violation {
        let mut story = Story::default();
        let (node, file) = (self.node, self.file);
        story.add(
            self.event,
            format!("line {} of {file} on {node}: {}", found.line, found.text),
        );
        story.add_faults(history, 0..self.event.index());
        let times = match found.count {
            1 => "in one line".to_owned(),
            count => format!("in {count} lines"),
        };
        let summary = format!(
            "{FORBIDDEN_PATTERN} `{}` found in {file} on {node}, {times}",
            found.pattern
        );
        story
            .violation(
                FORBIDDEN_PATTERN.of(found.pattern),
                Subject::node(node),
                summary,
            )
            .with_detail(normalize(found.text))
    }
}

fn explain_missing_pattern(node: &str, pattern: &str, own: &[&Log<'_>]) -> Violation {
    let mut story = Story::default();
    for log in own {
        let note = format!(
            "{} of {node}: {}, none matches",
            log.file,
            counted(log.lines, "line", "lines")
        );
        story.add(log.event, note);
    }
    let summary = format!("{REQUIRED_PATTERN} `{pattern}` not found in the logs of {node}");
    story.violation(REQUIRED_PATTERN.of(pattern), Subject::node(node), summary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{Verdict, script};

    fn check_with_params(params: &str, text: &str) -> CheckResult {
        let text = format!("nodes n1 n2\n{params}\n{text}");
        let history = script::history("register", &text);
        crate::run(&LogPattern, &history, &Budget::unlimited())
    }

    const MUST_NOT: &str = r#"param log_must_not ["panicked"]"#;
    const MUST: &str = r#"param log_must ["ready"]"#;
    const LOGS: &str = r#"
        8 observer log - {"file":"db.log","lines":90,"looked_for":["panicked","ready"],"found":[{"pattern":"ready","count":2,"line":3,"text":"ready now"}]} @n1
        9 observer log - {"file":"db.log","lines":80,"looked_for":["panicked","ready"],"found":[]} @n2"#;

    #[test]
    fn a_forbidden_pattern_is_reported() {
        let good = check_with_params(MUST_NOT, LOGS);
        assert_valid(&good);
        assert_eq!(good.counted("lines"), Some(170));
        let bad = LOGS.replace("\"pattern\":\"ready\"", "\"pattern\":\"panicked\"");
        assert_eq!(
            violation_summary(&check_with_params(MUST_NOT, &bad)),
            "Forbidden pattern `panicked` found in db.log on n1, in 2 lines"
        );
    }

    #[test]
    fn a_missing_required_pattern_is_reported() {
        assert_eq!(
            violation_summary(&check_with_params(MUST, LOGS)),
            "Required pattern `ready` not found in the logs of n2"
        );
    }

    #[test]
    fn a_missing_log_is_not_a_pass() {
        let one = LOGS.lines().take(2).collect::<Vec<_>>().join("\n");
        let unknown_reason =
            |params: &str, text: &str| match check_with_params(params, text).verdict {
                Verdict::Unknown(reason) => reason.to_string(),
                other => other.describe(),
            };
        assert_eq!(unknown_reason(MUST_NOT, &one), "there is no log of n2");
        assert_eq!(
            unknown_reason("param log_must_not [\"other\"]", LOGS),
            "`other` was not searched for on n1; `other` was not searched for on n2"
        );
        assert_eq!(
            unknown_reason("", LOGS),
            "not applicable: no pattern is given"
        );
    }

    #[test]
    fn empty_logs_match_no_pattern() {
        let empty = r#"
            8 observer log - {"file":"db.log","lines":0,"looked_for":["panicked","ready"],"found":[]} @n1
            9 observer log - {"file":"db.log","lines":0,"looked_for":["panicked","ready"],"found":[]} @n2"#;
        assert_valid(&check_with_params(MUST_NOT, empty));
        assert_invalid(&check_with_params(MUST, empty));
    }

    #[test]
    fn the_resource_has_its_own_forbidden_patterns() {
        let params = format!("{MUST}\nparam resource_must_not [\"corrupt\"]");
        let servers = LOGS.replace("[]", r#"[{"pattern":"ready"},{"pattern":"corrupt"}]"#);
        assert_inconclusive(&check_with_params(&params, &servers));
        let resource = r#"
            9 observer log - {"file":"r.log","lines":1,"looked_for":["corrupt"],"found":[]} @vault"#;
        let clean = servers + resource;
        assert_valid(&check_with_params(&params, &clean));
        let bad = clean.replace("[]", r#"[{"pattern":"corrupt"}]"#);
        assert_eq!(
            violation_summary(&check_with_params(&params, &bad)),
            "Forbidden pattern `corrupt` found in r.log on vault, in one line"
        );
    }

    #[test]
    fn each_violated_pattern_is_listed_once() {
        let logs = LOGS.replace("[]", r#"[{"pattern":"ready","text":"12:01 ready now"}]"#);
        let text = format!("param log_must_not [\"ready\"]\nparam log_must [\"panicked\"]{logs}");
        let all = LogPattern.violations(&script::history("set", &text), &Budget::unlimited());
        assert_eq!(all.len(), 2);
        assert!(all[1].summary.starts_with("Required pattern `panicked`"));
    }
}

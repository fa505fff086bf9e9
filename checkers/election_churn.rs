//! `election-churn`: the rates of new terms and leader changes stay within their limits.

use history::{EventRef, History};
use verdict::params::{Param, Takes};

use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Scope, Subject, ViolationKind,
};
use analysis::host::Host;
use analysis::leaders::{Leaders, View, views};
use analysis::unknown::not_applicable;

const TOO_MANY_ELECTIONS: ViolationKind =
    ViolationKind::new("too-many-elections", "Too many elections");

const MINUTE: u64 = 60_000_000_000;

pub(crate) static ELECTION_CHURN: Property = Property {
    name: "election-churn",
    aliases: &[],
    promise: "New terms and leader changes per minute stay within their limits.",
    method: "\
The limits apply to every 60 s window, excluding elections that a [host
stall](../formats.md#host-events) may have caused. A jump from term 5 to 8 counts as three terms,
because a term may begin and end between two polls. The leader changes when another node leads in
a newer term, or a majority of the polled nodes name another leader.

Sources: etcd issue 9241 and Consul issue 4084.

### Example

Then there are three terms (5, 6 and 7) within a minute, and the limit is two.",
    declaration: Declaration::reading(Functions::Any)
        .in_scope(Scope::Configured)
        .limited_by(&["max_terms", "max_leader_changes"]),
    params: &[
        Param {
            name: "max_terms",
            takes: Takes::Count,
            default: "counted, not checked",
            about: "maximum new terms per minute",
        },
        Param {
            name: "max_leader_changes",
            takes: Takes::Count,
            default: "counted, not checked",
            about: "maximum leader changes per minute",
        },
    ],
    counts: metrics! {
        number "observations": "leader status observations",
        number "terms": "total new terms, including the first",
        number "terms_per_minute_max": "most new terms in any 60 s window",
        number "leader_changes": "total leader changes",
        number "leader_changes_per_minute_max": "most leader changes in any 60 s window",
    },
    evidence: &[Evidence::of(&["observations"], 2)],
    example: Example {
        history: r#"param max_terms 2
            0 observer leader - {"leader":"n1","term":5} @n1
            1 observer leader - {"leader":"n2","term":6} @n1"#,
        change: (r#""term":6"#, r#""term":7"#),
    },
    laws: &[],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    analysis::host::check_time_bounds(history, |host| check_election_rates(history, host))
}

fn check_election_rates(history: &History, host: &Host) -> CheckResult {
    let observations = views(history).count() as u64;
    if observations == 0 {
        return not_applicable("the history has no leader observations");
    }
    let groups = Leaders::per_group(history);
    // Exclude the elections that a host stall may have caused.
    let rises = busiest_group_elections(groups.iter().map(|group| {
        let rises = group
            .terms
            .iter()
            .filter(|rise| !host.may_cause_election(rise.at));
        rises.map(|rise| (rise.at, rise.by, rise.event)).collect()
    }));
    let leaders = busiest_group_elections(groups.iter().map(|group| {
        let changes = group
            .changes()
            .filter(|change| !host.may_cause_election(change.from));
        changes
            .map(|change| (change.from, 1, change.event))
            .collect()
    }));
    let terms = busiest_minute(&rises);
    let changed = busiest_minute(&leaders);
    let max_terms = history.header.param_u64("max_terms");
    let max_changes = history.header.param_u64("max_leader_changes");
    let result = if let Some(max) = max_terms.filter(|&max| terms.sum > max) {
        explain_churn(history, &rises, &terms, "new terms", max)
    } else if let Some(max) = max_changes.filter(|&max| changed.sum > max) {
        explain_churn(history, &leaders, &changed, "leader changes", max)
    } else if max_terms.is_none() && max_changes.is_none() {
        not_applicable("neither max_terms nor max_leader_changes was given")
    } else {
        CheckResult::valid()
    };
    result
        .count("observations", observations)
        .count("terms", total_term_increase(&rises))
        .count("terms_per_minute_max", terms.sum)
        .count("leader_changes", leaders.len() as u64)
        .count("leader_changes_per_minute_max", changed.sum)
}

/// A term increase or leader change: its time, its weight, and the status response that shows it.
type Election<'h> = (u64, u64, EventRef<'h>);

/// The elections of the consensus group with the most of them in one minute.
fn busiest_group_elections<'h>(
    groups: impl Iterator<Item = Vec<Election<'h>>>,
) -> Vec<Election<'h>> {
    groups
        .max_by_key(|steps| busiest_minute(steps).sum)
        .unwrap_or_default()
}

fn total_term_increase(steps: &[Election<'_>]) -> u64 {
    steps
        .iter()
        .fold(0, |sum, &(_, weight, _)| sum.saturating_add(weight))
}

/// The 60 s window with the largest total weight, as a range of steps.
#[derive(Default)]
struct PeakWindow {
    from: usize,
    to: usize,
    sum: u64,
}

fn busiest_minute(steps: &[Election<'_>]) -> PeakWindow {
    let mut found = PeakWindow::default();
    let (mut from, mut sum) = (0, 0u128);
    for (to, &(at, weight, _)) in steps.iter().enumerate() {
        sum += u128::from(weight);
        while at - steps[from].0 >= MINUTE {
            sum -= u128::from(steps[from].1);
            from += 1;
        }
        let capped = u64::try_from(sum).unwrap_or(u64::MAX);
        if capped > found.sum {
            found = PeakWindow {
                from,
                to: to + 1,
                sum: capped,
            };
        }
    }
    found
}

fn explain_churn(
    history: &History,
    steps: &[Election<'_>],
    window: &PeakWindow,
    what: &str,
    max: u64,
) -> CheckResult {
    let mut story = Story::default();
    let within = &steps[window.from..window.to];
    for &(_, _, event) in within.iter().take(4).chain(within.iter().rev().take(4)) {
        let value = event.value();
        let field = |name: &str| value.get(name).filter(|field| !field.is_null());
        let leader = field("leader").map_or("no node".to_owned(), words::value);
        let term = match (field("term"), field("applied_term")) {
            (Some(term), _) => format!(" in term {}", words::value(term)),
            (None, Some(term)) => format!(", and has applied term {}", words::value(term)),
            (None, None) => String::new(),
        };
        let node = event.node().unwrap_or("a node");
        let group = View::of(event).group_suffix();
        story.add(
            event,
            format!("{node} reports {leader} as leader{group}{term}"),
        );
    }
    story.add_faults_within(history);
    let lasted = within[within.len() - 1].0 - within[0].0;
    let summary = format!(
        "{TOO_MANY_ELECTIONS}: {} {what} within {} (limit {max} per minute)",
        window.sum,
        words::span(lasted)
    );
    CheckResult::invalid(story.violation(TOO_MANY_ELECTIONS, Subject::System, summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};
    use std::fmt::Write as _;

    fn check_with_params(params: &str, gap_ms: u64) -> CheckResult {
        let mut text = params.to_owned();
        for term in 0..10u64 {
            let (at, leader) = (term * gap_ms, term % 2);
            let _ = write!(
                text,
                "\n{at} observer leader - {{\"leader\":\"n{leader}\",\"term\":{}}} @n1",
                term + 3
            );
        }
        ELECTION_CHURN.check(&script::history("register", &text), &Budget::unlimited())
    }

    #[test]
    fn applied_terms_count_if_nodes_report_no_current_term() {
        let views = [
            (0, 2, "n3"),
            (1_000, 12, "n3"),
            (2_000, 2, "n1"),
            (3_000, 14, "n1"),
        ];
        let text: String = views
            .iter()
            .map(|(at, applied, leader)| {
                format!(
                    "\n{at} observer leader - {{\"leader\":\"{leader}\",\"term\":null,\
                     \"applied_term\":{applied}}} @n1"
                )
            })
            .collect();
        let history = script::history("register", &format!("param max_terms 5{text}"));
        let found = ELECTION_CHURN.check(&history, &Budget::unlimited());
        assert_invalid(&found);
        assert_eq!(found.counted("terms"), Some(13));
        assert_eq!(found.counted("leader_changes"), Some(1));
    }

    /// etcd 3.4 reports the term of the last entry that a member applied, and a deposed leader
    /// names itself until it learns of its successor.
    #[test]
    fn alternating_reports_are_one_leader_change() {
        let leaders = [
            ("n3", 2),
            ("n2", 3),
            ("n3", 2),
            ("n2", 3),
            ("n3", 2),
            ("n2", 3),
        ];
        for term in ["null,\"applied_term\":", ""] {
            let mut text = "param max_leader_changes 1".to_owned();
            for (at, (node, reported_term)) in leaders.iter().enumerate() {
                let at = 1000 + at * 100;
                let field = format!("{{\"leader\":\"{node}\",\"term\":{term}{reported_term}}}");
                let _ = write!(text, "\n{at} observer leader - {field} @{node}");
            }
            let history = script::history("register", &text);
            let found = ELECTION_CHURN.check(&history, &Budget::unlimited());
            assert_valid(&found);
            assert_eq!(found.counted("leader_changes"), Some(1));
            assert_eq!(found.counted("terms"), Some(2));
        }
    }

    #[test]
    fn more_terms_than_allowed_in_a_minute_are_reported() {
        let found = check_with_params("param max_terms 5", 4_000);
        assert_invalid(&found);
        assert_eq!(found.counted("terms"), Some(10));
        assert_eq!(found.counted("leader_changes"), Some(9));
        assert_valid(&check_with_params("param max_terms 10", 4_000));
        let slow = check_with_params("param max_terms 5", 15_000);
        assert_valid(&slow);
        assert_eq!(slow.counted("terms_per_minute_max"), Some(4));
        assert_invalid(&check_with_params("param max_leader_changes 5", 4_000));
        assert_unknown(&check_with_params("", 4_000));
    }
}

//! `convergence`: the final reads of all nodes agree.

use history::{History, NONE, Op, ValueRef};
use rustc_hash::FxHashMap;
use verdict::params::{Param, Takes};

use crate::ident::Ident;
use crate::recovery;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Declaration, Evidence, Example, Functions, Reason, Situation, Subject,
    ViolationKind,
};
use analysis::exits;
use analysis::faults::faults;
use analysis::leaders::views;
use analysis::membership::Membership;
use analysis::unknown::not_applicable;
use liveness::final_reads::require_confirmation;

const FINAL_READS: ViolationKind = ViolationKind::new("final-reads", "Final reads");

pub(crate) static CONVERGENCE: Property = Property {
    name: "convergence",
    aliases: &[],
    promise: "The final reads of all nodes agree.",
    method: "\
For each key, the checker compares the last `final-read` of every node. The verdict is `unknown`
if a host stall may explain a difference, or if a node has no final read. A node needs none if a
kill keeps it down, it exited over damaged data, or it left the cluster.

Source: Redis issue 13658.

### Example

Then n2 lacks the element 1, which n1 has.",
    declaration: Declaration::reading(Functions::Known)
        .needing(&[Situation::CaughtUp])
        .optional(),
    params: &[Param {
        name: "ordered",
        takes: Takes::Flag,
        default: "false",
        about: "whether the order of list elements matters",
    }],
    counts: metrics! {
        number "final_reads": "successful final reads that name their node",
        number "answers": "non-empty final reads",
        number "nodes": "nodes that were read",
        number "keys": "keys that were read",
        number "diverged": "keys on which two nodes differ",
    },
    evidence: &[Evidence::of(&["nodes"], 2), Evidence::of(&["answers"], 2)],
    example: Example {
        history: "0-1 A final-read - null -> [1,2] @n1
            2-3 A final-read - null -> [2,1] @n2",
        change: ("[2,1]", "[2]"),
    },
    laws: &[],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let reads: Vec<Op<'_>> = history
        .ops_of(&["final-read"])
        .filter(|op| op.is_ok() && op.node().is_some() && !op.is_member_read())
        .collect();
    let ordered = history.header.params.get("ordered") == Some(&true.into());
    let mut keys: Vec<u32> = Vec::new();
    let mut last: FxHashMap<u32, Vec<(&str, Op<'_>)>> = FxHashMap::default();
    let mut index_by_node: FxHashMap<(u32, &str), usize> = FxHashMap::default();
    let mut nodes: Vec<&str> = Vec::new();
    for &read in &reads {
        let (key, node) = (read.key_id().unwrap_or(NONE), read.node().unwrap_or(""));
        let of_key = last.entry(key).or_default();
        if of_key.is_empty() {
            keys.push(key);
        }
        let next = of_key.len();
        let at = *index_by_node.entry((key, node)).or_insert(next);
        if at == next {
            of_key.push((node, read));
            nodes.push(node);
        } else {
            of_key[at].1 = read;
        }
    }
    nodes.sort_unstable();
    nodes.dedup();
    let diverged: Vec<(Op<'_>, Op<'_>)> = keys
        .iter()
        .filter_map(|key| first_divergence(&last[key], ordered))
        .collect();
    let result = if let Some(&(a, b)) = diverged.first() {
        let diverged =
            recovery::downgrade_if_nodes_lagged(history, explain_divergence(history, a, b));
        require_confirmation(history, diverged)
    } else if reads.is_empty() && history.ops_of(&["final-read"]).next().is_none() {
        not_applicable("there is no final read")
    } else if history.header.nodes.len() == 1 && nodes.len() == 1 {
        not_applicable("there is only one node")
    } else if let Some(missing) = describe_missing_reads(history, &nodes) {
        CheckResult::unknown(Reason::Coverage(missing))
    } else {
        CheckResult::valid()
    };
    result
        .count("final_reads", reads.len() as u64)
        .count(
            "answers",
            reads
                .iter()
                .filter(|read| is_non_empty_read(**read))
                .count() as u64,
        )
        .count("nodes", nodes.len() as u64)
        .count("keys", keys.len() as u64)
        .count("diverged", diverged.len() as u64)
}

/// Whether a read returned something other than null or an empty list.
fn is_non_empty_read(read: Op<'_>) -> bool {
    let is_empty_list = |value: ValueRef<'_>| value.as_list().is_some_and(|items| items.len() == 0);
    read.output()
        .is_some_and(|value| !value.is_null() && !is_empty_list(value))
}

/// Explains which final reads are missing for a comparison, if any.
fn describe_missing_reads(history: &History, nodes: &[&str]) -> Option<String> {
    let last_read = history
        .ops_of(&["final-read"])
        .next_back()
        .map_or(0, Op::start);
    let mut faults = faults(history);
    faults.retain(|fault| {
        fault.verified && (fault.begin_time()..fault.end_time()).contains(&last_read)
    });
    let membership = Membership::of(history);
    let stays_down = |node: &str| {
        faults.iter().any(|fault| fault.may_kill(node))
            || !membership.members_at(last_read).contains(&node)
            || is_down_on_damaged_data(history, node)
    };
    let missing: Vec<&str> = history
        .header
        .nodes
        .iter()
        .map(String::as_str)
        .filter(|node| !nodes.contains(node) && !stays_down(node))
        .collect();
    if !missing.is_empty() {
        return Some(format!("there is no final read of {}", missing.join(", ")));
    }
    (nodes.len() < 2).then(|| "fewer than two nodes have a final read".to_owned())
}

/// Whether a service of this node exited on damaged data and did not come back. A run does not read
/// a node with a dead service, even if another service there still reports a status.
fn is_down_on_damaged_data(history: &History, node: &str) -> bool {
    let mut exits = exits::exits_from_damaged_data(history).into_iter();
    exits
        .rfind(|exit| exit.node() == Some(node))
        .is_some_and(|exit| {
            let responded = views(history)
                .any(|view| view.node() == node && view.asked > exit.time() && !view.is_silent());
            !responded
                || history
                    .ops_of(&["final-read"])
                    .all(|read| read.node() != Some(node) || read.is_member_read())
        })
}

/// The first two reads that differ.
fn first_divergence<'h>(reads: &[(&str, Op<'h>)], ordered: bool) -> Option<(Op<'h>, Op<'h>)> {
    let (_, first) = *reads.first()?;
    let expected = normalized_read_value(first, ordered);
    reads[1..]
        .iter()
        .find(|(_, read)| normalized_read_value(*read, ordered) != expected)
        .map(|&(_, read)| (first, read))
}

#[derive(PartialEq)]
enum Content {
    Single(Option<Ident>),
    Items(Vec<Ident>),
}

fn normalized_read_value(read: Op<'_>, ordered: bool) -> Content {
    let output = read.output();
    match output.and_then(ValueRef::as_list) {
        None => Content::Single(output.map(Ident::of)),
        Some(items) => {
            let mut items: Vec<Ident> = items.map(Ident::of).collect();
            if !ordered {
                items.sort_unstable();
            }
            Content::Items(items)
        }
    }
}

fn describe_difference(a: Op<'_>, b: Op<'_>) -> String {
    let name = |op: Op<'_>| op.node().unwrap_or("a node").to_owned();
    let full_result = |op: Op<'_>| op.output().map_or_else(String::new, words::value);
    let lists = (
        a.output().and_then(ValueRef::as_list),
        b.output().and_then(ValueRef::as_list),
    );
    if let (Some(of_a), Some(of_b)) = lists {
        let (of_a, of_b): (Vec<_>, Vec<_>) = (of_a.collect(), of_b.collect());
        let only = |these: &[ValueRef<'_>], those: &[ValueRef<'_>]| {
            let those: rustc_hash::FxHashSet<Ident> =
                those.iter().map(|&item| Ident::of(item)).collect();
            these
                .iter()
                .find(|&&item| !those.contains(&Ident::of(item)))
                .map(|&item| words::value(item))
        };
        if let Some(item) = only(&of_a, &of_b) {
            return format!("{} has {item}, {} does not", name(a), name(b));
        }
        if let Some(item) = only(&of_b, &of_a) {
            return format!("{} has {item}, {} does not", name(b), name(a));
        }
    }
    format!(
        "{} returned {}, {} returned {}",
        name(a),
        full_result(a),
        name(b),
        full_result(b)
    )
}

fn explain_divergence(history: &History, a: Op<'_>, b: Op<'_>) -> CheckResult {
    let mut story = Story::default();
    let mut end = 0;
    for read in [a, b] {
        let event = read.completion.unwrap_or(read.invoke);
        let output = read.output().map_or_else(String::new, words::value);
        story.add(
            event,
            format!(
                "the final read of {} returns {output}",
                read.node().unwrap_or("a node")
            ),
        );
        end = end.max(event.index());
    }
    story.add_faults(history, 0..end);
    let of = words::of_key(history, a.key_id().unwrap_or(NONE));
    let subject = Subject::key(history, a.key_id());
    let kind = match subject {
        Subject::System => FINAL_READS.of("differ"),
        _ => FINAL_READS,
    };
    let summary = format!("{FINAL_READS}{of} differ: {}", describe_difference(a, b));
    CheckResult::invalid(story.violation(kind, subject, summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_script(text: &str) -> CheckResult {
        CONVERGENCE.check(&script::history("set", text), &Budget::unlimited())
    }

    const AGREE: &str = r#"
        0-1 R final-read - null -> [1,2] @n1
        2-3 R final-read - null -> [7] @n2
        4-5 R final-read - null -> [2,1] @n2"#;

    #[test]
    fn a_cpu_starved_node_makes_divergence_unknown() {
        let differ = AGREE.replace("[2,1]", "[2,2]");
        let host = |until: u64| {
            format!(
                "0 observer asked - {{\"until_ns\":5000000}}\n\
                 0 observer host - {{\"why\":\"starved\",\"from_ns\":1000000,\"until_ns\":{until}}} @n2\n{differ}"
            )
        };
        assert!(matches!(
            check_script(&host(6_000_000)).verdict,
            Verdict::Unknown(Reason::Host(_))
        ));
        assert_invalid(&check_script(&host(4_000_000)));
    }

    #[test]
    fn an_old_host_stall_does_not_excuse_divergence() {
        let verdict = |stalled_until_ms: u64, read_ms: u64| {
            let text = format!(
                r#"1000 observer asked - {{"until_ns":1000000000}}
                1000 observer host - {{"why":"starved","from_ns":0,"until_ns":{stalled_until_ms}000000}} @n2
                {read_ms}-{read_ms} R final-read - null -> [1,2] @n1
                {read_ms}-{read_ms} S final-read - null -> [2] @n2"#
            );
            check_script(&text).verdict
        };
        assert_eq!(verdict(2_000, 11_000), Verdict::Invalid);
        for (until_ms, read_ms) in [(4_000, 11_000), (1_100, 4_000), (12_000, 11_000)] {
            let verdict = verdict(until_ms, read_ms);
            assert!(
                matches!(verdict, Verdict::Unknown(Reason::Host(_))),
                "{until_ms}"
            );
        }
    }

    #[test]
    fn only_nodes_that_are_running_need_a_final_read() {
        let verdict = |end_ms: u64| {
            let text = format!(
                r#"0 nemesis kill - {{"id":1,"phase":"begin","target":"n3"}}
                {end_ms} nemesis kill - {{"id":1,"phase":"end","target":"n3"}}{AGREE}"#
            );
            let mut history = script::history("set", &text);
            history.header.nodes = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
            CONVERGENCE.check(&history, &Budget::unlimited()).verdict
        };
        assert_eq!(verdict(9), Verdict::Valid);
        assert!(matches!(verdict(1), Verdict::Unknown(Reason::Coverage(_))));
    }

    #[test]
    fn nodes_that_disagree_are_reported() {
        assert_valid(&check_script(AGREE));
        assert_eq!(
            violation_summary(&check_script(&AGREE.replace("[2,1]", "[2,2]"))),
            "Final reads differ: n1 has 1, n2 does not"
        );
        assert_invalid(&check_script(&format!("param ordered true\n{AGREE}")));
    }

    #[test]
    fn an_unread_node_makes_the_verdict_unknown() {
        let found = check_script(&format!("nodes n1 n2 n3\n{AGREE}"));
        assert_eq!(
            found.verdict,
            Verdict::Unknown(Reason::Coverage("there is no final read of n3".to_owned()))
        );
    }
}

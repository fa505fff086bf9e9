//! Finds watches that stayed open but stopped delivering, although no fault affected them.

use std::collections::BTreeMap;

use history::{EventRef, History, Op};
use verdict::params::{Param, Takes};

use super::end_marker::{ends_watch, last_revision};
use super::missed_write::kind_of_write;
use crate::ident::integer_at;
use crate::words::{self, Story};
use crate::{Subject, Violation, ViolationKind};
use analysis::damaged_nodes::DamagedNodes;
use analysis::faults::faults;
use analysis::host_problems;

const SILENT_WATCH: ViolationKind = ViolationKind::new("silent-watch", "Silent watch");

pub(super) const SILENCE_BOUND: Param = Param {
    name: "silence_bound_ms",
    takes: Takes::Count,
    default: "8000",
    about: "in a run: an open watch that never delivers again is a violation after this much \
            silence outside faults",
};
const DEFAULT_BOUND_MS: u64 = 8_000;

/// One watch, as of its latest poll.
struct Watch<'h> {
    open: Op<'h>,
    /// The first revision that the watch has not delivered.
    next: i128,
    /// When the watch was opened, or last delivered something.
    active_ns: u64,
    /// The watch's latest poll, if that was empty.
    empty: Option<Op<'h>>,
    /// Whether unrecorded watches compete for its connection. Its polls are empty while their backlog
    /// is delivered, so the history cannot show that the connection was silent.
    has_extra_watches: bool,
}

/// A watch that stopped delivering.
struct Silence {
    client: Subject,
    description: String,
    story: Story,
}

/// The first watch with its own connection that was silent for longer than the bound, and never
/// delivered again.
pub(super) fn find_silent_watch(history: &History) -> Option<Violation> {
    let silence = find_silence(history, |watch| !watch.has_extra_watches)?;
    let summary = format!("{SILENT_WATCH}: {}", silence.description);
    Some(
        silence
            .story
            .violation(SILENT_WATCH, silence.client, summary),
    )
}

/// Describes the first watch that was either silent or waiting behind its extra watches.
pub(super) fn describe_ambiguous_silence(history: &History) -> Option<String> {
    let silence = find_silence(history, |watch| watch.has_extra_watches)?;
    Some(format!(
        "{}. It may have been waiting behind its extra watches: lower `extra-watches` or `rate`",
        silence.description
    ))
}

fn find_silence(history: &History, selects: fn(&Watch<'_>) -> bool) -> Option<Silence> {
    // A watch may still deliver while the workload runs.
    host_problems::workload_stop_event(history)?;
    let bound_ms = history.header.param_u64(SILENCE_BOUND.name);
    let bound_ns = bound_ms
        .unwrap_or(DEFAULT_BOUND_MS)
        .saturating_mul(1_000_000);
    let commits: BTreeMap<i128, EventRef<'_>> = history
        .ops_of(&["write"])
        .filter_map(|op| Some((integer_at(op.output()?, "revision")?, op.completion?)))
        .collect();
    let damaged = DamagedNodes::of(history);
    watches(history)
        .into_iter()
        .filter(selects)
        .find_map(|watch| {
            let (poll, (revision, commit)) = (watch.empty?, commits.range(watch.next..).next()?);
            let from_ns = watch.active_ns.max(commit.time());
            poll.start()
                .checked_sub(from_ns)
                .filter(|&ns| ns > bound_ns)?;
            let node = watch.open.node().unwrap_or("its server");
            let silent_ns = liveness::counted_silence(history, node, (from_ns, poll.start()));
            if silent_ns <= bound_ns
                || damaged.damaged_since(node).is_some()
                || was_partitioned(history, &watch)
            {
                return None;
            }
            let (mut story, who) = (Story::default(), words::who(poll.invoke));
            story.add(watch.open.invoke, format!("{who} opens a watch on {node}"));
            let kind = kind_of_write(commit.partner()?.op());
            story.add(
                *commit,
                format!("the missed write: {kind}, acknowledged with revision {revision}"),
            );
            story.add(
                poll.completion?,
                format!("the watch of {who} is still open, and has not delivered it"),
            );
            story.add_faults_within(history);
            let description = format!(
                "the watch of {who} on {node} stayed open but never delivered revision \
                 {revision}, in {} without a fault",
                params::format_ns(silent_ns - silent_ns % 100_000_000)
            );
            Some(Silence {
                client: Subject::Client(who),
                description,
                story,
            })
        })
}

fn watches(history: &History) -> Vec<Watch<'_>> {
    let mut all: Vec<Watch<'_>> = Vec::new();
    let mut open: BTreeMap<u32, usize> = BTreeMap::new();
    for op in history.ops_of(&["watch", "multi-watch", "poll"]) {
        if op.f() != "poll" {
            open.remove(&op.process_id());
            if let Some(next) = integer_at(op.input(), "from").filter(|_| op.is_ok()) {
                open.insert(op.process_id(), all.len());
                all.push(Watch {
                    open: op,
                    next,
                    active_ns: op.end().unwrap_or(op.start()),
                    empty: None,
                    has_extra_watches: integer_at(op.input(), "extra") > Some(0),
                });
            }
        } else if let Some(&at) = open.get(&op.process_id()) {
            let watch = &mut all[at];
            match last_revision(op).filter(|&revision| revision >= watch.next) {
                Some(revision) => {
                    watch.next = revision.saturating_add(1);
                    (watch.active_ns, watch.empty) = (op.end().unwrap_or(op.start()), None);
                }
                None if !ends_watch(op) => watch.empty = Some(op),
                None => {}
            }
            if ends_watch(op) {
                open.remove(&op.process_id());
            }
        }
    }
    all
}

/// Whether the watcher's own links failed, so that it may have missed the end of its connection.
fn was_partitioned(history: &History, watch: &Watch<'_>) -> bool {
    let Some((client, _)) = crate::node_of_process(history, watch.open.invoke.process()) else {
        return false;
    };
    let mut faults = faults(history).into_iter();
    faults.any(|fault| fault.end_time() >= watch.active_ns && fault.involves(client))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::{assert_inconclusive, assert_invalid};
    use crate::watch::WATCH;
    use crate::{Budget, Checker, script};

    const SILENT: &str = r#"
        0-1 W watch - {"from":5} -> null @n1
        2-3 A write k 1 -> {"revision":5}
        4-5 W poll - null -> [{"events":[{"revision":5,"key":"k","value":1}]}]
        1000-1001 A write k 2 -> {"revision":6}
        9500-9501 W poll - null -> fail empty
        9600 observer asked - {}"#;

    fn has_silent_watch(text: &str) -> bool {
        find_silent_watch(&script::history("watch", text)).is_some()
    }

    #[test]
    fn a_watch_is_silent_only_if_it_exceeds_the_bound_and_never_delivers() {
        assert!(has_silent_watch(SILENT));
        assert!(!has_silent_watch(&SILENT.replace("1000-1001", "2000-2001")));
        assert!(!has_silent_watch(&format!(
            "param silence_bound_ms 9000{SILENT}"
        )));
        let late = r#"9700-9701 W poll - null -> [{"progress":6}]"#;
        assert!(!has_silent_watch(&format!("{SILENT}\n{late}")));
    }

    #[test]
    fn silence_behind_extra_watches_is_inconclusive() {
        let check = |extra: u32| {
            let open = format!(r#"multi-watch - {{"from":5,"extra":{extra}}}"#);
            let text = SILENT.replace(r#"watch - {"from":5}"#, &open);
            let mut history = script::history("watch", &text);
            history.header = history.header.clone().with_end();
            WATCH.check(&history, &Budget::unlimited())
        };
        assert_inconclusive(&check(900));
        assert_invalid(&check(0));
    }

    #[test]
    fn faults_do_not_count_toward_the_bound() {
        let with = |effect: &str| {
            has_silent_watch(&format!(
                r#"{SILENT}
                2000 nemesis f - {{"id":1,"phase":"begin","target":"n1","programs":"{effect}"}}
                4000 nemesis f - {{"id":1,"phase":"end","target":"n1"}}"#
            ))
        };
        assert!(with("running") && !with("frozen"));
    }

    #[test]
    fn a_fault_on_another_follower_does_not_hide_a_silent_watch() {
        let with = |node: &str| {
            let mut history = script::history(
                "watch",
                &format!(
                    r#"param election_timeout_ms 100{SILENT}
                0 observer leader - {{"leader":"n2","term":1}} @n1
                0 observer leader - {{"leader":"n2","term":1}} @n2
                0 observer leader - {{"leader":"n2","term":1}} @n3
                2000 nemesis f - {{"id":1,"phase":"begin","target":"{node}","programs":"frozen"}}
                9000 nemesis f - {{"id":1,"phase":"end","target":"{node}"}}"#
                ),
            );
            history.header.nodes = ["n1", "n2", "n3"].map(String::from).to_vec();
            find_silent_watch(&history).is_some()
        };
        assert!(with("n3") && !with("n1"));
    }

    #[test]
    fn starvation_does_not_hide_the_silence_of_a_server_that_completes_writes() {
        let with_writes_at = |node: &str, waited_s: u64| {
            let starved = serde_json::json!({
                "why": "starved",
                "from_ns": 0,
                "until_ns": 40 * params::SECOND,
                "waited_ns": waited_s * params::SECOND,
            });
            let mut text = SILENT
                .replace("9500-9501", "39500-39501")
                .replace("9600", "39600");
            for second in 2..40 {
                let (at, result) = (1000 * second, serde_json::json!({"revision": 5 + second}));
                text += &format!("\n{at}-{} A write k 3 -> {result} @{node}", at + 1);
            }
            has_silent_watch(&format!("{text}\n40000 observer host - {starved} @n1"))
        };
        assert!(with_writes_at("n1", 24));
        assert!(!with_writes_at("n2", 24));
        assert!(!with_writes_at("n1", 36));
    }
}

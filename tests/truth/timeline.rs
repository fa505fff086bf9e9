//! Turns the fault journal into the periods during which each node and link was faulty.

use std::collections::{BTreeMap, BTreeSet};

use cluster::LinkPolicy;
use cluster::journal::{Change, Entry, ServiceState};

/// Services that the harness itself starts and stops on servers.
const HELPERS: [&str; 2] = ["observer", "version"];

/// The end of a period that the journal never closes.
pub const NEVER: u64 = u64::MAX;

/// The faulty state of a node or link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    Service(ServiceState),
    Partitioned,
    Delayed,
    Lossy,
    Duplicating,
    Reordering,
    Throttled,
}

impl Condition {
    /// The conditions of a link with this policy.
    pub fn from_link_policy(policy: LinkPolicy) -> impl Iterator<Item = Condition> {
        let all = [
            policy.drop.then_some(Condition::Partitioned),
            (!policy.delay.is_zero()).then_some(Condition::Delayed),
            (policy.loss > 0.0).then_some(Condition::Lossy),
            (policy.duplicate > 0.0).then_some(Condition::Duplicating),
            (policy.reorder > 0.0).then_some(Condition::Reordering),
            policy.bits_per_second.map(|_| Condition::Throttled),
        ];
        all.into_iter().flatten()
    }
}

/// A node (`n1`) or directed link (`n1>n2`), paired with a fault condition.
pub type TargetCondition = (String, Condition);

/// The start and end of each fault period, by node or link, in milliseconds since the workload
/// began.
pub type Timeline = BTreeMap<TargetCondition, Vec<(u64, u64)>>;

/// Reads a journal. `zero_ns` is the wall-clock time at which the workload began.
pub fn parse(journal: &str, zero_ns: i64) -> serde_json::Result<Timeline> {
    let entries = journal.lines().map(serde_json::from_str);
    let entries: Vec<Entry> = entries.collect::<Result<_, _>>()?;
    // The median ignores a writer that was preempted between reading its two clocks.
    let mut offsets: Vec<i64> = entries.iter().map(|entry| entry.wall_offset_ns).collect();
    offsets.sort_unstable();
    let origin_ns = zero_ns - offsets.get(offsets.len() / 2).unwrap_or(&0);
    let mut timeline = Timeline::new();
    let mut faulty = BTreeSet::new();
    for entry in entries {
        let at_ms = entry.at_ns.saturating_add_signed(-origin_ns) / 1_000_000;
        let before = faulty.clone();
        apply_change(&mut faulty, entry.change);
        for subject in faulty.symmetric_difference(&before) {
            let periods = timeline.entry(subject.clone()).or_default();
            match periods.last_mut() {
                Some((_, end)) if *end == NEVER => *end = at_ms,
                _ => periods.push((at_ms, NEVER)),
            }
        }
    }
    Ok(timeline)
}

fn apply_change(faulty: &mut BTreeSet<TargetCondition>, change: Change) {
    match change {
        Change::Service {
            node,
            service,
            state,
            active,
        } if !HELPERS.contains(&service.as_str()) => {
            let subject = (node, Condition::Service(state));
            if active {
                faulty.insert(subject)
            } else {
                faulty.remove(&subject)
            };
        }
        Change::Links(links) => {
            faulty.retain(|(_, condition)| matches!(condition, Condition::Service(_)));
            for (from, to, policy) in links {
                let link = format!("{from}>{to}");
                faulty.extend(
                    Condition::from_link_policy(policy).map(|condition| (link.clone(), condition)),
                );
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn journal_entries_become_periods_in_run_time() {
        let killed = |service: &str, active| Change::Service {
            node: "n1".into(),
            service: service.into(),
            state: ServiceState::Killed,
            active,
        };
        let cut = |to: &str| ("n1".to_owned(), to.to_owned(), LinkPolicy::CUT);
        let changes = [
            killed("conclave", false),
            killed("conclave", true),
            Change::Links(vec![cut("n2")]),
            killed("observer", false),
            Change::Links(vec![cut("n2"), cut("n3")]),
            Change::Links(vec![cut("n3")]),
            killed("conclave", false),
        ];
        let lines = (10..).zip(changes).map(|(ms, change)| {
            json!({"at_ns": ms * 1_000_000, "wall_offset_ns": 5_000_000, "change": change})
                .to_string()
        });
        let timeline = parse(&lines.collect::<Vec<_>>().join("\n"), 15_000_000).unwrap();
        let expected = [
            (
                ("n1".into(), Condition::Service(ServiceState::Killed)),
                vec![(1, 6)],
            ),
            (("n1>n2".into(), Condition::Partitioned), vec![(2, 5)]),
            (("n1>n3".into(), Condition::Partitioned), vec![(4, NEVER)]),
        ];
        assert_eq!(timeline, Timeline::from(expected));
    }
}

//! Counts the packets, calls or clock reads of the system under test that a fault affected.
//!
//! Verification shows that a fault was in place, using schism's own probes. The count shows that it
//! affected the system. It is recorded in the field `touched` of the fault's `end` event, from
//! which the verdict policy decides whether the fault took effect.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::Action;
use cluster::actions::disk::{Disk, Impairment};
use cluster::{ClockUsage, LinkPolicy, LinkTraffic, Ports, Traffic};
use futures_util::future::try_join_all;
use serde::Serialize;

use crate::effect::Effect;
use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::strike::Strike;

/// How the effect of a fault on the system under test is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// The packets that the fault dropped, delayed or duplicated, excluding probes.
    Packets,
    /// The reads of the changed wall clock.
    ClockReads,
    /// A count that each node's agent reports when the fault is rechecked before healing.
    Reported {
        /// The name of the count in the `facts` of the agent's report.
        fact: &'static str,
        /// What is counted, in the plural.
        unit: &'static str,
        /// What to change in the suite if the count is zero.
        remedy: &'static str,
    },
    /// The fault needs no count; the text explains why.
    Direct(&'static str),
}

impl Contact {
    /// The counting method for a fault with this effect and action.
    pub(crate) fn from_effect(effect: Effect, action: Option<&Action>) -> Contact {
        match (effect, action) {
            (Effect::Cut | Effect::Impaired(_), _) => Contact::Packets,
            (Effect::ClockMoved { .. }, _) => Contact::ClockReads,
            (_, Some(Action::Disk(Disk::Impair(impairment)))) => Contact::Reported {
                fact: "calls",
                unit: "disk calls",
                remedy: match impairment {
                    Impairment::Full { overwrites: false }
                    | Impairment::NearlyFull { overwrites: false } => {
                        "set `overwrites = true` if the system preallocates its files, or raise `for`"
                    }
                    Impairment::Full { .. } | Impairment::NearlyFull { .. } => {
                        "use a workload that writes, or raise `for`"
                    }
                    _ => {
                        "set `operations` to calls that the system makes, such as \"write\", or raise `for`"
                    }
                },
            },
            (_, Some(Action::Message(_))) => {
                Contact::Direct("the fault acts on a real message of the client")
            }
            (_, Some(Action::Park)) => Contact::Direct("the fault delays a real goroutine"),
            (_, Some(Action::Names(_))) => Contact::Reported {
                fact: "lookups",
                unit: "lookups",
                remedy: "make the target connect again meanwhile, with `reset` or `kill`; `stale` needs `new-address`",
            },
            (_, Some(Action::ConnectionLimit(_))) => Contact::Reported {
                fact: "attempts",
                unit: "attempts to connect",
                remedy: "make other nodes connect again meanwhile, with `reset` or `kill`, or check `port`",
            },
            (_, Some(Action::Reset(_))) => Contact::Reported {
                fact: "connections",
                unit: "connections",
                remedy: "check `port`, or set `every`",
            },
            (_, Some(Action::LoseReply(_))) => Contact::Reported {
                fact: "connections",
                unit: "replies",
                remedy: "target nodes that send requests on lasting connections, check `port`, or raise `for`",
            },
            (Effect::Frozen | Effect::Ended { .. }, _) => {
                Contact::Direct("the fault stops the system's own processes")
            }
            (Effect::MachineClockMoved { .. }, _) => {
                Contact::Direct("every program on the host reads the changed clock")
            }
            _ => Contact::Direct("verification examines the system itself"),
        }
    }

    /// Describes the counting method in a phrase, for `docs/reference/faults.md`.
    pub(crate) fn describe(self) -> String {
        match self {
            Contact::Packets => "the system's packets".to_owned(),
            Contact::ClockReads => "the system's wall-clock reads".to_owned(),
            Contact::Reported { unit, .. } => format!("the system's {unit}"),
            Contact::Direct(why) => format!("no count is needed, because {why}"),
        }
    }
}

/// How much of the system's activity a fault affected; serialized as the event field `touched`.
#[derive(Debug, PartialEq, Serialize)]
struct AffectedCount {
    /// `None` if no count is available.
    count: Option<u64>,
    unit: String,
    /// Why the fault affected the system only partly or not at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<String>,
    /// What to change in the suite to close the gap; `None` if the suite did not cause it.
    #[serde(skip_serializing_if = "Option::is_none")]
    remedy: Option<&'static str>,
}

impl AffectedCount {
    fn from_count(count: u64, unit: &str, remedy: &'static str) -> AffectedCount {
        AffectedCount {
            count: Some(count),
            unit: unit.to_owned(),
            gap: (count == 0).then(|| format!("it affected none of the system's {unit}")),
            remedy: (count == 0).then_some(remedy),
        }
    }

    fn unavailable(unit: &str, why: &str) -> AffectedCount {
        AffectedCount {
            count: None,
            unit: unit.to_owned(),
            gap: Some(format!("the affected {unit} were not counted: {why}")),
            remedy: None,
        }
    }

    fn with_unavoidable_coverage_gap(self, gap: &str) -> AffectedCount {
        AffectedCount {
            gap: Some(gap.to_owned()),
            remedy: None,
            ..self
        }
    }
}

/// Wraps an injection so that it counts the packets, calls or clock reads that it affects.
pub(crate) fn with_affected_operation_counter(
    contact: Contact,
    injection: Box<dyn Injection>,
) -> Box<dyn Injection> {
    let meter = AffectedCounter {
        contact,
        strike: injection.strike().clone(),
        before: None,
    };
    Box::new(CountingInjection { meter, injection })
}

struct CountingInjection {
    meter: AffectedCounter,
    injection: Box<dyn Injection>,
}

#[async_trait]
impl Injection for CountingInjection {
    fn strike(&self) -> &Strike {
        self.injection.strike()
    }

    async fn install(&mut self) -> Proof {
        self.meter.start_counting().await;
        self.injection.install().await
    }

    async fn verify(&mut self) -> Proof {
        self.injection.verify().await
    }

    async fn recheck(&mut self) -> Proof {
        let evidence = self.injection.recheck().await?;
        self.meter.record_affected_count(&evidence).await;
        Ok(evidence)
    }

    fn step_timeout(&self) -> Duration {
        self.injection.step_timeout()
    }

    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        self.injection.hold(until_ns).await
    }

    async fn heal(&mut self) -> Proof {
        self.injection.heal().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.injection.verify_healed().await
    }
}

/// Counts the system's packets, calls or clock reads that one injection affects.
struct AffectedCounter {
    contact: Contact,
    strike: Strike,
    before: Option<Traffic>,
}

impl AffectedCounter {
    /// Starts counting, before the fault is installed.
    async fn start_counting(&mut self) {
        if self.contact == Contact::Packets {
            let access = &self.strike.cluster_changes().access;
            self.before = access.traffic().await.ok().flatten();
        }
    }

    /// Stops counting, and records the count in the fault's outcome and events. `recheck` is the
    /// evidence of the last verification.
    async fn record_affected_count(&self, recheck: &Evidence) {
        let touched = match self.contact {
            Contact::Direct(_) => return,
            Contact::Packets => self.count_packets().await,
            Contact::ClockReads => self.count_clock_reads().await,
            Contact::Reported { fact, unit, remedy } => {
                let reports = recheck.facts.as_array().into_iter().flatten();
                let counts = reports.filter_map(|report| report["facts"][fact].as_u64());
                AffectedCount::from_count(counts.sum(), unit, remedy)
            }
        };
        if let Some(count) = touched.count {
            self.strike.run.update_outcome(self.strike.id(), |outcome| {
                outcome.evidence += &format!("; {} affected: {count}", touched.unit);
            });
        }
        self.strike.annotate("touched", serde_json::json!(touched));
    }

    async fn count_packets(&self) -> AffectedCount {
        let access = &self.strike.cluster_changes().access;
        let (Some(before), Ok(Some(after))) = (&self.before, access.traffic().await) else {
            return AffectedCount::unavailable("packets", "only the emulated network counts them");
        };
        let nodes = access.nodes();
        let index = |name: &String| nodes.iter().position(|node| node == name);
        let links = self.strike.links().iter();
        let links: Vec<_> = links.filter_map(|(a, b)| index(a).zip(index(b))).collect();
        let during = |count: &dyn Fn(&LinkTraffic) -> u64| -> u64 {
            let each = |&(a, b): &(usize, usize)| count(after.at(a, b)) - count(before.at(a, b));
            links.iter().map(each).sum()
        };
        let servers = self.strike.run.active_faults().servers.clone();
        let servers: Vec<usize> = servers.iter().filter_map(index).collect();
        let has_peers = |node: usize| {
            servers.contains(&node) && servers.iter().any(|&peer| after.at(peer, node).sent() > 0)
        };
        let policy = self.strike.impact.effect.link_policy();
        let usage = LinkPacketCounts {
            sent: during(&LinkTraffic::sent),
            exposed: during(&|link| link.exposed(&policy)),
            affected: during(&|link| link.affected(&policy)),
            joins_peers: links.iter().all(|&(a, b)| has_peers(a) && has_peers(b)),
        };
        usage.to_affected_count(&policy)
    }

    async fn count_clock_reads(&self) -> AffectedCount {
        let access = &self.strike.cluster_changes().access;
        let processes = self.strike.processes().iter();
        let usage = processes.map(|(node, process)| access.clock_usage(node, process));
        match try_join_all(usage).await {
            Ok(usage) => sum_clock_reads(&usage),
            Err(error) => AffectedCount::unavailable(CLOCK_READS, &error.to_string()),
        }
    }
}

/// Counts of the system's packets on a fault's links while it was active.
struct LinkPacketCounts {
    sent: u64,
    exposed: u64,
    affected: u64,
    /// Whether all links are between servers that exchange packets with some other server.
    joins_peers: bool,
}

impl LinkPacketCounts {
    fn to_affected_count(&self, policy: &LinkPolicy) -> AffectedCount {
        let (unit, remedy) = match policy.ports {
            Ports::ALL if self.sent > 0 => (
                "packets".to_owned(),
                "another fault cut its links throughout, so change `at` or `for`",
            ),
            Ports::ALL => (
                "packets".to_owned(),
                "set `target` to links that the system uses, such as \"clients-leader\", or raise `for`",
            ),
            ports => (
                format!("packets on port {ports}"),
                "set `port` to one that the system uses on these links",
            ),
        };
        let touched = AffectedCount::from_count(self.affected, &unit, remedy);
        if self.affected > 0 {
            touched
        } else if self.exposed > 0 {
            touched.with_unavoidable_coverage_gap(
                "by chance it affected none of the few packets on its links",
            )
        } else if self.sent == 0 && self.joins_peers && policy.ports == Ports::ALL {
            // Which links are idle depends on who was elected, not on the suite.
            touched.with_unavoidable_coverage_gap(
                "its links were idle, although the servers use other links",
            )
        } else {
            touched
        }
    }
}

const CLOCK_READS: &str = "wall-clock reads";

fn sum_clock_reads(usage: &[ClockUsage]) -> AffectedCount {
    let touched = AffectedCount::from_count(
        usage.iter().map(|usage| usage.wall_reads).sum(),
        CLOCK_READS,
        "no clock was read through the vDSO, so change `target` or `process`, or use `machine-clock`",
    );
    let parents = usage.iter().flat_map(|usage| &usage.parents_of_missed);
    let parents: BTreeSet<&str> = parents.map(String::as_str).collect();
    if !parents.is_empty() {
        let parents = Vec::from_iter(parents).join(", ");
        return AffectedCount {
            gap: Some(format!(
                "short-lived programs started by {parents} exited before their clocks could be changed"
            )),
            remedy: Some("use `machine-clock`, or set `process` to a service that starts none"),
            ..touched
        };
    }
    if touched.count == Some(0) && usage.iter().any(|usage| usage.all_reads > 0) {
        return touched.with_unavoidable_coverage_gap("its targets read only monotonic clocks");
    }
    touched
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_coverage_gap_and_remedy(touched: &AffectedCount) -> (bool, bool) {
        (touched.gap.is_some(), touched.remedy.is_some())
    }

    #[test]
    fn a_remedy_is_suggested_only_if_the_link_fault_is_misconfigured() {
        for (ports, [sent, exposed, affected], joins_peers, expected) in [
            ("", [9, 9, 2], false, (false, false)),
            ("", [9, 9, 0], false, (true, false)),
            ("", [0, 0, 0], true, (true, false)),
            ("", [0, 0, 0], false, (true, true)),
            ("", [9, 0, 0], true, (true, true)),
            ("7110", [9, 0, 0], true, (true, true)),
            ("7110", [0, 0, 0], true, (true, true)),
        ] {
            let policy = LinkPolicy {
                ports: ports.parse().unwrap(),
                ..LinkPolicy::CLEAR
            };
            let usage = LinkPacketCounts {
                sent,
                exposed,
                affected,
                joins_peers,
            };
            let touched = usage.to_affected_count(&policy);
            assert_eq!(
                has_coverage_gap_and_remedy(&touched),
                expected,
                "{touched:?}"
            );
        }
    }

    #[test]
    fn unpatched_programs_need_a_remedy_but_monotonic_only_reads_do_not() {
        let gaps = |wall_reads, all_reads, parent: Option<&str>| {
            let mut usage = ClockUsage::default();
            (usage.wall_reads, usage.all_reads) = (wall_reads, all_reads);
            usage.parents_of_missed.extend(parent.map(str::to_owned));
            has_coverage_gap_and_remedy(&sum_clock_reads(&[usage]))
        };
        assert_eq!(gaps(5, 9, None), (false, false));
        assert_eq!(gaps(0, 9, None), (true, false));
        assert_eq!(gaps(0, 0, None), (true, true));
        assert_eq!(gaps(5, 9, Some("sh")), (true, true));
    }
}

//! Tracks active faults and their targets, from just before injection until healing is verified.
//! Does no I/O.
//!
//! The tracker decides whether another fault may be injected (a process has one fault at a time,
//! and a quorum budget may limit the number of affected servers), and whether clients can reach a
//! healthy majority, both now and throughout a fault. The changes to undo are tracked in
//! `installed.rs`.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{LinkPolicy, service_and_program};
use quorum::{Conditions, Group, Kind, Leader, Role, Timeouts, largest_clique};

use crate::effect::Effect;
use crate::target::Roster;

/// The processes and links that one fault affects, and its effect on them.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct FaultImpact {
    pub(crate) effect: Effect,
    /// The affected services or client programs, as (node, name).
    pub(crate) processes: Vec<(String, String)>,
    /// The affected directed links, as (from, to).
    pub(crate) links: BTreeSet<(String, String)>,
    /// The period of flapping links, in nanoseconds.
    pub(crate) flaps_every_ns: Option<u64>,
}

impl FaultImpact {
    /// The effect as the history records it; `None` if the fault affects nothing.
    pub(crate) fn recorded_effect(&self) -> Option<quorum::Effect> {
        let policy = self.effect.link_policy();
        let (kind, ahead_ns) = match self.effect {
            _ if self.processes.is_empty() && self.links.is_empty() => return None,
            Effect::Transparent => return None,
            Effect::Frozen => (Kind::Paused, None),
            Effect::Ended { .. } => (Kind::Killed, None),
            Effect::Degraded { .. } => (Kind::Degraded, None),
            Effect::Outage => (Kind::Outage, None),
            Effect::ClockMoved { ahead_ns } | Effect::MachineClockMoved { ahead_ns } => {
                (Kind::Clock, Some(ahead_ns))
            }
            Effect::Impaired(_) if !policy.drop => (Kind::Impaired, None),
            Effect::Cut | Effect::Impaired(_) => (Kind::Cut, None),
        };
        let delay = policy.delay + policy.jitter + policy.reorder_delay;
        Some(quorum::Effect {
            links: self.links.iter().cloned().collect(),
            ports: policy.ports.listed().collect(),
            flap_ns: self.flaps_every_ns,
            delay_ns: u64::try_from(delay.as_nanos()).ok().filter(|&ns| ns > 0),
            loss: (policy.loss > 0.0).then_some(policy.loss),
            bits_per_second: policy.bits_per_second.map(u64::from),
            ahead_ns,
            ..quorum::Effect::on(kind, self.processes.iter().map(|(node, _)| node.as_str()))
        })
    }

    /// Whether the fault affects this process. Two programs of one service count as the same,
    /// because killing one may terminate the other.
    fn affects_process(&self, (node, process): &(String, String)) -> bool {
        let service = |name| service_and_program(name).0;
        self.processes
            .iter()
            .any(|(other, name)| other == node && service(name) == service(process))
    }
}

/// Why a fault cannot be injected yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error("{process} on {node} is already affected by fault {by}")]
    Occupied {
        node: String,
        process: String,
        by: u64,
    },
    #[error("{harmed} servers would be affected at once, but the budget is {max}")]
    Budget { harmed: usize, max: usize },
    #[error("fault {by} is active, and `suspend` cannot overlap a fault that needs every node")]
    Agents { by: u64 },
}

/// The active faults, by id.
#[derive(Debug)]
pub(crate) struct ActiveFaults {
    /// The servers that are currently cluster members.
    pub(crate) servers: Vec<String>,
    /// Servers that lost synced data, and may never recover.
    pub(crate) damaged: BTreeSet<String>,
    /// The ids of faults whose target processes may also be paused or killed by other faults.
    pub(crate) shared: BTreeSet<u64>,
    /// The ids of planned faults that conflict with no other on their processes.
    pub(crate) sharing: BTreeSet<u64>,
    /// The ids of active faults that end when one of `triggered_kills` hits their processes.
    pub(crate) killable: BTreeSet<u64>,
    /// The ids of planned faults that go on, or fail, when one of `triggered_kills` hits their processes.
    pub(crate) interruptible: BTreeSet<u64>,
    /// The ids of planned faults that kill services at an event.
    pub(crate) triggered_kills: BTreeSet<u64>,
    /// The ids of planned faults that may begin on the processes of an `enclosing` one.
    pub(crate) nested: BTreeSet<u64>,
    /// The ids of planned faults that change only the disk or the clock of running processes.
    pub(crate) enclosing: BTreeSet<u64>,
    /// The ids of planned faults that run beside any other, unless their processes are stopped.
    pub(crate) background: BTreeSet<u64>,
    /// The ids of planned faults that suspend a node's agent.
    pub(crate) stop_agents: BTreeSet<u64>,
    /// The ids of planned faults that may send requests to the agent of any node.
    pub(crate) need_agents: BTreeSet<u64>,
    /// The nodes of each non-server role, and that role's quorum size.
    pub(crate) roles: Vec<Role>,
    /// Faults whose target processes are never restarted.
    permanent: Vec<FaultImpact>,
    clients: Vec<String>,
    max_harmed: Option<usize>,
    timeouts: Timeouts,
    faults: BTreeMap<u64, ActiveFault>,
}

#[derive(Debug)]
struct ActiveFault {
    impact: FaultImpact,
    majority_throughout: bool,
}

impl ActiveFaults {
    pub(crate) fn new(
        roster: &Roster,
        max_harmed: Option<usize>,
        timeouts: Timeouts,
    ) -> ActiveFaults {
        ActiveFaults {
            servers: roster.servers.clone(),
            damaged: BTreeSet::new(),
            shared: BTreeSet::new(),
            sharing: BTreeSet::new(),
            killable: BTreeSet::new(),
            interruptible: BTreeSet::new(),
            triggered_kills: BTreeSet::new(),
            nested: BTreeSet::new(),
            enclosing: BTreeSet::new(),
            background: BTreeSet::new(),
            stop_agents: BTreeSet::new(),
            need_agents: BTreeSet::new(),
            roles: Vec::new(),
            permanent: Vec::new(),
            clients: roster.clients.clone(),
            max_harmed,
            timeouts,
            faults: BTreeMap::new(),
        }
    }

    /// Registers a fault or changes the targets of an active one, unless that causes a conflict.
    pub(crate) fn register(&mut self, id: u64, impact: FaultImpact) -> Result<(), Conflict> {
        for (&by, active) in self.faults.iter().filter(|(other, _)| **other != id) {
            let blocks = |a, b| self.stop_agents.contains(&a) && self.need_agents.contains(&b);
            if blocks(id, by) || blocks(by, id) {
                return Err(Conflict::Agents { by });
            }
            if self.may_share_processes((id, impact.effect), (by, active.impact.effect)) {
                continue;
            }
            let is_taken = |process: &&(String, String)| active.impact.affects_process(process);
            if let Some((node, process)) = impact.processes.iter().find(is_taken) {
                let (node, process) = (node.clone(), process.clone());
                return Err(Conflict::Occupied { node, process, by });
            }
        }
        let harmed = self.count_affected_servers(Some(&impact));
        if let Some(max) = self.max_harmed
            && harmed > max
        {
            return Err(Conflict::Budget { harmed, max });
        }
        if impact.effect.stays() {
            self.permanent.push(impact.clone());
        }
        let majority_throughout = self
            .faults
            .get(&id)
            .is_none_or(|active| active.majority_throughout);
        self.faults.insert(
            id,
            ActiveFault {
                impact,
                majority_throughout,
            },
        );
        let majority = self.has_majority();
        for active in self.faults.values_mut() {
            active.majority_throughout &= majority;
        }
        Ok(())
    }

    /// Whether a new fault may target the processes of an active one.
    fn may_share_processes(&self, (id, new): (u64, Effect), (by, active): (u64, Effect)) -> bool {
        // Two maintenance commands on one node may use the same files.
        let is_maintenance = |effect| effect == Effect::Transparent;
        (self.shared.contains(&by) && new.stops())
            || self.sharing.contains(&id)
            || self.sharing.contains(&by)
            || (self.enclosing.contains(&by) && self.nested.contains(&id))
            || (self.killable.contains(&by) && self.triggered_kills.contains(&id))
            || (self.interruptible.contains(&by) && self.triggered_kills.contains(&id))
            || (self.background.contains(&by) && !is_maintenance(new))
            || (self.background.contains(&id) && !is_maintenance(active) && !active.stops())
    }

    /// The `killable` faults that the active fault `id` ends, which no further kill can then join.
    pub(crate) fn take_killable_faults(&mut self, id: u64) -> Vec<u64> {
        let Some(kill) = self
            .faults
            .get(&id)
            .filter(|_| self.triggered_kills.contains(&id))
        else {
            return Vec::new();
        };
        let is_hit = |other: &u64| {
            self.faults.get(other).is_some_and(|active| {
                let mut killed = kill.impact.processes.iter();
                killed.any(|process| active.impact.affects_process(process))
            })
        };
        let hit: Vec<u64> = self.killable.iter().copied().filter(is_hit).collect();
        self.killable.retain(|other| !hit.contains(other));
        hit
    }

    /// Gives up the processes of the fault `id` that another fault will restart, and returns them. Of
    /// two faults that heal at once, the second therefore keeps them.
    pub(crate) fn hand_over_shared_processes(&mut self, id: u64) -> Vec<(String, String)> {
        let own = self.faults.get(&id).map(|it| it.impact.processes.clone());
        let (shared, kept) = (own.into_iter().flatten())
            .partition(|process| self.is_claimed_by_other_fault(process, id));
        if let Some(active) = self.faults.get_mut(&id) {
            active.impact.processes = kept;
        }
        shared
    }

    /// Whether a fault other than `except` claims a process, and will restart it if it is down.
    pub(crate) fn is_claimed_by_other_fault(
        &self,
        process: &(String, String),
        except: u64,
    ) -> bool {
        self.faults.iter().any(|(id, active)| {
            let restarts_nothing = matches!(
                active.impact.effect,
                Effect::Degraded { exits: &[] }
                    | Effect::ClockMoved { .. }
                    | Effect::MachineClockMoved { .. }
            );
            *id != except
                && !self.background.contains(id)
                && !self.nested.contains(id)
                && !restarts_nothing
                && active.impact.affects_process(process)
        })
    }

    /// The links affected by faults other than `except` whose link policy satisfies `predicate`.
    pub(crate) fn links_of_other_faults(
        &self,
        except: u64,
        predicate: impl Fn(LinkPolicy) -> bool,
    ) -> BTreeSet<(String, String)> {
        let others = self.faults.iter().filter(|(id, _)| **id != except);
        let impacts = others.map(|(_, active)| &active.impact);
        let impacts = impacts.filter(|impact| predicate(impact.effect.link_policy()));
        impacts
            .flat_map(|impact| impact.links.iter().cloned())
            .collect()
    }

    /// Whether a fault that may terminate this process is responsible for restarting it.
    pub(crate) fn is_restart_owned_by_fault(&self, process: &(String, String)) -> bool {
        self.impacts().chain(&self.permanent).any(|impact| {
            matches!(
                impact.effect,
                Effect::Ended { .. } | Effect::Degraded { exits: [_, ..] }
            ) && impact.affects_process(process)
        })
    }

    /// Releases an active fault's claim on its processes, so that other faults can target them.
    pub(crate) fn release_process_claims(&mut self, id: u64) {
        if let Some(active) = self.faults.get_mut(&id) {
            active.impact.processes.clear();
        }
    }

    /// Unregisters a fault, and returns whether a majority existed throughout it.
    pub(crate) fn unregister(&mut self, id: u64) -> bool {
        let active = self.faults.remove(&id);
        active.is_none_or(|active| active.majority_throughout)
    }

    /// Whether clients can reach a connected majority, whichever server leads.
    pub(crate) fn has_majority(&self) -> bool {
        let mut conditions = self.conditions(None);
        conditions.add(
            None,
            &quorum::Effect::on(Kind::Damaged, self.damaged.iter().map(String::as_str)),
        );
        let [servers, clients] = [&self.servers, &self.clients]
            .map(|all| Vec::from_iter(all.iter().map(String::as_str)));
        conditions
            .quorum_for(&clients, Group::of(&servers, &self.roles), Leader::Unknown)
            .is_connected()
    }

    fn conditions(&self, candidate: Option<&FaultImpact>) -> Conditions {
        let mut conditions = Conditions::new(self.timeouts);
        for effect in self
            .impacts()
            .chain(candidate)
            .filter_map(FaultImpact::recorded_effect)
        {
            conditions.add(None, &effect);
        }
        conditions
    }

    fn impacts(&self) -> impl Iterator<Item = &FaultImpact> {
        self.faults.values().map(|active| &active.impact)
    }

    /// The number of servers affected by the active faults and `candidate`. Every affected link
    /// counts as cut.
    fn count_affected_servers(&self, candidate: Option<&FaultImpact>) -> usize {
        let conditions = self.conditions(candidate);
        let servers = self.servers.iter().map(String::as_str);
        let healthy = Vec::from_iter(servers.filter(|server| conditions.node(server).is_none()));
        self.servers.len() - largest_clique(&healthy, &|a, b| conditions.link(a, b).is_none())
    }
}

/// The number of servers that these impacts would affect together, on an otherwise healthy cluster.
pub(crate) fn count_servers_affected_by<'a>(
    roster: &Roster,
    impacts: impl IntoIterator<Item = &'a FaultImpact>,
) -> usize {
    let mut all = ActiveFaults::new(roster, None, Timeouts::default());
    for (id, impact) in (1..).zip(impacts) {
        let (impact, majority_throughout) = (impact.clone(), true);
        all.faults.insert(
            id,
            ActiveFault {
                impact,
                majority_throughout,
            },
        );
    }
    all.count_affected_servers(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timing::Timing;

    fn pause_impact(node: &str) -> FaultImpact {
        FaultImpact {
            effect: Effect::Frozen,
            processes: vec![(node.to_owned(), "db".to_owned())],
            links: BTreeSet::new(),
            flaps_every_ns: None,
        }
    }

    fn empty_active_faults(roster: &Roster, max_harmed: Option<usize>) -> ActiveFaults {
        let second = 1_000_000_000;
        let timing = Timing {
            ttl_ns: None,
            election_timeout_ns: Some(second),
            election_timeout_ns_min: Some(second / 2),
            op_timeout_ns: Some(5 * second),
        };
        ActiveFaults::new(roster, max_harmed, timing.link_timeouts())
    }

    fn partition_impact(pairs: &[(&str, &str)]) -> FaultImpact {
        let link = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
        FaultImpact {
            effect: Effect::Cut,
            processes: Vec::new(),
            links: pairs.iter().map(link).collect(),
            flaps_every_ns: None,
        }
    }

    #[test]
    fn majority_loss_is_tracked_per_fault() {
        let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
        active.register(1, pause_impact("n1")).unwrap();
        assert!(active.has_majority());
        active
            .register(2, partition_impact(&[("n2", "n3")]))
            .unwrap();
        assert!(!active.has_majority());
        assert!(!active.unregister(2));
        active.register(3, pause_impact("c1")).unwrap();
        assert!(active.unregister(3));
        assert!(!active.unregister(1), "the majority was lost for a while");
    }

    #[test]
    fn exactly_one_of_two_overlapping_faults_restarts_their_process() {
        let may_exit = Effect::Degraded { exits: &["any"] };
        for (other, is_handed_over) in [
            (may_exit, true),
            (Effect::Degraded { exits: &[] }, false),
            (Effect::ClockMoved { ahead_ns: 1 }, false),
        ] {
            let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
            active.sharing.insert(1);
            for (id, effect) in [(1, may_exit), (2, other)] {
                let impact = FaultImpact {
                    effect,
                    ..pause_impact("n1")
                };
                active.register(id, impact).unwrap();
            }
            let handed_over = !active.hand_over_shared_processes(1).is_empty();
            assert_eq!(handed_over, is_handed_over, "{other:?}");
            assert!(!handed_over || active.hand_over_shared_processes(2).is_empty());
        }
    }

    #[test]
    fn a_majority_must_be_reachable_by_a_client() {
        let mut active = empty_active_faults(&Roster::with_size(3, 2), None);
        // The clients reach only n1, which is partitioned from the other servers.
        active
            .register(1, partition_impact(&[("n1", "n2"), ("n1", "n3")]))
            .unwrap();
        assert!(active.has_majority());
        active
            .register(
                2,
                partition_impact(&[("c1", "n2"), ("n3", "c1"), ("c1", "n3")]),
            )
            .unwrap();
        assert!(active.has_majority(), "c2 reaches them");
        active.register(3, pause_impact("c2")).unwrap();
        assert!(!active.has_majority());
        assert!(!active.unregister(3));
        active
            .register(4, partition_impact(&[("n2", "c2")]))
            .unwrap();
        assert!(!active.has_majority(), "responses from n2 are dropped");
        active.unregister(4);
        assert!(active.has_majority());
    }

    #[test]
    fn a_process_has_one_fault_at_a_time() {
        let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
        active.register(1, pause_impact("n1")).unwrap();
        let conflict = active.register(2, pause_impact("n1")).unwrap_err();
        assert!(
            matches!(conflict, Conflict::Occupied { by: 1, .. }),
            "{conflict}"
        );
        active.unregister(1);
        active.register(2, pause_impact("n1")).unwrap();
    }

    #[test]
    fn max_harmed_counts_process_and_link_faults() {
        let mut active = empty_active_faults(&Roster::with_size(5, 0), Some(2));
        active.register(1, pause_impact("n1")).unwrap();
        active
            .register(2, partition_impact(&[("n2", "n3"), ("n3", "n2")]))
            .unwrap();
        let conflict = active.register(3, pause_impact("n4")).unwrap_err();
        assert_eq!(conflict, Conflict::Budget { harmed: 3, max: 2 });
        // A partition of a server that is already down affects no further server.
        active
            .register(3, partition_impact(&[("n1", "n4")]))
            .unwrap();
        // Clients are not counted.
        active.register(4, pause_impact("c1")).unwrap();
        active.unregister(2);
        active.register(5, pause_impact("n4")).unwrap();
    }

    #[test]
    fn servers_with_skewed_clocks_count_as_faulty() {
        let skewed = |node| FaultImpact {
            effect: Effect::ClockMoved { ahead_ns: 1 },
            ..pause_impact(node)
        };
        let mut active = empty_active_faults(&Roster::with_size(3, 0), Some(2));
        active.register(1, skewed("n1")).unwrap();
        assert!(active.has_majority());
        active.register(2, skewed("n2")).unwrap();
        assert!(!active.has_majority());
        let conflict = active.register(4, pause_impact("n3")).unwrap_err();
        assert_eq!(conflict, Conflict::Budget { harmed: 3, max: 2 });
        let conflict = active.register(4, pause_impact("n1")).unwrap_err();
        assert!(
            matches!(conflict, Conflict::Occupied { by: 1, .. }),
            "{conflict}"
        );
    }

    const ALL: &[(&str, &str)] = &[
        ("n1", "n2"),
        ("n2", "n1"),
        ("n1", "n3"),
        ("n3", "n1"),
        ("n2", "n3"),
        ("n3", "n2"),
    ];

    fn latency_impact(delay_ms: u64, pairs: &[(&str, &str)]) -> FaultImpact {
        let delay = std::time::Duration::from_millis(delay_ms);
        FaultImpact {
            effect: Effect::Impaired(LinkPolicy {
                delay,
                ..LinkPolicy::CLEAR
            }),
            ..partition_impact(pairs)
        }
    }

    #[test]
    fn servers_with_slow_links_count_toward_max_harmed() {
        let mut active = empty_active_faults(&Roster::with_size(3, 0), Some(1));
        let conflict = active.register(1, latency_impact(1, ALL)).unwrap_err();
        assert_eq!(conflict, Conflict::Budget { harmed: 2, max: 1 });
    }

    #[test]
    fn links_too_slow_for_an_election_leave_no_majority() {
        let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
        active.register(1, latency_impact(100, ALL)).unwrap();
        assert!(active.has_majority());
        // Either delay alone would be tolerable.
        active.register(2, latency_impact(100, ALL)).unwrap();
        assert!(!active.has_majority());
        assert!(!active.unregister(2));
        assert!(active.has_majority());
        // A delay in one direction is enough, since the response must come back.
        let back = [("n2", "n1"), ("n3", "n1"), ("n3", "n2")];
        active.register(3, latency_impact(400, &back)).unwrap();
        assert!(!active.has_majority());
    }

    #[test]
    fn client_links_slower_than_the_timeout_leave_no_majority() {
        let mut active = empty_active_faults(&Roster::with_size(3, 1), None);
        let links = [("c1", "n1"), ("c1", "n2"), ("n3", "c1")];
        active.register(1, latency_impact(400, &links)).unwrap();
        assert!(active.has_majority());
        active.register(2, latency_impact(400, &links)).unwrap();
        assert!(!active.has_majority());
    }

    #[test]
    fn flapping_links_leave_a_majority_if_no_server_needs_them() {
        let flapping = |peer| FaultImpact {
            flaps_every_ns: Some(1_000_000_000),
            ..partition_impact(&[("n1", peer)])
        };
        let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
        active.register(1, flapping("n2")).unwrap();
        assert!(active.has_majority());
        active.register(2, flapping("n3")).unwrap();
        assert!(!active.has_majority());
    }

    #[test]
    fn a_nested_fault_overlaps_a_disk_fault_and_leaves_the_restart_to_it() {
        let impact = |effect| FaultImpact {
            effect,
            ..pause_impact("n1")
        };
        let mut active = empty_active_faults(&Roster::with_size(3, 0), None);
        active.enclosing.insert(1);
        active
            .register(1, impact(Effect::Degraded { exits: &["any"] }))
            .unwrap();
        assert!(active.register(2, impact(Effect::Transparent)).is_err());
        active.nested.insert(2);
        active.register(2, impact(Effect::Transparent)).unwrap();
        assert!(active.hand_over_shared_processes(1).is_empty());
    }
}

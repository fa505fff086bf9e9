//! Tracks active faults and their targets, from just before injection until healing is verified.
//! Does no I/O.
//!
//! It determines whether another fault may be injected (a process has one fault at a time, and a
//! quorum budget may limit the number of affected servers), whether clients can reach a healthy
//! majority, and whether they could throughout a fault. The changes to undo are tracked in
//! `installed.rs`.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{LinkPolicy, service_and_program};

use crate::effect::Effect;
use crate::limits::Limits;
use crate::majority::Connectivity;
use crate::target::Roster;

/// What one fault hits, and what it does to it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Hit {
    pub(crate) effect: Effect,
    /// Programs, by node and name.
    pub(crate) processes: Vec<(String, String)>,
    /// Directed links, from one node to another.
    pub(crate) links: BTreeSet<(String, String)>,
    /// From one cut to the next, in nanoseconds, where links flap.
    pub(crate) flaps_every_ns: Option<u64>,
}

impl Hit {
    /// Two parts of a service count as the same, because killing one may end the other.
    fn includes(&self, (node, process): &(String, String)) -> bool {
        let service = |name| service_and_program(name).0;
        self.processes
            .iter()
            .any(|(other, name)| other == node && service(name) == service(process))
    }
}

/// Why a fault cannot strike yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Wait {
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

/// The faults that are active, by number.
#[derive(Debug)]
pub(crate) struct ActiveFaults {
    /// The current members.
    pub(crate) servers: Vec<String>,
    /// Servers that lost synced data, and may never recover.
    pub(crate) damaged: BTreeSet<String>,
    /// Faults whose processes others may pause or kill.
    pub(crate) shared: BTreeSet<u64>,
    /// Planned faults that stop a node's agent.
    pub(crate) stop_agents: BTreeSet<u64>,
    /// Planned faults that may need the agent of any node.
    pub(crate) need_agents: BTreeSet<u64>,
    /// The nodes of each other role, and how many of them the system needs.
    pub(crate) roles: Vec<(Vec<String>, usize)>,
    /// Faults whose victims are never restarted.
    permanent: Vec<Hit>,
    clients: Vec<String>,
    max_harmed: Option<usize>,
    limits: Limits,
    faults: BTreeMap<u64, Active>,
}

#[derive(Debug)]
struct Active {
    hit: Hit,
    majority_all_along: bool,
}

impl ActiveFaults {
    pub(crate) fn new(roster: &Roster, max_harmed: Option<usize>, limits: Limits) -> ActiveFaults {
        ActiveFaults {
            servers: roster.servers.clone(),
            damaged: BTreeSet::new(),
            shared: BTreeSet::new(),
            stop_agents: BTreeSet::new(),
            need_agents: BTreeSet::new(),
            roles: Vec::new(),
            permanent: Vec::new(),
            clients: roster.clients.clone(),
            max_harmed,
            limits,
            faults: BTreeMap::new(),
        }
    }

    /// Starts a fault or changes what an active one affects, or says why it has to wait.
    pub(crate) fn begin(&mut self, id: u64, hit: Hit) -> Result<(), Wait> {
        for (&by, active) in self.faults.iter().filter(|(other, _)| **other != id) {
            let blocks = |a, b| self.stop_agents.contains(&a) && self.need_agents.contains(&b);
            if blocks(id, by) || blocks(by, id) {
                return Err(Wait::Agents { by });
            }
            if self.shared.contains(&by) && hit.effect.stops() {
                continue;
            }
            let is_taken = |process: &&(String, String)| active.hit.includes(process);
            if let Some((node, process)) = hit.processes.iter().find(is_taken) {
                let (node, process) = (node.clone(), process.clone());
                return Err(Wait::Occupied { node, process, by });
            }
        }
        let harmed = self.harmed(Some(&hit));
        if let Some(max) = self.max_harmed
            && harmed > max
        {
            return Err(Wait::Budget { harmed, max });
        }
        if hit.effect.stays() {
            self.permanent.push(hit.clone());
        }
        let majority_all_along = self
            .faults
            .get(&id)
            .is_none_or(|active| active.majority_all_along);
        self.faults.insert(
            id,
            Active {
                hit,
                majority_all_along,
            },
        );
        let majority = self.has_majority();
        for active in self.faults.values_mut() {
            active.majority_all_along &= majority;
        }
        Ok(())
    }

    /// Whether a fault other than `except` affects a process.
    pub(crate) fn is_taken(&self, process: &(String, String), except: u64) -> bool {
        self.faults
            .iter()
            .any(|(&id, active)| id != except && active.hit.includes(process))
    }

    /// The links that faults other than `except` affect with a policy that `counts`.
    pub(crate) fn links_of_others(
        &self,
        except: u64,
        counts: impl Fn(LinkPolicy) -> bool,
    ) -> BTreeSet<(String, String)> {
        let others = self.faults.iter().filter(|(id, _)| **id != except);
        let hits = others.map(|(_, active)| &active.hit);
        let hits = hits.filter(|hit| counts(hit.effect.on_links()));
        hits.flat_map(|hit| hit.links.iter().cloned()).collect()
    }

    /// Whether a fault that ends processes decides when this one runs again.
    pub(crate) fn keeps_down(&self, process: &(String, String)) -> bool {
        self.hits().chain(&self.permanent).any(|hit| {
            matches!(
                hit.effect,
                Effect::Ended { .. } | Effect::Degraded { exits: [_, ..] }
            ) && hit.includes(process)
        })
    }

    /// Frees the processes of an active fault for other faults.
    pub(crate) fn release(&mut self, id: u64) {
        if let Some(active) = self.faults.get_mut(&id) {
            active.hit.processes.clear();
        }
    }

    /// Ends a fault and says whether there was a majority all the time while it lasted.
    pub(crate) fn end(&mut self, id: u64) -> bool {
        let active = self.faults.remove(&id);
        active.is_none_or(|active| active.majority_all_along)
    }

    /// Whether a majority of unharmed servers, each within the reach of some client, can agree with
    /// a possible leader now, in time. What no client can ask for cannot be expected to be done.
    ///
    /// A server with a wrong clock is harmed, too: each jump holds it still for a moment, and some
    /// systems stop on purpose when clocks disagree.
    pub(crate) fn has_majority(&self) -> bool {
        let mut flapping = self.hits().filter_map(|hit| hit.flaps_every_ns);
        if flapping.any(|every_ns| !self.limits.can_settle(every_ns)) {
            return false;
        }
        if self.hits().any(|hit| hit.effect == Effect::Outage) {
            return false;
        }
        // A cut of some ports may stop all work while heartbeats keep the leader in place.
        if self
            .hits()
            .any(|hit| matches!(hit.effect, Effect::Impaired(policy) if policy.drop))
        {
            return false;
        }
        let links = self.links();
        let between = |a: &str, b: &str| {
            let link = |from, to| links.get(&(from, to)).copied().unwrap_or_default();
            (link(a, b), link(b, a))
        };
        let is_up = |node: &String| {
            !self.hits_program(node, Effect::impairs_programs) && !self.damaged.contains(node)
        };
        let reaches = |from: &String, to: &String| {
            let (there, back) = between(from, to);
            is_up(to) && !there.drop && !back.drop && self.limits.can_elect(&there, &back)
        };
        // A server needs a quorum of each other role, whose nodes reach a quorum themselves.
        let has_roles = |server: &String| {
            self.roles.iter().all(|(nodes, quorum)| {
                let is_quorate =
                    |node| nodes.iter().filter(|peer| reaches(node, peer)).count() >= *quorum;
                nodes
                    .iter()
                    .filter(|&node| reaches(server, node) && is_quorate(node))
                    .count()
                    >= *quorum
            })
        };
        let mut picture = Connectivity::whole(self.servers.len());
        for (at, server) in self.servers.iter().enumerate() {
            let is_asked = |client: &String| {
                let (there, back) = between(client, server);
                !self.hits_program(client, Effect::stops) && self.limits.can_ask(&there, &back)
            };
            let is_asked = self.clients.is_empty() || self.clients.iter().any(is_asked);
            if !is_up(server) || !is_asked || !has_roles(server) {
                picture.set_down(at);
            }
            for (other, peer) in self.servers[..at].iter().enumerate() {
                let (there, back) = between(server, peer);
                if there.drop || back.drop {
                    picture.set_cut(at, other);
                } else if !self.limits.can_elect(&there, &back) {
                    picture.set_late(at, other);
                }
            }
        }
        picture.has_majority()
    }

    /// What all faults together do to each link that they hit, as if none were limited to ports.
    fn links(&self) -> BTreeMap<(&str, &str), LinkPolicy> {
        let mut links: BTreeMap<_, LinkPolicy> = BTreeMap::new();
        for hit in self.hits() {
            for (from, to) in &hit.links {
                let link = links.entry((from.as_str(), to.as_str())).or_default();
                *link = link.combined(&hit.effect.on_links());
            }
        }
        links
    }

    /// Whether a fault that counts hits a program on this node.
    fn hits_program(&self, node: &str, counts: impl Fn(Effect) -> bool) -> bool {
        let mut counting = self.hits().filter(|hit| counts(hit.effect));
        counting.any(|hit| hit.processes.iter().any(|(hit, _)| hit == node))
    }

    fn hits(&self) -> impl Iterator<Item = &Hit> {
        self.faults.values().map(|active| &active.hit)
    }

    /// How many servers are harmed, with one more fault if it is given: every link that is hit
    /// counts as cut.
    fn harmed(&self, candidate: Option<&Hit>) -> usize {
        let mut picture = Connectivity::whole(self.servers.len());
        let at = |name: &str| self.servers.iter().position(|server| server == name);
        for hit in self
            .hits()
            .chain(candidate)
            .filter(|hit| hit.effect != Effect::Transparent)
        {
            for server in hit.processes.iter().filter_map(|(node, _)| at(node)) {
                picture.set_down(server);
            }
            for (from, to) in &hit.links {
                if let (Some(from), Some(to)) = (at(from), at(to)) {
                    picture.set_cut(from, to);
                }
            }
        }
        picture.harmed()
    }
}

/// How many servers these faults harm, whatever else is active.
pub(crate) fn harmed_by<'a>(roster: &Roster, hits: impl IntoIterator<Item = &'a Hit>) -> usize {
    let mut all = ActiveFaults::new(roster, None, Limits::default());
    for (id, hit) in (1..).zip(hits) {
        let (hit, majority_all_along) = (hit.clone(), true);
        all.faults.insert(
            id,
            Active {
                hit,
                majority_all_along,
            },
        );
    }
    all.harmed(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timing::Timing;

    fn servers(n: usize) -> Roster {
        Roster {
            servers: (1..=n).map(|at| format!("n{at}")).collect(),
            ..Roster::default()
        }
    }

    fn down(node: &str) -> Hit {
        Hit {
            effect: Effect::Frozen,
            processes: vec![(node.to_owned(), "db".to_owned())],
            links: BTreeSet::new(),
            flaps_every_ns: None,
        }
    }

    fn active(roster: &Roster, max_harmed: Option<usize>) -> ActiveFaults {
        let second = 1_000_000_000;
        let timing = Timing {
            ttl_ns: None,
            election_timeout_ns: Some(second),
            election_timeout_ns_min: Some(second / 2),
            op_timeout_ns: Some(5 * second),
        };
        ActiveFaults::new(roster, max_harmed, Limits::of(timing))
    }

    fn cut(pairs: &[(&str, &str)]) -> Hit {
        let link = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
        Hit {
            effect: Effect::Cut,
            processes: Vec::new(),
            links: pairs.iter().map(link).collect(),
            flaps_every_ns: None,
        }
    }

    #[test]
    fn the_majority_is_remembered_for_each_fault() {
        let mut active = active(&servers(3), None);
        active.begin(1, down("n1")).unwrap();
        assert!(active.has_majority());
        active.begin(2, cut(&[("n2", "n3")])).unwrap();
        assert!(!active.has_majority());
        assert!(!active.end(2));
        active.begin(3, down("c1")).unwrap();
        assert!(active.end(3));
        assert!(!active.end(1), "it was lost for a while");
    }

    #[test]
    fn a_majority_that_no_client_reaches_is_none() {
        let clients = vec!["c1".to_owned(), "c2".to_owned()];
        let roster = Roster {
            clients,
            ..servers(3)
        };
        let mut active = active(&roster, None);
        // The clients are left with n1, which is cut from the others.
        active.begin(1, cut(&[("n1", "n2"), ("n1", "n3")])).unwrap();
        assert!(active.has_majority());
        active
            .begin(2, cut(&[("c1", "n2"), ("n3", "c1"), ("c1", "n3")]))
            .unwrap();
        assert!(active.has_majority(), "c2 reaches them");
        active.begin(3, down("c2")).unwrap();
        assert!(!active.has_majority());
        assert!(!active.end(3));
        active.begin(4, cut(&[("n2", "c2")])).unwrap();
        assert!(!active.has_majority(), "no answer of n2 comes back");
        active.end(4);
        assert!(active.has_majority());
    }

    #[test]
    fn a_process_has_one_fault_at_a_time() {
        let mut active = active(&servers(3), None);
        active.begin(1, down("n1")).unwrap();
        let wait = active.begin(2, down("n1")).unwrap_err();
        assert!(matches!(wait, Wait::Occupied { by: 1, .. }), "{wait}");
        active.end(1);
        active.begin(2, down("n1")).unwrap();
    }

    #[test]
    fn the_budget_counts_across_families() {
        let mut active = active(&servers(5), Some(2));
        active.begin(1, down("n1")).unwrap();
        active.begin(2, cut(&[("n2", "n3"), ("n3", "n2")])).unwrap();
        let wait = active.begin(3, down("n4")).unwrap_err();
        assert_eq!(wait, Wait::Budget { harmed: 3, max: 2 });
        // A cut that touches a server which is down already harms nobody else.
        active.begin(3, cut(&[("n1", "n4")])).unwrap();
        // Clients are not counted.
        active.begin(4, down("c1")).unwrap();
        active.end(2);
        active.begin(5, down("n4")).unwrap();
    }

    #[test]
    fn wrong_clocks_harm_servers() {
        let skewed = |node| Hit {
            effect: Effect::ClockMoved { ahead_ns: 1 },
            ..down(node)
        };
        let mut active = active(&servers(3), Some(2));
        active.begin(1, skewed("n1")).unwrap();
        assert!(active.has_majority());
        active.begin(2, skewed("n2")).unwrap();
        assert!(!active.has_majority());
        let wait = active.begin(4, down("n3")).unwrap_err();
        assert_eq!(wait, Wait::Budget { harmed: 3, max: 2 });
        let wait = active.begin(4, down("n1")).unwrap_err();
        assert!(matches!(wait, Wait::Occupied { by: 1, .. }), "{wait}");
    }

    const ALL: &[(&str, &str)] = &[
        ("n1", "n2"),
        ("n2", "n1"),
        ("n1", "n3"),
        ("n3", "n1"),
        ("n2", "n3"),
        ("n3", "n2"),
    ];

    fn slow(delay_ms: u64, pairs: &[(&str, &str)]) -> Hit {
        let delay = std::time::Duration::from_millis(delay_ms);
        Hit {
            effect: Effect::Impaired(LinkPolicy {
                delay,
                ..LinkPolicy::CLEAR
            }),
            ..cut(pairs)
        }
    }

    #[test]
    fn slow_links_count_for_the_budget() {
        let mut active = active(&servers(3), Some(1));
        let wait = active.begin(1, slow(1, ALL)).unwrap_err();
        assert_eq!(wait, Wait::Budget { harmed: 2, max: 1 });
    }

    #[test]
    fn links_on_which_no_election_is_over_in_time_count_against_the_majority() {
        let mut active = active(&servers(3), None);
        active.begin(1, slow(100, ALL)).unwrap();
        assert!(active.has_majority());
        // Each of the two would do no harm alone.
        active.begin(2, slow(100, ALL)).unwrap();
        assert!(!active.has_majority());
        assert!(!active.end(2));
        assert!(active.has_majority());
        // One direction is enough, since an answer has to come back.
        let back = [("n2", "n1"), ("n3", "n1"), ("n3", "n2")];
        active.begin(3, slow(400, &back)).unwrap();
        assert!(!active.has_majority());
    }

    #[test]
    fn a_client_that_waits_too_long_reaches_nobody() {
        let clients = vec!["c1".to_owned()];
        let roster = Roster {
            clients,
            ..servers(3)
        };
        let mut active = active(&roster, None);
        let links = [("c1", "n1"), ("c1", "n2"), ("n3", "c1")];
        active.begin(1, slow(400, &links)).unwrap();
        assert!(active.has_majority());
        active.begin(2, slow(400, &links)).unwrap();
        assert!(!active.has_majority());
    }

    #[test]
    fn links_that_flap_faster_than_leaders_are_elected_leave_no_majority() {
        let flapping = |ms: u64| Hit {
            flaps_every_ns: Some(ms * 1_000_000),
            ..cut(&[("n1", "n2")])
        };
        let mut active = active(&servers(3), None);
        active.begin(1, flapping(3_000)).unwrap();
        assert!(active.has_majority());
        active.begin(2, flapping(1_500)).unwrap();
        assert!(!active.has_majority());
    }
}

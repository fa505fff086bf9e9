//! Plans: the time, target and duration of each fault. A plan is explicit and is validated here
//! before the run; targets are resolved at injection time.
//!
//! The controller reads and writes plan files, and exchanges each fault with this module as a
//! [`RawFault`]. Random plans are generated in `random_plan.rs`.

use std::collections::BTreeMap;

use params::{Params, exact_ns, format_ns, parse_duration};
use random::Seed;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::access::ConsensusGroup;
use crate::active_faults::{FaultImpact, count_servers_affected_by};
use crate::effect::Effect;
use crate::error::Error;
use crate::fault::Fault;
use crate::faults::{FAULTS, declared, find};
use crate::lifetime::{Every, Until};
use crate::links;
use crate::resolve::{ClusterState, ResolvedTarget, resolve_target, roles_to_look_up};
use crate::target::{LinkTarget, NodeTarget, Roster, Shape, Target, TargetKind, WhichZone, Zones};
use crate::timing::Timing;
use crate::trigger::{Trigger, TriggerEvent};

/// A fault as it is written in a file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawFault {
    /// The start time, relative to the start of the run: `5s`.
    pub at: String,
    /// The fault's name.
    pub fault: String,
    /// The target; the fault's default if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The duration: `4s`, or `end` for the rest of the run. The default is twice the longer of the
    /// system's lease and election timeout.
    #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
    pub lasts: Option<String>,
    /// The fault's parameters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub params: BTreeMap<String, Value>,
}

/// One validated fault of a plan.
#[derive(Debug, Clone)]
pub struct PlannedFault {
    /// The injection time, in nanoseconds since the run began.
    pub at_ns: u64,
    /// The kind of fault.
    pub fault: &'static Fault,
    /// The duration in nanoseconds; `None` if the fault lasts until the run ends.
    pub for_ns: Option<u64>,
    /// Every parameter with its value.
    pub params: Params,
    /// The name by which triggers refer to this fault.
    pub name: Option<String>,
    /// The event that starts the fault, once `at_ns` has passed.
    pub trigger: Option<Trigger>,
    /// The system parameters that the fault changes, as in an upgrade.
    pub system_params: Params,
    /// The periodic repetition of the fault, from `at_ns` on.
    pub every: Option<Every>,
    /// The condition that ends the fault, for which `for_ns` is the upper bound.
    pub until: Option<Until>,
    /// Whether a run can pass although this fault did not take effect.
    pub optional: bool,
    /// Whether the fault outlasts `for_ns` while the leader that it removed has not been replaced.
    pub awaits_failover: bool,
    /// Whether its trigger counts events only from the step of the run's phases that starts it.
    pub is_armed_by_phase: bool,
    pub(crate) target: Target,
}

impl PlannedFault {
    /// Validates a fault as written, and fills in the defaults.
    ///
    /// # Errors
    /// [`Error::Spec`] for an invalid name or value, [`Error::MatchesNothing`] for a target that
    /// this cluster can never match, [`Error::Target`] and [`Error::Contradiction`] for invalid
    /// combinations.
    pub fn resolve(raw: RawFault, roster: &Roster, timing: &Timing) -> Result<PlannedFault, Error> {
        let Some(fault) = find(&raw.fault) else {
            let names = FAULTS.iter().map(|fault| fault.name());
            return Err(params::Error::unknown("fault", &raw.fault, names).into());
        };
        PlannedFault::of(fault, raw, roster, timing)
    }

    /// Like [`PlannedFault::resolve`], for a fault that need not be in the registry.
    ///
    /// # Errors
    /// As [`PlannedFault::resolve`].
    pub fn of(
        fault: &'static Fault,
        raw: RawFault,
        roster: &Roster,
        timing: &Timing,
    ) -> Result<PlannedFault, Error> {
        PlannedFault::in_zones(fault, raw, roster, &Zones::new(), timing)
    }

    /// Whether the fault has neither a duration nor a condition that ends it.
    pub(crate) fn is_endless(&self) -> bool {
        self.for_ns.is_none() && self.until.is_none()
    }

    /// Like [`PlannedFault::of`], in a cluster that has zones.
    ///
    /// # Errors
    /// As [`PlannedFault::resolve`].
    pub fn in_zones(
        fault: &'static Fault,
        raw: RawFault,
        roster: &Roster,
        zones: &Zones,
        timing: &Timing,
    ) -> Result<PlannedFault, Error> {
        let name = fault.name();
        let params = Params::resolve(&declared(fault), raw.params)?;
        let text = raw
            .target
            .unwrap_or_else(|| fault.default_target().to_owned());
        let target = Target::parse(&text, fault.target_kind(), name, roster, zones)?;
        if fault.target_kind() != TargetKind::Nodes {
            links::check_params_fit_target(name, &target, &params, roster)?;
        }
        fault.check(&params)?;
        let stays = fault.effect(&params).stays();
        let for_ns = match raw.lasts.as_deref() {
            None if stays => None,
            None => Some(2 * timing.longest_ns()),
            Some("end") => None,
            Some(text) if stays => {
                let why = format!("the fault lasts until the run ends: remove `for = \"{text}\"`");
                return Err(Error::Contradiction { fault: name, why });
            }
            Some(text) => Some(parse_duration(text)?),
        };
        if for_ns == Some(0) {
            let why = "a fault that lasts 0s would do nothing".to_owned();
            return Err(Error::Contradiction { fault: name, why });
        }
        let at_ns = parse_duration(&raw.at)?;
        Ok(PlannedFault {
            at_ns,
            fault,
            for_ns,
            params,
            name: None,
            trigger: None,
            system_params: Params::default(),
            every: None,
            until: None,
            optional: false,
            awaits_failover: false,
            is_armed_by_phase: false,
            target,
        })
    }

    /// The target in the syntax of plan files.
    pub fn target(&self) -> String {
        self.target.to_string()
    }

    /// Converts the fault to its plan file form, with all defaults filled in.
    pub fn to_raw(&self) -> RawFault {
        let lasts = self.for_ns.map_or_else(|| "end".to_owned(), exact_ns);
        RawFault {
            at: exact_ns(self.at_ns),
            fault: self.fault.name().to_owned(),
            target: Some(self.target()),
            lasts: (!self.effect().stays()).then_some(lasts),
            params: self
                .params
                .iter()
                .map(|(name, value)| (name.to_owned(), value.clone()))
                .collect(),
        }
    }

    /// The fault's effect on its target.
    pub fn effect(&self) -> Effect {
        self.fault.effect(&self.params)
    }

    /// Whether the target can resolve to client nodes.
    pub fn is_aimed_at_clients(&self, roster: &Roster) -> bool {
        match &self.target {
            Target::Nodes(
                NodeTarget::Holder
                | NodeTarget::Waiter
                | NodeTarget::Clients
                | NodeTarget::OneClient,
            ) => true,
            Target::Nodes(NodeTarget::Named(names)) => {
                names.iter().any(|name| roster.clients.contains(name))
            }
            Target::Nodes(NodeTarget::Trigger) => {
                self.trigger
                    .as_ref()
                    .is_some_and(|trigger| trigger.on == TriggerEvent::Grant)
                    || self
                        .watched(roster)
                        .is_some_and(|it| it.is_ok_and(|it| it.is_aimed_at_clients(roster)))
            }
            Target::Nodes(_) | Target::Links { .. } => false,
        }
    }

    /// For a fault with a function or file trigger, a `park` whose target is the nodes on which calls count.
    pub fn watched(&self, roster: &Roster) -> Option<Result<PlannedFault, Error>> {
        let target = match &self.trigger.as_ref()?.on {
            TriggerEvent::Function(on) => &on.target,
            TriggerEvent::File(on) => &on.target,
            _ => return None,
        };
        let target = Target::parse(
            target.as_deref().unwrap_or("all"),
            TargetKind::Nodes,
            "on.target",
            roster,
            &Zones::new(),
        );
        let fault = crate::faults::find("park")?;
        Some(target.map(|target| PlannedFault {
            fault,
            target,
            trigger: None,
            ..self.clone()
        }))
    }

    /// Whether the target has no links but those between servers.
    pub fn is_between_servers(&self, roster: &Roster) -> bool {
        let Target::Links { links, .. } = &self.target else {
            return false;
        };
        match links {
            LinkTarget::Shape(_) => true,
            LinkTarget::Apart(nodes) => {
                nodes.selects_only_servers(roster)
                    && roster.non_server_nodes_with_roles().next().is_none()
            }
            LinkTarget::Between(list) => (list.iter().flat_map(|it| [&it.from, &it.to]))
                .all(|nodes| nodes.selects_only_servers(roster)),
        }
    }

    /// Whether the target can resolve to this non-server node, by its name or by its role.
    pub fn may_target(&self, node: &str, roster: &Roster) -> bool {
        match &self.target {
            Target::Nodes(NodeTarget::Named(names)) => names.iter().any(|name| name == node),
            Target::Nodes(NodeTarget::OfRole(_, role)) => {
                roster.restricted_to_role(role).is_server(node)
            }
            Target::Nodes(NodeTarget::Zone(which, zones)) => {
                let has_node = |(name, nodes): (&String, &Vec<String>)| {
                    !matches!(which, WhichZone::Named(other) if other != name)
                        && nodes.iter().any(|other| other == node)
                };
                let mut role_nodes = roster.non_server_nodes_with_roles();
                role_nodes.any(|it| it.0 == node) && zones.iter().any(has_node)
            }
            _ => false,
        }
    }

    /// Whether resolving the target requires a known leader.
    pub fn needs_leader(&self, roster: &Roster) -> bool {
        roles_to_look_up(&self.target, &self.params, roster).leader
    }

    /// Whether resolving the target requires a lock holder.
    pub fn needs_holder(&self, roster: &Roster) -> bool {
        let roles = roles_to_look_up(&self.target, &self.params, roster);
        roles.holder || roles.waiter
    }

    /// Whether the target is the nodes of the trigger event.
    pub fn needs_trigger(&self, roster: &Roster) -> bool {
        roles_to_look_up(&self.target, &self.params, roster).trigger
    }

    /// Describes when the fault starts: `at 2s`, `on a grant`.
    pub fn start(&self) -> String {
        let at = format_ns(self.at_ns);
        match (&self.trigger, self.every) {
            (Some(_), _) if self.started_by_phase().is_some() && !self.is_armed_by_phase => {
                "in a phase".to_owned()
            }
            (Some(trigger), _) => format!("on {}", trigger.on),
            (None, Some(every)) => format!("every {} from {at}", format_ns(every.period_ns)),
            (None, None) => format!("at {at}"),
        }
    }

    /// The fault's name, if a step of the run's phases starts it.
    pub fn started_by_phase(&self) -> Option<&String> {
        match &self.trigger.as_ref()?.on {
            TriggerEvent::PhaseStart(name) => Some(name),
            _ => self.name.as_ref().filter(|_| self.is_armed_by_phase),
        }
    }

    /// How long injecting and healing usually take, beyond the fault's duration.
    pub fn overhead_ns(&self) -> u64 {
        self.fault.overhead(&self.params).as_nanos() as u64
    }

    /// Whether the fault pauses, kills or partitions a lock holder without interruption.
    pub fn silences_holder(&self) -> bool {
        self.effect().stops()
            && matches!(
                self.target,
                Target::Nodes(NodeTarget::Holder)
                    | Target::Links {
                        links: LinkTarget::Apart(NodeTarget::Holder),
                        flapping: false
                    }
            )
    }

    /// Whether the fault partitions one server, by default the leader, from the majority while
    /// clients can still reach it.
    pub fn isolates_server(&self) -> bool {
        let Target::Links {
            links,
            flapping: false,
        } = &self.target
        else {
            return false;
        };
        let isolates = matches!(
            links,
            LinkTarget::Shape(Shape::Isolate | Shape::LeaderMinority)
                | LinkTarget::Apart(NodeTarget::Leader | NodeTarget::LeaderOf(_))
        );
        isolates
            && self.effect() == Effect::Cut
            && links::side_reachable_by_clients(&self.params) != links::Side::Majority
    }

    /// How long the target is continuously unresponsive, in nanoseconds.
    pub(crate) fn unresponsive_ns(&self) -> u64 {
        let mut for_ns = self.for_ns.unwrap_or(u64::MAX);
        if self.is_flapping() {
            for_ns = for_ns.min(self.params.duration_ns(links::DOWN.name));
        }
        self.effect().silent_ns(for_ns)
    }

    /// Whether the target links are cut and restored repeatedly.
    pub fn is_flapping(&self) -> bool {
        matches!(self.target, Target::Links { flapping: true, .. })
    }

    /// The fault's impact, given its resolved target and the processes on those nodes.
    pub(crate) fn impact_on_target(
        &self,
        resolved: &ResolvedTarget,
        processes: Vec<(String, String)>,
    ) -> FaultImpact {
        let links = match resolved {
            ResolvedTarget::Links(links) => links.clone(),
            ResolvedTarget::Nodes(_) => Default::default(),
        };
        let period_ns =
            || [links::DOWN, links::UP].map(|param| self.params.duration_ns(param.name));
        FaultImpact {
            effect: self.effect(),
            processes,
            links,
            flaps_every_ns: self.is_flapping().then(|| period_ns().iter().sum()),
        }
    }

    fn is_active_at(&self, at_ns: u64) -> bool {
        let ends = self
            .for_ns
            .map_or(u64::MAX, |for_ns| self.at_ns.saturating_add(for_ns));
        let is_certain = self.trigger.is_none() && self.until.is_none() && !self.optional;
        is_certain && self.at_ns <= at_ns && at_ns < ends
    }
}

/// A validated plan, with its faults ordered by start time.
#[derive(Debug, Clone)]
pub struct Plan {
    pub(crate) roster: Roster,
    pub(crate) seed: u64,
    pub(crate) max_harmed: Option<usize>,
    faults: Vec<PlannedFault>,
}

impl Plan {
    /// Builds a plan. `seed` determines the random choices in target resolution. With `max_harmed`,
    /// at most that many servers are affected at once: faults that would exceed it at run time are
    /// postponed.
    ///
    /// # Errors
    /// [`Error::Budget`] if the plan exceeds `max_harmed` however its targets resolve.
    pub fn new(
        roster: Roster,
        seed: u64,
        mut faults: Vec<PlannedFault>,
        max_harmed: Option<usize>,
    ) -> Result<Plan, Error> {
        faults.sort_by_key(|planned| planned.at_ns);
        let plan = Plan {
            roster,
            seed,
            max_harmed,
            faults,
        };
        if let Some(max) = max_harmed {
            plan.check_max_harmed(max)?;
        }
        Ok(plan)
    }

    /// The faults, ordered by start time.
    pub fn faults(&self) -> &[PlannedFault] {
        &self.faults
    }

    /// The faults with their ids, which start at 1.
    pub(crate) fn faults_with_ids(&self) -> impl Iterator<Item = (u64, &PlannedFault)> {
        (1..).zip(&self.faults)
    }

    /// Warnings about a valid plan whose faults may be too short to test anything.
    pub fn notes(&self, timing: &Timing) -> Vec<String> {
        if self.faults.is_empty() {
            return vec!["the plan has no fault".to_owned()];
        }
        let disruptive = self
            .faults
            .iter()
            .filter(|it| it.effect() != Effect::Transparent);
        let missed =
            disruptive.map(|it| Some((it.unresponsive_ns(), self.missed_timeout(it, timing)?)));
        let longest = missed
            .collect::<Option<Vec<_>>>()
            .and_then(|all| all.into_iter().max());
        Vec::from_iter(longest.map(|(for_ns, (timeout_ns, what))| {
            let length = if for_ns == timeout_ns {
                "ends just then".to_owned()
            } else {
                format!("is {}", format_ns(for_ns))
            };
            let timeout = format_ns(timeout_ns);
            format!("no fault outlasts {timeout}, {what}: the longest outage {length}; raise `for`")
        }))
    }

    /// The first timeout that would detect a single pause or partition, if the fault ends before it.
    /// Any other fault tests something however short it is, such as a recovery.
    fn missed_timeout(
        &self,
        planned: &PlannedFault,
        timing: &Timing,
    ) -> Option<(u64, &'static str)> {
        let is_silence = matches!(planned.effect(), Effect::Frozen | Effect::Cut);
        if !is_silence || planned.every.is_some() || planned.is_flapping() {
            return None;
        }
        let may_elect = self.roster.servers.len() > 1
            && !planned.is_aimed_at_clients(&self.roster)
            && !planned.needs_holder(&self.roster);
        let election_ns = timing.election_timeout_ns.filter(|_| may_elect);
        let for_ns = planned.unresponsive_ns();
        // Followers time out by the election timeout at the latest, but a lease only after its TTL.
        if election_ns.is_some_and(|ns| for_ns >= ns) || timing.ttl_ns.is_some_and(|ns| for_ns > ns)
        {
            return None;
        }
        let lease = timing
            .ttl_ns
            .map(|ns| (ns, "after which a lease has expired"));
        let election = election_ns.map(|ns| {
            (
                ns,
                "twice `election-timeout`, after which every follower starts an election",
            )
        });
        lease.into_iter().chain(election).min()
    }

    fn check_max_harmed(&self, max: usize) -> Result<(), Error> {
        let refuse = |faults: String, harmed| {
            if harmed > max {
                Err(Error::Budget {
                    faults,
                    harmed,
                    max,
                })
            } else {
                Ok(())
            }
        };
        for (id, planned) in self.faults_with_ids() {
            let faults = format!("fault {id} ({} {})", planned.fault.name(), planned.target());
            refuse(faults, self.min_affected_servers(planned))?;
        }
        for (_, starting) in self.faults_with_ids() {
            let known = self
                .faults_with_ids()
                .filter(|(_, other)| other.is_active_at(starting.at_ns));
            let known: Vec<(u64, FaultImpact)> = known
                .filter_map(|(id, other)| Some((id, self.impact_if_target_is_static(other)?)))
                .collect();
            let harmed =
                count_servers_affected_by(&self.roster, known.iter().map(|(_, impact)| impact));
            let ids: Vec<String> = known.iter().map(|(id, _)| id.to_string()).collect();
            refuse(format!("faults {} together", ids.join(", ")), harmed)?;
        }
        Ok(())
    }

    /// The minimum number of servers that a fault affects, over all possible leaders.
    fn min_affected_servers(&self, planned: &PlannedFault) -> usize {
        let leaders = self.roster.servers.iter();
        let impacts = leaders.filter_map(|leader| self.impact_assuming_leader(planned, leader));
        let harmed = impacts.map(|impact| count_servers_affected_by(&self.roster, [&impact]));
        harmed.min().unwrap_or_default()
    }

    /// A fault's impact, if its target consists only of node names or `all`.
    fn impact_if_target_is_static(&self, planned: &PlannedFault) -> Option<FaultImpact> {
        let named = |nodes: &NodeTarget| matches!(nodes, NodeTarget::Named(_) | NodeTarget::All);
        let known = match &planned.target {
            Target::Nodes(nodes) => named(nodes),
            Target::Links { links, .. } => match links {
                LinkTarget::Apart(nodes) => named(nodes),
                LinkTarget::Between(list) => list
                    .iter()
                    .all(|between| named(&between.from) && named(&between.to)),
                LinkTarget::Shape(_) => false,
            },
        };
        let server = self.roster.servers.first()?;
        known
            .then(|| self.impact_assuming_leader(planned, server))
            .flatten()
    }

    /// A fault's impact if this server is the leader and the first client holds the lock.
    fn impact_assuming_leader(&self, planned: &PlannedFault, leader: &str) -> Option<FaultImpact> {
        let group = ConsensusGroup {
            leader: Some(leader.to_owned()),
            replicas: self.roster.servers.clone(),
        };
        let groups = roles_to_look_up(&planned.target, &planned.params, &self.roster).groups;
        let now = ClusterState {
            needed_followers: Vec::new(),
            groups: groups
                .into_iter()
                .map(|name| (name, group.clone()))
                .collect(),
            leader: Some(leader.to_owned()),
            holder: self.roster.clients.first().cloned(),
            waiters: self.roster.clients.iter().skip(1).cloned().collect(),
            trigger: Vec::new(),
        };
        let mut dice = Seed::new(self.seed).dice("budget");
        let (target, params) = (&planned.target, &planned.params);
        let resolved = resolve_target(target, params, &self.roster, &now, &mut dice).ok()?;
        let processes = match &resolved {
            ResolvedTarget::Nodes(nodes) => nodes
                .iter()
                .take(if planned.fault.is_gradual() {
                    1
                } else {
                    usize::MAX
                })
                .map(|node| (node.clone(), String::new()))
                .collect(),
            ResolvedTarget::Links(_) => Vec::new(),
        };
        Some(planned.impact_on_target(&resolved, processes))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn raw_fault(fault: &str, target: &str, lasts: &str, params: Value) -> RawFault {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        RawFault {
            at: "1s".to_owned(),
            fault: fault.to_owned(),
            target: given(target),
            lasts: given(lasts),
            params: serde_json::from_value(params).unwrap(),
        }
    }

    fn plan_raw_fault(raw: RawFault) -> Result<PlannedFault, Error> {
        PlannedFault::resolve(raw, &Roster::with_size(3, 1), &Timing::default())
    }

    fn build_plan(raws: Vec<RawFault>, servers: usize, max: Option<usize>) -> Result<Plan, Error> {
        let roster = Roster::with_size(servers, 1);
        let timing = Timing::default();
        let faults = raws
            .into_iter()
            .map(|raw| PlannedFault::resolve(raw, &roster, &timing));
        Plan::new(roster.clone(), 1, faults.collect::<Result<_, _>>()?, max)
    }

    #[test]
    fn omitted_fields_get_defaults() {
        let timing = Timing {
            ttl_ns: Some(3_000_000_000),
            election_timeout_ns: Some(1),
            ..Timing::default()
        };
        let planned = PlannedFault::resolve(
            raw_fault("freeze", "", "", json!({})),
            &Roster::with_size(3, 1),
            &timing,
        )
        .unwrap();
        assert_eq!(
            (planned.at_ns, planned.for_ns),
            (1_000_000_000, Some(6_000_000_000))
        );
        assert_eq!(planned.target(), "leader");
        let stays =
            plan_raw_fault(raw_fault("kill", "all", "", json!({ "restart": false }))).unwrap();
        assert_eq!(stays.for_ns, None);
    }

    #[test]
    fn a_planned_fault_round_trips_through_raw() {
        for raw in [
            raw_fault("freeze", "holder", "1234567us", json!({ "process": "db" })),
            raw_fault("kill", "one", "", json!({ "restart": false })),
            raw_fault(
                "cut",
                "flapping halves",
                "9s",
                json!({ "down": "3s", "clients": "with-minority" }),
            ),
            raw_fault("cut", "n1>n2,n3-c1", "end", json!({})),
            raw_fault(
                "lossy",
                "isolate",
                "2s",
                json!({ "loss": 0.5, "node": "n2" }),
            ),
        ] {
            let planned = plan_raw_fault(raw).unwrap();
            let again = plan_raw_fault(planned.to_raw()).unwrap();
            assert_eq!(again.to_raw(), planned.to_raw());
            assert_eq!((again.at_ns, again.for_ns), (planned.at_ns, planned.for_ns));
        }
    }

    #[test]
    fn invalid_faults_get_specific_errors() {
        for (raw, says) in [
            (
                raw_fault("freez", "", "", json!({})),
                "unknown fault `freez`; did you mean `freeze`?",
            ),
            (
                raw_fault("cut", "halfs", "", json!({})),
                "did you mean `halves`?",
            ),
            (
                raw_fault("freeze", "n1>n2", "", json!({})),
                "for freeze: expected nodes",
            ),
            (
                raw_fault("slow", "flapping", "", json!({})),
                "only `cut` supports flapping",
            ),
            (raw_fault("cut", "", "4", json!({})), "the unit is missing"),
            (raw_fault("cut", "", "0s", json!({})), "lasts 0s"),
            (
                raw_fault("cut", "", "", json!({ "dwn": "1s" })),
                "did you mean `down`?",
            ),
            (
                raw_fault("cut", "", "", json!({ "up": "1ms" })),
                "from \"100ms\"",
            ),
            (
                raw_fault("cut", "halves", "", json!({ "node": "n1" })),
                "`node` does not apply",
            ),
            (
                raw_fault("cut", "isolate", "", json!({ "node": "c1" })),
                "`node` must be a single server",
            ),
            (
                raw_fault("cut", "isolate", "", json!({ "node": "al" })),
                "did you mean `all`?",
            ),
            (
                raw_fault("cut", "isolate", "", json!({ "direction": "from" })),
                "`direction` does not apply",
            ),
            (
                raw_fault("cut", "bridge", "", json!({ "clients": "with-minority" })),
                "requires a two-sided partition",
            ),
            (
                raw_fault("kill", "", "2s", json!({ "restart": false })),
                "lasts until the run ends",
            ),
            (
                raw_fault("clock", "", "", json!({ "offset": "1ms" })),
                "`offset`: expected a duration from \"10ms\"",
            ),
            (
                raw_fault("clock", "", "", json!({ "every": "1ms" })),
                "`every` must be at least 50ms, or 0s",
            ),
            (
                raw_fault("slow", "", "", json!({ "delay": "1ms" })),
                "from \"20ms\"",
            ),
            (
                raw_fault("slow", "", "", json!({ "delay": "20ms", "jitter": "1ms" })),
                "cannot be verified",
            ),
            (
                raw_fault("lossy", "", "", json!({ "loss": 0.001 })),
                "cannot be verified",
            ),
        ] {
            let error = plan_raw_fault(raw.clone())
                .expect_err(&format!("{raw:?}"))
                .to_string();
            assert!(error.contains(says), "{error}");
        }
    }

    #[test]
    fn a_plan_that_always_exceeds_max_harmed_is_rejected() {
        let freeze = |target: &str, at: &str, lasts: &str| RawFault {
            at: at.to_owned(),
            ..raw_fault("freeze", target, lasts, json!({}))
        };
        for (raws, max, harmed) in [
            (vec![freeze("majority", "1s", "2s")], 2, 3),
            (
                vec![raw_fault("cut", "majority-ring", "2s", json!({}))],
                2,
                3,
            ),
            (
                vec![freeze("n1", "1s", "5s"), freeze("n2", "2s", "1s")],
                1,
                2,
            ),
            (
                vec![
                    freeze("n1,n2", "1s", "end"),
                    raw_fault("cut", "n3-n4", "", json!({})),
                ],
                2,
                3,
            ),
        ] {
            let error = build_plan(raws, 5, Some(max)).unwrap_err();
            let Error::Budget {
                harmed: counted, ..
            } = &error
            else {
                panic!("{error}")
            };
            assert_eq!(*counted, harmed, "{error}");
        }
        for raws in [
            // Sequential faults, faults on the same server, and targets that resolve only at run
            // time.
            vec![freeze("n1", "1s", "1s"), freeze("n2", "2s", "1s")],
            vec![
                freeze("n1", "1s", "5s"),
                raw_fault("cut", "n1-n2", "", json!({})),
            ],
            vec![freeze("leader", "1s", "5s"), freeze("one", "2s", "1s")],
            vec![
                raw_fault("cut", "isolate", "", json!({})),
                freeze("holder", "1s", "5s"),
            ],
        ] {
            build_plan(raws, 5, Some(1)).unwrap();
        }
    }

    #[test]
    fn faults_shorter_than_the_timeouts_get_a_warning() {
        let timing = Timing {
            ttl_ns: Some(3_000_000_000),
            election_timeout_ns: Some(1_000_000_000),
            ..Timing::default()
        };
        let notes = |fault, target, lasts| {
            build_plan(vec![raw_fault(fault, target, lasts, json!({}))], 3, None)
                .unwrap()
                .notes(&timing)
        };
        assert_eq!(
            notes("freeze", "holder", "2s"),
            [
                "no fault outlasts 3s, after which a lease has expired: the longest outage is 2s; raise `for`"
            ]
        );
        assert!(notes("freeze", "holder", "3s")[0].contains("ends just then"));
        assert!(notes("cut", "isolate", "500ms")[0].contains("outlasts 1s, twice"));
        for (fault, target, lasts) in [
            ("freeze", "leader", "1s"),
            ("cut", "flapping", "60s"),
            ("slow", "isolate", "60s"),
            ("lossy", "isolate", "500ms"),
            ("kill", "all", "500ms"),
            ("cut", "isolate", "4s"),
        ] {
            assert_eq!(notes(fault, target, lasts), [""; 0], "{fault} {target}");
        }
    }
}

//! Decides when and where a fault is injected: waits for its trigger, its target and the end of
//! conflicting faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::actions::Action;
use params::{Param, Params};
use random::Seed;
use tokio::time::timeout;

use super::Nemesis;
use super::error::{ClaimError, TriggerError};
use super::held_call::HeldCall;
use crate::active_faults::FaultImpact;
use crate::evidence::Evidence;
use crate::faults::WAIT;
use crate::ledger::Step;
use crate::plan::PlannedFault;
use crate::processes::{COMMAND, PROCESS};
use crate::resolve::{
    ClusterState, ResolveError, ResolvedTarget, resolve_target, roles_to_look_up,
};
use crate::strike::Strike;
use crate::target::{Roster, Target};
use crate::trigger::{Occurrence, Trigger, TriggerEvent};
use crate::window::{Obstacle, TOLERANCE_NS, Window};

/// The interval between attempts to resolve a target that matches nothing.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One request for a fault's target.
#[derive(Clone, Copy)]
pub(super) struct Claim<'a> {
    /// The nodes of the trigger event.
    pub(super) trigger: &'a [String],
    /// The number of earlier requests of a periodic fault, which varies its random choices.
    pub(super) attempt: u64,
    /// Whether to wait for a target that is absent or occupied.
    pub(super) waits: bool,
}

impl<'a> Claim<'a> {
    pub(super) fn immediate(trigger: &'a [String]) -> Claim<'a> {
        Claim {
            trigger,
            attempt: 0,
            waits: false,
        }
    }

    pub(super) fn patient(trigger: &'a [String]) -> Claim<'a> {
        Claim {
            waits: true,
            ..Claim::immediate(trigger)
        }
    }
}

impl Nemesis {
    /// Waits until a fault is due, and returns the nodes of its trigger event and any call that is
    /// held for it; `None` if the run stops first. Events before `from_ns` are ignored.
    pub(super) async fn wait_until_fault_is_due(
        &self,
        id: u64,
        planned: &PlannedFault,
        from_ns: u64,
    ) -> Option<(Vec<String>, Option<HeldCall>)> {
        let run = &self.run;
        let at_ns = self.wait_for_planned_time(planned.at_ns).await?;
        let set_window = |due_ns| {
            // The occurrences of a periodic fault never wait.
            let window = planned
                .every
                .is_none()
                .then(|| self.window(planned, due_ns));
            run.records().get_mut(id).window = window;
        };
        let Some(trigger) = &planned.trigger else {
            set_window(at_ns);
            return Some((Vec::new(), None));
        };
        let fired = tokio::select! {
            biased;
            _ = run.wait_until(None) => {
                Err(match &trigger.on {
                    TriggerEvent::Step(step) => {
                        TriggerError::StepNotReached(Box::new(step.clone()))
                    }
                    on => TriggerError::RunEnded(Box::new(on.clone())),
                })
            }
            fired = self.wait_for_trigger(id, planned, trigger, from_ns) => fired,
        };
        let (occurrence, mut held) = fired
            .map_err(|error| run.update_outcome(id, |outcome| outcome.evidence = error.to_string()))
            .ok()?;
        let mut described = serde_json::json!(occurrence);
        if let Some(path) = held.as_ref().and_then(|held| held.path.clone()) {
            described["path"] = path.into();
        }
        self.targets.annotate(id, "trigger", described);
        held = held.filter(|_| planned.holds_call());
        let hold_ns = match &trigger.on {
            TriggerEvent::File(file) => file
                .hold
                .as_ref()
                .and_then(|it| params::parse_duration(it).ok()),
            _ => None,
        };
        let due_ns = occurrence.at_ns + trigger.delay_ns + hold_ns.unwrap_or(0);
        set_window(due_ns);
        let stopped = run.wait_until(Some(due_ns)).await;
        (!stopped).then_some((occurrence.nodes, held))
    }

    fn window(&self, planned: &PlannedFault, due_ns: u64) -> Window {
        let event = planned.trigger.as_ref().map(|it| it.on.clone());
        let delay_ns = planned.trigger.as_ref().map_or(0, |it| it.delay_ns);
        let outer = Vec::from_iter(self.plan.faults_with_ids().filter(|(_, other)| {
            event.is_some() && other.name.clone().map(TriggerEvent::Start) == event
        }));
        let may_end_early = outer.iter().any(|(_, other)| {
            other.until.is_some() && (1..other.for_ns.unwrap_or(u64::MAX)).contains(&delay_ns)
        });
        Window {
            due_ns,
            event,
            outer: outer.iter().map(|(id, _)| *id).collect(),
            may_end_early,
            target_wait_ns: planned.params.duration_ns(WAIT.name),
        }
    }

    /// The index of the fault that this one repeats, at a later occurrence of its trigger.
    fn previous_repetition(&self, id: u64, planned: &PlannedFault) -> Option<usize> {
        let trigger = planned.trigger.as_ref()?;
        let mut earlier = self.plan.faults()[..id as usize - 1].iter();
        earlier.rposition(|other| other.trigger.as_ref() == Some(trigger))
    }

    async fn wait_for_trigger(
        &self,
        id: u64,
        planned: &PlannedFault,
        trigger: &Trigger,
        mut from_ns: u64,
    ) -> Result<(Occurrence, Option<HeldCall>), TriggerError> {
        if let Some(previous) = self.previous_repetition(id, planned) {
            let begun_ns = loop {
                let changed = self.run.ended.notified();
                {
                    let record = &self.run.records().faults[previous];
                    // Each occurrence of a periodic fault opens its record.
                    if record.open && planned.every.is_none() || record.over {
                        break record.outcome.begin_ns.unwrap_or_else(|| self.run.now()) + 1;
                    }
                }
                changed.await;
            };
            from_ns = from_ns.max(begun_ns);
        }
        let Some(name) = planned.name.as_ref().filter(|_| planned.is_armed_by_phase) else {
            return self
                .wait_for_trigger_event(id, planned, trigger, from_ns)
                .await;
        };
        let start = TriggerEvent::PhaseStart(name.clone());
        let armed_ns = self.occurrences.wait_for_event(&start, from_ns).await.at_ns;
        let cancel = TriggerEvent::PhaseCancel(name.clone());
        let cancelled = async {
            self.occurrences.wait_for_event(&cancel, armed_ns).await;
            self.record_other_calls(id, &trigger.on, armed_ns).await;
        };
        tokio::select! {
            biased;
            fired = self.wait_for_trigger_event(id, planned, trigger, armed_ns) => fired,
            () = cancelled => Err(TriggerError::Cancelled(Box::new(trigger.on.clone()))),
        }
    }

    async fn wait_for_trigger_event(
        &self,
        id: u64,
        planned: &PlannedFault,
        trigger: &Trigger,
        from_ns: u64,
    ) -> Result<(Occurrence, Option<HeldCall>), TriggerError> {
        let occurrence = match &trigger.on {
            TriggerEvent::File(file) => {
                let servers = match file.target {
                    Some(_) => self.wait_for_watched_nodes(id, planned).await?,
                    None => self.run.active_faults().servers.clone(),
                };
                // However short a delay is, the fault must not overtake the call.
                let mut file = file.clone();
                file.after |= trigger.delay_ns > 0;
                return self
                    .wait_for_held_call(id, &trigger.on, Action::FileTrigger(file), servers)
                    .await;
            }
            TriggerEvent::Step(step) => {
                let clients = step
                    .client
                    .clone()
                    .map_or_else(|| self.plan.roster.clients.clone(), |one| vec![one]);
                return self
                    .wait_for_held_call(id, &trigger.on, Action::StepTrigger(step.clone()), clients)
                    .await;
            }
            TriggerEvent::Function(function) => {
                if planned.fault.action(&planned.params) == Some(Action::Park) {
                    self.targets
                        .annotate(id, "parked", function.function.as_str().into());
                }
                let nodes = self.wait_for_watched_nodes(id, planned).await?;
                return self
                    .wait_for_held_call(
                        id,
                        &trigger.on,
                        Action::FunctionTrigger(function.clone()),
                        nodes,
                    )
                    .await;
            }
            TriggerEvent::Op(op) => {
                let needs_node = planned.needs_trigger(&self.plan.roster);
                self.occurrences.wait_for_operation(op, needs_node).await
            }
            event => self.occurrences.wait_for_event(event, from_ns).await,
        };
        Ok((occurrence, None))
    }

    /// The nodes on which a function or file trigger counts calls, once there are any.
    async fn wait_for_watched_nodes(
        &self,
        id: u64,
        planned: &PlannedFault,
    ) -> Result<Vec<String>, TriggerError> {
        let Some(Ok(watched)) = planned.watched(&self.plan.roster) else {
            return Err(TriggerError::InvalidTarget);
        };
        let required = roles_to_look_up(&watched.target, &watched.params, &self.plan.roster);
        loop {
            let now = ClusterState {
                leader: if required.leader {
                    self.targets.leader().await
                } else {
                    None
                },
                holder: if required.holder {
                    self.targets.holder().await
                } else {
                    None
                },
                needed_followers: self.targets.needed_followers(),
                waiters: self.targets.waiters(),
                groups: self.targets.groups(),
                trigger: Vec::new(),
            };
            let roster = Roster {
                servers: self.run.active_faults().servers.clone(),
                ..self.plan.roster.clone()
            };
            let mut dice = Seed::new(self.plan.seed).dice(&format!("watch/{id}"));
            if let Ok(ResolvedTarget::Nodes(nodes)) =
                resolve_target(&watched.target, &watched.params, &roster, &now, &mut dice)
            {
                return Ok(nodes.into_iter().collect());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a fault may explain the absence of a leader or lock holder: it is being injected, is
    /// active, or ended too recently for an election to finish and a lease to expire.
    fn has_active_or_recent_fault(&self) -> bool {
        let now = self.run.now();
        let is_recent = |end_ns: u64| now < end_ns.saturating_add(self.recovery_ns);
        let records = self.run.records();
        let faults = records.faults.iter().zip(self.plan.faults());
        let mut faults = faults.filter(|(_, planned)| !planned.is_background());
        faults.any(|(record, _)| {
            record.open
                || (record.since_ns.is_some() && !record.over)
                || record.outcome.end_ns.is_some_and(is_recent)
        })
    }

    /// Waits until the fault's target resolves and no other fault conflicts with it, then claims
    /// the target.
    pub(super) async fn claim_target(
        &self,
        id: u64,
        planned: &PlannedFault,
        claim: Claim<'_>,
    ) -> Result<Strike, ClaimError> {
        let run = &self.run;
        let wait_ns = planned.params.duration_ns(WAIT.name);
        let mut give_up_ns = run.now().saturating_add(wait_ns);
        let mut obstacle = None;
        // The events of a system recur, so a repetition takes the next one rather than be late.
        let may_skip = self.previous_repetition(id, planned).is_some()
            && planned.started_by_phase().is_none()
            && planned
                .trigger
                .as_ref()
                .is_some_and(|it| it.on.fault().is_none());
        let skip_ns = may_skip.then(|| run.now() + TOLERANCE_NS / 2);
        let roster = &self.plan.roster;
        let needs_role = planned.needs_leader(roster) || planned.needs_holder(roster);
        loop {
            if needs_role && self.has_active_or_recent_fault() {
                give_up_ns = run.now().saturating_add(wait_ns);
            }
            let mut ended = std::pin::pin!(run.ended.notified());
            ended.as_mut().enable();
            match self.resolve_target(id, planned, claim).await {
                Err(missing) if !claim.waits => {
                    return Err(ClaimError::NoMatch(missing));
                }
                Err(missing) if run.now() >= give_up_ns => {
                    return Err(ClaimError::NoMatchInTime { wait_ns, missing });
                }
                Err(missing) => {
                    obstacle.get_or_insert_with(|| Obstacle::Target(missing.to_string()));
                    let next = run.now().saturating_add(POLL_INTERVAL.as_nanos() as u64);
                    if run.wait_until(Some(next)).await {
                        return Err(ClaimError::EndedBeforeMatch(missing));
                    }
                }
                Ok((resolved, impact)) => {
                    let mut claimed = impact.clone();
                    if planned.fault.is_gradual() {
                        claimed.processes.clear();
                    }
                    let effect = claimed.recorded_effect();
                    let Err(wait) = run.active_faults().register(id, claimed) else {
                        run.update_outcome(id, |outcome| outcome.resolved = resolved.to_string());
                        self.targets.chosen(id, &impact.processes);
                        let strike = Strike {
                            id,
                            params: planned.params.clone(),
                            impact,
                            flapping: planned.is_flapping(),
                            is_endless: planned.is_endless(),
                            run: Arc::clone(run),
                            targets: Arc::clone(&self.targets),
                            deployment: self.deployment.clone(),
                        };
                        strike.record_effects(|all| *all = Vec::from_iter(effect));
                        if planned.fault.is_instant(&planned.params) {
                            strike.mark_instant();
                        }
                        strike.record_lateness(obstacle.as_ref());
                        return Ok(strike);
                    };
                    if !claim.waits {
                        return Err(ClaimError::Conflict(wait));
                    }
                    if !matches!(obstacle, Some(Obstacle::Fault(_))) {
                        obstacle = Some(Obstacle::Fault(wait.to_string()));
                        let why = Evidence::says(wait.to_string());
                        run.write_ledger(Some(id), Step::Postponed, &Ok(why));
                    }
                    tokio::select! {
                        () = ended => {}
                        stopped = run.wait_until(skip_ns) => {
                            return Err(if stopped {
                                ClaimError::EndedDuringConflict(wait)
                            } else {
                                ClaimError::EventSkipped(wait)
                            });
                        }
                    }
                    give_up_ns = run.now().saturating_add(wait_ns);
                }
            }
        }
    }

    /// Resolves the fault's target against the current cluster state.
    async fn resolve_target(
        &self,
        id: u64,
        planned: &PlannedFault,
        claim: Claim<'_>,
    ) -> Result<(ResolvedTarget, FaultImpact), ResolveError> {
        let (target, params) = (&planned.target, &planned.params);
        let required = roles_to_look_up(target, params, &self.plan.roster);
        let writer = if required.holder {
            self.targets.holder_at_write(planned.effect()).await
        } else {
            None
        };
        let known = async {
            let leader = if required.leader {
                self.targets.leader().await
            } else {
                None
            };
            let holder = if required.holder && writer.is_none() {
                self.targets.holder().await
            } else {
                writer
            };
            ClusterState {
                leader,
                holder,
                needed_followers: self.targets.needed_followers(),
                waiters: self.targets.waiters(),
                groups: self.targets.groups(),
                trigger: claim.trigger.to_vec(),
            }
        };
        let wait = Duration::from_nanos(params.duration_ns(WAIT.name));
        let now = timeout(wait.max(POLL_INTERVAL), known)
            .await
            .unwrap_or_default();
        let mut dice = Seed::new(self.plan.seed).dice(&match claim.attempt {
            0 => format!("strike/{id}"),
            attempt => format!("strike/{id}/{attempt}"),
        });
        let servers = self.run.active_faults().servers.clone();
        let roster = Roster {
            servers,
            ..self.plan.roster.clone()
        };
        let resolved = resolve_target(target, params, &roster, &now, &mut dice)?;
        let mut processes = Vec::new();
        if let (ResolvedTarget::Nodes(nodes), Target::Nodes(_)) = (&resolved, target) {
            let selector = text_param_or_empty(params, &PROCESS);
            for node in nodes {
                if !roster.has_node(node) {
                    return Err(ResolveError::NotMember { node: node.clone() });
                }
                let mut here = self.targets.processes(node);
                here.retain(|process| selector.is_empty() || process == selector);
                if here.is_empty() {
                    return Err(match selector {
                        "" => ResolveError::NoProcess { node: node.clone() },
                        selector => ResolveError::UnknownProcess {
                            node: node.clone(),
                            selector: selector.to_owned(),
                            known: self.targets.processes(node),
                        },
                    });
                }
                let program = text_param_or_empty(params, &COMMAND);
                if !program.is_empty() {
                    here = self
                        .selectors_for_running_program(node, here, program)
                        .await?;
                }
                processes.extend(here.into_iter().map(|process| (node.clone(), process)));
            }
        }
        let impact = planned.impact_on_target(&resolved, processes);
        Ok((resolved, impact))
    }

    /// The selectors `service/program` of the services on a node that are running `program`.
    async fn selectors_for_running_program(
        &self,
        node: &str,
        services: Vec<String>,
        program: &str,
    ) -> Result<Vec<String>, ResolveError> {
        let (mut parts, mut others) = (Vec::new(), BTreeSet::new());
        for service in services {
            let live_processes = self.run.installed.live_processes(node, &service).await;
            let live_processes = live_processes.map_err(|error| ResolveError::ListProcesses {
                node: node.to_owned(),
                service: service.clone(),
                error: Box::new(error),
            })?;
            if live_processes.iter().any(|process| process.runs(program)) {
                parts.push(format!("{service}/{program}"));
            }
            others.extend(live_processes.into_iter().map(|process| process.command));
        }
        if parts.is_empty() {
            return Err(ResolveError::ProgramNotRunning {
                node: node.to_owned(),
                program: program.to_owned(),
                running: others.into_iter().collect(),
            });
        }
        Ok(parts)
    }
}

/// The value of a text parameter; empty if the fault does not declare it.
fn text_param_or_empty<'a>(params: &'a Params, param: &Param) -> &'a str {
    let mut declared = params.iter();
    let given = declared.find(|(name, _)| *name == param.name);
    given
        .and_then(|(_, text)| text.as_str())
        .unwrap_or_default()
}

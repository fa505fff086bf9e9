//! Decides when and where a fault is injected: waits for its trigger, its target and the end of
//! conflicting faults.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use params::{Param, Params};
use random::Seed;
use tokio::time::timeout;

use super::Nemesis;
use crate::active_faults::Hit;
use crate::evidence::Evidence;
use crate::faults::WAIT;
use crate::ledger::Step;
use crate::plan::PlannedFault;
use crate::processes::{COMMAND, PROCESS};
use crate::resolve::{ResolveError, Situation, Victims, questions, resolve};
use crate::strike::Strike;
use crate::target::{Roster, Target};
use crate::trigger::{Occurrence, Trigger};

/// How often a target that matches nothing is looked for again.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

impl Nemesis {
    /// Waits until a fault is due, and returns the nodes of its trigger event; `None` if the run
    /// stops first.
    pub(super) async fn wait_due(&self, id: u64, planned: &PlannedFault) -> Option<Vec<String>> {
        let run = &self.run;
        if run.wait_until(Some(planned.at_ns)).await {
            return None;
        }
        let Some(trigger) = &planned.trigger else {
            return Some(Vec::new());
        };
        let occurrence = tokio::select! {
            biased;
            _ = run.wait_until(None) => {
                let why = format!("the run ended while it was waiting for {}", trigger.on);
                run.note(id, |outcome| outcome.evidence = why);
                return None;
            }
            occurrence = self.wait_event(id, trigger, planned.at_ns) => occurrence,
        };
        self.targets
            .annotate(id, "trigger", serde_json::json!(occurrence));
        let stopped = run
            .wait_until(Some(occurrence.at_ns + trigger.delay_ns))
            .await;
        (!stopped).then_some(occurrence.nodes)
    }

    async fn wait_event(&self, id: u64, trigger: &Trigger, mut from_ns: u64) -> Occurrence {
        let earlier = &self.plan.faults()[..id as usize - 1];
        if let Some(previous) = earlier
            .iter()
            .rposition(|other| other.trigger.as_ref() == Some(trigger))
        {
            from_ns = loop {
                let changed = self.run.ended.notified();
                {
                    let record = &self.run.records().faults[previous];
                    if record.open || record.over {
                        break record.outcome.begin_ns.unwrap_or_else(|| self.run.now()) + 1;
                    }
                }
                changed.await;
            };
        }
        self.occurrences.first(&trigger.on, from_ns).await
    }

    /// Whether another fault may explain that there is no leader or holder: one is being injected, is active, or
    /// ended too recently for an election to finish and a lease to expire.
    fn is_disturbed(&self) -> bool {
        let now = self.run.now();
        let is_recent = |end_ns: u64| now < end_ns.saturating_add(self.recovery_ns);
        let records = self.run.records();
        let mut faults = records.faults.iter();
        faults.any(|record| {
            record.open
                || (record.since_ns.is_some() && !record.over)
                || record.outcome.end_ns.is_some_and(is_recent)
        })
    }

    /// Waits until the fault can strike: its target is there, and no other fault is in the way.
    pub(super) async fn aim(
        &self,
        id: u64,
        planned: &PlannedFault,
        trigger: &[String],
    ) -> Result<Strike, String> {
        let run = &self.run;
        let wait_ns = planned.params.duration_ns(WAIT.name);
        let mut give_up_ns = run.now().saturating_add(wait_ns);
        let mut postponed = false;
        let roster = &self.plan.roster;
        let needs_role = planned.needs_leader(roster) || planned.needs_holder(roster);
        loop {
            if needs_role && self.is_disturbed() {
                give_up_ns = run.now().saturating_add(wait_ns);
            }
            let mut ended = std::pin::pin!(run.ended.notified());
            ended.as_mut().enable();
            match self.find(id, planned, trigger).await {
                Err(missing) if run.now() >= give_up_ns => {
                    let waited = params::format_ns(wait_ns);
                    return Err(format!(
                        "the target matched nothing within {waited}: {missing}; start the fault \
                         later, or raise its parameter `wait`"
                    ));
                }
                Err(missing) => {
                    let next = run.now().saturating_add(LOOK_AGAIN.as_nanos() as u64);
                    if run.wait_until(Some(next)).await {
                        return Err(format!(
                            "the run ended before the target matched: {missing}"
                        ));
                    }
                }
                Ok((victims, hit)) => {
                    let mut claimed = hit.clone();
                    if planned.fault.is_gradual() {
                        claimed.processes.clear();
                    }
                    let Err(wait) = run.active().begin(id, claimed) else {
                        run.note(id, |outcome| outcome.resolved = victims.to_string());
                        self.targets.chosen(id, &hit.processes);
                        return Ok(Strike {
                            id,
                            params: planned.params.clone(),
                            hit,
                            flapping: planned.is_flapping(),
                            run: Arc::clone(run),
                            targets: Arc::clone(&self.targets),
                            deployment: self.deployment.clone(),
                        });
                    };
                    if !postponed {
                        postponed = true;
                        let why = Evidence::says(wait.to_string());
                        run.write(Some(id), Step::Postponed, &Ok(why));
                    }
                    tokio::select! {
                        () = ended => {}
                        _ = run.wait_until(None) => {
                            return Err(format!(
                                "the run ended while the fault was waiting: {wait}; \
                                 change `at`, `max-harmed` or `time-limit`"
                            ));
                        }
                    }
                    give_up_ns = run.now().saturating_add(wait_ns);
                }
            }
        }
    }

    /// Who the target is now, and what is hit of it.
    async fn find(
        &self,
        id: u64,
        planned: &PlannedFault,
        trigger: &[String],
    ) -> Result<(Victims, Hit), ResolveError> {
        let (target, params) = (&planned.target, &planned.params);
        let ask = questions(target, params, &self.plan.roster);
        let writer = match ask.holder {
            true => self.targets.holder_at_write(planned.effect()).await,
            false => None,
        };
        let known = async {
            let leader = if ask.leader {
                self.targets.leader().await
            } else {
                None
            };
            let holder = if ask.holder && writer.is_none() {
                self.targets.holder().await
            } else {
                writer
            };
            Situation {
                leader,
                holder,
                groups: self.targets.groups(),
                trigger: trigger.to_vec(),
            }
        };
        let wait = Duration::from_nanos(params.duration_ns(WAIT.name));
        let now = timeout(wait.max(LOOK_AGAIN), known)
            .await
            .unwrap_or_default();
        let mut dice = Seed::new(self.plan.seed).dice(&format!("strike/{id}"));
        let servers = self.run.active().servers.clone();
        let roster = Roster {
            servers,
            ..self.plan.roster.clone()
        };
        let victims = resolve(target, params, &roster, &now, &mut dice)?;
        let mut processes = Vec::new();
        if let (Victims::Nodes(nodes), Target::Nodes(_)) = (&victims, target) {
            let wanted = text(params, &PROCESS);
            for node in nodes {
                if !roster.knows(node) {
                    return Err(format!("{node} is not a member of the cluster"));
                }
                let mut here = self.targets.processes(node);
                here.retain(|process| wanted.is_empty() || process == wanted);
                if here.is_empty() {
                    return Err(match wanted {
                        "" => format!("{node} has no process"),
                        wanted => format!(
                            "{node} has no process `{wanted}`; set `process` to one of: {}",
                            self.targets.processes(node).join(", ")
                        ),
                    });
                }
                let program = text(params, &COMMAND);
                if !program.is_empty() {
                    here = self.parts(node, here, program).await?;
                }
                processes.extend(here.into_iter().map(|process| (node.clone(), process)));
            }
        }
        let hit = planned.hit(&victims, processes);
        Ok((victims, hit))
    }

    /// The parts of some services of a node that run a program now.
    async fn parts(
        &self,
        node: &str,
        services: Vec<String>,
        program: &str,
    ) -> Result<Vec<String>, ResolveError> {
        let (mut parts, mut others) = (Vec::new(), BTreeSet::new());
        for service in services {
            let living = self.run.installed.living(node, &service).await;
            let living = living.map_err(|error| format!("{service} on {node}: {error}"))?;
            if living.iter().any(|process| process.runs(program)) {
                parts.push(format!("{service}/{program}"));
            }
            others.extend(living.into_iter().map(|process| process.command));
        }
        if parts.is_empty() {
            let others: Vec<String> = others.into_iter().collect();
            let others = others.join(", ");
            return Err(format!(
                "`{program}` is not running on {node} (running: {others})"
            ));
        }
        Ok(parts)
    }
}

/// What a parameter says that not every fault of processes has.
fn text<'a>(params: &'a Params, param: &Param) -> &'a str {
    let mut declared = params.iter();
    let given = declared.find(|(name, _)| *name == param.name);
    given
        .and_then(|(_, text)| text.as_str())
        .unwrap_or_default()
}

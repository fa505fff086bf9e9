//! Keeps an installed fault in place until its duration has passed, its `until` condition holds,
//! or a triggered kill is about to end the processes that it affects.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::json;

use super::Nemesis;
use crate::evidence::Proof;
use crate::injection::Injection;
use crate::lifetime::Until;
use crate::plan::PlannedFault;
use crate::run::{FaultRecord, Takeover};
use crate::strike::Strike;
use crate::trigger::TriggerEvent;

/// The pause between two runs of an `until` command.
const COMMAND_INTERVAL: Duration = Duration::from_millis(200);

impl Nemesis {
    /// Holds a fault that was installed at `begin_ns`.
    pub(super) async fn hold(
        &self,
        planned: &PlannedFault,
        begin_ns: u64,
        injection: &mut dyn Injection,
    ) -> Proof {
        let (run, strike) = (&self.run, injection.strike().clone());
        let id = strike.id();
        if planned.ends_with_processes() && run.records().get_mut(id).outcome.landed {
            run.active_faults().killable.insert(id);
            run.ended.notify_waiters();
        }
        run.records().get_mut(id).awaits_condition =
            planned.until.is_some() && planned.for_ns.is_some();
        let mut is_met = false;
        let condition = async {
            if let Some(until) = &planned.until {
                self.wait_for_condition(until, &strike, begin_ns).await;
                is_met = true;
                run.records().get_mut(id).hold_is_over.send_replace(true);
            }
            // The injection ends its hold itself, so that none of its steps is interrupted.
            std::future::pending().await
        };
        let until_ns = planned.for_ns.map(|for_ns| begin_ns.saturating_add(for_ns));
        let held = tokio::select! {
            biased;
            never = condition => never,
            held = injection.hold(until_ns) => held,
        };
        if planned.awaits_failover && held.is_ok() {
            self.await_failover(&strike).await;
        }
        run.active_faults().killable.remove(&id);
        run.records().get_mut(id).hold_is_over.send_replace(false);
        if let Some(until) = &planned.until {
            let value = json!({ "condition": until.to_string(), "met": is_met });
            self.targets.annotate(id, "until", value);
        }
        held
    }

    async fn wait_for_condition(&self, until: &Until, strike: &Strike, begin_ns: u64) {
        match until {
            Until::Log(pattern) => {
                let event = TriggerEvent::Log(pattern.clone());
                self.occurrences.wait_for_event(&event, begin_ns).await;
            }
            Until::Phase(name) => {
                let event = TriggerEvent::PhaseHeal(name.clone());
                self.occurrences.wait_for_event(&event, begin_ns).await;
            }
            Until::Writes(count) => self.occurrences.wait_for_writes(*count).await,
            Until::Command(command) => {
                let mut nodes = Vec::from_iter(strike.nodes().into_iter().map(str::to_owned));
                if nodes.is_empty() {
                    nodes.extend(self.run.active_faults().servers.first().cloned());
                }
                let polls = nodes.iter().map(async |node| {
                    loop {
                        let result = match strike.deployment() {
                            Ok(system) => system.run_command(node, command).await,
                            Err(missing) => Err(missing.to_string()),
                        };
                        let Err(why) = result else { return };
                        strike.annotate("until_failure", why);
                        tokio::time::sleep(COMMAND_INTERVAL).await;
                    }
                });
                join_all(polls).await;
            }
        }
    }

    /// Ends the hold of the faults whose processes this fault is about to kill, and waits until
    /// they have been rechecked. Returns their ids.
    pub(super) async fn take_over_processes(&self, id: u64) -> Vec<u64> {
        let outer = self.run.active_faults().take_killable_faults(id);
        for &other in &outer {
            self.targets.annotate(other, "ended_by", id.into());
            let mut records = self.run.records();
            let record = records.get_mut(other);
            record.takeover = Takeover::Requested;
            record.hold_is_over.send_replace(true);
        }
        self.wait_for_faults(&outer, |record| record.takeover == Takeover::Rechecked)
            .await;
        outer
    }

    /// Lets the faults of [`Nemesis::take_over_processes`] heal, and waits until they have: their
    /// healing must not race with the restart.
    pub(super) async fn finish_takeover(&self, outer: &[u64]) {
        for &other in outer {
            self.run.records().get_mut(other).takeover = Takeover::Killed;
            self.run.ended.notify_waiters();
        }
        self.wait_for_faults(outer, |record| record.takeover == Takeover::None)
            .await;
    }

    /// Keeps a rechecked fault in place until the kill that ends it, if any, has landed.
    pub(super) async fn wait_for_takeover(&self, id: u64) {
        if self.run.records().get_mut(id).takeover == Takeover::Requested {
            self.run.records().get_mut(id).takeover = Takeover::Rechecked;
            self.run.ended.notify_waiters();
            self.wait_for_faults(&[id], |record| record.takeover == Takeover::Killed)
                .await;
        }
    }

    pub(super) async fn wait_for_faults(
        &self,
        ids: &[u64],
        is_ready: impl Fn(&FaultRecord) -> bool,
    ) {
        loop {
            let changed = self.run.ended.notified();
            if ids
                .iter()
                .all(|&id| is_ready(self.run.records().get_mut(id)))
            {
                return;
            }
            changed.await;
        }
    }
}

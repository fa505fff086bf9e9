//! Tracks the changes made to the cluster so that they can be undone.
//!
//! Each change is recorded before it is requested, so [`ClusterChanges::heal_all`] knows what may be in
//! effect even after an error, a cancelled run or a lost response. It touches nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::actions::{ActionCall, ActionReport, Stage};
use cluster::{
    Applied, ClockEvidence, Error, FreezeEvidence, KillEvidence, LinkMatrix, LinkPolicy,
    MachineClock, ProcessState, RefusalKind, ThawEvidence, service_and_program,
};
use tokio::time::{Instant, sleep};

use crate::access::ClusterAccess;

pub(crate) const SIGKILL: i32 = 9;
pub(crate) const SIGTERM: i32 = 15;

/// The interval between checks whether a signalled process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A change to the cluster that could not be undone.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Unhealed {
    /// The remaining change: `links are not restored`, `db on n1 is paused`.
    pub what: String,
    /// Why it could not be undone.
    pub reason: String,
}

type Link = (String, String);

/// The changes to the cluster that may currently be in effect.
pub(crate) struct ClusterChanges {
    pub(crate) access: Arc<dyn ClusterAccess>,
    links: tokio::sync::Mutex<AppliedLinks>,
    processes: Mutex<BTreeMap<(String, String), Undo>>,
    /// The nodes whose host clocks may be skewed.
    skewed_hosts: Mutex<BTreeSet<String>>,
    /// The call that heals each action, by fault and node.
    actions: Mutex<BTreeMap<(u64, String), ActionCall>>,
    nonces: AtomicU64,
}

#[derive(Default)]
struct AppliedLinks {
    by_fault: BTreeMap<u64, BTreeMap<Link, LinkPolicy>>,
    /// The number of link matrices applied so far.
    generation: u64,
    /// Whether any link of the cluster may be impaired.
    touched: bool,
}

/// The operation that undoes a fault's change to a process.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Undo {
    Thaw,
    Unskew,
    /// Restart a process that has exited.
    Restart,
    /// Kill and restart a process that was signalled, but whose exit was not observed.
    EndAndRestart,
}

/// The combined effect of all link faults on one port at one moment.
#[derive(Debug, Clone)]
pub(crate) struct LinkSnapshot {
    pub(crate) matrix: LinkMatrix,
    /// The port that the matrix applies to; `None` for all ports that no fault names.
    pub(crate) port: Option<u16>,
    pub(crate) generation: u64,
}

impl ClusterChanges {
    pub(crate) fn new(access: Arc<dyn ClusterAccess>, first_nonce: u64) -> ClusterChanges {
        ClusterChanges {
            access,
            links: tokio::sync::Mutex::default(),
            processes: Mutex::default(),
            skewed_hosts: Mutex::default(),
            actions: Mutex::default(),
            nonces: AtomicU64::new(first_nonce),
        }
    }

    /// A probe nonce that is unique within this run.
    pub(crate) fn next_nonce(&self) -> u64 {
        self.nonces.fetch_add(1, Ordering::Relaxed)
    }

    /// Applies a fault's link policies atomically, merged with those of all other faults.
    pub(crate) async fn set_links(
        &self,
        fault: u64,
        policies: BTreeMap<Link, LinkPolicy>,
    ) -> Result<Applied, Error> {
        let mut links = self.links.lock().await;
        links.by_fault.insert(fault, policies);
        self.apply_links(&mut links).await
    }

    /// Removes a fault's link policies; `None` if it had none.
    pub(crate) async fn clear_links(&self, fault: u64) -> Result<Option<Applied>, Error> {
        let mut links = self.links.lock().await;
        let Some(policies) = links.by_fault.remove(&fault) else {
            return Ok(None);
        };
        let applied = self.apply_links(&mut links).await;
        if applied.is_err() {
            links.by_fault.insert(fault, policies);
        }
        applied.map(Some)
    }

    async fn apply_links(&self, links: &mut AppliedLinks) -> Result<Applied, Error> {
        let matrix = merge_link_policies(&self.access.nodes(), links.by_fault.values())?;
        links.generation += 1;
        links.touched = true;
        let applied = self.access.apply(&matrix).await?;
        links.touched = !links.by_fault.is_empty();
        Ok(applied)
    }

    /// The current policy of every link for one port.
    pub(crate) async fn snapshot_link_policies(
        &self,
        port: Option<u16>,
    ) -> Result<LinkSnapshot, Error> {
        let links = self.links.lock().await;
        let matrix = merge_link_policies(&self.access.nodes(), links.by_fault.values())?;
        Ok(LinkSnapshot {
            matrix: matrix.on_port(port),
            port,
            generation: links.generation,
        })
    }

    /// Runs one stage of an action on a node, and tracks whether the action remains to be healed.
    pub(crate) async fn run_action_stage(
        &self,
        node: &str,
        call: ActionCall,
    ) -> Result<ActionReport, Error> {
        let key = (call.fault, node.to_owned());
        if matches!(call.stage, Stage::Arm | Stage::Install) {
            let heal = ActionCall {
                stage: Stage::Heal,
                ..call.clone()
            };
            lock_ignoring_poison(&self.actions).insert(key.clone(), heal);
        }
        let report = self.access.act(node, &call).await?;
        if call.stage == Stage::Heal {
            lock_ignoring_poison(&self.actions).remove(&key);
        }
        Ok(report)
    }

    pub(crate) async fn pause_process(
        &self,
        node: &str,
        process: &str,
    ) -> Result<FreezeEvidence, Error> {
        self.record_undo(node, process, Undo::Thaw);
        let frozen = self.access.freeze(node, process).await;
        if frozen.as_ref().err().is_some_and(is_not_running) {
            self.clear_undo(node, process);
        }
        frozen
    }

    /// Resumes a process; `None` if it is no longer running.
    pub(crate) async fn resume_process(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ThawEvidence>, Error> {
        let thawed = none_if_not_running(self.access.thaw(node, process).await)?;
        self.clear_undo_unless_killed(node, process);
        Ok(thawed)
    }

    pub(crate) async fn skew_clock(
        &self,
        node: &str,
        process: &str,
        offset_ns: i64,
    ) -> Result<ClockEvidence, Error> {
        self.record_undo(node, process, Undo::Unskew);
        let moved = self.access.skew(node, process, offset_ns).await;
        if moved.as_ref().err().is_some_and(is_not_running) {
            self.clear_undo(node, process);
        }
        moved
    }

    /// Restores the wall clock of a process; `None` if it is no longer running.
    pub(crate) async fn restore_clock(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ClockEvidence>, Error> {
        let moved = none_if_not_running(self.access.unskew(node, process).await)?;
        self.clear_undo_unless_killed(node, process);
        Ok(moved)
    }

    /// Sets the offset and drift of a node's host clock.
    pub(crate) async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        lock_ignoring_poison(&self.skewed_hosts).insert(node.to_owned());
        let access = &self.access;
        access.set_machine_clock(node, ahead_ns, fast_ppm).await
    }

    pub(crate) async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        let healed = self.access.heal_machine_clock(node).await?;
        lock_ignoring_poison(&self.skewed_hosts).remove(node);
        Ok(healed)
    }

    /// Signals a process and waits for it to exit, killing it after `grace`. The evidence names the
    /// signal that terminated it.
    pub(crate) async fn terminate(
        &self,
        node: &str,
        process: &str,
        signal: i32,
        grace: Duration,
        restart: bool,
    ) -> Result<KillEvidence, Error> {
        if restart {
            self.record_undo(node, process, Undo::EndAndRestart);
        }
        let ended = self.signal_and_wait(node, process, signal, grace).await;
        match &ended {
            Ok(ended) if restart && ended.gone => self.record_undo(node, process, Undo::Restart),
            Err(error) if is_not_running(error) => self.clear_undo(node, process),
            _ => {}
        }
        ended
    }

    async fn signal_and_wait(
        &self,
        node: &str,
        process: &str,
        signal: i32,
        grace: Duration,
    ) -> Result<KillEvidence, Error> {
        let mut ended = self.access.kill(node, process, signal).await?;
        let deadline = Instant::now() + grace;
        while !ended.gone && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            let live_processes = self.live_processes(node, process).await?;
            ended.gone = !any_still_alive(&ended.processes, &live_processes);
        }
        if ended.gone || signal == SIGKILL {
            return Ok(ended);
        }
        match none_if_not_running(self.access.kill(node, process, SIGKILL).await)? {
            // It exited just before SIGKILL.
            None => ended.gone = true,
            Some(killed) => (ended.gone, ended.signal) = (killed.gone, killed.signal),
        }
        Ok(ended)
    }

    /// Restarts a terminated process; `false` if it is already running.
    pub(crate) async fn restart(&self, node: &str, process: &str) -> Result<bool, Error> {
        let mut running = self.live_processes(node, process).await?;
        let key = (node.to_owned(), process.to_owned());
        let ending = self.pending_undos().get(&key) == Some(&Undo::EndAndRestart);
        if ending && !running.is_empty() {
            // Otherwise it would exit later and stay down.
            none_if_not_running(self.access.kill(node, process, SIGKILL).await)?;
            running = self.live_processes(node, process).await?;
        }
        if running.is_empty() {
            let (service, part) = service_and_program(process);
            if part.is_some() {
                none_if_not_running(self.access.kill(node, service, SIGKILL).await)?;
            }
            self.access.restart(node, service).await?;
        }
        self.clear_undo(node, process);
        Ok(running.is_empty())
    }

    /// The clocks of a process; `None` if it was never started.
    pub(crate) async fn read_process_clocks(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ClockEvidence>, Error> {
        none_if_not_running(self.access.clocks(node, process).await)
    }

    /// The live processes of a service; empty if it was never started.
    pub(crate) async fn live_processes(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Vec<ProcessState>, Error> {
        none_if_not_running(self.access.processes(node, process).await)
            .map(Option::unwrap_or_default)
    }

    /// Undoes every change that may still be in effect. It is idempotent and can be called at any
    /// time. `on_refusal` receives each fault whose own `heal` command fails.
    pub(crate) async fn heal_all(&self, on_refusal: impl Fn(u64, String)) -> Vec<Unhealed> {
        let mut unhealed = Vec::new();
        let mut report = |what: String, error: Error| {
            let reason = error.to_string();
            unhealed.push(Unhealed { what, reason });
        };
        let mut links = self.links.lock().await;
        let faults = std::mem::take(&mut links.by_fault);
        if links.touched
            && let Err(error) = self.apply_links(&mut links).await
        {
            links.by_fault = faults;
            report("links are not restored".to_owned(), error);
        }
        drop(links);
        let skewed_hosts = lock_ignoring_poison(&self.skewed_hosts).clone();
        for node in skewed_hosts {
            if let Err(error) = self.heal_machine_clock(&node).await {
                report(format!("the host clock of {node} is skewed"), error);
            }
        }
        let actions = lock_ignoring_poison(&self.actions).clone();
        for ((fault, node), heal) in actions {
            let is_script = matches!(heal.action, cluster::actions::Action::Script(_));
            match self.run_action_stage(&node, heal).await {
                Ok(_) => {}
                Err(error) if is_script && error.refusal().is_some() => {
                    on_refusal(fault, error.to_string());
                }
                Err(error) => report(format!("fault {fault} remains on {node}"), error),
            }
        }
        let pending = self.pending_undos().clone();
        for ((node, process), undo) in pending {
            let (done, state) = match undo {
                Undo::Thaw => (
                    self.resume_process(&node, &process).await.map(drop),
                    "paused",
                ),
                Undo::Unskew => (
                    self.restore_clock(&node, &process).await.map(drop),
                    "running with a skewed clock",
                ),
                Undo::Restart | Undo::EndAndRestart => {
                    (self.restart(&node, &process).await.map(drop), "down")
                }
            };
            if let Err(error) = done {
                report(format!("{process} on {node} is {state}"), error);
            }
        }
        unhealed
    }

    fn record_undo(&self, node: &str, process: &str, undo: Undo) {
        self.pending_undos()
            .insert((node.to_owned(), process.to_owned()), undo);
    }

    fn clear_undo(&self, node: &str, process: &str) {
        self.pending_undos()
            .remove(&(node.to_owned(), process.to_owned()));
    }

    /// Like `clear_undo`, but keeps the restart of a process that another fault has killed.
    fn clear_undo_unless_killed(&self, node: &str, process: &str) {
        let key = (node.to_owned(), process.to_owned());
        let mut undos = self.pending_undos();
        if matches!(undos.get(&key), Some(Undo::Thaw | Undo::Unskew)) {
            undos.remove(&key);
        }
    }

    fn pending_undos(&self) -> MutexGuard<'_, BTreeMap<(String, String), Undo>> {
        lock_ignoring_poison(&self.processes)
    }
}

fn lock_ignoring_poison<T>(list: &Mutex<T>) -> MutexGuard<'_, T> {
    list.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether any process in `before` is still alive.
pub(crate) fn any_still_alive(before: &[ProcessState], live_processes: &[ProcessState]) -> bool {
    let is = |a: &ProcessState, b: &ProcessState| (a.pid, a.start_time) == (b.pid, b.start_time);
    live_processes
        .iter()
        .any(|new| before.iter().any(|old| is(old, new)))
}

fn none_if_not_running<T>(response: Result<T, Error>) -> Result<Option<T>, Error> {
    match response {
        Err(error) if is_not_running(&error) => Ok(None),
        response => response.map(Some),
    }
}

fn is_not_running(error: &Error) -> bool {
    let kind = error.refusal().map(|refusal| refusal.kind);
    matches!(
        kind,
        Some(RefusalKind::NotRunning | RefusalKind::NoSuchService)
    )
}

/// Combines the policies of all faults into one link matrix.
pub(crate) fn merge_link_policies<'a>(
    nodes: &[String],
    faults: impl IntoIterator<Item = &'a BTreeMap<Link, LinkPolicy>>,
) -> Result<LinkMatrix, Error> {
    let mut matrix = LinkMatrix::clear(nodes);
    for ((from, to), policy) in faults.into_iter().flatten() {
        matrix.add(from, to, *policy)?;
    }
    Ok(matrix)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn four_node_names() -> Vec<String> {
        (1..=4).map(|at| format!("n{at}")).collect()
    }

    fn link_policies(policy: LinkPolicy, pairs: &[(usize, usize)]) -> BTreeMap<Link, LinkPolicy> {
        let names = four_node_names();
        let link = |&(a, b): &(usize, usize)| ((names[a].clone(), names[b].clone()), policy);
        pairs.iter().map(link).collect()
    }

    #[test]
    fn policies_on_the_same_link_add_up() {
        let slow = LinkPolicy {
            delay: Duration::from_millis(20),
            jitter: Duration::from_millis(2),
            ..LinkPolicy::CLEAR
        };
        let lossy = LinkPolicy {
            loss: 0.5,
            ..LinkPolicy::CLEAR
        };
        let faults = [
            link_policies(slow, &[(0, 1)]),
            link_policies(lossy, &[(0, 1), (1, 0)]),
            link_policies(lossy, &[(0, 1)]),
            link_policies(slow, &[(0, 1)]),
        ];
        let merged = merge_link_policies(&four_node_names(), &faults).unwrap();
        let link = merged.get("n1", "n2").unwrap();
        assert_eq!((link.delay, link.jitter), (slow.delay * 2, slow.jitter * 2));
        assert!((link.loss - 0.75).abs() < 1e-9);
        assert!((merged.get("n2", "n1").unwrap().loss - 0.5).abs() < 1e-9);
        assert_eq!(*merged.get("n3", "n4").unwrap(), LinkPolicy::CLEAR);
    }

    proptest! {
        #[test]
        fn a_link_is_blocked_as_long_as_any_fault_blocks_it(
            cuts in proptest::collection::vec(
                proptest::collection::vec((0_usize..4, 0_usize..4), 0..6), 0..5),
        ) {
            let faults: Vec<_> = cuts.iter().map(|cut| link_policies(LinkPolicy::CUT, cut)).collect();
            for from in 0..=faults.len() {
                let merged = merge_link_policies(&four_node_names(), &faults[from..]).unwrap();
                for link in (0..4).flat_map(|a| (0..4).map(move |b| (a, b))) {
                    let expected = cuts[from..].iter().any(|cut| cut.contains(&link));
                    prop_assert_eq!(merged.at(link.0, link.1).drop, expected);
                }
            }
        }
    }
}

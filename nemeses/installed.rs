//! Tracks the changes made to the cluster so that they can be undone.
//!
//! Each change is recorded before it is requested, so [`Installed::heal_all`] knows what may be in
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

/// The signal that no process outlives.
pub(crate) const SIGKILL: i32 = 9;

/// How often it is looked whether a process that was told to end is gone.
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// Something that could not be undone.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Unhealed {
    /// What is left: `links`, `db on n1 is frozen`.
    pub what: String,
    /// Why.
    pub reason: String,
}

type Link = (String, String);

/// Everything that is installed now.
pub(crate) struct Installed {
    pub(crate) access: Arc<dyn ClusterAccess>,
    links: tokio::sync::Mutex<Links>,
    processes: Mutex<BTreeMap<(String, String), Undo>>,
    /// The nodes whose machines may have a wrong clock.
    machines: Mutex<BTreeSet<String>>,
    /// The call that heals each action, by fault and node.
    actions: Mutex<BTreeMap<(u64, String), ActionCall>>,
    nonces: AtomicU64,
}

#[derive(Default)]
struct Links {
    by_fault: BTreeMap<u64, BTreeMap<Link, LinkPolicy>>,
    /// How many matrices were applied.
    generation: u64,
    /// Whether the cluster may have anything but a clear matrix.
    touched: bool,
}

/// How a process gets back to what it was.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Undo {
    Thaw,
    Unskew,
    /// It is gone.
    Restart,
    /// It was told to end, and nobody saw that it did.
    EndAndRestart,
}

/// The combined effect of all link faults on one port at one moment.
#[derive(Debug, Clone)]
pub(crate) struct LinkSnapshot {
    pub(crate) matrix: LinkMatrix,
    /// `None` stands for the ports that no fault lists.
    pub(crate) port: Option<u16>,
    pub(crate) generation: u64,
}

impl Installed {
    pub(crate) fn new(access: Arc<dyn ClusterAccess>, first_nonce: u64) -> Installed {
        Installed {
            access,
            links: tokio::sync::Mutex::default(),
            processes: Mutex::default(),
            machines: Mutex::default(),
            actions: Mutex::default(),
            nonces: AtomicU64::new(first_nonce),
        }
    }

    /// A number for probes that no other probes of this run have.
    pub(crate) fn nonce(&self) -> u64 {
        self.nonces.fetch_add(1, Ordering::Relaxed)
    }

    /// Puts a fault's policies into force, merged with those of all other faults, in one step.
    pub(crate) async fn set_links(
        &self,
        fault: u64,
        policies: BTreeMap<Link, LinkPolicy>,
    ) -> Result<Applied, Error> {
        let mut links = self.links.lock().await;
        links.by_fault.insert(fault, policies);
        self.apply(&mut links).await
    }

    /// Takes a fault's policies out of force; `None` if it had none.
    pub(crate) async fn clear_links(&self, fault: u64) -> Result<Option<Applied>, Error> {
        let mut links = self.links.lock().await;
        let Some(policies) = links.by_fault.remove(&fault) else {
            return Ok(None);
        };
        let applied = self.apply(&mut links).await;
        if applied.is_err() {
            links.by_fault.insert(fault, policies);
        }
        applied.map(Some)
    }

    async fn apply(&self, links: &mut Links) -> Result<Applied, Error> {
        let matrix = merge(&self.access.nodes(), links.by_fault.values())?;
        links.generation += 1;
        links.touched = true;
        let applied = self.access.apply(&matrix).await?;
        links.touched = !links.by_fault.is_empty();
        Ok(applied)
    }

    /// What is in force for a port on all links now.
    pub(crate) async fn merged(&self, port: Option<u16>) -> Result<LinkSnapshot, Error> {
        let links = self.links.lock().await;
        let matrix = merge(&self.access.nodes(), links.by_fault.values())?;
        Ok(LinkSnapshot {
            matrix: matrix.on_port(port),
            port,
            generation: links.generation,
        })
    }

    /// Runs one stage of an action.
    pub(crate) async fn act(&self, node: &str, call: ActionCall) -> Result<ActionReport, Error> {
        let key = (call.fault, node.to_owned());
        if matches!(call.stage, Stage::Arm | Stage::Install) {
            let heal = ActionCall {
                stage: Stage::Heal,
                ..call.clone()
            };
            held(&self.actions).insert(key.clone(), heal);
        }
        let report = self.access.act(node, &call).await?;
        if call.stage == Stage::Heal {
            held(&self.actions).remove(&key);
        }
        Ok(report)
    }

    pub(crate) async fn freeze(&self, node: &str, process: &str) -> Result<FreezeEvidence, Error> {
        self.owe(node, process, Undo::Thaw);
        let frozen = self.access.freeze(node, process).await;
        if frozen.as_ref().err().is_some_and(is_absent) {
            self.settle(node, process);
        }
        frozen
    }

    /// Thaws a process; `None` if there is nothing left that could be thawed.
    pub(crate) async fn thaw(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ThawEvidence>, Error> {
        let thawed = match self.access.thaw(node, process).await {
            Err(error) if is_absent(&error) => None,
            answer => Some(answer?),
        };
        self.settle(node, process);
        Ok(thawed)
    }

    /// Moves the clocks of a process.
    pub(crate) async fn skew(
        &self,
        node: &str,
        process: &str,
        offset_ns: i64,
    ) -> Result<ClockEvidence, Error> {
        self.owe(node, process, Undo::Unskew);
        let moved = self.access.skew(node, process, offset_ns).await;
        if moved.as_ref().err().is_some_and(is_absent) {
            self.settle(node, process);
        }
        moved
    }

    /// Gives a process its true clock back; `None` if there is nothing left that could have
    /// another.
    pub(crate) async fn unskew(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ClockEvidence>, Error> {
        let moved = match self.access.unskew(node, process).await {
            Err(error) if is_absent(&error) => None,
            answer => Some(answer?),
        };
        self.settle(node, process);
        Ok(moved)
    }

    /// Makes the clock of a node's machine wrong.
    pub(crate) async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        held(&self.machines).insert(node.to_owned());
        let access = &self.access;
        access.set_machine_clock(node, ahead_ns, fast_ppm).await
    }

    /// Puts the clock of a node's machine right.
    pub(crate) async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        let healed = self.access.heal_machine_clock(node).await?;
        held(&self.machines).remove(node);
        Ok(healed)
    }

    /// Ends a process with a signal and waits until it is gone. If it is still there after `grace`
    /// it is killed; the evidence names the signal that ended it.
    pub(crate) async fn end(
        &self,
        node: &str,
        process: &str,
        signal: i32,
        grace: Duration,
        restart: bool,
    ) -> Result<KillEvidence, Error> {
        if restart {
            self.owe(node, process, Undo::EndAndRestart);
        }
        let ended = self.end_within(node, process, signal, grace).await;
        match &ended {
            Ok(ended) if restart && ended.gone => self.owe(node, process, Undo::Restart),
            Err(error) if is_absent(error) => self.settle(node, process),
            _ => {}
        }
        ended
    }

    async fn end_within(
        &self,
        node: &str,
        process: &str,
        signal: i32,
        grace: Duration,
    ) -> Result<KillEvidence, Error> {
        let mut ended = self.access.kill(node, process, signal).await?;
        let deadline = Instant::now() + grace;
        while !ended.gone && Instant::now() < deadline {
            sleep(LOOK_AGAIN).await;
            let living = self.living(node, process).await?;
            ended.gone = !any_is_left(&ended.processes, &living);
        }
        if ended.gone || signal == SIGKILL {
            return Ok(ended);
        }
        match self.access.kill(node, process, SIGKILL).await {
            // It went at the last moment.
            Err(error) if is_absent(&error) => ended.gone = true,
            killed => {
                let killed = killed?;
                (ended.gone, ended.signal) = (killed.gone, killed.signal);
            }
        }
        Ok(ended)
    }

    /// Starts a process again that was ended; `false` if it is running already.
    pub(crate) async fn restart(&self, node: &str, process: &str) -> Result<bool, Error> {
        let mut running = self.living(node, process).await?;
        let key = (node.to_owned(), process.to_owned());
        let ending = self.owed().get(&key) == Some(&Undo::EndAndRestart);
        if ending && !running.is_empty() {
            // It would end after this, and stay down.
            match self.access.kill(node, process, SIGKILL).await {
                Err(error) if !is_absent(&error) => return Err(error),
                _ => {}
            }
            running = self.living(node, process).await?;
        }
        if running.is_empty() {
            let (service, part) = service_and_program(process);
            if part.is_some() {
                match self.access.kill(node, service, SIGKILL).await {
                    Err(error) if !is_absent(&error) => return Err(error),
                    _ => {}
                }
            }
            self.access.restart(node, service).await?;
        }
        self.settle(node, process);
        Ok(running.is_empty())
    }

    /// The clocks of a process; `None` if it was never started.
    pub(crate) async fn clocks(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Option<ClockEvidence>, Error> {
        match self.access.clocks(node, process).await {
            Err(error) if is_absent(&error) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// The living processes of a service; none if it was never started.
    pub(crate) async fn living(
        &self,
        node: &str,
        process: &str,
    ) -> Result<Vec<ProcessState>, Error> {
        match self.access.processes(node, process).await {
            Err(error) if is_absent(&error) => Ok(Vec::new()),
            answer => answer,
        }
    }

    /// Undoes everything that may still be there. Can be called at any time and any number of
    /// times; where nothing is left it does nothing. `on_refusal` gets each fault whose own `heal`
    /// command fails.
    pub(crate) async fn heal_all(&self, on_refusal: impl Fn(u64, String)) -> Vec<Unhealed> {
        let mut unhealed = Vec::new();
        let mut links = self.links.lock().await;
        let faults = std::mem::take(&mut links.by_fault);
        if links.touched
            && let Err(error) = self.apply(&mut links).await
        {
            links.by_fault = faults;
            unhealed.push(Unhealed {
                what: "links are not restored".to_owned(),
                reason: error.to_string(),
            });
        }
        drop(links);
        let machines = held(&self.machines).clone();
        for node in machines {
            if let Err(error) = self.heal_machine_clock(&node).await {
                unhealed.push(Unhealed {
                    what: format!("the host clock of {node} is skewed"),
                    reason: error.to_string(),
                });
            }
        }
        let actions = held(&self.actions).clone();
        for ((fault, node), heal) in actions {
            let is_script = matches!(heal.action, cluster::actions::Action::Script(_));
            match self.act(&node, heal).await {
                Ok(_) => {}
                Err(error) if is_script && error.refusal().is_some() => {
                    on_refusal(fault, error.to_string());
                }
                Err(error) => unhealed.push(Unhealed {
                    what: format!("fault {fault} remains on {node}"),
                    reason: error.to_string(),
                }),
            }
        }
        let owed = self.owed().clone();
        for ((node, process), undo) in owed {
            let (done, state) = match undo {
                Undo::Thaw => (self.thaw(&node, &process).await.map(drop), "paused"),
                Undo::Unskew => (
                    self.unskew(&node, &process).await.map(drop),
                    "running with a skewed clock",
                ),
                Undo::Restart | Undo::EndAndRestart => {
                    (self.restart(&node, &process).await.map(drop), "down")
                }
            };
            if let Err(error) = done {
                let what = format!("{process} on {node} is {state}");
                unhealed.push(Unhealed {
                    what,
                    reason: error.to_string(),
                });
            }
        }
        unhealed
    }

    fn owe(&self, node: &str, process: &str, undo: Undo) {
        self.owed()
            .insert((node.to_owned(), process.to_owned()), undo);
    }

    fn settle(&self, node: &str, process: &str) {
        self.owed().remove(&(node.to_owned(), process.to_owned()));
    }

    fn owed(&self) -> MutexGuard<'_, BTreeMap<(String, String), Undo>> {
        held(&self.processes)
    }
}

fn held<T>(list: &Mutex<T>) -> MutexGuard<'_, T> {
    list.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether one of some processes is among those that live.
pub(crate) fn any_is_left(before: &[ProcessState], living: &[ProcessState]) -> bool {
    let is = |a: &ProcessState, b: &ProcessState| (a.pid, a.start_time) == (b.pid, b.start_time);
    living
        .iter()
        .any(|new| before.iter().any(|old| is(old, new)))
}

/// Whether a refusal says that there is no process to act on.
fn is_absent(error: &Error) -> bool {
    let kind = error.refusal().map(|refusal| refusal.kind);
    matches!(
        kind,
        Some(RefusalKind::NotRunning | RefusalKind::NoSuchService)
    )
}

/// One matrix that does what all faults do together.
pub(crate) fn merge<'a>(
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

    fn nodes() -> Vec<String> {
        (1..=4).map(|at| format!("n{at}")).collect()
    }

    fn fault(policy: LinkPolicy, pairs: &[(usize, usize)]) -> BTreeMap<Link, LinkPolicy> {
        let names = nodes();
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
            fault(slow, &[(0, 1)]),
            fault(lossy, &[(0, 1), (1, 0)]),
            fault(lossy, &[(0, 1)]),
            fault(slow, &[(0, 1)]),
        ];
        let merged = merge(&nodes(), &faults).unwrap();
        let link = merged.get("n1", "n2").unwrap();
        assert_eq!((link.delay, link.jitter), (slow.delay * 2, slow.jitter * 2));
        assert!((link.loss - 0.75).abs() < 1e-9);
        assert!((merged.get("n2", "n1").unwrap().loss - 0.5).abs() < 1e-9);
        assert_eq!(*merged.get("n3", "n4").unwrap(), LinkPolicy::CLEAR);
    }

    proptest! {
        #[test]
        fn a_link_is_cut_as_long_as_any_fault_cuts_it(
            cuts in proptest::collection::vec(
                proptest::collection::vec((0_usize..4, 0_usize..4), 0..6), 0..5),
        ) {
            let faults: Vec<_> = cuts.iter().map(|cut| fault(LinkPolicy::CUT, cut)).collect();
            for from in 0..=faults.len() {
                let merged = merge(&nodes(), &faults[from..]).unwrap();
                for link in (0..4).flat_map(|a| (0..4).map(move |b| (a, b))) {
                    let expected = cuts[from..].iter().any(|cut| cut.contains(&link));
                    prop_assert_eq!(merged.at(link.0, link.1).drop, expected);
                }
            }
        }
    }
}

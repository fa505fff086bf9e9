//! An in-memory cluster that can be configured to fail or to misreport success.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use cluster::actions::{ActionCall, ActionReport};
use cluster::{
    Applied, ClockEvidence, Error, FreezeEvidence, FreezeMethod, KillEvidence, LinkMatrix,
    LinkPolicy, MachineClock, ProbeArrival, ProbeBurst, ProcessClock, ProcessState, Refusal,
    RefusalKind, ThawEvidence,
};
use serde_json::Value;
use tokio::time::Instant;

use nemeses::{ClusterAccess, DropCounts, Targets};

/// The pid and `/proc` state letter of a node's service; `None` if it is dead.
type Service = Option<(i32, char)>;

/// The defects that the fake cluster simulates.
#[derive(Default, Clone)]
pub struct Misbehavior {
    /// Links that deliver packets regardless of the matrix.
    pub leaks: BTreeSet<(usize, usize)>,
    /// No packet arrives anywhere.
    pub drops_everything: bool,
    /// The matrix cannot be applied.
    pub apply_fails: bool,
    /// Frozen processes keep running.
    pub freeze_ignored: bool,
    /// Links ignore the configured latency.
    pub no_delay: bool,
    /// Links treat every probe as if it came from this port.
    pub sees_port: Option<u16>,
    /// The matrix is accepted and has no effect.
    pub ignores_matrix: bool,
    /// The first link matrix stays in effect, and later ones are ignored.
    pub matrix_stays: bool,
    /// Thawing is refused.
    pub thaw_fails: bool,
    /// Skewed clocks are this far behind the requested offset.
    pub clock_error_ns: i64,
    /// Skewed clocks are not restored.
    pub clock_stays: bool,
    /// Host clocks ignore the requested drift.
    pub drift_ignored: bool,
    /// Killed processes keep running.
    pub kill_ignored: bool,
    /// Processes ignore every signal except SIGKILL.
    pub term_ignored: bool,
}

#[derive(Default)]
struct State {
    calls: Vec<String>,
    matrices: Vec<LinkMatrix>,
    dropped: BTreeMap<(usize, usize), u64>,
    /// Probes by receiver and nonce, including those still in flight.
    received: BTreeMap<(usize, u64), Vec<ProbeArrival>>,
    probe_polls: usize,
    services: BTreeMap<String, Service>,
    /// The offset of each skewed process clock, by node.
    clocks: BTreeMap<String, i64>,
    /// The offset, drift and start time of each skewed host clock, by node.
    machines: BTreeMap<String, (i64, i64, Instant)>,
    /// The further fields of each fault's events.
    annotations: BTreeMap<u64, BTreeMap<String, Value>>,
    next_pid: i32,
    misbehavior: Misbehavior,
}

/// An in-memory cluster, with its leader and lock holder.
pub struct FakeCluster {
    names: Vec<String>,
    began: Instant,
    state: Mutex<State>,
    leader: Mutex<Option<String>>,
    holder: Mutex<Option<String>>,
}

impl FakeCluster {
    /// Creates servers `n1..` and clients `c1..`, each with one process `db`; `n1` is the leader.
    pub fn new(servers: usize, clients: usize) -> Arc<FakeCluster> {
        let mut names: Vec<String> = (1..=servers).map(|at| format!("n{at}")).collect();
        names.extend((1..=clients).map(|at| format!("c{at}")));
        let mut state = State {
            next_pid: 100,
            ..State::default()
        };
        for name in &names {
            state.next_pid += 1;
            state
                .services
                .insert(name.clone(), Some((state.next_pid, 'S')));
        }
        Arc::new(FakeCluster {
            names,
            began: Instant::now(),
            state: Mutex::new(state),
            leader: Mutex::new(Some("n1".to_owned())),
            holder: Mutex::new(None),
        })
    }

    pub fn set_misbehavior(&self, change: impl FnOnce(&mut Misbehavior)) {
        change(&mut self.state.lock().unwrap().misbehavior);
    }

    pub fn set_leader(&self, leader: Option<&str>) {
        *self.leader.lock().unwrap() = leader.map(str::to_owned);
    }

    pub fn set_holder(&self, holder: Option<&str>) {
        *self.holder.lock().unwrap() = holder.map(str::to_owned);
    }

    /// The changes requested from the cluster so far, in order.
    pub fn calls(&self) -> Vec<String> {
        self.state.lock().unwrap().calls.clone()
    }

    /// The fields that a fault has added to its events so far.
    pub fn annotations(&self, fault: u64) -> BTreeMap<String, Value> {
        let all = &self.state.lock().unwrap().annotations;
        all.get(&fault).cloned().unwrap_or_default()
    }

    /// How often an agent was asked for its number of received probes.
    pub fn probe_polls(&self) -> usize {
        self.state.lock().unwrap().probe_polls
    }

    /// The cut links of every matrix that was applied, in order.
    pub fn blocked_link_history(&self) -> Vec<Vec<String>> {
        let matrices = &self.state.lock().unwrap().matrices;
        matrices.iter().map(|m| self.cut_links(m)).collect()
    }

    /// The `/proc` state letter of a node's process; `None` if it is dead.
    pub fn process_state(&self, node: &str) -> Option<char> {
        self.state.lock().unwrap().services[node].map(|(_, state)| state)
    }

    /// The offset of a node's process clock; `None` if it is not skewed.
    pub fn clock_offset(&self, node: &str) -> Option<i64> {
        self.state.lock().unwrap().clocks.get(node).copied()
    }

    /// The offset of a node's host clock; `None` if it is not skewed.
    pub fn host_clock_offset(&self, node: &str) -> Option<i64> {
        let state = self.state.lock().unwrap();
        let &(ahead_ns, fast_ppm, since) = state.machines.get(node)?;
        Some(ahead_ns + since.elapsed().as_micros() as i64 * fast_ppm / 1000)
    }

    fn cut_links(&self, matrix: &LinkMatrix) -> Vec<String> {
        let mut cut = Vec::new();
        for (a, from) in self.names.iter().enumerate() {
            for (b, to) in self.names.iter().enumerate() {
                if matrix.at(a, b).drop {
                    cut.push(format!("{from}>{to}"));
                }
            }
        }
        cut
    }

    fn index_of(&self, name: &str) -> usize {
        self.names.iter().position(|known| known == name).unwrap()
    }
}

fn single_process_state_list((pid, state): (i32, char)) -> Vec<ProcessState> {
    vec![ProcessState {
        pid,
        state,
        start_time: pid as u64 * 10,
        command: "db".to_owned(),
    }]
}

fn refusal_error(node: &str, kind: RefusalKind, message: &str) -> Error {
    let refusal = Refusal {
        kind,
        message: message.to_owned(),
    };
    Error::Refused {
        peer: node.to_owned(),
        refusal,
    }
}

fn not_running_error(node: &str) -> Error {
    refusal_error(node, RefusalKind::NotRunning, "db has no living process")
}

#[async_trait]
impl ClusterAccess for FakeCluster {
    fn nodes(&self) -> Vec<String> {
        self.names.clone()
    }

    async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        let mut state = self.state.lock().unwrap();
        if state.misbehavior.apply_fails {
            return Err(Error::Closed("sandbox".to_owned()));
        }
        state
            .calls
            .push(format!("apply {}", self.cut_links(matrix).join(" ")));
        state.matrices.push(matrix.clone());
        Ok(Applied {
            at_ns: 0,
            first_ns: 0,
            generation: state.matrices.len() as u64,
        })
    }

    async fn drops(&self) -> Result<DropCounts, Error> {
        let state = self.state.lock().unwrap();
        Ok(DropCounts::new(self.names.len(), |from, to| {
            state.dropped.get(&(from, to)).copied().unwrap_or_default()
        }))
    }

    async fn send_probes(&self, from: &str, to: &str, nonce: u64, count: u32) -> Result<(), Error> {
        let burst = ProbeBurst {
            nonce,
            count,
            ..ProbeBurst::default()
        };
        self.send_burst(from, to, burst).await
    }

    async fn send_burst(&self, from: &str, to: &str, burst: ProbeBurst) -> Result<(), Error> {
        let mut state = self.state.lock().unwrap();
        let (link, misbehavior) = (
            (self.index_of(from), self.index_of(to)),
            state.misbehavior.clone(),
        );
        let matrix = if misbehavior.matrix_stays {
            state.matrices.first()
        } else {
            state.matrices.last()
        };
        let port = misbehavior.sees_port.or(burst.source_port);
        let policy = matrix
            .filter(|_| !misbehavior.ignores_matrix)
            .map_or(LinkPolicy::CLEAR, |m| *m.on_port(port).at(link.0, link.1));
        let mut sent = self.began.elapsed() + policy.delay * u32::from(!misbehavior.no_delay);
        for sequence in 0..burst.count {
            let among_first = |share: f64| f64::from(sequence) < f64::from(burst.count) * share;
            let lost = policy.drop || among_first(policy.loss);
            *state.dropped.entry(link).or_default() += u64::from(lost);
            if misbehavior.drops_everything || (lost && !misbehavior.leaks.contains(&link)) {
                continue;
            }
            if let Some(rate) = policy.bits_per_second {
                sent += Duration::from_nanos((u64::from(burst.bytes) + 42) * 8_000_000_000 / rate);
            }
            let due = sent + policy.reorder_delay * u32::from(among_first(policy.reorder));
            let at_ns = due.as_nanos() as u64;
            let copies = 1 + usize::from(among_first(policy.duplicate));
            let arrivals = state.received.entry((link.1, burst.nonce)).or_default();
            arrivals.extend(vec![ProbeArrival { sequence, at_ns }; copies]);
        }
        Ok(())
    }

    async fn probes_received(&self, at: &str, nonce: u64) -> Result<u64, Error> {
        self.state.lock().unwrap().probe_polls += 1;
        Ok(self.probe_arrivals(at, nonce).await?.len() as u64)
    }

    async fn probe_arrivals(&self, at: &str, nonce: u64) -> Result<Vec<ProbeArrival>, Error> {
        let state = self.state.lock().unwrap();
        let sent = state.received.get(&(self.index_of(at), nonce));
        let mut arrivals = sent.cloned().unwrap_or_default();
        arrivals.retain(|probe| Duration::from_nanos(probe.at_ns) <= self.began.elapsed());
        arrivals.sort_by_key(|probe| probe.at_ns);
        Ok(arrivals)
    }

    async fn freeze(&self, node: &str, _process: &str) -> Result<FreezeEvidence, Error> {
        let mut state = self.state.lock().unwrap();
        state.calls.push(format!("freeze {node}"));
        let misbehavior = state.misbehavior.freeze_ignored;
        let service = state.services.get_mut(node).unwrap();
        let (pid, letter) = service.as_mut().ok_or_else(|| not_running_error(node))?;
        if !misbehavior {
            *letter = 'T';
        }
        Ok(FreezeEvidence {
            method: FreezeMethod::Sigstop,
            asked_ns: 0,
            at_ns: 0,
            processes: single_process_state_list((*pid, 'T')),
        })
    }

    async fn thaw(&self, node: &str, _process: &str) -> Result<ThawEvidence, Error> {
        let mut state = self.state.lock().unwrap();
        state.calls.push(format!("thaw {node}"));
        if state.misbehavior.thaw_fails {
            return Err(Error::Closed(node.to_owned()));
        }
        let service = state.services.get_mut(node).unwrap();
        let (pid, letter) = service.as_mut().ok_or_else(|| not_running_error(node))?;
        *letter = 'S';
        let processes = single_process_state_list((*pid, 'S'));
        Ok(ThawEvidence {
            method: FreezeMethod::Sigstop,
            asked_ns: 0,
            at_ns: 0,
            processes,
        })
    }

    async fn skew(
        &self,
        node: &str,
        process: &str,
        offset_ns: i64,
    ) -> Result<ClockEvidence, Error> {
        {
            let mut state = self.state.lock().unwrap();
            state.calls.push(format!("skew {node} {offset_ns}"));
            let error_ns = state.misbehavior.clock_error_ns;
            state.services[node].ok_or_else(|| not_running_error(node))?;
            state.clocks.insert(node.to_owned(), offset_ns - error_ns);
        }
        self.clocks(node, process).await
    }

    async fn unskew(&self, node: &str, process: &str) -> Result<ClockEvidence, Error> {
        {
            let mut state = self.state.lock().unwrap();
            state.calls.push(format!("unskew {node}"));
            if !state.misbehavior.clock_stays {
                state.clocks.remove(node);
            }
        }
        self.clocks(node, process).await
    }

    async fn clocks(&self, node: &str, _process: &str) -> Result<ClockEvidence, Error> {
        let state = self.state.lock().unwrap();
        let ahead_ns = state.clocks.get(node).copied();
        let clock = |process| ProcessClock {
            process,
            own: ahead_ns.is_none(),
            ahead_ns,
            within_ns: 500,
            threads: 1,
            held_ns: 0,
        };
        let processes = state.services[node]
            .map(single_process_state_list)
            .unwrap_or_default();
        Ok(ClockEvidence {
            asked_ns: 0,
            at_ns: 0,
            processes: processes.into_iter().map(clock).collect(),
            late: 0,
        })
    }

    async fn set_machine_clock(
        &self,
        node: &str,
        ahead_ns: i64,
        fast_ppm: i64,
    ) -> Result<MachineClock, Error> {
        {
            let mut state = self.state.lock().unwrap();
            let call = format!("set {node} {ahead_ns} {fast_ppm}");
            state.calls.push(call);
            let fast_ppm = if state.misbehavior.drift_ignored {
                0
            } else {
                fast_ppm
            };
            let clock = (
                ahead_ns - state.misbehavior.clock_error_ns,
                fast_ppm,
                Instant::now(),
            );
            state.machines.insert(node.to_owned(), clock);
        }
        self.machine_clock(node).await
    }

    async fn heal_machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        {
            let mut state = self.state.lock().unwrap();
            state.calls.push(format!("right {node}"));
            if !state.misbehavior.clock_stays {
                state.machines.remove(node);
            }
        }
        self.machine_clock(node).await
    }

    async fn machine_clock(&self, node: &str) -> Result<MachineClock, Error> {
        let ahead_ns = self.host_clock_offset(node).unwrap_or(0);
        let state = self.state.lock().unwrap();
        let at_ns = self.began.elapsed().as_nanos() as u64;
        Ok(MachineClock {
            asked_ns: at_ns,
            at_ns,
            ahead_ns,
            within_ns: 500,
            fast_ppm: state.machines.get(node).map_or(0, |clock| clock.1),
        })
    }

    async fn kill(&self, node: &str, _process: &str, signal: i32) -> Result<KillEvidence, Error> {
        let mut state = self.state.lock().unwrap();
        state.calls.push(match signal {
            9 => format!("kill {node}"),
            _ => format!("signal {signal} {node}"),
        });
        let ignored = state.misbehavior.term_ignored && signal != 9;
        let misbehavior = state.misbehavior.kill_ignored || ignored;
        let service = state.services.get_mut(node).unwrap();
        let killed = service.ok_or_else(|| not_running_error(node))?;
        if !misbehavior {
            *service = None;
        }
        let processes = single_process_state_list(killed);
        Ok(KillEvidence {
            signal,
            asked_ns: 0,
            at_ns: 0,
            processes,
            gone: !ignored,
        })
    }

    async fn restart(&self, node: &str, _process: &str) -> Result<(), Error> {
        let mut state = self.state.lock().unwrap();
        state.calls.push(format!("restart {node}"));
        state.next_pid += 1;
        let service = (state.next_pid, 'S');
        state.services.insert(node.to_owned(), Some(service));
        Ok(())
    }

    async fn processes(&self, node: &str, _process: &str) -> Result<Vec<ProcessState>, Error> {
        let state = self.state.lock().unwrap();
        Ok(state.services[node]
            .map(single_process_state_list)
            .unwrap_or_default())
    }

    async fn act(&self, _node: &str, _call: &ActionCall) -> Result<ActionReport, Error> {
        Ok("done".to_owned().into())
    }
}

#[async_trait]
impl Targets for FakeCluster {
    async fn leader(&self) -> Option<String> {
        self.leader.lock().unwrap().clone()
    }

    async fn holder(&self) -> Option<String> {
        self.holder.lock().unwrap().clone()
    }

    async fn is_failover_undecided(&self, _fault: u64) -> bool {
        self.leader.lock().unwrap().is_none()
    }

    fn annotate(&self, fault: u64, field: &str, value: Value) {
        let all = &mut self.state.lock().unwrap().annotations;
        all.entry(fault)
            .or_default()
            .insert(field.to_owned(), value);
    }

    fn processes(&self, _node: &str) -> Vec<String> {
        vec!["db".to_owned()]
    }
}

//! The loop that runs Raft on a node: one thread that owns the log and the state machine.
//!
//! The node processes [`Input`]s sequentially. Inputs that arrive while the disk is busy are
//! batched into one sync. Nothing here blocks on the network ([`crate::peers`]).
//!
//! Two rules make a stalled leader safe. A node proposes requests only while it is leader, to its
//! own log, and never forwards them, so a deposed leader cannot propose them in a later term. And a
//! request is acknowledged only after it is applied, which requires a quorum.

use crate::clock::Clock;
use crate::error::Error;
use crate::faults::Switches;
use crate::handle::{Handle, Input, NodeStatus};
use crate::leases::Leases;
use crate::machine::{Command, Machine, Outcome};
use crate::peers::Outbox;
use crate::pending::{ReadReply, Reads, Refusal, WriteReply, Writes};
use crate::raft::{self, Entry, Position, Raft, Ready, Role, Snapshot};
use crate::storage::{Disk, ENTRIES_KEPT, stage_snapshot};
use std::path::Path;
use std::sync::{Arc, RwLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::{info, warn};

/// The maximum number of pending writes; further writes are refused.
const WRITES_MAX: usize = 20_000;
/// The maximum number of inputs processed per disk write.
const BATCH_MAX: usize = 2_048;
/// The maximum size of the entries in one message to a follower.
const MESSAGE_BYTES: usize = 1 << 20;
/// The maximum size of uncommitted entries; further proposals are refused.
const UNCOMMITTED_BYTES: usize = 64 << 20;

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node's Raft id.
    pub id: u64,
    /// The Raft ids of all nodes.
    pub voters: Vec<u64>,
    /// The Raft tick interval.
    pub tick: Duration,
    /// The shortest time without a leader after which a node campaigns; the longest is twice that.
    pub election_timeout: Duration,
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The timeout for requests that are waiting for a quorum.
    pub request_timeout: Duration,
    /// How many entries are applied between two snapshots.
    pub snapshot_every: u64,
    /// The seeded bugs to enable.
    pub switches: Switches,
}

/// A node: its Raft instance, storage, state machine and pending requests.
pub struct Node {
    raft: Raft,
    disk: Disk,
    machine: Arc<RwLock<Machine>>,
    config: Config,
    outbox: Outbox,
    inputs: mpsc::UnboundedSender<Input>,
    status: watch::Sender<NodeStatus>,
    writes: Writes,
    reads: Reads,
    leases: Leases,
    /// The current term, while this node is leader.
    leading: Option<u64>,
    /// Whether the lease table has been initialized in the current leader term.
    leases_initialized: bool,
    staging: bool,
    /// The last log index acknowledged before its commit, under the seeded bug
    /// `--ack-before-commit`.
    acknowledged_early: u64,
    /// The unreplicated token counter of the seeded bug `--token-from-stale-state`.
    minted: u64,
    /// The unreplicated id counter of the seeded bug `--dup-ids`.
    ids: u64,
}

impl Node {
    /// Opens the data directory and recovers the node's state.
    ///
    /// # Errors
    /// The directory is unusable or its contents are corrupt.
    pub fn open(
        directory: &Path,
        config: Config,
        outbox: Outbox,
        inputs: mpsc::UnboundedSender<Input>,
    ) -> Result<(Node, Handle), Error> {
        let opened = Disk::open(directory, config.switches)?;
        if opened.torn > 0 {
            warn!(bytes = %opened.torn, "truncated a torn log tail");
        }
        let machine = match &opened.snapshot {
            Some(snapshot) => decode_snapshot(snapshot, directory)?,
            None => Machine::default(),
        };
        let applied = opened.disk.snapshot_index();
        let raft = Raft::new(raft_config(&config), opened.log, opened.hard, applied);
        let machine = Arc::new(RwLock::new(machine));
        let (status, status_receiver) = watch::channel(node_status(&raft));
        let handle = Handle::new(inputs.clone(), status_receiver, Arc::clone(&machine));
        // Seeded bug `--wall-clock-leases`: deadlines use a clock that can be stepped.
        let wall = config.switches.wall_clock_leases;
        let clock = if wall {
            Clock::Wall
        } else {
            Clock::monotonic()
        };
        let leases = Leases::new(clock, config.election_timeout);
        let node = Node {
            raft,
            disk: opened.disk,
            machine,
            config,
            outbox,
            inputs,
            status,
            writes: Writes::default(),
            reads: Reads::default(),
            leases,
            leading: None,
            leases_initialized: false,
            staging: false,
            acknowledged_early: 0,
            minted: 0,
            ids: 0,
        };
        Ok((node, handle))
    }

    /// Runs until the disk fails.
    pub async fn run(mut self, mut inputs: mpsc::UnboundedReceiver<Input>) -> Result<(), Error> {
        let mut ticks = interval(self.config.tick);
        // Skip the ticks missed during a pause, so that the node processes queued messages before
        // any timeout fires.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Seeded bug `--wall-clock-pauses`: elapsed time comes from a clock that can go backwards.
        let wall = self.config.switches.wall_clock_pauses;
        let clock = if wall {
            Clock::Wall
        } else {
            Clock::monotonic()
        };
        let mut last_tick = clock.now();
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => {
                    let now = clock.now();
                    self.tick(now - std::mem::replace(&mut last_tick, now));
                }
                Some(input) = inputs.recv() => {
                    self.process_input(input)?;
                    for _ in 1..BATCH_MAX {
                        let Ok(input) = inputs.try_recv() else { break };
                        self.process_input(input)?;
                    }
                }
            }
            self.drive_raft_until_idle()?;
        }
    }

    fn tick(&mut self, pause: Duration) {
        if pause > self.config.heartbeat {
            info!(ms = %pause.as_millis() as u64, "process stalled");
            self.leases.wait();
        }
        self.raft.tick();
        let now = Instant::now();
        self.writes.time_out(now, self.config.request_timeout);
        self.reads.time_out(now, self.config.request_timeout);
        for (session, generation) in self.leases.over() {
            info!(session = %session, generation = %generation, "session timed out");
            if self
                .propose(&Command::Expire {
                    session,
                    generation,
                })
                .is_err()
            {
                self.leases.not_proposed(session);
            }
        }
    }

    fn process_input(&mut self, input: Input) -> Result<(), Error> {
        match input {
            Input::Peer(message) => self.raft.step(*message),
            Input::Unreachable(id) => self.raft.unreachable(id),
            Input::SnapshotSent { to, ok } => self.raft.snapshot_sent(to, ok),
            Input::SnapshotStaged { index, file } => {
                self.staging = false;
                if self.disk.adopt(index, file?)? {
                    self.raft.compact(index.saturating_sub(ENTRIES_KEPT));
                    self.disk
                        .rewrite(self.raft.log(), &self.raft.hard_state())?;
                    info!(index = %index, "took a snapshot");
                }
            }
            Input::Write(command, reply) => self.handle_write(command, reply),
            Input::Read(reply) => self.handle_read(reply),
        }
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.raft.role() == Role::Leader
    }

    fn not_leader_refusal(&self) -> Refusal {
        Refusal::NotLeader(self.raft.leader())
    }

    fn propose(&mut self, command: &Command) -> Result<u64, Refusal> {
        if !self.is_leader() {
            return Err(self.not_leader_refusal());
        }
        let Ok(data) = serde_json::to_vec(command) else {
            return Err(Refusal::Unavailable(
                "the request cannot be written to the log",
            ));
        };
        let proposed = self.raft.propose(data.into());
        proposed.map_err(|_| Refusal::Unavailable("too much uncommitted data"))
    }

    fn handle_write(&mut self, mut command: Command, reply: WriteReply) {
        if self.writes.len() >= WRITES_MAX {
            let _ = reply.send(Err(Refusal::Unavailable("too many pending writes")));
            return;
        }
        if self.config.switches.dup_ids && command == Command::GenerateId && self.is_leader() {
            // Seeded bug: the id counter is not replicated.
            self.ids += 1;
            let _ = reply.send(Ok(Outcome::Id(self.ids)));
            return;
        }
        if self.config.switches.token_from_stale_state
            && let Command::Acquire { minted, .. } = &mut command
        {
            // Seeded bug: the next leader starts from its own counter.
            self.minted += 1;
            *minted = Some(self.minted);
        }
        match self.propose(&command) {
            Err(refusal) => drop(reply.send(Err(refusal))),
            Ok(index) => {
                let is_blind_write = matches!(command, Command::Put { .. } | Command::Add { .. });
                if self.config.switches.ack_before_commit && is_blind_write {
                    // Seeded bug: the entry is acknowledged before it is committed.
                    self.acknowledged_early = index;
                    let _ = reply.send(Ok(Outcome::Written(index)));
                } else {
                    self.writes
                        .add(index, self.raft.term(), Instant::now(), reply);
                }
            }
        }
    }

    fn handle_read(&mut self, reply: ReadReply) {
        if !self.is_leader() {
            let _ = reply.send(Err(self.not_leader_refusal()));
        } else if self.config.switches.stale_reads {
            // Seeded bug: leadership is not confirmed with a quorum.
            let _ = reply.send(Ok(()));
        } else {
            self.reads.add(Instant::now(), reply);
        }
    }

    /// Completes the work that the last inputs caused: requests read indexes, then persists, sends,
    /// applies and responds until Raft is idle.
    fn drive_raft_until_idle(&mut self) -> Result<(), Error> {
        self.reset_on_leadership_change();
        if self.raft.may_read() && self.reads.wants_to_ask() {
            self.reads.asked(self.raft.ask_whether_leading());
        }
        while let Some(ready) = self.raft.ready() {
            self.process_ready(ready)?;
        }
        self.reset_on_leadership_change();
        let applied = self.raft.applied();
        self.reads.serve(applied);
        let status = node_status(&self.raft);
        let old = *self.status.borrow();
        if (old.role, old.term) != (status.role, status.term) {
            info!("is {} in term {}", status.role, status.term);
        }
        self.status
            .send_if_modified(|old| std::mem::replace(old, status) != status);
        self.snapshot_if_due(applied)
    }

    /// Refuses unconfirmed reads and clears the lease table when leadership or the leader's term
    /// changes.
    fn reset_on_leadership_change(&mut self) {
        let leading = self.is_leader().then_some(self.raft.term());
        if leading != self.leading {
            self.reads.refuse(self.not_leader_refusal());
            self.leases.clear();
            self.leases_initialized = false;
            self.leading = leading;
        }
    }

    fn process_ready(&mut self, ready: Ready) -> Result<(), Error> {
        self.outbox.send(ready.messages);
        if let Some(snapshot) = &ready.snapshot {
            let index = snapshot.last.index;
            info!(index = %index, "installing the leader's snapshot");
            let machine = decode_snapshot(snapshot, self.disk.directory())?;
            self.disk.install(snapshot, &self.raft.hard_state())?;
            *self.machine.write().unwrap_or_else(|p| p.into_inner()) = machine;
            self.writes.jumped(index);
        }
        for (round, index) in ready.confirmed {
            self.reads
                .confirm(round, index.max(self.acknowledged_early));
        }
        // Respond to committed writes before waiting for the disk.
        self.apply_committed(ready.committed)?;
        if ready.must_sync {
            self.disk.append(&ready.entries, ready.hard.as_ref())?;
        }
        self.raft.saved();
        self.outbox.send(ready.messages_after);
        for id in ready.snapshots_for {
            match self.disk.read_snapshot()? {
                Some(snapshot) => self.raft.send_snapshot(id, snapshot),
                None => self.raft.snapshot_sent(id, false),
            }
        }
        Ok(())
    }

    fn apply_committed(&mut self, entries: Vec<Entry>) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        let shared = Arc::clone(&self.machine);
        let mut machine = shared
            .write()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
        for entry in entries {
            let outcome = if entry.data.is_empty() {
                machine.skip(entry.index);
                None
            } else {
                let command = parse_command(&entry, self.disk.directory())?;
                let session = command.session(entry.index);
                let extends_ttl = matches!(command, Command::Open { .. } | Command::Renew { .. });
                let outcome = machine.apply(entry.index, command);
                if let Some(id) = session.filter(|_| self.leases_initialized) {
                    match machine.sessions().get(&id) {
                        Some(session) if extends_ttl => self.leases.touch(id, *session),
                        Some(_) => {}
                        None => self.leases.remove(id),
                    }
                }
                Some(outcome)
            };
            if !self.leases_initialized && self.is_leader() && entry.term == self.raft.term() {
                self.leases.begin(machine.sessions().iter());
                self.leases_initialized = true;
            }
            self.writes
                .applied(entry.index, entry.term, outcome.as_ref());
        }
        Ok(())
    }

    /// Writes a snapshot on another thread once `snapshot_every` entries have been applied since
    /// the last one.
    fn snapshot_if_due(&mut self, applied: u64) -> Result<(), Error> {
        if self.staging || applied < self.disk.snapshot_index() + self.config.snapshot_every {
            return Ok(());
        }
        let Some(term) = self.raft.log().term(applied) else {
            return Ok(());
        };
        let machine = self
            .machine
            .read()
            .unwrap_or_else(|p| p.into_inner())
            .clone();
        let index = applied;
        let (directory, sync) = (self.disk.directory().to_owned(), self.disk.sync());
        let inputs = self.inputs.clone();
        let write = move || {
            let file = encode_snapshot(&machine, &directory).and_then(|data| {
                let last = Position { term, index };
                let data = data.into();
                stage_snapshot(&directory, &Snapshot { last, data }, sync)
            });
            let _ = inputs.send(Input::SnapshotStaged { index, file });
        };
        let thread = std::thread::Builder::new().name("snapshot".to_owned());
        thread
            .spawn(write)
            .map_err(Error::start_error_mapper("snapshot thread"))?;
        self.staging = true;
        Ok(())
    }
}

fn raft_config(config: &Config) -> raft::Config {
    let ticks = |time: Duration| (time.as_millis() / config.tick.as_millis().max(1)) as u32;
    raft::Config {
        id: config.id,
        voters: config.voters.clone(),
        election_ticks: ticks(config.election_timeout),
        heartbeat_ticks: ticks(config.heartbeat),
        message_bytes_max: MESSAGE_BYTES,
        uncommitted_bytes_max: UNCOMMITTED_BYTES,
        // Seeded bugs `--no-prevote` and `--no-check-quorum`.
        pre_vote: !config.switches.no_prevote,
        check_quorum: !config.switches.no_check_quorum,
        seed: rand::random(),
    }
}

fn node_status(raft: &Raft) -> NodeStatus {
    NodeStatus {
        role: raft.role(),
        leader: raft.leader(),
        term: raft.term(),
        commit: raft.commit(),
        applied: raft.applied(),
        last_index: raft.log().last().index,
    }
}

fn parse_command(entry: &Entry, directory: &Path) -> Result<Command, Error> {
    serde_json::from_slice(&entry.data).map_err(|e| {
        Error::damaged_file(directory.join("log"), format!("entry {}: {e}", entry.index))
    })
}

fn encode_snapshot(machine: &Machine, directory: &Path) -> Result<Vec<u8>, Error> {
    let path = directory.join("snapshot");
    serde_json::to_vec(machine).map_err(|e| Error::file_error_mapper("encode", path)(e.into()))
}

fn decode_snapshot(snapshot: &Snapshot, directory: &Path) -> Result<Machine, Error> {
    serde_json::from_slice(&snapshot.data)
        .map_err(|e| Error::damaged_file(directory.join("snapshot"), e))
}

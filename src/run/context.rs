//! The inputs of a run, which all of its stages read.

use std::path::{Path, PathBuf};

use cluster::actions::Action;
use quorum::{Conditions, Group, Leader, Role};
use random::Seed;
use tokio::sync::watch;

use super::deploy::Layout;
use super::staging::Staging;
use crate::definitions::suite::Cell;
use crate::run::events::CellEvents;

pub struct RunSpec {
    pub cell: Cell,
    /// The directory for the run's files. It must exist when the run starts.
    pub dir: PathBuf,
    pub seed: u64,
    /// Whether to keep the nodes' data directories as well as their logs.
    pub keep_data: bool,
    /// The plan's mutation score as a sentence, if it has been measured.
    pub mutation_score: Option<String>,
    /// Becomes true when the run must stop early.
    pub cancel: watch::Receiver<bool>,
    pub events: CellEvents,
}

/// A [`RunSpec`] with the cell instantiated for one cluster.
pub(super) struct RunContext {
    /// The cell as the suite defines it, before random faults are drawn.
    pub suite_cell: Cell,
    /// The cell with its random faults drawn. Stages adapt it to the system's version, the granted
    /// lease and the observed operations.
    pub cell: Cell,
    pub layout: Layout,
    /// Whether other runs use the same servers.
    pub shares_servers: bool,
    /// Where the run writes its files now.
    pub dir: PathBuf,
    /// Present while that is not the run's directory in the results.
    pub staging: Option<Staging>,
    pub seed: u64,
    pub keep_data: bool,
    pub cancel: watch::Receiver<bool>,
    pub events: CellEvents,
}

impl RunContext {
    /// Where the run's files are when it has ended.
    pub fn dir_in_results(&self) -> &Path {
        self.staging
            .as_ref()
            .map_or(&self.dir, |staging| &staging.destination)
    }

    pub fn new(spec: RunSpec) -> RunContext {
        let cell = spec.cell.with_fresh_definitions();
        RunContext {
            layout: Layout::new(&spec.cell),
            shares_servers: false,
            suite_cell: cell.clone(),
            cell,
            dir: spec.dir,
            staging: None,
            seed: spec.seed,
            keep_data: spec.keep_data,
            cancel: spec.cancel,
            events: spec.events,
        }
    }

    /// The node actions of every fault that the run may inject. Random faults may be drawn again for
    /// the granted lease, and only the drawn plan shows whether it has file triggers.
    pub fn needed_actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        let needed = [&self.suite_cell, &self.cell].map(Cell::needed_actions);
        for (_, action) in needed.concat() {
            if !actions.contains(&action) {
                actions.push(action);
            }
        }
        actions
    }

    /// Whether the servers and each role have a quorum while these nodes are down.
    pub fn has_quorum_without(&self, down: &[String]) -> bool {
        let servers = Vec::from_iter(self.layout.servers.iter().map(String::as_str));
        let conditions = Conditions::without(down.iter().map(String::as_str));
        conditions
            .quorum(Group::of(&servers, &self.roles()), Leader::Unknown)
            .is_connected()
    }

    pub fn roles(&self) -> Vec<Role> {
        let roles = self.cell.system.roles().iter();
        roles
            .map(|role| Role {
                nodes: role.nodes.clone(),
                quorum: role.quorum,
            })
            .collect()
    }

    /// The run's directory in the results.
    pub fn result_dir(&self) -> &Path {
        self.staging
            .as_ref()
            .map_or(&self.dir, |staging| &staging.destination)
    }

    pub fn history_path(&self) -> PathBuf {
        self.dir.join("history.jsonl")
    }

    /// The seed of the random stream with this name.
    pub fn stream_seed(&self, name: &str) -> u64 {
        Seed::new(self.seed).part(name).number()
    }

    /// Takes the faults and the time limit of a plan that was derived again, unless the nodes were
    /// not prepared for it.
    pub fn adopt_fault_times(&mut self, fitted: Cell) {
        if self.cell.has_file_trigger() || !fitted.has_file_trigger() {
            self.cell.nemesis.faults = fitted.nemesis.faults;
            self.cell.times.time_limit = fitted.times.time_limit;
            self.cell.schedule = fitted.schedule;
        }
    }

    pub fn is_cancelled(&self) -> bool {
        *self.cancel.borrow()
    }

    /// Waits until the run is cancelled. Never returns if the sender is dropped first.
    pub async fn until_cancelled(&self) {
        let mut cancel = self.cancel.clone();
        if cancel.wait_for(|&cancelled| cancelled).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

//! Runs cases on shared servers, as many at once as the host can start clients for.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use report::result::RunResult;
use systems::protocol::LockUse;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;

use super::admission::{Admission, PACE, has_free_memory};
use crate::events::Events;
use crate::run::RunSpec;
use crate::run::shared::{Lane, SharedServers};
use crate::suite::{Cell, fresh_seed};

/// A case mostly sleeps, so the number of lanes hardly depends on the cores.
pub(super) const LANES: usize = 48;

pub(super) struct Job {
    /// The index of its case.
    pub case: usize,
    pub cell: Cell,
    /// Whether it needs clients that no earlier case has used, as a replay of its plan has.
    pub is_fresh: bool,
}

pub(super) struct Lanes {
    pub servers: Arc<SharedServers>,
    pub queue: VecDeque<Job>,
    /// What the client declares, once a job has finished.
    pub lock_use: LockUse,
    dir: PathBuf,
    cancel: watch::Receiver<bool>,
    /// Each free lane, with the settings in the handshake of its clients.
    idle: Vec<(Lane, String)>,
    running: JoinSet<(Lane, Job, RunResult)>,
    /// Starting clients must not starve the running ones.
    starting: Arc<Semaphore>,
    admission: Admission,
}

fn handshake_of(job: &Job) -> String {
    ["variant", "ttl"]
        .map(|name| job.cell.workload_params.text(name))
        .join(" ")
}

fn spec_in(dir: PathBuf, cell: &Cell, cancel: &watch::Receiver<bool>) -> anyhow::Result<RunSpec> {
    crate::run::make_dir(&dir)?;
    let events = Events::default().of_cell(&cell.id);
    Ok(RunSpec {
        cell: cell.clone(),
        dir,
        seed: fresh_seed(),
        keep_data: false,
        mutation_score: None,
        cancel: cancel.clone(),
        events,
    })
}

impl Lanes {
    /// Starts the servers of a cell, with their files in `dir/name`.
    pub async fn start(
        cell: &Cell,
        (dir, name): (&Path, &str),
        count: usize,
        cancel: &watch::Receiver<bool>,
    ) -> anyhow::Result<Lanes> {
        // A lane has about ten descriptors. If the limit stays too low, a run says so.
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
        let current = limit
            .current
            .map(|it| it.max(limit.maximum.unwrap_or(u64::MAX).min(4096)));
        let _ = rustix::process::setrlimit(
            rustix::process::Resource::Nofile,
            rustix::process::Rlimit { current, ..limit },
        );
        Ok(Lanes {
            servers: SharedServers::start(spec_in(dir.join(name), cell, cancel)?, count)
                .await?
                .into(),
            queue: VecDeque::new(),
            lock_use: LockUse::default(),
            dir: dir.join("runs"),
            cancel: cancel.clone(),
            idle: (0..count)
                .map(|number| (Lane::new(number), String::new()))
                .collect(),
            running: JoinSet::new(),
            admission: Admission::new(),
            starting: Semaphore::new((crate::batch::cores() / 2).max(1)).into(),
        })
    }

    /// The number of jobs that have not finished.
    pub fn remaining(&self) -> usize {
        self.queue.len() + self.running.len()
    }

    /// Starts jobs until one finishes; `None` if there is none.
    pub async fn next(&mut self) -> anyhow::Result<Option<(Job, RunResult)>> {
        while self.remaining() > 0 {
            if !self.queue.is_empty() && self.admission.admits(self.running.len()) {
                self.launch_next()?;
            }
            tokio::select! {
                () = tokio::time::sleep(PACE), if !self.queue.is_empty() => {}
                Some(joined) = self.running.join_next() => {
                    let (lane, job, result) = joined.context("a run panicked")?;
                    self.lock_use = lane.lock_use.clone();
                    self.idle.push((lane, handshake_of(&job)));
                    return Ok(Some((job, result)));
                }
            }
        }
        Ok(None)
    }

    /// Starts a job on clients that are running already, or else the first job on new ones.
    fn launch_next(&mut self) -> anyhow::Result<()> {
        let mut warm = self
            .idle
            .iter()
            .enumerate()
            .filter(|(_, (lane, _))| lane.is_warm());
        let fitting = |hello: &String| {
            self.queue
                .iter()
                .position(|job| !job.is_fresh && handshake_of(job) == *hello)
        };
        let reuse = warm.find_map(|(at, (_, hello))| Some((at, fitting(hello)?)));
        let wants_new = reuse.is_none() || self.queue[0].is_fresh;
        if wants_new
            && !self.idle.is_empty()
            && (self.running.is_empty() || has_free_memory())
            && let Ok(permit) = self.starting.clone().try_acquire_owned()
        {
            let cold = self.idle.iter().position(|(lane, _)| !lane.is_warm());
            return self.launch(cold.unwrap_or(0), 0, Some(permit));
        }
        reuse.map_or(Ok(()), |(lane, job)| self.launch(lane, job, None))
    }

    fn launch(
        &mut self,
        lane: usize,
        job: usize,
        starting: Option<OwnedSemaphorePermit>,
    ) -> anyhow::Result<()> {
        let Some(job) = self.queue.remove(job) else {
            return Ok(());
        };
        let spec = spec_in(self.dir.join(&job.cell.id), &job.cell, &self.cancel)?;
        let ((mut lane, _), servers) = (self.idle.remove(lane), self.servers.clone());
        // On a thread of its own, a run that writes its report delays no other.
        self.running.spawn_blocking(move || {
            let result = tokio::runtime::Handle::current()
                .block_on(Box::pin(servers.run(&mut lane, spec, starting)));
            (lane, job, result)
        });
        Ok(())
    }

    /// Waits for the running jobs, destroys the cluster, and returns any error.
    pub async fn stop(mut self) -> Option<String> {
        while self.running.join_next().await.is_some() {}
        Arc::into_inner(self.servers)?.stop().await
    }
}

//! Runs cells on shared servers, and reuses their client processes where it can.

use std::cell::RefCell;
use std::sync::Arc;

use anyhow::Context as _;
use records::result::RunResult;
use rustix::process::{Resource, getrlimit, setrlimit};
use systems::protocol::LockUse;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::{PANICKED, Runner, cores};
use crate::run::shared::{Lane, SharedServers};
use crate::run::{self, RunSpec};

pub struct Lanes {
    pub servers: Arc<SharedServers>,
    count: usize,
    /// Each free lane, with the settings in the handshake of its clients.
    idle: RefCell<Vec<(Lane, String)>>,
    /// Starting clients must not starve the running ones.
    starting: Arc<Semaphore>,
}

impl Lanes {
    pub async fn start(spec: RunSpec, count: usize) -> anyhow::Result<Lanes> {
        // A lane has about ten descriptors. If the limit stays too low, a run says so.
        let mut limit = getrlimit(Resource::Nofile);
        let wanted = limit.maximum.unwrap_or(u64::MAX).min(4096);
        limit.current = limit.current.map(|it| it.max(wanted));
        let _ = setrlimit(Resource::Nofile, limit);
        run::make_dir(&spec.dir)?;
        let servers = Arc::new(SharedServers::start(spec, count).await?);
        let idle = (0..count).map(|number| (Lane::new(&servers, number), String::new()));
        Ok(Lanes {
            idle: RefCell::new(idle.collect()),
            servers,
            count,
            starting: Semaphore::new((cores() / 2).max(1)).into(),
        })
    }

    /// Takes a lane for one of the waiting runs: one whose clients are running already, or else the first,
    /// on new clients. Each run names the handshake that it can reuse; `None` if it needs new clients.
    pub fn take(&self, runner: &Runner, waiting: &[Option<String>]) -> Option<(usize, Lane)> {
        let mut idle = self.idle.borrow_mut();
        let mut warm = idle.iter().enumerate().filter(|(_, it)| it.0.is_warm());
        let reuse = warm.find_map(|(at, it)| {
            Some((
                at,
                waiting.iter().position(|run| run.as_ref() == Some(&it.1))?,
            ))
        });
        let permit = self.starting.clone().try_acquire_owned().ok();
        let may_start = || permit.is_some() && runner.capacity.borrow().has_free_memory();
        if (waiting.first()?.is_none() || reuse.is_none())
            && !idle.is_empty()
            && (idle.len() == self.count || may_start())
        {
            let cold = idle.iter().position(|it| !it.0.is_warm());
            return Some((0, idle.remove(cold.unwrap_or(0)).0.with_new_clients(permit)));
        }
        reuse.map(|(lane, run)| (run, idle.remove(lane).0))
    }

    /// Runs a cell in a lane, which is then free again. Also returns what its client declared.
    pub async fn run(
        &self,
        mut lane: Lane,
        spec: RunSpec,
        handshake: String,
    ) -> anyhow::Result<(RunResult, LockUse)> {
        run::make_dir(&spec.dir)?;
        // On a thread of its own, a run that writes its report delays no other.
        let task = tokio::task::spawn_blocking(move || {
            let result = Handle::current().block_on(Box::pin(run::run_in(Some(&mut lane), spec)));
            (result, lane)
        });
        let (result, lane) = task.await.context(PANICKED)?;
        let declared = lane.lock_use.clone();
        self.idle.borrow_mut().push((lane, handshake));
        Ok((result, declared))
    }

    /// Destroys the cluster.
    pub async fn stop(self) -> anyhow::Result<()> {
        drop(self.idle);
        let servers = Arc::into_inner(self.servers).context("a run still uses the servers")?;
        servers.stop().await
    }
}

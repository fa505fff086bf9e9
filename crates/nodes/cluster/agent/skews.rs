//! Tracks each service's clock skew and reapplies it after an `exec`. `clock.rs` patches the
//! processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::blocking::run_blocking;
use super::clock::usage::UsageTracker;
use super::clock::{self, ClockReadings, Deviation};
use super::service::ServiceTable;
use crate::error::Refusal;
use crate::evidence::{ClockEvidence, ClockUsage};
use crate::lock::lock;

/// How often skewed services are checked for processes that have called `exec`.
const REPATCH_PERIOD: Duration = Duration::from_millis(20);

pub(crate) struct ClockSkews {
    services: Arc<ServiceTable>,
    by_service: Arc<Mutex<BTreeMap<String, Skew>>>,
    changed: Notify,
    /// Held while waiting for children or for ptrace stops.
    waits: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Clone)]
struct Skew {
    deviation: Deviation,
    /// The number of processes that were patched after the initial injection.
    late: usize,
    /// The error from the last attempt to patch new processes.
    error: Option<Refusal>,
    usage: UsageTracker,
}

impl ClockSkews {
    pub(super) fn new(services: Arc<ServiceTable>, waits: Arc<tokio::sync::Mutex<()>>) -> Self {
        Self {
            services,
            by_service: Arc::default(),
            changed: Notify::new(),
            waits,
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Skew>> {
        lock(&self.by_service)
    }

    pub(super) async fn skew(&self, name: &str, offset_ns: i64) -> Result<ClockEvidence, Refusal> {
        let service = self.services.find(name)?;
        let owned = name.to_owned();
        let result = self
            .with_ptrace(move || clock::skew(&owned, &|| service.live_processes(), offset_ns))
            .await;
        self.record_skew(name, Deviation::Offset(offset_ns), result)
    }

    pub(super) async fn drift(&self, name: &str, percent: u32) -> Result<(), Refusal> {
        let service = self.services.find(name)?;
        let owned = name.to_owned();
        let drifting = self
            .with_ptrace(move || clock::drift(&owned, &|| service.live_processes(), percent))
            .await;
        self.record_skew(name, Deviation::Rate(percent), drifting)
    }

    pub(super) async fn sample_wall_clock(&self, name: &str) -> Result<ClockReadings, Refusal> {
        self.repatch_if_skewed(name).await;
        if let Some(refusal) = self.lock().get(name).and_then(|skew| skew.error.clone()) {
            return Err(refusal);
        }
        let service = self.services.find(name)?;
        let name = name.to_owned();
        self.with_ptrace(move || clock::sample_wall_clock(&name, &|| service.live_processes()))
            .await
    }

    /// Records a successfully applied skew, so that new processes get it too.
    fn record_skew<T>(
        &self,
        name: &str,
        deviation: Deviation,
        result: Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut skews = self.lock();
        if result.is_err() {
            skews.remove(name);
        } else {
            let skew = Skew {
                deviation,
                late: 0,
                error: None,
                // A strobing clock is set many times during one fault.
                usage: skews
                    .remove(name)
                    .map(|skew| skew.usage)
                    .unwrap_or_default(),
            };
            skews.insert(name.to_owned(), skew);
            self.changed.notify_one();
        }
        result
    }

    pub(super) async fn unskew(&self, name: &str) -> Result<ClockEvidence, Refusal> {
        self.lock().remove(name);
        let service = self.services.find(name)?;
        let name = name.to_owned();
        self.with_ptrace(move || clock::unskew(&name, &|| service.live_processes()))
            .await
    }

    pub(super) async fn read_clocks(&self, name: &str) -> Result<ClockEvidence, Refusal> {
        self.repatch_if_skewed(name).await;
        let service = self.services.find(name)?;
        let owned = name.to_owned();
        let read = self
            .with_ptrace(move || clock::read_clocks(&owned, &|| service.live_processes()))
            .await?;
        match self.lock().get(name) {
            None => Ok(read),
            Some(Skew {
                error: Some(refusal),
                ..
            }) => Err(refusal.clone()),
            Some(&Skew { late, .. }) => Ok(ClockEvidence { late, ..read }),
        }
    }

    pub(super) async fn clock_usage(&self, name: &str) -> Result<ClockUsage, Refusal> {
        self.repatch_if_skewed(name).await;
        let usage = self.lock().get(name).map(|skew| skew.usage.usage());
        usage.ok_or_else(|| {
            let message = format!("the clock of `{name}` is not changed");
            Refusal::not_verified(message)
        })
    }

    /// Periodically patches the processes of skewed services that have called `exec`.
    pub(super) async fn repatch_forever(&self) {
        loop {
            let names: Vec<String> = self.lock().keys().cloned().collect();
            if names.is_empty() {
                self.changed.notified().await;
            }
            for name in names {
                self.repatch_if_skewed(&name).await;
            }
            tokio::time::sleep(REPATCH_PERIOD).await;
        }
    }

    async fn repatch_if_skewed(&self, name: &str) {
        if !self.lock().contains_key(name) {
            return;
        }
        let Ok(service) = self.services.find(name) else {
            return;
        };
        let target = service.clone();
        if let Ok(samples) =
            run_blocking(move || clock::sample_clock_usage(&|| target.live_processes())).await
        {
            let all_are_patched = samples.iter().all(|sample| sample.reads.is_some());
            if let Some(skew) = self.lock().get_mut(name) {
                skew.usage.record_samples(samples);
            }
            if all_are_patched {
                return;
            }
        }
        let (name, skews) = (name.to_owned(), Arc::clone(&self.by_service));
        let patched = self
            .with_ptrace(move || {
                // The skew may have been healed meanwhile.
                let Some(deviation) = lock(&skews).get(&name).map(|skew| skew.deviation) else {
                    return Ok(());
                };
                let patched =
                    clock::patch_new_processes(&name, &|| service.live_processes(), deviation);
                if let Some(skew) = lock(&skews).get_mut(&name) {
                    match patched {
                        Ok(late) => (skew.late, skew.error) = (skew.late + late, None),
                        Err(refusal) => skew.error = Some(refusal),
                    }
                }
                Ok(())
            })
            .await;
        if let Err(refusal) = patched {
            eprintln!("agent: {refusal}");
        }
    }

    /// Runs blocking ptrace work while no other thread waits for children.
    pub(super) async fn with_ptrace<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let waits = Arc::clone(&self.waits).lock_owned().await;
        run_blocking(move || {
            let _waits = waits;
            work()
        })
        .await
    }
}

//! Tracks each service's clock skew and reapplies it after an `exec`. `clock.rs` patches the
//! processes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::blocking::blocking;
use super::clock::usage::UsageTracker;
use super::clock::{self, Deviation, Readings};
use super::service::Services;
use crate::error::{Refusal, RefusalKind};
use crate::evidence::{ClockEvidence, ClockUsage};
use crate::lock::lock;

/// How often it is looked whether a service with a moved clock has executed something.
const KEEP_CLOCKS: Duration = Duration::from_millis(20);

/// The services whose clocks are moved.
pub(crate) struct Skews {
    services: Arc<Services>,
    by_service: Arc<Mutex<BTreeMap<String, Skew>>>,
    changed: Notify,
    /// Held by whoever waits for children or for processes that it has stopped.
    waits: Arc<tokio::sync::Mutex<()>>,
}

/// The wall clock of a service that is moved.
#[derive(Debug, Clone)]
struct Skew {
    deviation: Deviation,
    /// How many processes were found later.
    late: usize,
    /// Why the last that were found could not be moved.
    trouble: Option<Refusal>,
    usage: UsageTracker,
}

impl Skews {
    pub(super) fn new(services: Arc<Services>, waits: Arc<tokio::sync::Mutex<()>>) -> Self {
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
        let moved = self
            .stopping(move || clock::skew(&owned, &|| service.look(), offset_ns))
            .await;
        self.track(name, Deviation::Offset(offset_ns), moved)
    }

    pub(super) async fn drift(&self, name: &str, percent: u32) -> Result<(), Refusal> {
        let service = self.services.find(name)?;
        let owned = name.to_owned();
        let drifting = self
            .stopping(move || clock::drift(&owned, &|| service.look(), percent))
            .await;
        self.track(name, Deviation::Rate(percent), drifting)
    }

    pub(super) async fn sample(&self, name: &str) -> Result<Readings, Refusal> {
        self.keep_one(name).await;
        if let Some(refusal) = self.lock().get(name).and_then(|skew| skew.trouble.clone()) {
            return Err(refusal);
        }
        let service = self.services.find(name)?;
        let name = name.to_owned();
        self.stopping(move || clock::sample(&name, &|| service.look()))
            .await
    }

    /// Remembers a deviation for new processes, if it was applied.
    fn track<T>(
        &self,
        name: &str,
        deviation: Deviation,
        moved: Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut skews = self.lock();
        if moved.is_err() {
            skews.remove(name);
        } else {
            let skew = Skew {
                deviation,
                late: 0,
                trouble: None,
                // A strobing clock is set many times during one fault.
                usage: skews
                    .remove(name)
                    .map(|skew| skew.usage)
                    .unwrap_or_default(),
            };
            skews.insert(name.to_owned(), skew);
            self.changed.notify_one();
        }
        moved
    }

    pub(super) async fn unskew(&self, name: &str) -> Result<ClockEvidence, Refusal> {
        self.lock().remove(name);
        let service = self.services.find(name)?;
        let name = name.to_owned();
        self.stopping(move || clock::unskew(&name, &|| service.look()))
            .await
    }

    pub(super) async fn read(&self, name: &str) -> Result<ClockEvidence, Refusal> {
        self.keep_one(name).await;
        let service = self.services.find(name)?;
        let owned = name.to_owned();
        let read = self
            .stopping(move || clock::read(&owned, &|| service.look()))
            .await?;
        match self.lock().get(name) {
            None => Ok(read),
            Some(Skew {
                trouble: Some(refusal),
                ..
            }) => Err(refusal.clone()),
            Some(&Skew { late, .. }) => Ok(ClockEvidence { late, ..read }),
        }
    }

    pub(super) async fn usage(&self, name: &str) -> Result<ClockUsage, Refusal> {
        self.keep_one(name).await;
        let usage = self.lock().get(name).map(|skew| skew.usage.usage());
        usage.ok_or_else(|| {
            let message = format!("the clock of `{name}` is not changed");
            Refusal::new(RefusalKind::NotVerified, message)
        })
    }

    /// Moves the clocks of what services execute while theirs are moved. Never returns.
    pub(super) async fn keep(&self) {
        loop {
            let names: Vec<String> = self.lock().keys().cloned().collect();
            if names.is_empty() {
                self.changed.notified().await;
            }
            for name in names {
                self.keep_one(&name).await;
            }
            tokio::time::sleep(KEEP_CLOCKS).await;
        }
    }

    /// Moves the clocks of those processes of a service that still have their own.
    async fn keep_one(&self, name: &str) {
        if !self.lock().contains_key(name) {
            return;
        }
        let Ok(service) = self.services.find(name) else {
            return;
        };
        let target = service.clone();
        if let Ok(samples) = blocking(move || clock::survey(&|| target.look())).await {
            let all_are_patched = samples.iter().all(|sample| sample.reads.is_some());
            if let Some(skew) = self.lock().get_mut(name) {
                skew.usage.observe(samples);
            }
            if all_are_patched {
                return;
            }
        }
        let (name, skews) = (name.to_owned(), Arc::clone(&self.by_service));
        let kept = self
            .stopping(move || {
                // It may have been moved back since.
                let Some(deviation) = lock(&skews).get(&name).map(|skew| skew.deviation) else {
                    return Ok(());
                };
                let kept = clock::keep(&name, &|| service.look(), deviation);
                if let Some(skew) = lock(&skews).get_mut(&name) {
                    match kept {
                        Ok(late) => (skew.late, skew.trouble) = (skew.late + late, None),
                        Err(refusal) => skew.trouble = Some(refusal),
                    }
                }
                Ok(())
            })
            .await;
        if let Err(refusal) = kept {
            eprintln!("agent: {refusal}");
        }
    }

    /// Does something that stops processes, while nobody else waits for any.
    async fn stopping<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        let waits = Arc::clone(&self.waits).lock_owned().await;
        blocking(move || {
            let _waits = waits;
            work()
        })
        .await
    }
}

//! The lifecycle of one injection of a fault.
//!
//! The engine drives the same lifecycle for every fault: inject, verify, hold, recheck, heal, and
//! verify healing. Each fault's module implements these steps.

use std::time::Duration;

use async_trait::async_trait;

use crate::evidence::{Evidence, Proof};
use crate::strike::Strike;

/// One injection of a fault, from installation until healing is verified. Each step returns
/// evidence of its success or failure.
#[async_trait]
pub trait Injection: Send {
    /// The context of this injection.
    fn strike(&self) -> &Strike;

    /// Puts the fault in place. After an error the engine heals at once.
    async fn install(&mut self) -> Proof;

    /// Verifies the fault, right after it was installed.
    async fn verify(&mut self) -> Proof;

    /// Verifies that the fault is still in effect, just before it is healed.
    async fn recheck(&mut self) -> Proof {
        self.verify().await
    }

    /// How long one step may take before it counts as failed.
    fn step_timeout(&self) -> Duration {
        Duration::from_secs(20)
    }

    /// Keeps the fault in place until `until_ns`, or until the run is stopped.
    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        self.strike().wait_until(until_ns).await;
        Ok(Evidence::says(String::new()))
    }

    /// Undoes the fault. Must be safe after a partial or failed installation.
    async fn heal(&mut self) -> Proof;

    /// Verifies that the fault has no effect any more.
    async fn verify_healed(&mut self) -> Proof;
}

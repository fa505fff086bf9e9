//! The controller's handle to the network: applies a whole matrix of link policies and reads frame
//! counters. It delegates to the backend's fabric.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::backend::Fabric;
use crate::error::Error;
use crate::links::{Applied, LinkCounters, LinkMatrix};
use crate::traffic::Traffic;

/// The network of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Network {
    fabric: Arc<dyn Fabric>,
    names: Arc<[String]>,
    baseline: Arc<Mutex<Option<LinkMatrix>>>,
    /// The matrix that the fabric was last given. Locked while one is applied.
    applied: Arc<tokio::sync::Mutex<Option<LinkMatrix>>>,
}

impl Network {
    pub(crate) fn new(fabric: Arc<dyn Fabric>, names: Arc<[String]>) -> Self {
        Self {
            fabric,
            names,
            baseline: Arc::default(),
            applied: Arc::default(),
        }
    }

    /// Applies the policies of the topology itself, to which every later matrix is added. Only the
    /// first baseline counts.
    ///
    /// # Errors
    /// As [`Network::apply`].
    pub async fn set_baseline(&self, matrix: LinkMatrix) -> Result<Applied, Error> {
        if *matrix.names() != *self.names {
            return Err(Error::ForeignMatrix);
        }
        self.baseline().get_or_insert(matrix);
        self.apply(&self.clear_matrix()).await
    }

    /// Adds policies to the baseline, before any fault.
    pub async fn extend_baseline(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        let extended = self.with_baseline(matrix)?;
        *self.baseline() = Some(extended);
        self.apply(&self.clear_matrix()).await
    }

    fn baseline(&self) -> MutexGuard<'_, Option<LinkMatrix>> {
        self.baseline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_baseline(&self, matrix: &LinkMatrix) -> Result<LinkMatrix, Error> {
        if *matrix.names() != *self.names {
            return Err(Error::ForeignMatrix);
        }
        let mut both = matrix.clone();
        let baseline = self.baseline().as_ref().map(LinkMatrix::impaired_links);
        for (from, to, policy) in baseline.transpose()?.unwrap_or_default() {
            both.add(
                &self.names[usize::from(from)],
                &self.names[usize::from(to)],
                policy,
            )?;
        }
        Ok(both)
    }

    /// The latency that the baseline gives a directed link.
    #[must_use]
    pub fn baseline_latency(&self, from: &str, to: &str) -> Duration {
        let baseline = self.baseline();
        let policy = baseline.as_ref().and_then(|all| all.get(from, to).ok());
        policy.map_or(Duration::ZERO, |policy| policy.delay)
    }

    /// A link matrix for this cluster with no impairments.
    #[must_use]
    pub fn clear_matrix(&self) -> LinkMatrix {
        LinkMatrix::clear(&self.names)
    }

    /// Replaces the whole matrix: atomically with a switch, and atomically per host on SSH hosts.
    ///
    /// # Errors
    /// [`Error::Policy`] if a policy is out of range, [`Error::ForeignMatrix`] if the matrix
    /// belongs to another cluster, [`Error::Closed`] if the cluster is gone.
    pub async fn apply(&self, matrix: &LinkMatrix) -> Result<Applied, Error> {
        let both = self.with_baseline(matrix)?;
        let mut applied = self.applied.lock().await;
        self.fabric.apply(applied.insert(both)).await
    }

    /// Applies the latest matrix again, after the address of a node has changed.
    pub(crate) async fn reapply(&self) -> Result<(), Error> {
        match &*self.applied.lock().await {
            Some(matrix) => self.fabric.apply(matrix).await.map(drop),
            None => Ok(()),
        }
    }

    /// The tap on the node with this index. Only the emulated network has taps.
    pub fn tap(&self, node: usize) -> Result<crate::tap::Tap, Error> {
        let missing = || Error::Spec("steps need the emulated network".to_owned());
        let switch = self.fabric.switch().ok_or_else(missing)?.clone();
        Ok(crate::tap::Tap { switch, node })
    }

    /// Reads the counters of all links.
    ///
    /// # Errors
    /// [`Error::Closed`] if the cluster is gone.
    pub async fn counters(&self) -> Result<LinkCounters, Error> {
        self.fabric.counters().await
    }

    /// Reads the frame counts of the system under test, without probes; `None` on SSH hosts, which
    /// do not count frames.
    ///
    /// # Errors
    /// [`Error::Closed`] if the cluster is gone.
    pub async fn traffic(&self) -> Result<Option<Traffic>, Error> {
        self.fabric.traffic().await
    }
}

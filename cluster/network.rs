//! The controller's handle to the network: applies a whole matrix of link policies and reads frame
//! counters. It delegates to the backend's fabric.

use std::sync::Arc;

use crate::backend::Fabric;
use crate::error::Error;
use crate::links::{Applied, LinkCounters, LinkMatrix};
use crate::traffic::Traffic;

/// The network of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Network {
    fabric: Arc<dyn Fabric>,
    names: Arc<[String]>,
}

impl Network {
    pub(crate) fn new(fabric: Arc<dyn Fabric>, names: Arc<[String]>) -> Self {
        Self { fabric, names }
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
        if *matrix.names() != *self.names {
            return Err(Error::ForeignMatrix);
        }
        self.fabric.apply(matrix).await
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

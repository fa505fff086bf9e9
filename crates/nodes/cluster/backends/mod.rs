//! The backends, one per directory. Each creates nodes that run an agent, and implements network
//! faults between them. Everything else is shared.

pub(crate) mod containers;
mod emulated;
pub(crate) mod files;
pub(crate) mod local;
pub(crate) mod machines;
pub(crate) mod trial;
pub(crate) mod vm;

use crate::cluster::Cluster;
use crate::error::Error;
use crate::spec::{Backend, ClusterSpec, NodeNeeds};

/// Creates a cluster. It needs a tokio runtime that outlives it.
///
/// # Errors
/// [`Error::Spec`] before anything is created. Later errors name the stage that failed, and leave
/// nothing behind.
pub async fn create(spec: &ClusterSpec, needs: &NodeNeeds) -> Result<Cluster, Error> {
    spec.validate()?;
    match &spec.backend {
        Backend::Local => local::create(spec).await,
        Backend::Containers(engine) => containers::create(spec, engine, needs).await,
        Backend::Machines(machines) => machines::create(spec, machines, &needs.isolated, &[]).await,
        Backend::Guests(image) => vm::create(spec, image).await,
    }
}

/// Creates a cluster on SSH hosts whose `attached` nodes can [attach](crate::Node::attach) to
/// running services. Every host must have the [marker](crate::attachment::MARKER). `isolated` is as
/// in [`NodeNeeds`], and must not include an attached node.
///
/// # Errors
/// As [`create`].
pub async fn create_attached(
    spec: &ClusterSpec,
    isolated: &[String],
    attached: &[String],
) -> Result<Cluster, Error> {
    spec.validate()?;
    match &spec.backend {
        Backend::Machines(machines) => machines::create(spec, machines, isolated, attached).await,
        _ => Err(Error::Spec("attaching needs SSH hosts".to_owned())),
    }
}

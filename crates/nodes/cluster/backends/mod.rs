//! The backends, one per directory. Each creates nodes that run an agent, and implements network
//! faults between them. Everything else is shared.

pub(crate) mod containers;
mod emulated;
pub(crate) mod files;
pub(crate) mod local;
pub(crate) mod machines;
pub(crate) mod trial;
pub(crate) mod vm;

use crate::actions::Action;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::spec::{Backend, ClusterSpec, NodeNeeds};

/// Creates a cluster. It needs a tokio runtime that outlives it.
///
/// # Errors
/// [`Error::Spec`] before anything is created. Later errors name the stage that failed, and leave
/// nothing behind.
pub async fn create(spec: &ClusterSpec) -> Result<Cluster, Error> {
    create_for(spec, &[]).await
}

/// Like [`create`], and gives the nodes the privileges that these actions need.
///
/// # Errors
/// As [`create`].
pub async fn create_for(spec: &ClusterSpec, actions: &[Action]) -> Result<Cluster, Error> {
    create_isolating(spec, actions, &[]).await
}

/// Like [`create_for`]. On SSH hosts, the `isolated` nodes get their own network namespaces and
/// addresses, as all nodes do on other backends. If any node is isolated, at most one per host may
/// remain in the host's network.
///
/// # Errors
/// As [`create`].
pub async fn create_isolating(
    spec: &ClusterSpec,
    actions: &[Action],
    isolated: &[String],
) -> Result<Cluster, Error> {
    let needs = NodeNeeds {
        actions: actions.to_vec(),
        isolated: isolated.to_vec(),
        privileges: containers::Privileges::UNCONFINED,
        ..NodeNeeds::default()
    };
    create_with(spec, &needs).await
}

/// Like [`create_isolating`], but containers get only the privileges that `needs` requires.
///
/// # Errors
/// As [`create`].
pub async fn create_with(spec: &ClusterSpec, needs: &NodeNeeds) -> Result<Cluster, Error> {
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
/// for [`create_isolating`], and must not include an attached node.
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

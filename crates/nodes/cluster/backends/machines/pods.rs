//! Nodes in Kubernetes pods. Each runs `schism machine`, as an SSH host does, with `kubectl exec`
//! as its channel, and a relay that outlasts the loss of that.
//!
//! A node lives in a pod of schism's own, so it outlasts the tested pods. A server has a second
//! agent, on the host of its tested pod and in that pod's network, which injects the faults and is
//! replaced together with the pod.

mod agents;
mod jobs;
pub(crate) mod relay;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;

use futures_util::future::{join, try_join, try_join_all};

pub use self::agents::PodAgents;
use self::jobs::Jobs;
pub use self::jobs::PodOptions;
use self::session::{Sessions, pods_error};
use super::host::SchismExecutable;
use super::overlay::{Endpoint, Overlay};
use super::{Channels, Machines, new_controller_id};
use crate::backends::files::{archive_shared_dirs, own_program};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::kubectl::Kubectl;
use crate::node::CreatedNode;
use crate::spec::ClusterSpec;

/// Where the pods of a cluster's agents run.
#[derive(Debug, Clone)]
pub struct AgentPods {
    /// The `kubectl` of the Kubernetes cluster.
    pub kubectl: Kubectl,
    /// A namespace that allows privileged pods.
    pub namespace: String,
    /// The agents' image.
    pub image: String,
    /// The tested pod of each server, by node.
    pub targets: BTreeMap<String, TargetPod>,
}

/// The user's pod that a node attaches to.
#[derive(Debug, Clone)]
pub struct TargetPod {
    /// The Kubernetes node that it runs on.
    pub host: String,
    /// Its `metadata.uid`.
    pub uid: String,
    /// Its address, which remains the node's.
    pub addr: IpAddr,
    /// The names of the services that run in it.
    pub services: Vec<String>,
    /// The TCP addresses of the Kubernetes Services that lead only to it and its replacements.
    pub service_addresses: Vec<SocketAddr>,
}

/// The path at which an agent's image may hold the running executable. Otherwise each pod gets a copy.
///
/// # Errors
/// If the executable cannot be read.
pub async fn executable_path_in_image() -> Result<String, Error> {
    Ok(SchismExecutable::read(None).await?.path.clone())
}

/// Creates a cluster of pods, which delete themselves when their channels close. The backend in
/// `spec` is ignored.
///
/// # Errors
/// As [`create`](crate::create).
pub async fn create_in_pods(
    spec: &ClusterSpec,
    pods: &AgentPods,
    options: &PodOptions,
) -> Result<(Cluster, PodAgents), Error> {
    spec.validate()?;
    std::fs::create_dir_all(&spec.dir).map_err(Error::io("create the directory"))?;
    let jobs = Jobs::new(&pods.kubectl, &pods.namespace, &pods.image, options)
        .map_err(Error::io("run /bin/sh"))?;
    let created = start_agents(spec, pods, &jobs).await;
    if created.is_err() {
        jobs.delete().await;
    }
    created
}

async fn start_agents(
    spec: &ClusterSpec,
    pods: &AgentPods,
    jobs: &Jobs,
) -> Result<(Cluster, PodAgents), Error> {
    let host_of = |node: &String| pods.targets.get(node).map(|target| target.host.as_str());
    let wanted = Vec::from_iter(spec.nodes.iter().map(|node| (node.as_str(), host_of(node))));
    let program = SchismExecutable::read(spec.exe.as_deref());
    let (program, running) = join(program, jobs.start(&wanted)).await;
    let (program, running) = (program?, running.map_err(pods_error)?);
    let addr_of = |(node, (_, own)): (&String, &(String, IpAddr))| {
        let addr = pods.targets.get(node).map_or(*own, |target| target.addr);
        (node.clone(), addr)
    };
    let hosts = Vec::from_iter(spec.nodes.iter().zip(&running).map(addr_of));
    let endpoints = hosts.iter().map(|&(_, host)| Endpoint {
        host,
        is_isolated: false,
    });
    let controller = new_controller_id();
    let archive =
        archive_shared_dirs(&spec.shared).map_err(Error::io("archive the shared files"))?;
    let exe = spec.exe.clone().map_or_else(own_program, Ok);
    let all = Machines {
        exe: exe.map_err(Error::io("find the schism executable"))?,
        remote_exe: program.path.clone().into(),
        dir: spec.dir.clone(),
        spared: BTreeSet::new(),
        overlay: Overlay::new(endpoints.collect(), &controller),
        mirrors: OnceLock::new(),
        channels: Channels::default(),
        interruptions: crate::Interruptions::default(),
    };
    let sessions = Sessions {
        jobs: jobs.clone(),
        program,
        controller,
        dir: spec.dir.clone(),
        hosts,
        channels: all.channels.clone(),
        interruptions: all.interruptions.clone(),
    };
    let placed = || sessions.hosts.iter().zip(&running);
    let own = placed().map(async |((node, addr), (pod, own_addr))| {
        let is_server = pods.targets.contains_key(node);
        let opened = sessions.open_node(pod, node, *own_addr, is_server, &archive);
        let addr = *addr;
        opened.await.map(|made| CreatedNode { addr, ..made })
    });
    let servers =
        placed().filter_map(|((node, _), (pod, _))| Some((node, pod, pods.targets.get(node)?)));
    let inside = servers
        .clone()
        .map(|(node, pod, target)| sessions.open_inside(pod, (node, 0), &target.uid, target.addr));
    let assembled = async {
        let (own, inside) = try_join(try_join_all(own), try_join_all(inside)).await?;
        Ok((Cluster::assemble(Box::new(all), own).await?, inside))
    };
    let patched = jobs.remove_startup_deadline(&wanted);
    let (assembled, patched) = join(assembled, patched).await;
    let (cluster, inside) = assembled.map_err(|error| sessions.explain(error))?;
    patched.map_err(pods_error)?;
    let by_host = servers
        .clone()
        .map(|(_, pod, target)| (target.host.clone(), pod.clone()));
    let agents = PodAgents::new(&cluster, sessions.clone(), by_host.collect());
    let adopted = inside
        .into_iter()
        .zip(servers)
        .map(|(made, (_, _, target))| {
            agents.adopt(
                made,
                target.services.clone(),
                target.service_addresses.clone(),
            )
        });
    try_join_all(adopted).await?;
    Ok((cluster, agents))
}

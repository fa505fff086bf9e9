//! The cluster specification: node names and backend.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::actions::Action;
use crate::backends::containers::privileges::Privileges;
use crate::backends::vm::image::GuestImage;
use crate::error::Error;

/// The description of a cluster to create.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The names of the nodes, servers and clients alike: lowercase letters, digits and `-`.
    pub nodes: Vec<String>,
    /// The seed for random network impairments.
    pub seed: u64,
    /// The files of node `n1` are stored in `dir/n1/`. The directory is created if necessary.
    pub dir: PathBuf,
    /// The executable that provides the `sandbox` and `agent` subcommands (see
    /// [`crate::dispatch`]); `None` for the running one, even if its file has been replaced.
    pub exe: Option<PathBuf>,
    /// The backend that runs the nodes.
    pub backend: Backend,
    /// Absolute paths of the controller's directories that the nodes can access;
    /// [`Cluster::seen`](crate::Cluster::seen) gives their paths there. Their content must be
    /// complete when the cluster is created.
    pub shared: Vec<PathBuf>,
}

/// The nodes' requirements beyond their [`ClusterSpec`]. Each backend reads its own fields.
#[derive(Debug, Clone, Default)]
pub struct NodeNeeds {
    /// The actions that the nodes will run.
    pub actions: Vec<Action>,
    /// On SSH hosts, the nodes that get their own network namespace and address.
    pub isolated: Vec<String>,
    /// The privileges that containers need in addition to those of the actions.
    pub privileges: Privileges,
    /// The container images that differ from the backend's, by node.
    pub images: BTreeMap<String, String>,
    /// Additional host names that resolve to a node inside containers, by node.
    pub host_names: BTreeMap<String, Vec<String>>,
}

impl NodeNeeds {
    /// For a cluster whose faults are not known in advance, so that its containers get every privilege.
    pub fn unconfined() -> NodeNeeds {
        NodeNeeds {
            privileges: crate::Privileges::UNCONFINED,
            ..NodeNeeds::default()
        }
    }
}

/// The maximum number of nodes that the emulated network can address.
const NODES_MAX: usize = 250;

impl ClusterSpec {
    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.nodes.is_empty() || self.nodes.len() > NODES_MAX {
            return Err(Error::Spec(format!(
                "expected 1 to {NODES_MAX} nodes, found {}",
                self.nodes.len()
            )));
        }
        for (at, name) in self.nodes.iter().enumerate() {
            let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            if name.is_empty()
                || name.len() > 32
                || name.starts_with('-')
                || !name.chars().all(plain)
            {
                return Err(Error::Spec(format!(
                    "invalid node name `{name}`: use 1 to 32 of a-z, 0-9 and `-`, with no leading `-`"
                )));
            }
            if self.nodes[..at].contains(name) {
                return Err(Error::Spec(format!("duplicate node name `{name}`")));
            }
        }
        Ok(())
    }
}

/// The backend that runs the nodes of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backend {
    /// Linux namespaces on this host.
    #[default]
    Local,
    /// Containers.
    Containers(Engine),
    /// Existing SSH hosts, one for each node, in node order.
    Machines(Vec<Machine>),
    /// Virtual machines on this host, all booted from one image.
    Guests(GuestImage),
}

/// A container engine and the image to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    /// `docker`, `podman`, or a command with a compatible CLI.
    pub command: String,
    /// The image of the nodes. It need not contain schism.
    pub image: String,
}

/// An SSH host and its connection settings. Omitted settings come from `~/.ssh/config`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Machine {
    /// Its address or name, or its alias in `~/.ssh/config`.
    pub host: String,
    /// Its name in messages; defaults to `host`.
    #[serde(default)]
    pub name: Option<String>,
    /// The port of sshd.
    #[serde(default)]
    pub port: Option<u16>,
    /// The login user: root, or a user with passwordless `sudo`.
    #[serde(default)]
    pub user: Option<String>,
    /// The file of the private key.
    #[serde(default)]
    pub key: Option<PathBuf>,
    /// The jump hosts, each as `[user@]host[:port]`, the nearest first.
    #[serde(default)]
    pub jump: Vec<String>,
    /// Its address in the test network; defaults to the address on which sshd was reached.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// The roles that the host may take; any role if empty.
    #[serde(default)]
    pub roles: Vec<Role>,
}

/// The kind of node that a host may run. The caller that assigns nodes to hosts enforces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// A server of the system under test.
    Server,
    /// A node that runs clients, or the resource that a tested lock protects.
    Client,
}

impl Machine {
    /// The host's name in messages.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_node_names(nodes: &[&str]) -> Result<(), Error> {
        let nodes = nodes.iter().map(|&name| name.to_owned()).collect();
        ClusterSpec {
            nodes,
            seed: 0,
            dir: PathBuf::from("x"),
            exe: None,
            backend: Backend::Local,
            shared: Vec::new(),
        }
        .validate()
    }

    #[test]
    fn invalid_node_names_are_rejected() {
        assert!(check_node_names(&["n1", "n2", "c-1"]).is_ok());
        for bad in [&[][..], &["n1", "n1"], &["../up"], &["N1"], &["-n"], &[""]] {
            assert!(
                matches!(check_node_names(bad), Err(Error::Spec(_))),
                "{bad:?}"
            );
        }
    }
}

//! The cluster specification: node names and backend.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::actions::Action;
use crate::backends::containers::Privileges;
use crate::backends::vm::image::GuestImage;
use crate::error::Error;

/// What cluster to make.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The names of the nodes, servers and clients alike: lowercase letters, digits and `-`.
    pub nodes: Vec<String>,
    /// For what the network decides by chance.
    pub seed: u64,
    /// The files of node `n1` live in `dir/n1/`. It is made if it does not exist.
    pub dir: PathBuf,
    /// The executable that answers to `sandbox` and `agent` (see [`crate::dispatch`]); this very
    /// program when it is `None`, also if its file was replaced since.
    pub exe: Option<PathBuf>,
    /// What the nodes are made of.
    pub backend: Backend,
    /// Folders of this machine that the nodes see, beside their own: [`Cluster::seen`] says where.
    /// They are absolute paths, and hold what they will hold.
    pub shared: Vec<PathBuf>,
}

/// What the nodes need besides their [`ClusterSpec`]. Each backend reads what concerns it.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct NodeNeeds {
    /// The actions that they will run.
    pub actions: Vec<Action>,
    /// On SSH hosts, the nodes that get their own network namespace and address.
    pub isolated: Vec<String>,
    /// What containers need besides the privileges of the actions.
    pub privileges: Privileges,
    /// The container images that differ from the backend's, by node.
    pub images: BTreeMap<String, String>,
    /// Further host names in containers, by node.
    pub host_names: BTreeMap<String, Vec<String>>,
}

/// The most nodes that one network can address.
const NODES_MAX: usize = 250;

impl ClusterSpec {
    /// Whether a cluster can be made of it.
    pub(crate) fn check(&self) -> Result<(), Error> {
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

/// What the nodes of a cluster are made of.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Backend {
    /// Namespaces of this machine.
    #[default]
    Local,
    /// Containers.
    Containers(Engine),
    /// Machines that exist, one for each node in the order of the nodes.
    Machines(Vec<Machine>),
    /// Virtual machines on this machine, all started from one image.
    Guests(GuestImage),
}

/// A container engine, and what it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    /// `docker`, `podman`, or whatever understands their command line.
    pub command: String,
    /// The image of the nodes. It needs no part of schism.
    pub image: String,
}

/// A machine that exists, and how it is reached. What is not given is as `~/.ssh/config` says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Machine {
    /// Its address or name, or its alias in `~/.ssh/config`.
    pub host: String,
    /// How it is called in messages; as its host if it has no name.
    #[serde(default)]
    pub name: Option<String>,
    /// The port of sshd.
    #[serde(default)]
    pub port: Option<u16>,
    /// Who we are there: root, or somebody who may run `sudo` without a password.
    #[serde(default)]
    pub user: Option<String>,
    /// The file of the private key.
    #[serde(default)]
    pub key: Option<PathBuf>,
    /// Machines on the way, each as `[user@]host[:port]`, the nearest first.
    #[serde(default)]
    pub jump: Vec<String>,
    /// Its address in the test network; the one that sshd was reached by if it is not given.
    #[serde(default)]
    pub address: Option<IpAddr>,
    /// What it may be; everything if nothing is given.
    #[serde(default)]
    pub roles: Vec<Role>,
}

/// What a machine is used for. That is decided by whoever puts nodes on machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// A node of the system.
    Server,
    /// A node of clients, or of what they protect.
    Client,
}

impl Machine {
    /// How it is called.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(nodes: &[&str]) -> Result<(), Error> {
        let nodes = nodes.iter().map(|&name| name.to_owned()).collect();
        ClusterSpec {
            nodes,
            seed: 0,
            dir: PathBuf::from("x"),
            exe: None,
            backend: Backend::Local,
            shared: Vec::new(),
        }
        .check()
    }

    #[test]
    fn names_are_checked_before_anything_is_made() {
        assert!(check(&["n1", "n2", "c-1"]).is_ok());
        for bad in [&[][..], &["n1", "n1"], &["../up"], &["N1"], &["-n"], &[""]] {
            assert!(matches!(check(bad), Err(Error::Spec(_))), "{bad:?}");
        }
    }
}

//! The controller's setup request to a sandbox. All later requests go to the sandbox's switch (see
//! `../../emulation/protocol.rs`).

use serde::{Deserialize, Serialize};

/// The first request to a sandbox: the nodes to create. The response follows when their namespaces
/// exist and their agents were executed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SandboxSetup {
    pub seed: u64,
    pub nodes: Vec<SetupNode>,
    pub made_of: NodeKind,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SetupNode {
    pub name: String,
    pub dir: String,
    /// The descriptor of the agent's end of its channel, inherited by the sandbox.
    pub channel: i32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum NodeKind {
    Namespaces {
        /// Whether the first two nodes also get a direct veth pair, as a baseline for benchmarks.
        direct_pair: bool,
    },
    Guests {
        /// The QEMU command line of each guest, without its network and its channel.
        commands: Vec<Vec<String>>,
    },
}

impl SandboxSetup {
    pub(super) fn has_direct_veth_pair(&self) -> bool {
        matches!(self.made_of, NodeKind::Namespaces { direct_pair: true })
    }
}

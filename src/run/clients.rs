//! Starts client processes on their nodes, performs the handshake, and links them to the driver.
//!
//! Each link has a reader task and a writer task. Responses reach the driver in arrival order.
//! Requests are queued in memory, bounded by the number of operations that a client may have open,
//! so a paused client does not delay the others.

mod launcher;

use std::collections::BTreeMap;
use std::time::Duration;

use systems::transport::TransportError;
use tokio::sync::mpsc;

pub use dispatcher::link::{ClientLink, FromClient, OpenConnections};
pub use launcher::ClientLauncher;

/// The handshake timeout. It is long because some clients must start a JVM first.
pub const HELLO_WITHIN: Duration = Duration::from_secs(40);

pub type Launchers = std::sync::Arc<BTreeMap<String, tokio::sync::Mutex<ClientLauncher>>>;

pub struct Clients {
    pub links: Vec<ClientLink>,
    /// The clients' output, with their index in `links`.
    pub incoming: mpsc::Receiver<(usize, FromClient)>,
    /// The launchers that restart clients after a fault has killed them.
    pub launchers: Launchers,
}

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The node could not start the client, or write to it.
    #[error(transparent)]
    Node(#[from] cluster::Error),
    #[error("the client exited before completing the handshake")]
    Ended,
    #[error(transparent)]
    Protocol(#[from] TransportError),
    /// The client lacks functions that the workload needs.
    #[error("the client `{client}` does not support: {}", .missing.join(", "))]
    MissingFunctions {
        /// The client's name from its handshake response.
        client: String,
        missing: Vec<String>,
    },
}

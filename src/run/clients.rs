//! Starts client processes on their nodes, performs the handshake, and links them to the driver.
//!
//! Each link has a reader task and a writer task. Responses reach the driver in arrival order.
//! Requests are queued in memory, bounded by the number of operations that a client may have open,
//! so a paused client does not delay the others.

mod launcher;

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::{Node, Pipe, PipeReader, PipeWriter, ServiceSpec};
use systems::protocol::{ClientHello, Hello};
use systems::transport::{Message, Transport, TransportError};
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

/// A connection to a client process that has completed the handshake.
pub struct ClientConnection {
    pub hello: ClientHello,
    pub stdin: PipeWriter,
    pub stdout: PipeReader,
    /// The protocol state. Requests are tagged with their ids.
    pub transport: Transport<u64>,
}

/// Starts a client process on a node and performs the handshake.
pub async fn start_and_handshake(
    node: &Node,
    spec: &ServiceSpec,
    hello: &Hello,
    within: Duration,
) -> Result<ClientConnection, ClientError> {
    let Pipe {
        stdin, mut stdout, ..
    } = node.spawn(spec).await?;
    let mut transport = Transport::default();
    transport.hello(hello);
    stdin.write(transport.take_output()).await?;
    let handshake = async {
        loop {
            transport.receive(&stdout.read().await.ok_or(ClientError::Ended)?);
            if let Some(Message::Hello(hello)) = transport.next_message().transpose()? {
                return Ok(ClientConnection {
                    hello,
                    stdin,
                    stdout,
                    transport,
                });
            }
        }
    };
    let connected = tokio::time::timeout(within, handshake).await;
    connected.map_err(|_| TransportError::HandshakeTimeout(within))?
}

fn require_supported_functions(hello: &ClientHello, functions: &[&str]) -> Result<(), ClientError> {
    let unknown = |function: &&str| !hello.can.iter().any(|can| can == *function);
    let missing = functions.iter().copied().filter(unknown);
    let missing: Vec<String> = missing.map(str::to_owned).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(ClientError::MissingFunctions {
        client: hello.client.clone(),
        missing,
    })
}

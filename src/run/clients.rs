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

pub use launcher::ClientLauncher;

/// The name under which a client program is known to its node's agent.
pub const CLIENT_SERVICE: &str = "client";
/// The handshake timeout. It is long because some clients must start a JVM first.
pub const HELLO_WITHIN: Duration = Duration::from_secs(40);

/// The launcher of each client node.
pub type Launchers = BTreeMap<String, tokio::sync::Mutex<ClientLauncher>>;

/// The client processes of a run.
pub struct Clients {
    /// The driver's end of each.
    pub links: Vec<ClientLink>,
    /// Their output, with their index in `links`.
    pub incoming: mpsc::Receiver<(usize, FromClient)>,
    /// What restarts them.
    pub launchers: Launchers,
}

/// What comes from a client program.
#[derive(Debug)]
pub enum FromClient {
    /// Some bytes of its output.
    Bytes(bytes::Bytes),
    /// It closed its output, or its node is gone.
    Closed,
    /// A new process has replaced it. Nothing more comes from the old one.
    Restarted(Box<ClientLink>),
}

/// The driver's end of a client program.
#[derive(Debug)]
pub struct ClientLink {
    /// The node that it runs on.
    pub name: String,
    /// Its response to the handshake.
    pub hello: ClientHello,
    /// Queues requests until [`ClientLink::send`]. They are tagged with their ids.
    pub transport: Transport<u64>,
    /// The queue of the writer task.
    pub out: mpsc::UnboundedSender<Vec<u8>>,
    /// Whether it has closed its output.
    pub is_dead: bool,
}

impl ClientLink {
    /// Passes the queued requests to the writer task.
    pub fn send(&mut self) {
        let output = self.transport.take_output();
        if !output.is_empty() {
            // A client that is gone is noticed by its closed output.
            let _ = self.out.send(output);
        }
    }
}

/// Why a client program cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// Its node could not start it, or not write to it.
    #[error(transparent)]
    Node(#[from] cluster::Error),
    /// It was gone at once.
    #[error("the client exited before completing the handshake")]
    Ended,
    /// It violated the protocol.
    #[error(transparent)]
    Protocol(#[from] TransportError),
    /// It does not know functions of the workload.
    #[error("the client `{client}` does not support: {}", .missing.join(", "))]
    Unable {
        /// What it calls itself.
        client: String,
        /// The functions.
        missing: Vec<String>,
    },
}

/// A connection to a client process that has completed the handshake.
pub struct ClientConnection {
    /// What it said of itself.
    pub hello: ClientHello,
    /// To its standard input.
    pub stdin: PipeWriter,
    /// From its standard output.
    pub stdout: PipeReader,
    /// The protocol state. Requests are tagged with their ids.
    pub transport: Transport<u64>,
}

/// Starts a client program on a node and says hello to it.
///
/// # Errors
/// [`ClientError`], if it does not start or does not answer as it must.
pub async fn greet(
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

fn check_can(hello: &ClientHello, functions: &[&str]) -> Result<(), ClientError> {
    let unknown = |function: &&str| !hello.can.iter().any(|can| can == *function);
    let missing = functions.iter().copied().filter(unknown);
    let missing: Vec<String> = missing.map(str::to_owned).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(ClientError::Unable {
        client: hello.client.clone(),
        missing,
    })
}

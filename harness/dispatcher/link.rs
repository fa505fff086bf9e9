//! The driver's end of the connections to client processes.

use systems::protocol::ClientHello;
use systems::transport::Transport;
use tokio::sync::mpsc;

/// Keeps the client processes running: they exit when their input or output is closed.
pub struct OpenConnections {
    pub links: Vec<ClientLink>,
    pub incoming: mpsc::Receiver<(usize, FromClient)>,
}

/// A message from a client's reader task to the driver.
#[derive(Debug)]
pub enum FromClient {
    /// A chunk of the client's output.
    Bytes(bytes::Bytes),
    /// The client closed its output, or its node is gone.
    Closed,
    /// A new process has replaced the client. The old one sends no more messages.
    Restarted(Box<ClientLink>),
}

/// The driver's end of the connection to a client process.
#[derive(Debug)]
pub struct ClientLink {
    /// The name of the client's node.
    pub name: String,
    pub hello: ClientHello,
    /// Queues requests until [`ClientLink::send`]. They are tagged with their ids.
    pub transport: Transport<u64>,
    /// The queue of the writer task.
    pub out: mpsc::UnboundedSender<Vec<u8>>,
    /// Whether the client has closed its output.
    pub is_dead: bool,
}

impl ClientLink {
    /// Passes the queued requests to the writer task.
    pub fn send(&mut self) {
        let output = self.transport.take_output();
        if !output.is_empty() {
            // Ignore failure: the reader detects a dead client by its closed output.
            let _ = self.out.send(output);
        }
    }
}

//! `schism up --publish`: forwards loopback ports to the servers. Each connection is relayed by a
//! process on a client node, so faults affect it like any client's.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use cluster::{Node, ServiceSpec};
use nix::sys::signal::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::session::SERVICE_PREFIX;

/// The hidden command that connects its standard streams to an address.
pub const RELAY: &str = "relay";

/// The published ports. Dropping this closes them.
pub struct Publisher {
    relay_node: Node,
    /// The path of schism on that node.
    executable: String,
    /// The next port to bind; 0 for any free one.
    next_port: u16,
    listeners: JoinSet<()>,
}

impl Publisher {
    pub fn new(relay_node: Node, executable: String, first_port: u16) -> Publisher {
        Publisher {
            relay_node,
            executable,
            next_port: first_port,
            listeners: JoinSet::new(),
        }
    }

    /// Forwards a loopback port to `to`, and returns its address.
    pub async fn publish(&mut self, to: SocketAddr) -> io::Result<SocketAddr> {
        let port = self.next_port;
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = bound.map_err(|error| {
            io::Error::other(format!(
                "port {port}: {error}; use `--publish` without a port"
            ))
        })?;
        self.next_port = port.saturating_add(u16::from(port > 0));
        let address = listener.local_addr()?;
        let argv = vec![self.executable.clone(), RELAY.to_owned(), to.to_string()];
        let node = self.relay_node.clone();
        self.listeners.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                // A failure, such as a lack of descriptors, affects only one connection.
                if let Ok((stream, _)) = listener.accept().await {
                    connections.spawn(forward(stream, node.clone(), argv.clone()));
                }
                while connections.try_join_next().is_some() {}
            }
        });
        Ok(address)
    }
}

/// Relays one connection, until the server closes it or the client is gone.
async fn forward(mut stream: TcpStream, node: Node, argv: Vec<String>) {
    let spec = ServiceSpec {
        name: format!("{SERVICE_PREFIX}{}", records::results::short_id()),
        argv,
        env: Vec::new(),
        log: ".schism-exec/relay".to_owned(),
    };
    if stream.set_nodelay(true).is_err() {
        return;
    }
    let Ok(mut pipe) = node.spawn(&spec).await else {
        return;
    };
    let (mut from_client, mut to_client) = stream.split();
    let upstream = async {
        let stdin = pipe.stdin;
        let mut buffer = vec![0; 64 << 10];
        while let length @ 1.. = from_client.read(&mut buffer).await.ok()? {
            stdin.write(buffer[..length].to_vec()).await.ok()?;
        }
        // A client that has finished sending may still read.
        drop(stdin);
        std::future::pending::<Option<()>>().await
    };
    let downstream = async {
        while let Some(bytes) = pipe.stdout.read().await {
            to_client.write_all(&bytes).await.ok()?;
        }
        Some(())
    };
    tokio::select! {
        _ = upstream => {}
        _ = downstream => {}
    }
    // Ignore failure: the relay has usually exited.
    let _ = node.kill(&spec.name, Signal::SIGKILL as i32).await;
}

/// Connects the standard streams to an address, until that closes the connection.
pub fn relay(to: SocketAddr) -> io::Result<()> {
    use std::io::{Read, Write};
    let mut server = std::net::TcpStream::connect(to)?;
    server.set_nodelay(true)?;
    let mut upstream = server.try_clone()?;
    std::thread::spawn(move || {
        // Ignore failure: the other direction then ends too.
        let _ = io::copy(&mut io::stdin().lock(), &mut upstream);
        let _ = upstream.shutdown(std::net::Shutdown::Write);
    });
    let mut stdout = io::stdout().lock();
    let mut buffer = vec![0; 64 << 10];
    while let length @ 1.. = server.read(&mut buffer)? {
        stdout.write_all(&buffer[..length])?;
        stdout.flush()?;
    }
    Ok(())
}

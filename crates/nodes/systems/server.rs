//! Server nodes and the services that run on them.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// A node that runs a system.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The node's name: `n1`, `n2`, ...
    pub name: String,
    /// The node's address in the test network.
    pub addr: IpAddr,
    /// The directory on the node for its data and configuration.
    pub dir: PathBuf,
}

impl Server {
    /// A fictitious server, for validating templates.
    pub(crate) fn placeholder(number: usize) -> Server {
        let last = u8::try_from(number).unwrap_or(u8::MAX);
        Server {
            name: format!("n{number}"),
            addr: [10, 9, 0, last].into(),
            dir: format!("/nodes/n{number}").into(),
        }
    }

    /// The socket address of a port on this server.
    pub fn port(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.addr, port)
    }
}

/// A process that runs on a node throughout a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// The service's name, unique on the node, such as `etcd`.
    pub name: String,
    /// The shell script that starts the service, run in the node's directory.
    pub script: String,
    /// Files to create before the first start: the path in the node's directory, and the content.
    pub files: Vec<(String, Vec<u8>)>,
}

/// The number of a server, from 1; `None` for any other node.
pub(crate) fn server_number(node: &str) -> Option<usize> {
    let number = node.strip_prefix('n')?.parse().ok();
    number.filter(|&number| number > 0 && node == format!("n{number}"))
}

/// A node's client port; the first port if the list has none for the node.
pub(crate) fn client_port_of(ports: &[u16], node: &str) -> u16 {
    let own = server_number(node).and_then(|number| ports.get(number - 1));
    own.or(ports.first()).copied().unwrap_or(0)
}

//! The names by which a cell refers to the programs on its nodes.

use super::suite::Cell;

/// The client function that reports readiness and the leader.
pub const STATUS: &str = "status";

/// The service name of the client process on a client node.
pub const CLIENT_SERVICE: &str = "client";

/// The services of the system or resource on a node.
pub fn service_names(cell: &Cell, node: &str) -> Vec<String> {
    cell.system_on_node(node)
        .services_on(node)
        .map(|(name, _)| name.to_owned())
        .collect()
}

//! Explains a failed startup with exit statuses and log excerpts.

use anyhow::bail;
use cluster::{Cluster, Node};

use super::layout::Layout;
use super::programs::log_file;
use crate::definitions::services::service_names;
use crate::definitions::suite::Cell;
use crate::run::clients::ClientError;
use crate::run::exits::{ExitRecord, Exits};
use support::sharing::logs::LOG_HEADING;

const LOG_LINES: usize = 12;

/// Fails if a service on any node has exited, so that startup does not wait for it.
pub async fn ensure_no_exits(cluster: &Cluster, exits: &Exits) -> anyhow::Result<()> {
    let Some(ExitRecord { node, service, how }) = exits.first_service_exit() else {
        return Ok(());
    };
    let log = match cluster.node(&node) {
        Some(node) => log_tail(node, &service).await,
        None => String::new(),
    };
    bail!("{node}: {service} exited ({how}, before it was ready){log}")
}

/// Adds the node and the tail of its standard error to the error of a client that did not start.
pub async fn explain_client_start<T>(
    node: &Node,
    service: &str,
    started: Result<T, ClientError>,
) -> anyhow::Result<T> {
    let error = match started {
        Ok(client) => return Ok(client),
        Err(error) => error,
    };
    let log = log_tail(node, service).await;
    bail!("{}: {error}{log}", node.name())
}

/// The last lines of a service's log with a heading; empty if there are none.
pub async fn log_tail(node: &Node, service: &str) -> String {
    match node.tail(&log_file(service), LOG_LINES).await {
        Ok(tail) if !tail.trim().is_empty() => {
            format!("\n{LOG_HEADING}\n{}", quotable(&tail))
        }
        _ => String::new(),
    }
}

/// A program's output without the colours that it adds for a terminal.
pub fn quotable(output: &str) -> String {
    let plain = anstream::adapter::strip_str(output).to_string();
    plain.trim_end().to_owned()
}

/// The log tails of all services, for a startup that timed out.
pub async fn log_tails(cell: &Cell, layout: &Layout, cluster: &Cluster) -> String {
    let mut words = Vec::new();
    for node in layout.service_nodes(cluster) {
        for service in service_names(cell, node.name()) {
            words.push(format!(
                "{}: {service}{}",
                node.name(),
                log_tail(node, &service).await
            ));
        }
    }
    words.join("\n")
}

/// Whether a server has logged that its disk is full. It may have removed what it could not complete, so the
/// disk need not show that any longer.
pub async fn has_lacked_space(cell: &Cell, layout: &Layout, cluster: &Cluster) -> bool {
    const LINES: usize = 200;
    for node in layout.service_nodes(cluster) {
        for service in service_names(cell, node.name()) {
            let tail = node.tail(&super::log_file(&service), LINES).await;
            if tail.is_ok_and(|tail| tail.to_lowercase().contains("no space left")) {
                return true;
            }
        }
    }
    false
}

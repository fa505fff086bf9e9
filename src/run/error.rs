//! The messages that several stages share. A stage's error is only shown, so it has no type of its own.

use std::fmt::Display;

use anyhow::anyhow;
use cluster::Node;

/// Puts a place, such as a node or a file, before an error's message.
pub fn error_in<E: Display>(place: impl Display) -> impl Fn(E) -> anyhow::Error {
    move |error| anyhow!("{place}: {error}")
}

pub fn service_error(node: &Node, service: &str) -> impl Fn(cluster::Error) -> anyhow::Error {
    error_in(format!("{}: {service}", node.name()))
}

pub fn not_ready(within: impl Display, why: impl Display) -> anyhow::Error {
    anyhow!("not ready within {within}: {why}")
}

//! Reads of each server's own state: at the end of a run, and before a member is removed.

use crate::generator::{Generator, Op, each_ok};
use crate::workload::Setup;

/// The number of attempts on one server, which may reject reads because it is a follower.
pub(crate) const ATTEMPTS: u64 = 3;
pub(crate) const PAUSE_NS: u64 = 200_000_000;

/// Performs each operation through any server, with retries.
pub(crate) fn run_ops_on_any_server(ops: impl IntoIterator<Item = Op>) -> Box<dyn Generator> {
    each_ok(ops, 20, 500_000_000).boxed()
}

/// Performs each operation through any server, and then through every server.
pub(crate) fn run_ops_on_all_servers(ops: &[Op], setup: &Setup) -> Box<dyn Generator> {
    let servers = 0..setup.servers.len();
    let each = servers.flat_map(|server| ops.iter().map(move |op| op.clone().on_server(server)));
    run_ops_on_any_server(ops.to_vec())
        .then(each_ok(each, 2, PAUSE_NS))
        .boxed()
}

/// Performs these reads, with retries, on a member that is about to be removed. The workload's
/// checker validates the results.
pub(crate) fn read_on_departing_member(ops: impl IntoIterator<Item = Op>) -> Box<dyn Generator> {
    each_ok(ops, ATTEMPTS, PAUSE_NS).boxed()
}

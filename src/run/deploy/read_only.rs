//! Tells a client which functions of a user's workload have no effect, so that their errors are
//! definite failures.

use history::Access;
use serde_json::{Map, Value};
use systems::System;

use crate::definitions::suite::{CellWorkload, find_user_workload};

/// The handshake parameter with the list.
const READ_ONLY_FUNCTIONS: &str = "read_only_functions";
/// These count as reads, but checkers expect that they consume what they return.
const CONSUMING: [&str; 2] = ["drain", "poll"];

/// The handshake parameters of a workload. The client modules know the reads of the built-in ones.
pub fn hello_params(system: &System, one: &CellWorkload) -> Map<String, Value> {
    let mut params = one.workload.header_params(&one.params);
    let Some(own) = find_user_workload(system, one.name()) else {
        return params;
    };
    let functions = one.declaration().operations.functions;
    // A read that `then` links to another call takes or returns something, such as a read lock.
    let is_linked = |f: &str| {
        own.then
            .iter()
            .any(|(&first, &next)| f == first || f == next)
    };
    let reads = functions
        .iter()
        .filter(|(_, operation)| operation.access == Access::Read)
        .map(|(f, _)| f.as_str())
        .filter(|f| !CONSUMING.contains(f) && !is_linked(f));
    let status = Some("status").filter(|&f| !functions.contains_key(f));
    params.insert(
        READ_ONLY_FUNCTIONS.to_owned(),
        reads.chain(status).collect(),
    );
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_declared_reads_without_an_effect_are_listed() {
        let dir = tempfile::tempdir().unwrap();
        let definition = "extends = 'conclave'\n[workloads.own.functions]\n\
            get = { access = 'write' }\npeek = { access = 'read' }\nread = {}\ndrain = {}\n\
            enter = { access = 'read', then = 'leave' }\nleave = {}";
        std::fs::write(dir.path().join("system.toml"), definition).unwrap();
        let system = System::load(dir.path()).unwrap();
        let workload = crate::definitions::suite::workloads_of(&system)
            .find(|it| it.name() == "own")
            .unwrap();
        let params = params::Params::resolve(workload.params(), []).unwrap();
        assert_eq!(
            hello_params(&system, &CellWorkload { workload, params })[READ_ONLY_FUNCTIONS],
            serde_json::json!(["peek", "read", "status"])
        );
    }
}

//! The declaration of a workload, which lets the controller, the verdict policy and the test tools
//! work without knowing any workload by name.

use history::{Access, History, Keys, Operation, Operations};
use params::Params;
use serde_json::Value;

use crate::generator::Generator;

type HistoryReads = fn(&Params, &History) -> Box<dyn Generator>;

/// A workload's metadata: its functions, how their progress is tracked, and the settings that a
/// suite may derive or vary.
#[derive(Debug, Clone, Default)]
pub struct Declaration {
    /// The workload's functions, and whether progress is tracked per key. A run records this in its
    /// history.
    pub operations: Operations,
    /// Whether the workload reads from the servers while faults are active. A suite then reserves
    /// one thread per server for reads.
    pub reads_servers: bool,
    /// Whether it follows a script, whose end ends the run. Its own checkers then judge its progress.
    pub is_scripted: bool,
    /// Whether its final reads remove the data that they read.
    pub has_consuming_reads: bool,
    /// Whether it may observe the data of other workloads, so that a search runs it alone.
    pub observes_whole_store: bool,
    /// Whether its keys are integers from 0, which another workload of the cell may use too.
    pub has_numbered_keys: bool,
    /// The shortest `op-timeout` that a suite may derive, in nanoseconds.
    pub op_timeout_min_ns: u64,
    /// Overrides the default of `coverage.min-ok`, the minimum number of successful operations.
    pub min_ok: Option<u64>,
    /// The parameters that change the load but not what the system must guarantee.
    pub tunable: Vec<&'static str>,
    /// The parameters that change what the system must guarantee: all that are not tunable. A
    /// correct system passes with their defaults, except for those in [`safe`](Self::safe).
    pub promise: Vec<&'static str>,
    /// The value with which a correct system passes, for each parameter of the promise whose
    /// default is another.
    pub safe: Vec<(&'static str, Value)>,
    /// The parameter and value with which a correct system passes if its locks have no fencing
    /// tokens.
    pub without_tokens: Option<(&'static str, Value)>,
    /// The parameters that a phase may change during a run, besides `rate`. The generator receives
    /// their values in a [`RECONFIGURE`](crate::generator::RECONFIGURE) update.
    pub adjustable: Vec<&'static str>,
    /// The functions that clients know by another name, each with that name.
    pub sent_as: Vec<(&'static str, &'static str)>,
    /// What the workload's checkers leave unchecked with these parameters. A verdict states it.
    pub blind_spots: Vec<&'static str>,
    /// Builds a generator that reads from a server that is about to be removed, given the
    /// workload's parameters and the history so far. It runs on one thread, concurrently with the
    /// workload, until the server returns every acknowledged write or rejects the reads.
    pub member_reads: Option<HistoryReads>,
    /// Builds the final reads that depend on which keys the run has written. They follow the other final reads.
    pub rereads: Option<HistoryReads>,
}

impl Declaration {
    /// Declares functions that succeed continually on a healthy system.
    #[must_use]
    pub fn steady(self, access: Access, functions: &[&str]) -> Declaration {
        self.with_client_functions(Operation::steady(access), functions)
    }

    /// Declares functions that may have no successful call for long periods, even on a healthy
    /// system.
    #[must_use]
    pub fn occasional(self, access: Access, functions: &[&str]) -> Declaration {
        self.with_client_functions(Operation::occasional(access), functions)
    }

    /// Tracks progress separately for each key.
    #[must_use]
    pub fn keys(mut self, keys: Keys) -> Declaration {
        self.operations.keys = keys;
        self
    }

    /// Declares that the workload reads from the servers during faults, if the read `ratio` is
    /// above zero.
    #[must_use]
    pub fn reading(mut self, ratio: f64) -> Declaration {
        self.reads_servers = ratio > 0.0;
        self
    }

    /// Sets [`has_consuming_reads`](Self::has_consuming_reads).
    #[must_use]
    pub fn consuming_at_the_end(mut self) -> Declaration {
        self.has_consuming_reads = true;
        self
    }

    /// Sets [`member_reads`](Self::member_reads).
    #[must_use]
    pub fn reading_members(mut self, reads: HistoryReads) -> Declaration {
        self.member_reads = Some(reads);
        self
    }

    /// Sets [`rereads`](Self::rereads).
    #[must_use]
    pub fn rereading(mut self, reads: HistoryReads) -> Declaration {
        self.rereads = Some(reads);
        self
    }

    /// Adds a blind spot, if there is one.
    #[must_use]
    pub fn not_checking(mut self, blind_spot: Option<&'static str>) -> Declaration {
        self.blind_spots.extend(blind_spot);
        self
    }

    /// Declares how long a healthy system may take to reply.
    #[must_use]
    pub fn waiting_up_to(mut self, ns: u64) -> Declaration {
        self.op_timeout_min_ns = ns;
        self
    }

    /// Adds tunable parameters.
    #[must_use]
    pub fn tunable(mut self, params: &[&'static str]) -> Declaration {
        self.tunable.extend(params);
        self
    }

    /// Adds parameters that change what the system must guarantee, and whose defaults are safe.
    #[must_use]
    pub fn promise(mut self, params: &[&'static str]) -> Declaration {
        self.promise.extend(params);
        self
    }

    /// Adds a parameter of the promise that a correct system needs to be set to `value`.
    #[must_use]
    pub fn safe(mut self, param: &'static str, value: impl Into<Value>) -> Declaration {
        self.safe.push((param, value.into()));
        self.promise(&[param])
    }

    fn with_client_functions(mut self, operation: Operation, functions: &[&str]) -> Declaration {
        let named = functions.iter().map(|&name| (name.to_owned(), operation));
        self.operations.functions.extend(named);
        self
    }
}

/// The base declaration that all lease workloads extend.
pub(crate) fn base_lease_declaration() -> Declaration {
    Declaration::default()
        .occasional(Access::Write, &["acquire", "renew", "release"])
        .occasional(Access::Resource, &["get"])
        .keys(Keys::Key)
        // A request that times out may cost a holder its lease.
        .waiting_up_to(5_000_000_000)
        .tunable(&["clients", "route", "ttl", "handovers", "backoff"])
        .promise(&["drift"])
}

#[cfg(test)]
mod tests {
    use params::Params;

    use crate::WORKLOADS;

    #[test]
    fn every_workload_declares_its_functions() {
        for workload in WORKLOADS {
            let name = workload.name();
            let params = Params::resolve(workload.params(), []).unwrap();
            let declaration = workload.declaration(&params).expect(name);
            if declaration.is_scripted {
                assert!(declaration.operations.functions.is_empty(), "{name}");
                continue;
            }
            let (functions, declared) = (
                workload.functions(&params),
                &declaration.operations.functions,
            );
            for (function, _) in &functions {
                assert!(declared.contains_key(*function), "{name}: {function}");
            }
            let has_steady = declared.values().any(|operation| operation.steady);
            assert_eq!(has_steady, !functions.is_empty(), "{name}");
        }
    }

    #[test]
    fn every_parameter_is_either_tunable_or_part_of_the_promise() {
        for workload in WORKLOADS {
            let params = Params::resolve(workload.params(), []).unwrap();
            let declaration = workload.declaration(&params).unwrap();
            let mut declared = [declaration.tunable, declaration.promise].concat();
            let mut all: Vec<&str> = workload.params().iter().map(|param| param.name).collect();
            declared.sort_unstable();
            all.sort_unstable();
            assert_eq!(declared, all, "{}", workload.name());
        }
    }

    #[test]
    fn safe_values_are_valid_and_fence_every_holder() {
        for workload in WORKLOADS {
            let defaults = Params::resolve(workload.params(), []).unwrap();
            let safe = workload.declaration(&defaults).unwrap().safe;
            let given = safe.into_iter().map(|(name, v)| (name.to_owned(), v));
            let params = Params::resolve(workload.params(), given).unwrap();
            workload.validate(&params).unwrap();
            if workload.params().iter().any(|param| param.name == "holder") {
                assert_eq!(params.text("holder"), "fenced", "{}", workload.name());
            }
        }
    }
}

//! The declaration of a workload, which lets the controller, the verdict policy and the test tools
//! work without knowing any workload by name.

use history::{Access, History, Keys, Operation, Operations};
use params::Params;

use crate::generator::Generator;

type MemberReads = fn(&Params, &History) -> Box<dyn Generator>;

/// A workload's functions, its units of progress, and what a suite may derive or vary.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Declaration {
    /// The functions and units of progress. A run records them in its history.
    pub operations: Operations,
    /// Whether it reads from the servers while faults are active. A suite then gives each server
    /// a thread that stays free for reads.
    pub reads_servers: bool,
    /// The shortest `op-timeout` that a suite may derive, in nanoseconds.
    pub op_timeout_min_ns: u64,
    /// The default of `coverage.min-ok`, if it is not the usual one.
    pub min_ok: Option<u64>,
    /// The parameters that change the load but not what the system must guarantee.
    pub tunable: Vec<&'static str>,
    /// Builds the reads of a server that is about to be removed, from the workload's parameters and
    /// the history so far. They run on one thread concurrently with the workload, and all go to
    /// that server. They end when it returns every acknowledged write, or rejects them.
    pub member_reads: Option<MemberReads>,
}

impl Declaration {
    /// Adds functions that succeed throughout a run of a healthy system.
    #[must_use]
    pub fn steady(self, access: Access, functions: &[&str]) -> Declaration {
        self.with_functions(Operation::steady(access), functions)
    }

    /// Adds functions that may be absent for long periods of a healthy run.
    #[must_use]
    pub fn occasional(self, access: Access, functions: &[&str]) -> Declaration {
        self.with_functions(Operation::occasional(access), functions)
    }

    /// Makes each key a unit of progress.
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

    /// Sets [`member_reads`](Self::member_reads).
    #[must_use]
    pub fn reading_members(mut self, reads: MemberReads) -> Declaration {
        self.member_reads = Some(reads);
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

    fn with_functions(mut self, operation: Operation, functions: &[&str]) -> Declaration {
        let named = functions.iter().map(|&name| (name.to_owned(), operation));
        self.operations.functions.extend(named);
        self
    }
}

/// The declaration shared by all lease workloads, which each of them extends.
pub(crate) fn for_leases() -> Declaration {
    Declaration::default()
        .occasional(Access::Write, &["acquire", "renew", "release"])
        .occasional(Access::Resource, &["get"])
        .keys(Keys::Key)
        // A request that times out may cost a holder its lease.
        .waiting_up_to(5_000_000_000)
        .tunable(&["clients"])
}

#[cfg(test)]
mod tests {
    use params::Params;

    use crate::WORKLOADS;

    #[test]
    fn every_workload_declares_its_functions_and_names_real_parameters() {
        for workload in WORKLOADS {
            let name = workload.name();
            let params = Params::resolve(workload.params(), []).unwrap();
            let declaration = workload.declaration(&params).expect(name);
            let (functions, declared) = (
                workload.functions(&params),
                &declaration.operations.functions,
            );
            for (function, _) in &functions {
                assert!(declared.contains_key(*function), "{name}: {function}");
            }
            let has_steady = declared.values().any(|operation| operation.steady);
            assert_eq!(has_steady, !functions.is_empty(), "{name}");
            for tunable in declaration.tunable {
                let mut all = workload.params().iter();
                assert!(all.any(|param| param.name == tunable), "{name}: {tunable}");
            }
        }
    }
}

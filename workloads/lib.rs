//! Client workloads, and the generator combinators that they are built from.
//!
//! A [`Workload`] defines a generator, its operations, and the properties that its histories can be
//! checked for. To add one, create its file and register it in [`WORKLOADS`]. The combinators are
//! in [`generator`], a runner polls a [`Driver`], and [`simulate`] tests workloads without a
//! cluster.

pub mod client_checks;
pub mod docs;
pub mod driver;
pub mod generator;
pub mod simulate;

mod append;
mod bank;
mod clients;
mod counter;
mod declaration;
mod herd;
mod holder;
mod ids;
mod job;
mod leader;
mod lock;
mod message_log;
mod observed;
mod queue;
mod readers;
mod register;
mod set;
mod status;
mod tablets;
mod transactions;
mod watch;
mod wr;

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value};

pub use declaration::Declaration;
pub use driver::{Driver, Step};
pub use generator::Generator;
pub use holder::{CLIENT_EXITED, TARGETED, is_grant, is_loss};
pub use random;

/// All workloads, in the order in which they are listed.
pub static WORKLOADS: &[&dyn Workload] = &[
    &lock::Lock,
    &leader::Leader,
    &job::Job,
    &tablets::Tablets,
    &herd::Herd,
    &register::Register,
    &set::Set,
    &ids::Ids,
    &counter::Counter,
    &watch::Watch,
    &append::Append,
    &wr::Wr,
    &bank::Bank,
    &queue::Queue,
    &message_log::MessageLog,
    &observed::Observed,
    &status::Status,
];

/// The workload that has no clients, for systems that report their own operations.
pub const OBSERVED: &str = "observed";

/// The default workload of a cell: it only records the leaders that servers report.
pub const STATUS: &str = "status";

/// The header parameter that restricts the target `holder` and the trigger `grant` to one lock.
pub const HOLDER_KEY: &str = "holder_key";

/// The workloads that send requests through a client.
pub fn driven() -> impl Iterator<Item = &'static dyn Workload> {
    WORKLOADS
        .iter()
        .copied()
        .filter(|workload| ![OBSERVED, STATUS].contains(&workload.name()))
}

/// The workload with this name.
pub fn find(name: &str) -> Option<&'static dyn Workload> {
    WORKLOADS
        .iter()
        .copied()
        .find(|workload| workload.name() == name)
}

/// The operations that clients perform, and the properties that their histories are checked for.
pub trait Workload: Sync {
    /// The name used in suites.
    fn name(&self) -> &'static str;

    /// A description of its operations and purpose, in one or two sentences.
    fn about(&self) -> &'static str;

    /// Its operations and how to interpret them in a history, as Markdown.
    fn details(&self) -> &'static str;

    /// The functions that its operations call, each with its meaning, which is all that reports,
    /// charts and the nemesis use. A client must implement them all.
    fn functions(&self, params: &Params) -> Vec<(&'static str, Meaning)>;

    /// Which of its functions read and write, its units of progress, and what a suite may derive
    /// or vary. Every registered workload has one.
    fn declaration(&self, _params: &Params) -> Option<Declaration> {
        None
    }

    /// The steps with which `schism client-test` tests a client. Every workload of [`driven`] has
    /// them.
    fn client_checks(&self) -> Option<client_checks::ClientChecks> {
        None
    }

    /// The parameters that a suite may set.
    fn params(&self) -> &'static [Param];

    /// Checks the constraints between the parameters.
    ///
    /// # Errors
    /// [`Error::Param`] that names the parameter to change.
    fn validate(&self, params: &Params) -> Result<(), Error>;

    /// The properties that its histories are checked for.
    fn checkers(&self, params: &Params) -> Vec<&'static str>;

    /// The derived parameters for checkers and clients (`ttl_ms`, `holder`, ...), which are stored
    /// in the history header.
    fn header_params(&self, params: &Params) -> Map<String, Value>;

    /// The number of client nodes, and of logical processes on each. A lock holder has its own node
    /// and process, so that it can be paused alone.
    fn placement(&self, params: &Params) -> Placement;

    /// The configuration of the protected resource (conclave's vault, on its own node), if the
    /// workload needs one.
    fn vault(&self, params: &Params) -> Option<Vault> {
        let _ = params;
        None
    }

    /// The main generator, which runs until the test's time limit.
    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator>;

    /// The generator that runs after healing, typically final reads on every node.
    fn final_generator(&self, params: &Params, setup: &Setup) -> Option<Box<dyn Generator>> {
        let _ = (params, setup);
        None
    }

    /// A request that shows whether the system works again after healing, for workloads whose
    /// final reads do not reach the system.
    fn recovery_probe(&self, _params: &Params) -> Option<Box<dyn Generator>> {
        None
    }
}

/// The number of client nodes and processes of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    /// Client nodes `c1`, `c2`, ...; each runs one client program.
    pub client_nodes: usize,
    /// Logical processes that each client program multiplexes.
    pub processes_per_node: usize,
}

impl Placement {
    /// The total number of client threads.
    pub fn threads(&self) -> usize {
        self.client_nodes * self.processes_per_node
    }
}

/// The configuration of the protected resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vault {
    /// Whether the resource rejects tokens older than one that it has seen.
    pub fencing: bool,
}

/// The run's servers, threads and seed, from which a generator is built.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The server nodes by name.
    pub servers: Vec<String>,
    /// How many client threads there are; a thread runs one process at a time.
    pub threads: usize,
    /// The seed of the stream `workload`.
    pub seed: u64,
}

/// Why a workload's parameters are invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A well-formed parameter value that violates a constraint.
    #[error("`{name}`: {reason}")]
    Param {
        /// The parameter to change.
        name: &'static str,
        /// The violated constraint.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_registry_matches_the_workload_files() {
        let directory = std::fs::read_dir(env!("CARGO_MANIFEST_DIR")).unwrap();
        let files: BTreeSet<String> = directory
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
            .filter(|path| {
                let text = std::fs::read_to_string(path).unwrap();
                text.lines()
                    .any(|line| line.starts_with("impl Workload for "))
            })
            .map(|path| {
                path.file_stem()
                    .unwrap()
                    .to_str()
                    .unwrap()
                    .replace('_', "-")
            })
            .collect();
        let listed: BTreeSet<String> = WORKLOADS
            .iter()
            .map(|workload| workload.name().to_owned())
            .collect();
        assert_eq!(files, listed);
        assert_eq!(listed.len(), WORKLOADS.len(), "a name is listed twice");
    }

    #[test]
    fn the_defaults_are_valid_and_every_operation_is_declared() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            for param in workload.params() {
                param.check(&param.default()).unwrap();
            }
            workload.validate(&params).unwrap();
            assert_eq!(find(workload.name()).unwrap().name(), workload.name());

            let placement = workload.placement(&params);
            let setup = Setup {
                servers: ["n1", "n2", "n3"].map(str::to_owned).to_vec(),
                threads: placement.threads(),
                seed: 1,
            };
            let functions = workload.functions(&params);
            let generators = [
                Some(workload.generator(&params, &setup)),
                workload.final_generator(&params, &setup),
            ];
            for generator in generators.into_iter().flatten() {
                let trace = simulate::simulate(
                    generator,
                    setup.threads,
                    60_000_000_000,
                    simulate::imperfect(1_000_000),
                );
                assert!(!trace.events.is_empty());
                for event in trace.invocations() {
                    assert!(functions.iter().any(|(f, _)| *f == event.f), "{}", event.f);
                    assert!(event.server.is_none_or(|server| server < 3));
                }
            }
        }
    }

    /// A seed must keep producing the same operations, or old plans could not be replayed.
    #[test]
    fn the_traces_are_pinned() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            let setup = Setup {
                servers: ["n1", "n2", "n3"].map(str::to_owned).to_vec(),
                threads: 3,
                seed: 7,
            };
            let model = simulate::imperfect(1_500_000);
            let generator = workload.generator(&params, &setup);
            let trace = simulate::simulate(generator, 3, 2_000_000_000, model);
            let lines: String = trace
                .events
                .iter()
                .take(80)
                .map(ToString::to_string)
                .collect();
            docs::assert_golden(&format!("workloads/golden/{}.txt", workload.name()), &lines);
        }
    }

    #[test]
    fn the_seed_determines_the_trace() {
        for workload in driven() {
            let params = Params::resolve(workload.params(), []).unwrap();
            let run = |seed| {
                let setup = Setup {
                    servers: ["n1", "n2", "n3"].map(str::to_owned).to_vec(),
                    threads: 3,
                    seed,
                };
                simulate::simulate(
                    workload.generator(&params, &setup),
                    3,
                    10_000_000_000,
                    simulate::imperfect(1_000_000),
                )
            };
            assert_eq!(run(1), run(1), "{}", workload.name());
            assert_ne!(run(1), run(2), "{}", workload.name());
        }
    }
}

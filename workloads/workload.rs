//! The interface of a workload, and the names that the controller shares with workloads.

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value};

use crate::client_checks::ClientChecks;
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::Generator;

/// The name of the workload without clients, for systems that report their own operations.
pub const OBSERVED: &str = "observed";

/// The name of the default workload, which only records the leaders that servers report.
pub const STATUS: &str = "status";

/// The name of the workload that repeats a user's command.
pub const COMMAND: &str = "command";

/// The header parameter that restricts the target `holder` and the trigger `grant` to one lock.
pub const HOLDER_KEY: &str = "holder_key";

/// The operations that clients perform, and the properties that their histories are checked for.
pub trait Workload: Sync {
    /// The name used in suites.
    fn name(&self) -> &'static str;

    /// A description of the workload's operations and purpose, in one or two sentences.
    fn about(&self) -> &'static str;

    /// The workload's operations and how to interpret them in a history, as Markdown.
    fn details(&self) -> &'static str;

    /// The client functions that the workload calls; a client must implement them all. Reports,
    /// charts and the nemesis identify each function only by its [`Meaning`].
    fn functions(&self, params: &Params) -> Vec<(&'static str, Meaning)>;

    /// Which functions read and write, how their progress is tracked, and the settings that a suite
    /// may derive or vary. Every registered workload returns `Some`.
    fn declaration(&self, _params: &Params) -> Option<Declaration> {
        None
    }

    /// The steps with which `schism client-test` tests a client. Every workload of [`driven`](crate::driven) has
    /// them.
    fn client_checks(&self) -> Option<ClientChecks> {
        None
    }

    /// The parameters that a suite may set.
    fn params(&self) -> &'static [Param];

    /// Checks the constraints between the parameters.
    ///
    /// # Errors
    /// [`Error::Param`] that names the parameter to change.
    fn validate(&self, params: &Params) -> Result<(), Error>;

    /// The names of the checkers that run on the workload's histories.
    fn checkers(&self, params: &Params) -> Vec<&'static str>;

    /// The derived parameters for checkers and clients (`ttl_ms`, `holder`, ...), which are stored
    /// in the history header.
    fn header_params(&self, params: &Params) -> Map<String, Value>;

    /// The number of client nodes, and of logical processes on each. A lock holder has its own node
    /// and process, so that it can be paused alone.
    fn placement(&self, params: &Params) -> Placement;

    /// The configuration of the protected resource, which runs on its own node, if the workload
    /// needs one.
    fn vault(&self, _params: &Params) -> Option<Vault> {
        None
    }

    /// The main generator, which runs until the test's time limit.
    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator>;

    /// The generator that runs after healing, typically final reads on every node.
    fn final_generator(&self, _params: &Params, _setup: &Setup) -> Option<Box<dyn Generator>> {
        None
    }

    /// Like [`Workload::final_generator`], for the keys that a generator program chose.
    fn final_reads_of(&self, _keys: &[Value], _setup: &Setup) -> Option<Box<dyn Generator>> {
        None
    }

    /// A request that shows whether the system has recovered after healing, for workloads whose
    /// final reads go only to the protected resource.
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
    /// The seed for the workload's random choices.
    pub seed: u64,
}

#[cfg(test)]
impl Setup {
    /// A setup with the servers `n1` to `n{servers}`.
    pub(crate) fn with_servers(servers: usize, threads: usize, seed: u64) -> Setup {
        Setup {
            servers: (1..=servers).map(|at| format!("n{at}")).collect(),
            threads,
            seed,
        }
    }
}

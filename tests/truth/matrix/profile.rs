//! A workload's operations and traffic, derived from its declarations and from simulations of its
//! generators.

use std::collections::BTreeSet;

use history::{Access, Keys, Meaning, Operations};
use params::{ParamKind, Params};
use serde_json::{Map, Value, json};
use workloads::simulate::{self, Trace};
use workloads::{Generator, Setup, Workload};

use crate::order::Request;

/// The names of the consensus groups when the client proxy simulates a sharded system.
pub const GROUPS: [&str; 2] = ["g1", "g2"];

const SIMULATED_NS: u64 = 2_000_000_000;
const SIMULATED_LATENCY_NS: u64 = 1_000_000;

#[derive(Clone)]
pub struct WorkloadProfile {
    workload: &'static dyn Workload,
    settings: Map<String, Value>,
    params: Params,
    operations: Operations,
    /// The functions that reach the system's client.
    functions: Vec<(&'static str, Meaning)>,
}

/// Whether a workload's operations address keys, servers and groups.
pub struct Traffic {
    pub has_keys: bool,
    pub has_servers: bool,
    /// Whether the operations fall into more than one of the [`GROUPS`].
    pub spans_groups: bool,
}

impl WorkloadProfile {
    pub fn for_workload(workload: &'static dyn Workload) -> WorkloadProfile {
        let settings = settings_that_enable_fencing(workload);
        let params = Params::resolve(workload.params(), settings.clone());
        let params = params.expect("the settings are declared choices");
        let operations = workload.declaration(&params).unwrap_or_default().operations;
        let mut functions = workload.functions(&params);
        functions.retain(|(f, _)| {
            let declared = operations.functions.get(*f);
            declared.is_some_and(|operation| operation.access != Access::Resource)
        });
        WorkloadProfile {
            workload,
            settings,
            params,
            operations,
            functions,
        }
    }

    pub fn name(&self) -> &'static str {
        self.workload.name()
    }

    /// The `workload-params` of the workload's cells.
    pub fn settings(&self) -> &Map<String, Value> {
        &self.settings
    }

    pub fn has_resource(&self) -> bool {
        self.workload.vault(&self.params).is_some()
    }

    pub fn checkers(&self) -> Vec<&'static str> {
        self.workload.checkers(&self.params)
    }

    /// The functions that reach the system's client.
    pub fn functions(&self) -> impl Iterator<Item = (&'static str, Meaning)> {
        self.functions.iter().copied()
    }

    /// Whether a client function has this access, alone or in a transaction.
    pub fn has_function_with_access(&self, access: Access) -> bool {
        let mut all = self
            .functions()
            .filter_map(|(f, _)| self.function_access(f));
        all.any(|other| other == access || other == Access::Transaction)
    }

    fn function_access(&self, f: &str) -> Option<Access> {
        Some(self.operations.functions.get(f)?.access)
    }

    pub fn is_write(&self, request: &Request) -> bool {
        match (self.function_access(&request.f), request.value.as_array()) {
            (Some(Access::Transaction), Some(steps)) => steps.iter().any(|step| step[0] != "r"),
            (access, _) => access == Some(Access::Write),
        }
    }

    /// The kind of an operation: its function, and for a transaction whether it writes.
    pub fn operation_kind(&self, request: &Request) -> String {
        self.operation_kind_of(&request.f, self.is_write(request))
    }

    fn operation_kind_of(&self, f: &str, is_write: bool) -> String {
        match self.function_access(f) {
            Some(Access::Transaction) if is_write => format!("writing-{f}"),
            Some(Access::Transaction) => format!("read-only-{f}"),
            _ => f.to_owned(),
        }
    }

    /// Every kind of operation that reaches the system's client.
    pub fn operation_kinds(&self) -> Vec<String> {
        let both = |(f, _)| [true, false].map(|is_write| self.operation_kind_of(f, is_write));
        let mut kinds: Vec<String> = self.functions().flat_map(both).collect();
        kinds.dedup();
        kinds
    }

    /// The key of an operation, if the workload tracks availability per key.
    pub fn operation_key<'r>(&self, request: &'r Request) -> Option<&'r Value> {
        let key = match self.operations.keys {
            Keys::Key => &request.key,
            Keys::FirstStep => &request.value[0][1],
            _ => return None,
        };
        (!key.is_null()).then_some(key)
    }

    /// The group of an operation, by its key or else by the value that it writes.
    pub fn shard_group(&self, request: &Request) -> Option<&'static str> {
        let written = (self.is_write(request)).then_some(&request.value);
        let text = self.operation_key(request).or(written)?.to_string();
        Some(GROUPS[text.bytes().map(usize::from).sum::<usize>() % GROUPS.len()])
    }

    /// The reply that a notification-waiting function gives when no notification arrives; `None`
    /// for other functions.
    pub fn reply_if_no_notification(&self, f: &str) -> Option<Value> {
        // With the meaning `Read`, `poll` fetches stored messages instead.
        match self.functions().find(|(name, _)| *name == f)? {
            ("poll", Meaning::Other) => Some(json!({"x": "fail", "error": "empty"})),
            ("wait", Meaning::Other) => Some(json!({"x": "ok"})),
            _ => None,
        }
    }

    pub fn simulate_traffic(&self) -> Traffic {
        let trace = self.simulate(
            self.workload
                .generator(&self.params, &self.generator_setup()),
        );
        let requests = self.client_requests(&trace);
        let groups: BTreeSet<_> = requests
            .iter()
            .filter_map(|one| self.shard_group(one))
            .collect();
        Traffic {
            has_keys: requests
                .iter()
                .any(|request| self.operation_key(request).is_some()),
            has_servers: trace.invocations().any(|event| event.server.is_some()),
            spans_groups: groups.len() > 1,
        }
    }

    /// The distinct reads at the end of a run, which cover the state of a server.
    pub fn final_reads(&self) -> Vec<Request> {
        let Some(generator) = self
            .workload
            .final_generator(&self.params, &self.generator_setup())
        else {
            return Vec::new();
        };
        let mut reads = Vec::new();
        for request in self.client_requests(&self.simulate(generator)) {
            if self.is_data_read(&request) && !reads.contains(&request) {
                reads.push(request);
            }
        }
        reads
    }

    /// Whether an operation returns stored data and changes none.
    pub fn is_data_read(&self, request: &Request) -> bool {
        let is_data = |(f, meaning)| f == request.f && meaning != Meaning::Other;
        !self.is_write(request) && self.functions().any(is_data)
    }

    fn generator_setup(&self) -> Setup {
        Setup {
            servers: ["n1", "n2", "n3"].map(str::to_owned).to_vec(),
            threads: self.workload.placement(&self.params).threads(),
            seed: 1,
        }
    }

    fn simulate(&self, generator: Box<dyn Generator>) -> Trace {
        let model = simulate::perfect(SIMULATED_LATENCY_NS);
        simulate::simulate(
            generator,
            self.generator_setup().threads,
            SIMULATED_NS,
            model,
        )
    }

    /// The invocations of a simulation that would reach the system's client.
    fn client_requests(&self, trace: &Trace) -> Vec<Request> {
        let invocations = trace.invocations();
        let requests = invocations
            .filter(|event| self.functions().any(|(f, _)| f == event.f))
            .map(|event| Request {
                f: event.f.to_owned(),
                key: event.key.clone(),
                value: event.value.clone(),
            });
        requests.collect()
    }
}

/// The workload setting that makes the protected resource check fencing tokens, if it does not by
/// default. Without it, a correct system can show stale writes.
fn settings_that_enable_fencing(workload: &dyn Workload) -> Map<String, Value> {
    let choices = workload.params().iter().flat_map(|param| {
        let choices = match param.kind {
            ParamKind::Choice(choices) => choices,
            _ => &[],
        };
        let setting = |&choice| Map::from_iter([(param.name.to_owned(), Value::from(choice))]);
        choices.iter().map(setting)
    });
    let is_fenced = |settings: &Map<String, Value>| {
        let params = Params::resolve(workload.params(), settings.clone());
        params.is_ok_and(|params| workload.vault(&params).is_some_and(|vault| vault.fencing))
    };
    let mut candidates = std::iter::once(Map::new()).chain(choices);
    candidates.find(is_fenced).unwrap_or_default()
}

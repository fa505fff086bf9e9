//! The requests with which `schism client-test` tests a client on one healthy server, and the
//! expected replies. Each workload declares its own; the command only executes them.

pub(crate) mod leases;

use std::collections::BTreeMap;

use serde_json::Value;

/// The client checks of a workload.
pub struct ClientChecks {
    /// The steps, executed in order.
    pub steps: Vec<Step>,
    /// Builds a write request that is distinct for each number. It must not succeed against an
    /// unresponsive server, and must succeed after the server has recovered.
    pub update: fn(u64) -> Request,
    /// A write request that replaces [`update`](Self::update), for a workload that is defined at run
    /// time.
    pub fixed_update: Option<Request>,
    /// Whether the client precedes an update with a request that has no effect, such as opening a
    /// session. The update may then report `fail` although the server received data.
    pub update_prepares: bool,
    /// The client function that reads back the number written by the latest update.
    pub read_back: Option<&'static str>,
    /// The client function that returns a list with the argument of every update that took effect.
    pub list_updates: Option<&'static str>,
    /// Another workload that may use the same function names with different semantics. If a client
    /// supports both, failed steps show only that it was not written for this workload.
    pub resembles: Option<&'static str>,
    /// Whether a function's result shows that the client implements this workload, and not only
    /// another with the same function names. A wrong result of the right form shows it too.
    pub is_own_reply: Option<fn(&str, &Value) -> bool>,
}

impl ClientChecks {
    /// Creates checks in which an update is a single request and is not read back.
    pub fn new(steps: Vec<Step>, update: fn(u64) -> Request) -> ClientChecks {
        ClientChecks {
            steps,
            update,
            fixed_update: None,
            update_prepares: false,
            read_back: None,
            list_updates: None,
            resembles: None,
            is_own_reply: None,
        }
    }

    /// Sets [`update_prepares`](Self::update_prepares).
    #[must_use]
    pub fn preparing_updates(mut self) -> ClientChecks {
        self.update_prepares = true;
        self
    }

    pub(crate) fn recognized_by(mut self, is_own_reply: fn(&str, &Value) -> bool) -> ClientChecks {
        self.is_own_reply = Some(is_own_reply);
        self
    }

    /// Sets [`read_back`](Self::read_back).
    #[must_use]
    pub fn reading_back(mut self, f: &'static str) -> ClientChecks {
        self.read_back = Some(f);
        self
    }
}

/// A request that `client-test` sends to the client.
#[derive(Debug, Clone)]
pub struct Request {
    /// The client thread that sends the request.
    pub thread: u64,
    /// The name of the client function to call.
    pub f: &'static str,
    /// The key, before [`Results::key`] prefixes it with the workload's name.
    pub key: String,
    /// The function's argument.
    pub value: Value,
    /// A key that is sent as it is, instead of `key`.
    pub exact_key: Option<Value>,
}

/// Creates a request on thread 1, with the default key `x`.
pub fn call(f: &'static str, value: impl Into<Value>) -> Request {
    Request {
        thread: 1,
        f,
        key: "x".to_owned(),
        value: value.into(),
        exact_key: None,
    }
}

impl Request {
    /// Sets the client thread.
    #[must_use]
    pub fn by(self, thread: u64) -> Request {
        Request { thread, ..self }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<String>) -> Request {
        let key = key.into();
        Request { key, ..self }
    }

    /// A step that expects `ok` with a result that `judge` accepts.
    pub fn check(
        self,
        what: &'static str,
        judge: impl Fn(&Value, &Results) -> Result<(), String> + 'static,
    ) -> Step {
        Step {
            what,
            requires: self.f,
            request: self,
            argument: None,
            judge: Some(Box::new(judge)),
            repeat: Repeat::Never,
        }
    }

    /// A step that expects `ok` with any result.
    pub fn succeeds(self, what: &'static str) -> Step {
        self.check(what, |_, _| Ok(()))
    }

    /// A step that expects `ok` with one of these results.
    pub fn returns<const N: usize>(self, what: &'static str, results: [Value; N]) -> Step {
        self.check(what, move |result, _| expect_one_of(result, &results))
    }

    /// A step that expects `fail`.
    pub fn fails(self, what: &'static str) -> Step {
        Step {
            judge: None,
            ..self.succeeds(what)
        }
    }
}

/// Validates a result; the error describes the expected result.
pub type Judge = Box<dyn Fn(&Value, &Results) -> Result<(), String>>;

/// A request and its expected reply: one row of the table that `client-test` prints.
pub struct Step {
    /// The row's label, by which later steps find its result.
    pub what: &'static str,
    /// The request to send.
    pub request: Request,
    /// Derives the request's argument from earlier results.
    pub argument: Option<fn(&Results) -> Value>,
    /// Validates the result of an `ok` reply; `None` if the reply must be `fail`.
    pub judge: Option<Judge>,
    /// The step is skipped if the client lacks this function.
    pub requires: &'static str,
    /// Whether the request is sent again until the reply is as expected.
    pub repeat: Repeat,
}

impl Step {
    /// Sets [`argument`](Self::argument).
    #[must_use]
    pub fn with_argument(mut self, argument: fn(&Results) -> Value) -> Step {
        self.argument = Some(argument);
        self
    }

    /// Sets [`requires`](Self::requires).
    #[must_use]
    pub fn requiring(self, requires: &'static str) -> Step {
        Step { requires, ..self }
    }

    /// Sets [`repeat`](Self::repeat).
    #[must_use]
    pub fn repeated(self, repeat: Repeat) -> Step {
        Step { repeat, ..self }
    }
}

/// Whether and for how long a step's request is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeat {
    /// The request is sent once.
    Never,
    /// The request is repeated for a few seconds, and the returned lists are concatenated and
    /// checked as one.
    Collecting,
    /// The request is repeated until a lease must have expired. The step is skipped for a client
    /// that renews in the background.
    UntilExpiry {
        /// The label of the step that acquired the lease.
        grant: &'static str,
        /// The requested TTL of the lease, in milliseconds.
        ttl_ms: u64,
    },
}

/// The results of the steps so far.
#[derive(Debug)]
pub struct Results {
    workload: &'static str,
    by_step: BTreeMap<&'static str, Value>,
}

impl Results {
    /// Creates the empty results of a workload.
    pub fn new(workload: &'static str) -> Results {
        Results {
            workload,
            by_step: BTreeMap::new(),
        }
    }

    /// Records the result of a step.
    pub fn insert(&mut self, what: &'static str, result: Value) {
        self.by_step.insert(what, result);
    }

    /// The result of a step; null unless it was `ok`.
    pub fn of(&self, what: &str) -> &Value {
        self.by_step.get(what).unwrap_or(&Value::Null)
    }

    /// Prefixes a key with the workload's name, so that workloads tested on the same server do not
    /// share keys.
    pub fn key(&self, key: &str) -> String {
        format!("{}-{key}", self.workload)
    }
}

/// Checks that the result is one of `expected`; the error shows the first of them.
pub(crate) fn expect_one_of(result: &Value, expected: &[Value]) -> Result<(), String> {
    require(expected.contains(result), expected[0].to_string())
}

/// Returns `expected` as an error if the condition is false.
pub(crate) fn require(holds: bool, expected: impl Into<String>) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| expected.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use history::Access;
    use params::Params;

    #[test]
    fn every_function_that_a_client_needs_by_default_is_checked() {
        for workload in crate::driven() {
            let name = workload.name();
            let checks = workload.client_checks().expect(name);
            let checked: BTreeSet<_> = checks.steps.iter().map(|step| step.request.f).collect();
            assert!(checked.contains((checks.update)(1).f), "{name}");
            let params = Params::resolve(workload.params(), []).unwrap();
            let declared = workload.declaration(&params).unwrap().operations.functions;
            for (f, _) in workload.functions(&params) {
                let by_holder = declared[f].access == Access::Resource;
                assert!(by_holder || checked.contains(f), "{name}: {f}");
            }
        }
    }
}

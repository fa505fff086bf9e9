//! `job`: the holder of a lock runs a periodic job, and records each run in the protected resource.

use history::{Access, Meaning};
use params::{Param, ParamKind, Params};
use serde_json::{Value, json};

use crate::client_checks::leases;
use crate::clients::{self, CLIENTS, ROUTE_ANY};
use crate::declaration;
use crate::generator::{Context, Generator, Next, Outcome, Update, each_ok, op};
use crate::holder::settings::{self, BACKOFF, DRIFT, HANDOVERS, TTL, UNTIL_HANDOVER};
use crate::holder::{self, Holders};
use crate::spec::{WorkloadSpec, duration_param_kind};
use crate::workload::Setup;

const KEY_PREFIX: &str = "J";

const PARAMS: &[Param] = &[
    CLIENTS,
    ROUTE_ANY,
    Param {
        name: "every",
        kind: duration_param_kind("500ms", "10ms"..="800ms"),
        about: "the time between two firings; short, so that a fault on the holder can wait for the next firing",
    },
    Param {
        name: "unique",
        kind: ParamKind::Bool(true),
        about: "whether the protected resource has a unique constraint on the firing",
    },
    Param {
        name: "catch-up",
        kind: ParamKind::Bool(true),
        about: "whether a scheduler runs overdue firings, or only the latest one",
    },
    TTL,
    HANDOVERS,
    BACKOFF,
    DRIFT,
];

fn holder_params(params: &Params) -> Params {
    let fixed = json!({"writes-per-hold": UNTIL_HANDOVER, "write-every": "1ms", "get-ratio": 0.0});
    settings::with_holder_defaults(params, &fixed)
}

/// The key under which the protected resource records one scheduled run of the job.
fn job_run_key(firing: u64) -> Value {
    format!("{KEY_PREFIX}0/{firing}").into()
}

const DETAILS: &str = r#"Clients hold the lock `J0` as in [`lock`](workloads.md#lock), and need no further functions or
fencing tokens. Firing 0 is due at the first grant. The holder looks up each due firing in the
protected resource with `get`, and records a missing one with `run`.

| function | key | value of the invocation | result |
|---|---|---|---|
| `get` | `J0/7` | null | `{"v"}`, which is null unless firing 7 was recorded |
| `run` | `J0` | 7 | ok once recorded; fails with the error `duplicate` if the unique constraint rejects it |

`freeze` pauses the `holder` between `get` and `run`, so with `unique = false` both it and its
successor run that firing. With `catch-up = false`, firings are skipped while a dead holder's lease
runs out.
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "job",
    about: "Schedulers compete for a lock, and its holder runs a periodic job; detects \
        scheduled runs (firings) that are executed twice or skipped.",
    details: DETAILS,
    params: PARAMS,
    validate: |params| holder::validate_params(&holder_params(params)),
    functions: |_| {
        let mut functions = holder::FUNCTIONS.to_vec();
        functions.retain(|&(f, _)| f != "put");
        functions.push(("run", Meaning::Guarded));
        functions
    },
    declaration: |_| {
        declaration::base_lease_declaration()
            .steady(Access::Resource, &["run"])
            .tunable(&["every"])
            .promise(&["unique", "catch-up"])
    },
    client_checks: Some(leases::single_lock_checks),
    checkers: |params| {
        let mut checkers = vec!["job-once", "job-skipped"];
        checkers.extend(holder::checkers(&holder_params(params)));
        checkers.retain(|&name| name != "stale-writes");
        checkers
    },
    header_params: |params| {
        let mut header = holder::header_params(&holder_params(params));
        header.insert("required".to_owned(), json!(["acquire", "run"]));
        header.insert("unique".to_owned(), params.bool("unique").into());
        header
    },
    placement: |params| clients::placement(&holder_params(params)),
    vault: Some(|params| holder::protected_resource_config(&holder_params(params))),
    generator: |params, setup| JobSchedulers::new(params, setup).boxed(),
    final_generator: Some(|_, _| each_ok([op("get").key(job_run_key(0))], 10, 500_000_000).boxed()),
    recovery_probe: Some(|params| {
        holder::recovery_probe(&holder_params(params), KEY_PREFIX).boxed()
    }),
};

/// Lock holders that look up and run scheduled jobs instead of writing. A firing is one scheduled
/// run of the job. Times are in nanoseconds.
#[derive(Debug, Clone)]
struct JobSchedulers {
    holders: Holders,
    every: u64,
    backoff: u64,
    catches_up: bool,
    /// When the job's first scheduled run was due.
    origin: Option<u64>,
    /// The number of the scheduled run after the latest one that is known to be recorded.
    pending: u64,
    /// For each thread, the scheduled run that it is looking up, or has found to be unrecorded.
    firings: Vec<Option<u64>>,
}

impl JobSchedulers {
    fn new(params: &Params, setup: &Setup) -> JobSchedulers {
        JobSchedulers {
            holders: Holders::new(&holder_params(params), setup, KEY_PREFIX),
            every: params.duration_ns("every"),
            backoff: params.duration_ns("backoff"),
            catches_up: params.bool("catch-up"),
            origin: None,
            pending: 0,
            firings: vec![None; setup.threads],
        }
    }

    fn job_run_number_due_at(&self, time: u64) -> u64 {
        match self.origin {
            // Firing 0 is never skipped, because the final read expects it.
            Some(origin) if !self.catches_up && self.pending > 0 => {
                self.pending.max(time.saturating_sub(origin) / self.every)
            }
            _ => self.pending,
        }
    }

    fn schedule_next_job_run(&mut self, update: &Update<'_>) {
        let due = *self.origin.get_or_insert(update.time) + self.pending * self.every;
        self.holders
            .reschedule_write_or_acquire(update.thread, due.max(update.time));
    }
}

impl Generator for JobSchedulers {
    fn next(&mut self, context: &Context) -> Next {
        let mut next = self.holders.next(context);
        if let Next::Op { at, op } = &mut next
            && op.f == "put"
        {
            match self.firings[op.thread] {
                Some(firing) => (op.f, op.value) = ("run", firing.into()),
                None => {
                    (op.f, op.key, op.value) = (
                        "get",
                        job_run_key(self.job_run_number_due_at(*at)),
                        Value::Null,
                    )
                }
            }
        }
        next
    }

    fn accept(&mut self) {
        self.holders.accept();
    }

    fn update(&mut self, update: &Update<'_>) {
        self.holders.update(update);
        let thread = update.thread;
        match (update.f, update.outcome) {
            ("acquire", Outcome::Ok) if holder::is_grant(update.value) => {
                self.firings[thread] = None;
                self.schedule_next_job_run(update);
            }
            ("get", Outcome::Invoked) => {
                self.firings[thread] = Some(self.job_run_number_due_at(update.time))
            }
            ("get", Outcome::Ok) if update.value["v"].is_null() => {}
            ("get" | "run", Outcome::Ok) => {
                if let Some(firing) = self.firings[thread].take() {
                    self.pending = self.pending.max(firing + 1);
                }
                self.schedule_next_job_run(update);
            }
            ("get" | "run", Outcome::Fail | Outcome::Info) => {
                self.firings[thread] = None;
                self.holders
                    .reschedule_write_or_acquire(thread, update.time + self.backoff);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulate::{Completion, simulate};
    use crate::workload::Workload;

    #[test]
    fn overdue_jobs_run_only_with_catch_up() {
        for (catch_up, expected) in [(true, vec![0, 1, 2, 3, 4, 5]), (false, vec![0, 1, 4, 5])] {
            let params =
                Params::resolve(PARAMS, [("catch-up".to_owned(), json!(catch_up))]).unwrap();
            let setup = Setup::with_servers(0, 1, 1);
            let generator = WORKLOAD.generator(&params, &setup);
            let trace = simulate(generator, 1, 2_900_000_000, |_, op| {
                let latency = if op.value == 1 { 1_600_000_000 } else { 1_000 };
                Completion::after(latency, Outcome::Ok)
            });
            let runs: Vec<u64> = trace
                .invocations()
                .filter_map(|event| event.value.as_u64())
                .collect();
            assert_eq!(runs, expected);
        }
    }
}

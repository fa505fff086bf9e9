//! Tests a client with a workload of its system's definition: runs the workload's own generator,
//! one operation at a time, and applies its model and checkers to the results.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use history::clock::Clock;
use history::{Event, Header, HistoryBuilder, Kind, Process};
use params::Params;
use serde_json::Value;
use workloads::client_checks::{ClientChecks, call};
use workloads::generator::Invocation;
use workloads::{Driver, Setup, Step, Workload};

use super::session::{CheckSession, describe_response};
use super::timeouts::{SLACK, TIMEOUT};
use crate::definitions::suite::{Cell, CellWorkload, find_user_workload, model_checker};
use crate::run::client_session::{CallError, Request, Response, complete_operation};
use crate::run::generator_program::GeneratorProgram;
use support::check::{self, Limits, custom};
use support::error::error_text;

/// The number of operations, and the time in nanoseconds, after which the workload stops.
const OPERATIONS: usize = 200;
const WITHIN_NS: u64 = 10_000_000_000;

/// The latest successful call of a function, or else the response to its first one.
enum LatestCall {
    Succeeded(Invocation),
    Failed { response: String },
}

/// The operations so far.
struct Sample {
    history: HistoryBuilder,
    /// The function that follows each function that has `then`.
    then: &'static BTreeMap<&'static str, &'static str>,
    latest: BTreeMap<&'static str, LatestCall>,
}

impl CheckSession<'_> {
    /// Checks a user-defined workload. Returns the checks that can follow under faults, if it has a
    /// write that can be repeated. `dir` is the copy of the system's directory.
    pub(super) async fn check_user_workload(
        &mut self,
        cell: &Cell,
        workload: &'static dyn Workload,
        dir: &Path,
    ) -> Option<ClientChecks> {
        let params = Params::resolve(workload.params(), []).ok()?;
        let one = CellWorkload { workload, params };
        let operations = one.declaration().operations;
        let mut header = Header::new(one.name(), &[]);
        header.params = workload.header_params(&one.params);
        header.params.extend([operations.to_param()]);
        let then = &find_user_workload(&cell.system, workload.name())?.then;
        let mut sample = Sample {
            then,
            history: HistoryBuilder::new(header),
            latest: BTreeMap::new(),
        };
        let failure = self.run_generator(cell, &one, dir, &mut sample).await.err();
        self.record_check("the generator", failure.map(error_text));
        for (f, latest) in &sample.latest {
            let failure = match latest {
                LatestCall::Succeeded(_) => None,
                LatestCall::Failed { response } => Some(format!("{response}; expected `ok`")),
            };
            self.record_check(*f, failure);
        }
        if !self.has_failed() {
            self.check_results(cell, &one, sample.history).await;
        }
        let writes = sample
            .latest
            .into_values()
            .filter_map(|latest| match latest {
                LatestCall::Succeeded(op) => Some(op),
                LatestCall::Failed { .. } => None,
            })
            .filter(|op| !then.values().any(|next| *next == op.f));
        for op in writes.filter(|op| operations.functions[op.f].access != history::Access::Read) {
            let chain = std::iter::successors(then.get(op.f), |f| then.get(*f)).take(then.len());
            self.follow_ups = chain.map(|f| Invocation { f, ..op.clone() }).collect();
            let mut is_repeatable = true;
            for _ in 0..2 {
                is_repeatable &= matches!(self.send(&op).await, Ok(Response::Ok(_)));
                self.send_follow_ups().await;
            }
            if is_repeatable {
                let mut update = call(op.f, op.value);
                update.thread = op.thread as u64;
                update.exact_key = Some(op.key);
                let mut checks = ClientChecks::new(Vec::new(), |_| call("", Value::Null));
                checks.fixed_update = Some(update);
                return Some(checks);
            }
        }
        None
    }

    pub(super) async fn send_follow_ups(&mut self) {
        for op in self.follow_ups.clone() {
            // The client rightly refuses one whose update did not take effect.
            let _ = self.send(&op).await;
        }
    }

    async fn send(&mut self, op: &Invocation) -> Result<Response, CallError> {
        let request = Request {
            thread: op.thread as u64,
            node: self.server.as_deref(),
            f: op.f,
            key: op.key.clone(),
            value: op.value.clone(),
            timeout: TIMEOUT,
        };
        self.client.call(&request, TIMEOUT + SLACK).await
    }

    async fn run_generator(
        &mut self,
        cell: &Cell,
        one: &CellWorkload,
        dir: &Path,
        sample: &mut Sample,
    ) -> anyhow::Result<()> {
        let setup = Setup {
            servers: cell.roster().servers,
            threads: one.placement().threads(),
            seed: 1,
        };
        let Some(command) = cell.generator_program(one.name()) else {
            let main = one.workload.generator(&one.params, &setup);
            self.drive(Driver::new(main, setup.threads), sample, &Clock::start())
                .await;
            return Ok(());
        };
        let program = GeneratorProgram::start(command, dir, one, &setup, Arc::default()).await?;
        let driver = Driver::new(program.generator(), setup.threads);
        let clock = Clock::start();
        tokio::select! {
            why = program.wait_for_failure() => bail!(why),
            () = self.drive(driver, sample, &clock) => {}
        }
        if sample.latest.is_empty() {
            Err(anyhow!("it chose no operation"))
        } else {
            Ok(())
        }
    }

    async fn drive(&mut self, mut driver: Driver, sample: &mut Sample, clock: &Clock) {
        let mut count = 0;
        // Operations run one at a time, so a call that blocks until another thread's `then` must wait.
        let mut unfinished = None;
        let mut waiting = VecDeque::new();
        while (count < OPERATIONS && clock.now() < WITHIN_NS)
            || (unfinished.is_some() && clock.now() < 2 * WITHIN_NS)
        {
            let delayed = unfinished.is_none().then(|| waiting.pop_front()).flatten();
            let op = match delayed.map_or_else(|| driver.step(clock.now()), Step::Invoke) {
                Step::Invoke(op) if unfinished.is_some_and(|thread| thread != op.thread) => {
                    waiting.push_back(op);
                    continue;
                }
                Step::Invoke(op) => op,
                Step::Wait(_) => {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    continue;
                }
                Step::Done => return,
            };
            count += 1;
            let process = Process::Number(op.thread as u64);
            let mut event = Event::new(clock.now(), process, Kind::Invoke, op.f, op.value.clone());
            event.key = Some(op.key.clone()).filter(|key| !key.is_null());
            // Ignore failure: operations do not overlap, so their events are consistent.
            let _ = sample.history.push(&event);
            let response = self.send(&op).await;
            let described = describe_response(&response);
            let time = clock.now();
            complete_operation(&op, response, &mut event, &mut driver, time);
            event.time = time;
            let _ = sample.history.push(&event);
            let is_refused = event.kind == Kind::Fail || event.value == false;
            unfinished = (sample.then.contains_key(op.f) && !is_refused).then_some(op.thread);
            let latest = sample.latest.entry(op.f).or_insert(LatestCall::Failed {
                response: described,
            });
            if event.kind == Kind::Ok {
                *latest = LatestCall::Succeeded(op);
            }
        }
    }

    /// Applies the workload's model and checkers. Those that need final reads may stay undecided.
    async fn check_results(&mut self, cell: &Cell, one: &CellWorkload, history: HistoryBuilder) {
        let mut names = Vec::from_iter(
            one.workload
                .checkers(&one.params)
                .into_iter()
                .map(str::to_owned),
        );
        names.retain(|name| !check::parts::sees_all_workloads(name));
        let history = Arc::new(history.finish());
        let limits = Limits::default();
        let selected = check::find_checkers(&names).unwrap_or_default();
        let mut properties = check::run_checkers(&history, &selected, limits, &[]).await;
        let model = model_checker(&cell.system, one.name(), limits)
            .ok()
            .flatten();
        let models = model.map(|model| (one.name().to_owned(), model));
        let models = custom::CustomCheckers::from_iter(models);
        properties
            .extend(custom::run_checkers(&history, &models, &[], custom::Permission::Run).await);
        for property in properties {
            let must_decide =
                property.name == "linearizable" || models.contains_key(&property.name);
            let failure = match (&property.checked.counterexample, &property.checked.verdict) {
                (Some(found), _) => {
                    let last = found.rows.last().map(|row| {
                        let result = history.event(row.event).value().to_json();
                        format!(": it returned {result}, but {}", row.note)
                    });
                    Some(found.summary.clone() + &last.filter(|_| must_decide).unwrap_or_default())
                }
                (None, checkers::Verdict::Unknown(why)) if must_decide => Some(why.to_string()),
                (None, checkers::Verdict::Unknown(_)) => continue,
                (None, _) => None,
            };
            self.record_check(format!("the results satisfy `{}`", property.name), failure);
        }
    }
}

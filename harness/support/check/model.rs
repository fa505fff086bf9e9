//! Model programs: commands that answer the steps of a sequential model, while schism searches for
//! a linearization (`docs/guides/own-workloads.md`).

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{anyhow, bail};
use checkers::linearizable::{
    Specification, Transition, check_specification, check_specification_further,
};
use checkers::{Budget, CheckResult, Reason, Verdict};
use history::{Header, History};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use super::process::{LINE_BYTES_MAX, Program, quote};
use super::{Limits, parts};
use crate::error::error_text;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Greeting {
    initial: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Outcome {
    state: Value,
    #[serde(default, deserialize_with = "deserialize_present")]
    result: Option<Value>,
}

/// Distinguishes a null field from an absent one.
fn deserialize_present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(from).map(Some)
}

/// The blocking conversation with a model program.
struct ModelProgram {
    input: File,
    output: BufReader<File>,
    hello: Value,
    /// The request that awaits its reply, if any.
    request: Arc<Mutex<String>>,
    initial: Option<Value>,
}

impl ModelProgram {
    fn ask<T: for<'de> Deserialize<'de>>(&mut self, request: String) -> anyhow::Result<T> {
        let set = |text: &str| {
            text.clone_into(&mut self.request.lock().unwrap_or_else(PoisonError::into_inner));
        };
        set(&request);
        let mut reply = Vec::new();
        let sent = self.input.write_all(request.as_bytes());
        let mut output = (&mut self.output).take(LINE_BYTES_MAX as u64);
        if !matches!(
            sent.and_then(|()| output.read_until(b'\n', &mut reply)),
            Ok(1..)
        ) {
            bail!("the model exited at {}", quote(&request));
        }
        set("");
        serde_json::from_slice(&reply).map_err(|error| {
            let request = quote(&request);
            let reply = quote(&String::from_utf8_lossy(&reply));
            anyhow!("the model answered {request} with {reply}: {error}")
        })
    }
}

impl Specification for ModelProgram {
    fn initial(&mut self) -> Result<Value, String> {
        if self.initial.is_none() {
            let greeting: Greeting = self.ask(format!("{}\n", self.hello)).map_err(error_text)?;
            self.initial = Some(greeting.initial);
        }
        Ok(self.initial.clone().unwrap_or_default())
    }

    fn step(&mut self, state: &str, f: &str, argument: &str) -> Result<Vec<Transition>, String> {
        let request = format!(
            "{{\"state\":{state},\"f\":{},\"value\":{argument}}}\n",
            json!(f)
        );
        let outcomes: Vec<Outcome> = self.ask(request).map_err(error_text)?;
        let outcomes = outcomes.into_iter();
        Ok(outcomes
            .map(|it| Transition::new(it.state, it.result))
            .collect())
    }
}

/// The first line that a model receives.
fn hello(name: &str, header: &Header) -> Value {
    let parts = history::WorkloadPart::all_of(header);
    let mut params = header.params.clone();
    let mut workload = header.workload.as_str();
    if let Some(part) = parts.iter().find(|part| part.name == name) {
        params.extend(part.params.clone());
        workload = name;
    }
    params.retain(|_, value| !value.is_null());
    json!({"x": "hello", "protocol": 1, "workload": workload, "params": params})
}

/// Checks a history against the model that `command` serves, as the checker `name`. If one of its
/// violations is known, there is a result for each violated function, and for an undecided rest.
pub(super) async fn check(
    name: &str,
    command: &str,
    dir: &Path,
    history: &Arc<History>,
    limits: Limits,
) -> io::Result<Vec<CheckResult>> {
    let (program, input, output) = Program::start(command, dir)?;
    let request = Arc::new(Mutex::new(String::new()));
    let mut model = ModelProgram {
        input: input.into_owned_fd()?.into(),
        output: BufReader::new(output.into_owned_fd()?.into()),
        hello: hello(name, &history.header),
        request: request.clone(),
        initial: None,
    };
    let budget = Arc::new(Budget::new(u64::MAX, limits.bytes).on_threads(1));
    let name = name.to_owned();
    let history = history.clone();
    let own = budget.clone();
    let mut search = tokio::task::spawn_blocking(move || {
        parts::check_each_workload(&name, &history, |part| {
            let mut all: Vec<CheckResult> = Vec::new();
            if part.header.has_known_violation(&name) {
                check_specification_further(&mut model, part, &own, |it| all.push(it))
            } else {
                all.push(check_specification(&mut model, part, &own))
            }
            if all.len() > 1 {
                all.pop_if(|rest| rest.verdict == Verdict::Valid);
            }
            all
        })
    });
    let mut all = match tokio::time::timeout(limits.time, &mut search).await {
        Ok(all) => all?,
        Err(_) => {
            let state = match &**request.lock().unwrap_or_else(PoisonError::into_inner) {
                "" => "no violation found so far".to_owned(),
                request => format!("the model had not answered {}", quote(request)),
            };
            // Dropping the program kills it, which ends a blocked read.
            budget.cancel();
            drop(program);
            let found = tokio::time::timeout(super::GRACE, search)
                .await
                .into_iter()
                .flatten()
                .flatten();
            let violations = found.filter(|it| it.counterexample.is_some());
            let why = format!("time limit of {:?} reached; {state}", limits.time);
            return Ok(violations
                .chain([CheckResult::unknown(Reason::Budget(why))])
                .collect());
        }
    };
    // A request stays unanswered only if the program closed its output.
    let has_exited = !request
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .is_empty();
    if let Some(Verdict::Unknown(Reason::Bug(why))) = all.last_mut().map(|it| &mut it.verdict)
        && has_exited
    {
        *why += &format!(": {}", program.describe_exit().await);
    }
    Ok(all)
}

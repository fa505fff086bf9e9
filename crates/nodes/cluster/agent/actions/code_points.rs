//! Function triggers, `park` and profiles of Go programs. `code_points/stub.rs` explains the method.

mod process;
mod stub;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use tokio::time::{sleep, timeout};

use self::process::{Processes, Slot};
use super::context::Context;
use crate::actions::code_point::FunctionTrigger;
use crate::actions::file_trigger::{Hold, HoldEnd};
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::agent::blocking::run_blocking;
use crate::agent::tree;
use crate::clock::monotonic_ns;
use crate::error::Refusal;
use crate::evidence::ProcessState;
use crate::go::GoError;
use crate::lock::lock;

const POLL: Duration = Duration::from_millis(10);
/// While some process counts, others are looked for only once in this many polls.
const POLLS_PER_SEARCH: u64 = 50;
/// How long a goroutine may take to come round again.
const YIELD_WITHIN: Duration = Duration::from_secs(5);
/// How long a new process may fail to be patched, as it does while it is loaded or exits.
const PATCH_WITHIN_NS: u64 = 2_000_000_000;
/// A call that no profile reaches.
const NEVER: u64 = 1 << 62;

#[derive(Default)]
pub(super) struct CodePoints {
    processes: Arc<Processes>,
    /// The triggers by their fault; `None` while one counts.
    triggers: Mutex<BTreeMap<u64, Option<Held>>>,
    parked: Mutex<BTreeMap<u64, Held>>,
    profile: Mutex<Vec<(String, Arc<Slot>)>>,
}

#[derive(Clone)]
struct Held {
    slot: Arc<Slot>,
    pid: i32,
    since_ns: u64,
}

impl Held {
    /// Waits for a change in the slot. None can occur in a process that is paused or has ended.
    async fn await_change(
        &self,
        has_changed: impl Fn(&Slot) -> bool,
        failure: &str,
    ) -> Result<(), Refusal> {
        let runs = || tree::live_process(self.pid).is_some_and(|it| it.state != 'T');
        let changed = async {
            while !has_changed(&self.slot) && runs() {
                sleep(POLL / 5).await;
            }
        };
        timeout(YIELD_WITHIN, changed)
            .await
            .map_err(|_| Refusal::not_verified(failure))
    }
}

async fn live_processes(
    node: &Context<'_>,
    call: &ActionCall,
) -> Result<Vec<ProcessState>, Refusal> {
    let mut all = Vec::new();
    // A service is unknown while it is being started.
    for service in call
        .services
        .iter()
        .filter_map(|name| node.services.find(name).ok())
    {
        if service.is_attached() {
            return Err(Refusal::unsupported(
                "function triggers change a program's code, and so work only on processes that schism starts",
            ));
        }
        all.extend(run_blocking(move || service.live_processes()).await?);
    }
    Ok(all)
}

fn prepare() -> Result<ActionReport, Refusal> {
    if cfg!(target_arch = "x86_64") {
        Ok(ActionReport::default())
    } else {
        Err(Refusal::unsupported("function triggers need x86-64"))
    }
}

impl CodePoints {
    pub(super) async fn run_trigger(
        &self,
        trigger: &FunctionTrigger,
        node: &Context<'_>,
        call: &ActionCall,
    ) -> Result<ActionReport, Refusal> {
        match call.stage {
            Stage::Verify => {
                self.check_name(trigger.function.clone(), live_processes(node, call).await?)
                    .await
            }
            Stage::Arm => self.wait_for_call(trigger, node, call).await,
            Stage::Heal => {
                let hold = lock(&self.triggers)
                    .remove(&call.fault)
                    .flatten()
                    .map(|held| {
                        let end = if held.slot.holds_goroutine() {
                            HoldEnd::Released
                        } else {
                            HoldEnd::Dropped
                        };
                        Hold::new(monotonic_ns() - held.since_ns, end)
                    });
                Ok(ActionReport {
                    summary: String::new(),
                    facts: json!(hold),
                })
            }
            _ => prepare(),
        }
    }

    async fn check_name(
        &self,
        function: String,
        all: Vec<ProcessState>,
    ) -> Result<ActionReport, Refusal> {
        let processes = self.processes.clone();
        run_blocking(move || {
            let errors = all
                .iter()
                .map(|it| Some((&it.command, processes.find(it, &function).err()?)));
            let Some(errors) = errors.collect::<Option<Vec<_>>>() else {
                return Ok(ActionReport::default());
            };
            let best = errors
                .iter()
                .max_by_key(|it| !matches!(it.1, GoError::NotGo));
            Err(Refusal::unsupported(
                best.map_or("no program runs".to_owned(), |(program, why)| {
                    format!("{program}: {why}")
                }),
            ))
        })
        .await
    }

    /// Counts calls in every process that has the function, also in those that start later.
    async fn wait_for_call(
        &self,
        trigger: &FunctionTrigger,
        node: &Context<'_>,
        call: &ActionCall,
    ) -> Result<ActionReport, Refusal> {
        lock(&self.triggers).insert(call.fault, None);
        let (mut slots, mut failing_since) = (BTreeMap::<i32, Arc<Slot>>::new(), BTreeMap::new());
        let mut lacking = BTreeSet::new();
        for poll in 0_u64.. {
            slots.retain(|_, slot| slot.read(stub::ACTIVE).is_some());
            if slots.is_empty() || poll % POLLS_PER_SEARCH == 0 {
                for process in live_processes(node, call).await? {
                    let (pid, id) = (process.pid, (process.pid, process.command.clone()));
                    if slots.contains_key(&pid) || lacking.contains(&id) {
                        continue;
                    }
                    let (processes, trigger) = (self.processes.clone(), trigger.clone());
                    let patch = move || match processes.find(&process, &trigger.function) {
                        Ok(places) => processes.count(&process, &[places], trigger.nth).map(Some),
                        // A shell may yet execute the program.
                        Err(GoError::NotGo) => Ok(Some(Vec::new())),
                        Err(_) => Ok(None),
                    };
                    match node.skews.with_ptrace(patch).await {
                        Ok(Some(new)) => slots.extend(new.into_iter().map(|slot| (pid, slot))),
                        Ok(None) => lacking.extend([id]),
                        Err(why)
                            if *failing_since.entry(pid).or_insert(monotonic_ns())
                                + PATCH_WITHIN_NS
                                < monotonic_ns() =>
                        {
                            return Err(why);
                        }
                        Err(_) => {}
                    }
                }
            }
            match (
                lock(&self.triggers).get_mut(&call.fault),
                slots.iter().find(|it| it.1.holds_goroutine()),
            ) {
                (None, _) => break,
                (Some(held), Some((&pid, slot))) => {
                    *held = Some(Held {
                        slot: slot.clone(),
                        pid,
                        since_ns: monotonic_ns(),
                    });
                    return Ok(format!("call {} of `{}`", trigger.nth, trigger.function).into());
                }
                _ => {}
            }
            sleep(POLL).await;
        }
        Err(Refusal::not_verified("the function was not called"))
    }

    pub(super) async fn run_park(&self, call: &ActionCall) -> Result<ActionReport, Refusal> {
        if call.stage == Stage::Install {
            let held = lock(&self.triggers).get(&call.fault).cloned().flatten();
            lock(&self.parked).extend(held.map(|it| (call.fault, it)));
        }
        let held = lock(&self.parked).get(&call.fault).cloned();
        let summary = match (call.stage, held) {
            (Stage::Prepare, _) => return prepare(),
            (Stage::Heal | Stage::VerifyHealed, held) => {
                if let Some(held) = held {
                    held.slot.release();
                    held.await_change(
                        |slot| !slot.holds_goroutine(),
                        "the goroutine did not go on",
                    )
                    .await?;
                }
                lock(&self.parked).remove(&call.fault);
                "no goroutine is parked".to_owned()
            }
            (_, None) => return Err(Refusal::not_verified("no call is held on this node")),
            (_, Some(held)) => {
                let before = held.slot.read(stub::YIELDS);
                held.await_change(
                    |slot| slot.read(stub::YIELDS) != before,
                    "the parked goroutine does not yield to others",
                )
                .await?;
                match held.slot.read(stub::YIELDS) {
                    Some(count) => format!(
                        "the goroutine is at the start of the function, and has yielded {count} times"
                    ),
                    None => "the goroutine was parked until its process ended".to_owned(),
                }
            }
        };
        Ok(summary.into())
    }

    /// `Arm` counts the calls of all functions. `Verify` reports those that were called, with their
    /// counts, and fails if no Go program runs.
    pub(super) async fn run_profile(
        &self,
        node: &Context<'_>,
        call: &ActionCall,
    ) -> Result<ActionReport, Refusal> {
        let (all, processes, arms) = (
            live_processes(node, call).await?,
            self.processes.clone(),
            call.stage == Stage::Arm,
        );
        let patch = move || {
            let mut added: Option<Vec<_>> = None;
            for (process, program) in all
                .iter()
                .filter_map(|it| Some((it, processes.program_of(it)?)))
            {
                let added = added.get_or_insert_default();
                if arms {
                    let (names, places): (Vec<_>, Vec<_>) = program
                        .own_functions()
                        .map(|(name, it)| (name.to_owned(), vec![it]))
                        .unzip();
                    added.extend(
                        names
                            .into_iter()
                            .zip(processes.count(process, &places, NEVER)?),
                    );
                }
            }
            added.ok_or_else(|| Refusal::unsupported("no Go program runs"))
        };
        let added = node.skews.with_ptrace(patch).await?;
        let mut calls = BTreeMap::new();
        for (name, slot) in std::mem::replace(&mut *lock(&self.profile), added) {
            if let Some(left @ ..NEVER) = slot.read(stub::LEFT) {
                *calls.entry(name).or_insert(0) += NEVER - left;
            }
        }
        Ok(ActionReport {
            summary: String::new(),
            facts: json!(calls),
        })
    }
}

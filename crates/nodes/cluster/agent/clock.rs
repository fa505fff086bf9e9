//! Injects and verifies wall clock skew in a service's processes. The system clock is never set: in
//! each process, the vDSO time functions are redirected to code that adds an offset or a drift.
//! Monotonic clocks, kernel timers and file timestamps are unaffected.
//!
//! `clock/patch.rs` patches a single process. Forked children inherit the patch. A process that
//! calls `exec` gets a fresh vDSO, and is detected and patched shortly afterwards.

#[cfg(target_arch = "x86_64")]
mod adjustment;
mod code_patch;
mod error;
#[cfg(target_arch = "x86_64")]
mod memory;
#[cfg(target_arch = "x86_64")]
mod patch;
#[cfg(not(target_arch = "x86_64"))]
#[path = "clock/unsupported.rs"]
mod patch;
pub(super) mod rate;
#[cfg(target_arch = "x86_64")]
mod remote_call;
#[cfg(target_arch = "x86_64")]
mod stub;
#[cfg(target_arch = "x86_64")]
mod tracee;
pub(super) mod usage;
#[cfg(target_arch = "x86_64")]
mod vdso;

use nix::time::ClockId;

pub(super) use self::code_patch::CodePatch;
use self::error::ClockError;
use self::rate::ClockReading;
use self::usage::UsageSample;
use super::freeze::{ListProcesses, sleep_briefly};
use super::tree;
use crate::clock::{monotonic_ns, read_ns};
use crate::error::{Refusal, RefusalKind};
use crate::evidence::{ClockEvidence, ProcessClock, ProcessState};

/// The time limit for changing the clocks of all processes of a tree.
const LIMIT_NS: u64 = 5_000_000_000;

/// The delay before a drift starts, which gives all processes of a service the same origin.
pub(super) const DRIFT_LEAD_NS: i64 = 50_000_000;

/// How a service's wall clock differs from the true one.
#[derive(Debug, Clone, Copy)]
pub(super) enum Deviation {
    /// The clock is ahead by this many nanoseconds.
    Offset(i64),
    /// The clock runs at this percentage of the true rate.
    Rate(u32),
}

/// Offsets the wall clocks of a process tree by `offset_ns` from true time (positive is ahead). If
/// any process fails, the skew is undone in all.
pub(super) fn skew(
    name: &str,
    list: ListProcesses<'_>,
    offset_ns: i64,
) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let clocks = apply_to_process_tree(
        name,
        list,
        |process| patch::skew(process, offset_ns),
        is_patched,
    );
    let clocks = match clocks {
        Ok(clocks) => clocks,
        Err(refusal) => {
            let left = |also| {
                let message = format!("{refusal}; cannot undo the partial clock skew: {also}");
                Refusal::new(refusal.kind, message)
            };
            unskew(name, list).map_err(left)?;
            return Err(refusal);
        }
    };
    if clocks.is_empty() {
        let message = format!("`{name}` has no running process to apply clock skew to");
        return Err(Refusal::new(RefusalKind::NotRunning, message));
    }
    Ok(clock_evidence(asked_ns, clocks))
}

/// Makes the wall clocks of a process tree run at a percentage of the true rate.
pub(super) fn drift(name: &str, list: ListProcesses<'_>, percent: u32) -> Result<(), Refusal> {
    // Patching resets parameter pages, which processes may share, so it must finish first.
    skew(name, list, 0)?;
    let origin_ns = read_ns(ClockId::CLOCK_REALTIME) + DRIFT_LEAD_NS;
    apply_to_process_tree(
        name,
        list,
        |process| patch::drift(process, percent, origin_ns),
        is_patched,
    )
    .map(drop)
}

/// A wall clock reading from each process of a tree; `None` for one that is not patched.
pub(super) type ClockReadings = Vec<(ProcessState, Option<ClockReading>)>;

pub(super) fn sample_wall_clock(
    name: &str,
    list: ListProcesses<'_>,
) -> Result<ClockReadings, Refusal> {
    apply_to_process_tree(name, list, patch::sample_wall_clock, |_| Ok(true))
}

/// Applies `deviation` to the unpatched processes of a skewed tree, and returns their number.
pub(super) fn patch_new_processes(
    name: &str,
    list: ListProcesses<'_>,
    deviation: Deviation,
) -> Result<usize, Refusal> {
    let change = |process: &ProcessState| {
        let late = !is_patched(process)?;
        if late {
            match deviation {
                Deviation::Offset(offset_ns) => drop(patch::skew(process, offset_ns)?),
                Deviation::Rate(percent) => patch::drift(process, percent, 0)?,
            }
        }
        Ok(late)
    };
    let results = apply_to_process_tree(name, list, change, is_patched)?;
    Ok(results.iter().filter(|(_, late)| *late).count())
}

pub(super) fn unskew(name: &str, list: ListProcesses<'_>) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let is_unpatched = |process: &ProcessState| Ok(!is_patched(process)?);
    let clocks = apply_to_process_tree(name, list, patch::unskew, is_unpatched)?;
    Ok(clock_evidence(asked_ns, clocks))
}

pub(super) fn read_clocks(name: &str, list: ListProcesses<'_>) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let read = apply_to_process_tree(name, list, patch::read_clock, |_| Ok(true))?;
    Ok(clock_evidence(asked_ns, read))
}

/// Samples every process of a tree without stopping it. Skips processes that are exiting or in the
/// middle of an `exec`.
pub(super) fn sample_clock_usage(list: ListProcesses<'_>) -> Result<Vec<UsageSample>, Refusal> {
    let samples = list()?.into_iter().filter_map(|process| {
        let reads = patch::clock_read_counts(process.pid).ok()?;
        let stat = tree::read_stat(process.pid)?;
        Some(UsageSample {
            id: (process.pid, process.start_time),
            parent: stat.parent,
            command: process.command,
            own_faults: stat.faults[0],
            child_faults: stat.faults[1],
            is_fork: stat.is_fork,
            reads,
        })
    });
    Ok(samples.collect())
}

/// Skews the clocks of this process's children by a minute, restores them, and describes how skewed
/// clocks are read. No other thread may wait for children meanwhile.
pub(crate) fn check_clock_skew_support() -> Result<String, Refusal> {
    const MINUTE_NS: i64 = 60_000_000_000;
    let list = || {
        let own = std::process::id().cast_signed();
        tree::descendants(own).map_err(Refusal::io("read /proc"))
    };
    skew("child", &list, MINUTE_NS)?;
    unskew("child", &list)?;
    Ok(format!(
        "verified in the child; {}",
        patch::describe_true_clock_source()
    ))
}

pub(super) fn patch_code(process: &ProcessState, code: &CodePatch) -> Result<(), Refusal> {
    on_tracer_thread(|| patch::add_code(process, code)).map_err(|error| {
        let why = match error {
            ClockError::Gone => "it has exited".to_owned(),
            ClockError::Transient(why) | ClockError::Permanent(why) => why,
        };
        Refusal::not_verified(format!("cannot patch {}: {why}", process.command))
    })
}

fn is_patched(process: &ProcessState) -> Result<bool, ClockError> {
    patch::is_patched(process.pid)
}

fn clock_evidence(asked_ns: u64, clocks: Vec<(ProcessState, ProcessClock)>) -> ClockEvidence {
    ClockEvidence {
        asked_ns,
        at_ns: monotonic_ns(),
        processes: clocks.into_iter().map(|(_, clock)| clock).collect(),
        late: 0,
    }
}

/// Applies `act` to every process of a tree until a rescan finds the same processes and `is_done`
/// holds for all. Returns the result for each process.
fn apply_to_process_tree<T: Send>(
    name: &str,
    list: ListProcesses<'_>,
    act: impl Fn(&ProcessState) -> Result<T, ClockError> + Sync,
    is_done: impl Fn(&ProcessState) -> Result<bool, ClockError>,
) -> Result<Vec<(ProcessState, T)>, Refusal> {
    let began_ns = monotonic_ns();
    let is_same =
        |a: &ProcessState, b: &ProcessState| (a.pid, a.start_time) == (b.pid, b.start_time);
    let mut done: Vec<(ProcessState, T)> = Vec::new();
    loop {
        let processes = list()?;
        done.retain(|(known, _)| processes.iter().any(|process| is_same(known, process)));
        let (mut settled, mut waiting, mut permanent_error) = (true, None, None);
        for process in processes {
            let known = done.iter().position(|(known, _)| is_same(known, &process));
            if known.is_some() && is_done(&process) == Ok(true) {
                continue;
            }
            settled = false;
            match on_tracer_thread(|| act(&process)) {
                Ok(result) => {
                    if let Some(at) = known {
                        done.swap_remove(at);
                    }
                    done.push((process, result));
                }
                Err(ClockError::Gone) => waiting = Some("a process is exiting".to_owned()),
                Err(ClockError::Transient(why)) => waiting = Some(why),
                Err(ClockError::Permanent(why)) => {
                    let message = format!(
                        "cannot control the clock of `{name}` ({}): {why}",
                        process.command
                    );
                    permanent_error.get_or_insert(Refusal::unsupported(message));
                }
            }
        }
        // Fail only after all other processes were attempted.
        if let Some(refusal) = permanent_error {
            return Err(refusal);
        }
        if settled {
            done.sort_by_key(|(process, _)| process.pid);
            return Ok(done);
        }
        if monotonic_ns() - began_ns > LIMIT_NS {
            let why = waiting.unwrap_or_else(|| "new processes keep appearing".to_owned());
            let message = format!("cannot verify the clock of `{name}` within 5 s: {why}");
            return Err(Refusal::not_verified(message));
        }
        if waiting.is_some() {
            sleep_briefly();
        }
    }
}

/// Runs `act` on a new thread. The kernel detaches all tracees when their tracer thread exits,
/// which covers panics and tracees that did not stop in time.
fn on_tracer_thread<T: Send>(
    act: impl FnOnce() -> Result<T, ClockError> + Send,
) -> Result<T, ClockError> {
    let panicked = |_| Err(ClockError::Permanent("the agent panicked".to_owned()));
    std::thread::scope(|scope| scope.spawn(act).join().unwrap_or_else(panicked))
}

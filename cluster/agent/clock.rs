//! Injects and verifies wall clock skew in a service's processes. The system clock is never set: in
//! each process, the vDSO time functions are redirected to code that adds an offset or a drift.
//! Monotonic clocks, kernel timers and file timestamps are unaffected.
//!
//! `clock/patch.rs` patches a single process. Forked children inherit the patch. A process that
//! calls `exec` gets a fresh vDSO, and is detected and patched shortly afterwards.

#[cfg(target_arch = "x86_64")]
mod adjustment;
mod error;
#[cfg(target_arch = "x86_64")]
mod patch;
#[cfg(not(target_arch = "x86_64"))]
#[path = "clock/unsupported.rs"]
mod patch;
#[cfg(target_arch = "x86_64")]
mod place;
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

use self::error::ClockError;
use self::rate::Reading;
use self::usage::Sample;
use super::freeze::{ListProcesses, pause};
use super::tree;
use crate::clock::{monotonic_ns, read_ns};
use crate::error::{Refusal, RefusalKind};
use crate::evidence::{ClockEvidence, ProcessClock, ProcessState};

/// How long it may take until every process of a tree is as it was asked to be.
const LIMIT_NS: u64 = 5_000_000_000;

/// The delay before a drift starts, which gives all processes of a service the same origin.
pub(super) const DRIFT_LEAD_NS: i64 = 50_000_000;

/// How a service's wall clock differs from the true one.
#[derive(Debug, Clone, Copy)]
pub(super) enum Deviation {
    /// It is ahead by this many nanoseconds.
    Offset(i64),
    /// It runs at this percentage of the true rate.
    Rate(u32),
}

/// Moves the wall clocks of a tree to this many nanoseconds ahead of the true time; negative ones
/// are behind it. What could not be moved as a whole is moved back.
pub(super) fn skew(
    name: &str,
    look: ListProcesses<'_>,
    offset_ns: i64,
) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let moved = each(
        name,
        look,
        |process| patch::skew(process, offset_ns),
        is_moved,
    );
    let moved = match moved {
        Ok(moved) => moved,
        Err(refusal) => {
            let left = |also| {
                let message = format!("{refusal}; cannot undo the partial clock skew: {also}");
                Refusal::new(refusal.kind, message)
            };
            unskew(name, look).map_err(left)?;
            return Err(refusal);
        }
    };
    if moved.is_empty() {
        let message = format!("`{name}` has no running process to apply clock skew to");
        return Err(Refusal::new(RefusalKind::NotRunning, message));
    }
    Ok(evidence(asked_ns, moved))
}

/// Lets the wall clocks of a tree run at a percentage of the true rate.
pub(super) fn drift(name: &str, look: ListProcesses<'_>, percent: u32) -> Result<(), Refusal> {
    // Patching resets parameter pages, which processes may share, so it must finish first.
    skew(name, look, 0)?;
    let origin_ns = read_ns(ClockId::CLOCK_REALTIME) + DRIFT_LEAD_NS;
    each(
        name,
        look,
        |process| patch::drift(process, percent, origin_ns),
        is_moved,
    )
    .map(drop)
}

/// A wall clock reading from each process of a tree; `None` for one that is not patched.
pub(super) type Readings = Vec<(ProcessState, Option<Reading>)>;

pub(super) fn sample(name: &str, look: ListProcesses<'_>) -> Result<Readings, Refusal> {
    each(name, look, patch::sample, |_| Ok(true))
}

/// Moves the clocks of those processes of a moved tree that still have their own, and says how many
/// they were.
pub(super) fn keep(
    name: &str,
    look: ListProcesses<'_>,
    deviation: Deviation,
) -> Result<usize, Refusal> {
    let change = |process: &ProcessState| {
        let late = !is_moved(process)?;
        if late {
            match deviation {
                Deviation::Offset(offset_ns) => drop(patch::skew(process, offset_ns)?),
                Deviation::Rate(percent) => patch::drift(process, percent, 0)?,
            }
        }
        Ok(late)
    };
    let kept = each(name, look, change, is_moved)?;
    Ok(kept.iter().filter(|(_, late)| *late).count())
}

/// Gives every process of a tree the true clock back.
pub(super) fn unskew(name: &str, look: ListProcesses<'_>) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let is_not = |process: &ProcessState| Ok(!is_moved(process)?);
    let moved = each(name, look, patch::unskew, is_not)?;
    Ok(evidence(asked_ns, moved))
}

/// What the wall clocks of a tree say.
pub(super) fn read(name: &str, look: ListProcesses<'_>) -> Result<ClockEvidence, Refusal> {
    let asked_ns = monotonic_ns();
    let read = each(name, look, patch::look, |_| Ok(true))?;
    Ok(evidence(asked_ns, read))
}

/// Samples every process of a tree without stopping it. Those that are exiting, or are in the
/// middle of an `exec`, are left out.
pub(super) fn survey(look: ListProcesses<'_>) -> Result<Vec<Sample>, Refusal> {
    let samples = look()?.into_iter().filter_map(|process| {
        let reads = patch::reads(process.pid).ok()?;
        let stat = tree::read_stat(process.pid)?;
        Some(Sample {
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

/// Moves the clocks of this process's children by a minute and back, and says how they are read
/// meanwhile. Nobody else may wait for children as long as it takes.
pub(crate) fn try_children() -> Result<String, Refusal> {
    const MINUTE_NS: i64 = 60_000_000_000;
    let look = || {
        let own = std::process::id().cast_signed();
        tree::descendants(own).map_err(Refusal::io("read /proc"))
    };
    skew("child", &look, MINUTE_NS)?;
    unskew("child", &look)?;
    Ok(format!("verified in the child; {}", patch::manner()))
}

fn is_moved(process: &ProcessState) -> Result<bool, ClockError> {
    patch::is_moved(process.pid)
}

fn evidence(asked_ns: u64, clocks: Vec<(ProcessState, ProcessClock)>) -> ClockEvidence {
    ClockEvidence {
        asked_ns,
        at_ns: monotonic_ns(),
        processes: clocks.into_iter().map(|(_, clock)| clock).collect(),
        late: 0,
    }
}

/// Does something to every process of a tree until a second look finds the same processes, and all
/// of them done. Returns what came of each.
fn each<T: Send>(
    name: &str,
    look: ListProcesses<'_>,
    act: impl Fn(&ProcessState) -> Result<T, ClockError> + Sync,
    is_done: impl Fn(&ProcessState) -> Result<bool, ClockError>,
) -> Result<Vec<(ProcessState, T)>, Refusal> {
    let began_ns = monotonic_ns();
    let is_same =
        |a: &ProcessState, b: &ProcessState| (a.pid, a.start_time) == (b.pid, b.start_time);
    let mut done: Vec<(ProcessState, T)> = Vec::new();
    loop {
        let processes = look()?;
        done.retain(|(known, _)| processes.iter().any(|process| is_same(known, process)));
        let (mut settled, mut waiting, mut never) = (true, None, None);
        for process in processes {
            let known = done.iter().position(|(known, _)| is_same(known, &process));
            if known.is_some() && is_done(&process) == Ok(true) {
                continue;
            }
            settled = false;
            match on_its_own_thread(|| act(&process)) {
                Ok(came) => {
                    if let Some(at) = known {
                        done.swap_remove(at);
                    }
                    done.push((process, came));
                }
                Err(ClockError::Gone) => waiting = Some("a process is exiting".to_owned()),
                Err(ClockError::Later(why)) => waiting = Some(why),
                Err(ClockError::Never(why)) => {
                    let message = format!(
                        "cannot control the clock of `{name}` ({}): {why}",
                        process.command
                    );
                    never.get_or_insert(Refusal::new(RefusalKind::Unsupported, message));
                }
            }
        }
        // The others have had their turn.
        if let Some(refusal) = never {
            return Err(refusal);
        }
        if settled {
            done.sort_by_key(|(process, _)| process.pid);
            return Ok(done);
        }
        if monotonic_ns() - began_ns > LIMIT_NS {
            let why = waiting.unwrap_or_else(|| "new processes keep appearing".to_owned());
            let message = format!("cannot verify the clock of `{name}` within 5 s: {why}");
            return Err(Refusal::new(RefusalKind::NotVerified, message));
        }
        if waiting.is_some() {
            pause();
        }
    }
}

/// The kernel ties a process that is stopped to the thread that stops it, and lets it go at the
/// latest when that thread ends: also one that did not stop in time, and also after a panic.
fn on_its_own_thread<T: Send>(
    act: impl FnOnce() -> Result<T, ClockError> + Send,
) -> Result<T, ClockError> {
    let panicked = |_| Err(ClockError::Never("the agent panicked".to_owned()));
    std::thread::scope(|scope| scope.spawn(act).join().unwrap_or_else(panicked))
}

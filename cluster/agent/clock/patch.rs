//! Skews the wall clock of one process: installs and removes the vDSO patch, and reads the
//! process's clocks. See `place.rs` and `stub.rs` for the injected code, `tracee.rs` for stopping
//! the process, and `clock.rs` for whole services.
//!
//! The steps are ordered so that the agent can be killed between any two of them: the process keeps
//! running and its clocks stay consistent with each other.

use super::super::tree;
use super::adjustment::Adjustment;
use super::error::ClockError;
use super::place::{ProcessMemory, VdsoState, foreign};
use super::rate::Reading;
use super::stub;
use super::tracee::Tracee;
use super::usage::Reads;
use super::vdso::Vdso;
use crate::clock::monotonic_ns;
use crate::evidence::{ProcessClock, ProcessState};

/// How far a clock that was asked may be from what it should say, beyond what asking took.
const TOLERANCE_NS: u64 = 1_000_000;

/// Moves the wall clock of a process to this many nanoseconds ahead of the true one.
pub(super) fn skew(process: &ProcessState, offset_ns: i64) -> Result<ProcessClock, ClockError> {
    let none = || {
        let why = "its vDSO differs from the agent's 64-bit vDSO";
        ClockError::Never(why.to_owned())
    };
    let place = ProcessMemory::of(process.pid)?.ok_or_else(none)?;
    match place.sight()? {
        VdsoState::Own(_) => {}
        VdsoState::Moved(params) => {
            place.set(params, offset_ns)?;
            return look(process);
        }
        VdsoState::Foreign => return Err(foreign()),
    }
    let held = StoppedProcess::all(process)?;
    let Some((place, VdsoState::Own(params))) = held.sight()? else {
        return Err(changing());
    };
    if params.is_none() {
        place.move_in()?;
    }
    held.tracee
        .leave(&place.pieces(), |at, stack| place.read_some(at, stack))?;
    let borrowed = held.tracee.borrow(&place.errands())?;
    let params = match params {
        Some(params @ 1..) => params,
        _ => place.make_page(&borrowed)?,
    };
    place.reset_reads(params)?;
    // All functions are diverted before any of them says something else.
    place.set(params, 0)?;
    let moved = place
        .divert()
        .and_then(|()| place.set(params, offset_ns))
        .and_then(|()| place.ask(&borrowed, params));
    if moved.is_err() {
        place.set(params, 0)?;
        place.restore()?;
    }
    drop(borrowed);
    Ok(held.release(false, moved?))
}

/// Lets a patched clock drift from the true time `origin_ns`, or from now if that has passed. The
/// threads are stopped meanwhile, so that none has read a time after the origin.
pub(super) fn drift(
    process: &ProcessState,
    percent: u32,
    origin_ns: i64,
) -> Result<(), ClockError> {
    if !is_moved(process.pid)? {
        skew(process, 0)?;
    }
    let held = StoppedProcess::all(process)?;
    let Some((place, VdsoState::Moved(params))) = held.sight()? else {
        return Err(changing());
    };
    // Forked processes share the page, and a second origin would step their clocks.
    if place.is_drifting(params)? {
        return Ok(());
    }
    place.adjust(params, Adjustment::drift(percent, origin_ns))
}

/// Reads the wall clock in a process; `None` if it is not patched.
pub(super) fn sample(process: &ProcessState) -> Result<Option<Reading>, ClockError> {
    let held = StoppedProcess::one(process)?;
    let Some((place, VdsoState::Moved(params))) = held.sight()? else {
        return Ok(None);
    };
    place
        .sample(&held.tracee.borrow(&place.errands())?, params)
        .map(Some)
}

/// Gives a process its true clock back. Our code stays in it, where nothing leads to it any more:
/// one of its threads may be in the middle of a call.
pub(super) fn unskew(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    if !is_moved(process.pid)? {
        return Ok(ProcessClock::own(process.clone()));
    }
    let held = StoppedProcess::all(process)?;
    let Some((place, VdsoState::Moved(params))) = held.sight()? else {
        return Err(changing());
    };
    place.set(params, 0)?;
    // A jump is one instruction: no thread can be in the middle of it.
    place.restore()?;
    let asked = place.ask(&held.tracee.borrow(&place.errands())?, params)?;
    let (ahead_ns, within_ns) = asked;
    if ahead_ns.unsigned_abs() > within_ns + TOLERANCE_NS {
        let why = format!("the clock is still {ahead_ns} ns ahead after the reset");
        return Err(ClockError::Never(why));
    }
    Ok(held.release(true, asked))
}

/// Whether the wall clock of a process is moved. Nothing is stopped.
pub(super) fn is_moved(pid: i32) -> Result<bool, ClockError> {
    match ProcessMemory::of(pid)? {
        Some(place) => Ok(matches!(place.sight()?, VdsoState::Moved(_))),
        None => Ok(false),
    }
}

/// The clock reads of a process; `None` if it is not patched. Nothing is stopped.
pub(super) fn reads(pid: i32) -> Result<Option<Reads>, ClockError> {
    let Some(place) = ProcessMemory::of(pid)? else {
        return Ok(None);
    };
    match place.sight()? {
        VdsoState::Moved(params) => place.reads(params).map(Some),
        _ => Ok(None),
    }
}

/// What the wall clock of a process says: it is asked in the process if it was moved.
pub(super) fn look(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    if !is_moved(process.pid)? {
        return Ok(ProcessClock::own(process.clone()));
    }
    let held = StoppedProcess::one(process)?;
    let Some((place, VdsoState::Moved(params))) = held.sight()? else {
        return Err(changing());
    };
    let asked = place.ask(&held.tracee.borrow(&place.errands())?, params)?;
    Ok(held.release(false, asked))
}

/// How processes with a moved clock read the true one.
pub(super) fn manner() -> &'static str {
    let prologue = |vdso: &Vdso| stub::movable(&vdso.image[vdso.entries[0]..]);
    match Vdso::own().ok().and_then(prologue) {
        Some(_) => "skewed clocks are read at vDSO speed",
        None => {
            "skewed clocks are read by system calls: this kernel's vDSO has an unknown prologue"
        }
    }
}

/// A process that is stopped, and so cannot call `exec`.
struct StoppedProcess {
    process: ProcessState,
    asked_ns: u64,
    tracee: Tracee,
}

impl StoppedProcess {
    fn all(process: &ProcessState) -> Result<Self, ClockError> {
        Self::by(process, Tracee::stop)
    }

    fn one(process: &ProcessState) -> Result<Self, ClockError> {
        Self::by(process, Tracee::stop_one)
    }

    fn by(
        process: &ProcessState,
        stop: impl Fn(i32) -> Result<Tracee, ClockError>,
    ) -> Result<Self, ClockError> {
        let asked_ns = monotonic_ns();
        let tracee = stop(process.pid)?;
        if !tree::exists(process) {
            return Err(ClockError::Gone);
        }
        Ok(Self {
            process: process.clone(),
            asked_ns,
            tracee,
        })
    }

    /// Its memory, and what is in front of its vDSO now.
    fn sight(&self) -> Result<Option<(ProcessMemory, VdsoState)>, ClockError> {
        let Some(place) = ProcessMemory::of(self.process.pid)? else {
            return Ok(None);
        };
        let sight = place.sight()?;
        Ok(Some((place, sight)))
    }

    /// Lets it go on, and tells what its clock said.
    fn release(self, own: bool, (ahead_ns, within_ns): (i64, u64)) -> ProcessClock {
        let threads = self.tracee.threads();
        drop(self.tracee);
        ProcessClock {
            process: self.process,
            own,
            ahead_ns: Some(ahead_ns),
            within_ns,
            threads,
            held_ns: monotonic_ns() - self.asked_ns,
        }
    }
}

fn changing() -> ClockError {
    ClockError::Later("its vDSO is being changed".to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::{Child, Command, Stdio};
    use std::thread;
    use std::time::Duration;

    use nix::time::{ClockId, clock_gettime};

    use super::super::remote_call::RemoteCall;
    use super::*;

    /// Given up on its way, it would be let go with registers that are not its own.
    #[test]
    fn a_thread_that_is_slow_to_come_back_is_waited_for() {
        /// Longer than a thread may take to stop.
        const SLOW_MS: u64 = 700;
        #[expect(clippy::disallowed_methods, reason = "a process to be stopped")]
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let pid = child.id().cast_signed();
        let act = || {
            // It has none yet while it is being replaced by the program.
            let place = loop {
                match ProcessMemory::of(pid) {
                    Ok(Some(place)) => break place,
                    Err(ClockError::Later(_)) => thread::yield_now(),
                    other => panic!("no vDSO like ours: {:?}", other.err()),
                }
            };
            let tracee = Tracee::stop(pid)?;
            place.move_in()?;
            let borrowed = tracee.borrow(&place.errands())?;
            let args = [0, 0, SLOW_MS, 0, 0, 0];
            place.send(&borrowed, &RemoteCall::system_call(libc::SYS_poll, args))
        };
        // As in `on_its_own_thread`: its end lets the process go.
        let came: Result<_, ClockError> = thread::scope(|scope| scope.spawn(act).join().unwrap());
        assert_eq!(came, Ok(0));
        assert_eq!(child.try_wait().unwrap(), None, "it died of it");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Says which part a test plays that was executed once more.
    const PART: &str = "SCHISM_CLOCK_PART";
    const SECOND_NS: i64 = 1_000_000_000;
    const AHEAD_NS: i64 = 1000 * SECOND_NS;
    /// How often somebody is killed who moves a clock.
    const KILLS: u64 = 100;

    /// This test in a process of its own, when it is ready.
    fn again(part: &str) -> Child {
        #[expect(clippy::disallowed_methods, reason = "a process to be killed")]
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg("agent::clock::patch::tests::a_process_survives_whoever_moves_its_clock")
            .env(PART, part)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        assert!(said.any(|line| line.unwrap().ends_with("ready")));
        child
    }

    /// Reads its clocks in several threads, under a storm of signals, and ends if one is wrong.
    fn be_the_victim() {
        let clock = |id| i64::try_from(Duration::from(clock_gettime(id).unwrap()).as_nanos());
        let apart = move || {
            clock(ClockId::CLOCK_REALTIME).unwrap() - clock(ClockId::CLOCK_MONOTONIC).unwrap()
        };
        let apart_ns = apart();
        extern "C" fn handler(_signal: libc::c_int) {}
        let every = libc::timeval {
            tv_sec: 0,
            tv_usec: 500,
        };
        let timer = libc::itimerval {
            it_interval: every,
            it_value: every,
        };
        // SAFETY: the handler does nothing, and the timer is on this stack. Where there is no
        // `yama` the last call fails, and is not needed.
        unsafe {
            let handler: extern "C" fn(libc::c_int) = handler;
            libc::signal(libc::SIGALRM, handler as usize);
            libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut());
            libc::prctl(libc::PR_SET_PTRACER, libc::PR_SET_PTRACER_ANY);
        }
        for _ in 0..3 {
            thread::spawn(move || {
                loop {
                    let moved_ns = apart() - apart_ns;
                    let near = |ns: i64| (moved_ns - ns).abs() < 20 * SECOND_NS;
                    if !near(0) && !near(AHEAD_NS) {
                        eprintln!("a clock is {moved_ns} ns ahead");
                        std::process::exit(1);
                    }
                }
            });
        }
        println!("ready");
        loop {
            let began_ns = monotonic_ns();
            #[expect(clippy::disallowed_methods, reason = "a system call to be interrupted")]
            thread::sleep(Duration::from_millis(3));
            assert!(monotonic_ns() - began_ns >= 3_000_000);
        }
    }

    fn find(pid: i32, parent: i32) -> ProcessState {
        let all = tree::descendants(parent).unwrap();
        all.into_iter().find(|process| process.pid == pid).unwrap()
    }

    #[test]
    fn a_process_survives_whoever_moves_its_clock() {
        match std::env::var(PART).as_deref() {
            Err(_) => {}
            Ok("victim") => be_the_victim(),
            Ok(pid) => {
                let victim = find(pid.parse().unwrap(), nix::unistd::getppid().as_raw());
                println!("ready");
                loop {
                    // Where somebody was killed before, a thread may still be on its way.
                    for moved in [skew(&victim, AHEAD_NS), unskew(&victim)] {
                        assert!(
                            matches!(moved, Ok(_) | Err(ClockError::Later(_))),
                            "{moved:?}"
                        );
                    }
                }
            }
        }
        let mut victim = again("victim");
        let pid = victim.id().cast_signed();
        for kill in 0..KILLS {
            let mut mover = again(&pid.to_string());
            #[expect(clippy::disallowed_methods, reason = "any moment will do")]
            thread::sleep(Duration::from_micros(kill * 7919 % 5000));
            assert_eq!(mover.try_wait().unwrap(), None, "it ended by itself");
            mover.kill().unwrap();
            mover.wait().unwrap();
            assert_eq!(victim.try_wait().unwrap(), None, "killed {kill} times");
        }
        let process = find(pid, std::process::id().cast_signed());
        let healed = thread::scope(|scope| scope.spawn(|| unskew(&process)).join().unwrap());
        assert!(healed.unwrap().own);
        assert_eq!(victim.try_wait().unwrap(), None);
        victim.kill().unwrap();
        victim.wait().unwrap();
    }
}

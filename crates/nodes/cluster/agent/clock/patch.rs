//! Skews the wall clock of one process: installs and removes the vDSO patch, and reads the
//! process's clocks. See `memory.rs` and `stub.rs` for the injected code, `tracee.rs` for stopping
//! the process, and `clock.rs` for whole services.
//!
//! The steps are ordered so that the agent can be killed between any two of them: the process keeps
//! running and its clocks stay consistent with each other.

use super::super::tree;
use super::adjustment::TimeAdjustment;
use super::code_patch::CodePatch;
use super::error::ClockError;
use super::memory::{ProcessMemory, VdsoState, modified_vdso_error};
use super::rate::ClockReading;
use super::stub;
use super::tracee::{PatchSite, RemoteThread, Tracee};
use super::usage::Reads;
use super::vdso::Vdso;
use crate::clock::monotonic_ns;
use crate::evidence::{ProcessClock, ProcessState};

/// The tolerated error of a clock reading, in addition to its measurement uncertainty.
const TOLERANCE_NS: u64 = 1_000_000;

/// Offsets the wall clock of a process by `offset_ns` from true time.
pub(super) fn skew(process: &ProcessState, offset_ns: i64) -> Result<ProcessClock, ClockError> {
    let none = || {
        let why = "its vDSO differs from the agent's 64-bit vDSO";
        ClockError::Permanent(why.to_owned())
    };
    let memory = ProcessMemory::open(process.pid)?.ok_or_else(none)?;
    match memory.vdso_state()? {
        VdsoState::Unpatched(_) => {}
        VdsoState::Patched(params) => {
            memory.set_offset(params, offset_ns)?;
            return read_clock(process);
        }
        VdsoState::Foreign => return Err(modified_vdso_error()),
    }
    let stopped = StoppedProcess::new(process, Tracee::stop)?;
    let Some((memory, VdsoState::Unpatched(params))) = stopped.vdso_state()? else {
        return Err(concurrent_change_error());
    };
    if params.is_none() {
        memory.install_stub()?;
    }
    stopped.vacate(&memory.patch_sites(), &memory)?;
    let remote = stopped.remote_thread(&memory)?;
    let params = match params {
        Some(params @ 1..) => params,
        _ => memory.map_parameter_page(&remote)?,
    };
    memory.reset_read_counts(params)?;
    // Install all jumps with a zero offset first, so that the functions never disagree.
    memory.set_offset(params, 0)?;
    let measured = memory
        .install_jumps()
        .and_then(|()| memory.set_offset(params, offset_ns))
        .and_then(|()| memory.measure_offset(&remote, params));
    if measured.is_err() {
        memory.set_offset(params, 0)?;
        memory.restore_vdso()?;
    }
    drop(remote);
    Ok(stopped.detach_with_evidence(false, measured?))
}

/// Maps new code in a process, and installs the jumps to it while all threads are stopped.
pub(super) fn add_code(process: &ProcessState, code: &CodePatch) -> Result<(), ClockError> {
    let stopped = StoppedProcess::new(process, Tracee::stop)?;
    let (memory, state) = stopped.vdso_state()?.ok_or_else(modified_vdso_error)?;
    for (at, expected) in &code.expected {
        let mut found = vec![0; expected.len()];
        if memory.read_partial(*at, &mut found) != found.len() || found != *expected {
            return Err(ClockError::Permanent("its code has changed".to_owned()));
        }
    }
    match state {
        VdsoState::Unpatched(None) => memory.install_stub()?,
        VdsoState::Foreign => return Err(modified_vdso_error()),
        _ => {}
    }
    let protection = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    let flags = libc::MAP_PRIVATE | libc::MAP_FIXED_NOREPLACE;
    memory.map(
        &stopped.remote_thread(&memory)?,
        code.start..code.start + code.image.len() as u64,
        protection,
        flags,
    )?;
    memory.write(code.start, &code.image)?;
    let sites = Vec::from_iter(code.jumps.iter().map(|(at, jump, to)| PatchSite {
        code: *at..at + jump.len() as u64,
        trampoline: Some(*to),
    }));
    stopped.vacate(&sites, &memory)?;
    code.jumps
        .iter()
        .try_for_each(|(at, jump, _)| memory.write(*at, jump))
}

/// Starts a clock drift at the true time `origin_ns`, or now if that has passed. The threads are
/// stopped meanwhile, so that none has read a time after the origin.
pub(super) fn drift(
    process: &ProcessState,
    percent: u32,
    origin_ns: i64,
) -> Result<(), ClockError> {
    if !is_patched(process.pid)? {
        skew(process, 0)?;
    }
    let stopped = StoppedProcess::new(process, Tracee::stop)?;
    let Some((memory, VdsoState::Patched(params))) = stopped.vdso_state()? else {
        return Err(concurrent_change_error());
    };
    // Forked processes share the page, and a second origin would step their clocks.
    if memory.is_drifting(params)? {
        return Ok(());
    }
    memory.set_adjustment(params, TimeAdjustment::drift(percent, origin_ns))
}

/// Reads the wall clock in a process; `None` if it is not patched.
pub(super) fn sample_wall_clock(
    process: &ProcessState,
) -> Result<Option<ClockReading>, ClockError> {
    let stopped = StoppedProcess::new(process, Tracee::stop_one_thread)?;
    let Some((memory, VdsoState::Patched(params))) = stopped.vdso_state()? else {
        return Ok(None);
    };
    memory
        .sample_wall_clock(&stopped.remote_thread(&memory)?, params)
        .map(Some)
}

/// Restores the true clock of a process. The stub stays mapped but unreachable, because a thread
/// may still be executing it.
pub(super) fn unskew(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    if !is_patched(process.pid)? {
        return Ok(ProcessClock::unskewed(process.clone()));
    }
    let stopped = StoppedProcess::new(process, Tracee::stop)?;
    let Some((memory, VdsoState::Patched(params))) = stopped.vdso_state()? else {
        return Err(concurrent_change_error());
    };
    memory.set_offset(params, 0)?;
    // A jump is a single instruction, so no thread can be stopped inside it.
    memory.restore_vdso()?;
    let measured = memory.measure_offset(&stopped.remote_thread(&memory)?, params)?;
    let (ahead_ns, within_ns) = measured;
    if ahead_ns.unsigned_abs() > within_ns + TOLERANCE_NS {
        let why = format!("the clock is still {ahead_ns} ns ahead after the reset");
        return Err(ClockError::Permanent(why));
    }
    Ok(stopped.detach_with_evidence(true, measured))
}

/// Whether the vDSO of a process is patched. Does not stop the process.
pub(super) fn is_patched(pid: i32) -> Result<bool, ClockError> {
    match ProcessMemory::open(pid)? {
        Some(memory) => Ok(matches!(memory.vdso_state()?, VdsoState::Patched(_))),
        None => Ok(false),
    }
}

/// The clock read counters of a process; `None` if it is not patched. Does not stop the process.
pub(super) fn clock_read_counts(pid: i32) -> Result<Option<Reads>, ClockError> {
    let Some(memory) = ProcessMemory::open(pid)? else {
        return Ok(None);
    };
    match memory.vdso_state()? {
        VdsoState::Patched(params) => memory.clock_read_counts(params).map(Some),
        _ => Ok(None),
    }
}

/// Measures the wall clock offset of a process, with remote calls if it is patched.
pub(super) fn read_clock(process: &ProcessState) -> Result<ProcessClock, ClockError> {
    if !is_patched(process.pid)? {
        return Ok(ProcessClock::unskewed(process.clone()));
    }
    let stopped = StoppedProcess::new(process, Tracee::stop_one_thread)?;
    let Some((memory, VdsoState::Patched(params))) = stopped.vdso_state()? else {
        return Err(concurrent_change_error());
    };
    let measured = memory.measure_offset(&stopped.remote_thread(&memory)?, params)?;
    Ok(stopped.detach_with_evidence(false, measured))
}

/// Describes how patched processes read the true clock: through the vDSO or by system call.
pub(super) fn describe_true_clock_source() -> &'static str {
    let prologue = |vdso: &Vdso| stub::relocatable_len(&vdso.image[vdso.entries[0]..]);
    match Vdso::of_this_process().ok().and_then(prologue) {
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
    fn new(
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

    fn vdso_state(&self) -> Result<Option<(ProcessMemory, VdsoState)>, ClockError> {
        let Some(memory) = ProcessMemory::open(self.process.pid)? else {
            return Ok(None);
        };
        let vdso_state = memory.vdso_state()?;
        Ok(Some((memory, vdso_state)))
    }

    fn vacate(&self, sites: &[PatchSite], memory: &ProcessMemory) -> Result<(), ClockError> {
        self.tracee.move_threads_out_of_patch_sites(
            sites,
            |at, stack| memory.read_partial(at, stack),
            |at, bytes| memory.write(at, bytes),
        )
    }

    fn remote_thread(&self, memory: &ProcessMemory) -> Result<RemoteThread, ClockError> {
        self.tracee.remote_thread(&memory.remote_call_code())
    }

    /// Detaches from the process and returns the measurement as evidence.
    fn detach_with_evidence(self, own: bool, (ahead_ns, within_ns): (i64, u64)) -> ProcessClock {
        let threads = self.tracee.thread_count();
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

fn concurrent_change_error() -> ClockError {
    ClockError::Transient("its vDSO is being changed".to_owned())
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

    /// A timeout during a remote call would detach the thread with the wrong registers.
    #[test]
    fn tracer_waits_for_a_slow_remote_call() {
        /// Longer than the time limit for stopping a thread.
        const SLOW_MS: u64 = 700;
        #[expect(clippy::disallowed_methods, reason = "a process to be stopped")]
        let mut child = Command::new("sleep").arg("1000").spawn().unwrap();
        let pid = child.id().cast_signed();
        let act = || {
            // The child has no vDSO during `exec`.
            let memory = loop {
                match ProcessMemory::open(pid) {
                    Ok(Some(memory)) => break memory,
                    Err(ClockError::Transient(_)) => thread::yield_now(),
                    other => panic!("no vDSO like ours: {:?}", other.err()),
                }
            };
            let tracee = Tracee::stop(pid)?;
            memory.install_stub()?;
            let remote = tracee.remote_thread(&memory.remote_call_code())?;
            let args = [0, 0, SLOW_MS, 0, 0, 0];
            memory.run_remote_call(&remote, &RemoteCall::system_call(libc::SYS_poll, args))
        };
        // As in `on_tracer_thread`: the exit of the tracer thread detaches the process.
        let result: Result<_, ClockError> = thread::scope(|scope| scope.spawn(act).join().unwrap());
        assert_eq!(result, Ok(0));
        assert_eq!(child.try_wait().unwrap(), None, "the tracee died");
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// The environment variable that selects the role of a re-executed test process.
    const ROLE: &str = "SCHISM_CLOCK_ROLE";
    use crate::clock::SECOND_NS;
    const AHEAD_NS: i64 = 1000 * SECOND_NS;
    const KILLS: u64 = 100;

    /// Re-executes this test in the given role, and waits until the child is ready.
    fn reexec_test_in_role(role: &str) -> Child {
        #[expect(clippy::disallowed_methods, reason = "a process to be killed")]
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg("agent::clock::patch::tests::tracee_survives_the_death_of_its_tracer")
            .env(ROLE, role)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().ends_with("ready")));
        child
    }

    /// Reads the clocks in several threads under frequent signals, and exits if a reading is wrong.
    fn read_clocks_forever() {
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
        // SAFETY: the handler does nothing, and the timer is on this stack. Without Yama, the last
        // call fails and is not needed.
        unsafe {
            let handler: extern "C" fn(libc::c_int) = handler;
            libc::signal(libc::SIGALRM, handler as usize);
            libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut());
            libc::prctl(libc::PR_SET_PTRACER, libc::PR_SET_PTRACER_ANY);
        }
        for _ in 0..3 {
            thread::spawn(move || {
                loop {
                    let offset_ns = apart() - apart_ns;
                    let near = |ns: i64| (offset_ns - ns).abs() < 20 * SECOND_NS;
                    if !near(0) && !near(AHEAD_NS) {
                        eprintln!("a clock is {offset_ns} ns ahead");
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

    fn find_descendant(pid: i32, parent: i32) -> ProcessState {
        let processes = tree::descendants(parent).unwrap();
        processes
            .into_iter()
            .find(|process| process.pid == pid)
            .unwrap()
    }

    #[test]
    fn tracee_survives_the_death_of_its_tracer() {
        match std::env::var(ROLE).as_deref() {
            Err(_) => {}
            Ok("victim") => read_clocks_forever(),
            Ok(pid) => {
                let victim = find_descendant(pid.parse().unwrap(), nix::unistd::getppid().as_raw());
                println!("ready");
                loop {
                    // A thread may still be in the remote call of a tracer that was killed.
                    for moved in [skew(&victim, AHEAD_NS), unskew(&victim)] {
                        assert!(
                            matches!(moved, Ok(_) | Err(ClockError::Transient(_))),
                            "{moved:?}"
                        );
                    }
                }
            }
        }
        let mut victim = reexec_test_in_role("victim");
        let pid = victim.id().cast_signed();
        for kill in 0..KILLS {
            let mut tracer = reexec_test_in_role(&pid.to_string());
            #[expect(clippy::disallowed_methods, reason = "any moment will do")]
            thread::sleep(Duration::from_micros(kill * 7919 % 5000));
            assert_eq!(tracer.try_wait().unwrap(), None, "the tracer exited early");
            tracer.kill().unwrap();
            tracer.wait().unwrap();
            assert_eq!(victim.try_wait().unwrap(), None, "killed {kill} times");
        }
        let process = find_descendant(pid, std::process::id().cast_signed());
        let healed = thread::scope(|scope| scope.spawn(|| unskew(&process)).join().unwrap());
        assert!(healed.unwrap().own);
        assert_eq!(victim.try_wait().unwrap(), None);
        victim.kill().unwrap();
        victim.wait().unwrap();
    }
}

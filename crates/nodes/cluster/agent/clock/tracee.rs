//! A minimal `ptrace` wrapper: briefly stops a process's threads and runs a remote call on one of
//! them. See `patch.rs` for clock patching and `stub.rs` for the remote call code.
//!
//! The kernel ties a tracee to the tracing thread, so all of this runs on a dedicated thread, whose
//! exit also detaches. Meanwhile no other thread of the agent may wait for any child, because
//! ptrace stops are reported through the same mechanism.
//!
//! Killing the agent midway is safe. The kernel detaches the threads, and each has either its own
//! registers or those of a remote call, which restores them. Breakpoints and single-stepping are
//! not used, because their traps would have no tracer to handle them.

use std::fs;
use std::io::ErrorKind;
use std::ops::Range;
use std::ptr;

use nix::errno::Errno;

use super::super::freeze;
use super::error::ClockError;
use super::remote_call::BLOCKED_SIGNALS;
use crate::agent::tree;
use crate::clock::monotonic_ns;

/// The time limit for stopping the threads of a process. A parent in `vfork` stops only after its
/// child has called `exec`.
const STOP_LIMIT_NS: u64 = 500_000_000;
/// How many times `waitpid` is polled with only a yield in between, before sleeping.
const YIELDING_POLLS: u32 = 50;
/// How many bytes above the stack pointer are searched for signal frames.
const STACK_BYTES: usize = 64 << 10;
/// The code segment selector of 64-bit programs, which every signal frame contains.
const USER_CS: u64 = 0x33;

pub(super) type Registers = libc::user_regs_struct;

/// A process some or all of whose threads are stopped.
pub(super) struct Tracee {
    stopped: Vec<i32>,
}

enum ThreadEvent {
    /// The thread stopped for `PTRACE_INTERRUPT` or a group-stop.
    Interrupted,
    /// The thread is in a syscall-enter-stop or syscall-exit-stop.
    Syscall,
    /// The thread is in a signal-delivery-stop for this signal.
    Signal(i32),
    Exited,
}

impl Tracee {
    pub(super) fn stop(pid: i32) -> Result<Self, ClockError> {
        let mut tracee = Tracee {
            stopped: Vec::new(),
        };
        let deadline_ns = monotonic_ns() + STOP_LIMIT_NS;
        let mut known = Vec::new();
        // A running thread may create another during the scan, so repeat until all are stopped.
        loop {
            let threads = thread_ids(pid)?;
            let mut interrupted = Vec::new();
            for thread in threads {
                if !known.contains(&thread) && seize_and_interrupt(pid, thread)? {
                    interrupted.push(thread);
                }
            }
            if interrupted.is_empty() {
                break;
            }
            known.extend_from_slice(&interrupted);
            for thread in interrupted {
                if await_stop(thread, deadline_ns)? {
                    tracee.stopped.push(thread);
                }
            }
        }
        if tracee.stopped.is_empty() {
            Err(ClockError::Gone)
        } else {
            Ok(tracee)
        }
    }

    pub(super) fn stop_one_thread(pid: i32) -> Result<Self, ClockError> {
        let deadline_ns = monotonic_ns() + STOP_LIMIT_NS;
        for thread in thread_ids(pid)? {
            if seize_and_interrupt(pid, thread)? && await_stop(thread, deadline_ns)? {
                let stopped = vec![thread];
                return Ok(Tracee { stopped });
            }
        }
        Err(ClockError::Gone)
    }

    pub(super) fn thread_count(&self) -> usize {
        self.stopped.len()
    }

    /// Moves every thread that is inside a patch site, or whose signal handler would return into
    /// one, to the matching trampoline, so that the site can be overwritten. Waiting would not do,
    /// because a paused process never leaves the site.
    pub(super) fn move_threads_out_of_patch_sites(
        &self,
        patch_sites: &[PatchSite],
        read: impl Fn(u64, &mut [u8]) -> usize,
        write: impl Fn(u64, &[u8]) -> Result<(), ClockError>,
    ) -> Result<(), ClockError> {
        let relocated = |at| patch_sites.iter().find_map(|site| site.relocated(at));
        for &thread in &self.stopped {
            let mut registers = registers(thread)?;
            if let Some(to) = relocated(registers.rip) {
                registers.rip = to?;
                set_registers(thread, &registers)?;
            }
            let mut stack = vec![0; STACK_BYTES];
            let len = read(registers.rsp, &mut stack);
            let words: Vec<u64> = stack[..len]
                .as_chunks::<8>()
                .0
                .iter()
                .map(|word| u64::from_le_bytes(*word))
                .collect();
            // In a signal frame the instruction pointer is followed by flags and the segment.
            for (at, frame) in (registers.rsp..).step_by(8).zip(words.windows(3)) {
                if frame[2] & 0xffff == USER_CS
                    && let Some(to) = relocated(frame[0])
                {
                    write(at, &to?.to_le_bytes())?;
                }
            }
        }
        Ok(())
    }

    /// Selects a stopped thread for remote calls, whose code is at `remote_call_code`. Dropping the
    /// result restores the thread's registers and signal mask.
    pub(super) fn remote_thread(
        &self,
        remote_call_code: &Range<u64>,
    ) -> Result<RemoteThread, ClockError> {
        for &thread in &self.stopped {
            if remote_call_code.contains(&registers(thread)?.rip) {
                let why = "a thread is still in an earlier tracer's remote call".to_owned();
                return Err(ClockError::Transient(why));
            }
        }
        let thread = self.stopped[0];
        Ok(RemoteThread {
            saved: registers(thread)?,
            signal_mask: signal_mask(thread)?,
            thread,
        })
    }
}

/// A function prologue that a jump will overwrite.
pub(super) struct PatchSite {
    pub(super) code: Range<u64>,
    /// The trampoline with the relocated instructions, if there is one.
    pub(super) trampoline: Option<u64>,
}

impl PatchSite {
    /// The place in the trampoline of an address that is inside the site, past its first byte.
    /// Without a trampoline, the error is transient.
    fn relocated(&self, at: u64) -> Option<Result<u64, ClockError>> {
        let why = "a thread is in the prologue of a vDSO function";
        (self.code.start < at && at < self.code.end).then(|| match self.trampoline {
            Some(trampoline) => Ok(trampoline + (at - self.code.start)),
            None => Err(ClockError::Transient(why.to_owned())),
        })
    }
}

impl Drop for Tracee {
    fn drop(&mut self) {
        for &thread in &self.stopped {
            // Ignore failure: the thread may have been killed.
            let _ = ptrace(libc::PTRACE_DETACH, thread, 0, 0);
        }
    }
}

pub(super) struct RemoteThread {
    thread: i32,
    saved: Registers,
    /// The thread's original signal mask.
    pub(super) signal_mask: u64,
}

impl RemoteThread {
    /// The registers with which the thread resumes if the tracer dies. They restart an interrupted
    /// system call, as the kernel would.
    pub(super) fn resume_registers(&self) -> Registers {
        /// Kernel-internal error codes: `ERESTARTSYS`, `ERESTARTNOINTR`, `ERESTARTNOHAND` and
        /// `ERESTART_RESTARTBLOCK`.
        const RESTART: [i64; 3] = [-512, -513, -514];
        const RESTART_BLOCK: i64 = -516;
        const INSTRUCTION_BYTES: u64 = 2;
        let mut registers = self.saved;
        let restarted_call = match registers.rax.cast_signed() {
            _ if registers.orig_rax.cast_signed() < 0 => None,
            code if RESTART.contains(&code) => Some(registers.orig_rax),
            RESTART_BLOCK => Some(libc::SYS_restart_syscall.cast_unsigned()),
            _ => None,
        };
        if let Some(number) = restarted_call {
            registers.rax = number;
            registers.rip -= INSTRUCTION_BYTES;
        }
        registers
    }

    /// Runs a remote call to completion and returns its result. The arguments are the addresses of
    /// its entry point, of the code after blocking signals, and of its end.
    pub(super) fn run_injected_code(
        &self,
        [entry, signals_blocked, done]: [u64; 3],
    ) -> Result<u64, ClockError> {
        let mut registers = self.saved;
        // Keep the kernel from restarting an interrupted system call.
        registers.orig_rax = u64::MAX;
        // From here on the thread recovers even if the tracer dies, so signals can be blocked.
        registers.rip = entry;
        set_registers(self.thread, &registers)?;
        set_signal_mask(self.thread, BLOCKED_SIGNALS)?;
        registers.rip = signals_blocked;
        set_registers(self.thread, &registers)?;
        let mut signal = 0;
        loop {
            ptrace(libc::PTRACE_SYSCALL, self.thread, 0, signal as usize)?;
            signal = match wait_for_event(self.thread, NO_DEADLINE_NS)? {
                ThreadEvent::Syscall => {
                    let now = self::registers(self.thread)?;
                    // The last system call stops here on entry and on exit, when `rax` is 0.
                    if now.rip == done && now.rax == 0 {
                        return Ok(now.r8);
                    }
                    0
                }
                ThreadEvent::Interrupted => 0,
                ThreadEvent::Signal(libc::SIGSTOP) => libc::SIGSTOP,
                ThreadEvent::Signal(signal) => {
                    return Err(ClockError::Permanent(format!(
                        "received signal {signal} during a remote call"
                    )));
                }
                ThreadEvent::Exited => return Err(ClockError::Gone),
            };
        }
    }
}

impl Drop for RemoteThread {
    fn drop(&mut self) {
        // Ignore failure: the thread may have been killed.
        let _ = set_signal_mask(self.thread, self.signal_mask);
        let _ = set_registers(self.thread, &self.saved);
    }
}

const PTRACE_GETSIGMASK: libc::c_uint = 0x420a;
const PTRACE_SETSIGMASK: libc::c_uint = 0x420b;
/// Distinguishes syscall-stops from traps. Otherwise a thread in a syscall-stop would receive a
/// fatal SIGTRAP if the tracer died.
const OPTIONS: usize = libc::PTRACE_O_TRACESYSGOOD as usize;
const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;

/// Makes a `ptrace` request. A thread that has exited or is not stopped gives [`ClockError::Gone`].
fn ptrace(
    request: libc::c_uint,
    thread: i32,
    address: usize,
    data: usize,
) -> Result<(), ClockError> {
    // SAFETY: the requests of this file take no address, a length, a signal, or the address of a
    // value that lives on the caller's stack and is as large as the request says.
    let result = unsafe { libc::ptrace(request, thread, address, data) };
    match Errno::result(result) {
        Ok(_) => Ok(()),
        Err(Errno::ESRCH) => Err(ClockError::Gone),
        Err(error) => Err(ClockError::Permanent(format!(
            "ptrace of {thread}: {error}"
        ))),
    }
}

fn registers(thread: i32) -> Result<Registers, ClockError> {
    // SAFETY: the struct consists of integers, for which zero is valid.
    let mut registers: Registers = unsafe { std::mem::zeroed() };
    let address = (&raw mut registers).expose_provenance();
    ptrace(libc::PTRACE_GETREGS, thread, 0, address)?;
    Ok(registers)
}

fn set_registers(thread: i32, registers: &Registers) -> Result<(), ClockError> {
    let address = ptr::from_ref(registers).expose_provenance();
    ptrace(libc::PTRACE_SETREGS, thread, 0, address)
}

fn signal_mask(thread: i32) -> Result<u64, ClockError> {
    let mut signal_mask = 0_u64;
    let address = (&raw mut signal_mask).expose_provenance();
    ptrace(PTRACE_GETSIGMASK, thread, size_of::<u64>(), address)?;
    Ok(signal_mask)
}

fn set_signal_mask(thread: i32, signal_mask: u64) -> Result<(), ClockError> {
    let address = (&raw const signal_mask).expose_provenance();
    ptrace(PTRACE_SETSIGMASK, thread, size_of::<u64>(), address)
}

fn thread_ids(pid: i32) -> Result<Vec<i32>, ClockError> {
    let tasks = match fs::read_dir(format!("/proc/{pid}/task")) {
        Ok(tasks) => tasks,
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(ClockError::Gone),
        Err(error) => return Err(ClockError::Permanent(format!("cannot read /proc: {error}"))),
    };
    let ids = tasks.flatten().map(|task| task.file_name());
    Ok(ids.filter_map(|id| id.to_str()?.parse().ok()).collect())
}

/// Seizes and interrupts a thread; `false` if it has exited.
fn seize_and_interrupt(pid: i32, thread: i32) -> Result<bool, ClockError> {
    match ptrace(libc::PTRACE_SEIZE, thread, 0, OPTIONS) {
        Ok(()) => {}
        Err(ClockError::Gone) => return Ok(false),
        // A main thread that exited before the others is still listed, and cannot be seized.
        Err(_) if has_exited(pid, thread) => return Ok(false),
        Err(error) => return Err(error),
    }
    match ptrace(libc::PTRACE_INTERRUPT, thread, 0, 0) {
        Err(ClockError::Gone) => Ok(false),
        done => done.map(|()| true),
    }
}

/// Whether a thread has exited, including a zombie that is still listed.
fn has_exited(pid: i32, thread: i32) -> bool {
    tree::thread_state(pid, thread).is_none_or(|state| matches!(state, 'Z' | 'X'))
}

/// Waits until a thread has stopped, delivering signals meanwhile; `false` if it has exited.
fn await_stop(thread: i32, deadline_ns: u64) -> Result<bool, ClockError> {
    loop {
        match wait_for_event(thread, deadline_ns)? {
            ThreadEvent::Interrupted | ThreadEvent::Syscall => return Ok(true),
            ThreadEvent::Exited => return Ok(false),
            ThreadEvent::Signal(signal) => {
                match ptrace(libc::PTRACE_CONT, thread, 0, signal as usize) {
                    Err(ClockError::Gone) => {}
                    done => done?,
                }
            }
        }
    }
}

/// A remote call has no deadline: it needs only CPU time, which a busy host may delay.
const NO_DEADLINE_NS: u64 = u64::MAX;

/// Waits for the next ptrace stop or the exit of a thread.
fn wait_for_event(thread: i32, deadline_ns: u64) -> Result<ThreadEvent, ClockError> {
    let mut polls = 0;
    loop {
        let mut status = 0;
        let flags = libc::__WALL | libc::WNOHANG;
        // SAFETY: waits for one thread, without blocking, with a status on this stack. The wrapper
        // of `nix` would lose real-time signals.
        match unsafe { libc::waitpid(thread, &raw mut status, flags) } {
            0 if monotonic_ns() > deadline_ns => {
                return Err(ClockError::Transient(format!(
                    "thread {thread} did not stop in time"
                )));
            }
            0 if polls < YIELDING_POLLS => {
                polls += 1;
                std::thread::yield_now();
            }
            0 => freeze::sleep_briefly(),
            found if found == thread && libc::WIFSTOPPED(status) => {
                return Ok(match status >> 16 {
                    0 if libc::WSTOPSIG(status) == SYSCALL_STOP => ThreadEvent::Syscall,
                    0 => ThreadEvent::Signal(libc::WSTOPSIG(status)),
                    _ => ThreadEvent::Interrupted,
                });
            }
            _ => return Ok(ThreadEvent::Exited),
        }
    }
}

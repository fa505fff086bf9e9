//! Decides which calls fail or are delayed, and queues the delayed calls.
//!
//! A thread that waits for a FUSE reply can be neither killed nor stopped. So the call of a killed
//! thread fails without effect, and that of a thread that is being stopped completes early.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use fuser::FileHandle;
use random::Random;

use super::inodes::Inodes;
use super::probe;
use crate::actions::disk::{Impairment, Operations};
use crate::clock::monotonic_ns;
use crate::tree;

/// How often waiting threads are checked for signals.
const POLL_NS: u64 = 20_000_000;

/// A nearly full disk has no room for a file of this length. Pid files, settings and PostgreSQL's
/// control file are shorter, and logs soon longer.
pub const LARGE_FILE_BYTES: u64 = 16 << 10;

/// The process that opened a file, encoded in the file handle.
#[derive(Clone, Copy, PartialEq)]
pub enum Caller {
    Service,
    /// The agent, which is exempt from faults and whose writes are durable at once.
    Agent,
    /// The probe file of the fault with this number.
    Probe(u64),
}

impl Caller {
    pub fn of_thread(thread: u32) -> Caller {
        if Path::new(&format!("/proc/self/task/{thread}")).exists() {
            Caller::Agent
        } else {
            Caller::Service
        }
    }

    pub fn of_handle(handle: FileHandle) -> Caller {
        match handle.0 {
            0 => Caller::Service,
            1 => Caller::Agent,
            other => Caller::Probe(other - 2),
        }
    }

    pub fn to_file_handle(self) -> FileHandle {
        FileHandle(match self {
            Caller::Service => 0,
            Caller::Agent => 1,
            Caller::Probe(fault) => fault + 2,
        })
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum CallKind {
    Read,
    /// A write, or a new directory entry.
    Write {
        /// Whether it needs new space.
        allocates: bool,
        /// The length of the file afterwards.
        file_bytes: u64,
    },
    Sync,
}

impl CallKind {
    pub const NEW_ENTRY: CallKind = CallKind::Write {
        allocates: true,
        file_bytes: 0,
    };

    /// Whether the call needs space, in a file of at least this length.
    fn needs_space(self, overwrites_allocate: bool, file_bytes_min: u64) -> bool {
        matches!(self, CallKind::Write { allocates, file_bytes }
            if (allocates || overwrites_allocate) && file_bytes >= file_bytes_min)
    }

    fn is_selected_by(self, operations: Operations) -> bool {
        match operations {
            Operations::Sync => self == CallKind::Sync,
            Operations::Write => matches!(self, CallKind::Write { .. }),
            Operations::Read => self == CallKind::Read,
            Operations::All => true,
        }
    }
}

/// How many calls a rule has affected.
#[derive(Clone, Copy, Default)]
pub struct HitCounts {
    pub services: u64,
    pub probe: u64,
}

impl HitCounts {
    fn record_hit(&mut self, caller: Caller) {
        match caller {
            Caller::Probe(_) => self.probe += 1,
            _ => self.services += 1,
        }
    }
}

struct Rule {
    impairment: Impairment,
    random: Random,
    hits: HitCounts,
}

/// A callback that performs a file system call and replies, or replies with an injected error.
pub type Completion = Box<dyn FnOnce(io::Result<&mut Inodes>) + Send>;

pub struct DelayedCall {
    pub thread: u32,
    /// The end of the delay, by fault.
    pub until_ns: BTreeMap<u64, u64>,
    pub complete: Completion,
}

/// The active impairments, by fault.
#[derive(Default)]
pub struct ImpairmentRules {
    rules: BTreeMap<u64, Rule>,
    delayed: Vec<DelayedCall>,
}

impl ImpairmentRules {
    pub fn add_impairment(&mut self, fault: u64, impairment: Impairment, random: Random) {
        self.rules.insert(
            fault,
            Rule {
                impairment,
                random,
                hits: HitCounts::default(),
            },
        );
    }

    pub fn remove(&mut self, fault: u64) {
        self.rules.remove(&fault);
    }

    pub fn hit_counts(&self, fault: u64) -> HitCounts {
        self.rules
            .get(&fault)
            .map(|rule| rule.hits)
            .unwrap_or_default()
    }

    pub fn has_delayed_calls(&self, fault: u64) -> bool {
        self.delayed
            .iter()
            .any(|call| call.until_ns.contains_key(&fault))
    }

    pub fn is_delaying(&self) -> bool {
        !self.delayed.is_empty()
    }

    pub fn is_disk_full(&mut self, caller: Caller) -> bool {
        self.rules_for(caller).any(|(_, rule)| {
            matches!(
                rule.impairment,
                Impairment::Full { .. } | Impairment::NearlyFull { .. }
            )
        })
    }

    /// Whether a sync that fails marks the writes as clean.
    pub fn discards_on_sync_failure(&mut self, caller: Caller) -> bool {
        self.rules_for(caller)
            .any(|(_, rule)| matches!(rule.impairment, Impairment::Discard { .. }))
    }

    fn rules_for(&mut self, caller: Caller) -> impl Iterator<Item = (&u64, &mut Rule)> {
        let rules = self.rules.iter_mut();
        rules.filter(move |(fault, _)| [Caller::Service, Caller::Probe(**fault)].contains(&caller))
    }

    /// Returns the error that an active fault injects into this call, if any.
    pub fn inject_error(&mut self, caller: Caller, call: CallKind) -> io::Result<()> {
        for (_, rule) in self.rules_for(caller) {
            let errno = match rule.impairment {
                Impairment::Error {
                    operations,
                    probability,
                }
                | Impairment::Discard {
                    operations,
                    probability,
                } if call.is_selected_by(operations)
                    && (caller != Caller::Service || rule.random.chance(probability)) =>
                {
                    libc::EIO
                }
                Impairment::Full { overwrites } if call.needs_space(overwrites, 0) => libc::ENOSPC,
                Impairment::NearlyFull { overwrites }
                    if call.needs_space(overwrites, LARGE_FILE_BYTES) =>
                {
                    libc::ENOSPC
                }
                _ => continue,
            };
            rule.hits.record_hit(caller);
            return Err(io::Error::from_raw_os_error(errno));
        }
        Ok(())
    }

    /// The time until which each active fault delays a call that arrives now.
    pub fn delay_deadlines(&mut self, caller: Caller, call: CallKind) -> BTreeMap<u64, u64> {
        let mut until_ns = BTreeMap::new();
        for (&fault, rule) in self.rules_for(caller) {
            if let Impairment::Slow {
                operations,
                mut delay,
            } = rule.impairment
                && call.is_selected_by(operations)
            {
                if caller != Caller::Service {
                    delay = probe::cap_probe_delay(delay);
                }
                rule.hits.record_hit(caller);
                until_ns.insert(fault, monotonic_ns() + delay.as_nanos() as u64);
            }
        }
        until_ns
    }

    pub fn enqueue_delayed(&mut self, call: DelayedCall) {
        self.delayed.push(call);
    }

    /// Completes delayed calls that are due or interrupted. Returns the time to the next check.
    pub fn release_due_calls(&mut self, inodes: &mut Inodes) -> Duration {
        let (now_ns, mut wait) = (monotonic_ns(), Duration::MAX);
        for mut call in std::mem::take(&mut self.delayed) {
            call.until_ns
                .retain(|fault, due_ns| *due_ns > now_ns && self.rules.contains_key(fault));
            match (
                pending_interruption(call.thread),
                call.until_ns.values().max(),
            ) {
                (Some(Interruption::Kill), _) => {
                    (call.complete)(Err(io::Error::from_raw_os_error(libc::EINTR)))
                }
                (Some(Interruption::Stop), _) | (_, None) => (call.complete)(Ok(inodes)),
                (None, Some(due_ns)) => {
                    wait = wait.min(Duration::from_nanos(POLL_NS.min(due_ns - now_ns)));
                    self.delayed.push(call);
                }
            }
        }
        wait
    }
}

#[derive(Clone, Copy)]
pub enum Interruption {
    Kill,
    Stop,
}

pub fn pending_interruption(thread: u32) -> Option<Interruption> {
    // A readahead outlives its thread, and keeps pages locked.
    let Ok(status) = fs::read(format!("/proc/{thread}/status")) else {
        return Some(Interruption::Stop);
    };
    let status = String::from_utf8_lossy(&status);
    let field = |name| {
        let value = status.lines().find_map(|line| line.strip_prefix(name));
        value
            .and_then(|value| u64::from_str_radix(value.trim(), 16).ok())
            .unwrap_or(0)
    };
    let pending = field("SigPnd:") | field("ShdPnd:");
    let is_pending = |signal: i32| pending & (1 << (signal - 1)) != 0;
    if is_pending(libc::SIGKILL) {
        return Some(Interruption::Kill);
    }
    // Another thread may have taken the signal, and clock faults stop threads by tracing them.
    let stopping = is_pending(libc::SIGSTOP)
        || field("TracerPid:") != 0
        || tree::thread_states(thread as i32).contains(&'T');
    stopping.then_some(Interruption::Stop)
}

//! The points at which the controller in a guest reports its time, and may stop or branch: after each
//! event, and ten times a second. On a host these functions do nothing.
//!
//! Until a stop or a branch is due, a checkpoint executes the same instructions whatever their times
//! are. That is why looking inside a run does not change it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use history::clock::Clock;
use nix::sys::signal::{Signal, raise};
use random::Seed;

use super::mailbox::{Word, phase};
use crate::run::guest::device::{self, Mailbox};

const TICK: Duration = Duration::from_millis(100);
/// After a branch, a thread sleeps and then computes for random times up to these.
const NOISE_SLEEP_NS: u64 = 20_000_000;
const NOISE_WORK_NS: u64 = 300_000;

static MAILBOX: OnceLock<Mailbox> = OnceLock::new();
static CLOCK: OnceLock<Clock> = OnceLock::new();
static LATEST_NS: AtomicU64 = AtomicU64::new(0);
static HAS_BRANCHED: AtomicBool = AtomicBool::new(false);

pub fn is_in_guest() -> bool {
    MAILBOX.get().is_some()
}

/// Enables the checkpoints, and starts the periodic ones, which are also the guest's heartbeat.
pub fn enable(mailbox: Mailbox) -> &'static Mailbox {
    let mailbox = MAILBOX.get_or_init(|| mailbox);
    tokio::spawn(async {
        let tick_ns = TICK.as_nanos() as u64;
        for beat in 1..u64::MAX {
            mailbox.set(Word::Heartbeat, beat);
            match CLOCK.get() {
                None => tokio::time::sleep(TICK).await,
                Some(clock) => {
                    pass(clock.now(), || ());
                    let next_ns = (clock.now() + 1).next_multiple_of(tick_ns);
                    tokio::time::sleep_until(clock.instant(next_ns).into()).await;
                }
            }
        }
    });
    mailbox
}

/// Announces that the history has begun.
pub fn start(clock: Clock) {
    if let Some(mailbox) = MAILBOX.get() {
        CLOCK.get_or_init(|| clock);
        mailbox.set(Word::Phase, phase::RECORDING);
    }
}

/// Passes a checkpoint. If it is the time to stop, calls `before_stop` and never returns.
pub fn pass(time_ns: u64, before_stop: impl FnOnce()) {
    let Some(mailbox) = MAILBOX.get() else { return };
    // The time is published first, so a snapshot with an earlier one has not read the other words.
    mailbox.set(
        Word::NowNs,
        LATEST_NS.fetch_max(time_ns, Relaxed).max(time_ns),
    );
    if time_ns >= mailbox.get(Word::BranchAtNs) && !HAS_BRANCHED.swap(true, Relaxed) {
        branch(mailbox.get(Word::BranchSeed));
    }
    if time_ns >= mailbox.get(Word::StopAtNs) {
        before_stop();
        // The guest's first process takes over. The faults stay as they are.
        let _ = raise(Signal::SIGSTOP);
    }
}

/// Changes the kernel's random numbers, and preempts other threads at random, as a busy host would.
fn branch(seed: u64) {
    // The same call succeeded when the guest started.
    let _ = device::seed_kernel(seed);
    std::thread::spawn(move || {
        let mut dice = Seed::new(seed).dice("branch");
        loop {
            #[expect(clippy::disallowed_methods, reason = "the sleep is the purpose")]
            std::thread::sleep(Duration::from_nanos(dice.below(NOISE_SLEEP_NS)));
            // A step takes a few instructions, and an instruction takes a nanosecond.
            for step in 0..dice.below(NOISE_WORK_NS) / 4 {
                std::hint::black_box(step);
            }
        }
    });
}

//! Tests whether QEMU is deterministic. That rests on a side effect of its record mode, which a later
//! version may lose: without it, a few of many thousand wake-ups are late, most often on a busy host.

use std::time::Duration;

use history::clock::Clock;

use super::error::ExactError;
use super::host;
use super::image::Image;
use super::job::{PackedJob, Task};
use super::machine::{Launch, Order};
use super::needs::Needs;
use crate::run::guest::mailbox::STDOUT;

pub const SLEEPS: usize = 30_000;
pub const GUESTS: usize = 3;

/// Runs the same job in one guest, and then in the others at once. Returns the version of QEMU.
pub fn run(is_cancelled: &(dyn Fn() -> bool + Sync)) -> Result<String, ExactError> {
    let qemu = host::qemu_version()?;
    let image = match host::check_prerequisites() {
        Ok(_) => Image::for_needs(&Needs::default(), "the test")?,
        // A host that cannot build an image may have one from a bundle.
        Err(error) => Image::latest().ok_or_else(|| {
            ExactError::Guest(format!(
                "{error}\nhint: after the replay of a bundle, this test uses the bundle's image"
            ))
        })?,
    };
    let job = PackedJob::of_task(Task::Stress)?;
    let measure = || {
        let output = Launch::new(&image, &job).run(|_| Order::cancel_if(is_cancelled()))?;
        let lengths = output.text(STDOUT);
        (lengths.lines().count() == SLEEPS)
            .then_some(lengths)
            .ok_or_else(|| output.controller_error())
    };
    let first = measure()?;
    let others = std::thread::scope(|scope| {
        let guests = Vec::from_iter((1..GUESTS).map(|_| scope.spawn(measure)));
        Vec::from_iter(guests.into_iter().map(|guest| {
            guest
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        }))
    });
    for other in others {
        let other = other?;
        let mut pairs = first.lines().zip(other.lines()).enumerate();
        if let Some((index, (one, other))) = pairs.find(|(_, (one, other))| one != other) {
            return Err(ExactError::Guest(format!(
                "QEMU {qemu} is not deterministic: sleep {index} took {one} ns in one guest and {other} ns in another\n\
                 hint: `schism docs exact` names the tested version"
            )));
        }
    }
    Ok(qemu)
}

/// In the guest: the length of each of many short sleeps, in nanoseconds, one per line.
pub(super) fn measure_sleeps() -> String {
    let measure = |_| {
        let clock = Clock::start();
        #[expect(clippy::disallowed_methods, reason = "the sleep is what is measured")]
        std::thread::sleep(Duration::from_micros(20));
        format!("{}\n", clock.now())
    };
    (0..SLEEPS).map(measure).collect()
}

//! Stops an operation at a known point until a fault has paused its client.
//!
//! ```text
//! send `before` -> ok: start the fault -> pause verified in time: send `after`
//!                                     `-> otherwise: send the whole operation
//! ```
//!
//! The driver does the waiting, so the client never blocks. The history shows one operation.

use super::Driver;

/// The two functions into which a client can split an operation.
#[derive(Clone, Copy)]
pub struct BarrierSteps {
    /// The function that runs up to the barrier, without side effects. If it fails, so does the
    /// operation.
    pub before: &'static str,
    /// The function that performs the rest of the operation after the barrier.
    pub after: &'static str,
}

/// A point inside an operation at which it waits until a fault has paused its client.
pub struct Barrier {
    until_ns: u64,
    steps: Option<BarrierSteps>,
    /// The callback that starts the fault; taken when the operation reaches the barrier.
    on_arrival: Option<Box<dyn FnOnce() + Send>>,
}

impl Barrier {
    /// Creates a barrier that releases its operation at `until_ns` at the latest. Without `steps`,
    /// the operation waits before any of it is sent.
    pub fn new(
        until_ns: u64,
        steps: Option<BarrierSteps>,
        on_arrival: impl FnOnce() + Send + 'static,
    ) -> Barrier {
        Barrier {
            until_ns,
            steps,
            on_arrival: Some(Box::new(on_arrival)),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Release {
    /// The client is verified to be paused.
    Paused,
    /// The pause failed or is overdue, or the workload has stopped.
    Abandoned,
}

impl Driver {
    /// Runs a thread's new operation up to a barrier.
    pub(super) fn run_to_barrier(&mut self, index: usize, barrier: Barrier) {
        let Some(open) = &mut self.threads[index].open else {
            return;
        };
        match open.barrier.insert(Box::new(barrier)).steps {
            Some(steps) => self.queue_request(index, steps.before, self.clock.now()),
            None => self.wait_at_barrier(index),
        }
    }

    /// Makes a thread's operation wait at its barrier.
    pub(super) fn wait_at_barrier(&mut self, index: usize) {
        if let Some(open) = &mut self.threads[index].open
            && let Some(barrier) = &mut open.barrier
            && let Some(on_arrival) = barrier.on_arrival.take()
        {
            open.deadline = barrier.until_ns;
            if self.clock.now() < barrier.until_ns {
                on_arrival();
            }
        }
    }

    /// Releases a thread's operation if it waits at a barrier, and returns the effective reason. A
    /// pause that is verified after the barrier's deadline counts as abandoned.
    pub(super) fn release_barrier(&mut self, index: usize, why: Release) -> Option<Release> {
        let open = self.threads[index].open.as_mut()?;
        let barrier = open
            .barrier
            .take_if(|barrier| barrier.on_arrival.is_none())?;
        let now = self.clock.now();
        let why = if now < barrier.until_ns {
            why
        } else {
            Release::Abandoned
        };
        let f = match barrier.steps {
            Some(steps) if why == Release::Paused => steps.after,
            _ => open.op.f,
        };
        self.queue_request(index, f, now);
        self.flush_requests();
        Some(why)
    }
}

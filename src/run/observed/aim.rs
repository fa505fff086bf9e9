//! Times the pause of an observed lock holder so that it falls between a lease renewal and the next
//! write.
//!
//! That window may be shorter than the delay of an event, so a pause cannot react to the renewal.
//! Instead the holder is paused shortly before its next renewal is due, and then resumed for about
//! a millisecond at a time, until its events show that it has renewed and not written yet.
//!
//! An application may read its inputs only after the renewal, so the pause is first tried late in
//! the window, and earlier each time that the write happens before it.

use std::time::Duration;

use tokio::time::sleep;

use super::line::{Function, Operation};
use super::log::{ObservedLog, POLL};

const MS: i64 = 1_000_000;
/// The minimum and maximum duration of the search for the window between a renewal and a write.
const SEARCH_NS: (i64, i64) = (3000 * MS, 12_000 * MS);
/// The number of renew-and-write cycles that the search may take, within [`SEARCH_NS`].
const ATTEMPTS: i64 = 8;
/// The usual and the maximum delay with which a source reports the operations of a paused holder.
const SOURCE_DELAY: (Duration, Duration) = (Duration::from_millis(3), Duration::from_millis(100));

/// The timing of the current holder's renewals and writes, on the log's clock.
#[derive(Default)]
struct HolderTiming {
    /// The end of the grant or of the latest renewal.
    renewed_ns: Option<i64>,
    lease_ns: i64,
    /// The intervals between the latest renewals, newest first.
    gaps_ns: [Option<i64>; 4],
    /// The number of renewals since the latest write.
    renewals: i64,
    /// The number of renewals before each of the latest writes, newest first.
    renewals_per_write: [i64; 2],
    /// The shortest time from a renewal to the next write.
    window_ns: Option<i64>,
}

impl HolderTiming {
    fn observe(&mut self, op: &Operation) {
        if op.f == Function::Renew {
            self.gaps_ns.rotate_right(1);
            self.gaps_ns[0] = self.renewed_ns.map(|ns| op.end_ns - ns);
            self.renewed_ns = Some(op.end_ns);
            self.renewals += 1;
        } else if op.f.is_protected_work() && self.renewals > 0 {
            let window_ns = self.renewed_ns.map(|ns| (op.begin_ns - ns).max(0));
            self.window_ns = self.window_ns.into_iter().chain(window_ns).min();
            self.renewals_per_write = [
                std::mem::take(&mut self.renewals),
                self.renewals_per_write[0],
            ];
        }
    }

    fn renewals_per_write(&self) -> i64 {
        self.renewals_per_write.into_iter().fold(1, i64::max)
    }

    fn expects_write_next(&self) -> bool {
        self.renewals >= self.renewals_per_write()
    }

    fn longest_renewal_gap_ns(&self) -> Option<i64> {
        self.gaps_ns.into_iter().flatten().max()
    }

    /// How long the holder can run without getting past its next renewal and write; `None` before
    /// its first renewal.
    fn run_time_until_renewal(&self, now_ns: i64) -> Option<Duration> {
        let shortest_ns = self.gaps_ns.into_iter().flatten().min()?;
        let elapsed_ns = now_ns - self.renewed_ns?;
        let early_ns = shortest_ns - shortest_ns / 20 - 20 * MS - elapsed_ns;
        // A holder that is late with its renewal needs more processor time than short steps give it.
        let late_ns = elapsed_ns - self.longest_renewal_gap_ns()? - 200 * MS;
        Some(Duration::from_nanos(
            early_ns.max(late_ns / 10).max(0).unsigned_abs(),
        ))
    }
}

/// The state for timing a pause between a lease renewal and the next write.
#[derive(Default)]
pub(super) struct PauseTimer {
    timing: HolderTiming,
    /// The node whose pause is being timed, and the deadline for doing so.
    search: Option<(String, i64)>,
    /// The remaining delays after a renewal at which to try pausing, one per write, longest last.
    depths_ns: Vec<i64>,
    /// The time of the renewal after which the latest delay was tried.
    entered_ns: Option<i64>,
    /// The node that is paused between a renewal and a write, and since when.
    placed: Option<(String, i64)>,
    /// Whether the previous pause fell between a renewal and a write, and cost the holder its lock.
    has_hit: bool,
}

impl PauseTimer {
    /// Resets the timing when a node becomes the lock holder through this operation.
    pub fn reset_for_new_holder(&mut self, op: &Operation) {
        self.has_hit |= self.placed.take().is_some_and(|(node, _)| node != op.by);
        let lease_ms = op.ttl_ms.unwrap_or(0).min(60_000);
        self.timing = HolderTiming {
            renewed_ns: (op.f == Function::Acquire).then_some(op.end_ns),
            lease_ns: lease_ms.cast_signed() * MS,
            ..HolderTiming::default()
        };
    }

    /// How much longer to run a holder that has just renewed and will write next; `None` if no
    /// delay remains to be tried.
    fn next_pause_delay_after_renewal(&mut self, node: &str, until_ns: i64) -> Option<Duration> {
        if !self.timing.expects_write_next() || self.entered_ns == self.timing.renewed_ns {
            return None;
        }
        let depth_ns = self.depths_ns.pop()?;
        self.entered_ns = self.timing.renewed_ns;
        self.search = Some((node.to_owned(), until_ns));
        Some(Duration::from_nanos(depth_ns.unsigned_abs()))
    }

    /// Updates the timing from a successful operation of the holder.
    pub fn observe(&mut self, op: &Operation) {
        self.placed.take_if(|(_, since_ns)| op.end_ns > *since_ns);
        self.timing.observe(op);
    }
}

impl ObservedLog {
    /// Waits until the holder is about to renew its lease, and prepares
    /// [`ObservedLog::run_time_until_next_pause`]. After a pause that fell between a renewal and a
    /// write, the next pause is not timed, so that it tests a late renewal.
    pub async fn wait_until_renewal_due(&self) {
        self.state().aim.search = None;
        if std::mem::take(&mut self.state().aim.has_hit) {
            return;
        }
        let first_renewal_by_ns = {
            let timing = &self.state().aim.timing;
            timing.renewed_ns.unwrap_or(0) + timing.lease_ns * 3 / 4
        };
        let step = || {
            self.state()
                .aim
                .timing
                .run_time_until_renewal(self.now_ns())
        };
        while step().is_none() && self.now_ns() < first_renewal_by_ns {
            sleep(POLL).await;
        }
        let Some(step) = step() else { return };
        sleep(step.min(Duration::from_nanos(SEARCH_NS.1.unsigned_abs()))).await;
        let holder = self.holder();
        let aim = &mut self.state().aim;
        let cycle_ns =
            aim.timing.longest_renewal_gap_ns().unwrap_or(0) * aim.timing.renewals_per_write();
        let until_ns = self.now_ns() + (ATTEMPTS * cycle_ns).clamp(SEARCH_NS.0, SEARCH_NS.1);
        // A holder that reports its own events cannot show that such a step has let a write through.
        aim.depths_ns = match self.sources {
            1 => vec![0, aim.timing.window_ns.unwrap_or(0) / 3],
            _ => Vec::new(),
        };
        aim.search = holder.map(|node| (node, until_ns));
    }

    /// How long to resume a paused node before pausing it again; `None` if it stays paused.
    pub async fn run_time_until_next_pause(&self, node: &str) -> Option<Duration> {
        let (_, until_ns) = self
            .state()
            .aim
            .search
            .take_if(|(aimed, _)| aimed == node)?;
        self.wait_for_sources_to_catch_up(SOURCE_DELAY.0).await;
        if let Some(step) = self
            .state()
            .aim
            .next_pause_delay_after_renewal(node, until_ns)
        {
            return Some(step);
        }
        if self.state().aim.timing.expects_write_next() {
            self.wait_for_sources_to_catch_up(SOURCE_DELAY.1).await;
        }
        self.holder().filter(|holder| holder == node)?;
        let aim = &mut self.state().aim;
        let now_ns = self.now_ns();
        if aim.timing.expects_write_next() {
            aim.placed = Some((node.to_owned(), now_ns));
            return None;
        }
        let step = aim.timing.run_time_until_renewal(now_ns)?;
        if now_ns + step.as_nanos() as i64 >= until_ns {
            return None;
        }
        aim.search = Some((node.to_owned(), until_ns));
        Some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::super::line::tests::parse_line;
    use super::*;

    #[test]
    fn write_is_predicted_after_the_usual_number_of_renewals() {
        let mut aim = PauseTimer::default();
        let op = |f: &str, ms: i64| {
            let line = format!(r#"{{"f":"{f}","time":{}}}"#, 100.0 + ms as f64 / 1000.0);
            parse_line(&line, false).unwrap().unwrap()
        };
        aim.reset_for_new_holder(&op("acquire", 0));
        assert_eq!(aim.timing.run_time_until_renewal(0), None);
        for (f, ms) in [("renew", 1000), ("renew", 2000), ("put", 2010)] {
            aim.observe(&op(f, ms));
        }
        let step_ms = |now_ms| {
            aim.timing
                .run_time_until_renewal(now_ms * MS)
                .unwrap()
                .as_millis()
        };
        assert_eq!([2030, 2990, 3100, 3300].map(step_ms), [900, 0, 0, 10]);
        for (f, ms, is_window) in [
            ("renew", 3000, false),
            ("renew", 4000, true),
            ("put", 4010, false),
        ] {
            aim.observe(&op(f, ms));
            assert_eq!(aim.timing.expects_write_next(), is_window, "{f} at {ms}");
        }
    }
}

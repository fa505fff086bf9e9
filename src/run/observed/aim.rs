//! Moves the pause of an observed holder between a renewal and its next write.
//!
//! That window may be shorter than the delay of an event, so a pause cannot react to the renewal.
//! Instead the holder is paused shortly before its next renewal is due, and then resumed for about
//! a millisecond at a time, until its events show that it has renewed and not written yet.
//!
//! An application may read its inputs only after the renewal, so the pause first tries to get further
//! into the window, and settles for less each time that this lets a write through.

use std::time::Duration;

use tokio::time::sleep;

use super::line::{Function, Operation};
use super::log::{ObservedLog, POLL};

const MS: i64 = 1_000_000;
/// The minimum and maximum duration of the search for the window.
const SEARCH_NS: (i64, i64) = (3000 * MS, 12_000 * MS);
/// The number of writes that the search may miss within those bounds.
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
        } else if op.f.is_work() && self.renewals > 0 {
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

    fn is_write_next(&self) -> bool {
        self.renewals >= self.renewals_per_write()
    }

    fn longest_gap_ns(&self) -> Option<i64> {
        self.gaps_ns.into_iter().flatten().max()
    }

    /// How long the holder may run without passing the window; `None` before its first renewal.
    fn safe_run_time(&self, now_ns: i64) -> Option<Duration> {
        let shortest_ns = self.gaps_ns.into_iter().flatten().min()?;
        let elapsed_ns = now_ns - self.renewed_ns?;
        let early_ns = shortest_ns - shortest_ns / 20 - 20 * MS - elapsed_ns;
        // A holder that is late with its renewal needs more processor time than short steps give it.
        let late_ns = elapsed_ns - self.longest_gap_ns()? - 200 * MS;
        Some(Duration::from_nanos(
            early_ns.max(late_ns / 10).max(0).unsigned_abs(),
        ))
    }
}

/// The state for placing a pause between a renewal and a write.
#[derive(Default)]
pub(super) struct Aim {
    timing: HolderTiming,
    /// The node whose pause is being moved, and the deadline of that search.
    search: Option<(String, i64)>,
    /// The steps into the window that remain to be tried, one per write, longest last.
    depths_ns: Vec<i64>,
    /// The renewal after which the latest of those steps was taken.
    entered_ns: Option<i64>,
    /// The node that is paused in the window, and since when.
    placed: Option<(String, i64)>,
    /// Whether the previous pause was in the window and deposed its holder.
    has_hit: bool,
}

impl Aim {
    /// Resets the timing at the operation with which a node became the holder.
    pub fn start_hold(&mut self, op: &Operation) {
        self.has_hit |= self.placed.take().is_some_and(|(node, _)| node != op.by);
        let lease_ms = op.ttl_ms.unwrap_or(0).min(60_000);
        self.timing = HolderTiming {
            renewed_ns: (op.f == Function::Acquire).then_some(op.end_ns),
            lease_ns: lease_ms.cast_signed() * MS,
            ..HolderTiming::default()
        };
    }

    /// The step further into the window, if the holder has just reached it and one remains.
    fn enter_window(&mut self, node: &str, until_ns: i64) -> Option<Duration> {
        if !self.timing.is_write_next() || self.entered_ns == self.timing.renewed_ns {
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
    /// Waits until the holder is about to renew, and prepares [`ObservedLog::advance_pause`]. After a
    /// pause in the window, the next one is not moved, so that it tests a late renewal.
    pub async fn approach_renewal(&self) {
        self.state().aim.search = None;
        if std::mem::take(&mut self.state().aim.has_hit) {
            return;
        }
        let first_renewal_by_ns = {
            let timing = &self.state().aim.timing;
            timing.renewed_ns.unwrap_or(0) + timing.lease_ns * 3 / 4
        };
        let step = || self.state().aim.timing.safe_run_time(self.now_ns());
        while step().is_none() && self.now_ns() < first_renewal_by_ns {
            sleep(POLL).await;
        }
        let Some(step) = step() else { return };
        sleep(step.min(Duration::from_nanos(SEARCH_NS.1.unsigned_abs()))).await;
        let holder = self.holder();
        let aim = &mut self.state().aim;
        let cycle_ns = aim.timing.longest_gap_ns().unwrap_or(0) * aim.timing.renewals_per_write();
        let until_ns = self.now_ns() + (ATTEMPTS * cycle_ns).clamp(SEARCH_NS.0, SEARCH_NS.1);
        // A holder that reports its own events cannot show that such a step has let a write through.
        aim.depths_ns = match self.sources {
            1 => vec![0, aim.timing.window_ns.unwrap_or(0) / 3],
            _ => Vec::new(),
        };
        aim.search = holder.map(|node| (node, until_ns));
    }

    /// How long a paused node must run before it is paused again; `None` if the pause stays.
    pub async fn advance_pause(&self, node: &str) -> Option<Duration> {
        let (_, until_ns) = self
            .state()
            .aim
            .search
            .take_if(|(aimed, _)| aimed == node)?;
        self.wait_for_sources(SOURCE_DELAY.0).await;
        if let Some(step) = self.state().aim.enter_window(node, until_ns) {
            return Some(step);
        }
        if self.state().aim.timing.is_write_next() {
            self.wait_for_sources(SOURCE_DELAY.1).await;
        }
        self.holder().filter(|holder| holder == node)?;
        let (aim, now_ns) = (&mut self.state().aim, self.now_ns());
        if aim.timing.is_write_next() {
            aim.placed = Some((node.to_owned(), now_ns));
            return None;
        }
        let step = aim.timing.safe_run_time(now_ns)?;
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
    fn the_window_follows_the_last_renewal_before_a_write() {
        let mut aim = Aim::default();
        let op = |f: &str, ms: i64| {
            let line = format!(r#"{{"f":"{f}","time":{}}}"#, 100.0 + ms as f64 / 1000.0);
            parse_line(&line, false).unwrap().unwrap()
        };
        aim.start_hold(&op("acquire", 0));
        assert_eq!(aim.timing.safe_run_time(0), None);
        for (f, ms) in [("renew", 1000), ("renew", 2000), ("put", 2010)] {
            aim.observe(&op(f, ms));
        }
        let step_ms = |now_ms| aim.timing.safe_run_time(now_ms * MS).unwrap().as_millis();
        assert_eq!([2030, 2990, 3100, 3300].map(step_ms), [900, 0, 0, 10]);
        for (f, ms, is_window) in [
            ("renew", 3000, false),
            ("renew", 4000, true),
            ("put", 4010, false),
        ] {
            aim.observe(&op(f, ms));
            assert_eq!(aim.timing.is_write_next(), is_window, "{f} at {ms}");
        }
    }
}

//! Times a fault so that it hits a replica within a job, whichever replica does that job.
//!
//! A fault between two jobs costs nothing: no lock is taken, and no work is half done. Replicas that take
//! turns do not say who has the next job, but that replica gets the most replies from the stores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster::Tap;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::aim_by_lines::HeldReplies;
use super::log::{ObservedLog, POLL};

/// How long before the line of a job each fault of a run comes. Lines vary by some milliseconds.
const LEADS_MS: [u64; 3] = [80, 25, 200];
/// Replicas that take turns seldom leave this many jobs in a row to one of them.
const LINES_MIN: usize = 7;
const LINES_WITHIN: Duration = Duration::from_secs(12);
/// A job whose line comes early is missed, and a later one takes its place.
const ATTEMPTS: usize = 3;
/// A slow job begins at most this long before its line is due.
const JOB_TIME_MAX: Duration = Duration::from_secs(5);
/// A fault on other nodes begins this long before that line, because some take time to install.
const LEAD_OF_BRIEF_FAULT: Duration = Duration::from_millis(700);

impl ObservedLog {
    /// By how much a fault at `at_ns` of the history must be delayed to last through a job. It is zero if
    /// the fault is longer than the time between two jobs.
    pub fn delay_until_job_ns(&self, at_ns: u64, for_ns: u64) -> u64 {
        let Some((last_ns, interval)) = self.latest_interval() else {
            return 0;
        };
        let interval_ns = interval.as_nanos() as u64;
        if for_ns >= interval_ns {
            return 0;
        }
        let lead_ns = (LEAD_OF_BRIEF_FAULT.as_nanos() as u64).min(for_ns / 2);
        let begin_ns = self.state().zero_ns + (at_ns + lead_ns).cast_signed();
        (last_ns - begin_ns)
            .rem_euclid(interval_ns.cast_signed())
            .unsigned_abs()
    }

    /// Whether several replicas work without any fault. The first call must precede the first fault.
    pub async fn takes_turns(&self) -> bool {
        if let Some(known) = self.state().job_aim.takes_turns {
            return known;
        }
        let deadline = Instant::now() + LINES_WITHIN;
        let takes_turns = loop {
            let (workers, lines) = {
                let state = self.state();
                let times = state.lines.iter().map(|line| line.latest_ns);
                (state.work_by_node.len(), BTreeSet::from_iter(times).len())
            };
            if workers > 1 || lines >= LINES_MIN || self.is_slow() || Instant::now() > deadline {
                break workers > 1;
            }
            sleep(POLL).await;
        };
        self.state().job_aim.takes_turns = Some(takes_turns);
        takes_turns
    }

    /// Returns shortly before the line of a job, with the node that does it and the place. Without `taps`,
    /// or if no node gets a reply, that is the node which worked last.
    pub async fn wait_until_within_job(
        &self,
        taps: &BTreeMap<String, Tap>,
    ) -> Option<(String, String)> {
        let lead = {
            let aim = &mut self.state().job_aim;
            aim.faults += 1;
            Duration::from_millis(LEADS_MS[(aim.faults - 1) % LEADS_MS.len()])
        };
        for _ in 0..ATTEMPTS {
            let (last_ns, interval) = self.latest_interval()?;
            let lead = lead.min(interval / 4);
            let since = Duration::from_nanos((self.now_ns() - last_ns).unsigned_abs());
            let until_due = interval.saturating_sub(since);
            if until_due <= lead {
                self.wait_for_work_after(last_ns, 2 * interval).await;
                continue;
            }
            let due = Instant::now() + until_due;
            // The replies just after a line belong to the end of the previous job.
            sleep_until(due - (interval * 3 / 4).min(JOB_TIME_MAX)).await;
            let busiest = busiest_node(taps, due - lead).await;
            if self.last_protected_work_ns() == Some(last_ns) {
                let place = format!("{} ms before its work", lead.as_millis());
                return Some((busiest.or_else(|| self.holder())?, place));
            }
        }
        None
    }

    /// The time of the latest line of work, and the usual time until the next.
    fn latest_interval(&self) -> Option<(i64, Duration)> {
        let last_ns = self.last_protected_work_ns()?;
        if self.is_slow() {
            return Some((last_ns, self.work_interval()));
        }
        let state = self.state();
        let work = state.lines.iter().rev().filter(|line| line.is_work());
        let times = BTreeSet::from_iter(work.take(LINES_MIN).map(|line| line.latest_ns));
        let times = Vec::from_iter(times);
        let mut gaps_ns = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
        gaps_ns.sort_unstable();
        let median_ns = gaps_ns.get(gaps_ns.len().saturating_sub(1) / 2)?;
        Some((last_ns, Duration::from_nanos(median_ns.unsigned_abs())))
    }

    async fn wait_for_work_after(&self, ns: i64, within: Duration) {
        let deadline = Instant::now() + within;
        while self.last_protected_work_ns() <= Some(ns) && Instant::now() < deadline {
            sleep(POLL / 4).await;
        }
    }
}

/// The node that gets the most replies until this time, or the latest of those.
async fn busiest_node(taps: &BTreeMap<String, Tap>, until: Instant) -> Option<String> {
    let count = async |(node, tap): (&String, &Tap)| {
        let held = HeldReplies(tap.clone());
        let (mut replies, mut latest) = (0_u32, None);
        // Each reply is delivered as soon as the next is awaited.
        while let Ok(Ok(())) = timeout_at(until, held.0.hold_next_reply()).await {
            (replies, latest) = (replies + 1, Some(Instant::now()));
        }
        (replies, latest, node.clone())
    };
    let counts = join_all(taps.iter().map(count)).await;
    sleep_until(until).await;
    let (replies, _, node) = counts.into_iter().max()?;
    (replies > 0).then_some(node)
}

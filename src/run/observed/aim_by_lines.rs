//! Times the pause of a leader that reports no renewals, so that it falls between the check of its lease
//! and its work.
//!
//! If the check asks a server, the reply is the last one before a line of work, or one of the last few.
//! The switch holds that reply until the leader is paused, so it wakes up to an answer that is out of
//! date. If the check is local, the pause comes just before the next line is due. The pauses of a run
//! try these places in turn.

use std::time::Duration;

use cluster::Tap;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::log::ObservedLog;

const PLACES: [Place; 4] = [
    Place::Reply { later_replies: 0 },
    Place::BeforeLine(Duration::from_millis(25)),
    Place::Reply { later_replies: 1 },
    Place::Reply { later_replies: 2 },
];
/// What takes the place of a reply that the application does not have, by its `later_replies`.
const LEADS_WITHOUT_REPLY: [Duration; 3] = [
    Duration::from_millis(50),
    Duration::from_millis(10),
    Duration::from_millis(150),
];
/// A renewal may be rarer than the work, so the search for its reply takes at least this long.
const SEARCH_MIN: Duration = Duration::from_secs(6);
/// The agent needs this long to copy a line to the log.
const LINE_DELAY: Duration = Duration::from_millis(2);
/// A line that may have waited longer to be read, as on a busy host, would spoil the aim.
const READ_DELAY_MAX: Duration = Duration::from_millis(20);
/// The time from an earlier reply to the work is long enough to be hit without holding anything.
const REPLY_TO_WORK_NS_MAX: i64 = 400_000_000;
/// The work of a slow job begins at most this long before its line is due.
const SLOW_JOB_LEAD: Duration = Duration::from_secs(2);
/// A reply is held for no longer, in case the pause is not injected.
const HOLD_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
enum Place {
    /// A reply, with the number of others that come between it and the work.
    Reply { later_replies: usize },
    /// This long before the next line.
    BeforeLine(Duration),
}

#[derive(Default)]
pub(super) struct LineAim {
    pauses: usize,
    /// How many replies came before the latest work that had any.
    replies_per_work: Option<usize>,
    /// How many of those came shortly before it; 0 if a search saw none.
    near_replies: Option<usize>,
    held: Option<HeldReplies>,
}

/// When a line of work was read, and whether that is also when it was written.
#[derive(Clone, Copy)]
struct LineTime {
    read: Instant,
    is_prompt: bool,
}

/// Delivers the replies of a node when it is dropped.
pub(super) struct HeldReplies(pub Tap);

impl Drop for HeldReplies {
    fn drop(&mut self) {
        let tap = self.0.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            // The switch is gone only during teardown.
            runtime.spawn(async move { tap.pass_replies().await });
        }
    }
}

impl ObservedLog {
    /// The longest time that [`ObservedLog::wait_for_check_of_lease`] takes.
    fn aiming_time_max(&self) -> Duration {
        2 * self.search_time()
    }

    fn search_time(&self) -> Duration {
        SEARCH_MIN.max(self.work_interval() * 7 / 2)
    }

    /// Returns when the node is to be paused, and says where that is; `None` if it did not work meanwhile.
    /// Only the emulated network has a `tap`.
    pub async fn wait_for_check_of_lease(&self, node: &str, tap: Option<Tap>) -> Option<String> {
        if self.is_slow() {
            return self.wait_for_next_job(node, tap).await;
        }
        let deadline = Instant::now() + self.aiming_time_max();
        let place = {
            let aim = &mut self.state().line_aim;
            aim.pauses += 1;
            PLACES[(aim.pauses - 1) % PLACES.len()]
        };
        let lead = match place {
            Place::BeforeLine(lead) => lead,
            Place::Reply { later_replies } => {
                if let Some(tap) = tap
                    && self.hold_reply(node, tap, later_replies).await.is_some()
                {
                    return Some(format!("at reply {} before its work", later_replies + 1));
                }
                LEADS_WITHOUT_REPLY[later_replies]
            }
        };
        timeout_at(deadline, self.wait_until_line_is_due(node, lead, deadline))
            .await
            .ok()?;
        Some(format!("{} ms before its work", lead.as_millis()))
    }

    /// Aims at a job that is too rare to count the replies before it: at the first reply shortly before
    /// its line is due, or else at that line.
    async fn wait_for_next_job(&self, node: &str, tap: Option<Tap>) -> Option<String> {
        let interval_ns = self.work_interval().as_nanos() as i64;
        let since_ns = (self.now_ns() - self.last_work_of(node)?) % interval_ns;
        let due = Instant::now() + Duration::from_nanos((interval_ns - since_ns).unsigned_abs());
        let lead = LEADS_WITHOUT_REPLY[0];
        sleep_until(due - SLOW_JOB_LEAD).await;
        if let Some(held) = tap.map(HeldReplies)
            && let Ok(Ok(())) = timeout_at(due - lead, held.0.hold_next_reply()).await
        {
            self.keep_until_pause(held);
            return Some("at a reply before its work".to_owned());
        }
        sleep_until(due - lead).await;
        Some(format!("{} ms before its work", lead.as_millis()))
    }

    fn keep_until_pause(&self, held: HeldReplies) {
        self.state().line_aim.held = Some(held);
        let log = self.clone();
        tokio::spawn(async move {
            sleep(HOLD_MAX).await;
            log.release_reply();
        });
    }

    /// Returns shortly after a line of this node, when its job has had time to release its lock.
    pub(super) async fn wait_until_between_jobs(&self, node: &str) {
        let interval = self.work_interval();
        if !self.is_slow() {
            // It may have stopped working, or share the work with another.
            let _ = tokio::time::timeout(2 * interval, self.wait_for_line(node)).await;
        }
        let since_ns = self.now_ns() - self.last_work_of(node).unwrap_or(0);
        let since = Duration::from_nanos(since_ns.unsigned_abs());
        sleep((interval / 4).min(SLOW_JOB_LEAD).saturating_sub(since)).await;
    }

    /// Lets the paused node receive the reply that was held for it.
    pub fn release_reply(&self) {
        self.state().line_aim.held = None;
    }

    /// Holds each reply briefly, to count those between two lines, until the chosen one is held.
    async fn hold_reply(&self, node: &str, tap: Tap, later_replies: usize) -> Option<()> {
        let deadline = Instant::now() + self.search_time();
        let held = HeldReplies(tap);
        let mut lines = self.count_work_of(node);
        // When the replies since the latest line came; `None` until a line has been seen.
        let mut replies_ns: Option<Vec<i64>> = None;
        loop {
            let known = self.state().line_aim.near_replies;
            if known.is_some_and(|count| count <= later_replies) {
                return None;
            }
            let Ok(Ok(())) = timeout_at(deadline, held.0.hold_next_reply()).await else {
                self.state().line_aim.near_replies.get_or_insert(0);
                return None;
            };
            sleep(LINE_DELAY).await;
            self.wait_for_sources_to_catch_up(Duration::ZERO).await;
            let now_lines = self.count_work_of(node);
            let mut state = self.state();
            let line_ns = state.work_by_node.get(node).map_or(0, |work| work.last_ns);
            let aim = &mut state.line_aim;
            if now_lines > lines {
                // Only the time of the last line is known, and the first may have been much earlier.
                let has_several_lines = now_lines > lines + 1;
                lines = now_lines;
                if let Some(times) = replies_ns.replace(Vec::new()) {
                    let is_near =
                        |ns: &&i64| has_several_lines || line_ns - **ns <= REPLY_TO_WORK_NS_MAX;
                    aim.near_replies = Some(times.iter().filter(is_near).count());
                    aim.replies_per_work = Some(times.len());
                }
            }
            let Some(times) = &mut replies_ns else {
                continue;
            };
            times.push(self.now_ns());
            if aim.near_replies > Some(later_replies)
                && aim.replies_per_work == Some(times.len() + later_replies)
            {
                drop(state);
                self.keep_until_pause(held);
                return Some(());
            }
        }
    }

    /// Measures the time between two lines closely, and waits for all but `lead` of the next one. If either
    /// was read late, later lines take their place for as long as `deadline` allows.
    async fn wait_until_line_is_due(&self, node: &str, lead: Duration, deadline: Instant) {
        let mut previous = self.wait_for_line(node).await;
        loop {
            let latest = self.wait_for_line(node).await;
            let interval = latest.read - previous.read;
            let has_time_for_another =
                latest.read + 3 * interval.max(self.work_interval()) < deadline;
            if (previous.is_prompt && latest.is_prompt) || !has_time_for_another {
                return sleep_until(latest.read + interval - lead.min(interval / 2)).await;
            }
            previous = latest;
        }
    }

    async fn wait_for_line(&self, node: &str) -> LineTime {
        let lines = self.count_work_of(node);
        let mut absent_at = Instant::now();
        loop {
            let asked_at = Instant::now();
            self.wait_for_sources_to_catch_up(LINE_DELAY).await;
            if self.count_work_of(node) > lines {
                return LineTime {
                    read: Instant::now(),
                    is_prompt: absent_at.elapsed() <= READ_DELAY_MAX,
                };
            }
            absent_at = asked_at;
        }
    }

    fn count_work_of(&self, node: &str) -> usize {
        self.state()
            .work_by_node
            .get(node)
            .map_or(0, |work| work.count)
    }
}

//! Decides from the exits that `restart` allows whether a service has recovered.
//!
//! Some services exit all the time by design: a job that is done, a standby that did not get the
//! lock. Exits of a kind that was routine before the first fault are therefore ignored.

use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use tokio::time::Instant;

/// How long a restarted service must run, beyond its previous uptime, to count as recovered.
const STABLE_MIN: Duration = Duration::from_secs(3);
/// The uptime after which a successful exit counts as completed work, not as a crash loop.
const WORK_MIN: Duration = Duration::from_secs(1);
/// The uptime after which an exit may be due to a later fault, not to a crash loop.
const UPTIME_MAX: Duration = Duration::from_secs(4);
const SUCCESS: &str = "exit status 0";

/// An exit that `restart` allows.
pub(super) struct ExpectedExit {
    pub(super) node: String,
    pub(super) service: String,
    pub(super) how: String,
    pub(super) at: Instant,
    pub(super) uptime: Duration,
}

/// The expected exits of a run, in order.
#[derive(Default)]
pub(super) struct ExitLog {
    pub(super) exits: Vec<ExpectedExit>,
    pub(super) workload_start: Option<Instant>,
    pub(super) first_fault: Option<Instant>,
    /// When the latest fault began.
    pub(super) last_fault: Option<Instant>,
}

impl ExitLog {
    /// Why a service that was last started at `started` has not yet shown that it stays up.
    pub(super) fn instability_reason(
        &self,
        (node, service): (&str, &str),
        started: Instant,
        now: Instant,
    ) -> Option<Unready> {
        let first_fault = self.first_fault?;
        let own = self
            .exits
            .iter()
            .filter(|exit| exit.node == node && exit.service == service && exit.at >= first_fault);
        let own: Vec<&ExpectedExit> = own.collect();
        let unstable = |why| {
            let mut reason = Unready::new(Symptom::CrashLoop, Some(node), why);
            reason.exits = own.len() as u64;
            reason
        };
        let Some(last) = own.last() else {
            return (started >= first_fault && now < started + STABLE_MIN)
                .then(|| unstable(format!("{service} on {node} has only just been restarted")));
        };
        if self.is_routine_exit(last, first_fault) {
            return None;
        }
        let was_restarted = last.at >= first_fault + last.uptime;
        let saw_no_fault_begin = self
            .last_fault
            .is_some_and(|at| last.at >= at + last.uptime);
        let stable = match saw_no_fault_begin || was_restarted && last.uptime <= UPTIME_MAX {
            true => STABLE_MIN + last.uptime,
            false => STABLE_MIN,
        };
        (now < started.max(last.at) + stable).then(|| {
            unstable(format!(
                "{service} on {node} exited {} times since the first fault, last with {}",
                own.len(),
                last.how
            ))
        })
    }

    fn is_routine_exit(&self, exit: &ExpectedExit, first_fault: Instant) -> bool {
        let earlier = self.exits.iter().filter(|other| {
            other.at < first_fault && other.service == exit.service && other.how == exit.how
        });
        let earlier: Vec<&ExpectedExit> = earlier.collect();
        if exit.how == SUCCESS {
            return !earlier.is_empty() || exit.uptime > WORK_MIN;
        }
        // Exits while the system started say nothing about its steady state.
        earlier.len() > 1 && earlier.last().map(|other| other.at) >= self.workload_start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether `app` on n1 has recovered at 20 s. The workload starts at 2 s, and faults at 5 s
    /// and 8 s. Each process runs for `uptime_ms`, and the last one is still running.
    fn is_stable_after_exits(exit_status: &str, uptime_ms: u64, exits: &[(&str, u64)]) -> bool {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        let exit = |&(node, ms): &(&str, u64)| ExpectedExit {
            node: node.to_owned(),
            service: "app".to_owned(),
            how: exit_status.to_owned(),
            at: at(ms),
            uptime: Duration::from_millis(uptime_ms),
        };
        let log = ExitLog {
            exits: exits.iter().map(exit).collect(),
            workload_start: Some(at(2_000)),
            first_fault: Some(at(5_000)),
            last_fault: Some(at(8_000)),
        };
        let started = at(exits[exits.len() - 1].1);
        log.instability_reason(("n1", "app"), started, at(20_000))
            .is_none()
    }

    #[test]
    fn recovery_requires_exceeding_the_previous_uptime() {
        let recovers =
            |uptime_ms, exits: &[_]| is_stable_after_exits("exit status 1", uptime_ms, exits);
        assert!(recovers(50, &[("n1", 9_000), ("n1", 9_500)]));
        assert!(!recovers(50, &[("n1", 19_000), ("n1", 19_500)]));
        assert!(!recovers(4_000, &[("n1", 13_000), ("n1", 17_000)]));
        assert!(!recovers(6_000, &[("n1", 15_000)]));
        // The second fault may have killed this process.
        assert!(recovers(8_000, &[("n1", 15_000)]));
    }

    #[test]
    fn routine_exits_do_not_count_as_a_crash_loop() {
        let failure = "exit status 1";
        let standby = [("n2", 3_000), ("n2", 4_000), ("n1", 19_500)];
        assert!(is_stable_after_exits(failure, 50, &standby));
        let startup = [("n1", 500), ("n1", 1_000), ("n1", 19_500)];
        assert!(!is_stable_after_exits(failure, 50, &startup));
        assert!(is_stable_after_exits(SUCCESS, 3_000, &[("n1", 19_500)]));
        assert!(!is_stable_after_exits(SUCCESS, 50, &[("n1", 19_500)]));
    }
}

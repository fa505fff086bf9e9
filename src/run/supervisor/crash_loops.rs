//! Decides from the exits that `restart` allows whether a service has recovered.
//!
//! Some services exit all the time by design: a job that is done, a standby that did not get the
//! lock, a sidecar with a limited lifetime. The *original* processes of a service, which were started
//! on any node before the first fault, show what is normal for it.

use std::collections::BTreeMap;
use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use tokio::time::Instant;

use super::ServiceKey;

/// How long a restarted service must run, beyond its previous uptime, to count as recovered.
const STABLE_MIN: Duration = Duration::from_secs(3);
/// The uptime after which the successful exit of a job may count as completed work.
const WORK_MIN: Duration = Duration::from_secs(1);
/// The uptime after which an exit may be planned, or due to a later fault.
const UPTIME_MAX: Duration = Duration::from_secs(4);
/// The share by which two uptimes of a periodic service may differ.
const JITTER: f64 = 0.15;
/// The same if an original process keeps running, so that a similar uptime may be a coincidence.
const JITTER_BESIDE_SURVIVOR: f64 = 0.02;
/// How many of the latest exits are compared with those of the original processes.
const RECENT_EXITS: usize = 3;
const SUCCESS: &str = "exit status 0";

/// One start of a service.
struct Life {
    started: Instant,
    exit: Option<ExpectedExit>,
}

/// An exit that `restart` allows.
struct ExpectedExit {
    how: String,
    at: Instant,
    uptime: Duration,
}

impl ExpectedExit {
    fn was_started_since(&self, time: Instant) -> bool {
        self.at >= time + self.uptime
    }
}

/// What a service is for, as far as the definition of its system shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It answers the clients, so its work is never done.
    Server,
    /// It may be a job, which exits successfully after any time.
    Unknown,
}

/// How the original processes of a service behaved.
#[derive(Default)]
struct Baseline<'l> {
    /// Their exits of the kind in question.
    exits: Vec<&'l ExpectedExit>,
    /// The longest time for which one of them certainly ran.
    longest: Duration,
    /// The age of the oldest one that still runs.
    survivor: Duration,
}

/// How long a service has been running.
#[derive(Debug, Clone, Copy, Default)]
pub struct Uptime {
    pub starts: usize,
    /// Zero if it has exited.
    pub current: Duration,
    /// That of its latest process that exited by itself.
    pub before_exit: Option<Duration>,
}

/// The starts and expected exits of a run's services.
#[derive(Default)]
pub(super) struct ExitLog {
    lives: BTreeMap<ServiceKey, Vec<Life>>,
    pub(super) workload_start: Option<Instant>,
    pub(super) first_fault: Option<Instant>,
    /// When the latest fault began.
    pub(super) last_fault: Option<Instant>,
}

impl ExitLog {
    pub(super) fn record_start(&mut self, key: &ServiceKey, started: Instant) {
        let lives = self.lives.entry(key.clone()).or_default();
        let exit = None;
        lives.push(Life { started, exit });
    }

    pub(super) fn record_exit(&mut self, key: &ServiceKey, how: &str, at: Instant) {
        let lives = self.lives.entry(key.clone()).or_default();
        // The start of an attached service may be unknown.
        let running = lives.pop_if(|life| life.exit.is_none());
        let started = running.map_or(at, |life| life.started);
        let how = how.to_owned();
        let uptime = at - started;
        let exit = Some(ExpectedExit { how, at, uptime });
        lives.push(Life { started, exit });
    }

    pub(super) fn uptime(&self, key: &ServiceKey, now: Instant) -> Uptime {
        let lives = self.lives.get(key).map_or(&[][..], Vec::as_slice);
        let running = lives.last().filter(|life| life.exit.is_none());
        Uptime {
            starts: lives.len(),
            current: running.map_or(Duration::ZERO, |life| now - life.started),
            before_exit: exits_of(lives).last().map(|exit| exit.uptime),
        }
    }

    /// The number of expected exits of each service.
    pub(super) fn exit_counts(&self) -> impl Iterator<Item = (&ServiceKey, usize)> {
        (self.lives.iter()).map(|(key, lives)| (key, exits_of(lives).count()))
    }

    /// Why a service has not yet shown that it stays up.
    pub(super) fn instability_reason(
        &self,
        key: &ServiceKey,
        purpose: Purpose,
        down: &[String],
        now: Instant,
    ) -> Option<Unready> {
        let (first_fault, last_fault) = self.first_fault.zip(self.last_fault)?;
        let (node, service) = key;
        let lives = self.lives.get(key)?;
        let started = lives.last()?.started;
        let own = Vec::from_iter(exits_of(lives).filter(|exit| exit.at >= first_fault));
        let unstable = |symptom, what: &str| {
            let mut reason =
                Unready::new(symptom, Some(node), format!("{service} on {node} {what}"));
            reason.exits = own.len() as u64;
            reason
        };
        let Some(last) = own.last() else {
            return (started >= first_fault && now < started + STABLE_MIN)
                .then(|| unstable(Symptom::CrashLoop, "has only just been restarted"));
        };
        let may_recur = last.was_started_since(last_fault)
            || last.was_started_since(first_fault) && last.uptime <= UPTIME_MAX;
        let stable = if may_recur {
            STABLE_MIN + last.uptime
        } else {
            STABLE_MIN
        };
        let baseline = self.baseline(service, &last.how, down, first_fault, now);
        if now >= started.max(last.at) + stable || self.is_routine(&own, purpose, &baseline) {
            return None;
        }
        let count = own.len();
        let how = &last.how;
        let what = format!("exited {count} times since the first fault, last with {how}");
        let unprovoked = own.iter().filter(|exit| exit.was_started_since(last_fault));
        if last.uptime > UPTIME_MAX.max(baseline.longest) && unprovoked.count() > 1 {
            let doubt = "none of its processes from before the faults ran for as long, so that may \
                be its normal lifetime: start the first fault later";
            return Some(unstable(Symptom::Unobserved, &format!("{what}; {doubt}")));
        }
        Some(unstable(Symptom::CrashLoop, &what))
    }

    fn baseline(
        &self,
        service: &str,
        how: &str,
        down: &[String],
        first_fault: Instant,
        now: Instant,
    ) -> Baseline<'_> {
        let mut baseline = Baseline::default();
        for ((node, _), lives) in self.lives.iter().filter(|(key, _)| key.1 == service) {
            for life in lives.iter().filter(|life| life.started < first_fault) {
                let is_latest = lives
                    .last()
                    .is_some_and(|last| last.started == life.started);
                let uptime = match &life.exit {
                    Some(exit) => {
                        baseline.exits.extend((exit.how == how).then_some(exit));
                        exit.uptime
                    }
                    None if is_latest && !down.contains(node) => {
                        baseline.survivor = baseline.survivor.max(now - life.started);
                        now - life.started
                    }
                    // A fault ended it.
                    None => first_fault - life.started,
                };
                baseline.longest = baseline.longest.max(uptime);
            }
        }
        baseline
    }

    /// Whether a service's `own` exits since the first fault are normal for it.
    fn is_routine(&self, own: &[&ExpectedExit], purpose: Purpose, baseline: &Baseline<'_>) -> bool {
        let Some((last, first_fault)) = own.last().zip(self.first_fault) else {
            return false;
        };
        let earlier = baseline.exits.iter().filter(|exit| exit.at < first_fault);
        let earlier = earlier.count();
        let is_outlived = |by| by > last.uptime + STABLE_MIN;
        if last.how == SUCCESS && purpose == Purpose::Unknown {
            let is_daemon = baseline.exits.is_empty() && is_outlived(baseline.longest);
            return earlier > 0 || last.uptime > WORK_MIN && !is_daemon;
        }
        // Exits while the system started say nothing about its steady state.
        let steady = || (baseline.exits.iter()).filter(|exit| Some(exit.at) >= self.workload_start);
        if earlier > 1 && steady().any(|exit| exit.at < first_fault) {
            return true;
        }
        let jitter = if is_outlived(baseline.survivor) {
            JITTER_BESIDE_SURVIVOR
        } else {
            JITTER
        };
        own.iter().rev().take(RECENT_EXITS).any(|exit| {
            exit.how == last.how
                && exit.was_started_since(first_fault)
                && steady().any(|it| it.uptime.abs_diff(exit.uptime) <= it.uptime.mul_f64(jitter))
        })
    }
}

fn exits_of(lives: &[Life]) -> impl Iterator<Item = &ExpectedExit> {
    lives.iter().filter_map(|life| life.exit.as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAILURE: (&str, Purpose) = ("exit status 1", Purpose::Unknown);
    const JOB: (&str, Purpose) = (SUCCESS, Purpose::Unknown);
    const SERVER: (&str, Purpose) = (SUCCESS, Purpose::Server);
    const LOOP: Option<Symptom> = Some(Symptom::CrashLoop);

    /// The symptom of the first node at 20 s. Each node lists the seconds at which its service exited
    /// or, with `k`, was killed. The workload starts at 1 s, and faults at 3 s and 4 s.
    fn symptom((how, purpose): (&str, Purpose), nodes: &[&str]) -> Option<Symptom> {
        let zero = Instant::now();
        let at = |seconds| zero + Duration::from_secs_f64(seconds);
        let key = |node: u32| (format!("n{node}"), "app".to_owned());
        let mut log = ExitLog {
            workload_start: Some(at(1.0)),
            first_fault: Some(at(3.0)),
            last_fault: Some(at(4.0)),
            ..ExitLog::default()
        };
        for (node, ends) in (1..).zip(nodes) {
            log.record_start(&key(node), zero);
            for end in ends.split_whitespace() {
                let time = at(end.trim_start_matches('k').parse().unwrap());
                if !end.starts_with('k') {
                    log.record_exit(&key(node), how, time);
                }
                log.record_start(&key(node), time);
            }
        }
        Some(
            log.instability_reason(&key(1), purpose, &[], at(20.0))?
                .symptom,
        )
    }

    #[test]
    fn recovery_requires_exceeding_the_previous_uptime() {
        assert_eq!(symptom(FAILURE, &["9 9.5"]), None);
        assert_eq!(symptom(FAILURE, &["19 19.5"]), LOOP);
        assert_eq!(symptom(FAILURE, &["13 17"]), LOOP);
        assert_eq!(symptom(FAILURE, &["9 15"]), LOOP);
        // The second fault may have ended this process.
        assert_eq!(symptom(FAILURE, &["k3 15"]), None);
    }

    #[test]
    fn exits_that_were_routine_before_the_faults_are_no_crash_loop() {
        assert_eq!(symptom(FAILURE, &["19 19.5", "2 2.5"]), None);
        assert_eq!(symptom(FAILURE, &["0.3 0.6 19 19.3"]), LOOP);
    }

    #[test]
    fn only_a_job_may_keep_exiting_successfully() {
        let restarted = "k13 15 17 19";
        assert_eq!(symptom(SERVER, &[restarted, ""]), LOOP);
        assert_eq!(symptom(SERVER, &[restarted]), LOOP);
        assert_eq!(symptom(JOB, &[restarted, ""]), LOOP);
        assert_eq!(symptom(JOB, &[restarted]), None);
        assert_eq!(symptom(JOB, &[restarted, "9"]), None);
        assert_eq!(symptom(JOB, &["19 19.5"]), LOOP);
    }

    #[test]
    fn a_lifetime_that_the_faults_did_not_change_is_no_crash_loop() {
        for kind in [FAILURE, SERVER] {
            assert_eq!(symptom(kind, &["k4 11 18", "7.5 15"]), None);
            assert_eq!(symptom(kind, &["7 14", ""]), None);
            assert_eq!(symptom(kind, &["7.5 14.5", ""]), LOOP);
            assert_eq!(symptom(kind, &["14 16 18", "14 16 18"]), LOOP);
        }
    }

    #[test]
    fn a_long_lifetime_proves_nothing_unless_an_original_process_exceeded_it() {
        assert_eq!(symptom(FAILURE, &["k4 11 18", ""]), LOOP);
        assert_eq!(symptom(FAILURE, &["k4 11 18"]), Some(Symptom::Unobserved));
    }
}

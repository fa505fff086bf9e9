//! Counts the calls that file triggers wait for, and holds the chosen call, or its reply.
//!
//! A hold ends when the controller releases it, when the process is killed or stopped (see
//! `rules.rs`), or after [`HOLD_MAX`]. It therefore needs no healing if the controller goes away.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use glob::Pattern;

use super::rules::Interruption;
use crate::actions::damage::glob_matches;
use crate::actions::file_trigger::{CallCount, FileCall, HOLD_MAX, Hold, HoldEnd};

/// How often the threads of held calls are checked for signals.
const POLL: Duration = Duration::from_millis(2);
/// A trigger counts the calls of this many pairs of a kind and a path.
const COUNTS_MAX: usize = 1000;

/// A trigger that has not fired yet.
pub struct Watch {
    pub pattern: Pattern,
    pub call: FileCall,
    /// The number of matching calls up to and including the one to hold.
    pub left: u64,
    /// Receives the path of the held call.
    pub fired: mpsc::Sender<PathBuf>,
    pub holds_reply: bool,
    /// All calls so far, in the order in which each first occurred.
    pub counts: Vec<CallCount>,
}

impl Watch {
    fn count(&mut self, call: FileCall, path: &str) {
        match self
            .counts
            .iter()
            .rposition(|it| it.call == call && it.path == path)
        {
            Some(at) => self.counts[at].count += 1,
            None if self.counts.len() < COUNTS_MAX => self.counts.push(CallCount {
                call,
                path: path.to_owned(),
                count: 1,
            }),
            None => {}
        }
    }
}

/// A trigger whose call has come.
pub struct Match {
    fault: u64,
    path: PathBuf,
    fired: mpsc::Sender<PathBuf>,
    pub holds_reply: bool,
}

struct HeldCall<C> {
    /// The faults that have not released the call yet.
    faults: BTreeSet<u64>,
    thread: u32,
    since_ns: u64,
    call: C,
}

/// The triggers of a node by fault, and the calls of type `C` that they hold.
pub struct HeldCalls<C> {
    watches: BTreeMap<u64, Watch>,
    held: Vec<HeldCall<C>>,
    /// The triggers that are over; `None` for those that never fired.
    ended: BTreeMap<u64, Option<Hold>>,
}

impl<C> HeldCalls<C> {
    pub(super) fn new() -> Self {
        HeldCalls {
            watches: BTreeMap::new(),
            held: Vec::new(),
            ended: BTreeMap::new(),
        }
    }

    /// Starts counting, unless the request to release has overtaken this one.
    pub fn watch(&mut self, fault: u64, watch: Watch) {
        if !self.ended.contains_key(&fault) {
            self.watches.insert(fault, watch);
        }
    }

    pub fn is_watching(&self) -> bool {
        !self.watches.is_empty()
    }

    /// The calls that a trigger has seen, unless it has fired.
    pub fn counts(&self, fault: u64) -> Vec<CallCount> {
        self.watches
            .get(&fault)
            .map_or_else(Vec::new, |it| it.counts.clone())
    }

    /// Counts a call on these relative paths, and returns the triggers that have waited for it.
    pub fn count(&mut self, kind: FileCall, paths: &[PathBuf]) -> Vec<Match> {
        let mut matches = Vec::new();
        self.watches.retain(|&fault, watch| {
            if let Some(path) = paths.last() {
                watch.count(kind, &path.to_string_lossy());
            }
            let is_match =
                |path: &&PathBuf| watch.call == kind && glob_matches(&watch.pattern, path);
            let Some(path) = paths.iter().find(is_match) else {
                return true;
            };
            watch.left = watch.left.saturating_sub(1);
            if watch.left == 0 {
                matches.push(Match {
                    fault,
                    path: path.clone(),
                    fired: watch.fired.clone(),
                    holds_reply: watch.holds_reply,
                });
            }
            watch.left > 0
        });
        matches
    }

    /// Fires these triggers, and returns the call unless one of them holds it.
    pub fn hold(&mut self, matches: Vec<Match>, thread: u32, now_ns: u64, call: C) -> Option<C> {
        let wanted = matches
            .into_iter()
            .filter(|it| !self.ended.contains_key(&it.fault));
        let faults = BTreeSet::from_iter(
            wanted.filter_map(|it| it.fired.send(it.path).ok().and(Some(it.fault))),
        );
        if faults.is_empty() {
            return Some(call);
        }
        self.held.push(HeldCall {
            faults,
            thread,
            since_ns: now_ns,
            call,
        });
        None
    }

    /// Ends a fault's trigger, and returns its hold if it had fired. The call itself is returned
    /// by [`HeldCalls::take_due`].
    pub fn release(&mut self, fault: u64, now_ns: u64) -> Option<Hold> {
        self.watches.remove(&fault);
        let hold = self.held.iter_mut().find_map(|held| {
            held.faults.remove(&fault).then(|| Hold {
                held_ns: now_ns - held.since_ns,
                end: HoldEnd::Released,
            })
        });
        *self.ended.entry(fault).or_insert(hold)
    }

    /// Removes the calls whose hold is over, each with the reason.
    pub fn take_due(
        &mut self,
        now_ns: u64,
        interruption: impl Fn(u32) -> Option<Interruption>,
    ) -> Vec<(C, HoldEnd)> {
        let mut due = Vec::new();
        for held in std::mem::take(&mut self.held) {
            let held_ns = now_ns - held.since_ns;
            let end = match interruption(held.thread) {
                Some(Interruption::Kill) => HoldEnd::Dropped,
                Some(Interruption::Stop) => HoldEnd::Stopped,
                None if held.faults.is_empty() => HoldEnd::Released,
                None if Duration::from_nanos(held_ns) >= HOLD_MAX => HoldEnd::TimedOut,
                None => {
                    self.held.push(held);
                    continue;
                }
            };
            let hold = Some(Hold { held_ns, end });
            self.ended
                .extend(held.faults.iter().map(|&fault| (fault, hold)));
            due.push((held.call, end));
        }
        due
    }

    /// The time until [`HeldCalls::take_due`] must be called again.
    pub fn next_check(&self) -> Duration {
        if self.held.is_empty() {
            Duration::MAX
        } else {
            POLL
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch_syncs(calls: &mut HeldCalls<u8>, fault: u64, nth: u64) -> mpsc::Receiver<PathBuf> {
        let (fired, path) = mpsc::channel();
        let watch = Watch {
            pattern: Pattern::new("*.wal").unwrap(),
            call: FileCall::Sync,
            left: nth,
            fired,
            holds_reply: false,
            counts: Vec::new(),
        };
        calls.watch(fault, watch);
        path
    }

    fn is_held(calls: &mut HeldCalls<u8>, kind: FileCall, path: &str) -> bool {
        let matches = calls.count(kind, &[path.into()]);
        calls.hold(matches, 1, 0, 7).is_none()
    }

    #[test]
    fn a_waiting_trigger_counts_the_calls_that_do_not_match_too() {
        let mut calls = HeldCalls::new();
        let _fired = watch_syncs(&mut calls, 1, 1);
        for kind in [FileCall::Write, FileCall::Sync, FileCall::Write] {
            assert!(!is_held(&mut calls, kind, "db"));
        }
        let counts = Vec::from_iter(calls.counts(1).iter().map(|it| (it.call, it.count)));
        assert_eq!(counts, [(FileCall::Write, 2), (FileCall::Sync, 1)]);
    }

    #[test]
    fn a_reply_is_not_held_for_a_trigger_that_was_released_during_the_call() {
        let mut calls = HeldCalls::new();
        let _fired = watch_syncs(&mut calls, 1, 1);
        let matches = calls.count(FileCall::Sync, &["0.wal".into()]);
        calls.release(1, 0);
        assert_eq!(calls.hold(matches, 1, 0, 7), Some(7));
    }

    #[test]
    fn only_the_nth_matching_call_is_held_until_every_fault_releases_it() {
        let mut calls = HeldCalls::new();
        let fired = [1, 2].map(|fault| watch_syncs(&mut calls, fault, 2));
        assert!(!is_held(&mut calls, FileCall::Write, "0.wal"));
        assert!(!is_held(&mut calls, FileCall::Sync, "db"));
        assert!(!is_held(&mut calls, FileCall::Sync, "0.wal"));
        assert!(is_held(&mut calls, FileCall::Sync, "log/1.wal"));
        assert!(!is_held(&mut calls, FileCall::Sync, "0.wal"));
        for path in fired {
            assert_eq!(path.try_recv(), Ok("log/1.wal".into()));
        }
        assert_eq!(calls.release(1, 5).unwrap().held_ns, 5);
        assert_eq!(calls.take_due(6, |_| None), []);
        calls.release(2, 7);
        assert_eq!(calls.take_due(8, |_| None), [(7, HoldEnd::Released)]);
    }

    #[test]
    fn a_signal_or_the_time_limit_ends_a_hold_without_the_controller() {
        for (now_ns, interruption, end) in [
            (1, Some(Interruption::Kill), HoldEnd::Dropped),
            (1, Some(Interruption::Stop), HoldEnd::Stopped),
            (HOLD_MAX.as_nanos() as u64, None, HoldEnd::TimedOut),
        ] {
            let mut calls = HeldCalls::new();
            let _fired = watch_syncs(&mut calls, 1, 1);
            assert!(is_held(&mut calls, FileCall::Sync, "0.wal"));
            assert_eq!(calls.take_due(now_ns, |_| interruption), [(7, end)]);
            assert_eq!(calls.release(1, now_ns).unwrap().end, end);
        }
    }

    #[test]
    fn a_release_that_overtakes_its_trigger_cancels_it() {
        let mut calls = HeldCalls::new();
        assert_eq!(calls.release(1, 0), None);
        let fired = watch_syncs(&mut calls, 1, 1);
        assert!(!is_held(&mut calls, FileCall::Sync, "0.wal"));
        assert_eq!(fired.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    }
}

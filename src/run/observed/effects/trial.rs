//! Holds one write of an application, and decides when the fault on its sender has lasted long enough.
//!
//! No option says how long a framework locks a job. The hold lasts until another replica has worked, and has
//! taken over every row that the sender had open.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::actions::step::{Direction, HoldEnding};
use cluster::{Cluster, Tap};
use futures_util::future::select_ok;
use policy::HeldWrite;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::held::{Held, TrialRecord};
use super::holder::WriteHolder;
use super::profile::Profile;
use crate::definitions::events::{Hold, Schedule};
use crate::definitions::suite::Cell;
use crate::run::observed::log::{ObservedLog, POLL};

/// The numbers under which the switch holds the write, and the successor's. The fault `message` needs its own.
const OWN: u64 = 1;
const RIVAL: u64 = u64::MAX;
/// A write must recur within this time, and a few intervals of work.
const RECURS_WITHIN: Duration = Duration::from_secs(15);
const TAKEOVER_WITHIN: Duration = Duration::from_secs(120);
/// Job frameworks commonly lock a job for 30 s.
const LONG_JOB_MIN: Duration = Duration::from_secs(35);
/// The successor does this many units, so that its values differ from the held ones.
const SUCCESSOR_UNITS: usize = 3;
/// An account reports a change within this time.
const REPORTED_WITHIN: Duration = Duration::from_millis(400);
/// The load's line for a unit is read within this time of the work on it.
const PRINTED_WITHIN: Duration = Duration::from_secs(2);
/// A standby asks for a lock that has become free within this time.
const RETRY_MAX: Duration = Duration::from_secs(3);

pub struct Trial {
    log: ObservedLog,
    holders: BTreeMap<String, WriteHolder>,
    hold: Hold,
    /// Whether a first fault only provokes the takeover in which the write comes.
    provokes_takeover: bool,
    lease: Duration,
    shares_work: bool,
    harmless: Vec<String>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    held: Option<Held>,
    /// Waits for a write of the other replicas.
    catcher: Option<JoinHandle<Option<Held>>>,
    /// When the sender's other connections were reset, and when another replica first worked.
    cut: Option<(Instant, usize)>,
    resumed: Option<Instant>,
}

impl Trial {
    /// `None` unless the cell holds a write.
    pub fn of(
        cell: &Cell,
        log: &ObservedLog,
        cluster: &Cluster,
        taps: &BTreeMap<String, Tap>,
    ) -> Option<Trial> {
        let holder_of = |(name, tap): (&String, &Tap)| {
            let (node, tap) = (cluster.node(name)?.clone(), tap.clone());
            Some((name.clone(), WriteHolder { node, tap }))
        };
        let (system, params) = (&cell.system, &cell.system_params);
        let trial = Trial {
            hold: system.held_write(params)?.parse().ok()?,
            log: log.clone(),
            holders: taps.iter().filter_map(holder_of).collect(),
            provokes_takeover: cell.nemesis.faults.len() > 1,
            lease: Duration::from_nanos(system.lease_ns(params).unwrap_or(0)),
            shares_work: system.shares_work(params),
            harmless: system.harmless_objects(params),
            state: Mutex::default(),
        };
        trial.record(HeldWrite::Missed, None);
        Some(trial)
    }

    fn record(&self, outcome: HeldWrite, held: Option<Held>) {
        self.log.state().trial = Some(TrialRecord {
            outcome,
            held,
            form: self.hold.form,
        });
    }

    /// The replica that the next fault must hit, as soon as its write is held.
    pub async fn victim(&self) -> Option<String> {
        let mut state = self.state.lock().await;
        if let Some(catcher) = state.catcher.take() {
            state.held = catcher.await.ok().flatten();
        } else if self.provokes_takeover {
            let leader = self.log.holder()?;
            state.catcher = Some(self.catch_others(&leader, OWN));
            return Some(leader);
        } else {
            state.held = self.catch_write().await;
        }
        let held = state.held.clone()?;
        if self.hold.schedule == Schedule::Raced {
            state.catcher = Some(self.catch_others(&held.node, RIVAL));
        }
        self.record(HeldWrite::NoTakeover, Some(held.clone()));
        Some(held.node)
    }

    fn catch_others(&self, node: &str, fault: u64) -> JoinHandle<Option<Held>> {
        let mut others = self.holders.clone();
        others.remove(node);
        let (log, form, within) = (self.log.clone(), self.hold.form, self.takeover_within());
        tokio::spawn(
            async move { catch(&log, &others, fault, form, Direction::Request, within).await },
        )
    }

    /// A standby may send the same request without any effect, so the replicas that have made it come first.
    fn senders(&self) -> BTreeMap<String, WriteHolder> {
        let state = self.log.state();
        let mut effects = state.ledger.effects.iter().rev();
        let latest =
            effects.find(|it| [it.statement.form, it.commit.form].contains(&self.hold.form));
        let mut holders = self.holders.clone();
        holders
            .retain(|node, _| self.shares_work || latest.is_none_or(|effect| effect.by == *node));
        holders
    }

    /// A reply is worth holding only if its request has had an effect.
    async fn catch_write(&self) -> Option<Held> {
        let message = self.hold.schedule.message();
        let deadline = Instant::now() + RECURS_WITHIN + 3 * self.log.work_interval();
        loop {
            let within = deadline.saturating_duration_since(Instant::now());
            let held = catch(
                &self.log,
                &self.senders(),
                OWN,
                self.hold.form,
                message,
                within,
            )
            .await?;
            if message == Direction::Request || self.await_effect(&held).await {
                return Some(held);
            }
            self.end_hold(&held.node, OWN, HoldEnding::Release).await;
        }
    }

    async fn await_effect(&self, held: &Held) -> bool {
        let record = TrialRecord {
            outcome: HeldWrite::Missed,
            held: Some(held.clone()),
            form: self.hold.form,
        };
        let deadline = Instant::now() + REPORTED_WITHIN;
        while Instant::now() < deadline {
            if (self.log.state().ledger.effects.iter().rev()).any(|it| record.has_made(it)) {
                return true;
            }
            sleep(POLL).await;
        }
        false
    }

    /// Returns how many connections it has reset.
    async fn end_hold(&self, node: &str, fault: u64, ending: HoldEnding) -> usize {
        self.holders[node].end_hold(fault, ending).await
    }

    fn takeover_within(&self) -> Duration {
        let least = match self.hold.schedule {
            Schedule::LongJob if self.shares_work => LONG_JOB_MIN,
            Schedule::LongJob => RETRY_MAX,
            _ => TAKEOVER_WITHIN,
        };
        least.max(2 * self.lease) + self.log.work_interval()
    }

    /// Whether the fault must go on. If not, this ends the hold, so that a late write lands before its sender wakes up.
    pub async fn is_undecided(&self) -> bool {
        let mut state = self.state.lock().await;
        let Some(held) = state.held.clone() else {
            return state.catcher.as_ref().is_some_and(|it| !it.is_finished());
        };
        if self.hold.schedule == Schedule::CrashBefore {
            self.end_hold(&held.node, OWN, HoldEnding::Discard).await;
        }
        let waited = Duration::from_nanos((self.log.now_ns() - held.since_ns).unsigned_abs());
        let units = self.units_of_others(&held);
        if units > 0 {
            state.resumed.get_or_insert_with(Instant::now);
        }
        let rival = match state.catcher.take_if(|catcher| catcher.is_finished()) {
            Some(catcher) => catcher.await.ok().flatten(),
            None => None,
        };
        let has_taken_over = self.has_taken_over(&held, units, waited);
        let outcome = if rival.is_some() || self.holders.len() == 1 || has_taken_over {
            HeldWrite::Accepted
        } else if waited < self.takeover_within() {
            // A frozen host keeps its sessions alive, and with them their locks.
            let is_overdue =
                units == 0 && waited > 2 * self.lease + RETRY_MAX + self.log.work_interval();
            if is_overdue && self.hold.schedule.pauses() && state.cut.is_none() {
                let count = self
                    .end_hold(&held.node, OWN, HoldEnding::ResetOthers)
                    .await;
                state.cut = Some((Instant::now(), count));
            }
            return true;
        } else if self.hold.schedule == Schedule::LongJob {
            // It has kept its lease while it waited.
            HeldWrite::Accepted
        } else if units == 0 {
            HeldWrite::Blocked
        } else {
            HeldWrite::NoTakeover
        };
        let resumed = state.resumed.unwrap_or_else(Instant::now);
        let needed_cut = state.cut.is_some_and(|(at, count)| {
            count > 0 && resumed - at < RETRY_MAX + self.log.work_interval()
        });
        self.record(
            if needed_cut {
                HeldWrite::Blocked
            } else {
                outcome
            },
            Some(held.clone()),
        );
        self.finish(&held, state.catcher.take()).await;
        false
    }

    async fn finish(&self, held: &Held, catcher: Option<JoinHandle<Option<Held>>>) {
        // The fault `message` ends its own hold.
        if self.hold.schedule != Schedule::LongJob {
            self.end_hold(&held.node, OWN, HoldEnding::Release).await;
            sleep(REPORTED_WITHIN / 2).await;
        }
        catcher.inspect(JoinHandle::abort);
        for node in self.holders.keys() {
            self.end_hold(node, RIVAL, HoldEnding::Release).await;
        }
        // Otherwise the work would seem to have waited for the repair.
        let deadline = Instant::now() + RETRY_MAX + self.log.work_interval();
        while self.hold.schedule == Schedule::Raced
            && self.units_of_others(held) == 0
            && Instant::now() < deadline
        {
            sleep(POLL).await;
        }
    }

    fn units_of_others(&self, held: &Held) -> usize {
        let state = self.log.state();
        let later = state
            .lines
            .iter()
            .filter(|line| line.is_work() && line.earliest_ns > held.since_ns);
        later.filter(|line| line.node != held.node).count()
    }

    /// Whether all units that the load had asked for before the hold are done. `None` without a load.
    fn is_earlier_load_done(&self, held: &Held) -> Option<bool> {
        let state = self.log.state();
        let work = state.work_label.as_deref().unwrap_or_default();
        let done = state.load.done(&state.ledger, work, &state.lines);
        let asked_until_ns = held.since_ns + PRINTED_WITHIN.as_nanos() as i64;
        let asked = state.load.asked_until(Some(asked_until_ns), &done);
        (!asked.is_empty()).then(|| asked.iter().all(|it| done.contains_key(it.0)))
    }

    /// Whether the held request would have done a unit of work.
    fn holds_work(&self) -> bool {
        let state = self.log.state();
        let mut effects = state.ledger.effects.iter();
        self.hold.schedule.message() == Direction::Request
            && effects
                .any(|it| it.commit.form == self.hold.form && Some(it.label()) == state.work_label)
    }

    /// Rows do not show a claim that is an item of a list, or that the load itself has released. The load's units do.
    fn has_taken_over(&self, held: &Held, units: usize, waited: Duration) -> bool {
        let units_min = if self.log.is_slow() {
            1
        } else {
            SUCCESSOR_UNITS
        };
        match self.is_earlier_load_done(held) {
            _ if units < units_min => false,
            Some(true) if self.shares_work && self.holds_work() => waited > PRINTED_WITHIN,
            Some(false) if self.hold.schedule.pauses() && waited < self.takeover_within() => false,
            _ => {
                let state = self.log.state();
                let profile = Profile::new(&state.ledger, &self.harmless);
                !profile.has_open_rows(&held.node, held.since_ns)
            }
        }
    }
}

/// Holds the next such message of one of these replicas.
async fn catch(
    log: &ObservedLog,
    holders: &BTreeMap<String, WriteHolder>,
    fault: u64,
    form: u32,
    message: Direction,
    within: Duration,
) -> Option<Held> {
    let holds = holders.iter().map(|(node, holder)| {
        Box::pin(async move {
            let port = holder.hold(log, fault, form, message).await?;
            Ok::<_, cluster::Error>(Held {
                node: node.clone(),
                port,
                since_ns: log.now_ns(),
            })
        })
    });
    let first = timeout(within, select_ok(holds)).await;
    let held = first.ok().and_then(Result::ok).map(|(held, _)| held);
    for (node, holder) in holders {
        if held.as_ref().is_none_or(|held| held.node != *node) {
            holder.end_hold(fault, HoldEnding::Release).await;
        }
    }
    held
}

//! The end of a workload: heals the faults while clients keep running, for as long as some part of
//! the workload is stalled and may still recover.

use std::time::Duration;

use checkers::progress::{self, Window};
use checkers::suspicions::{Suspicion, readiness_event, unready_servers};
use history::History;
use tokio::task::JoinHandle;

use crate::run::context::RunContext;
use crate::run::deploy::{Observers, check_recovery};
use crate::run::experiment::Experiment;
use crate::run::nemesis::{NemesisReport, NemesisTask};
use crate::run::recording::SharedState;
use crate::run::unready::Examiner;

/// A delay that exceeds the recorder's flush interval.
const FLUSH_WITHIN: Duration = Duration::from_millis(30);
/// After this many nanoseconds without events, a history counts as idle, not as waiting for a
/// flush.
const QUIET_AFTER: u64 = 200_000_000;
/// If the history does not show the healing after this many analyses, it cannot be written, as on a
/// full disk.
const UNWRITTEN_ROUNDS_MAX: u32 = 40;

/// Owns the nemesis of a run, and heals its faults at the end of the workload.
#[derive(Default)]
pub struct RecoveryPhase {
    pub nemesis: Option<NemesisTask>,
    /// A separate task, so that healing continues if the workload is cancelled.
    healing: Option<JoinHandle<NemesisReport>>,
    healed: Option<NemesisReport>,
    /// The time window in which progress was checked, once the phase is complete.
    pub window: Option<Window>,
    /// Whether the workload was shown to be stuck.
    pub is_stuck: bool,
    /// Whether no consensus group lacked a leader when the clients stopped.
    pub was_led: bool,
}

impl RecoveryPhase {
    /// Heals the faults, and returns when every stall is cleared or one is confirmed. It also
    /// waits for a leader, because a system may elect one only when a request arrives.
    pub async fn heal_and_await_progress(&mut self, run: &RunContext, shared: &SharedState<'_>) {
        let healed = self.finish_healing().await;
        let down = self.healed.insert(healed).events.down.clone();
        let clock = shared.clock;
        let within_ns = run.cell.progress_timeout_ns();
        // These events follow those of the nemesis, so a history that has them shows the healing.
        let _ = shared.sink.send(run.cell.recovery_bounds().to_event());
        let _ = shared
            .sink
            .send(Window::new(clock.now(), within_ns).to_event());
        let members = shared.system.member_observers().into_iter();
        let observers: Observers = members.map(|(_, observer)| observer).collect();
        let experiment = Experiment::start(run);
        let mut examiner = Examiner::start(&run.cell);
        let mut unwritten_rounds = 0;
        let election_timeout = run.cell.system_timing().election_timeout;
        let rivals_until_ns = clock.now() + checkers::rival_leaders_limit(election_timeout);
        loop {
            tokio::time::sleep(FLUSH_WITHIN).await;
            let now_ns = clock.now();
            let (found, took) = experiment
                .analyze(move |history| find_stalls(history, now_ns))
                .await;
            let leaders = &shared.state.leaders;
            let is_led = !leaders.lacks_leader(&down);
            let (window, is_open) = match found.flatten() {
                Some((window, mut stalls, unready)) => {
                    let may_elect =
                        run.has_quorum_without(&down) && unready.iter().all(|it| it.is_open);
                    stalls.extend(unready.into_iter().filter(|it| it.violation.is_some()));
                    self.is_stuck = stalls
                        .iter()
                        .any(|stall| experiment.is_new_violation(stall));
                    let awaits_leader = !is_led && may_elect && !self.is_stuck;
                    (window, experiment.is_undecided(&stalls) || awaits_leader)
                }
                None => {
                    unwritten_rounds += 1;
                    (
                        Window::new(now_ns, within_ns),
                        unwritten_rounds < UNWRITTEN_ROUNDS_MAX,
                    )
                }
            };
            // A former leader loses every write that it takes, so an impact must see it step down.
            let awaits_step_down =
                run.cell.sends_probes && leaders.has_rival_leaders() && now_ns < rivals_until_ns;
            if !(is_open || awaits_step_down) || !experiment.pause(took).await {
                self.window = Some(window);
                self.was_led = is_led && !self.is_stuck;
                return;
            }
            // A server that is still starting explains a stall.
            let mut reasons =
                check_recovery(&run.cell, &observers, leaders, shared.exits, &down).await;
            examiner.examine(&observers, &mut reasons).await;
            let _ = shared.sink.send(readiness_event(&reasons));
        }
    }

    /// Whether the history already has the bounds of the experiments.
    pub fn has_begun_experiments(&self) -> bool {
        self.healed.is_some()
    }

    /// Heals the faults unless they already are, and returns their outcomes.
    pub async fn finish_healing(&mut self) -> NemesisReport {
        if let Some(healed) = self.healed.take() {
            return healed;
        }
        let healed = self.start_healing().await;
        healed.unwrap_or_else(|error| NemesisReport {
            heal_error: Some(error.to_string()),
            ..NemesisReport::default()
        })
    }

    fn start_healing(&mut self) -> &mut JoinHandle<NemesisReport> {
        let nemesis = self.nemesis.take();
        self.healing.get_or_insert_with(|| {
            tokio::spawn(async move {
                match nemesis {
                    Some(nemesis) => nemesis.heal().await,
                    None => NemesisReport::default(),
                }
            })
        })
    }
}

/// The progress window up to now, its stalls, and the unready servers. `None` if the history does
/// not show the healing yet.
fn find_stalls(history: &History, now_ns: u64) -> Option<(Window, Vec<Suspicion>, Vec<Suspicion>)> {
    let until_ns = history.end().max(now_ns.saturating_sub(QUIET_AFTER));
    let window = Window::new(until_ns, Window::of(history)?.within_ns);
    let stalls = history::each_workload(history, |_, own| progress::stalls(own, window));
    Some((window, stalls, unready_servers(history)))
}

//! The end of a workload: heals the faults while clients keep running, for as long as some part of
//! the workload is stalled and may still recover.

use std::path::Path;
use std::time::Duration;

use checkers::progress::{self, Window};
use history::Event;
use history::clock::Clock;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::run::nemesis::{NemesisReport, NemesisTask};

/// The minimum interval between checks of the history.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The pause after a check is at least this many times as long as the check, to spare the nodes' CPU.
const IDLE_FACTOR: u32 = 4;
/// A delay that exceeds the recorder's flush interval.
const FLUSH_WITHIN: Duration = Duration::from_millis(30);
/// After this many nanoseconds without events, a history counts as idle, not as waiting for a
/// flush.
const QUIET_AFTER: u64 = 200_000_000;
/// The longest delay, in nanoseconds, with which a host problem that explains a stall is recorded.
const MARGIN: u64 = 1_000_000_000;
/// The maximum factor by which host problems extend the time allowed for recovery.
const PROLONGED_MAX: u64 = 3;

/// Owns the nemesis of a run, and heals its faults at the end of the workload.
#[derive(Default)]
pub struct RecoveryPhase {
    pub nemesis: Option<NemesisTask>,
    /// A separate task, so that healing continues if the workload is cancelled.
    healing: Option<JoinHandle<NemesisReport>>,
    /// The time window in which progress was checked, once the phase is complete.
    pub window: Option<Window>,
}

impl RecoveryPhase {
    /// Heals the faults. Returns when nothing is stalled, a stall is a proven violation, or
    /// `within_ns` has passed, not counting host problems.
    pub async fn heal_and_await_progress(
        &mut self,
        path: &Path,
        within_ns: u64,
        clock: Clock,
        sink: &mpsc::UnboundedSender<Event>,
    ) {
        let healing = self.start_healing();
        while !healing.is_finished() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        // This event follows those of the nemesis, so a history that contains it also shows the
        // healing.
        let healed_ns = clock.now();
        let _ = sink.send(Window::new(healed_ns, within_ns).to_event());
        let deadline_ns = healed_ns + PROLONGED_MAX * within_ns;
        tokio::time::sleep(FLUSH_WITHIN).await;
        loop {
            let (path, now_ns) = (path.to_owned(), clock.now());
            let checked = tokio::task::spawn_blocking(move || {
                evaluate_progress_window(&path, healed_ns, now_ns)
            })
            .await;
            let (window, is_decided) = match checked {
                Ok(Some(checked)) => checked,
                _ => (Window::new(now_ns, within_ns), false),
            };
            if is_decided || now_ns >= deadline_ns {
                self.window = Some(window);
                return;
            }
            let took = Duration::from_nanos(clock.now() - now_ns);
            tokio::time::sleep(CHECK_EVERY.max(took * IDLE_FACTOR)).await;
        }
    }

    /// Heals the faults unless they already are, and returns their outcomes.
    pub async fn finish_healing(mut self) -> NemesisReport {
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

/// The progress window up to now, and whether its verdict is final. `None` if the history file does
/// not show the healing yet.
fn evaluate_progress_window(path: &Path, healed_ns: u64, now_ns: u64) -> Option<(Window, bool)> {
    let history = history::read_path(path).ok()?.history;
    let until_ns = history.end().max(now_ns.saturating_sub(QUIET_AFTER));
    let window = Window::new(until_ns, Window::of(&history)?.within_ns);
    let needed_ns = window.within_ns + MARGIN;
    let stalls = progress::stalls(&history, Window::new(until_ns, needed_ns));
    let is_proven = stalls.iter().any(|stall| stall.violation.is_some());
    // A unit may have stalled just after the healing.
    let is_over = || window.elapsed_since(healed_ns, &history) >= needed_ns + MARGIN;
    Some((window, stalls.is_empty() || is_proven || is_over()))
}

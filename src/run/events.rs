//! The ordered stream of events from a running suite.
//!
//! Runs emit events and [`Reporter`]s consume them, without backpressure: each reporter has its own
//! thread, so a slow, stuck or crashed one cannot affect a run. All reporters see the same order. A
//! cell's last event is [`CellEvent::Finished`] or [`CellEvent::NoResult`]; a suite's is
//! [`Event::SuiteEnded`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use records::night::Night;
use records::result::{Exit, RunResult};
use report::regressions::ImpactTrends;
use tokio::task::JoinHandle;

/// A progress event of a suite run.
#[derive(Debug)]
pub enum Event {
    SuiteBegan {
        name: String,
        about: String,
        cells: usize,
        /// The maximum number of cells that run at once.
        jobs: usize,
        /// The results directory of this suite run.
        dir: PathBuf,
        warnings: Vec<String>,
    },
    Cell {
        /// The id of the cell, with the number of the run if there are several.
        id: Arc<str>,
        what: CellEvent,
    },
    SuiteEnded(Arc<SuiteOutcome>),
}

/// The results and exit code of a finished suite run.
#[derive(Debug)]
pub struct SuiteOutcome {
    /// The results directory of this suite run.
    pub dir: PathBuf,
    /// The planned cells and their results.
    pub night: Night,
    /// Its comparison with earlier suite runs.
    pub impact: ImpactTrends,
    pub exit: Exit,
}

#[derive(Debug)]
pub enum CellEvent {
    Began {
        /// The duration of the workload, in nanoseconds.
        time_limit: u64,
    },
    /// The workload's new time limit, in nanoseconds.
    TimeLimit(u64),
    /// A warning that the cell runs differently than the user may expect.
    Warning(String),
    Stage(&'static str),
    /// The workload is running.
    Driving {
        /// Nanoseconds since the workload began.
        elapsed: u64,
        /// The number of successful operations.
        ok: u64,
    },
    /// A fault begins or ends.
    Fault {
        /// The fault's number in the plan.
        id: u64,
        /// The fault and its target, such as `freeze c1`; `None` when it ends.
        what: Option<String>,
    },
    /// Thread states and stack dumps were stored in this directory.
    Diagnosed(PathBuf),
    Finished(Arc<RunResult>),
    /// The run ended without a result, for this reason.
    NoResult(String),
}

/// A consumer that displays or stores events.
pub trait Reporter: Send + 'static {
    fn on_event(&mut self, event: &Event);
}

/// Broadcasts events to the reporters.
#[derive(Clone, Default)]
pub struct Events {
    reporters: Arc<Mutex<Vec<mpsc::Sender<Arc<Event>>>>>,
}

impl Events {
    /// Adds a reporter for all later events. Its task ends after the suite's last event, or when
    /// the reporter panics.
    pub fn add_reporter(&self, mut reporter: impl Reporter) -> JoinHandle<()> {
        let (sink, stream) = mpsc::channel::<Arc<Event>>();
        self.lock().push(sink);
        tokio::task::spawn_blocking(move || {
            for event in stream {
                let shown = catch_unwind(AssertUnwindSafe(|| reporter.on_event(&event)));
                if shown.is_err() || matches!(*event, Event::SuiteEnded(_)) {
                    return;
                }
            }
        })
    }

    /// Sends an event to every reporter without blocking. Reporters that have stopped are removed.
    pub fn emit(&self, event: Event) {
        let event = Arc::new(event);
        // The lock gives all reporters the same order.
        self.lock()
            .retain(|reporter| reporter.send(event.clone()).is_ok());
    }

    pub fn of_cell(&self, id: &str) -> CellEvents {
        CellEvents {
            events: self.clone(),
            id: id.into(),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<mpsc::Sender<Arc<Event>>>> {
        self.reporters
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone)]
pub struct CellEvents {
    events: Events,
    id: Arc<str>,
}

impl CellEvents {
    pub fn emit(&self, what: CellEvent) {
        self.events.emit(Event::Cell {
            id: self.id.clone(),
            what,
        });
    }
}

#[cfg(test)]
mod tests {
    use records::night::SuitePlan;

    use super::*;

    struct Collector(Arc<Mutex<Vec<String>>>);

    impl Reporter for Collector {
        fn on_event(&mut self, event: &Event) {
            let seen = match event {
                Event::Cell { id, what } => format!("{id} {what:?}"),
                other => format!("{other:?}"),
            };
            self.0.lock().unwrap().push(seen);
        }
    }

    struct Broken;

    impl Reporter for Broken {
        fn on_event(&mut self, _event: &Event) {
            panic!("a reporter that breaks");
        }
    }

    fn suite_ended_event() -> Event {
        let planned = SuitePlan::now("s", Vec::new(), None);
        Event::SuiteEnded(Arc::new(SuiteOutcome {
            dir: PathBuf::new(),
            night: Night::of("n".to_owned(), planned, Vec::new(), Vec::new()),
            impact: ImpactTrends::default(),
            exit: Exit::Nothing,
        }))
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn reporters_see_the_same_order_even_if_one_panics() {
        let events = Events::default();
        let seen = [Arc::default(), Arc::default()];
        let tasks = [
            events.add_reporter(Collector(Arc::clone(&seen[0]))),
            events.add_reporter(Broken),
            events.add_reporter(Collector(Arc::clone(&seen[1]))),
        ];
        let cells = ["a", "b", "c"].map(|id| {
            let cell = events.of_cell(id);
            tokio::spawn(async move {
                for elapsed in 0..200 {
                    cell.emit(CellEvent::Driving { elapsed, ok: 0 });
                    tokio::task::yield_now().await;
                }
            })
        });
        for cell in cells {
            cell.await.unwrap();
        }
        events.emit(suite_ended_event());
        for task in tasks {
            task.await.unwrap();
        }
        let [one, other] = seen.map(|seen: Arc<Mutex<Vec<String>>>| seen.lock().unwrap().clone());
        assert_eq!(one.len(), 601);
        assert_eq!(one, other);
    }
}

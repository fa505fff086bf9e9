//! The ordered stream of events from a running suite.
//!
//! Runs emit events and [`Reporter`]s consume them, without backpressure: each reporter has its own
//! thread, so a slow, stuck or crashed one cannot affect a run. All reporters see the same order. A
//! cell's last event is [`CellEvent::Finished`] or [`CellEvent::Trouble`]; a suite's is
//! [`Event::SuiteEnded`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, mpsc};

use report::night::Night;
use report::result::{Exit, RunResult};
use tokio::task::JoinHandle;

/// Something that happened.
#[derive(Debug)]
pub enum Event {
    /// A suite began.
    SuiteBegan {
        /// Its name.
        name: String,
        /// What it is for.
        about: String,
        /// How many cells it has.
        cells: usize,
        /// How many of them may run at once.
        jobs: usize,
        /// Where its results go.
        dir: PathBuf,
        /// What a user should know before it runs.
        warnings: Vec<String>,
    },
    /// Something happened to a cell.
    Cell {
        /// The id of the cell, with the number of the run if there are several.
        id: Arc<str>,
        /// What happened.
        what: CellEvent,
    },
    /// Somebody asked the suite to end early.
    Interrupted,
    /// Its time is over, and some of it is not.
    DeadlineReached,
    /// The suite is over.
    SuiteEnded(Arc<SuiteOutcome>),
}

/// The results and exit code of a finished suite run.
#[derive(Debug)]
pub struct SuiteOutcome {
    /// Where its results are.
    pub dir: PathBuf,
    /// What was planned, and what its cells left.
    pub night: Night,
    /// The exit code that follows.
    pub exit: Exit,
}

/// What happens to a cell.
#[derive(Debug)]
pub enum CellEvent {
    /// Its turn came.
    Began {
        /// How long its clients are driven, ns.
        time_limit: u64,
    },
    /// Its time limit was derived again, in nanoseconds.
    TimeLimit(u64),
    /// It runs differently from what the user may expect.
    Warning(String),
    /// A stage of it begins.
    Stage(&'static str),
    /// Its clients are driven.
    Driving {
        /// Since when, ns.
        elapsed: u64,
        /// Operations that happened.
        ok: u64,
    },
    /// A fault begins or ends.
    Fault {
        /// Its number in the plan.
        id: u64,
        /// What is done to whom, while it lasts: `freeze c1`.
        what: Option<String>,
    },
    /// It is over.
    Finished(Arc<RunResult>),
    /// It is over, and there is no result: why.
    Trouble(String),
}

/// Whoever shows or writes what happens. It is handed every event, and answers nothing.
pub trait Reporter: Send + 'static {
    /// Takes notice of an event.
    fn on(&mut self, event: &Event);
}

/// Where events are emitted.
#[derive(Clone, Default)]
pub struct Events {
    reporters: Arc<Mutex<Vec<mpsc::Sender<Arc<Event>>>>>,
}

impl Events {
    /// Adds a reporter, which sees what is emitted from now on. Its task ends when the suite has
    /// ended and all is shown, or when the reporter panics.
    pub fn report_to(&self, mut reporter: impl Reporter) -> JoinHandle<()> {
        let (sink, stream) = mpsc::channel::<Arc<Event>>();
        self.lock().push(sink);
        tokio::task::spawn_blocking(move || {
            for event in stream {
                let shown = catch_unwind(AssertUnwindSafe(|| reporter.on(&event)));
                if shown.is_err() || matches!(*event, Event::SuiteEnded(_)) {
                    return;
                }
            }
        })
    }

    /// Tells every reporter. It never waits, and it is no matter if one is gone.
    pub fn emit(&self, event: Event) {
        let event = Arc::new(event);
        // The lock makes the order the same for all of them.
        self.lock()
            .retain(|reporter| reporter.send(event.clone()).is_ok());
    }

    /// The events of one cell.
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

/// Where the events of one cell are emitted.
#[derive(Clone)]
pub struct CellEvents {
    events: Events,
    id: Arc<str>,
}

impl CellEvents {
    /// Tells every reporter.
    pub fn emit(&self, what: CellEvent) {
        self.events.emit(Event::Cell {
            id: self.id.clone(),
            what,
        });
    }
}

#[cfg(test)]
mod tests {
    use report::night::SuitePlan;

    use super::*;

    struct Collector(Arc<Mutex<Vec<String>>>);

    impl Reporter for Collector {
        fn on(&mut self, event: &Event) {
            let seen = match event {
                Event::Cell { id, what } => format!("{id} {what:?}"),
                other => format!("{other:?}"),
            };
            self.0.lock().unwrap().push(seen);
        }
    }

    struct Broken;

    impl Reporter for Broken {
        fn on(&mut self, _event: &Event) {
            panic!("a reporter that breaks");
        }
    }

    fn ended() -> Event {
        let planned = SuitePlan::now("s", Vec::new(), None);
        Event::SuiteEnded(Arc::new(SuiteOutcome {
            dir: PathBuf::new(),
            night: Night::of("n".to_owned(), planned, Vec::new(), Vec::new()),
            exit: Exit::Nothing,
        }))
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn all_reporters_see_one_order_and_a_broken_one_disturbs_nobody() {
        let events = Events::default();
        let seen = [Arc::default(), Arc::default()];
        let tasks = [
            events.report_to(Collector(Arc::clone(&seen[0]))),
            events.report_to(Broken),
            events.report_to(Collector(Arc::clone(&seen[1]))),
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
        events.emit(ended());
        for task in tasks {
            task.await.unwrap();
        }
        let [one, other] = seen.map(|seen: Arc<Mutex<Vec<String>>>| seen.lock().unwrap().clone());
        assert_eq!(one.len(), 601);
        assert_eq!(one, other);
    }
}

//! Performs the job's task in the guest. A run is an ordinary run of the local backend.

use std::io;
use std::path::Path;

use records::result::Exit;
use tokio::sync::watch;

use super::OUTPUT_DIR;
use crate::exact::job::{CellJob, Job, Task};
use crate::exact::probe::UNDECLARED;
use crate::exact::stress;
use crate::run::events::{CellEvent, Event, Events, Reporter};
use crate::run::guest::checkpoint;
use crate::run::guest::device::Mailbox;
use crate::run::guest::mailbox::{RUN_DIR, STDOUT, Word};
use crate::run::preflight;
use crate::run::{self, RunSpec};
use support::output;

pub fn main() -> io::Result<u8> {
    let job = Job::read()?;
    let mailbox = Mailbox::open(0)?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mailbox = checkpoint::enable(mailbox);
        let done = match job.task {
            Task::Run(job) => run_cell(&job, mailbox).await.map(|()| Exit::Passed),
            Task::Probe(job) => probe(&job).await,
            Task::Stress => {
                std::fs::write(Path::new(OUTPUT_DIR).join(STDOUT), stress::measure_sleeps())
                    .map(|()| Exit::Passed)
            }
        };
        // Dropping the runtime would wait for the reporter.
        std::process::exit(done.map_err(output::error).unwrap_or(Exit::Harness) as i32)
    })
}

async fn run_cell(job: &CellJob, mailbox: &'static Mailbox) -> io::Result<()> {
    let cell = job.load_suite()?.cells.remove(0);
    let dir = Path::new(OUTPUT_DIR).join(RUN_DIR);
    std::fs::create_dir(&dir)?;
    let events = Events::default();
    let (_never, cancel) = watch::channel(false);
    drop(events.add_reporter(ProgressToHost(mailbox)));
    let spec = RunSpec {
        events: events.of_cell(&cell.id),
        seed: cell.seed.unwrap_or(0),
        keep_data: job.keep_data,
        mutation_score: None,
        cell,
        dir,
        cancel,
    };
    run::run(spec).await;
    Ok(())
}

/// Makes the checks that precede a native run, and prints what the guest lacks.
async fn probe(job: &CellJob) -> io::Result<Exit> {
    let mut suite = job.load_suite()?;
    suite.cells[0]
        .nemesis
        .random_faults
        .clone_from(&job.further_faults);
    let mut refusals = Vec::from_iter(
        preflight::unsupported_faults(&suite)
            .await
            .iter()
            .map(ToString::to_string),
    );
    let problems = preflight::probe_systems(&suite).await;
    let lacks_program = !problems.missing.is_empty() || !problems.refusals.is_empty();
    let missing = problems
        .missing
        .iter()
        .map(|(name, why)| format!("{name}: {why}"));
    refusals.extend(missing.chain(problems.refusals));
    refusals.extend(problems.errors.iter().map(ToString::to_string));
    refusals.extend(lacks_program.then(|| format!("hint: {UNDECLARED}")));
    refusals.iter().for_each(output::line);
    Ok(if refusals.is_empty() {
        Exit::Passed
    } else {
        Exit::Usage
    })
}

struct ProgressToHost(&'static Mailbox);

impl Reporter for ProgressToHost {
    fn on_event(&mut self, event: &Event) {
        match event {
            Event::Cell {
                what: CellEvent::Driving { ok, .. },
                ..
            } => self.0.set(Word::SuccessfulOperations, *ok),
            Event::Cell {
                what: CellEvent::Warning(text),
                ..
            } => output::line(text),
            _ => {}
        }
    }
}

//! The strategy of an assessment: a run without faults, then the events, their remedies and the margins.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use futures_util::FutureExt;
use report::result::Outcome;
use report::results::read_result;

use super::experiments::{Experiments, Stopped};
use super::record::{Assessment, Delay, EventResult, Margin};
use super::risks::{RUNS, Status};
use super::subject::{Modification, Subject};
use super::{page, wording};
use crate::definitions::configuration::Risk;
use crate::definitions::events::Event;
use crate::runner::progress::{format_minutes, say};
use crate::runner::{AtDeadline, Runner, Strategy, Task, store};

/// What an assessment does besides the events.
#[derive(Clone, Copy)]
pub struct Extras {
    pub tries_remedies: bool,
    pub finds_margins: bool,
}

enum Done {
    Event(usize, EventResult),
    Margin(Option<Margin>),
}

struct Scheduler<'r> {
    experiments: Experiments<'r>,
    assessment: &'r mut Assessment,
    extras: Extras,
    /// The indices of the events with faults, the slowest first, so that no long run begins last.
    order: Vec<usize>,
    /// The indices of the events that have a task in progress.
    busy: BTreeSet<usize>,
    delays: Vec<Delay>,
    earlier_ms: u64,
}

pub async fn run(
    subject: &Subject,
    assessment: &mut Assessment,
    dir: &Path,
    extras: Extras,
    runner: &Runner,
) -> anyhow::Result<()> {
    assessment.unfinished =
        Some("it is still running, or was killed; `--resume` continues".to_owned());
    // A failure of the harness gets another run. Those with a verdict are read again.
    for result in &mut assessment.events {
        if result
            .runs
            .iter()
            .any(|it| it.outcome == Outcome::HarnessFailed)
        {
            result.runs.clear();
            result.changes = None;
        }
    }
    let mut delays = Delay::ALL.to_vec();
    delays.retain(|it| {
        extras.finds_margins && assessment.margins.iter().all(|done| done.delay != *it)
    });
    let margins = assessment.margins.len() + delays.len();
    let mut scheduler = Scheduler {
        experiments: Experiments {
            runner,
            subject,
            dir,
        },
        earlier_ms: assessment.spent_ms,
        order: slowest_first(subject, &assessment.events),
        assessment,
        extras,
        busy: BTreeSet::new(),
        delays,
    };
    let result = runner.drive(&mut scheduler).await;
    let has_more = scheduler.next_event().is_some() || scheduler.assessment.margins.len() < margins;
    let is_cut_short = result.is_err() || has_more && runner.has_cancelled(AtDeadline::Cancel);
    scheduler.assessment.unfinished =
        is_cut_short.then(|| "it was stopped; `--resume` continues".to_owned());
    let saved = scheduler.save();
    scheduler.write_reports();
    result.and(saved)
}

fn slowest_first(subject: &Subject, events: &[EventResult]) -> Vec<usize> {
    let planned_ns = |event: &Event| {
        let runs = if event.varies() {
            RUNS
        } else {
            event.target_count()
        };
        let cell = subject.cell(event, &Modification::default());
        cell.map_or(0, |cell| cell.times.time_limit * runs as u64)
    };
    let mut order = Vec::from_iter(1..events.len());
    order.sort_by_cached_key(|&at| Reverse(planned_ns(&events[at].event)));
    order
}

/// `None` if the assessment stopped first.
fn unless_stopped<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    result
        .map(Some)
        .or_else(|error| error.downcast::<Stopped>().map(|_| None))
}

impl Scheduler<'_> {
    fn needs_run(&self, result: &EventResult) -> bool {
        self.assessment.status(result) != Status::NotTried
            && self
                .assessment
                .targets
                .needs_another_run(&result.event, &result.runs)
    }

    fn does_cluster_work(&self) -> bool {
        let first = &self.assessment.events[0];
        !self.needs_run(first)
            && first.runs.iter().any(|it| it.has_verdict())
            && !self.assessment.risks(first).contains(&Risk::NoStart)
    }

    fn next_event(&self) -> Option<usize> {
        let events = &self.assessment.events;
        let mut order = vec![0];
        if self.does_cluster_work() {
            order.extend(&self.order);
        }
        let mut free = order.into_iter().filter(|at| !self.busy.contains(at));
        let needs_advice = |it: &EventResult| {
            self.extras.tries_remedies && it.changes.is_none() && self.assessment.has_new_risk(it)
        };
        free.clone()
            .find(|&at| self.needs_run(&events[at]))
            .or_else(|| free.find(|&at| needs_advice(&events[at])))
    }

    /// Takes the version from the run without faults, compares its settings, and leaves out what needs a leader
    /// if it had none.
    fn learn_from_first_run(&mut self) -> anyhow::Result<()> {
        let Some(run) = self.assessment.events[0]
            .runs
            .iter()
            .find(|it| it.has_verdict())
            .cloned()
        else {
            return Ok(());
        };
        self.assessment.version = run.version;
        if let Some(result) = read_result(&self.experiments.dir.join(&run.dir))? {
            let expected = &self.experiments.subject.expected;
            for note in expected.differences(&result.environment) {
                if !self.assessment.notes.contains(&note) {
                    say(&note.to_string());
                    self.assessment.notes.push(note);
                }
            }
        }
        if !run.had_leader && !self.experiments.subject.base.is_observed() {
            for result in self
                .assessment
                .events
                .iter_mut()
                .filter(|it| it.event.needs_leader())
            {
                result.obstacle = Some("the system reports no leader".to_owned());
            }
        }
        Ok(())
    }
}

impl<'r> Strategy<'r> for Scheduler<'r> {
    type Done = Done;

    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Done>>> {
        let experiments = self.experiments;
        let Some(index) = self.next_event() else {
            let works = self.does_cluster_work();
            let margin = |delay| {
                experiments
                    .margin(delay)
                    .map(|it| unless_stopped(it).map(Done::Margin))
                    .boxed_local()
            };
            return Ok(self.delays.pop_if(|_| works).map(margin));
        };
        self.busy.insert(index);
        let mut result = self.assessment.events[index].clone();
        let needs_run = self.needs_run(&result);
        let task = async move {
            unless_stopped(match needs_run {
                true => experiments.repeat(&mut result).await,
                false => experiments.advise(&mut result).await,
            })?;
            Ok(Done::Event(index, result))
        };
        Ok(Some(task.boxed_local()))
    }

    fn record(&mut self, done: Done) -> anyhow::Result<()> {
        match done {
            Done::Margin(margin) => {
                self.assessment.margins.extend(margin);
                self.assessment.margins.sort_by_key(|it| it.delay);
            }
            Done::Event(index, result) => {
                self.busy.remove(&index);
                if !self.needs_run(&result) {
                    say(&wording::lines(self.assessment, &result));
                }
                self.assessment.events[index] = result;
                if index == 0 {
                    self.learn_from_first_run()?;
                }
            }
        }
        Ok(())
    }

    fn save(&mut self) -> anyhow::Result<()> {
        self.assessment.spent_ms =
            self.earlier_ms + self.experiments.runner.elapsed().as_millis() as u64;
        store::save(self.experiments.dir, self.assessment)
    }

    fn write_reports(&self) {
        page::write_reports(self.experiments.dir, self.assessment);
    }

    fn status(&self) -> Option<String> {
        let time = format_minutes(self.experiments.runner.elapsed().as_millis() as u64);
        Some(
            match self
                .assessment
                .events
                .iter()
                .filter(|it| self.needs_run(it))
                .count()
            {
                0 if self.busy.is_empty() => format!("{time} · measuring the margins"),
                0 => format!("{time} · trying remedies"),
                left => format!("{time} · {} to go", report::plural(left as u64, "event")),
            },
        )
    }
}

//! The strategy of an assessment: starts the runs that the search asks for, and then finds the margins.

use std::cmp::Reverse;
use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt;
use records::result::Outcome;
use records::results::{digest_of, read_result};

use super::candidates::{Candidate, SubjectCatalogue};
use super::experiments::{Experiments, Stopped};
use super::progress::Progress;
use super::record::{Assessment, Delay, EventResult, Margin, Variant};
use super::rhythm::timed_by;
use super::risks::{RUNS, Status};
use super::sample::Sample;
use super::search::{self, Plan, Series, WantedRun};
use super::subject::{Modification, Subject};
use super::{application, estimate, page, terminal};
use crate::definitions::events::{Event, WORK};
use crate::runner::progress::{format_minutes, say};
use crate::runner::{AtDeadline, Runner, Strategy, Task, store};
use deployments::configuration::Change;

/// What an assessment does besides the events.
#[derive(Clone, Copy)]
pub struct Extras {
    pub tries_remedies: bool,
    pub finds_margins: bool,
}

/// The result is `None` if the assessment stopped first.
enum Done {
    Run(String, Option<Box<Sample>>),
    Margin(Option<Margin>),
}

struct Running {
    wanted: WantedRun,
    /// Its directory, relative to the assessment.
    place: String,
    started: Duration,
}

struct Scheduler<'r> {
    experiments: Experiments<'r>,
    catalogue: SubjectCatalogue<'r>,
    assessment: &'r mut Assessment,
    extras: Extras,
    /// The indices of the events with faults, the slowest first, so that no long run begins last.
    order: Vec<usize>,
    plan: Plan,
    running: Vec<Running>,
    /// The most runs that have executed at once, and the length of each that has ended.
    width: usize,
    lengths: Vec<Duration>,
    delays: Vec<Delay>,
    earlier_ms: u64,
}

/// Returns the edits of the user's files that the assessment advises, beside the first error.
///
/// One of many events is often slow by chance, as after a split vote. An event that seems to have regressed
/// therefore gets further runs, all of which count.
pub async fn run(
    subject: &Subject,
    assessment: &mut Assessment,
    dir: &Path,
    extras: Extras,
    runner: &Runner,
) -> (Vec<Change>, anyhow::Result<()>) {
    let outcome = run_missing(subject, assessment, dir, extras, runner).await;
    let regressions = page::impact_trends(dir, assessment).latest();
    let findings = regressions.findings();
    let mut has_suspect = false;
    for EventResult { event, .. } in &mut assessment.events {
        if event.runs_min < Some(RUNS)
            && findings
                .iter()
                .any(|finding| finding.first.cell == event.id)
        {
            event.runs_min = Some(RUNS);
            has_suspect = true;
        }
    }
    if !has_suspect || outcome.1.is_err() {
        return outcome;
    }
    say("some events cost more than in earlier assessments, so they run again");
    run_missing(subject, assessment, dir, extras, runner).await
}

async fn run_missing(
    subject: &Subject,
    assessment: &mut Assessment,
    dir: &Path,
    extras: Extras,
    runner: &Runner,
) -> (Vec<Change>, anyhow::Result<()>) {
    assessment.unfinished =
        Some("it is still running, or was killed; `--resume` continues".to_owned());
    // A failure of the harness gets another run.
    for result in &mut assessment.events {
        let tried = result.changes.iter_mut().flatten();
        for runs in tried.map(|tried| &mut tried.runs).chain([&mut result.runs]) {
            runs.retain(|run| run.outcome != Outcome::HarnessFailed);
        }
    }
    let mut delays = match assessment.application {
        Some(_) => Delay::OF_APPLICATION.to_vec(),
        None => Delay::OF_CLUSTER.to_vec(),
    };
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
        catalogue: SubjectCatalogue::new(subject),
        earlier_ms: assessment.spent_ms,
        order: slowest_first(subject, &assessment.events),
        assessment,
        extras,
        plan: Plan::default(),
        running: Vec::new(),
        width: 1,
        lengths: Vec::new(),
        delays,
    };
    scheduler.update_plan();
    let result = runner.drive(&mut scheduler).await;
    let has_more =
        !scheduler.plan.wanted.is_empty() || scheduler.assessment.margins.len() < margins;
    let is_cut_short = result.is_err() || has_more && runner.has_cancelled(AtDeadline::Cancel);
    scheduler.assessment.unfinished =
        is_cut_short.then(|| "it was stopped; `--resume` continues".to_owned());
    let saved = scheduler.save();
    scheduler.write_reports();
    let mut steps = scheduler.plan.steps;
    steps.retain(|step| step.is_confirmed);
    let advised = Candidate::combined(&search::candidates_of(&steps));
    (advised.change.settings, result.and(saved))
}

/// An event's repeats run side by side, so only the length of one run counts. Among equal ones, an event that
/// runs once comes first, because the repeats of another would fill the host.
fn slowest_first(subject: &Subject, events: &[EventResult]) -> Vec<usize> {
    let planned_ns = |event: &Event| {
        let cell = subject.cell(event, &Modification::default());
        cell.map_or(0, |cell| cell.times.time_limit)
    };
    let mut order = Vec::from_iter(1..events.len());
    order.sort_by_cached_key(|&at| {
        let event = &events[at].event;
        // Most bugs of an application show when a store fails, so the user gets those rows early.
        (!event.of_store, Reverse(planned_ns(event)), event.varies())
    });
    order
}

/// `None` if the assessment stopped first.
fn unless_stopped<T>(result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    result
        .map(Some)
        .or_else(|error| error.downcast::<Stopped>().map(|_| None))
}

/// What the directories of its runs are called, before their numbers.
fn name_of(series: &Series) -> String {
    let mut name = series.event.clone();
    match series.target {
        0 => {}
        1 => name += "-other",
        target => name += &format!("-other{target}"),
    }
    if series.variant != Variant::default() {
        let variant = serde_json::json!(series.variant).to_string();
        name += &format!("-{:.8}", digest_of(variant.as_bytes()));
    }
    name
}

impl Scheduler<'_> {
    fn update_plan(&mut self) {
        let source = self.experiments.subject.base.system.events();
        let can_see_loss = source.is_some_and(|it| it.load.is_some() || it.check.is_some());
        self.assessment.aim_at_writes(can_see_loss);
        let tries_remedies = self.extras.tries_remedies;
        self.plan = search::plan(
            self.assessment,
            &self.catalogue,
            &self.order,
            tries_remedies,
        );
        if tries_remedies {
            let describe = |candidate: &Candidate| self.experiments.subject.advice(candidate);
            let set = self.plan.change_set(self.assessment, describe);
            self.assessment.change_sets = Vec::from_iter(set);
        }
    }

    /// The wanted runs that have not started.
    fn waiting(&self) -> impl Iterator<Item = &WantedRun> {
        self.plan.wanted.iter().filter(|wanted| {
            let running = self.running.iter();
            wanted.position
                >= running
                    .filter(|it| it.wanted.series == wanted.series)
                    .count()
        })
    }

    /// The first directory of the series that no other run has. An earlier command may have left a run there.
    fn free_place(&self, series: &Series) -> String {
        let name = name_of(series);
        let is_free = |place: &String| {
            self.assessment.samples().all(|run| run.dir != *place)
                && self.running.iter().all(|run| run.place != *place)
        };
        let mut places = (1..=u32::MAX).map(|number| format!("runs/{name}-{number}"));
        places.find(is_free).expect("there are fewer runs")
    }

    fn index_of(&self, series: &Series) -> usize {
        let mut events = self.assessment.events.iter();
        let index = events.position(|result| result.event.id == series.event);
        index.expect("the search names only events of the assessment")
    }

    fn record_run(&mut self, wanted: &WantedRun, mut run: Sample) -> anyhow::Result<()> {
        let index = self.index_of(&wanted.series);
        let targets = self.assessment.targets;
        let result = &mut self.assessment.events[index];
        let is_row_complete =
            |result: &EventResult| targets.missing_runs(&result.event, &result.runs).is_empty();
        let was_complete = is_row_complete(result);
        if result.event.aims.is_empty() {
            run.has_second_target = wanted.series.target > 0;
        } else {
            run.aim = Some(wanted.series.target);
        }
        let advice = || {
            self.experiments
                .subject
                .advice(&Candidate::combined(&wanted.set))
        };
        let condition = application::condition_of(&run);
        result.add_run(&wanted.series.variant, advice, run);
        let notes = &mut self.assessment.notes;
        if let Some(note) = condition.filter(|new| notes.iter().all(|old| old.kind != new.kind)) {
            say(&note.to_string());
            notes.push(note);
        }
        let result = &self.assessment.events[index];
        if !was_complete && is_row_complete(result) {
            if index == 0 && self.assessment.status(result) == Status::Met {
                let name = self
                    .assessment
                    .application
                    .as_ref()
                    .map_or("The cluster", |it| &it.name);
                say(&format!(
                    "{name} works. Each row below is a failure that it went through."
                ));
            } else {
                say(&terminal::row_while_running(self.assessment, result));
            }
            if index == 0 {
                self.learn_from_first_run()?;
            }
        }
        self.update_plan();
        if index == 0 && self.assessment.events[0].runs.len() == 1 && !self.plan.wanted.is_empty() {
            let Experiments {
                subject, runner, ..
            } = self.experiments;
            let elapsed = runner.elapsed();
            let sentence = estimate::sentence(subject, self.assessment, elapsed, runner.jobs());
            sentence.inspect(|sentence| say(sentence));
        }
        Ok(())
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
            for note in expected.differences(&result.reported_settings) {
                if !self.assessment.notes.contains(&note) {
                    say(&note.to_string());
                    self.assessment.notes.push(note);
                }
            }
        }
        if !run.had_leader {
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

    /// The mean length of the runs with faults, or a guess from the plan until one has ended.
    fn usual_length(&self) -> Duration {
        if let [_start, with_faults @ ..] = &self.lengths[..]
            && !with_faults.is_empty()
        {
            return with_faults.iter().sum::<Duration>() / with_faults.len() as u32;
        }
        let timing = self.experiments.subject.base.timing();
        let election = Duration::from_nanos(timing.election_timeout_ns.unwrap_or(0));
        self.lengths.first().copied().unwrap_or_default() + election
    }
}

impl<'r> Strategy<'r> for Scheduler<'r> {
    type Done = Done;

    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Done>>> {
        let experiments = self.experiments;
        let lease_ms = self.assessment.lease_ms();
        let Some(wanted) = self.waiting().next().cloned() else {
            let Some(lease_ms) = lease_ms else {
                return Ok(None);
            };
            let margin = |delay| {
                experiments
                    .margin(delay, lease_ms)
                    .map(|it| unless_stopped(it).map(Done::Margin))
                    .boxed_local()
            };
            return Ok(self.delays.pop_if(|_| self.plan.works).map(margin));
        };
        let series = &wanted.series;
        let result = &self.assessment.events[self.index_of(series)];
        let mut event = result.event.with_target(series.target);
        if let Some(election_ms) = series.variant.election_ms {
            event = timed_by(&event, "election", election_ms);
        }
        let mut change = Candidate::combined(&wanted.set).change;
        if self.assessment.application.is_some() {
            change.rhythm = self.assessment.rhythm();
            if let Some(label) = self.assessment.work_label() {
                change.params.insert(WORK.to_owned(), label.as_str().into());
            }
            // Each run of the measuring event waits equally long, so that a slow takeover is not cut short.
            if event.measures_lease || event.faults.is_empty() {
                change.rhythm.lease_ms = None;
            }
        }
        let cell = experiments.subject.cell(&event, &change)?;
        let place = self.free_place(series);
        self.running.push(Running {
            wanted,
            place: place.clone(),
            started: experiments.runner.elapsed(),
        });
        self.width = self.width.max(self.running.len());
        let task = async move {
            let run = unless_stopped(experiments.run(&cell, event.writes, &place).await)?;
            Ok(Done::Run(place, run.map(Box::new)))
        };
        Ok(Some(task.boxed_local()))
    }

    fn record(&mut self, done: Done) -> anyhow::Result<()> {
        match done {
            Done::Margin(margin) => {
                self.assessment.margins.extend(margin);
                self.assessment.margins.sort_by_key(|it| it.delay);
            }
            Done::Run(place, run) => {
                let ended = self.running.extract_if(.., |it| it.place == place).next();
                if let (Some(ended), Some(run)) = (ended, run) {
                    let length = self.experiments.runner.elapsed() - ended.started;
                    self.lengths.push(length);
                    self.record_run(&ended.wanted, *run)?;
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
        let elapsed = self.experiments.runner.elapsed();
        if self.running.is_empty() {
            let time = format_minutes(elapsed.as_millis() as u64);
            let has_margins = self.plan.wanted.is_empty() && self.extras.finds_margins;
            return has_margins.then(|| format!("{time} · measuring the margins"));
        }
        let running = self.running.iter();
        let progress = Progress {
            elapsed,
            stage: self.plan.stage,
            running: running
                .map(|run| (&*run.wanted.series.event, elapsed - run.started))
                .collect(),
            waiting: self.waiting().count(),
            usual_length: self.usual_length(),
            width: self.width,
            table_runs: self.order.len(),
        };
        Some(progress.line())
    }
}

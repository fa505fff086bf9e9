//! The strategy of a sweep of servers: runs what the agenda chooses, and adds the results to the record.

use std::collections::BTreeSet;
use std::path::Path;

use futures_util::FutureExt;

use super::activities::Subject;
use super::measure::{Measured, Stored};
use super::page;
use super::record::{Batch, ServerSweep};
use crate::runner::progress::{format_minutes, say};
use crate::runner::{Runner, Strategy, Task, store};

/// The indices of an activity and of one of its runs.
type Place = (usize, usize);

struct Scheduler<'r> {
    subject: &'r Subject,
    sweep: &'r mut ServerSweep,
    dir: &'r Path,
    runner: &'r Runner,
    /// The runs that were in progress when an earlier command ended.
    resumed: Vec<Place>,
    announced: BTreeSet<String>,
    earlier_ms: u64,
}

impl ServerSweep {
    fn unfinished_runs(&self) -> Vec<Place> {
        let places = self
            .activities
            .iter()
            .enumerate()
            .flat_map(|(index, it)| (0..it.runs.len()).map(move |run| (index, run)));
        places
            .filter(|&(index, run)| self.activities[index].runs[run].result.is_none())
            .collect()
    }

    pub(super) fn add_run(&mut self, index: usize, points: Vec<usize>) -> Place {
        let activity = &mut self.activities[index];
        let dir = format!("runs/{}-{}", activity.id, activity.runs.len() + 1);
        activity.runs.push(Batch {
            dir,
            points,
            result: None,
        });
        (index, activity.runs.len() - 1)
    }
}

pub async fn run(
    subject: &Subject,
    sweep: &mut ServerSweep,
    dir: &Path,
    runner: &Runner,
) -> anyhow::Result<()> {
    sweep.unfinished = Some("it is still running, or was killed; `--resume` continues".to_owned());
    let mut scheduler = Scheduler {
        resumed: sweep.unfinished_runs(),
        announced: BTreeSet::new(),
        earlier_ms: sweep.spent_ms,
        subject,
        sweep,
        dir,
        runner,
    };
    let result = runner.drive(&mut scheduler).await;
    let has_more =
        scheduler.sweep.next_batch().is_some() || !scheduler.sweep.unfinished_runs().is_empty();
    scheduler.sweep.unfinished =
        has_more.then(|| "it was stopped; `--resume` continues".to_owned());
    let saved = scheduler.save();
    scheduler.write_reports();
    result.and(saved)
}

impl<'r> Strategy<'r> for Scheduler<'r> {
    type Done = (Place, Option<Measured>);

    fn next(&mut self) -> anyhow::Result<Option<Task<'r, Self::Done>>> {
        let new = || {
            self.sweep
                .next_batch()
                .map(|(index, points)| self.sweep.add_run(index, points))
        };
        let Some(place) = self.resumed.pop().or_else(new) else {
            return Ok(None);
        };
        // A run that finishes just before a kill must be found again.
        self.save()?;
        let activity = self.sweep.activities[place.0].clone();
        let Scheduler {
            subject,
            dir,
            runner,
            ..
        } = *self;
        let task = async move {
            let batch = &activity.runs[place.1];
            let cell = subject.cell(&activity, &batch.points)?;
            let measured =
                runner
                    .read_or_run(&cell, dir, &batch.dir)
                    .await?
                    .map(|(result, history)| {
                        let stored = Stored {
                            dir: &dir.join(&batch.dir),
                            result: &result,
                            history: history.as_ref(),
                        };
                        stored.measure(&activity, &batch.points, &cell.system)
                    });
            Ok((place, measured))
        };
        Ok(Some(task.boxed_local()))
    }

    fn record(&mut self, ((index, run), measured): Self::Done) -> anyhow::Result<()> {
        self.sweep.activities[index].runs[run].result = measured;
        if self.sweep.activities[index].points.is_none() {
            self.sweep.activities[index].points =
                self.sweep.activities[index].derive_points(self.sweep.may_cut_power());
        }
        let activity = &self.sweep.activities[index];
        for fingerprint in self.sweep.row(activity).fingerprints {
            let notice = format!("found {fingerprint} in {}", activity.title());
            if self.announced.insert(notice.clone()) {
                say(&report::printable(&notice));
            }
        }
        if activity.is_done() && self.announced.insert(activity.id.clone()) {
            say(&page::describe(activity));
        }
        Ok(())
    }

    fn save(&mut self) -> anyhow::Result<()> {
        self.sweep.spent_ms = self.earlier_ms + self.runner.elapsed().as_millis() as u64;
        store::save(self.dir, self.sweep)
    }

    fn write_reports(&self) {
        page::write_reports(self.dir, self.sweep);
    }

    fn status(&self) -> Option<String> {
        Some(format!(
            "{} · {}",
            format_minutes(self.runner.elapsed().as_millis() as u64),
            page::totals(self.sweep)
        ))
    }
}

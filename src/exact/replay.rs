//! Replays an exact run, to its end or up to an inspection, and compares the history.

use std::path::PathBuf;
use std::time::Duration;

use history::History;
use indicatif::{ProgressBar, ProgressStyle};

use super::archive;
use super::error::ExactError;
use super::image::Image;
use super::job::PackedJob;
use super::machine::{Launch, Order, Output};
use super::record::{ExactRun, HISTORY, history_in};
use super::snapshot::{self, Snapshot};
use crate::run::guest::mailbox::{EXIT_CODE, Inspection, NEVER, STDERR, STDOUT};
use support::{cleanup, output};

/// QEMU's CPU time between two snapshots, which bounds the wait for a later inspection.
const SNAPSHOT_EVERY: Duration = Duration::from_millis(3500);

pub struct Replay<'a> {
    pub run: &'a ExactRun,
    pub history: History,
    image: Image,
    job: PackedJob,
    snapshots: PathBuf,
    is_cancelled: &'a dyn Fn() -> bool,
}

/// The result of an inspection.
pub struct Findings {
    /// The time at which the controller stopped.
    pub at_ns: u64,
    pub code: u8,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

impl<'a> Replay<'a> {
    pub fn new(
        run: &'a ExactRun,
        is_cancelled: &'a dyn Fn() -> bool,
    ) -> Result<Replay<'a>, ExactError> {
        if run.history.is_empty() {
            return Err(ExactError::Refused(
                "the run has no history to replay: see its report".to_owned(),
            ));
        }
        let record = &run.record;
        Ok(Replay {
            history: parse_history(&run.history)?,
            image: Image::open(&record.image)?,
            job: run.complete_job()?,
            snapshots: snapshot::dir_of_run(&format!(
                "{} {} {:?}",
                record.image, record.job, record.branch
            ))?,
            run,
            is_cancelled,
        })
    }

    /// The time of the last event.
    pub fn end_ns(&self) -> u64 {
        self.history
            .events()
            .map(|event| event.time())
            .max()
            .unwrap_or(0)
    }

    /// Replays the whole run. It never starts from a snapshot of the run, so it checks every event.
    pub fn run_to_end(&self) -> Result<Output, ExactError> {
        self.run_and_compare(None, |output| {
            first_difference(&self.run.history, &history_in(output))
        })
    }

    pub fn inspect(&self, inspection: &Inspection) -> Result<Findings, ExactError> {
        let output = self.run_and_compare(Some(inspection), |output| {
            let mut so_far = history_in(output);
            so_far.truncate(
                so_far
                    .iter()
                    .rposition(|&byte| byte == b'\n')
                    .map_or(0, |at| at + 1),
            );
            // Observed operations are merged in and secrets are masked at the end, so only times compare.
            let mut recorded = self.history.events().map(|event| event.time());
            let is_recorded = |time| recorded.any(|other| other == time);
            let agrees = so_far.is_empty()
                || parse_history(&so_far)?
                    .events()
                    .map(|it| it.time())
                    .all(is_recorded);
            if agrees && archive::find(&output.archive, STDOUT).is_some() {
                Ok(())
            } else {
                first_difference(&self.run.history, &so_far).and(Err(output.controller_error()))
            }
        })?;
        Ok(Findings {
            at_ns: output.now_ns,
            code: output
                .text(EXIT_CODE)
                .parse()
                .map_err(|_| output.controller_error())?,
            stdout: output.file(STDOUT).to_vec(),
            stderr: output.file(STDERR).to_vec(),
        })
    }

    fn run_and_compare(
        &self,
        inspection: Option<&Inspection>,
        compare: impl Fn(&Output) -> Result<(), ExactError>,
    ) -> Result<Output, ExactError> {
        match self
            .run_guest(inspection)
            .and_then(|output| compare(&output).map(|()| output))
        {
            Err(error @ (ExactError::Diverged { .. } | ExactError::Guest(_))) => {
                // These may be of another run.
                cleanup::remove_dir(&self.snapshots).unwrap_or_else(output::warning);
                if let Ok(path) = snapshot::after_boot(&self.image) {
                    cleanup::remove_file(&path).unwrap_or_else(output::warning);
                }
                self.image.verify().and(Err(error))
            }
            other => other,
        }
    }

    fn run_guest(&self, inspection: Option<&Inspection>) -> Result<Output, ExactError> {
        let from = inspection.and_then(|it| Snapshot::latest_in(&self.snapshots, it.at_ns));
        let launch = Launch {
            branch: self.run.record.branch,
            inspection,
            from: from.as_ref(),
            ..Launch::new(&self.image, &self.job)
        };
        let until_ns = inspection.map_or(self.end_ns(), |it| it.at_ns);
        let style = ProgressStyle::with_template("{spinner} replaying {bar:30} {percent}%");
        let bar = ProgressBar::new(until_ns).with_style(style.expect("a valid template"));
        let saved_until_ns = Snapshot::latest_in(&self.snapshots, NEVER).map(|it| it.at_ns);
        let mut next_save = if from.is_some() {
            2 * SNAPSHOT_EVERY
        } else {
            Duration::ZERO
        };
        let output = launch.run(|status| {
            bar.set_position(status.now_ns.unwrap_or(0));
            if status.now_ns.is_none_or(|now| now >= until_ns) || (self.is_cancelled)() {
                Order::cancel_if((self.is_cancelled)())
            } else if status.now_ns <= saved_until_ns {
                next_save = status.cpu + SNAPSHOT_EVERY;
                Order::Continue
            } else if status.cpu >= next_save {
                next_save = status.cpu + SNAPSHOT_EVERY;
                Order::Save(self.snapshots.clone())
            } else {
                Order::Continue
            }
        });
        bar.finish_and_clear();
        output
    }
}

fn parse_history(text: &[u8]) -> Result<History, ExactError> {
    let read = history::read_bytes(text).map(|read| read.history);
    read.map_err(|error| ExactError::Guest(format!("{HISTORY}: {error}")))
}

/// Fails with the first line in which two histories differ.
fn first_difference(recorded: &[u8], replayed: &[u8]) -> Result<(), ExactError> {
    let [recorded, replayed] = [recorded, replayed]
        .map(|text| Vec::from_iter(text.split_inclusive(|&byte| byte == b'\n')));
    let mut lines = 0..recorded.len().max(replayed.len());
    let Some(line) = lines.find(|&line| recorded.get(line) != replayed.get(line)) else {
        return Ok(());
    };
    let show = |lines: &[&[u8]]| match lines.get(line) {
        Some(text) => format!("{:.400}", String::from_utf8_lossy(text).trim_end()),
        None => "nothing".to_owned(),
    };
    Err(ExactError::Diverged {
        place: line
            .checked_sub(1)
            .map_or("the history's header".to_owned(), |event| {
                format!("event {event}")
            }),
        recorded: show(&recorded),
        replayed: show(&replayed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_different_or_missing_event_is_named() {
        let compare = |replayed: &str| {
            first_difference(b"h\na\nb\n", replayed.as_bytes()).map_err(|it| it.to_string())
        };
        assert_eq!(compare("h\na\nb\n"), Ok(()));
        for (replayed, expected) in [
            ("h\nx\ny\n", "at event 0\n  recorded: a\n  replayed: x"),
            ("h\na\n", "at event 1\n  recorded: b\n  replayed: nothing"),
            ("h\na\nb\nc\n", "at event 2\n  recorded: nothing"),
            ("", "at the history's header"),
        ] {
            assert!(
                compare(replayed).unwrap_err().contains(expected),
                "{replayed:?}"
            );
        }
    }
}

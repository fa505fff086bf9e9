//! Checks a record against its runs and its pages, and prints each problem.
//!
//! Only the version that wrote a report can derive its figures and pages again. Of any other report, each
//! run is judged by today's rules, and compared with its stored outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs;
use std::path::{Component, Path};

use checkers::Verdict;
use futures_util::{Stream, StreamExt};
use records::night::folders;
use records::result::{Exit, Outcome, PLAN, RunResult};
use records::results;
use report::published::{self, EVIDENCE, FileStatus, HISTORY, PublishedRun, RUNS, page_difference};
use report::{plural, printable};
use tokio::task::JoinError;

use super::evidence::Evidence;
use super::recheck::{Rechecked, in_parallel, mismatch, recheck, unconfirmed};
use crate::runner::store::{self, Record};
use crate::strategies::pages::{About, PAGES, WRITTEN_BY};
use support::check::custom::Permission;
use support::error::{Failure, error_text};
use support::output;

/// A record that rests on runs.
pub(super) trait Verifiable {
    /// Whether its runs are in an archive once it is published.
    const IS_ARCHIVED: bool;

    /// The directories of the runs on which it rests, such as `runs/L0001`.
    fn runs(&self) -> Vec<String>;

    /// Whether the record says that its published copy lacks this run.
    fn leaves_out(&self, _run: &str) -> bool {
        false
    }

    /// Whether a stored run may be missing from [`Self::runs`].
    fn may_omit(&self, run: &str, result: &RunResult) -> bool;

    /// Returns a function that compares a run with the record, given its index in [`Self::runs`].
    fn comparison(&self, root: &Path) -> impl FnMut(usize, &Rechecked) -> Result<(), Failure>;

    /// Whether this version of schism wrote the pages. A record that was killed may have none.
    fn is_current(&self, evidence: &Evidence) -> bool {
        let pages = PAGES.map(|name| evidence.page(name));
        pages.iter().any(|page| page.contains(WRITTEN_BY)) || pages.iter().all(String::is_empty)
    }

    /// Whether the report says that this run does not count.
    fn is_voided(&self, _run: &RunResult) -> bool {
        false
    }

    fn check_plan(&self, run: &Rechecked) -> Result<(), Failure> {
        if results::digest(&run.dir.join(PLAN)).ok().as_ref() != run.stored.digests.get(PLAN) {
            return Err(mismatch("its plan does not match the recorded digest"));
        }
        Ok(())
    }

    /// Compares a run's result with its history. By default the result is as the run wrote it, so a
    /// checker that was interrupted or ran out of time then may reach a verdict now.
    fn check_result(&self, run: &Rechecked) -> Result<(), Failure> {
        let mut decided = run.stored.clone();
        decided
            .properties
            .retain(|it| it.asserted && !matches!(it.checked.verdict, Verdict::Unknown(_)));
        let differences = published::differences(&decided, &run.now.run.properties);
        differences.first().map_or(Ok(()), |why| Err(mismatch(why)))
    }

    /// Reports what the pages state without support from the record and its rechecked `runs`.
    fn check_pages(&self, evidence: &Evidence, runs: Vec<PublishedRun>, verifier: &mut Verifier);
}

/// Rechecks the runs with these names, in order. One whose result is missing or outside `root` gives `None`.
pub(super) fn recheck_runs(
    root: &Path,
    names: &[String],
    permission: Permission,
) -> impl Stream<Item = Result<Option<Rechecked>, JoinError>> {
    in_parallel(names.iter().map(move |name| {
        let mut parts = Path::new(name).components();
        let is_inside = parts.all(|it| matches!(it, Component::Normal(_)));
        let dir = is_inside.then(|| root.join(name));
        async move {
            let stored = results::read_result(dir.as_ref()?).ok()??;
            Some(recheck(dir?, stored, permission).await)
        }
    }))
}

pub(super) struct Verifier {
    pub permission: Permission,
    /// Precedes each problem, to say which of several records has it.
    pub prefix: String,
    pub exit: Exit,
    /// The recomputed outcomes of the runs that another version has published.
    other_outcomes: Vec<Outcome>,
    /// The part of the conclusion about digests.
    files: String,
    runs: usize,
    /// The number of runs whose verdict was reproduced.
    confirmed: usize,
    /// The number of runs that their author chose not to publish.
    left_out: usize,
}

impl Verifier {
    pub fn new(permission: Permission) -> Verifier {
        Verifier {
            permission,
            prefix: String::new(),
            exit: Exit::Passed,
            other_outcomes: Vec::new(),
            files: String::new(),
            runs: 0,
            confirmed: 0,
            left_out: 0,
        }
    }

    pub fn report(&mut self, place: impl Display, problem: Failure) {
        let why = error_text(problem.error);
        output::line(printable(&format!("{}{place}: {why}", self.prefix)));
        self.exit = Exit::worst([self.exit, problem.exit]);
    }

    /// Compares the files in `dir` with its `SHA256SUMS`.
    pub fn check_sums(&mut self, dir: &Path) -> anyhow::Result<()> {
        let files = published::compare_sums(dir)?;
        let mut unchanged = 0;
        for (name, status) in &files {
            match status {
                FileStatus::Same => unchanged += 1,
                FileStatus::Changed => {
                    self.report(name, mismatch("it was changed: its digest differs"))
                }
                FileStatus::Gone if name.contains(HISTORY) => {
                    self.report(name, unconfirmed("it is missing"))
                }
                FileStatus::Gone => self.report(name, mismatch("it is missing")),
            }
        }
        let all = plural(files.len() as u64, "file");
        self.files = format!("{unchanged} of {all} as published; ");
        Ok(())
    }

    pub async fn read_and_check<R: Record + Verifiable>(
        &mut self,
        dir: &Path,
    ) -> Result<R, Failure> {
        let record = store::read(dir)
            .map_err(|why| Failure::usage(why.context(format!("not a readable {}", R::NOUN))))?;
        match Evidence::open(dir, R::IS_ARCHIVED && dir.join(EVIDENCE).is_file()) {
            Ok(evidence) => self.check(&record, &evidence).await,
            Err(why) => self.report(EVIDENCE, unconfirmed(why)),
        }
        Ok(record)
    }

    pub async fn check(&mut self, record: &impl Verifiable, evidence: &Evidence) {
        let root = evidence.root();
        let names = record.runs();
        let mut rechecks = recheck_runs(root, &names, self.permission).enumerate();
        let mut compare = record.comparison(root);
        let is_current = record.is_current(evidence);
        let mut seen = BTreeSet::new();
        let mut runs = Vec::new();
        while let Some((index, rechecked)) = rechecks.next().await {
            let name = &names[index];
            match rechecked {
                _ if !seen.insert(name) => self.report(name, mismatch("it is listed twice")),
                Err(panic) => self.report(name, panic.into()),
                Ok(None) if record.leaves_out(name) => self.left_out += 1,
                Ok(None) => self.report(
                    name,
                    mismatch("the report cites this run, but its result is missing or unreadable"),
                ),
                Ok(Some(run)) => {
                    let agreement = record.check_plan(&run).and(if is_current {
                        record.check_result(&run).and(compare(index, &run))
                    } else {
                        self.compare_verdicts(record, &run)
                    });
                    runs.push(self.judge(name, run, agreement));
                }
            }
        }
        self.runs += names.len();
        self.check_omissions(record, root);
        if is_current {
            record.check_pages(evidence, runs, self);
        }
    }

    /// Today's rules neither confirm nor refute what another version said, so a difference is undecided.
    fn compare_verdicts(
        &mut self,
        record: &impl Verifiable,
        run: &Rechecked,
    ) -> Result<(), Failure> {
        self.other_outcomes.push(run.now.run.outcome);
        match run.changed_verdict() {
            Some(why) if record.is_voided(&run.stored) => {
                let RunResult { cell, id, .. } = &run.stored;
                output::warning(printable(&format!("{cell} ({id}), which is voided: {why}")));
                Ok(())
            }
            Some(why) => Err(unconfirmed(why)),
            None => Ok(()),
        }
    }

    fn judge(
        &mut self,
        name: &str,
        run: Rechecked,
        agreement: Result<(), Failure>,
    ) -> PublishedRun {
        // The harness failed before it recorded anything, and the pages say so.
        let is_empty = !run.stored.digests.contains_key(HISTORY)
            && published::history_of(&run.dir).is_none()
            && run.stored.properties.is_empty()
            && Exit::of([run.stored.outcome]) != Exit::Passed;
        let mut problems = Vec::from_iter(run.unconfirmed.iter().map(unconfirmed));
        problems.extend(run.history.err().filter(|_| !is_empty).or(agreement.err()));
        self.confirmed += usize::from(problems.is_empty() && !is_empty);
        for problem in problems {
            self.report(format_args!("{} ({name})", run.stored.cell), problem);
        }
        run.now
    }

    /// Reports the runs below `root` that the record should list.
    pub fn check_omissions(&mut self, record: &impl Verifiable, root: &Path) {
        let listed = BTreeSet::from_iter(record.runs());
        for name in folders(&root.join(RUNS)) {
            let run = format!("{RUNS}/{name}");
            if !listed.contains(&run)
                && let Ok(Some(result)) = results::read_result(&root.join(&run))
                && !record.may_omit(&run, &result)
            {
                let why = "the record does not list it; after a kill, `--resume` adds it";
                self.report(run, mismatch(why));
            }
        }
    }

    /// The author's text in `dir`. It is reported and left out if it cannot be read.
    pub fn read_about(&mut self, dir: &Path) -> About {
        About::read(dir).unwrap_or_else(|why| {
            self.report(report::published::ABOUT, mismatch(why));
            About::default()
        })
    }

    /// Compares the [`PAGES`] in `dir` with those that this version renders.
    pub fn compare_pages(&mut self, dir: &Path, computed: [String; 2]) {
        for (name, computed) in PAGES.iter().zip(computed) {
            let difference = match fs::read_to_string(dir.join(name)) {
                Err(error) => Some(error.to_string()),
                Ok(page) if page == computed => None,
                Ok(page) => page_difference(&page, &computed, r"[^<>\r\n]+"),
            };
            if let Some(why) = difference {
                self.report(name, mismatch(why));
            }
        }
    }

    /// Whether another version of schism wrote any of the records so far.
    pub fn has_other_version(&self) -> bool {
        !self.other_outcomes.is_empty()
    }

    /// Prints how much was confirmed, and returns the exit code.
    pub fn conclude(mut self) -> Exit {
        if self.left_out > 0 {
            let runs = plural(self.left_out as u64, "run");
            let why = "the author left them out, so their figures cannot be measured again";
            self.report(runs, unconfirmed(why));
        }
        if self.has_other_version() {
            let mut counts = BTreeMap::<_, usize>::new();
            for outcome in &self.other_outcomes {
                *counts.entry(outcome.word()).or_default() += 1;
            }
            let counts = counts.iter().map(|(word, count)| format!("{count} {word}"));
            output::line(format_args!(
                "Another version of schism wrote this report, and only that version can compare its pages. Today's rules give: {}.",
                Vec::from_iter(counts).join(", ")
            ));
        }
        let runs = plural(self.runs as u64, "run");
        output::line(format_args!(
            "{}{} of {runs} rechecked with the same verdict",
            self.files, self.confirmed
        ));
        match self.exit {
            Exit::Passed if self.runs == 0 => Exit::Nothing,
            exit => exit,
        }
    }
}

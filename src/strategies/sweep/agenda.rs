//! Plans the runs of a sweep from its record alone, so that a killed sweep can be resumed: the quiet
//! conversations, a fault at each of their messages, the repetitions of what is flagged, and the controls.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use random::Seed;

use super::columns::COLUMNS;
use super::options::{Options, selects};
use super::record::{Aim, Case, CaseRun, Clients, PlannedRun, Stage, Status, Sweep};
use super::repetitions::REPETITIONS;
use super::steps;
use crate::runner::store::read_history;

/// How often a script with faults is recorded, and a cell without a verdict is tried.
const RECORDINGS: usize = 3;
const ATTEMPTS: usize = 3;
/// A script without faults, whose violation does not recur in the others.
pub(super) const WAITS_LONG: &str = "waits-long";

pub(super) fn quiet(variant: &str, script: &str) -> Case {
    Case {
        variant: variant.to_owned(),
        script: script.to_owned(),
        ..Case::default()
    }
}

fn is_violated(run: &CaseRun) -> bool {
    matches!(run.status, Status::Violated(_))
}

impl PlannedRun {
    pub(super) fn dir(&self) -> String {
        format!("runs/{}", self.key)
    }
}

impl Sweep {
    /// A name for a lock that no other run has.
    pub(super) fn fresh_key(&mut self) -> String {
        self.agenda.keys += 1;
        format!("L{:04}", self.agenda.keys)
    }

    fn plan_run(&mut self, case: usize, clients: Clients) {
        let key = self.fresh_key();
        self.agenda.runs.push_back(PlannedRun {
            case,
            key,
            clients,
            has_begun: false,
        });
    }

    fn plan_cell(&mut self, case: Case, times: usize) {
        self.cases.push(case);
        (0..times).for_each(|_| self.plan_run(self.cases.len() - 1, Clients::Any));
    }

    /// Repetitions go before all other runs.
    fn plan_repetitions(&mut self, case: usize) {
        (0..REPETITIONS).for_each(|_| self.plan_run(case, Clients::New));
        self.agenda.runs.rotate_right(REPETITIONS);
    }

    fn swept_variants(&self, options: &Options) -> Vec<String> {
        let mut variants = self.variants.clone();
        variants.retain(|it| selects(&options.variants, it));
        variants.resize(variants.len().max(1), String::new());
        variants
    }

    pub(super) fn plan_recordings(&mut self, scripts: &[&str], options: &Options) {
        for variant in self.swept_variants(options) {
            for script in scripts {
                let has_faults = ![WAITS_LONG, "contended"].contains(script);
                self.plan_cell(
                    quiet(&variant, script),
                    if has_faults { RECORDINGS } else { 1 },
                );
            }
        }
        self.agenda.stage = Stage::Recordings;
    }

    /// Records a run, and plans another if it has no verdict or shows a new finding.
    pub(super) fn add_run(&mut self, planned: &PlannedRun, status: Status) {
        self.agenda.runs.retain(|it| it.key != planned.key);
        let findings = self.findings().len();
        let is_control = self.agenda.stage == Stage::Control;
        let retry = match status {
            // Only a new client may send the message, such as a script that it later calls by its digest.
            Status::NotReached => Some(Clients::New),
            Status::Undecided(_) => Some(Clients::Any),
            _ => None,
        };
        let runs = &mut self.cases[planned.case].runs;
        runs.push(CaseRun {
            dir: planned.dir(),
            is_control,
            status,
        });
        if let Some(clients) = retry
            && (is_control || !runs.iter().any(is_violated))
            && !self.agenda.broken.contains(&planned.dir())
            && runs.iter().filter(|it| it.is_control == is_control).count() < ATTEMPTS
        {
            self.plan_run(planned.case, clients);
        } else if self.findings().len() > findings {
            self.plan_repetitions(planned.case);
        }
    }

    /// Plans further runs if none is left, or ends the sweep.
    pub(super) fn advance(&mut self, dir: &Path, options: &Options) {
        while self.agenda.runs.is_empty() && self.agenda.stage != Stage::Done {
            let unconfirmed = self.cases_to_repeat();
            match self.agenda.stage {
                Stage::Recordings => {
                    for variant in self.swept_variants(options) {
                        self.plan_faults(&variant, dir, options);
                    }
                    self.agenda.stage = Stage::Faults;
                }
                Stage::Faults if !unconfirmed.is_empty() => {
                    unconfirmed
                        .into_iter()
                        .for_each(|it| self.plan_repetitions(it));
                }
                Stage::Faults => {
                    self.separate_runs(&self.agenda.broken.clone());
                    let flagged = self.findings().into_iter().flat_map(|it| it.cases);
                    for case in BTreeSet::from_iter(flagged.filter(|_| !self.control.is_empty())) {
                        self.plan_run(case, Clients::Any);
                    }
                    self.agenda.stage = Stage::Control;
                }
                _ => self.agenda.stage = Stage::Done,
            }
        }
    }

    /// Adds a cell for each message of a variant's recordings and each fault.
    fn plan_faults(&mut self, variant: &str, dir: &Path, options: &Options) {
        let mut own = self.cases.clone();
        own.retain(|it| it.variant == variant);
        if own.iter().any(|it| {
            it.script != WAITS_LONG && !it.kills_holder() && it.runs.iter().all(is_violated)
        }) {
            let what = match variant {
                "" => "the client".to_owned(),
                _ => format!("the variant `{variant}`"),
            };
            let why = format!("the faults on {what}: it already fails without any");
            return self.left_out.push(why);
        }
        let stable = BTreeMap::from_iter(own.iter().map(|case| {
            let passed = case.runs.iter().filter(|run| run.status == Status::Passed);
            let histories = passed.filter_map(|run| read_history(&dir.join(&run.dir)));
            let recordings = Vec::from_iter(histories.map(|it| steps::recorded_steps(&it)));
            (case.script.as_str(), steps::stable(&recordings))
        }));
        for script in own.iter().map(|it| it.script.as_str()) {
            for step in stable[script]
                .iter()
                .filter(|it| steps::is_swept(script, it, &stable))
            {
                // Shards record on their own, and may differ by a message. Its name, unlike its position,
                // assigns it to the same shard in all of them.
                let first = Seed::new(0)
                    .part(&format!("{variant} {script} {step:?}"))
                    .number() as u16;
                let columns = COLUMNS.iter().filter(|it| {
                    selects(&options.columns, it.name)
                        && [it.at_replies, it.at_requests][usize::from(step.is_request)]
                });
                for (index, column) in (usize::from(first)..).zip(columns) {
                    if self.shard.is_none_or(|it| it.has(index)) {
                        let mut case = quiet(variant, script);
                        case.aim = Some(Aim {
                            step: step.clone(),
                            column: column.name.to_owned(),
                        });
                        self.plan_cell(case, 1);
                    }
                }
            }
        }
    }
}

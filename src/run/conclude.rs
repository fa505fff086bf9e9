//! The last stage of a run, which needs no cluster: reads the history back, checks it, and writes
//! the result, plan and reports to the run directory.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use checkers::{Checked, Law, Reason, Verdict};
use history::clock::Clock;
use history::{Header, History, HistoryBuilder};
use policy::{Judgement, RunStatus};
use report::result::{Outcome, Property, RESULT_SCHEMA, RunResult, SystemInfo};
use report::results;

use super::Run;
use crate::check::{self, Limits, custom};
use crate::events::CellEvent;
use crate::{backend, environment};

impl Run {
    pub(super) fn read_history(&mut self) -> Option<Arc<History>> {
        let path = self.history_path();
        if !path.exists() {
            return None;
        }
        match history::read_path(&path) {
            Ok(read) => {
                self.notes.extend(read.warnings);
                Some(Arc::new(read.history))
            }
            Err(error) => {
                self.failed("check", format!("history.jsonl: {error}"));
                None
            }
        }
    }

    /// Checks what was recorded, and says what came out.
    pub(super) async fn conclude(
        &mut self,
        history: Option<Arc<History>>,
        clock: Clock,
    ) -> RunResult {
        self.events.emit(CellEvent::Stage("check"));
        self.stage_clock = Clock::start();
        let properties = match &history {
            Some(history) => self.check(history).await,
            None => unchecked(Reason::Coverage("nothing was recorded".to_owned())),
        };
        self.tell_why_it_ended(&properties);
        let status = RunStatus {
            harness: &self.stages,
            interrupted: self.interrupted,
            expect: self.cell.expect.as_ref(),
            known: &self.cell.known,
            day: self.started.date_naive(),
        };
        let Judgement {
            properties,
            coverage,
            harness,
            outcome,
            as_expected,
        } = policy::judge(history.as_deref(), properties, &status);
        // It is what a pass is worth.
        let power = self.power.take().filter(|_| outcome == Outcome::Passed);
        let plan = self.write_plan();
        let mut result = RunResult {
            schema: RESULT_SCHEMA,
            id: results::short_id(),
            suite: self.cell.suite.clone(),
            cell: self.cell.id.clone(),
            workload: self.cell.workload.name().to_owned(),
            system: SystemInfo {
                name: self.cell.system.name().to_owned(),
                version: self.version.clone(),
                programs: std::mem::take(&mut self.programs),
                params: self.cell.system_params.clone(),
            },
            backend: backend::name(&self.cell.backend).to_owned(),
            seed: self.seed,
            started: self.started,
            clock_zero: self.clock_zero,
            duration_ms: clock.now() / 1_000_000,
            outcome,
            expect: self.cell.expect.as_ref().map(ToString::to_string),
            as_expected,
            known: self.cell.known.clone(),
            sentence: String::new(),
            properties,
            coverage,
            harness,
            faults: std::mem::take(&mut self.faults),
            nodes: std::mem::take(&mut self.nodes),
            environment: self.environment(),
            argv: std::env::args().collect(),
            // The report may be read anywhere: it names no folder of this machine.
            replay: "schism run plan.toml".to_owned(),
            plan,
            digests: self.digests(),
            power,
            notes: std::mem::take(&mut self.notes),
        };
        result.sentence = report::sentence(&result);
        self.write_reports(&mut result, history.as_deref());
        result
    }

    /// A run that ended before its time must show why: it was to last longer for a pass.
    fn tell_why_it_ended(&mut self, properties: &[Property]) {
        let Some(name) = self.ended_by else { return };
        let property = properties.iter().find(|property| property.name == name);
        let verdict = property.map(|property| &property.checked.verdict);
        if matches!(verdict, Some(Verdict::Invalid | Verdict::Unknown(_))) {
            let drive = self.stages.iter().find(|stage| stage.name == "drive");
            let after = drive.map_or(0, |stage| stage.took_ms * 1_000_000);
            self.notes.push(format!(
                "stopped early at {} of {}: {name} was violated",
                params::format_ns(after),
                params::format_ns(self.cell.time_limit)
            ));
        } else {
            let why = format!(
                "the run stopped early on a violation of {name} that the full history does not \
                 confirm: please report this"
            );
            self.failed("drive", why);
        }
    }

    fn environment(&self) -> BTreeMap<String, String> {
        let comfort = self.comfort.as_ref();
        let comfort = comfort.map(|comfort| (report::result::HOST.to_owned(), comfort.describe()));
        let facts = environment::describe().into_iter().chain(comfort);
        facts.chain(self.image.clone()).collect()
    }

    /// Writes the plan as it was drawn, with whom it hit, and gives its text.
    fn write_plan(&mut self) -> String {
        let plan = self.dir.join("plan.toml");
        let hits = self.faults.iter().map(|fault| fault.resolved.as_str());
        let text = self.cell.to_toml(self.seed, &hits.collect::<Vec<_>>());
        if let Err(error) = results::write_whole(&plan, text.as_bytes()) {
            self.notes.push(error.to_string());
        }
        text
    }

    async fn check(&mut self, history: &Arc<History>) -> Vec<Property> {
        let selected = match check::select_built_in(&history.header.checkers, &history.header) {
            Ok(selected) => selected,
            Err(error) => {
                let why = error.to_string();
                self.failed("check", why.clone());
                return unchecked(Reason::Bug(why));
            }
        };
        let mut properties =
            check::run(history, &selected, Limits::default(), &self.cell.asserts).await;
        let (own, asserts) = (&self.cell.custom_checkers, &self.cell.asserts);
        properties.extend(custom::run(history, own, asserts, custom::Permission::Run).await);
        self.done("check");
        if self.torn {
            properties.iter_mut().for_each(without_the_end);
        }
        self.ended_by_the_machine(&properties);
        properties
    }

    /// A member that the machine ended is a failure of the environment.
    fn ended_by_the_machine(&mut self, properties: &[Property]) {
        let crash = properties.iter().find(|property| property.name == "crash");
        if let Some(Verdict::Unknown(Reason::Host(why))) = crash.map(|crash| &crash.checked.verdict)
        {
            self.failed("system", why.clone());
        }
    }

    fn digests(&self) -> BTreeMap<String, String> {
        ["history.jsonl", "faults.jsonl", "plan.toml"]
            .iter()
            .filter_map(|name| {
                let digest = results::digest(&self.dir.join(name)).ok()?;
                Some(((*name).to_owned(), digest))
            })
            .collect()
    }

    /// Trouble with a report never changes a verdict; it is noted.
    fn write_reports(&self, result: &mut RunResult, history: Option<&History>) {
        let empty = || HistoryBuilder::new(Header::new(&result.workload, &[])).finish();
        let drawn = catch_unwind(AssertUnwindSafe(|| match history {
            Some(history) => report::html::render(result, history, Some(&self.dir)),
            None => report::html::render(result, &empty(), Some(&self.dir)),
        }));
        let markdown = report::markdown::render(result);
        let mut write = |name: &str, content: &str| {
            let written = results::write_whole(&self.dir.join(name), content.as_bytes());
            result
                .notes
                .extend(written.err().map(|error| error.to_string()));
        };
        write("report.md", &markdown);
        match drawn {
            Ok(html) => write("report.html", &html),
            Err(_) => result.notes.push("cannot render report.html".to_owned()),
        }
    }
}

/// The results for a run that could not be checked.
fn unchecked(reason: Reason) -> Vec<Property> {
    vec![Property {
        name: "coverage".to_owned(),
        asserted: false,
        took_ms: 0,
        fingerprint: None,
        known: None,
        checked: Checked::unknown(reason),
    }]
}

/// What the end of a history would have excused is no violation where that end is missing.
fn without_the_end(property: &mut Property) {
    let laws = checkers::find(&property.name).map_or(&[][..], |checker| checker.laws());
    if let Some(told) = &property.checked.counterexample
        && !laws.contains(&Law::Lasting)
    {
        let why = format!("{}; but the end of the history is missing", told.summary);
        property.checked.verdict = Verdict::Unknown(Reason::Host(why));
        property.checked.counterexample = None;
        property.fingerprint = None;
    }
}

#[cfg(test)]
mod tests {
    use checkers::Counterexample;

    use super::*;

    #[test]
    fn what_is_missing_reports_nobody() {
        let check = |name: &str| {
            let told = Counterexample {
                summary: "s".to_owned(),
                rows: Vec::new(),
            };
            let mut property = Property {
                name: name.to_owned(),
                asserted: true,
                took_ms: 0,
                fingerprint: None,
                known: None,
                checked: Checked::invalid(told),
            };
            without_the_end(&mut property);
            property.checked.verdict
        };
        assert_eq!(check("linearizable"), Verdict::Invalid);
        for rests_on_the_end in ["crash", "availability", "total-queue"] {
            assert!(matches!(
                check(rests_on_the_end),
                Verdict::Unknown(Reason::Host(_))
            ));
        }
    }
}

//! The sweep with which the search of a lock library opens.
//!
//! Each of its findings becomes a finding of the search, with a copy of its run, so resuming, merging
//! and publishing need nothing from the sweep's directory. It has one fault, and is not minimized.

use std::path::Path;
use std::time::Duration;

use cluster::Backend;
use records::results::{read_result, short_id};

use crate::definitions::suite::Cell;
use crate::runner::shards::ShardArgs;
use crate::runner::store::{self, copy_tree};
use crate::strategies::explore::known::issue_of;
use crate::strategies::explore::observation::KEPT;
use crate::strategies::explore::record::{Anomaly, Evidence, Finding, OpeningSweep, Search};
use crate::strategies::explore::space::{Selection, Space};
use crate::strategies::explore::store::RunLog;
use crate::strategies::sweep;
use crate::strategies::sweep::record::Sweep;
use crate::strategies::sweep::text::wording;
use support::error::Failure;
use support::interrupt::Interrupt;
use support::output;

/// A shorter search has no sweep.
const WITHIN_MIN: Duration = Duration::from_secs(120);

/// Sweeps a library in the first session of the first shard, and stores the result in the search.
///
/// # Errors
/// If the search cannot be stored. A sweep that fails is a blind spot.
pub async fn run(
    space: &Space,
    search: &mut Search,
    dir: &Path,
    args: &Selection,
    within: Duration,
    interrupt: &Interrupt,
) -> anyhow::Result<()> {
    let is_first =
        search.spent_ms == 0 && search.sweep.is_none() && search.shard.is_none_or(|it| it.has(0));
    if !space.is_library() || !is_first {
        return Ok(());
    } else if let Some(why) = reason_to_skip(space, args, within) {
        search
            .left_out
            .push(format!("the sweep (`schism sweep`), {why}"));
        return Ok(());
    }
    let mut base = space.base.clone();
    // The search applies the known violations itself, because they may change when it resumes.
    base.checks.known.clear();
    if !space.nodes.contains(&base.cluster.nodes) {
        base.cluster.nodes = space.nodes[0];
    }
    let control = Cell {
        system_params: base.system_params.merged(&space.control),
        ..base.clone()
    };
    let options = sweep::Options {
        results: dir.ancestors().nth(2).unwrap_or(dir).to_owned(),
        // A search that is killed during its sweep resumes that too.
        shards: ShardArgs {
            run_id: Some(search.id.clone()),
            ..ShardArgs::default()
        },
        within: Some(within / 2),
        control: (!search.control.is_empty()).then(|| (search.control.clone(), control)),
        ..sweep::Options::default()
    };
    match sweep::run(&base, &options, interrupt)
        .await
        .map_err(Failure::print)
    {
        Ok((sweep_dir, sweep)) => {
            output::line(sweep::text::for_terminal(&sweep, &sweep_dir));
            search.spent_ms = sweep.duration_ms;
            search.add_sweep(&sweep, &sweep_dir, dir);
            for finding in &mut search.findings {
                finding.known = issue_of(&space.base.checks.known, &finding.anomaly);
            }
        }
        Err(_) => search
            .left_out
            .push("the sweep, which could not run; `schism sweep` says why".to_owned()),
    }
    RunLog::open(dir)?;
    store::save(dir, search)
}

fn reason_to_skip(space: &Space, args: &Selection, within: Duration) -> Option<&'static str> {
    let has = |names: &[String], name: &str| names.iter().any(|it| it == name);
    let is_narrowed = !args.fault.is_empty() && !has(&args.fault, "all")
        || !args.scenario.is_empty()
        || !args.workload.is_empty();
    let is_swept = |name: &String| {
        let fault = nemeses::find(name).map_or(name.as_str(), |it| it.name());
        ["all", "message", "freeze", "kill"].contains(&fault)
    };
    if space.base.cluster.backend != Backend::Local || space.hosts.attacher.is_some() {
        Some("which needs the local backend")
    } else if is_narrowed {
        Some("because `--fault`, `--scenario` or `--workload` narrows the search")
    } else if args.skip_fault.iter().any(is_swept) || has(&args.skip_workload, "conversation") {
        Some("because its workload or one of its faults is skipped")
    } else {
        (within < WITHIN_MIN).then_some("which needs `--within 2m` or more")
    }
}

impl Search {
    fn add_sweep(&mut self, sweep: &Sweep, sweep_dir: &Path, dir: &Path) {
        self.version.clone_from(&sweep.version);
        let name = sweep_dir.file_name().unwrap_or_default().display();
        self.sweep = Some(OpeningSweep {
            dir: format!("sweep-{}/{name}", sweep.system),
            totals: wording::totals(sweep),
            gaps: sweep.gaps(),
        });
        for found in sweep.findings() {
            let run = sweep_dir.join(&found.run.dir);
            let kept = format!("{KEPT}/sweep-{}-{}", found.number, short_id());
            let facts = wording::facts(sweep, &found).into_iter();
            self.findings_opened += 1;
            self.findings.push(Finding {
                number: self.findings_opened,
                anomaly: Anomaly {
                    fingerprint: found.violated.fingerprint.clone(),
                    wording: String::new(),
                },
                sweep_facts: Some(
                    facts
                        .map(|(label, fact)| (label.to_owned(), fact))
                        .collect(),
                ),
                evidence: Evidence {
                    summary: found.violated.summary.clone(),
                    plan: read_result(&run)
                        .ok()
                        .flatten()
                        .map(|it| it.plan)
                        .unwrap_or_default(),
                    run: copy_tree(&run, &dir.join(&kept)).ok().map(|()| kept),
                    ..Evidence::default()
                },
                ..Finding::default()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use records::result::{Exit, Known};

    use super::*;
    use crate::strategies::explore::findings::tests::{add_trial, minimize};
    use crate::strategies::explore::{merge, text};
    use crate::strategies::sweep::record::{Case, CaseRun, Status, Violated};

    #[test]
    fn a_finding_of_the_sweep_stands_alone_and_fails_a_merged_search_until_it_is_known() {
        let results = tempfile::tempdir().unwrap();
        let results = results.path();
        let violated = Violated {
            fingerprint: "gap".to_owned(),
            summary: "A gap".to_owned(),
            documented: None,
        };
        let run = CaseRun {
            dir: "runs/L1".to_owned(),
            is_control: false,
            status: Status::Violated(violated),
        };
        let sweep = Sweep {
            cases: vec![Case {
                runs: vec![run; 3],
                ..Case::default()
            }],
            ..Sweep::default()
        };
        let mut search = Search {
            is_complete: true,
            ..Search::default()
        };
        search.settings.system = "db".to_owned();
        search.add_sweep(&sweep, &results.join("sweep"), results);
        assert_eq!(search.verdict().0, Exit::Violation);
        assert!(search.next_to_minimize(&[], true).is_none());
        add_trial(&mut search, &[], &["gap/"]);
        minimize(&mut search, 2, &[]);
        let dir = store::create(results, &search).unwrap();
        RunLog::write(&dir, &search).unwrap();
        let (dir, mut merged) = merge::merge(&[dir], results, None).ok().unwrap();
        assert_eq!(merged.verdict().1, "2 new findings in the sweep and 1 run.");
        assert!(text::for_terminal(&merged, &dir).contains("A gap\n  found: by the sweep"));
        merged.set_known(vec![Known {
            fingerprint: "gap".to_owned(),
            issue: String::new(),
            owner: String::new(),
            expires: chrono::NaiveDate::MAX,
        }]);
        assert_eq!(merged.verdict().0, Exit::Passed);
    }
}

//! The lines that a search prints while it runs.

use std::path::Path;
use std::time::Duration;

use super::record::{Search, Stage, Trial};
use super::text::describe_rate;
use crate::runner::progress::{display_path, format_minutes, say};
use support::output;

pub(super) fn announce_start(search: &Search, dir: &Path, time_left: Duration) {
    let verb = if search.trials.is_empty() {
        "exploring"
    } else {
        "resuming the search of"
    };
    let system = &search.settings.system;
    let time = format_minutes(time_left.as_millis() as u64);
    say(&format!(
        "{verb} {system} for {time}, results in {}",
        display_path(dir)
    ));
    say(&format!("workloads: {}", search.workloads.join(", ")));
    match search.faults.join(", ") {
        none if none.is_empty() => say("faults: none"),
        faults => say(&format!("faults: {faults}")),
    }
    if !search.scenarios.is_empty() {
        say(&format!("scenarios: {}", search.scenarios.join(", ")));
    }
    for why in &search.left_out {
        say(&format!("left out: {why}"));
    }
}

pub(super) fn announce_run(trial: &Trial) {
    if output::is_verbose() {
        let all = trial.further_workloads.iter().chain(&trial.scenarios);
        let features = Vec::from_iter(all.chain(&trial.features).cloned()).join(", ");
        let outcome = trial.outcome.word();
        say(&format!(
            "run {} ({}; {features}): {outcome}. {}",
            trial.number, trial.workload, trial.sentence
        ));
    }
}

pub(super) fn announce_findings_after(search: &Search, number: u64) {
    for it in search.causes().iter().filter(|it| it.number > number) {
        let known = it.known.as_ref().map_or("", |_| "known ");
        let label = it.set_aside.as_ref().map_or(known, |_| "set aside: ");
        say(&format!(
            "{label}finding {} in run {}: {}: {}",
            it.number, it.origin, it.anomaly.fingerprint, it.evidence.summary
        ));
    }
}

/// Announces that the follow-up of a finding reached a stage, and made it part of `into`.
pub(super) fn announce_follow_up(search: &Search, number: u64, stage: Stage, into: u64) {
    let Some(finding) = search.findings.iter().find(|one| one.number == into) else {
        return;
    };
    let size = &finding.evidence.size;
    let rate = describe_rate(finding.evidence.rate);
    match stage {
        _ if into != number => say(&format!("finding {number} is finding {into}")),
        Stage::Found => {}
        Stage::NotReproduced => say(&format!("finding {number} did not reproduce")),
        Stage::Minimized | Stage::PartlyMinimized => {
            say(&format!("finding {number} minimized to {size}: {rate}"));
        }
    }
}

//! How a published assessment was made, and how its readers can check it.

use report::plural;
use report::published::document::{Block, Fact, line};
use report::published::unpacking_command;

use super::record::Assessment;
use super::risks::Status;
use super::sample::Sample;
use super::wording::{self, fact};
use crate::runner::progress::format_minutes;

pub const METHOD: &str = "Each event ran on a fresh, isolated cluster on one host, while clients wrote to it. \
    The figures come from the clients' history, and a range covers all runs of the event. The figures of a service come \
    from the lines that it printed.";

pub const TERMS: &str = "A server that crashes resets its connections. One that is lost, or freezes, sends nothing, and \
    an isolated one reaches its clients, but no other server. In a lag, replication stops before the leader is lost. \
    A half-broken switch cuts only the link between the leader and one follower. A loss such as \"38 of 640 (1.9 s)\" \
    counts the acknowledged writes that are missing at the end, among all, with the time in which they were acknowledged.";

/// The date, the runs and the host.
pub fn facts(all: &Assessment) -> Vec<Fact> {
    let counts = || {
        let events = all.events[1..].iter();
        let tried = events.filter(|result| {
            !result.runs.is_empty() && all.status_of_copy(result) != Status::NotTried
        });
        tried.map(|result| result.runs.len())
    };
    let [fewest, most] = [counts().min(), counts().max()].map(Option::unwrap_or_default);
    let each = if fewest == most {
        most.to_string()
    } else {
        format!("{fewest} to {most}")
    };
    let runs = all.samples().count();
    let impacts = all.samples().filter_map(|run| run.impact.as_ref());
    let busy = impacts.filter(|impact| impact.busy_host).count();
    let load = if busy == 0 {
        "It was never busy".to_owned()
    } else {
        let runs = plural(busy as u64, "run");
        format!("It was busy in {runs}, which may lengthen outages")
    };
    let date = all.started.format("%Y-%m-%d");
    let host = if all.host.is_empty() {
        "not recorded"
    } else {
        &all.host
    };
    let mut runs_text = format!("{runs} in all; {each} for each event, without changes");
    if !all.left_out_runs.is_empty() {
        let stored = runs.saturating_sub(all.left_out_runs.len());
        runs_text += &format!(". The archive has {stored} of them");
    }
    vec![
        fact("tested", wording::subject(all)),
        fact(
            "date",
            format!("{date}, in {}", format_minutes(all.spent_ms)),
        ),
        fact("runs", runs_text),
        fact("host", format!("{host}. {load}")),
    ]
}

/// The run that readers are told to repeat. A service has none, because its program is not in the report.
pub fn run_to_repeat(all: &Assessment) -> Option<&Sample> {
    if all.application.is_some() {
        return None;
    }
    let events = all.events.iter();
    let risky = events.filter(|result| !all.risks(result).is_empty());
    risky
        .chain(all.events.iter().rev())
        .find_map(|result| wording::evidence(all, result))
}

/// The commands for a reader in the report's directory. `dir` leads from there to an assessment.
pub fn commands(all: &Assessment, dir: &str) -> Vec<Block> {
    let introduction = if all.left_out_runs.is_empty() {
        "In the directory of this page, this measures every figure again from the stored histories:"
    } else {
        "In the directory of this page, this measures the stored runs again. It exits with 3, because the archive lacks the others. It has a run for each risk:"
    };
    let mut blocks = vec![
        Block::Text(line(introduction)),
        Block::Code("schism verify .".to_owned()),
    ];
    if let Some(run) = run_to_repeat(all) {
        let run = &run.dir;
        blocks.extend([
            Block::Text(line(
                "This runs one event again, on your host and with your version of the server:",
            )),
            Block::Code(format!(
                "{} && schism run unpacked/{run}/plan.toml",
                unpacking_command(dir)
            )),
        ]);
    }
    blocks
}

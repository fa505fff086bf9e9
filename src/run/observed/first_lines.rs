//! Waits until a program whose log patterns match has begun to work, or explains why it has not.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use cluster::Cluster;
use systems::hooks::EventSource;
use tokio::time::{Instant, sleep};

use super::log::{ObservedLog, POLL};
use super::matched::{Meaning, work_interval_ns};
use crate::base::sharing::logs::LOG_HEADING;
use crate::definitions::suite::Cell;
use crate::run::deploy;
use crate::run::exits::Exits;

const READ_LINES: usize = 500;
const OUTPUT_LINES: usize = 20;
const NO_OUTPUT: &str = "No copy has written to its standard output or error. If it has a buffer, flush each line. \
    If it logs to a file, give each copy its own, and print that with `tail -F`";
/// A program may claim the lead only after its first work, but not much later.
const CLAIM_WITHIN: Duration = Duration::from_secs(5);
const ADDRESS_HINT: &str = "It can reach only the servers of the test, and write only in its own directory and /tmp: \
    see `schism docs applications` for the variables that have their addresses";

/// Returns when the program has worked often enough to show its rhythm.
pub(super) async fn wait_for_rhythm(
    cell: &Cell,
    source: &EventSource,
    cluster: &Cluster,
    exits: &Exits,
    log: &ObservedLog,
) -> anyhow::Result<()> {
    let nodes = cell.nodes_for_placement(&source.on);
    let within = Duration::from_nanos(cell.times.start_within);
    let limit = params::format_ns(cell.times.start_within);
    let mut last_work = (None, Instant::now());
    let mut rhythm_since = None;
    let problem = loop {
        log.ensure_no_error()?;
        deploy::ensure_no_exits(cluster, exits).await?;
        let (has_rhythm, has_claim) = {
            let lines = &log.state().lines;
            let has_claim = lines.iter().any(|line| line.meaning == Meaning::Leads);
            (work_interval_ns(lines).is_some(), has_claim)
        };
        if log.last_protected_work_ns() != last_work.0 {
            last_work = (log.last_protected_work_ns(), Instant::now());
        }
        if has_rhythm && (has_claim || source.leads.is_none()) {
            return Ok(());
        } else if has_rhythm {
            if rhythm_since.get_or_insert_with(Instant::now).elapsed() > CLAIM_WITHIN {
                break "lines match `works`, but none matches `leads`: correct that pattern, or remove it".to_owned();
            }
        } else if last_work.0.is_none()
            && nodes.iter().all(|node| exits.supervisor().is_looping(node))
        {
            break format!(
                "the program keeps exiting before any line matches `works`. {ADDRESS_HINT}"
            );
        } else if last_work.1.elapsed() > within {
            break match last_work.0 {
                Some(_) => format!(
                    "the program has stopped working: a line must match `works` at least every {limit}"
                ),
                None => format!(
                    "no line matched `works` within {limit}: compare that pattern with the output below, or give the program work. {ADDRESS_HINT}"
                ),
            };
        }
        sleep(POLL).await;
    };
    let file = source.follow.as_deref().unwrap_or_default();
    let mut outputs = String::new();
    for node in nodes.iter().filter_map(|name| cluster.node(name)) {
        let tail = distinct_lines(&node.tail(file, READ_LINES).await.unwrap_or_default());
        if !outputs.contains(&tail) {
            outputs += &format!("\n{}, {LOG_HEADING}\n{tail}", node.name());
        }
    }
    if outputs.is_empty() {
        outputs = format!("\n{NO_OUTPUT}");
    }
    bail!("{problem}{outputs}")
}

/// The last lines, of which only one stands for those that differ in nothing but their numbers.
fn distinct_lines(text: &str) -> String {
    let mut shapes = BTreeSet::new();
    let is_new =
        |line: &&str| !line.trim().is_empty() && shapes.insert(line.replace(char::is_numeric, ""));
    let mut lines = Vec::from_iter(text.lines().rev().filter(is_new).take(OUTPUT_LINES));
    lines.reverse();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_do_not_crowd_out_a_rare_one() {
        let work = String::from_iter((1..=100).map(|number| format!("job {number}\n")));
        assert_eq!(
            distinct_lines(&format!("elected\n{work}")),
            "elected\njob 100"
        );
    }
}

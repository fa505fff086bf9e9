//! Waits until a program whose log patterns match has begun to work, or explains why it has not.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use cluster::{Cluster, Node};
use systems::hooks::EventSource;
use tokio::time::{Instant, sleep};

use super::log::{ObservedLog, POLL};
use super::matched::{Meaning, work_interval_ns};
use crate::run::context::RunContext;
use crate::run::deploy;
use crate::run::events::CellEvent;
use crate::run::exits::Exits;
use support::sharing::logs::LOG_HEADING;

const READ_LINES: usize = 500;
const OUTPUT_LINES: usize = 20;
const NO_OUTPUT: &str = "No copy has written to its standard output or error. If it has a buffer, flush each line. \
    If it logs to a file, give each copy its own, and print that with `tail -F`";
/// A program may claim the lead only after its first work, but not much later.
const CLAIM_WITHIN: Duration = Duration::from_secs(5);
/// A wrong pattern looks like a slow schedule, so the user sees the output long before the wait ends.
const EXPLAIN_AFTER: Duration = Duration::from_secs(25);
/// A copy stays up if it has run this much longer than before its last exit.
const STAYS_UP: Duration = Duration::from_secs(3);
/// It keeps exiting if it has not after this many restarts, and this time.
const RESTARTS_MAX: usize = 2;
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);
const EXIT_HINT: &str = "Run the program in the foreground, and put one that exits after each job in a loop. \
    If the copies race in a migration, move that to --setup";
const NO_EFFECTS_HINT: &str = "give the program work with --load. If no store sees its work, give --works a pattern for \
    the line that it prints after each unit";
const ADDRESS_HINT: &str = "It can reach only the servers of the test, and write only in its own directory and /tmp: \
    see `schism docs services` for the variables that have their addresses";

/// Returns when the program has worked often enough to show its rhythm, and all its copies stay up.
pub(super) async fn wait_for_rhythm(
    run: &RunContext,
    source: &EventSource,
    cluster: &Cluster,
    exits: &Exits,
    log: &ObservedLog,
) -> anyhow::Result<()> {
    let cell = &run.cell;
    let names = cell.nodes_for_placement(&source.on);
    let known_ns = cell.system.work_interval_ns(&cell.system_params);
    log.state().work_interval_ns = known_ns.map(u64::cast_signed);
    let start = Start {
        run,
        source,
        nodes: names.iter().filter_map(|name| cluster.node(name)).collect(),
        cluster,
        exits,
        log,
    };
    if let Some(problem) = start.await_work().await? {
        bail!("{problem}{}", start.outputs(&start.nodes).await);
    }
    if let Some(node) = start.find_exiting_copy().await {
        let name = node.name();
        bail!(
            "{name} keeps exiting, although no fault has begun. {EXIT_HINT}{}",
            start.outputs(&[node]).await
        );
    }
    Ok(())
}

struct Start<'a> {
    run: &'a RunContext,
    source: &'a EventSource,
    nodes: Vec<&'a Node>,
    cluster: &'a Cluster,
    exits: &'a Exits,
    log: &'a ObservedLog,
}

impl<'a> Start<'a> {
    /// Returns the problem, unless the program works.
    async fn await_work(&self) -> anyhow::Result<Option<String>> {
        let (cell, log) = (&self.run.cell, self.log);
        let within = Duration::from_nanos(cell.times.start_within);
        let limit = params::format_ns(cell.times.start_within);
        let mut last_work = (None, Instant::now());
        let mut rhythm_since = None;
        let mut is_explained = log.work_interval() > Duration::ZERO || within <= 3 * EXPLAIN_AFTER;
        loop {
            log.ensure_no_error()?;
            deploy::ensure_no_exits(self.cluster, self.exits).await?;
            if log.last_protected_work_ns() != last_work.0 {
                last_work = (log.last_protected_work_ns(), Instant::now());
            }
            let has_pattern = self.source.works.is_some();
            let has_rhythm = work_interval_ns(&log.state().lines).is_some();
            let has_claim = (log.state().lines.iter()).any(|line| line.meaning == Meaning::Leads);
            let is_looping = |node: &&Node| self.exits.supervisor().is_looping(node.name());
            if has_rhythm || log.is_slow() && last_work.0.is_some() {
                if has_claim || self.source.leads.is_none() {
                    return Ok(None);
                } else if rhythm_since.get_or_insert_with(Instant::now).elapsed() > CLAIM_WITHIN {
                    return Ok(Some("the program works, but no line matches `leads`: correct that pattern, or remove it".to_owned()));
                }
            } else if last_work.0.is_none() && self.nodes.iter().all(is_looping) {
                let work = if has_pattern {
                    "any line matches `works`"
                } else {
                    "it works"
                };
                return Ok(Some(format!(
                    "the program keeps exiting before {work}. {ADDRESS_HINT}"
                )));
            } else if last_work.1.elapsed() > within && !has_pattern {
                return Ok(Some(format!(
                    "no store has kept accepting work for {limit}: {NO_EFFECTS_HINT}. {ADDRESS_HINT}"
                )));
            } else if last_work.1.elapsed() > within {
                return Ok(Some(match last_work.0 {
                    Some(_) => format!(
                        "the program has stopped working: a line must match `works` at least every {limit}"
                    ),
                    None => format!(
                        "no line matched `works` within {limit}: compare that pattern with the output below, or give the program work. {ADDRESS_HINT}"
                    ),
                }));
            } else if !is_explained
                && last_work.0.is_none()
                && last_work.1.elapsed() > EXPLAIN_AFTER
            {
                is_explained = true;
                let mut text = if has_pattern {
                    format!(
                        "no line has matched `works` yet. A slow schedule gets {limit}; if that pattern or the program is wrong, press Ctrl-C."
                    )
                } else {
                    format!(
                        "no store has accepted regular work yet. A slow schedule gets {limit}. Otherwise press Ctrl-C, and {NO_EFFECTS_HINT}."
                    )
                };
                text += &self.outputs(&self.nodes).await;
                let text = cell.system.secrets().hide(text);
                self.run.events.emit(CellEvent::Warning(text));
            }
            sleep(POLL).await;
        }
    }

    /// Waits until each copy that has exited stays up. A copy may lose a race at its start, such as
    /// that of a migration, and work at its next attempt.
    async fn find_exiting_copy(&self) -> Option<&'a Node> {
        let service = self.source.follow.as_deref()?.strip_suffix(".log")?;
        let system = &self.run.cell.system;
        let uptime = |node: &Node| self.exits.supervisor().uptime(node.name(), service);
        let began = Instant::now();
        for &node in &self.nodes {
            // A definition that lists its exits expects them.
            let mut services = system.services_on(node.name());
            if !services.any(|(name, own)| name == service && own.may_always_exit()) {
                continue;
            }
            let starts_max = uptime(node).starts + RESTARTS_MAX;
            loop {
                let now = uptime(node);
                if now
                    .before_exit
                    .is_none_or(|last| now.current > last + STAYS_UP)
                {
                    break;
                } else if now.starts > starts_max && began.elapsed() > RESTARTS_WITHIN {
                    return Some(node);
                }
                sleep(POLL).await;
            }
        }
        None
    }

    /// The end of the output of each of these copies, unless another has the same.
    async fn outputs(&self, nodes: &[&Node]) -> String {
        let file = self.source.follow.as_deref().unwrap_or_default();
        let mut outputs = String::new();
        for node in nodes {
            let tail = node.tail(file, READ_LINES).await.unwrap_or_default();
            let tail = distinct_lines(&deploy::quotable(&tail));
            if !outputs.contains(&tail) {
                outputs += &format!("\n{}, {LOG_HEADING}\n{tail}", node.name());
            }
        }
        if outputs.is_empty() {
            outputs = format!("\n{NO_OUTPUT}");
        }
        outputs
    }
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

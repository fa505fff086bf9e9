//! The team's own commands in a run: the load that asks for units, and the check of its invariant.

use std::time::Duration;

use checkers::effects::PRIVATE_TEXT;
use cluster::{Cluster, Exit};
use history::Kind;
use serde_json::json;
use systems::secrets::excerpt;
use tokio::time::{Instant, sleep};

use super::load::TEXT_CHARS;
use super::profile::Profile;
use crate::definitions::application::LOAD_ENDED;
use crate::definitions::suite::Cell;
use crate::run::deploy::{NodeDefinition, find_node, quotable, shell_command};
use crate::run::observed::followed::FollowedFile;
use crate::run::observed::line::{Function, Operation};
use crate::run::observed::log::{ObservedLog, POLL};
use support::error::error_text;

/// A job may wait for a lock or a retry of its framework for this long after the repair.
const DONE_WITHIN: Duration = Duration::from_secs(120);
const CHECK_WITHIN: Duration = Duration::from_secs(120);

/// Notes the units that the load on this node prints, until the run ends.
pub(in crate::run::observed) async fn follow_load(
    mut file: FollowedFile,
    node: String,
    log: ObservedLog,
) {
    log.state().load.node.clone_from(&node);
    let read = async {
        while let Some(lines) = file.next().await? {
            let lines = quotable(&String::from_utf8_lossy(&lines));
            for unit in lines.lines().map(str::trim).filter(|line| !line.is_empty()) {
                anyhow::ensure!(
                    unit != LOAD_ENDED,
                    "--load has ended, so the service has no more work: keep it running, also after an error. Its errors are in nodes/{node}/load-errors.log"
                );
                let now_ns = log.now_ns();
                log.state()
                    .load
                    .units
                    .entry(unit.to_owned())
                    .or_insert(now_ns);
            }
        }
        anyhow::Ok(())
    };
    if let Err(error) = read.await {
        log.record_error(error_text(error));
    }
}

/// Waits until the units that the load has asked for so far are done, or overdue.
pub(in crate::run::observed) async fn await_load(cell: &Cell, log: &ObservedLog) {
    let now_ns = log.now_ns();
    log.state().load.due_until_ns = Some(now_ns);
    let is_all_done = || {
        let state = log.state();
        if state.load.units.is_empty() {
            return true;
        }
        let learned = || Profile::new(&state.ledger, &[]).main_work();
        // The first work that a run has seen need not be that by which it is judged.
        let work = (cell.system.work_label(&cell.system_params))
            .or_else(learned)
            .or(state.work_label.clone())
            .unwrap_or_default();
        let done = state.load.done(&state.ledger, &work, &state.lines);
        let due = state.load.asked_until(Some(now_ns), &done);
        let missing = due.iter().filter(|it| !done.contains_key(it.0)).count();
        // The service has worked for a while, so a load of which nothing is done names other units.
        missing == 0 || missing == due.len()
    };
    let deadline = Instant::now() + DONE_WITHIN + log.work_interval();
    while !is_all_done() && Instant::now() < deadline && log.ensure_no_error().is_ok() {
        sleep(10 * POLL).await;
    }
}

/// Runs the `check` of `[events]`. It fails if it prints anything, or exits with 1.
pub(in crate::run::observed) async fn run_check(
    cell: &Cell,
    cluster: &Cluster,
    log: &ObservedLog,
) -> anyhow::Result<()> {
    let source = cell.system.events();
    let Some((source, hook)) = source.and_then(|it| Some((it, it.check.as_ref()?))) else {
        return Ok(());
    };
    let node = find_node(cluster, &cell.nodes_for_placement(&source.on)[0])?;
    let script = NodeDefinition::at_run_start(cell, cluster, node)?.render_hook(hook, None)?;
    let secrets = cell.system.secrets();
    let begin_ns = log.now_ns();
    let output = node
        .run(shell_command(&script, secrets, CHECK_WITHIN))
        .await?;
    let (kind, text) = match (&output.exit, output.stdout.trim()) {
        (Exit::Code(0), "") => (Kind::Ok, ""),
        (Exit::Code(0 | 1), printed) if !printed.is_empty() || output.stderr.trim().is_empty() => {
            (Kind::Fail, printed)
        }
        // An error message alone says that it could not ask.
        _ => (Kind::Info, output.stderr.trim()),
    };
    let mut operation = Operation::new(Function::Check, node.name(), kind, begin_ns..log.now_ns());
    operation.value = json!({ PRIVATE_TEXT: excerpt(&secrets.hide(quotable(text)), TEXT_CHARS) });
    operation.error = (kind != Kind::Ok).then(|| "failed".to_owned());
    log.state().load.check = Some(operation);
    Ok(())
}

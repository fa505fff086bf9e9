//! The stage that records what the suspect processes of a run that did not pass are doing.
//!
//! It follows the check, so an exit or a log line that a dump causes is not in the history. Its
//! failures are stored with its output, and are never those of the run.

use std::collections::BTreeSet;

use std::time::Duration;

use checkers::Law;
use cluster::{Cluster, Node, RefusalKind, ShellCommand};
use futures_util::future::join_all;
use history::History;
use records::result::{Outcome, Property};
use report::diagnostics::{self, Content};
use systems::hooks::Hook;
use tokio::time::timeout;

use super::conclude::CheckedHistory;
use super::context::RunContext;
use super::deploy::{self, NodeDefinition};
use super::journal::Journal;
use crate::definitions::services::CLIENT_SERVICE;
use crate::run::events::CellEvent;
use support::error::error_text;

const HOOK_WITHIN: Duration = Duration::from_secs(10);
/// The time limit of the stage, for a node that does not respond.
const STAGE_WITHIN: Duration = Duration::from_secs(25);
/// The hook writes to this file on its node, so that its output survives a timeout.
const HOOK_OUTPUT: &str = ".schism-diagnose";

/// Diagnoses the run, unless it passed or its outcome is expected or known.
pub(super) async fn diagnose(
    run: &RunContext,
    cluster: &Cluster,
    checked: &CheckedHistory,
    journal: &mut Journal,
) {
    let judgement = checked.judge(run, journal);
    if matches!(judgement.outcome, Outcome::Passed | Outcome::KnownViolation)
        || judgement.outcome.against(judgement.as_expected) == Outcome::Passed
    {
        return;
    }
    // A stack dump would disturb the other runs.
    if run.shares_servers {
        for node in run.layout.server_nodes(cluster) {
            store_hook_output(run, cluster, node).await;
        }
        return;
    }
    journal.announce_stage("diagnose");
    let history = checked.history.as_deref();
    let suspects = history.and_then(|history| suspect_nodes(history, &judgement.properties));
    let (clients, servers): (Vec<&Node>, Vec<&Node>) = (cluster.nodes().iter())
        .filter(|node| suspects.as_ref().is_none_or(|it| it.contains(node.name())))
        .partition(|node| run.layout.clients.iter().any(|name| name == node.name()));
    // A dump ends a Go server, which would fail the hooks and unblock the clients.
    let collect = async {
        join_all(
            servers
                .iter()
                .map(|node| store_hook_output(run, cluster, node)),
        )
        .await;
        join_all(
            clients
                .iter()
                .map(|node| store_dumps(run, node, CLIENT_SERVICE)),
        )
        .await;
        let dumps = servers.iter().flat_map(|&node| {
            let services = run
                .cell
                .system_on_node(node.name())
                .services_on(node.name());
            services.map(move |(service, _)| store_dumps(run, node, service))
        });
        join_all(Vec::from_iter(dumps)).await;
    };
    tokio::select! {
        collected = timeout(STAGE_WITHIN, collect) => {
            let note = |_| format!("collecting diagnostics timed out after {STAGE_WITHIN:?}");
            journal.notes.extend(collected.err().map(note));
        }
        () = run.until_cancelled() => {}
    }
    journal.record_success("diagnose");
    if run.dir.join(diagnostics::DIRECTORY).is_dir() {
        let dir = run.dir_in_results().join(diagnostics::DIRECTORY);
        run.events.emit(CellEvent::Diagnosed(dir));
    }
}

/// The servers and clients in the counterexamples; `None` if every node is a suspect.
fn suspect_nodes<'h>(history: &'h History, properties: &[Property]) -> Option<BTreeSet<&'h str>> {
    let mut nodes = BTreeSet::new();
    for property in properties.iter().filter(|property| property.is_red()) {
        // A violation that later events could undo may be a hang, and any process may cause one.
        if !checkers::find(&property.name)?
            .laws()
            .contains(&Law::Lasting)
        {
            return None;
        }
        for row in &property.checked.counterexample.as_ref()?.rows {
            let event = history.event(row.event);
            let client = checkers::node_of_process(history, event.process());
            nodes.extend(event.node());
            nodes.extend(client.map(|(node, _)| node));
        }
    }
    (!nodes.is_empty()).then_some(nodes)
}

async fn store_dumps(run: &RunContext, node: &Node, service: &str) {
    let dumps = match node.dump(service, &deploy::log_file(service)).await {
        Ok(dumps) => dumps,
        Err(error) if error.refusal().map(|it| it.kind) == Some(RefusalKind::NoSuchService) => {
            return;
        }
        Err(error) => {
            let text = format!("Not collected: {error}\n");
            return store(run, node, service, Content::Threads, &text);
        }
    };
    for mut dump in dumps {
        let process = format!("{service}-{}-{}", dump.command, dump.pid);
        match dump.stacks {
            Ok(stacks) => store(run, node, &process, Content::Stacks, &stacks),
            Err(why) => dump
                .threads
                .insert_str(0, &format!("No stack dump: {why}.\n\n")),
        }
        store(run, node, &process, Content::Threads, &dump.threads);
    }
}

async fn store_hook_output(run: &RunContext, cluster: &Cluster, node: &Node) {
    // Like the other scripts of a definition, the hook is written for nodes that schism set up.
    if let Some(hook) = run.cell.system_on_node(node.name()).diagnose()
        && !run.cell.is_attached(node.name())
    {
        let output = run_hook(run, cluster, node, hook).await;
        let output =
            output.unwrap_or_else(|error| format!("Not collected: {}\n", error_text(error)));
        if !output.is_empty() {
            store(run, node, "diagnose", Content::HookOutput, &output);
        }
    }
}

async fn run_hook(
    run: &RunContext,
    cluster: &Cluster,
    node: &Node,
    hook: &Hook,
) -> anyhow::Result<String> {
    let definition = NodeDefinition::at_run_start(&run.cell, cluster, node)?;
    let script = definition.render_hook(hook, None)?;
    let mut env = definition.system.secrets().env().to_vec();
    let mut file = HOOK_OUTPUT.to_owned();
    if run.cell.is_scripted() {
        let key = run.cell.workload_params.text("key");
        env.push(("LOCK_KEY".to_owned(), key.to_owned()));
        // The cases of a sweep share their servers.
        file.extend(key.chars().filter(char::is_ascii_alphanumeric));
    }
    let command = ShellCommand {
        script: format!("exec >{file} 2>&1\n{script}"),
        env,
        timeout: HOOK_WITHIN,
    };
    let failure = match node.run(command).await {
        Ok(output) if output.succeeded() => String::new(),
        Ok(output) => format!("The hook {output}.\n"),
        Err(error) if error.refusal().map(|it| it.kind) == Some(RefusalKind::Timeout) => {
            format!("The hook timed out after {HOOK_WITHIN:?}.\n")
        }
        Err(error) => return Err(error.into()),
    };
    let mut output = node.fetch_from(&file, 0).await?;
    if !node
        .fetch_from(&file, output.len() as u64)
        .await?
        .is_empty()
    {
        // Part of a secret would not be masked.
        output.truncate(output.iter().rposition(|&byte| byte == b'\n').unwrap_or(0));
    }
    Ok(failure + &String::from_utf8_lossy(&output))
}

fn store(run: &RunContext, node: &Node, source: &str, content: Content, text: &str) {
    // A program chooses its own name, and the redaction of the run covers only file contents.
    let source = run
        .cell
        .system_on_node(node.name())
        .secrets()
        .hide(source.to_owned());
    if let Err(error) = diagnostics::write(&run.dir, node.name(), &source, content, text) {
        run.events.emit(CellEvent::Warning(format!(
            "cannot store diagnostics: {error}"
        )));
    }
}

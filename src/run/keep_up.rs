//! The run behind `schism up`: the usual startup and teardown, with `schism exec` in place of a
//! workload.

use cluster::NodeEventKind;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use report::terminal;

use super::context::{RunContext, RunSpec};
use super::exits::describe_exit;
use super::identify::SystemFacts;
use super::journal::{Abort, Journal, abort_in_stage};
use super::testbed::Testbed;
use super::{secrets, system};
use crate::output;
use crate::up::{Listener, session};

/// Keeps the cluster of a cell running until it is cancelled, and returns the errors of its stages.
pub async fn keep_up(spec: RunSpec, listener: Listener) -> Vec<String> {
    let mut run = RunContext::new(spec);
    let mut journal = Journal::new(&run);
    match Testbed::create(&run, &mut journal).await {
        Ok(mut testbed) => {
            let served = serve_commands(&mut run, &mut testbed, &listener, &mut journal).await;
            testbed.destroy(&run, &mut journal, served.err()).await;
        }
        Err(abort) => journal.record_abort(abort),
    }
    secrets::redact(&run, &mut journal, &mut [], None);
    journal
        .stages
        .into_iter()
        .filter_map(|stage| stage.error)
        .collect()
}

/// Starts the system, and serves `schism exec` until the run is cancelled.
async fn serve_commands(
    run: &mut RunContext,
    testbed: &mut Testbed,
    listener: &Listener,
    journal: &mut Journal,
) -> Result<(), Abort> {
    // Keeps the observers running.
    let _system = system::start(run, testbed, journal).await?;
    let cluster = &testbed.cluster;
    let mut events = cluster.events();
    let mut sessions = FuturesUnordered::new();
    print_nodes(run, &testbed.facts);
    loop {
        tokio::select! {
            biased;
            () = run.until_cancelled() => return Ok(()),
            Some(event) = events.next() => report_node_event(&event.node, event.kind)?,
            stream = listener.accept() => {
                let stream = stream.map_err(abort_in_stage("cluster"))?;
                sessions.push(session::serve(stream, cluster, run.cell.system.secrets()));
            }
            Some(()) = sessions.next() => {}
        }
    }
}

fn print_nodes(run: &RunContext, facts: &SystemFacts) {
    let rows = facts.nodes.iter().map(|node| {
        let address = match run.cell.system.port_of(&node.name) {
            port @ 1.. if run.layout.servers.contains(&node.name) => {
                format!("{}:{port}", node.addr)
            }
            _ => node.addr.clone(),
        };
        vec![node.name.clone(), node.role.clone(), address]
    });
    output::print(terminal::table(
        &["node", "role", "address"],
        rows,
        terminal::width(),
    ));
    output::line(format_args!(
        "{} is ready (version {}). Use `schism exec n1 -- COMMAND`; Ctrl-C stops the cluster.",
        run.cell.system.name(),
        facts.version
    ));
}

fn report_node_event(node: &str, event: NodeEventKind) -> Result<(), Abort> {
    match event {
        NodeEventKind::AgentLost { .. } => {
            return Err(Abort::Failed(
                "cluster",
                format!("lost the connection to {node}"),
            ));
        }
        NodeEventKind::ServiceExit { service, exit, .. }
            if !service.starts_with(session::SERVICE_PREFIX)
                && !super::deploy::HELPERS.contains(&service.as_str()) =>
        {
            output::eprintln(format_args!(
                "{node}: {service} exited ({})",
                describe_exit(&exit)
            ));
        }
        _ => {}
    }
    Ok(())
}

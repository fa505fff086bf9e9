//! The run behind `schism up`: the usual startup and teardown, with `schism exec` in place of a
//! workload.

use cluster::{Cluster, NodeEventKind};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use report::terminal;

use super::exits::describe_exit;
use super::{FailedStageError, Run, RunSpec, cancelled};
use crate::output;
use crate::up::{Listener, session};

/// Keeps the cluster of a cell running until it is cancelled, and returns the errors of its stages.
pub async fn keep_up(spec: RunSpec<'_>, listener: Listener) -> Vec<String> {
    let mut run = Run::new(spec);
    run.listener = Some(listener);
    run.live().await;
    run.hide_secrets(None);
    run.stages
        .into_iter()
        .filter_map(|stage| stage.error)
        .collect()
}

impl Run {
    pub(super) async fn serve_commands(
        &self,
        cluster: &Cluster,
        listener: &Listener,
    ) -> Result<(), FailedStageError> {
        let (mut events, mut cancel) = (cluster.events(), self.cancel.clone());
        let mut sessions = FuturesUnordered::new();
        self.announce();
        loop {
            tokio::select! {
                biased;
                () = cancelled(&mut cancel) => return Ok(()),
                Some(event) = events.next() => report_event(&event.node, event.kind)?,
                stream = listener.accept() => {
                    let stream = stream.map_err(|error| ("cluster", error.to_string()))?;
                    sessions.push(session::serve(stream, cluster, self.cell.system.secrets()));
                }
                Some(()) = sessions.next() => {}
            }
        }
    }

    fn announce(&self) {
        let rows = self.nodes.iter().map(|node| {
            let address = match self.cell.system.port_of(&node.name) {
                port @ 1.. if self.layout.servers.contains(&node.name) => {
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
            self.cell.system.name(),
            self.version
        ));
    }
}

fn report_event(node: &str, event: NodeEventKind) -> Result<(), FailedStageError> {
    match event {
        NodeEventKind::AgentLost { .. } => {
            return Err(("cluster", format!("lost the connection to {node}")));
        }
        NodeEventKind::ServiceExit { service, exit, .. }
            if !service.starts_with(session::SERVICE_PREFIX)
                && !super::deploy::HELPERS.contains(&service.as_str()) =>
        {
            output::remark(format_args!(
                "{node}: {service} exited ({})",
                describe_exit(&exit)
            ));
        }
        _ => {}
    }
    Ok(())
}

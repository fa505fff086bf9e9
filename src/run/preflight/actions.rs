//! Finds out whether nodes support the actions of a suite, by preparing them on a temporary cluster.

use cluster::actions::{Action, ActionCall, Stage};
use cluster::{Backend, Node, NodeNeeds};

use crate::definitions::suite::{Suite, Warning};
use crate::run::deploy::cluster_spec;
use support::output;

/// One message for each fault of each cell that its backend cannot inject.
pub async fn unsupported_actions(suite: &Suite) -> Vec<Warning> {
    let mut refusals = Vec::new();
    let mut tried: Vec<(&Backend, Action, Option<String>)> = Vec::new();
    for cell in &suite.cells {
        let result = |tried: &[(&Backend, Action, Option<String>)], action: &Action| {
            let found = tried
                .iter()
                .find(|(backend, other, _)| **backend == cell.cluster.backend && other == action);
            found.map(|(.., why)| why.clone())
        };
        let actions = cell.needed_actions().into_iter().map(|(_, action)| action);
        let new: Vec<Action> = actions
            .filter(|action| result(&tried, action).is_none())
            .collect();
        let reasons = probe_actions(&cell.cluster.backend, &new).await;
        for (action, why) in new.into_iter().zip(reasons) {
            tried.push((&cell.cluster.backend, action, why));
        }
        for (fault, action) in cell.needed_actions() {
            if let Some(Some(why)) = result(&tried, &action) {
                refusals.push(Warning::new(
                    Some(&cell.id),
                    format!("cannot inject `{fault}` here: {why}"),
                ));
            }
        }
    }
    refusals.dedup();
    refusals
}

/// For each action, why the nodes of a backend refuse it. The list is empty if no cluster can be
/// created, which a run reports as a harness failure.
pub async fn probe_actions(backend: &Backend, actions: &[Action]) -> Vec<Option<String>> {
    let Some(Ok(dir)) = (!actions.is_empty()).then(tempfile::tempdir) else {
        return Vec::new();
    };
    let count = match backend {
        Backend::Machines(hosts) => hosts.len(),
        _ => 1,
    };
    let nodes = (1..=count).map(|number| format!("n{number}")).collect();
    let spec = cluster_spec(nodes, dir.path().to_owned(), backend);
    let needs = NodeNeeds {
        actions: actions.to_vec(),
        ..NodeNeeds::unconfined()
    };
    let Ok(cluster) = cluster::create(&spec, &needs).await else {
        return Vec::new();
    };
    let mut reasons = Vec::new();
    for action in actions {
        let nodes = cluster
            .nodes()
            .iter()
            .map(|node| prepare_node(node, action, Some("data")));
        let prepared = futures_util::future::try_join_all(nodes).await;
        reasons.push(prepared.err().map(|error| error.to_string()));
    }
    if let Err(error) = cluster.destroy().await {
        output::warning(format_args!(
            "cannot destroy the cluster that probed the faults: {error}"
        ));
    }
    reasons
}

/// Sets a node up for an action, before its services start.
pub async fn prepare_node(
    node: &Node,
    action: &Action,
    data_dir: Option<&str>,
) -> Result<(), cluster::Error> {
    let mut call = action_call(action, Stage::Prepare);
    call.data_dir = data_dir.map(str::to_owned);
    node.act(&call).await.map(drop)
}

/// A call that belongs to no fault.
pub fn action_call(action: &Action, stage: Stage) -> ActionCall {
    ActionCall {
        fault: 0,
        stage,
        action: action.clone(),
        services: Vec::new(),
        data_dir: None,
    }
}

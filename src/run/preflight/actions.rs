//! Finds out whether nodes support the actions of a suite, by preparing them on a trial cluster.

use cluster::actions::{Action, ActionCall, Stage};
use cluster::{Backend, ClusterSpec, Node};

use crate::base::output;
use crate::definitions::suite::Suite;

/// One message for each fault of each cell that its backend cannot inject.
pub async fn unsupported_actions(suite: &Suite) -> Vec<String> {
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
        tried.extend(
            new.into_iter()
                .zip(reasons)
                .map(|(action, why)| (&cell.cluster.backend, action, why)),
        );
        refusals.extend(
            cell.needed_actions()
                .into_iter()
                .filter_map(|(fault, action)| {
                    let why = result(&tried, &action)??;
                    Some(format!("{}: cannot inject `{fault}` here: {why}", cell.id))
                }),
        );
    }
    refusals.dedup();
    refusals
}

/// For each action, why the nodes of a backend refuse it. The list is empty if no cluster can be
/// created, which a run reports as a harness failure.
pub async fn probe_actions(backend: &Backend, actions: &[Action]) -> Vec<Option<String>> {
    let (false, Ok(dir)) = (actions.is_empty(), tempfile::tempdir()) else {
        return Vec::new();
    };
    let count = match backend {
        Backend::Machines(hosts) => hosts.len(),
        _ => 1,
    };
    let spec = ClusterSpec {
        nodes: (1..=count).map(|number| format!("n{number}")).collect(),
        seed: 0,
        dir: dir.path().to_owned(),
        exe: None,
        backend: backend.clone(),
        shared: Vec::new(),
    };
    let Ok(cluster) = cluster::create_for(&spec, actions).await else {
        return Vec::new();
    };
    let mut reasons = Vec::new();
    for action in actions {
        let nodes = cluster
            .nodes()
            .iter()
            .map(|node| prepare_node(node, action, Some("data")));
        reasons.push(
            futures_util::future::try_join_all(nodes)
                .await
                .err()
                .map(|error| error.to_string()),
        );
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
    let call = ActionCall {
        fault: 0,
        stage: Stage::Prepare,
        action: action.clone(),
        services: Vec::new(),
        data_dir: data_dir.map(str::to_owned),
    };
    node.act(&call).await.map(drop)
}

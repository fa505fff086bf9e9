//! Checks the functions that triggers name, and profiles Go programs for a search.

use cluster::Cluster;
use cluster::actions::{Action, Stage};
use history::Event;
use nemeses::TriggerEvent;
use serde_json::Value;

use super::context::RunContext;
use super::deploy;
use super::journal::Abort;
use super::observations::observer_event;
use super::preflight::actions::action_call;
use crate::definitions::suite::Profiling;

/// The observer event with the number of calls of each function, for each node that runs a Go program.
pub const PROFILE: &str = "profile";

/// Runs a stage on the programs of the wanted nodes, and returns the facts from each.
async fn ask(
    run: &RunContext,
    cluster: &Cluster,
    action: Action,
    stage: Stage,
    is_wanted: impl Fn(&String) -> bool,
) -> Vec<(String, Result<Value, cluster::Error>)> {
    let programs = deploy::programs_by_node(&run.cell, &run.layout)
        .into_iter()
        .filter(|it| is_wanted(&it.0));
    let requests = programs.filter_map(|(name, services)| {
        let node = cluster.node(&name)?;
        let mut call = action_call(&action, stage);
        call.services = services;
        Some(async move { (name, node.act(&call).await.map(|it| it.facts)) })
    });
    futures_util::future::join_all(Vec::from_iter(requests)).await
}

/// Refuses a function that no program has, and starts the profile. Only a running system shows which
/// programs its scripts start.
pub(super) async fn prepare(run: &RunContext, cluster: &Cluster) -> Result<(), Abort> {
    let roster = run.cell.roster();
    let mut checked = Vec::new();
    for planned in &run.cell.nemesis.faults {
        if let Some(TriggerEvent::Function(on)) = planned.trigger.as_ref().map(|it| &it.on)
            && let Some(Ok(watched)) = planned.watched(&roster)
            && !checked.contains(&on)
        {
            checked.push(on);
            let on_clients = watched.is_aimed_at_clients(&roster) && !run.cell.is_observed();
            let is_wanted = |node: &String| roster.clients.contains(node) == on_clients;
            let action = Action::FunctionTrigger(on.clone());
            let answers = ask(run, cluster, action, Stage::Verify, is_wanted).await;
            let mut errors = answers
                .iter()
                .filter_map(|(node, it)| Some((node, it.as_ref().err()?)));
            let error = errors
                .clone()
                .find(|it| roster.servers.contains(it.0))
                .or_else(|| errors.next());
            if let Some((_, why)) = error.filter(|_| answers.iter().all(|it| it.1.is_err())) {
                return Err(Abort::Failed(
                    "plan",
                    format!(
                        "cannot wait for `{}`: {why}\n`schism list functions PROGRAM` shows a program's functions",
                        on.function
                    ),
                ));
            }
        }
    }
    if run.cell.schedule.profiling == Some(Profiling::CountCalls) {
        // A node that cannot be profiled reports no calls, and the search says that it has no function.
        ask(run, cluster, Action::Profile, Stage::Arm, |_| true).await;
    }
    Ok(())
}

pub(super) async fn finish_profile(run: &RunContext, cluster: &Cluster) -> Vec<Event> {
    let answers = ask(run, cluster, Action::Profile, Stage::Verify, |_| {
        run.cell.schedule.profiling.is_some()
    })
    .await;
    answers
        .into_iter()
        .filter_map(|(node, calls)| Some(observer_event(PROFILE, &node, calls.ok()?)))
        .collect()
}

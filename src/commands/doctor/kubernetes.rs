//! `schism doctor --attach`: checks the permissions, the pods and the agents' image on Kubernetes.

use std::path::Path;

use cluster::{Backend, ClusterSpec};
use report::result::Exit;
use serde_json::json;

use crate::attach::inspect::{check_netem, run_script};
use crate::attach::{self, ON_PODS};
use crate::commands::{CommandResult, harness_error};
use crate::output;

/// A table that belongs to a process, as the link faults need one.
const NFT_CHECK: &str = "nft 'add table inet schism_doctor { flags owner; }'";

/// Starts one agent that touches no pod, and prints which faults work.
pub(super) async fn report(file: &Path, as_json: bool) -> CommandResult {
    let pods = attach::find_pods(file).await?;
    let dir = tempfile::tempdir().map_err(harness_error)?;
    let spec = ClusterSpec {
        nodes: vec!["c1".to_owned()],
        seed: 0,
        dir: dir.path().to_owned(),
        exe: None,
        backend: Backend::Local,
        shared: Vec::new(),
    };
    let created = cluster::create_in_pods(&spec, &pods.agent_pods()).await;
    let (cluster, _) = created.map_err(harness_error)?;
    let node = &cluster.nodes()[0];
    let (nft, netem) = (
        run_script(node, NFT_CHECK).await.err(),
        check_netem(node).await.err(),
    );
    cluster.destroy().await.map_err(harness_error)?;
    let lack = |fault: &str| match fault {
        "cut" | "lossy" => nft
            .as_ref()
            .map(|why| format!("it needs nftables and Linux 5.12: {why}")),
        "slow" => netem.as_ref().map(|why| format!("it needs netem: {why}")),
        _ => None,
    };
    if as_json {
        let faults = ON_PODS
            .iter()
            .map(|name| json!({ "name": name, "works": lack(name).is_none(), "why": lack(name) }));
        let all = json!({ "backend": "kubernetes", "usable": true, "pods": pods.names(), "faults": Vec::from_iter(faults) });
        output::line(format_args!("{all:#}"));
        return Ok(Exit::Passed);
    }
    output::line("The permissions suffice, and the agents' image starts.");
    output::line(match pods.are_deployed() {
        true => "Each run deploys its own pods; `run --dry-run` tries that.".to_owned(),
        false => format!("Ready pods: {}", pods.names().join(", ")),
    });
    let rows = ON_PODS.iter().map(|&name| match lack(name) {
        None => vec![name.to_owned(), "yes".to_owned(), String::new()],
        Some(why) => vec![name.to_owned(), "no".to_owned(), why],
    });
    crate::commands::print_table(&["fault", "works", "details"], rows);
    Ok(Exit::Passed)
}

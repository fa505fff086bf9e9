//! `schism doctor --attach`: checks the permissions, the pods, the agents' image and the client's
//! access on Kubernetes.

use std::path::Path;

use cluster::Backend;
use params::Params;
use records::result::Exit;
use serde_json::json;

use crate::commands::adhoc::suite_for_cluster;
use crate::commands::{CommandResult, harness_error, spec_error};
use crate::run::attach::inspect::check_netem;
use crate::run::attach::{self, FoundPods, ON_PODS};
use crate::run::deploy::cluster_spec;
use support::attached::kubernetes::PodTraits;
use support::attached::script::run_script;
use support::error::error_text;
use support::output;

/// A table that belongs to a process, as the link faults need one.
const NFT_CHECK: &str = "nft 'add table inet schism_doctor { flags owner; }'";

/// Inspects the pods as a run of the attach file's system would; `None` if each run deploys its
/// own, or the system's definition is not at hand.
async fn inspect_pods(file: &Path, found: &FoundPods) -> Result<Option<PodTraits>, Exit> {
    let Some(system) = found.system.as_ref().filter(|_| !found.pods.are_deployed()) else {
        return Ok(None);
    };
    let nodes = Some(found.pods.names().len() as u32);
    let suite = suite_for_cluster("doctor", system, nodes, &found.system_params);
    let mut suite = suite.map_err(spec_error)?;
    attach::retarget_suite(&mut suite, file, None).await?;
    let pods = suite.cells.first().and_then(|cell| cell.attached_pods());
    Ok(pods.and_then(|pods| pods.traits.get().cloned()))
}

/// Changes nothing in the pods, and prints which faults work.
pub(super) async fn report(file: &Path, as_json: bool) -> CommandResult {
    let found = attach::find_pods(file).await?;
    let pods = &found.pods;
    let inspected = inspect_pods(file, &found).await?;
    let dir = tempfile::tempdir().map_err(harness_error)?;
    let nodes = vec!["c1".to_owned()];
    let spec = cluster_spec(nodes, dir.path().to_owned(), &Backend::Local);
    let created = pods.start_agents(&spec, Default::default()).await;
    let (cluster, _) = created.map_err(harness_error)?;
    let node = &cluster.nodes()[0];
    let nft = run_script(node, NFT_CHECK).await.err().map(error_text);
    let netem = check_netem(node).await.err().map(error_text);
    cluster.destroy().await.map_err(harness_error)?;
    let is_inspected = inspected.is_some();
    let mut traits = inspected.unwrap_or_default();
    traits.latency_lack = traits.latency_lack.or(netem);
    let nft = nft.map(|why| format!("it needs nftables and Linux 5.12: {why}"));
    traits.link_lack = nft.or(traits.link_lack);
    let effect = |name: &str| {
        let fault = nemeses::find(name)?;
        Some(fault.effect(&Params::resolve(&nemeses::declared(fault), []).ok()?))
    };
    let lack = |name: &str| {
        Some(format!(
            "it {}",
            attach::network_lack(effect(name)?, &traits)?
        ))
    };
    let note = |name: &str| {
        let risk = attach::risk_on_pods(nemeses::find(name)?, &traits.restart_losses);
        let is_allowed = pods.are_deployed() || found.allowed_faults.iter().any(|it| it == name);
        match risk.filter(|_| !is_allowed) {
            Some(risk) => Some(format!("only with `allow-faults`: it {risk}")),
            None => (traits.blocks_datagrams && !effect(name)?.hits_programs()).then(|| {
                "UDP port 7 is blocked, so it is verified only on the system's TCP ports".to_owned()
            }),
        }
    };
    if as_json {
        let faults = ON_PODS
            .iter()
            .map(|name| json!({ "name": name, "works": lack(name).is_none(), "why": lack(name), "note": note(name) }));
        let all = json!({ "backend": "kubernetes", "usable": true, "pods": pods.names(), "faults": Vec::from_iter(faults) });
        output::line(format_args!("{all:#}"));
        return Ok(Exit::Passed);
    }
    output::line("The permissions suffice, and the agents' image starts.");
    output::line(if pods.are_deployed() {
        "Each run deploys its own pods; `run --dry-run` tries that.".to_owned()
    } else {
        format!("Ready pods: {}", pods.names().join(", "))
    });
    if !is_inspected && !pods.are_deployed() {
        output::line(
            "The system is not beside the attach file; `run --dry-run` checks its containers and client.",
        );
    }
    let rows = ON_PODS.iter().map(|&name| match lack(name) {
        None => vec![
            name.to_owned(),
            "yes".to_owned(),
            note(name).unwrap_or_default(),
        ],
        Some(why) => vec![name.to_owned(), "no".to_owned(), why],
    });
    crate::commands::print_table(&["fault", "works", "details"], rows);
    Ok(Exit::Passed)
}

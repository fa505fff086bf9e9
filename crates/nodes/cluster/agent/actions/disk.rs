//! Runs the stages of disk faults and file triggers on the FUSE layer of `datapath::disk`.

use std::path::PathBuf;
use std::sync::mpsc;

use serde_json::json;
use tokio::sync::OnceCell;

use super::context::Context;
use super::data_dir;
use crate::actions::damage::parse_glob;
use crate::actions::disk::{Disk, Impairment};
use crate::actions::file_trigger::FileTrigger;
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::agent::blocking::run_blocking;
use crate::clock::monotonic_ns;
use crate::error::Refusal;
use datapath::disk::held_calls::Watch;
pub(super) use datapath::disk::layer::FuseLayer;
use datapath::disk::probe::ProbeFile;

/// The maximum number of files that a power loss summary names. The report's `facts` list all.
const NAMED_FILES_MAX: usize = 5;

pub(super) async fn run_stage(
    disk: &Disk,
    node: &Context<'_>,
    call: &ActionCall,
    mounted: &OnceCell<FuseLayer>,
) -> Result<ActionReport, Refusal> {
    if call.data_dir.is_none() && call.stage != Stage::Install {
        return Ok("no data directory".to_owned().into());
    }
    let dir = data_dir::resolve_data_dir(node, call)?;
    if call.stage == Stage::Prepare {
        let layer = mounted.get_or_try_init(|| FuseLayer::mount(dir));
        return prepare_layer(*disk, layer.await?.clone()).await;
    }
    let Some(layer) = mounted.get() else {
        let absent = "this node has no disk layer".to_owned();
        return match call.stage {
            Stage::Heal | Stage::VerifyHealed => Ok(absent.into()),
            _ => Err(Refusal::not_verified(absent)),
        };
    };
    if call.stage == Stage::Verify && !layer.with_state(|state| state.used).await? {
        return Err(Refusal::not_verified(
            "no service has written to the data directory: check `data` in system.toml",
        ));
    }
    match *disk {
        Disk::PowerLoss { torn } => run_power_loss_stage(node, call, layer, dir, torn).await,
        Disk::Impair(impairment) => run_impairment_stage(node, call, layer, dir, impairment).await,
        Disk::Sync | Disk::Mount => Ok(ActionReport::default()),
    }
}

async fn prepare_layer(disk: Disk, layer: FuseLayer) -> Result<ActionReport, Refusal> {
    match disk {
        Disk::PowerLoss { .. } => layer.require_sync_interception()?,
        Disk::Impair(_) | Disk::Mount => {}
        Disk::Sync => run_blocking(move || layer.sync()).await?,
    }
    Ok("the disk layer is mounted".to_owned().into())
}

pub(super) async fn run_trigger_stage(
    trigger: &FileTrigger,
    call: &ActionCall,
    mounted: &OnceCell<FuseLayer>,
) -> Result<ActionReport, Refusal> {
    let layer = mounted.get();
    let layer = layer.ok_or_else(|| Refusal::not_verified("this node has no disk layer"))?;
    let fault = call.fault;
    match call.stage {
        Stage::Arm => {
            let (fired, path) = mpsc::channel();
            let watch = Watch {
                pattern: parse_glob("file", &trigger.file)
                    .map_err(|error| Refusal::not_verified(error.to_string()))?,
                call: trigger.call,
                left: trigger.nth,
                fired,
                holds_reply: trigger.after,
                counts: Vec::new(),
            };
            layer
                .with_state(move |state| state.held.watch(fault, watch))
                .await?;
            let cancelled = |_| Refusal::not_verified("the trigger was cancelled");
            let path = run_blocking(move || path.recv().map_err(cancelled)).await?;
            Ok(ActionReport {
                summary: "a call is held".to_owned(),
                facts: json!({ "path": path.to_string_lossy() }),
            })
        }
        Stage::Verify => Ok(ActionReport {
            summary: "the calls so far".to_owned(),
            facts: json!(
                layer
                    .with_state(move |state| state.held.counts(fault))
                    .await?
            ),
        }),
        Stage::Heal => {
            let hold = layer.with_state(move |state| state.held.release(fault, monotonic_ns()));
            Ok(ActionReport {
                summary: "no call is held".to_owned(),
                facts: json!(hold.await?),
            })
        }
        _ => Ok(ActionReport::default()),
    }
}

fn describe_lost_writes(files: &[String]) -> String {
    let named = files[..files.len().min(NAMED_FILES_MAX)].join(", ");
    match files.len() {
        0 => "no unsynced writes to drop".to_owned(),
        1..=NAMED_FILES_MAX => format!("dropped unsynced writes to {named}"),
        count => format!(
            "dropped unsynced writes to {named} and {} more (see faults.jsonl)",
            count - NAMED_FILES_MAX
        ),
    }
}

async fn run_power_loss_stage(
    node: &Context<'_>,
    call: &ActionCall,
    layer: &FuseLayer,
    dir: PathBuf,
    torn: bool,
) -> Result<ActionReport, Refusal> {
    let probe = ProbeFile::new(&dir, call.fault);
    let summary = match call.stage {
        Stage::Install => {
            data_dir::require_services_stopped(node, call).await?;
            run_blocking(move || probe.write_unsynced()).await?;
            let tear = torn.then(|| data_dir::fault_random_stream(node, call));
            let lost = layer.with_state(|state| {
                state.dropped = state.inodes.drop_unsynced_writes(tear)?;
                Ok(state.dropped.clone())
            });
            let files = lost.await?.map_err(Refusal::io("drop unsynced writes"))?;
            return Ok(ActionReport {
                summary: describe_lost_writes(&files),
                facts: json!({ "files": files.len(), "paths": files }),
            });
        }
        Stage::Verify => {
            run_blocking(move || probe.verify_unsynced_data_lost()).await?;
            // Reports show the summary of this stage.
            let loss = layer
                .with_state(|state| describe_lost_writes(&state.dropped))
                .await?;
            return Ok(loss.into());
        }
        Stage::Heal => {
            run_blocking(move || probe.remove()).await?;
            "power restored"
        }
        Stage::VerifyHealed => return verify_disk_healthy(probe).await,
        _ => "the services stayed down",
    };
    Ok(summary.to_owned().into())
}

async fn run_impairment_stage(
    node: &Context<'_>,
    call: &ActionCall,
    layer: &FuseLayer,
    dir: PathBuf,
    impairment: Impairment,
) -> Result<ActionReport, Refusal> {
    let (fault, probe) = (call.fault, ProbeFile::new(&dir, call.fault));
    let hits = || layer.with_state(move |state| state.rules.hit_counts(fault));
    match call.stage {
        Stage::Install => {
            let random = data_dir::fault_random_stream(node, call);
            layer
                .with_state(move |state| state.rules.add_impairment(fault, impairment, random))
                .await?;
            Ok("disk rule installed".to_owned().into())
        }
        Stage::Verify => {
            let observed = run_blocking(move || probe.verify_impairment(impairment)).await?;
            // A disk that is slow or full by itself is no evidence.
            match hits().await?.probe {
                0 => Err(Refusal::not_verified(
                    "the probe did not pass through the disk layer",
                )),
                _ => Ok(observed.into()),
            }
        }
        Stage::Recheck => {
            layer.require_mounted(dir).await?;
            let calls = hits().await?.services;
            Ok(ActionReport {
                summary: format!("{calls} calls of the services were affected"),
                facts: json!({ "calls": calls }),
            })
        }
        Stage::Heal => {
            layer
                .with_state(move |state| state.rules.remove(fault))
                .await?;
            Ok("disk rule removed".to_owned().into())
        }
        Stage::VerifyHealed => {
            if layer
                .with_state(move |state| state.rules.has_delayed_calls(fault))
                .await?
            {
                Err(Refusal::not_verified("calls are still delayed"))
            } else {
                verify_disk_healthy(probe).await
            }
        }
        Stage::Prepare | Stage::Arm => Ok(ActionReport::default()),
    }
}

async fn verify_disk_healthy(probe: ProbeFile) -> Result<ActionReport, Refusal> {
    run_blocking(move || {
        probe
            .write_sync_read()
            .map_err(Refusal::io("use a probe file"))
    })
    .await?;
    Ok("a probe file was written, synced and read"
        .to_owned()
        .into())
}

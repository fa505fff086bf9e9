//! Damage to the data directory of stopped services. It uses ordinary file operations, and so works
//! with and without the disk layer.

mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use random::Random;
use serde_json::json;

use self::snapshot::{Extent, Snapshot};
use super::context::Context;
use super::data_dir;
use crate::actions::damage::{Corruption, Damage, glob_matches, parse_glob};
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::agent::blocking::run_blocking;
use crate::agent::service::Service;
use crate::agent::{freeze, tree};
use crate::error::Refusal;
use crate::evidence::ProcessState;
use crate::lock::lock;

const PATHS_MAX: usize = 20;
const RESTORED: &str = "restored the undamaged data, because a service had exited";
const LEFT_DAMAGED: &str = "the services are running, so their data was left as it is";

pub(super) type Backups = Arc<Mutex<BTreeMap<u64, Snapshots>>>;

#[derive(Default)]
pub(super) struct Snapshots {
    /// The snapshot that a rollback restores.
    earlier: Option<Snapshot>,
    /// The snapshot taken just before the damage; `None` before the injection.
    undamaged: Option<Snapshot>,
}

pub(super) async fn run_stage(
    damage: &Damage,
    node: &Context<'_>,
    call: &ActionCall,
    backups: &Backups,
) -> Result<ActionReport, Refusal> {
    match call.stage {
        Stage::Prepare | Stage::Recheck | Stage::VerifyHealed => {
            return Ok("the services decide what becomes of the data"
                .to_owned()
                .into());
        }
        Stage::Install => data_dir::require_services_stopped(node, call).await?,
        Stage::Arm | Stage::Verify | Stage::Heal => {}
    }
    let data = data_dir::resolve_data_dir(node, call).map(|dir| DataDir {
        dir,
        scratch: node.dir.to_owned(),
    });
    let services = call
        .services
        .iter()
        .filter_map(|name| node.services.find(name).ok());
    let services: Vec<Service> = services.collect();
    let (damage, fault, stage) = (damage.clone(), call.fault, call.stage);
    let (backups, random) = (
        Arc::clone(backups),
        data_dir::fault_random_stream(node, call),
    );
    run_blocking(move || {
        // The lock also keeps two faults from changing the directory at once.
        let mut backups = lock(&backups);
        let copies = backups.entry(fault).or_default();
        match stage {
            Stage::Arm => {
                let data = data?;
                copies.earlier = Some(with_services_paused(&services, || data.take_snapshot())?);
                Ok("copied the data".to_owned().into())
            }
            Stage::Install => data?.apply_damage(&damage, copies, random),
            Stage::Verify => data?.verify_damage(&damage, copies),
            _ => {
                let (summary, restored) = match &copies.undamaged {
                    Some(undamaged) => {
                        if data?.restore_if_service_exited(undamaged, &services)? {
                            (RESTORED, true)
                        } else {
                            (LEFT_DAMAGED, false)
                        }
                    }
                    None => ("the data was not changed", true),
                };
                backups.remove(&fault);
                let outdated = matches!(damage, Damage::Wipe | Damage::Rollback);
                Ok(ActionReport {
                    summary: summary.to_owned(),
                    facts: json!({ "restored": restored, "outdated": outdated }),
                })
            }
        }
    })
    .await
}

/// Runs `work` with the services paused, so that a snapshot is crash-consistent. Processes that
/// another fault has paused stay paused.
fn with_services_paused<T>(
    services: &[Service],
    work: impl FnOnce() -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let all = || process_trees(services).map(|trees| trees.concat());
    let mut paused = all()?;
    paused.retain(|process| process.state == 'T');
    let others = || {
        let mut processes = all()?;
        processes.retain(|process| paused.iter().all(|other| other.pid != process.pid));
        Ok::<_, Refusal>(processes)
    };
    if others()?.is_empty() {
        return work();
    }
    let result = freeze::freeze("services", &others).and_then(|_| work());
    freeze::thaw("services", &others)?;
    result
}

fn process_trees(services: &[Service]) -> Result<Vec<Vec<ProcessState>>, Refusal> {
    services.iter().map(Service::live_processes).collect()
}

/// A data directory, and the directory for its snapshots.
struct DataDir {
    dir: PathBuf,
    scratch: PathBuf,
}

impl DataDir {
    fn take_snapshot(&self) -> Result<Snapshot, Refusal> {
        Snapshot::take(&self.dir, &self.scratch).map_err(Refusal::io("copy the data directory"))
    }

    fn apply_damage(
        &self,
        damage: &Damage,
        copies: &mut Snapshots,
        mut random: Random,
    ) -> Result<ActionReport, Refusal> {
        let current = self.take_snapshot()?;
        if current.files(|_| true).is_empty() {
            return Err(Refusal::not_verified(
                "the data directory holds no data: check `data` in system.toml",
            ));
        }
        let (summary, result) = match damage {
            Damage::Wipe => ("removed the data", snapshot::empty_directory(&self.dir)),
            Damage::Rollback => (
                "restored the earlier copy",
                require_snapshot(&copies.earlier)?.restore(&self.dir),
            ),
            Damage::Corrupt { files, change } => {
                let result =
                    matching_files(&current, files)?
                        .into_iter()
                        .try_for_each(|(name, extents)| {
                            corrupt(&self.dir.join(name), extents, *change, &mut random)
                        });
                ("corrupted the matching files", result)
            }
        };
        copies.undamaged = Some(current);
        result.map_err(Refusal::io("change the data directory"))?;
        Ok(summary.to_owned().into())
    }

    fn verify_damage(&self, damage: &Damage, copies: &Snapshots) -> Result<ActionReport, Refusal> {
        let (undamaged, now) = (require_snapshot(&copies.undamaged)?, self.take_snapshot()?);
        let compare = |copy| {
            now.differing_paths(copy)
                .map_err(Refusal::io("compare the data"))
        };
        let changed = compare(undamaged)?;
        if changed.is_empty() {
            return Err(Refusal::not_verified(
                "the data is the same as before the fault",
            ));
        }
        let (expected, holds) = match damage {
            Damage::Wipe => (
                "the directory is empty",
                snapshot::entry_names(&self.dir).is_ok_and(|entry_names| entry_names.is_empty()),
            ),
            Damage::Rollback => (
                "the directory equals the earlier copy",
                compare(require_snapshot(&copies.earlier)?)?.is_empty(),
            ),
            Damage::Corrupt { files, .. } => (
                "every matching file differs from its copy",
                matching_files(undamaged, files)?
                    .keys()
                    .all(|name| changed.contains(*name)),
            ),
        };
        if !holds {
            return Err(Refusal::not_verified(format!(
                "cannot confirm that {expected}"
            )));
        }
        let paths: Vec<_> = changed
            .iter()
            .take(PATHS_MAX)
            .map(|path| path.to_string_lossy())
            .collect();
        Ok(ActionReport {
            summary: format!("{expected} ({} paths changed)", changed.len()),
            facts: json!({ "changed": changed.len(), "paths": paths }),
        })
    }

    /// Restores the data if a service has exited and no process has the directory open. Returns
    /// whether it was restored.
    fn restore_if_service_exited(
        &self,
        undamaged: &Snapshot,
        services: &[Service],
    ) -> Result<bool, Refusal> {
        let trees = process_trees(services)?;
        let in_use = trees
            .iter()
            .flatten()
            .any(|process| self.is_open_in_process(process.pid));
        if in_use || !trees.iter().any(Vec::is_empty) {
            return Ok(false);
        }
        undamaged
            .restore(&self.dir)
            .map_err(Refusal::io("restore the data directory"))?;
        let differences = self.take_snapshot()?.differing_paths(undamaged);
        match differences
            .map_err(Refusal::io("compare the data"))?
            .first()
        {
            Some(path) => Err(Refusal::not_verified(format!(
                "{} was not restored",
                path.display()
            ))),
            None => Ok(true),
        }
    }

    fn is_open_in_process(&self, pid: i32) -> bool {
        let dir = self.dir.canonicalize().unwrap_or_else(|_| self.dir.clone());
        let mut paths = tree::open_files(pid).chain(fs::read_link(format!("/proc/{pid}/cwd")));
        paths.any(|path| path.starts_with(&dir))
    }
}

fn require_snapshot(copy: &Option<Snapshot>) -> Result<&Snapshot, Refusal> {
    copy.as_ref()
        .ok_or_else(|| Refusal::not_verified("no copy of the data was taken"))
}

/// The files that match a glob pattern. Fails if there are none.
fn matching_files<'a>(
    data: &'a Snapshot,
    files: &str,
) -> Result<BTreeMap<&'a Path, &'a [Extent]>, Refusal> {
    let pattern =
        parse_glob("files", files).map_err(|error| Refusal::not_verified(error.to_string()))?;
    let found = data.files(|path| glob_matches(&pattern, path));
    if found.is_empty() {
        let all = data.files(|_| true).into_keys().take(PATHS_MAX);
        let all: Vec<_> = all.map(Path::to_string_lossy).collect();
        return Err(Refusal::not_verified(format!(
            "no file with data matches `{files}`; candidates: {}",
            all.join(", ")
        )));
    }
    Ok(found)
}

fn corrupt(
    path: &Path,
    extents: &[Extent],
    change: Corruption,
    random: &mut Random,
) -> io::Result<()> {
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOFOLLOW)
        .open(path)?;
    let count = match change {
        Corruption::Flip(count) => count,
        Corruption::Truncate(bytes) => {
            let end = extents.last().map_or(0, |last| last.offset + last.len);
            return file.set_len(end.saturating_sub(bytes));
        }
    };
    // Floyd's sampling: a bit that was chosen twice would be intact.
    let total: u64 = extents.iter().map(|extent| extent.len * 8).sum();
    let mut bits = BTreeSet::new();
    for last in total.saturating_sub(count)..total {
        if !bits.insert(random.below(last + 1)) {
            bits.insert(last);
        }
    }
    let mut first = 0;
    for extent in extents {
        let here = first..first + extent.len * 8;
        if bits.range(here.clone()).next().is_some() {
            let mut data = vec![0; extent.len as usize];
            file.read_exact_at(&mut data, extent.offset)?;
            for bit in bits.range(here.clone()) {
                data[(bit - first) as usize / 8] ^= 1 << (bit % 8);
            }
            file.write_all_at(&data, extent.offset)?;
        }
        first = here.end;
    }
    Ok(())
}

#[cfg(test)]
mod tests;

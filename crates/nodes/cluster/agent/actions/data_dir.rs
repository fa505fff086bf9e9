//! Helpers for the actions on a data directory.

use std::path::PathBuf;

use random::{Random, Seed};

use super::context::Context;
use crate::actions::ActionCall;
use crate::agent::files;
use crate::error::Refusal;

/// The data directory, which need not exist. Fails if its path passes through a symbolic link.
pub(super) fn resolve_data_dir(node: &Context<'_>, call: &ActionCall) -> Result<PathBuf, Refusal> {
    let Some(relative) = &call.data_dir else {
        return Err(Refusal::unsupported(
            "no data directory: set `data` in system.toml".to_owned(),
        ));
    };
    let dir = files::confined_path(node.dir, relative)?;
    let mut parts = dir.ancestors().take_while(|part| *part != node.dir);
    if parts.any(|part| part.is_symlink()) {
        return Err(Refusal::unsupported(format!(
            "`{relative}` leads through a symbolic link: set `data` to the real directory"
        )));
    }
    Ok(dir)
}

/// Refuses to change data under a running service, such as one that another fault restarted.
pub(super) async fn require_services_stopped(
    node: &Context<'_>,
    call: &ActionCall,
) -> Result<(), Refusal> {
    for service in &call.services {
        if !node.services.processes(service).await?.is_empty() {
            return Err(Refusal::not_verified(format!(
                "`{service}` is still running"
            )));
        }
    }
    Ok(())
}

pub(super) fn fault_random_stream(node: &Context<'_>, call: &ActionCall) -> Random {
    Seed::new(call.fault).named(node.name).stream()
}

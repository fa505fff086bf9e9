//! Checks whether this host supports the local backend: runs the probes in `probes.rs`, then
//! creates a complete cluster. `schism doctor` prints the result.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use super::probes::PROBE;
pub use super::probes::{Capability, WALL_CLOCKS};
use super::{executable_or_self, sandbox};
use crate::backends::trial::try_out;
use crate::error::Error;
use crate::spec::Backend;

/// Probes every capability of the local backend. `exe` is as in
/// [`ClusterSpec::exe`](crate::ClusterSpec::exe).
///
/// # Errors
/// If the probes could not be run. A missing capability is not an error.
pub async fn capabilities(exe: Option<&Path>) -> Result<Vec<Capability>, Error> {
    let exe = executable_or_self(exe);
    #[expect(
        clippy::disallowed_methods,
        reason = "the probes need a process of their own"
    )]
    let output = tokio::process::Command::new(&exe)
        .args([sandbox::SUBCOMMAND, PROBE])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(Error::io(format!("execute {}", exe.display())))?;
    let mut found: Vec<Capability> =
        serde_json::from_slice(&output.stdout).map_err(|error| Error::Protocol {
            peer: exe.display().to_string(),
            what: format!("{error}: {}", String::from_utf8_lossy(&output.stderr)),
        })?;
    found.push(probe_whole_cluster(exe).await);
    Ok(found)
}

/// Creates a whole cluster as an end-to-end probe. It suggests no remedy, because the other probes
/// cover all known causes.
async fn probe_whole_cluster(exe: PathBuf) -> Capability {
    let result = try_out(Backend::Local, Some(exe)).await;
    Capability {
        name: "local-cluster".to_owned(),
        works: result.is_ok(),
        optional: false,
        tried: "created a complete cluster".to_owned(),
        found: result.unwrap_or_else(|error| error.to_string()),
        remedy: None,
    }
}

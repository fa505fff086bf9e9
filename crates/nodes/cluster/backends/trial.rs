//! A backend smoke test: creates two nodes and sends probes from one to the other.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::clock::monotonic_ns;
use crate::cluster::Cluster;
use crate::error::Error;
use crate::spec::{Backend, ClusterSpec};

/// The prefix of the smoke test's directory name, followed by the process id.
const DIR_PREFIX: &str = "schism-doctor-";

const PROBES: u32 = 10;

/// Creates a cluster of two nodes, sends probes between them, and destroys it. Returns a message
/// with the duration. `exe` is as in [`ClusterSpec::exe`].
///
/// # Errors
/// If the cluster cannot be created or destroyed, or the probes do not arrive.
pub async fn try_out(backend: Backend, exe: Option<PathBuf>) -> Result<String, Error> {
    let began_ns = monotonic_ns();
    remove_stale_dirs();
    let unique = format!("{DIR_PREFIX}{}-{began_ns}", std::process::id());
    let trial_dir = TrialDir(std::env::temp_dir().join(unique));
    let is_local = backend == Backend::Local;
    let spec = ClusterSpec {
        nodes: vec!["n1".to_owned(), "n2".to_owned()],
        seed: 0,
        dir: trial_dir.0.clone(),
        exe,
        backend,
        shared: Vec::new(),
    };
    // The error already includes the sandbox's log.
    let cluster = super::create(&spec, &crate::NodeNeeds::unconfined()).await?;
    if is_local {
        // The paths are no longer needed, and an unlinked directory cannot be left behind.
        trial_dir.remove();
    }
    let arrived = check_connectivity(&cluster).await;
    cluster.destroy().await.and(arrived)?;
    let took_ms = (monotonic_ns() - began_ns) / 1_000_000;
    Ok(format!(
        "created, probed and destroyed two nodes in {took_ms} ms"
    ))
}

async fn check_connectivity(cluster: &Cluster) -> Result<(), Error> {
    let (n1, n2) = (&cluster.nodes()[0], &cluster.nodes()[1]);
    n1.send_probe(n2.addr(), 0, PROBES).await?;
    let mut arrived = 0;
    for _ in 0..200 {
        arrived = n2.probe_count(0).await?;
        if arrived == u64::from(PROBES) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Err(Error::Sandbox {
        stage: "checking connectivity".to_owned(),
        cause: format!("{arrived} of {PROBES} datagrams arrived"),
    })
}

struct TrialDir(PathBuf);

impl TrialDir {
    fn remove(&self) {
        // Exiting agents may still create files.
        for _ in 0..100 {
            match fs::remove_dir_all(&self.0) {
                Err(error) if error.kind() == std::io::ErrorKind::DirectoryNotEmpty => {}
                _ => return,
            }
        }
    }
}

impl Drop for TrialDir {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Removes the directories left behind by smoke tests whose process was killed.
fn remove_stale_dirs() {
    let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten();
    for entry in entries.flatten() {
        let name = entry.file_name();
        let rest = name.to_str().and_then(|name| name.strip_prefix(DIR_PREFIX));
        let Some((pid, _)) = rest.and_then(|rest| rest.split_once('-')) else {
            continue;
        };
        let lives = PathBuf::from("/proc").join(pid).exists();
        if !lives && pid.bytes().all(|byte| byte.is_ascii_digit()) {
            // Ignore failure: it may belong to another user.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

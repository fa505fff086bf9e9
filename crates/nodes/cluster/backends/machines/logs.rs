//! Preserves logs when a connection is lost: the controller copies them as they grow, and a host
//! retains them unless the controller shut the cluster down cleanly.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::agent::find_files;
use crate::error::Error;
use crate::node::Node;

/// Where a host retains logs, by node. Only root can read it, because secrets are not redacted.
pub(super) const RETAINED: &str = "/var/lib/schism/logs";
/// A marker file in a node's directory: the host may delete the node's logs.
const RELEASED: &str = ".logs-released";
const SUFFIX: &str = ".log";
const COPY_PERIOD: Duration = Duration::from_secs(1);

/// Copies new log output of a node into `dir` until its channel closes.
pub(super) async fn mirror_logs(node: Node, dir: PathBuf) {
    let mut copied = BTreeMap::new();
    loop {
        tokio::time::sleep(COPY_PERIOD).await;
        let Ok(logs) = node.sizes(SUFFIX).await else {
            return;
        };
        // Files in subdirectories may be write-ahead logs, and subject to disk faults.
        for (name, size) in logs.into_iter().filter(|(name, _)| !name.contains('/')) {
            let offset = copied.entry(name.clone()).or_insert(0);
            if size < *offset {
                *offset = 0;
            }
            if size > *offset {
                // The final copy reports errors.
                *offset += copy_log_chunk(&node, &name, *offset, &dir)
                    .await
                    .unwrap_or(0);
            }
        }
    }
}

/// Copies one chunk of a log. Never truncates, because the final copy may run concurrently.
async fn copy_log_chunk(node: &Node, name: &str, offset: u64, dir: &Path) -> Result<u64, Error> {
    let chunk = node.fetch_from(name, offset).await?;
    let write = || {
        fs::create_dir_all(dir)?;
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        options.open(dir.join(name))?.write_all_at(&chunk, offset)
    };
    write().map_err(Error::io("copy a log"))?;
    Ok(chunk.len() as u64)
}

/// Lets the host delete the node's logs. A host that cannot be reached retains them.
pub(super) async fn allow_log_deletion(node: &Node) {
    let _ = node.put_file(RELEASED, Vec::new(), 0o600).await;
}

/// On the SSH host, saves a node's logs over any earlier ones, unless the controller released them.
pub(super) fn retain_logs(node: &str, dir: &Path) -> io::Result<()> {
    let logs = find_files(dir, SUFFIX);
    if logs.is_empty() || dir.join(RELEASED).exists() {
        return Ok(());
    }
    let retained = Path::new(RETAINED).join(node);
    if retained.exists() {
        fs::remove_dir_all(&retained)?;
    }
    for log in logs {
        let to = retained.join(&log);
        let parent = to.parent().unwrap_or(&retained);
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(parent)?;
        fs::rename(dir.join(log), to)?;
    }
    Ok(())
}

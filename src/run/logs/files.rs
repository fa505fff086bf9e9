//! Lists the logs of a node, copies them to the controller, and deletes its other files.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use cluster::{Error, Node};
use systems::System;
use systems::logs::{LogName, is_binary};

fn classify(system: &System, path: &str) -> LogName {
    system.classify_log_name(cluster::rotated_from(path).unwrap_or(path))
}

/// The paths of a node's logs, including rotated ones.
pub async fn find(node: &Node, system: &System) -> Result<Vec<String>, Error> {
    let mut logs = Vec::new();
    for path in node.find(system.log_suffix()).await? {
        let is_log = match classify(system, &path) {
            LogName::Log => true,
            // Whoever reads the log reports why that fails.
            LogName::LogUnlessBinary => {
                let head = node.fetch_from(&path, 0).await;
                !head.is_ok_and(|head| is_binary(&head))
            }
            _ => false,
        };
        logs.extend(is_log.then_some(path));
    }
    Ok(logs)
}

/// The lengths of the files that are named like logs. It reads none, because a disk fault may be
/// active.
pub async fn sizes(node: &Node, system: &System) -> Result<Vec<(String, u64)>, Error> {
    let mut sizes = node.sizes(system.log_suffix()).await?;
    sizes.retain(|(path, _)| {
        cluster::rotated_from(path).is_none() && classify(system, path) != LogName::Other
    });
    Ok(sizes)
}

/// Whether text that was appended to a file is part of a log.
pub fn is_log_text(system: &System, path: &str, text: &[u8]) -> bool {
    match classify(system, path) {
        LogName::Log => true,
        LogName::LogUnlessBinary => !is_binary(text),
        _ => false,
    }
}

/// Copies the logs of a node whose directory is on another host.
pub async fn download(node: &Node, system: &System) -> Result<(), Error> {
    if node.is_remote() {
        node.download_files(find(node, system).await?).await
    } else {
        Ok(())
    }
}

/// Deletes all files of a node but its logs, from the run's directory.
pub fn delete_data(node_dir: &Path, system: &System) {
    delete_below(node_dir, "", system);
}

/// Returns whether the directory is empty afterwards.
fn delete_below(dir: &Path, inside: &str, system: &System) -> bool {
    let Ok(entries) = fs::read_dir(dir) else {
        return false;
    };
    let mut is_empty = true;
    for entry in entries.flatten() {
        let path = entry.path();
        let kind = entry.file_type().ok();
        let name = format!("{inside}{}", entry.file_name().to_string_lossy());
        if kind.is_some_and(|kind| kind.is_dir()) {
            is_empty &=
                delete_below(&path, &format!("{name}/"), system) && fs::remove_dir(&path).is_ok();
            continue;
        }
        let mut head = Vec::new();
        if kind.is_some_and(|kind| kind.is_file()) && classify(system, &name) != LogName::Other {
            // A log that cannot be read is kept.
            let _ = File::open(&path).and_then(|file| file.take(4096).read_to_end(&mut head));
        }
        is_empty &= !is_log_text(system, &name, &head) && fs::remove_file(&path).is_ok();
    }
    is_empty
}

//! Follows a server's logs during the workload, and records the lines that triggers wait for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cluster::{Error, Node};
use dispatcher::state::LOG_MATCH;
use history::Event;
use regex::bytes::Regex;
use serde_json::json;
use systems::System;
use tokio::sync::mpsc;

use super::{CHUNK_BYTES, deploy, files, observer_event, truncate_line};

const POLL: Duration = Duration::from_millis(5);
/// The number of polls between searches for new log files.
const POLLS_PER_LISTING: u64 = 50;

/// Follows the logs from their current ends. Each poll records at most one line per pattern and log.
pub async fn follow(
    node: Node,
    system: Arc<System>,
    patterns: Vec<Regex>,
    sink: mpsc::UnboundedSender<Event>,
) -> Result<(), Error> {
    let ours = deploy::HELPERS.map(deploy::log_file);
    let mut offsets: BTreeMap<String, u64> =
        files::sizes(&node, &system).await?.into_iter().collect();
    loop {
        for _ in 0..POLLS_PER_LISTING {
            tokio::time::sleep(POLL).await;
            for (file, offset) in offsets.iter_mut().filter(|(file, _)| !ours.contains(file)) {
                // The file may have been deleted.
                let Ok(text) = node.fetch_from(file, *offset).await else {
                    continue;
                };
                if !files::is_log_text(&system, file, &text) {
                    *offset += text.len() as u64;
                    continue;
                }
                let complete = text.iter().rposition(|&byte| byte == b'\n');
                let Some(end) = complete.or((text.len() >= CHUNK_BYTES).then_some(CHUNK_BYTES - 1))
                else {
                    continue;
                };
                *offset += end as u64 + 1;
                for pattern in &patterns {
                    if let Some(line) = text[..end]
                        .split(|&byte| byte == b'\n')
                        .find(|line| pattern.is_match(line))
                    {
                        let value = json!({ "pattern": pattern.as_str(), "file": file, "text": truncate_line(line) });
                        let _ = sink.send(observer_event(LOG_MATCH, node.name(), value));
                    }
                }
            }
        }
        // A new or truncated file is read from its start.
        let resume = |(file, length): (String, u64)| {
            let offset = offsets
                .get(&file)
                .copied()
                .filter(|&offset| offset <= length);
            (file, offset.unwrap_or(0))
        };
        offsets = files::sizes(&node, &system)
            .await?
            .into_iter()
            .map(resume)
            .collect();
    }
}

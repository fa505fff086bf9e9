//! Reads what a service wrote before each of its exits, and records the reasons that it gave.
//!
//! All processes of a service append to one log. It is therefore read at every exit, so that the
//! error of one process is never quoted for the next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::Node;
use serde_json::{Value, json};
use systems::System;
use systems::secrets::mask_before_cut;
use tokio::time::timeout;

use super::exit_reason::{self, ExitReason, Weight};
use super::files;

/// How much of the end of a process's output is searched. Go prints every goroutine after a crash.
const KEPT_BYTES: usize = 1 << 20;
/// How much of the end of another log is searched.
const OTHER_LOG_LINES: usize = 1000;
const READ_WITHIN: Duration = Duration::from_secs(10);
/// How long reading may delay a restart.
const RESTART_DELAY_MAX: Duration = Duration::from_millis(250);
/// SIGKILL and SIGTERM come from outside, so no log explains them.
const STOPS: &[&str] = &[
    "signal 9",
    "signal 15",
    "exit status 137",
    "exit status 143",
];

/// By node and service.
type Logs = BTreeMap<(String, String), Arc<tokio::sync::Mutex<ServiceLog>>>;

/// The output of the services that have exited. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct LastOutput(Arc<Mutex<Logs>>);

#[derive(Debug, Default)]
struct ServiceLog {
    file: String,
    offset: u64,
    /// The end of the output of the process that exited last.
    output: Vec<u8>,
    exits: Vec<LoggedExit>,
}

#[derive(Debug)]
struct LoggedExit {
    how: String,
    file: String,
    reason: Option<ExitReason>,
}

impl LastOutput {
    /// Reads a service's log in the background. Must be called for each exit in the history.
    pub fn note_exit(&self, node: &Node, service: &str, file: String, how: &str) {
        let key = (node.name().to_owned(), service.to_owned());
        let log = Arc::clone(self.logs().entry(key).or_default());
        // Taking the lock here keeps a restart from overtaking the task.
        let locked = Arc::clone(&log).try_lock_owned();
        let node = node.clone();
        let how = how.to_owned();
        tokio::spawn(async move {
            let mut log = match locked {
                Ok(log) => log,
                Err(_) => log.lock_owned().await,
            };
            log.output.clear();
            log.file.clone_from(&file);
            log.exits.push(LoggedExit {
                how,
                file,
                reason: None,
            });
            log.read_on(&node).await;
        });
    }

    /// Waits briefly until the output of a service's last process has been read.
    pub async fn wait_until_read(&self, key: &(String, String)) {
        let log = self.logs().get(key).cloned();
        if let Some(log) = log {
            let _ = timeout(RESTART_DELAY_MAX, log.lock()).await;
        }
    }

    /// The values of a node's `exit-reason` events. `outputs` are the logs that hold the output of
    /// its services, of which none explains the exit of another.
    pub async fn reasons(&self, node: &Node, system: &System, outputs: &[String]) -> Vec<Value> {
        let logs = self.logs().clone();
        let mut values = Vec::new();
        for ((_, service), log) in logs.iter().filter(|(key, _)| key.0 == node.name()) {
            let mut log = log.lock().await;
            let running = timeout(READ_WITHIN, node.processes(service)).await;
            // If the service stayed down, the ends of the logs belong to its last process.
            if matches!(running, Ok(Ok(processes)) if processes.is_empty()) {
                log.read_on(node).await;
                if let Some(exit) = log.exits.last_mut().filter(|it| it.is_its_own()) {
                    let _ =
                        timeout(READ_WITHIN, exit.search_other_logs(node, system, outputs)).await;
                }
            }
            log.output = Vec::new();
            let exits = (1..).zip(&log.exits);
            values.extend(exits.filter_map(|(nth, exit)| exit.to_event_value(service, nth)));
        }
        values
    }

    fn logs(&self) -> MutexGuard<'_, Logs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ServiceLog {
    /// Adds the rest of the log to the output of the last exit. A log that cannot be read gives no
    /// reason; the scan at the end of the run reports it.
    async fn read_on(&mut self, node: &Node) {
        let read = async {
            while let Ok(chunk) = node.fetch_from(&self.file, self.offset).await
                && !chunk.is_empty()
            {
                self.offset += chunk.len() as u64;
                self.output.extend_from_slice(&chunk);
                let cut = self.output.len().saturating_sub(KEPT_BYTES);
                mask_before_cut(&mut self.output, cut);
                self.output.drain(..cut);
            }
        };
        let is_complete = timeout(READ_WITHIN, read).await.is_ok();
        if let Some(exit) = self
            .exits
            .last_mut()
            .filter(|it| is_complete && it.is_its_own())
        {
            let output = self.output.clone();
            let found = tokio::task::spawn_blocking(move || exit_reason::find(&output));
            exit.reason = found.await.ok().flatten();
        }
    }
}

impl LoggedExit {
    fn is_its_own(&self) -> bool {
        !STOPS.contains(&self.how.as_str())
    }

    /// Looks for a better reason in the log files that the services write themselves.
    async fn search_other_logs(&mut self, node: &Node, system: &System, outputs: &[String]) {
        for file in files::find(node, system).await.unwrap_or_default() {
            if outputs.contains(&file)
                || file == self.file
                || cluster::rotated_from(&file).is_some()
            {
                continue;
            }
            let tail = node.tail(&file, OTHER_LOG_LINES).await.unwrap_or_default();
            let weight = self.reason.as_ref().map(|it| it.weight);
            if let Some(mut reason) = exit_reason::find(tail.as_bytes())
                && Some(reason.weight) > weight
            {
                // Another process may have written it, so it must not decide the verdict.
                reason.is_memory_error = false;
                self.reason = Some(reason);
                self.file = file;
            }
        }
    }

    fn to_event_value(&self, service: &str, nth: u64) -> Option<Value> {
        // A signal strikes after any line.
        let is_relevant =
            |it: &&ExitReason| it.weight > Weight::LastLine || !self.how.starts_with("signal");
        let reason = self.reason.as_ref().filter(is_relevant)?;
        Some(json!({
            "service": service,
            "nth": nth,
            "file": self.file,
            "text": reason.text,
            "fatal": reason.weight == Weight::Fatal,
            "memory_error": reason.is_memory_error && self.how != "exit status 0",
        }))
    }
}

//! Collects the assertions that services emit through an Antithesis SDK, as events of the history.

mod output;
mod records;
mod repair;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use checkers::assertions::ASSERTION;
use cluster::Node;
use history::Event;
use serde_json::{Value, json};
use tokio::sync::mpsc::UnboundedSender;

use self::output::Output;

use super::observations::observer_event;

const POLL: Duration = Duration::from_millis(20);
/// How many polls a running program gets to complete its last record.
const LAST_POLLS: u32 = 10;
const MALFORMED: &str = "a line is not a record of the SDKs";
const TRUNCATED: &str = "the output ends inside a record; make the program flush it after each one";

/// The output files of a cluster's services, by node. Clones share them.
#[derive(Clone, Default)]
pub struct AssertionFiles(Arc<Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<NodeFiles>>>>>);

#[derive(Default)]
struct NodeFiles {
    starts: u64,
    open: Vec<OutputFile>,
    declared: BTreeSet<String>,
}

#[derive(Default)]
struct OutputFile {
    service: String,
    path: String,
    /// Whether its service has been started again, or the run is over.
    is_complete: bool,
    output: Output,
    /// The SDKs report one evaluation with each result, but a program without one may repeat them.
    seen: BTreeSet<String>,
}

impl AssertionFiles {
    fn of(&self, node: &Node) -> Arc<tokio::sync::Mutex<NodeFiles>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(node.name().to_owned()).or_default().clone()
    }

    /// Creates the file for one start of a service, and returns the variables that name it. Older
    /// SDKs empty their file, so a restart would erase the evidence in a shared one.
    pub async fn create(
        &self,
        node: &Node,
        service: &str,
    ) -> Result<[(String, String); 2], cluster::Error> {
        let mut files = self.of(node).lock_owned().await;
        files.starts += 1;
        let dir = format!(".assertions/{}", files.starts);
        let path = format!("{dir}/sdk.jsonl");
        node.put_file(&path, Vec::new(), 0o666).await?;
        files
            .open
            .iter_mut()
            .for_each(|it| it.is_complete |= it.service == service);
        files.open.push(OutputFile {
            service: service.to_owned(),
            path: path.clone(),
            ..OutputFile::default()
        });
        let variables = [
            ("ANTITHESIS_OUTPUT_DIR", dir),
            ("ANTITHESIS_SDK_LOCAL_OUTPUT", path),
        ];
        Ok(
            variables
                .map(|(name, it)| (name.to_owned(), node.dir().join(it).display().to_string())),
        )
    }

    pub async fn follow(self, node: Node, sink: UnboundedSender<Event>) {
        loop {
            self.poll(&node, &sink).await;
            tokio::time::sleep(POLL).await;
        }
    }

    /// Records the rest of a node's assertions, at the end of a run.
    pub async fn finish(&self, node: &Node, sink: &UnboundedSender<Event>) {
        for file in &mut self.of(node).lock().await.open {
            file.is_complete = true;
        }
        self.poll(node, sink).await;
    }

    /// Records what a node's services have emitted since the last call.
    async fn poll(&self, node: &Node, sink: &UnboundedSender<Event>) {
        let files = self.of(node);
        let node = node.clone();
        let sink = sink.clone();
        // A read that was cancelled would lose what the agent has handed over.
        let task = tokio::spawn(async move { files.lock().await.read(&node, &sink).await });
        task.await.expect("reading assertions does not panic");
    }
}

impl NodeFiles {
    async fn read(&mut self, node: &Node, sink: &UnboundedSender<Event>) {
        let event = |value| observer_event(ASSERTION, node.name(), value);
        for file in &mut self.open {
            let unreadable = format!(
                "the assertions of {} on {} cannot be read",
                file.service,
                node.name()
            );
            let mut record = |value: Result<Value, String>| {
                let key =
                    json!(
                        value
                            .as_ref()
                            .map(|it| [&it["message"], &it["kind"], &it["condition"]])
                    );
                let seen = if value.as_ref().is_ok_and(|it| it["condition"].is_null()) {
                    &mut self.declared
                } else {
                    &mut file.seen
                };
                if seen.insert(key.to_string()) {
                    let failure =
                        |why| event(Value::Null).with_error(format!("{unreadable}: {why}"));
                    // The recorder is gone only during teardown.
                    drop(sink.send(value.map_or_else(failure, event)));
                }
            };
            let read = async {
                for _ in 0..LAST_POLLS {
                    let buffers = node.unflushed(&file.path, file.is_complete).await?;
                    while let (generation, bytes) = node.follow(&file.path).await?
                        && !bytes.is_empty()
                    {
                        for value in file.output.append(generation, &bytes) {
                            record(value.ok_or_else(|| MALFORMED.to_owned()));
                        }
                    }
                    for value in file.output.look_ahead(&buffers.unwrap_or_default()) {
                        record(value.ok_or_else(|| MALFORMED.to_owned()));
                    }
                    if !file.is_complete || !file.output.ends_inside_record() {
                        return Ok(());
                    }
                    tokio::time::sleep(POLL).await;
                }
                for value in file.output.end_line() {
                    record(value.ok_or_else(|| TRUNCATED.to_owned()));
                }
                Ok::<_, cluster::Error>(())
            };
            if let Err(error) = read.await {
                file.is_complete = true;
                record(Err(error.to_string()));
            }
        }
        self.open.retain(|it| !it.is_complete);
    }
}

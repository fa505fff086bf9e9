//! Collects the assertions that services emit through an Antithesis SDK, as events of the history.

mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use checkers::assertions::ASSERTION;
use cluster::Node;
use history::{Event, Kind, Process};
use serde_json::{Value, json};
use tokio::sync::mpsc::UnboundedSender;

const POLL: Duration = Duration::from_millis(20);
const RECORD_BYTES_MAX: usize = 16 << 20;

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
    /// Whether its service has been started again.
    is_complete: bool,
    generation: u64,
    pending: Vec<u8>,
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
            self.read(&node, &sink).await;
            tokio::time::sleep(POLL).await;
        }
    }

    /// Records what a node's services have emitted since the last call.
    pub async fn read(&self, node: &Node, sink: &UnboundedSender<Event>) {
        let (files, node, sink) = (self.of(node), node.clone(), sink.clone());
        // A read that was cancelled would lose what the agent has handed over.
        let task = tokio::spawn(async move { files.lock().await.read(&node, &sink).await });
        task.await.expect("reading assertions does not panic");
    }
}

impl NodeFiles {
    async fn read(&mut self, node: &Node, sink: &UnboundedSender<Event>) {
        let event = |value| {
            Event::new(0, Process::observer(), Kind::Info, ASSERTION, value).with_node(node.name())
        };
        for file in &mut self.open {
            let service = file.service.clone();
            let unreadable = |why: &str| {
                event(Value::Null).with_error(format!(
                    "the assertions of {service} on {} cannot be read: {why}",
                    node.name()
                ))
            };
            let mut events = Vec::new();
            loop {
                match node.follow(&file.path).await {
                    Ok((_, bytes)) if bytes.is_empty() => break,
                    Ok((generation, bytes)) => {
                        if std::mem::replace(&mut file.generation, generation) != generation {
                            file.pending.clear();
                        }
                        // A process goes on at its old offset after a child has emptied the file.
                        file.pending.extend(bytes.iter().filter(|&&byte| byte != 0));
                        file.pending
                            .extend((file.pending.len() > RECORD_BYTES_MAX).then_some(b'\n'));
                    }
                    Err(error) => {
                        file.is_complete = true;
                        events.push(unreadable(&error.to_string()));
                        break;
                    }
                }
                for value in records::take_records(&mut file.pending) {
                    let key = json!(value.as_ref().map(|it| [
                        &it["message"],
                        &it["kind"],
                        &it["condition"]
                    ]))
                    .to_string();
                    let is_declaration = value.as_ref().is_some_and(|it| it["condition"].is_null());
                    let seen = if is_declaration {
                        &mut self.declared
                    } else {
                        &mut file.seen
                    };
                    if seen.insert(key) {
                        events.push(value.map_or_else(
                            || unreadable("a line is not a record of the SDKs"),
                            event,
                        ));
                    }
                }
            }
            // The recorder is gone only during teardown.
            events.into_iter().for_each(|it| drop(sink.send(it)));
        }
        self.open.retain(|it| !it.is_complete);
    }
}

//! The vault: a protected resource. It is deliberately simple: one process, with no replication.
//!
//! It accepts an operation only if its fencing token is at least the highest seen for the key.
//! Accepted operations are numbered, and this order is the evidence for stale writes. Each is
//! appended to a file and synced before it is acknowledged. The file backs `GET /log` and is never
//! compacted.

use crate::api::{VaultAck, VaultEntry, VaultFence, VaultKey, VaultOp, VaultPut, VaultValue};
use crate::error::Error;
use crate::faults::VaultSwitches;
use crate::frames::{FrameFile, Sync, lock_directory, replace};
use crate::web::{self, Answer, Call, Failure, Service, line, ok, stream};
use clap::Args;
use hyper::StatusCode;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use tokio::sync::{mpsc, oneshot};

/// The maximum number of requests per sync.
const BATCH_MAX: usize = 1_024;

/// The file of accepted operations, in the data directory.
const FILE: &str = "vault";

/// Run the protected resource, which checks fencing tokens.
#[derive(Args, Clone, Debug)]
pub struct VaultArgs {
    /// Where to listen for clients
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: String,
    /// Directory for the operation log
    #[arg(long, value_name = "DIR")]
    pub data_dir: PathBuf,
    /// Seeded bugs to enable
    #[command(flatten)]
    pub switches: VaultSwitches,
}

/// The protected resource's in-memory state, with no I/O or clock access.
#[derive(Debug, Default)]
pub struct Contents {
    switches: VaultSwitches,
    accepted: Vec<VaultEntry>,
    keys: BTreeMap<String, Entry>,
}

#[derive(Debug, Default)]
struct Entry {
    v: Value,
    token: u64,
    seq: u64,
    token_max: u64,
}

impl Contents {
    /// Creates an empty state with the given seeded bugs.
    pub fn new(switches: VaultSwitches) -> Contents {
        Contents {
            switches,
            ..Contents::default()
        }
    }

    /// Checks an operation's fencing token, applies the operation and returns its log entry.
    ///
    /// # Errors
    /// The highest token seen for the key, when that is greater than the operation's.
    pub fn offer(
        &mut self,
        op: VaultOp,
        key: String,
        token: u64,
        v: Value,
    ) -> Result<VaultEntry, u64> {
        let token_max = self.keys.get(&key).map_or(0, |entry| entry.token_max);
        // Seeded bug `--no-fencing`: the token is not checked.
        if token < token_max && !self.switches.no_fencing {
            return Err(token_max);
        }
        let entry = VaultEntry {
            seq: self.accepted.len() as u64 + 1,
            op,
            key,
            token,
            v,
        };
        self.apply(entry.clone());
        Ok(entry)
    }

    fn apply(&mut self, accepted: VaultEntry) {
        let entry = self.keys.entry(accepted.key.clone()).or_default();
        match accepted.op {
            VaultOp::Put => entry.v = accepted.v.clone(),
            VaultOp::Delete => entry.v = Value::Null,
            VaultOp::Fence => {}
        }
        entry.token = accepted.token;
        entry.seq = accepted.seq;
        entry.token_max = entry.token_max.max(accepted.token);
        self.accepted.push(accepted);
    }

    /// The entry for `key`; null with token 0 if it was never written.
    pub fn get(&self, key: &str) -> VaultValue {
        let absent = Entry::default();
        let entry = self.keys.get(key).unwrap_or(&absent);
        VaultValue {
            v: entry.v.clone(),
            token: entry.token,
            seq: entry.seq,
        }
    }
}

/// Whether an operation may replace a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Constraint {
    None,
    Unique,
}

enum Refusal {
    StaleToken { max: u64 },
    Duplicate,
}

/// A request to the thread that owns the protected resource's state.
enum VaultRequest {
    Offer(
        VaultOp,
        String,
        u64,
        Value,
        Constraint,
        oneshot::Sender<Result<u64, Refusal>>,
    ),
    Get(String, oneshot::Sender<VaultValue>),
    Log(oneshot::Sender<Vec<VaultEntry>>),
}

/// Runs the protected resource in its own runtime until it is terminated.
///
/// # Errors
/// The address cannot be bound, the data directory cannot be used, or the disk fails later on.
pub fn vault(args: VaultArgs) -> Result<(), Error> {
    web::single_thread_runtime()?.block_on(async {
        let listener = web::bind(&args.listen).await?;
        let (contents, file, _lock) = recover_state(&args.data_dir, args.switches)?;
        let (requests, request_receiver) = mpsc::channel(BATCH_MAX);
        let (result_sender, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name("keeper".to_owned());
        let started = thread
            .spawn(move || result_sender.send(process_requests(contents, file, request_receiver)));
        started.map_err(Error::start_error_mapper("keeper thread"))?;
        tokio::select! {
            result = stopped => result.unwrap_or(Err(Error::Died("keeper"))),
            () = web::serve(listener, Routes { requests }) => Ok(()),
        }
    })
}

/// Reads the accepted operations, in order, from the data directory of a stopped protected
/// resource.
///
/// # Errors
/// The directory is in use, or its file is missing or damaged.
pub fn accepted(directory: &Path) -> Result<Vec<VaultEntry>, Error> {
    let path = directory.join(FILE);
    path.metadata()
        .map_err(Error::file_error_mapper("open", &path))?;
    let (contents, ..) = recover_state(directory, VaultSwitches::default())?;
    Ok(contents.accepted)
}

fn recover_state(
    directory: &Path,
    switches: VaultSwitches,
) -> Result<(Contents, FrameFile, File), Error> {
    let lock = lock_directory(directory)?;
    let path = directory.join(FILE);
    if !path.exists() {
        let mut file = FrameFile::create(&directory.join("vault.new"), Sync::Always)?;
        file.append(&[])?;
        replace(file, &path)?;
    }
    let mut contents = Contents::new(switches);
    let (file, _) = FrameFile::open(&path, Sync::Always, |frame| {
        for entry in serde_json::Deserializer::from_slice(frame).into_iter() {
            contents.apply(entry.map_err(|e| Error::damaged_file(&path, e))?);
        }
        Ok(())
    })?;
    Ok((contents, file, lock))
}

/// Processes requests in arrival order, and responds to each batch after syncing it.
fn process_requests(
    mut contents: Contents,
    mut file: FrameFile,
    mut request_receiver: mpsc::Receiver<VaultRequest>,
) -> Result<(), Error> {
    let mut batch = Vec::new();
    while request_receiver.blocking_recv_many(&mut batch, BATCH_MAX) > 0 {
        let mut frame = Vec::new();
        // Reads are deferred too, so that they never return unsynced data.
        let mut responses: Vec<Box<dyn FnOnce()>> = Vec::new();
        for request in batch.drain(..) {
            match request {
                VaultRequest::Offer(op, key, token, v, constraint, reply) => {
                    let outcome =
                        if constraint == Constraint::Unique && !contents.get(&key).v.is_null() {
                            Err(Refusal::Duplicate)
                        } else {
                            contents
                                .offer(op, key, token, v)
                                .map_err(|max| Refusal::StaleToken { max })
                        };
                    if let Ok(entry) = &outcome {
                        frame.extend_from_slice(&line(entry));
                    }
                    let response = outcome.map(|entry| entry.seq);
                    responses.push(Box::new(move || _ = reply.send(response)));
                }
                VaultRequest::Get(key, reply) => {
                    let response = contents.get(&key);
                    responses.push(Box::new(move || _ = reply.send(response)));
                }
                VaultRequest::Log(reply) => {
                    let response = contents.accepted.clone();
                    responses.push(Box::new(move || _ = reply.send(response)));
                }
            }
        }
        if !frame.is_empty() {
            file.append(&frame)?;
        }
        responses.into_iter().for_each(|response| response());
    }
    Ok(())
}

struct Routes {
    requests: mpsc::Sender<VaultRequest>,
}

impl Service for Routes {
    async fn call(&self, call: Call) -> Result<Answer, Failure> {
        match call.path.as_str() {
            "/health" => ok(&crate::api::Done {}),
            "/put" => {
                let VaultPut { key, v, token } = call.parse()?;
                self.submit_write(VaultOp::Put, key, token, v, Constraint::None)
                    .await
            }
            "/insert" => {
                let VaultPut { key, v, token } = call.parse()?;
                self.submit_write(VaultOp::Put, key, token, v, Constraint::Unique)
                    .await
            }
            "/fence" => {
                let VaultFence { key, token } = call.parse()?;
                self.submit_write(VaultOp::Fence, key, token, Value::Null, Constraint::None)
                    .await
            }
            "/delete" => {
                let VaultFence { key, token } = call.parse()?;
                self.submit_write(VaultOp::Delete, key, token, Value::Null, Constraint::None)
                    .await
            }
            "/get" => {
                let VaultKey { key } = call.parse()?;
                ok(&self
                    .send_request(|reply| VaultRequest::Get(key, reply))
                    .await?)
            }
            "/log" => {
                let entries = self.send_request(VaultRequest::Log).await?;
                let (lines, body) = mpsc::channel(16);
                tokio::spawn(async move {
                    for entry in entries {
                        if lines.send(line(&entry)).await.is_err() {
                            return;
                        }
                    }
                });
                stream(body)
            }
            _ => Err(Failure::definite(StatusCode::NOT_FOUND, "no-route")),
        }
    }
}

impl Routes {
    async fn submit_write(
        &self,
        op: VaultOp,
        key: String,
        token: u64,
        v: Value,
        constraint: Constraint,
    ) -> Result<Answer, Failure> {
        match self
            .send_request(|reply| VaultRequest::Offer(op, key, token, v, constraint, reply))
            .await?
        {
            Ok(seq) => ok(&VaultAck { seq }),
            Err(Refusal::Duplicate) => Err(Failure::definite(StatusCode::CONFLICT, "duplicate")),
            Err(Refusal::StaleToken { max }) => {
                let mut failure = Failure::definite(StatusCode::CONFLICT, "stale-token");
                failure.body.max = Some(max);
                Err(failure)
            }
        }
    }

    async fn send_request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> VaultRequest,
    ) -> Result<T, Failure> {
        let (reply, response) = oneshot::channel();
        let stopping = || {
            let mut failure = Failure::definite(StatusCode::SERVICE_UNAVAILABLE, "unknown");
            failure.body.definite = false;
            failure.with("the vault is stopping")
        };
        self.requests
            .send(request(reply))
            .await
            .map_err(|_| stopping())?;
        response.await.map_err(|_| stopping())
    }
}

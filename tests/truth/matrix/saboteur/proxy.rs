//! The saboteur's message handling: a state machine without I/O.
//!
//! Messages stay untyped JSON, so that the fields that a defect does not concern pass unchanged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize as _;
use serde_json::{Map, Value, json};

use super::forge::{self, WriteExamples};
use crate::order::{Instruction, RefusalTarget, Request};
use crate::profile::{GROUPS, WorkloadProfile};

const NOW: Duration = Duration::ZERO;
/// The latency of a forged reply.
const LATENCY: Duration = Duration::from_millis(5);
/// The delay of the reply when a notification is withheld, equal to that of an empty poll.
const SILENT_POLL: Duration = Duration::from_millis(100);
/// The delay before a duplicate write, long enough for other writes to intervene.
const REPEAT_AFTER: Duration = Duration::from_millis(100);
/// The first id of the proxy's own requests, above all ids of the harness.
const FIRST_OWN_ID: u64 = 1 << 52;

/// An action for the I/O loop. Messages are sent after the given delay.
#[derive(Debug, PartialEq)]
pub enum Output {
    ToHarness(Value, Duration),
    ToClient(Value, Duration),
    /// The defect had this effect.
    Effect(String),
}

/// Why a request was sent to the client.
#[derive(Debug, Clone, Copy)]
enum RequestPurpose {
    Relay,
    Repetition,
    Snapshot,
}

pub struct Proxy {
    /// The directory of the node on which the proxy runs, which is named after that node.
    pub node_dir: PathBuf,
    profile: WorkloadProfile,
    is_sharded: bool,
    instruction: Option<Instruction>,
    /// The invocations that await the client's response, by id.
    pending: BTreeMap<u64, (RequestPurpose, Value)>,
    next_own_id: u64,
    examples: WriteExamples,
    /// The latest `write` of each key since writes are duplicated.
    latest_writes: BTreeMap<String, Value>,
    /// The server that each thread addressed last, which also serves its watch.
    servers: BTreeMap<u64, String>,
    /// The threads whose last operation waited for notifications.
    watching: BTreeSet<u64>,
    /// The threads whose watch is silent, until they replace it.
    silenced: BTreeSet<u64>,
    /// The results of reads at the time of the freeze; `None` until they are requested.
    snapshot: Option<Vec<(Request, Value)>>,
}

fn request_of(invoke: &Value) -> Request {
    Request::deserialize(invoke).expect("the harness sends valid invocations")
}

fn thread_of(invoke: &Value) -> u64 {
    let thread = invoke["thread"].as_u64();
    thread.or(invoke["process"].as_u64()).unwrap_or(0)
}

fn is_workload_invoke(message: &Value) -> bool {
    message["x"] == "invoke"
        && message["f"] != "status"
        && message["f"] != systems::protocol::REPLICA_STATE
}

impl Proxy {
    pub fn new(profile: WorkloadProfile, is_sharded: bool) -> Proxy {
        Proxy {
            node_dir: PathBuf::new(),
            profile,
            is_sharded,
            instruction: None,
            pending: BTreeMap::new(),
            next_own_id: FIRST_OWN_ID,
            examples: WriteExamples::default(),
            latest_writes: BTreeMap::new(),
            servers: BTreeMap::new(),
            watching: BTreeSet::new(),
            silenced: BTreeSet::new(),
            snapshot: None,
        }
    }

    /// Starts, continues or ends a defect.
    pub fn set_instruction(&mut self, instruction: Option<Instruction>) {
        if instruction == Some(Instruction::Silence) && self.instruction.is_none() {
            self.silenced = self.watching.clone();
        }
        self.instruction = instruction;
    }

    /// Handles a message from the harness.
    pub fn handle_request(&mut self, message: Value) -> Vec<Output> {
        let mut outputs = Vec::new();
        if is_workload_invoke(&message) {
            let request = request_of(&message);
            self.track_thread_state(&message, &request);
            if let Some((mut reply, delay, effect)) =
                self.forge_reply_if_blocked(&message, &request)
            {
                reply["id"] = message["id"].clone();
                self.add_shard_group_to_reply(&request, &mut reply);
                return vec![Output::Effect(effect), Output::ToHarness(reply, delay)];
            }
            outputs = self.request_stale_snapshot(&message);
        }
        if let Some(id) = message["id"].as_u64() {
            self.pending
                .insert(id, (RequestPurpose::Relay, message.clone()));
        }
        outputs.push(Output::ToClient(message, NOW));
        outputs
    }

    /// Handles a message from the client.
    pub fn handle_reply(&mut self, mut reply: Value) -> Vec<Output> {
        let pending = reply["id"].as_u64().and_then(|id| self.pending.remove(&id));
        let Some((purpose, invoke)) = pending else {
            return vec![Output::ToHarness(reply, NOW)];
        };
        let request = request_of(&invoke);
        match purpose {
            RequestPurpose::Relay if is_workload_invoke(&invoke) => {
                self.add_shard_group_to_reply(&request, &mut reply);
                self.forward_reply(&invoke, &request, reply)
            }
            RequestPurpose::Relay => {
                if self.is_sharded && invoke["f"] == "status" && reply["x"] == "ok" {
                    reply["value"] = to_sharded_status(reply["value"].take());
                }
                vec![Output::ToHarness(reply, NOW)]
            }
            _ if reply["x"] != "ok" => Vec::new(),
            RequestPurpose::Repetition => {
                vec![Output::Effect(format!("applied `{}` twice", request.f))]
            }
            RequestPurpose::Snapshot => {
                let snapshot = self.snapshot.get_or_insert_default();
                snapshot.push((request, reply["value"].take()));
                Vec::new()
            }
        }
    }

    fn track_thread_state(&mut self, invoke: &Value, request: &Request) {
        let thread = thread_of(invoke);
        if let Some(node) = invoke["node"].as_str() {
            self.servers.insert(thread, node.to_owned());
        }
        if self.profile.reply_if_no_notification(&request.f).is_some() {
            self.watching.insert(thread);
        } else {
            self.watching.remove(&thread);
            self.silenced.remove(&thread);
        }
    }

    fn is_addressed_to(&self, invoke: &Value, server: &str) -> bool {
        let addressed = self.servers.get(&thread_of(invoke));
        addressed.is_some_and(|addressed| addressed == server)
    }

    /// The forged reply, its delay and the effect, if the defect blocks this operation.
    fn forge_reply_if_blocked(
        &self,
        invoke: &Value,
        request: &Request,
    ) -> Option<(Value, Duration, String)> {
        let f = &request.f;
        match self.instruction.as_ref()? {
            Instruction::Refuse(victim) if self.matches_refusal_target(victim, invoke, request) => {
                let reply = json!({"x": "fail", "error": "unavailable: refused by the saboteur"});
                Some((reply, LATENCY, format!("refused `{f}`")))
            }
            Instruction::Drop if self.profile.is_write(request) => {
                let reply =
                    json!({"x": "ok", "value": self.examples.forge_acknowledgement(request)?});
                Some((reply, LATENCY, format!("dropped `{f}`")))
            }
            Instruction::Stall => {
                let timeout = Duration::from_millis(invoke["timeout_ms"].as_u64()?);
                let reply = json!({"x": "info", "error": "timeout"});
                Some((reply, timeout, format!("let `{f}` time out")))
            }
            _ => None,
        }
    }

    fn matches_refusal_target(
        &self,
        victim: &RefusalTarget,
        invoke: &Value,
        request: &Request,
    ) -> bool {
        match victim {
            RefusalTarget::Kind(kind) => self.profile.operation_kind(request) == *kind,
            RefusalTarget::Key(key) => self.profile.operation_key(request) == Some(key),
            RefusalTarget::Group(group) => self.profile.shard_group(request) == Some(group),
            RefusalTarget::Server(server) => self.is_addressed_to(invoke, server),
            RefusalTarget::Client(client) => self.node_dir.ends_with(client),
            RefusalTarget::HalfOfWrites => {
                let is_even = invoke["id"].as_u64().is_some_and(|id| id.is_multiple_of(2));
                is_even && self.profile.is_write(request)
            }
        }
    }

    /// Reads the state of a frozen server, once, on the thread of the next operation.
    fn request_stale_snapshot(&mut self, next: &Value) -> Vec<Output> {
        let (Some(Instruction::Freeze { server, reads }), None) =
            (self.instruction.clone(), &self.snapshot)
        else {
            return Vec::new();
        };
        self.snapshot = Some(Vec::new());
        let send = |read: Request| {
            let mut invoke = next.clone();
            invoke["node"] = server.as_str().into();
            invoke["f"] = read.f.into();
            invoke["key"] = read.key;
            invoke["value"] = read.value;
            self.send_proxy_request(RequestPurpose::Snapshot, invoke, NOW)
        };
        reads.into_iter().map(send).collect()
    }

    fn send_proxy_request(
        &mut self,
        purpose: RequestPurpose,
        mut invoke: Value,
        delay: Duration,
    ) -> Output {
        invoke["id"] = self.next_own_id.into();
        self.pending
            .insert(self.next_own_id, (purpose, invoke.clone()));
        self.next_own_id += 1;
        Output::ToClient(invoke, delay)
    }

    /// Repeats the `write` that this one has replaced. A duplicate is visible only after another
    /// write of its key, and on a slow host none may fall within [`REPEAT_AFTER`].
    fn repeat_overwritten_write(&mut self, invoke: &Value, request: &Request) -> Option<Output> {
        let key = (request.f == "write").then(|| request.key.to_string())?;
        let overwritten = self.latest_writes.insert(key, invoke.clone())?;
        Some(self.send_proxy_request(RequestPurpose::Repetition, overwritten, NOW))
    }

    /// Passes on the reply to an operation, changed by the defect.
    fn forward_reply(
        &mut self,
        invoke: &Value,
        request: &Request,
        mut reply: Value,
    ) -> Vec<Output> {
        let frozen = match &self.instruction {
            Some(Instruction::Freeze { server, reads }) if self.is_addressed_to(invoke, server) => {
                Some(reads.contains(request))
            }
            _ => None,
        };
        let is_ok = reply["x"] == "ok";
        let mut outputs = Vec::new();
        if let Some(mut silent) = self.profile.reply_if_no_notification(&request.f)
            && (frozen.is_some() || self.silenced.contains(&thread_of(invoke)))
        {
            if is_ok && !reply["value"].is_null() {
                outputs.push(Output::Effect("withheld a notification".to_owned()));
            }
            silent["id"] = reply["id"].take();
            outputs.push(Output::ToHarness(silent, SILENT_POLL));
            return outputs;
        }
        if is_ok && self.profile.is_write(request) {
            self.examples.record_write(request, &reply["value"]);
            if self.instruction == Some(Instruction::Duplicate) {
                outputs.push(self.send_proxy_request(
                    RequestPurpose::Repetition,
                    invoke.clone(),
                    REPEAT_AFTER,
                ));
                outputs.extend(self.repeat_overwritten_write(invoke, request));
            }
        } else if let Some(is_in_snapshot) = frozen
            && is_ok
            && self.profile.is_data_read(request)
        {
            let stale = if is_in_snapshot {
                self.get_or_insert_snapshot_result(request, &reply["value"])
            } else {
                forge::empty_read_result(&request.value, &reply["value"])
            };
            if stale != reply["value"] {
                let effect = format!("served `{}` from a frozen state", request.f);
                outputs.push(Output::Effect(effect));
                reply["value"] = stale;
            }
        }
        outputs.push(Output::ToHarness(reply, NOW));
        outputs
    }

    /// The result of a read in the snapshot. If it is missing, `current` is stored and returned.
    fn get_or_insert_snapshot_result(&mut self, read: &Request, current: &Value) -> Value {
        let snapshot = self.snapshot.get_or_insert_default();
        if let Some((_, result)) = snapshot.iter().find(|(other, _)| other == read) {
            return result.clone();
        }
        snapshot.push((read.clone(), current.clone()));
        current.clone()
    }

    fn add_shard_group_to_reply(&self, request: &Request, reply: &mut Value) {
        if let Some(group) = self
            .profile
            .shard_group(request)
            .filter(|_| self.is_sharded)
        {
            reply["group"] = group.into();
        }
    }
}

/// Converts a status to that of a sharded system whose groups all have the same leader and term.
fn to_sharded_status(mut status: Value) -> Value {
    let ready = status.as_object_mut().and_then(|all| all.remove("ready"));
    let groups = GROUPS.map(|group| (group.to_owned(), status.clone()));
    let mut sharded = json!({"groups": Map::from_iter(groups)});
    if let Some(ready) = ready {
        sharded["ready"] = ready;
    }
    sharded
}

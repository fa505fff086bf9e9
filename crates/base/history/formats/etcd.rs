//! The report of etcd's robustness tests: `client-*/operations.json`, one JSON object per
//! operation.
//!
//! Operations are converted for the `etcd` model. All clients share one clock. An operation that
//! returned an error is indeterminate, unless the error is a response from the store.

use std::path::PathBuf;

use rustc_hash::FxHashMap;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::builder::HistoryBuilder;
use crate::error::Error;
use crate::event::{Event, Kind, Process};
use crate::format::{Format, Options, Read, Reader};
use crate::header::Header;
use crate::history::History;
use crate::source::Source;

pub(super) struct Etcd;

impl Format for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn about(&self) -> &'static str {
        "a report of etcd's robustness tests: the whole directory, or one client's operations.json"
    }

    fn recognises(&self, begin: &[u8]) -> bool {
        let text = begin.trim_ascii_start();
        let text = text.strip_prefix(b"{").unwrap_or_default();
        text.trim_ascii_start().starts_with(b"\"ClientId\"")
    }
}

impl Reader for Etcd {
    fn read(&self, source: &mut Source<'_>, _: &Options) -> Result<History, Error> {
        let mut operations = ImportedOps::default();
        operations.read_client_file(source)?;
        build_history(operations.all)
    }
}

pub(super) fn read_client_files(files: &[PathBuf], options: &Options) -> Result<Read, Error> {
    let mut operations = ImportedOps::default();
    let mut damage = None;
    for file in files {
        let mut source = Source::open(file)?;
        source.set_memory_limit(options.bytes_max);
        operations.read_client_file(&mut source).map_err(|error| {
            let mut parts = file.iter().rev().map(|part| part.display().to_string());
            let name = parts.next().unwrap_or_default();
            let directory = parts.next().unwrap_or_default();
            Error::InFile {
                file: format!("{directory}/{name}"),
                error: Box::new(error),
            }
        })?;
        damage = damage.or(source.take_damage());
    }
    Ok(Read::new(
        build_history(operations.all)?,
        Etcd.name(),
        damage,
    ))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Operation {
    client_id: u64,
    input: Request,
    call: u64,
    output: Response,
    r#return: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    r#type: String,
    #[serde(default)]
    range: Option<Range>,
    #[serde(default)]
    txn: Option<Txn>,
    #[serde(default)]
    lease_grant: Option<Lease>,
    #[serde(default)]
    lease_revoke: Option<Lease>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Range {
    start: String,
    end: String,
    limit: u64,
    keys_only: bool,
    revision: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Txn {
    #[serde(default)]
    conditions: Option<Vec<Condition>>,
    #[serde(default)]
    operations_on_success: Option<Vec<TxnOp>>,
    #[serde(default)]
    operations_on_failure: Option<Vec<TxnOp>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Condition {
    key: String,
    expected_revision: i64,
    expected_version: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TxnOp {
    r#type: String,
    #[serde(default)]
    range: Range,
    #[serde(default)]
    put: Put,
    #[serde(default)]
    delete: Key,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Put {
    key: String,
    value: ValueOrHash,
    #[serde(rename = "LeaseID")]
    lease: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Key {
    key: String,
}

#[derive(Deserialize)]
struct Lease {
    #[serde(rename = "LeaseID", default)]
    id: i64,
}

/// A value, or the hash of a long one. Puts in transactions record long values in full.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct ValueOrHash {
    value: String,
    hash: u64,
}

impl ValueOrHash {
    fn to_json(&self) -> Value {
        match self.hash {
            0 if self.value.len() < HASHED_FROM_LEN => json!(self.value),
            0 => json!(fnv1a_hash(self.value.as_bytes())),
            hash => json!(hash),
        }
    }
}

/// The length in bytes from which values are hashed.
const HASHED_FROM_LEN: usize = 20;

fn fnv1a_hash(bytes: &[u8]) -> u64 {
    let hash = bytes.iter().fold(0x811c_9dc5u32, |hash, &byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    u64::from(hash)
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Response {
    range: Option<OpResult>,
    txn: Option<TxnResult>,
    revision: i64,
    client_error: String,
    error: String,
    persisted: bool,
    partial_response: bool,
}

/// The result of a range request or of one operation in a transaction.
#[derive(Deserialize, Default)]
#[serde(default)]
struct OpResult {
    #[serde(rename = "KVs")]
    kvs: Option<Vec<Entry>>,
    #[serde(rename = "Count")]
    count: u64,
    #[serde(rename = "Deleted")]
    deleted: u64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Entry {
    key: String,
    value: ValueOrHash,
    mod_revision: i64,
    version: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct TxnResult {
    failure: bool,
    results: Option<Vec<OpResult>>,
}

/// Why a recorded request cannot be converted.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("unknown request type `{0}`")]
    UnknownType(String),
    #[error("a request of type `{0}` has no body of that type")]
    MissingBody(String),
    #[error("unknown transaction operation type `{0}`")]
    UnknownTxnOp(String),
}

/// An etcd request, converted to a function, an argument, and a result or error.
struct ImportedOp {
    time: (u64, u64),
    client: u64,
    f: &'static str,
    input: Value,
    /// The response, or the error text that etcd's client recorded.
    result: Result<Value, String>,
}

#[derive(Default)]
struct ImportedOps {
    all: Vec<ImportedOp>,
    /// The total size of the input, as an estimate of the memory that the operations' values use.
    bytes: usize,
}

impl ImportedOps {
    fn read_client_file(&mut self, source: &mut Source<'_>) -> Result<(), Error> {
        let text = source.read_to_end()?;
        self.bytes += text.len();

        let mut operations = serde_json::Deserializer::from_slice(&text).into_iter::<Operation>();
        while let Some(operation) = operations.next() {
            let operation =
                operation.map_err(|error| Error::from_json(error.line().max(1), &error))?;
            let imported = operation.into_imported_op().map_err(|error| {
                let end = &text[..operations.byte_offset()];
                let line = memchr::memchr_iter(b'\n', end).count() + 1;
                Error::Malformed {
                    line,
                    column: 0,
                    message: error.to_string(),
                }
            })?;
            source.check_memory((self.bytes + self.all.len() * size_of::<ImportedOp>()) as u64)?;
            self.all.push(imported);
        }
        Ok(())
    }
}

impl Range {
    fn to_json(&self) -> Value {
        let mut map = json!({"key": self.start});
        let optional = [
            ("end", json!(self.end), !self.end.is_empty()),
            ("limit", json!(self.limit), self.limit > 0),
            ("keys_only", json!(true), self.keys_only),
            ("revision", json!(self.revision), self.revision > 0),
        ];
        for (name, value, is_set) in optional {
            if is_set {
                map[name] = value;
            }
        }
        map
    }
}

impl TxnOp {
    fn function_and_argument(&self) -> Result<(&'static str, Value), RequestError> {
        Ok(match self.r#type.as_str() {
            "range-operation" => ("get", self.range.to_json()),
            "put-operation" => {
                let mut put = json!({"key": self.put.key, "value": self.put.value.to_json()});
                if self.put.lease != 0 {
                    put["lease"] = json!(self.put.lease);
                }
                ("put", put)
            }
            "delete-operation" => ("delete", json!({"key": self.delete.key})),
            other => return Err(RequestError::UnknownTxnOp(other.to_owned())),
        })
    }
}

impl Txn {
    fn function_and_argument(&self) -> Result<(&'static str, Value), RequestError> {
        let conditions = self.conditions.as_deref().unwrap_or_default();
        let success = self.operations_on_success.as_deref().unwrap_or_default();
        let failure = self.operations_on_failure.as_deref().unwrap_or_default();
        if let ([], [only], []) = (conditions, success, failure) {
            return only.function_and_argument();
        }
        let parts = |parts: &[TxnOp]| {
            let parts = parts.iter().map(|part| {
                let (f, input) = part.function_and_argument()?;
                Ok(json!({ f: input }))
            });
            parts.collect::<Result<Vec<Value>, RequestError>>()
        };
        let compare = conditions
            .iter()
            .map(|condition| match condition.expected_version {
                0 => json!({"key": condition.key, "revision": condition.expected_revision}),
                version => json!({"key": condition.key, "version": version}),
            });
        let input = json!({
            "compare": compare.collect::<Vec<Value>>(),
            "success": parts(success)?,
            "failure": parts(failure)?,
        });
        Ok(("txn", input))
    }
}

impl Request {
    fn function_and_argument(&self) -> Result<(&'static str, Value), RequestError> {
        let kind = self.r#type.as_str();
        let missing = || RequestError::MissingBody(kind.to_owned());
        match kind {
            "range" => Ok(("get", self.range.as_ref().ok_or_else(missing)?.to_json())),
            "txn" => self
                .txn
                .as_ref()
                .ok_or_else(missing)?
                .function_and_argument(),
            "leaseGrant" => {
                let lease = self.lease_grant.as_ref().ok_or_else(missing)?;
                Ok(("grant", json!({"lease": lease.id})))
            }
            "leaseRevoke" => {
                let lease = self.lease_revoke.as_ref().ok_or_else(missing)?;
                Ok(("revoke", json!({"lease": lease.id})))
            }
            "defragment" => Ok(("defragment", Value::Null)),
            "compact" => Ok(("compact", Value::Null)),
            other => Err(RequestError::UnknownType(other.to_owned())),
        }
    }
}

impl OpResult {
    fn to_json(&self, f: &str) -> Value {
        let entry = |entry: &Entry| {
            json!({
                "key": entry.key,
                "value": entry.value.to_json(),
                "revision": entry.mod_revision,
                "version": entry.version,
            })
        };
        match f {
            "get" => {
                let kvs = self.kvs.iter().flatten().map(entry).collect::<Vec<Value>>();
                json!({"kvs": kvs, "count": self.count})
            }
            "delete" => json!({"deleted": self.deleted}),
            _ => json!({}),
        }
    }
}

impl Operation {
    fn into_imported_op(self) -> Result<ImportedOp, RequestError> {
        let (f, input) = self.input.function_and_argument()?;
        let result = self.output;
        let is_known = !result.persisted && !result.partial_response && result.error.is_empty();
        let result = match (is_known, result.client_error.as_str()) {
            (true, "") => Ok(result.to_json(f, &input)),
            (true, error) => Err(error.to_owned()),
            (false, _) => Err(result.error),
        };
        Ok(ImportedOp {
            time: (self.call, self.r#return.max(self.call)),
            client: self.client_id,
            f,
            input,
            result,
        })
    }
}

impl Response {
    fn to_json(&self, f: &str, input: &Value) -> Value {
        let results = self.txn.as_ref().and_then(|txn| txn.results.as_deref());
        let results = results.unwrap_or_default();
        let mut result = match (f, &self.range, &self.txn) {
            ("get", Some(range), _) => range.to_json(f),
            ("txn", _, Some(txn)) => {
                let invoked = &input[if txn.failure { "failure" } else { "success" }];
                let invoked = invoked.as_array().into_iter().flatten();
                let f_of = |part: &Value| {
                    let part = part.as_object().and_then(|part| part.keys().next());
                    part.cloned().unwrap_or_default()
                };
                let results = invoked
                    .zip(results)
                    .map(|(part, found)| found.to_json(&f_of(part)));
                json!({"succeeded": !txn.failure, "results": results.collect::<Vec<Value>>()})
            }
            _ => results
                .first()
                .map_or_else(|| json!({}), |found| found.to_json(f)),
        };
        if self.revision > 0 {
            result["revision"] = json!(self.revision);
        }
        result
    }
}

/// Builds a history from the operations, with events in time order.
fn build_history(mut operations: Vec<ImportedOp>) -> Result<History, Error> {
    operations.sort_by_key(|op| op.time);
    let mut lanes: FxHashMap<u64, Vec<u64>> = FxHashMap::default();
    let mut events: Vec<(u64, bool, Event)> = Vec::with_capacity(2 * operations.len());
    for op in operations {
        let (call, end) = op.time;
        // Concurrent operations of one client become separate processes.
        let lanes = lanes.entry(op.client).or_default();
        let free = lanes.iter().position(|&until| until < call);
        let lane = free.unwrap_or(lanes.len());
        lanes.resize(lanes.len().max(lane + 1), end);
        lanes[lane] = end;
        let process = match lane {
            0 => Process::Number(op.client),
            _ => Process::Name(format!("{}/{}", op.client, lane + 1)),
        };
        let (kind, value, error) = match op.result {
            Ok(result) => (Kind::Ok, result, None),
            Err(error) => (Kind::Info, Value::Null, Some(error)),
        };
        let invoked = Event::new(call, process.clone(), Kind::Invoke, op.f, op.input);
        let mut completed = Event::new(end, process, kind, op.f, value);
        completed.error = error;
        // At equal timestamps invocations come first, so the operations are concurrent.
        events.push((call, false, invoked));
        events.push((end, true, completed));
    }
    events.sort_by_key(|&(time, is_completion, _)| (time, is_completion));
    let mut builder = HistoryBuilder::new(Header::new("etcd", &["linearizable"]));
    for (_, _, event) in &events {
        builder.push(event)?;
    }
    let mut history = builder.finish();
    history.is_imported = true;
    Ok(history)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::{read_bytes, read_path};

    fn operation_json(client: u64, call: u64, input: &str, output: &str) -> String {
        format!(
            r#"{{
  "ClientId": {client}, "Input": {{{input}}}, "Call": {call}, "Output": {{{output}}}, "Return": {}
}}"#,
            call + 5
        )
    }

    const PUT: &str = r#""Type": "txn", "Range": null, "Txn": {"Conditions": null,
        "OperationsOnSuccess": [{"Type": "put-operation", "Put": {"Key": "a", "Value": {"Value": "x"}}}]}"#;
    const GET: &str =
        r#""Type": "range", "Range": {"Start": "a", "End": "", "Limit": 0, "Revision": 0}"#;

    #[test]
    fn requests_become_operations() {
        let done = r#""Txn": {"Failure": false, "Results": [{"KVs": null}]}, "Revision": 2"#;
        let found = r#""Range": {"KVs": [{"Key": "a", "Value": {"Value": "x"}, "ModRevision": 2,
            "Version": 1}], "Count": 1}, "Revision": 2, "member-id": "8e9e05c52164694d""#;
        let changes = r#""Type": "txn", "Txn": {"Conditions": [{"Key": "a", "ExpectedRevision": 2}],
            "OperationsOnSuccess": [{"Type": "delete-operation", "Delete": {"Key": "a"}}],
            "OperationsOnFailure": [{"Type": "range-operation", "Range": {"Start": "a", "End": "b"}}]}"#;
        let deleted = r#""Txn": {"Results": [{"Deleted": 1}]}, "Revision": 3"#;
        let text = [
            operation_json(1, 10, PUT, done),
            operation_json(2, 11, GET, found),
            operation_json(1, 20, changes, deleted),
            operation_json(3, 21, PUT, r#""Error": "timeout""#),
        ];
        let read = read_bytes(text.join("\n").as_bytes()).unwrap();
        assert_eq!((read.format, read.history.len()), ("etcd", 8));
        let ops: Vec<_> = read.history.ops().collect();
        assert_eq!(ops[0].f(), "put");
        assert_eq!(ops[0].input().to_json(), json!({"key": "a", "value": "x"}));
        let output = |at: usize| ops[at].output().unwrap().to_json();
        assert_eq!(output(0), json!({"revision": 2}));
        let entry = json!({"key": "a", "value": "x", "revision": 2, "version": 1});
        assert_eq!(
            output(1),
            json!({"revision": 2, "count": 1, "kvs": [entry]})
        );
        assert_eq!(
            ops[2].input().to_json(),
            json!({
                "compare": [{"key": "a", "revision": 2}],
                "success": [{"delete": {"key": "a"}}],
                "failure": [{"get": {"key": "a", "end": "b"}}],
            })
        );
        assert_eq!(
            output(2),
            json!({"revision": 3, "succeeded": true, "results": [{"deleted": 1}]})
        );
        assert_eq!(ops[3].error(), Some("timeout"));
        assert!(ops[3].output().is_none());
    }

    #[test]
    fn long_values_hash_equally_in_puts_and_reads() {
        let long = ValueOrHash {
            value: "foobar".repeat(4),
            hash: 0,
        };
        // The value that Go's hash/fnv computes.
        assert_eq!(fnv1a_hash(b"foobar"), 0xbf9c_f968);
        let hashed = ValueOrHash {
            value: String::new(),
            hash: fnv1a_hash(long.value.as_bytes()),
        };
        assert_eq!(long.to_json(), hashed.to_json());
    }

    #[test]
    fn client_files_are_merged_and_errors_name_their_file() {
        let directory = std::env::temp_dir().join(format!("schism-etcd-{}", std::process::id()));
        let write = |client: &str, text: &str| {
            std::fs::create_dir_all(directory.join(client)).unwrap();
            std::fs::write(directory.join(client).join("operations.json"), text).unwrap();
        };
        write("client-1", &operation_json(1, 10, PUT, r#""Revision": 2"#));
        let not_found = r#""Range": {"Count": 0}, "Revision": 1"#;
        write("client-2", &operation_json(2, 8, GET, not_found));
        let history = read_path(&directory).unwrap().history;
        let functions: Vec<&str> = history.events().map(|event| event.f()).collect();
        assert_eq!(functions, ["get", "put", "get", "put"]);
        write("client-2", "{\n\"ClientId\": \"x\"}");
        let error = read_path(&directory).unwrap_err().to_string();
        std::fs::remove_dir_all(&directory).unwrap();
        assert!(
            error.starts_with("client-2/operations.json: line 2, column 15: invalid type"),
            "{error}"
        );
    }
}

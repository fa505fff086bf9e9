//! The keys of etcd: ranges, transactions and leases, with the revisions of all changes.

use std::sync::Arc;

use history::{Header, History, Outcome, ValueRef};
use verdict::numbers::Numbers;

use crate::etcd::{
    self, Comparison, EtcdOp, INITIAL_REVISION, KeyState, Request, Response, Store, TxnOp,
    TxnOpResult,
};
use crate::model::{Model, RecordedOp, Shortcut, Timed};

/// The keys of etcd as one object.
pub struct Etcd {
    /// The lowest observed revision, if it implies more changes than were requested, which means
    /// that the store was modified before the history began.
    preexisting_revision: Option<i64>,
}

impl Model for Etcd {
    const NAME: &'static str = "etcd";
    const ABOUT: &'static str = "\
The whole key space of an etcd cluster that starts empty, including the revision of every change.
Every result must have the store's `revision`.

| function | argument | result |
|---|---|---|
| `get` | `{\"key\": k}`, and optionally `end` for a range, `limit` and `keys_only` | `{\"revision\": r, \"kvs\": [{\"key\", \"value\", \"revision\", \"version\"}], \"count\": n}` |
| `put` | `{\"key\", \"value\"}` | `revision` only |
| `delete` | `{\"key\": k}` | how many keys it `deleted` |
| `txn` | `{\"compare\", \"success\", \"failure\"}` | `succeeded` and `results` |
| `revoke` | the `lease` to revoke | `revision` only |

A `get` that asks for an explicit revision may legitimately return old data, so this model does
not check it.";
    const METHOD: &'static str = "\
The fast algorithm replays the revisions, in O(n k) time for k keys. It attributes unexplained
revisions to indeterminate operations or lease expiry, unless there are too many possibilities.";

    type State = Store;
    type Op = EtcdOp;

    fn of_header(_: &Header) -> Result<Etcd, String> {
        Ok(Etcd {
            preexisting_revision: None,
        })
    }

    fn knowing(self, history: &History) -> Etcd {
        let mut numbers = Numbers::default();
        let completed = history.ops().filter_map(|op| {
            let request = parse_request(op.f(), op.input(), &mut numbers).ok()??;
            let answer = parse_response(op.f(), op.output()?, &mut numbers)?;
            let made = request.did_create_revision(&answer) == Some(true);
            Some((answer.revision, answer.revision - i64::from(made)))
        });
        let first = completed.min();
        let lost = history.ops().filter(|op| op.outcome() == Outcome::Info);
        let most = INITIAL_REVISION + lost.count() as i64;
        Etcd {
            preexisting_revision: first
                .filter(|&(_, before)| before > most)
                .map(|(first, _)| first),
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<EtcdOp>, String> {
        if recorded.failed() {
            return Ok(None);
        }
        let Some(request) = parse_request(recorded.f, recorded.input, numbers)? else {
            return Ok(None);
        };
        let answer = recorded.output().map(|output| {
            let answer = parse_response(recorded.f, output, numbers);
            answer.map(Arc::new).ok_or("its result has no revision")
        });
        let answer = answer.transpose()?;
        if let Some(first) = self.preexisting_revision {
            return Err(format!(
                "the store was not new: the lowest observed revision, {first}, implies more \
                 changes than were requested"
            ));
        }
        let says_nothing = answer.is_none() && request.is_read_only();
        let request = Arc::new(request);
        Ok((!says_nothing).then_some(EtcdOp { request, answer }))
    }

    fn initial(&self) -> Store {
        Store::new()
    }

    fn heap_bytes(store: &Store) -> usize {
        store.keys.len() * size_of::<(Arc<str>, KeyState)>()
    }

    fn step(&self, store: &Store, op: &EtcdOp) -> Option<Store> {
        // Skip operations whose revision is unreachable from this state.
        let revision = op.answer.as_ref().map(|answer| answer.revision);
        let may_be = |revision| (store.revision..=store.revision + 1).contains(&revision);
        if !revision.is_none_or(may_be) {
            return None;
        }
        let (next, response_part) = store.apply_request(&op.request);
        let fits = op
            .answer
            .as_ref()
            .is_none_or(|answer| answer.matches(&response_part));
        fits.then_some(next)
    }

    fn shortcut(&self, ops: &[Timed<EtcdOp>]) -> Shortcut {
        etcd::check_by_replay(ops)
    }
}

/// Parses a request; `None` if it neither observes nor changes the current keys.
fn parse_request(
    f: &str,
    input: ValueRef<'_>,
    numbers: &mut Numbers,
) -> Result<Option<Request>, String> {
    let request = match f {
        "get" if input.get("revision").is_some() => return Ok(None),
        "get" | "put" | "delete" => parse_txn_op(f, input, numbers).map(|part| Request::Txn {
            expected: Vec::new(),
            then: vec![part],
            otherwise: Vec::new(),
        }),
        "txn" => parse_txn(input, numbers),
        "revoke" => integer_field(input, "lease").map(Request::Revoke),
        "grant" | "compact" | "defragment" => return Ok(None),
        _ => {
            return Err(
                "the model has no such function; it has `get`, `put`, `delete`, `txn` and \
                        `revoke`"
                    .to_owned(),
            );
        }
    };
    let request = request.ok_or("its argument is not valid for this function")?;
    Ok(Some(request))
}

fn string_field(value: ValueRef<'_>, key: &str) -> Option<Arc<str>> {
    value.get(key)?.as_str().map(Arc::from)
}

fn list_field<'v>(value: ValueRef<'v>, key: &str) -> impl Iterator<Item = ValueRef<'v>> {
    let list = value.get(key).and_then(ValueRef::as_list);
    list.into_iter().flatten()
}

fn integer_field(value: ValueRef<'_>, key: &str) -> Option<i64> {
    value.get(key)?.as_i64()
}

fn parse_txn_op(f: &str, input: ValueRef<'_>, numbers: &mut Numbers) -> Option<TxnOp> {
    let key = string_field(input, "key")?;
    Some(match f {
        "get" => TxnOp::Get {
            from: key,
            end: string_field(input, "end"),
            limit: integer_field(input, "limit").map_or(0, i64::unsigned_abs),
            keys_only: input.get("keys_only").and_then(ValueRef::as_bool) == Some(true),
        },
        "put" => TxnOp::Put {
            key,
            value: numbers.of(input.get("value")?),
            lease: integer_field(input, "lease").unwrap_or(0),
        },
        "delete" => TxnOp::Delete(key),
        _ => return None,
    })
}

fn parse_txn(input: ValueRef<'_>, numbers: &mut Numbers) -> Option<Request> {
    let expected = list_field(input, "compare").map(|expected| {
        Some(Comparison {
            key: string_field(expected, "key")?,
            revision: integer_field(expected, "revision"),
            version: integer_field(expected, "version"),
        })
    });
    let expected = expected.collect::<Option<Vec<Comparison>>>()?;
    let mut parts = |key| {
        let parts = list_field(input, key).map(|entry| {
            let (f, input) = entry.as_map()?.next()?;
            parse_txn_op(f, input, numbers)
        });
        parts.collect::<Option<Vec<TxnOp>>>()
    };
    Some(Request::Txn {
        expected,
        then: parts("success")?,
        otherwise: parts("failure")?,
    })
}

fn parse_response(f: &str, output: ValueRef<'_>, numbers: &mut Numbers) -> Option<Response> {
    let mut response_part = |part: ValueRef<'_>| {
        let entries = list_field(part, "kvs").filter_map(|entry| {
            let held = KeyState {
                value: entry.get("value").map_or(0, |value| numbers.of(value)),
                revision: integer_field(entry, "revision").unwrap_or(0),
                version: integer_field(entry, "version").unwrap_or(0),
                lease: 0,
            };
            Some((string_field(entry, "key")?, held))
        });
        TxnOpResult {
            entries: entries.collect(),
            count: integer_field(part, "count").map_or(0, i64::unsigned_abs),
            deleted: integer_field(part, "deleted").map_or(0, i64::unsigned_abs),
        }
    };
    let parts = match f {
        "txn" => list_field(output, "results").map(response_part).collect(),
        "revoke" => Vec::new(),
        _ => vec![response_part(output)],
    };
    Some(Response {
        revision: integer_field(output, "revision")
            .filter(|&revision| revision >= INITIAL_REVISION)?,
        succeeded: f != "txn" || output.get("succeeded")?.as_bool()?,
        parts,
    })
}

//! Optimistic transactions for `append`, `wr` and `bank`: read the keys, compute the writes, and
//! commit them if the keys' revisions are unchanged. A conflict is reported, not retried.

use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};

use super::client::{MemberConnections, decode_value, key_prefix};
use super::gateway::{TxnResponse, to_base64};
use crate::client::{Call, Client, Failure, Op, OpTimeout, Setup};

const TXN_PATH: &str = "/v3/kv/txn";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Isolation {
    /// Reads one snapshot, and compares every key at commit.
    Serializable,
    /// Reads one snapshot, and compares the written keys.
    Snapshot,
    /// Reads each key separately, and compares nothing.
    ReadCommitted,
}

/// The value and revision of a key within one transaction.
struct Entry {
    value: Value,
    mod_revision: String,
    is_written: bool,
}

type TxnEntries = BTreeMap<String, Entry>;

#[derive(Deserialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u32,
}

#[derive(Deserialize)]
struct RangeResponses {
    responses: Vec<Value>,
}

#[derive(Deserialize)]
enum MicroOp {
    #[serde(rename = "r")]
    Read,
    #[serde(rename = "w")]
    Write,
    #[serde(rename = "append")]
    Append,
}

/// Adds the transactional functions to a client.
pub(super) struct Transactions {
    inner: Box<dyn Client>,
    members: MemberConnections,
    prefix: String,
    isolation: Isolation,
    /// The account names; empty unless the workload is `bank`.
    accounts: Vec<String>,
    /// The value of an absent key.
    initial: Value,
}

#[async_trait(?Send)]
impl Client for Transactions {
    async fn invoke(&mut self, op: &Op, timeout: &mut OpTimeout) -> Result<Value, Failure> {
        let call = &mut Call { op, timeout };
        match &*op.f {
            "txn" => self.execute_txn(call).await,
            "transfer" => self.transfer(call).await,
            "read" if !self.accounts.is_empty() => {
                let accounts = self.accounts.clone();
                let entries = self.read_entries(call, &accounts).await?.into_iter();
                Ok(entries.map(|(name, entry)| (name, entry.value)).collect())
            }
            _ => self.inner.invoke(op, timeout).await,
        }
    }
}

impl Transactions {
    pub(super) fn wrap_client(
        setup: &Setup,
        thread: u64,
        inner: Box<dyn Client>,
    ) -> Box<dyn Client> {
        let param = |name: &str| setup.params.get(name).cloned().unwrap_or_default();
        let prefix = key_prefix(setup).unwrap_or_default();
        Box::new(Transactions {
            inner,
            members: MemberConnections::new(setup, thread),
            prefix: format!("{prefix}{}/", setup.workload),
            isolation: match param("txn_isolation").as_str() {
                Some("read-committed") => Isolation::ReadCommitted,
                Some("snapshot-isolation") => Isolation::Snapshot,
                _ => Isolation::Serializable,
            },
            accounts: serde_json::from_value(param("accounts")).unwrap_or_default(),
            initial: param("opening_balance"),
        })
    }

    async fn execute_txn(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let steps = Vec::<(MicroOp, u64, Value)>::deserialize(&call.op.value)
            .map_err(|_| Failure::bad_argument(call.op, "a list of [step, key, value]"))?;
        let names: Vec<String> = steps.iter().map(|step| step.1.to_string()).collect();
        let mut entries = self.read_entries(call, &names).await?;
        let mut result = call.op.value.clone();
        for (index, (step, _, value)) in steps.into_iter().enumerate() {
            let entry = entries.get_mut(&names[index]).expect("every key is loaded");
            entry.is_written |= !matches!(step, MicroOp::Read);
            match (step, &mut entry.value) {
                (MicroOp::Read, current) => result[index][2] = current.clone(),
                (MicroOp::Write, current) => *current = value,
                (MicroOp::Append, Value::Array(list)) => list.push(value),
                (MicroOp::Append, absent) => *absent = json!([value]),
            }
        }
        self.commit(call, &entries).await?;
        Ok(result)
    }

    async fn transfer(&mut self, call: &mut Call<'_>) -> Result<Value, Failure> {
        let transfer = Transfer::deserialize(&call.op.value)
            .map_err(|_| Failure::bad_argument(call.op, "`from`, `to` and `amount`"))?;
        let amount = i64::from(transfer.amount);
        let names = [transfer.from, transfer.to];
        let mut entries = self.read_entries(call, &names).await?;
        for (name, change) in names.iter().zip([-amount, amount]) {
            let entry = entries.get_mut(name).expect("every key is loaded");
            let Some(balance) = entry.value.as_i64() else {
                return Err(Failure::definite("bad-answer: a balance is not an integer"));
            };
            if balance + change < 0 {
                return Err(Failure::definite("mismatch: insufficient funds"));
            }
            entry.value = json!(balance + change);
            entry.is_written = true;
        }
        self.commit(call, &entries).await?;
        Ok(call.op.value.clone())
    }

    fn encoded_key(&self, name: &str) -> String {
        to_base64(format!("{}{name}", self.prefix))
    }

    async fn read_entries(
        &mut self,
        call: &mut Call<'_>,
        names: &[String],
    ) -> Result<TxnEntries, Failure> {
        let per_request = match self.isolation {
            Isolation::ReadCommitted => 1,
            _ => names.len().max(1),
        };
        let mut entries = TxnEntries::new();
        for names in names.chunks(per_request) {
            let range = |name: &String| json!({"request_range": {"key": self.encoded_key(name)}});
            let request = json!({"success": names.iter().map(range).collect::<Value>()});
            let reply = self.members.request(call, TXN_PATH, &request).await;
            let ranges: RangeResponses = reply.map_err(Failure::harmless)?;
            if ranges.responses.len() != names.len() {
                return Err(Failure::definite("bad-answer: wrong number of ranges"));
            }
            for (name, response) in names.iter().zip(&ranges.responses) {
                let kv = &response["response_range"]["kvs"][0];
                let value = kv["value"].as_str().map(decode_value).transpose()?;
                let entry = Entry {
                    value: value.unwrap_or_else(|| self.initial.clone()),
                    mod_revision: kv["mod_revision"].as_str().unwrap_or("0").to_owned(),
                    is_written: false,
                };
                entries.insert(name.clone(), entry);
            }
        }
        Ok(entries)
    }

    async fn commit(&mut self, call: &mut Call<'_>, entries: &TxnEntries) -> Result<(), Failure> {
        let (mut compares, mut puts) = (Vec::new(), Vec::new());
        for (name, entry) in entries {
            let (key, revision) = (self.encoded_key(name), &entry.mod_revision);
            if self.isolation == Isolation::Serializable
                || self.isolation == Isolation::Snapshot && entry.is_written
            {
                compares.push(json!({"target": "MOD", "key": key, "mod_revision": revision}));
            }
            if entry.is_written {
                let value = to_base64(entry.value.to_string());
                puts.push(json!({"request_put": {"key": key, "value": value}}));
            }
        }
        if puts.is_empty() {
            return Ok(());
        }
        let request = json!({"compare": compares, "success": puts});
        let reply: TxnResponse = self.members.request(call, TXN_PATH, &request).await?;
        if reply.succeeded {
            Ok(())
        } else {
            Err(Failure::definite("mismatch: conflict"))
        }
    }
}

//! A workload's declaration of its functions. It is recorded in the history header, so that the
//! verdict policy is independent of workload names.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Header, MopKind, Txn, ValueRef};

/// The header parameter that holds the [`Operations`].
const OPERATIONS: &str = "operations";

/// How a function accesses the system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Access {
    /// Changes no stored state.
    Read,
    /// Changes stored state.
    Write,
    /// Takes a list of micro-operations, and writes unless every one is `["r", ...]`.
    Transaction,
    /// Accesses the resource that a lock protects, not the system under test.
    Resource,
}

/// One function of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// How the function accesses the system.
    pub access: Access,
    /// Whether the function succeeds continuously in a healthy run, so that a period without
    /// successes is an outage.
    pub steady: bool,
}

impl Operation {
    /// A function that succeeds continuously while the system is healthy.
    pub const fn steady(access: Access) -> Operation {
        Operation {
            access,
            steady: true,
        }
    }

    /// A function that may not succeed for long periods of a healthy run.
    pub const fn occasional(access: Access) -> Operation {
        Operation {
            access,
            steady: false,
        }
    }

    /// Whether an invocation with this argument changes the system's stored state.
    pub fn writes(self, argument: ValueRef<'_>) -> bool {
        let only_reads = |txn: Txn<'_>| txn.mops.iter().all(|mop| mop.kind() == MopKind::Read);
        match self.access {
            Access::Write => true,
            Access::Transaction => !argument.as_txn().is_some_and(only_reads),
            Access::Read | Access::Resource => false,
        }
    }
}

/// Where an operation's key is found, for tracking progress per key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Keys {
    /// Progress is not tracked per key: there are no keys, or they change during a run.
    #[default]
    None,
    /// The key is the operation's `key` field.
    Key,
    /// The key is that of the argument's first micro-operation, `[[function, key, ...]]`.
    FirstStep,
    /// Like [`Keys::Key`], but the workload may stop using a key at any time.
    Transient,
}

/// The functions of a workload, and the location of their keys. Progress is tracked separately for
/// each function, key, addressed server, and group named in responses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operations {
    /// The functions by name.
    pub functions: BTreeMap<String, Operation>,
    /// Where each operation's key is found.
    pub keys: Keys,
    /// For the functions that declare them, the error codes with which a healthy system refuses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub refusals: BTreeMap<String, Vec<String>>,
    /// Whether every key that was written before a fault must be read after it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_back: bool,
}

impl Operations {
    /// The entry of [`refusals`](Self::refusals) for every code that the client protocol lacks.
    pub const ANY_REFUSAL: &'static str = "*";

    /// Whether a function's [`refusals`](Self::refusals) have this entry; `None` if it declares none.
    pub fn declares_refusal(header: &Header, function: &str, code: &str) -> Option<bool> {
        let codes = header.params.get(OPERATIONS)?["refusals"][function].as_array()?;
        Some(codes.iter().any(|declared| declared == code))
    }

    /// The declaration in a header; `None` for imported histories and for runs of schism 0.1.
    pub fn of(header: &Header) -> Option<Operations> {
        Operations::deserialize(header.params.get(OPERATIONS)?).ok()
    }

    /// The name and value of the header parameter that records this declaration.
    pub fn to_param(&self) -> (String, Value) {
        (OPERATIONS.to_owned(), serde_json::json!(self))
    }
}

//! What a workload declares about its functions. A run records it in the header, so that the rules
//! for a pass need not know any workload by name.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Header, MopKind, Txn, ValueRef};

/// The header parameter with the [`Operations`].
const OPERATIONS: &str = "operations";

/// What a function does to the system under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Access {
    /// It changes no stored state.
    Read,
    /// It changes stored state.
    Write,
    /// Its argument is a list of steps, and it writes unless every step is `["r", ...]`.
    Transaction,
    /// It goes to the protected resource instead.
    Resource,
}

/// One function of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Operation {
    /// What it does to the system.
    pub access: Access,
    /// Whether it succeeds throughout a run of a healthy system, so that its absence is a stall.
    pub steady: bool,
}

impl Operation {
    /// A function that succeeds throughout a run of a healthy system.
    pub const fn steady(access: Access) -> Operation {
        Operation {
            access,
            steady: true,
        }
    }

    /// A function that a healthy run may go without for a long time.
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

/// Where an operation names the key that is its unit of progress.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Keys {
    /// There are no keys, or they are replaced during a run.
    #[default]
    None,
    /// In its `key`.
    Key,
    /// In the first step of its argument, `[[function, key, ...]]`.
    FirstStep,
}

/// The functions of a workload and its units of progress. Each function is a unit, and so is each
/// key, each server that clients address and each group that replies name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Operations {
    /// The functions by name.
    pub functions: BTreeMap<String, Operation>,
    /// The keys.
    pub keys: Keys,
}

impl Operations {
    /// What a run recorded; `None` for imported histories and for runs of schism 0.1.
    pub fn of(header: &Header) -> Option<Operations> {
        Operations::deserialize(header.params.get(OPERATIONS)?).ok()
    }

    /// The header parameter that records them.
    pub fn to_param(&self) -> (String, Value) {
        (OPERATIONS.to_owned(), serde_json::json!(self))
    }
}

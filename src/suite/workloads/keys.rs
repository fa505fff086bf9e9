//! Keeps the keys of a cell's workloads apart. The history has each workload's own keys, and its
//! clients receive the moved ones.

use std::borrow::Cow;

use serde_json::Value;

use super::CellWorkload;
use crate::suite::Cell;
use crate::suite::user_workloads::find_user_workload;

/// The distance between the integer keys of two workloads. Twenty such ranges fit in 32 bits.
const RANGE: i64 = 100_000_000;

/// How a workload's keys reach its clients.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct KeySpace {
    offset: i64,
    /// The name that precedes each text key.
    prefix: Option<&'static str>,
}

impl KeySpace {
    pub fn for_client(self, key: &Value) -> Cow<'_, Value> {
        match (key.as_i64(), key.as_str().zip(self.prefix)) {
            (Some(number), _) if self.offset != 0 => {
                Cow::Owned(number.wrapping_add(self.offset).into())
            }
            (_, Some((text, prefix))) => Cow::Owned(format!("{prefix}-{text}").into()),
            _ => Cow::Borrowed(key),
        }
    }

    /// A note for the result, if the keys are moved.
    pub fn describe(self, workload: &str) -> Option<String> {
        let texts = self
            .prefix
            .map(|it| format!(", and text keys after `{it}-`"));
        let (offset, texts) = (self.offset, texts.unwrap_or_default());
        (offset != 0).then(|| {
            format!("the clients of `{workload}` received integer keys plus {offset}{texts}")
        })
    }
}

/// How much a workload's client may depend on its keys; the most dependent workload keeps them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Fixed,
    Table,
    BuiltIn,
    Generator,
}

impl Cell {
    /// The key space of each of [`Cell::workloads`].
    pub fn key_spaces(&self) -> Vec<KeySpace> {
        let all = self.workloads();
        let claim = |one: &CellWorkload| match find_user_workload(&self.system, one.name()) {
            Some(own) if own.has_fixed_keys => Some(Claim::Fixed),
            Some(own) if own.generator.is_some() => Some(Claim::Generator),
            _ if !one.declaration().has_numbered_keys => None,
            Some(_) => Some(Claim::Table),
            None => Some(Claim::BuiltIn),
        };
        let mut claims = Vec::from_iter(
            all.iter()
                .enumerate()
                .filter_map(|(at, one)| Some((claim(one)?, at))),
        );
        claims.sort_unstable();
        let (mut spaces, mut has_generator) = (vec![KeySpace::default(); all.len()], false);
        for (rank, (claim, at)) in (0..).zip(claims) {
            let name = all[at].name();
            if claim != Claim::Fixed {
                spaces[at] = KeySpace {
                    offset: rank * RANGE,
                    prefix: (claim == Claim::Generator && has_generator).then_some(name),
                };
            }
            has_generator |= self.generator_program(name).is_some();
        }
        spaces
    }
}

//! Keeps the keys of a cell's workloads apart. The history has each workload's own keys, and its
//! clients receive the moved ones.

use dispatcher::drive::FunctionNames;
use dispatcher::keys::KeySpace;

use super::CellWorkload;
use crate::definitions::suite::Cell;
use crate::definitions::suite::user_workloads::find_user_workload;

/// The distance between the integer keys of two workloads. Twenty such ranges fit in 32 bits.
const RANGE: i64 = 100_000_000;

/// How much a workload's client may depend on its keys; the most dependent workload keeps them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Fixed,
    Table,
    BuiltIn,
    Generator,
}

impl Cell {
    /// How the clients of each of [`Cell::workloads`] name its functions and keys.
    pub fn client_names(&self) -> Vec<FunctionNames> {
        let all = self.workloads().into_iter().zip(self.key_spaces());
        Vec::from_iter(all.enumerate().map(|(index, (one, keys))| {
            FunctionNames::new((index > 0).then(|| one.name()), one.declaration(), keys)
        }))
    }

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
        let mut spaces = vec![KeySpace::default(); all.len()];
        let mut has_generator = false;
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

//! Distinguishes fencing tokens, which increase with every grant, from owner ids.
//!
//! Many locks return a token without providing fencing: the random value that identifies a Redis
//! lock's owner, a client number, a session id. Such tokens may decrease. The header can declare
//! the kind of token; otherwise it is inferred from the grants, and token order is not checked if
//! the tokens may be ids.

use history::{Header, History};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value;
use verdict::params::{Param, Takes};

use crate::shared::holds::Hold;
use crate::words;

/// Whether tokens must grow.
pub(crate) const FENCING: Param = Param {
    name: "fencing",
    takes: Takes::Flag,
    default: "inferred from the grants",
    about: "whether lock tokens are increasing fencing tokens rather than owner ids",
};

/// From so many grants on, the order of the tokens says what they are.
const MANY: usize = 16;
/// Numbers that are drawn lie further apart than this on average; those that are counted do not.
const FAR: i128 = 1000;

/// What the header says the tokens are.
pub(crate) fn declared(header: &Header) -> Option<bool> {
    header.params.get(FENCING.name).and_then(Value::as_bool)
}

/// Which tokens are not, or may not be, fencing tokens.
pub(crate) struct Ids {
    /// Whether somebody says that all are fencing tokens.
    is_declared: bool,
    /// The locks that grant ids.
    locks: FxHashSet<u32>,
    /// All tokens that were granted, and whether as an id.
    granted: FxHashMap<i128, bool>,
    /// The resources to which tokens are shown that lie far apart.
    resources: FxHashSet<u32>,
}

impl Ids {
    /// Looks at the grants with their tokens, in the order of their answers, and at the tokens that
    /// each resource accepted.
    pub(crate) fn of(
        header: &Header,
        grants: &[&Hold<'_>],
        accepted: impl Iterator<Item = (u32, i128)>,
    ) -> Ids {
        let mut by_lock: FxHashMap<u32, Vec<(u32, i128)>> = FxHashMap::default();
        for hold in grants {
            let told = hold.token.map(|token| (hold.owner, token));
            by_lock.entry(hold.key).or_default().extend(told);
        }
        let mut granted = FxHashMap::default();
        let mut locks = FxHashSet::default();
        for (lock, told) in by_lock {
            let are_ids = are_ids(&told);
            if are_ids {
                locks.insert(lock);
            }
            for (_, token) in told {
                *granted.entry(token).or_insert(false) |= are_ids;
            }
        }
        let mut shown: FxHashMap<u32, Vec<i128>> = FxHashMap::default();
        for (resource, token) in accepted {
            shown.entry(resource).or_default().push(token);
        }
        let far = shown.into_iter().filter(|(_, tokens)| are_far(tokens));
        Ids {
            is_declared: declared(header) == Some(true),
            locks,
            granted,
            resources: far.map(|(resource, _)| resource).collect(),
        }
    }

    /// Whether the tokens of this lock need not grow.
    pub(crate) fn of_lock(&self, lock: u32) -> bool {
        !self.is_declared && self.locks.contains(&lock)
    }

    /// Whether a resource need not refuse the one because of the other.
    pub(crate) fn at(&self, resource: u32, tokens: [i128; 2]) -> bool {
        let known = tokens.map(|token| self.granted.get(&token).copied());
        let are_ids = match known {
            [None, None] => self.resources.contains(&resource),
            known => known.contains(&Some(true)),
        };
        !self.is_declared && are_ids
    }

    /// Why order was not asked of the tokens that were granted for, or shown to, this key.
    pub(crate) fn why(history: &History, key: u32) -> String {
        format!(
            "the tokens{} do not increase and look like owner ids; if they are fencing tokens, set \
             `{}=true`",
            words::of_key(history, key),
            FENCING.name
        )
    }
}

/// Whether these look like ids: of owners, who are each told their own, or drawn ones.
fn are_ids(told: &[(u32, i128)]) -> bool {
    let pairs: FxHashSet<(u32, i128)> = told.iter().copied().collect();
    let owners: FxHashSet<u32> = told.iter().map(|&(owner, _)| owner).collect();
    let tokens: FxHashSet<i128> = told.iter().map(|&(_, token)| token).collect();
    let each_has_one = pairs.len() == owners.len() && pairs.len() == tokens.len();
    if each_has_one && owners.len() > 1 && told.len() > owners.len() {
        return true;
    }
    if told.len() >= MANY {
        let falls = told.windows(2).filter(|pair| pair[1].1 < pair[0].1);
        return falls.count() * 4 >= told.len();
    }
    are_far(&tokens.into_iter().collect::<Vec<_>>())
}

fn are_far(tokens: &[i128]) -> bool {
    let distinct: FxHashSet<&i128> = tokens.iter().collect();
    match (tokens.iter().min(), tokens.iter().max()) {
        (Some(least), Some(most)) if distinct.len() > 1 => {
            (most - least) / (distinct.len() as i128 - 1) > FAR
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counted_numbers_are_told_from_drawn_ones() {
        let of = |tokens: &[i128]| {
            let told: Vec<(u32, i128)> = (0..).zip(tokens.iter().copied()).collect();
            are_ids(&told)
        };
        assert!(!of(&[115, 79]));
        assert!(!of(&[1, 2, 900, 3]));
        assert!(of(&[7_211_993_842, 1_283_746]));
        // Many say it by their order, however far apart they are.
        let counted: Vec<i128> = (0..40).map(|round| round * 1_000_000).collect();
        assert!(!of(&counted));
        let with_a_fault = [&counted[..20], &counted[..20]].concat();
        assert!(!of(&with_a_fault));
        let drawn: Vec<i128> = (0..40).map(|round| round * 7919 % 1000).collect();
        assert!(of(&drawn));
    }

    #[test]
    fn a_token_that_stays_with_its_owner_is_his_id() {
        assert!(are_ids(&[(1, 3), (2, 5), (1, 3)]));
        assert!(!are_ids(&[(1, 3), (2, 5)]));
        assert!(!are_ids(&[(1, 3), (2, 5), (1, 6)]));
        assert!(!are_ids(&[(1, 3), (2, 3), (1, 3)]));
    }
}

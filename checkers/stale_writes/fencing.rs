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

use crate::words;
use analysis::holds::Hold;

/// The parameter that says whether tokens must increase.
pub(crate) const FENCING: Param = Param {
    name: "fencing",
    takes: Takes::Flag,
    default: "inferred from the grants",
    about: "whether lock tokens are increasing fencing tokens rather than owner ids",
};

/// With at least this many grants, the order of the tokens shows whether they are ids.
const ORDER_SAMPLE_MIN: usize = 16;
/// Random ids are further apart than this on average; counters are not.
const RANDOM_DISTANCE_MIN: i128 = 1000;

pub(crate) fn declared_fencing(header: &Header) -> Option<bool> {
    header.params.get(FENCING.name).and_then(Value::as_bool)
}

/// The tokens that look like owner ids rather than fencing tokens.
pub(crate) struct TokenKinds {
    /// Whether the header declares all tokens to be fencing tokens.
    is_declared: bool,
    /// The locks that grant ids.
    locks: FxHashSet<u32>,
    /// Every granted token, and whether it was granted as an id.
    granted: FxHashMap<i128, bool>,
    /// The resources whose accepted tokens are so far apart that they look random.
    resources: FxHashSet<u32>,
}

impl TokenKinds {
    /// Classifies tokens from the grants, in order of completion, and from the tokens that each
    /// resource accepted.
    pub(crate) fn of(
        header: &Header,
        grants: &[&Hold<'_>],
        accepted: impl Iterator<Item = (u32, i128)>,
    ) -> TokenKinds {
        let mut by_lock: FxHashMap<u32, Vec<(u32, i128)>> = FxHashMap::default();
        for hold in grants {
            let owner_tokens = hold.token.map(|token| (hold.owner, token));
            by_lock.entry(hold.key).or_default().extend(owner_tokens);
        }
        let mut granted = FxHashMap::default();
        let mut locks = FxHashSet::default();
        for (lock, owner_tokens) in by_lock {
            let resemble_ids = tokens_resemble_owner_ids(&owner_tokens);
            if resemble_ids {
                locks.insert(lock);
            }
            for (_, token) in owner_tokens {
                *granted.entry(token).or_insert(false) |= resemble_ids;
            }
        }
        let mut by_resource: FxHashMap<u32, Vec<i128>> = FxHashMap::default();
        for (resource, token) in accepted {
            by_resource.entry(resource).or_default().push(token);
        }
        let far = by_resource
            .into_iter()
            .filter(|(_, tokens)| are_tokens_far_apart(tokens));
        TokenKinds {
            is_declared: declared_fencing(header) == Some(true),
            locks,
            granted,
            resources: far.map(|(resource, _)| resource).collect(),
        }
    }

    /// Whether this lock grants ids, which need not increase.
    pub(crate) fn grants_owner_ids(&self, lock: u32) -> bool {
        !self.is_declared && self.locks.contains(&lock)
    }

    /// Whether these two tokens may be ids, so that the resource need not order them.
    pub(crate) fn may_be_owner_ids(&self, resource: u32, tokens: [i128; 2]) -> bool {
        let known = tokens.map(|token| self.granted.get(&token).copied());
        let resemble_ids = match known {
            [None, None] => self.resources.contains(&resource),
            known => known.contains(&Some(true)),
        };
        !self.is_declared && resemble_ids
    }

    /// Explains why the order of this key's tokens was not checked.
    pub(crate) fn describe_unchecked_token_order(history: &History, key: u32) -> String {
        format!(
            "the tokens{} do not increase and look like owner ids; if they are fencing tokens, set \
             `{}=true`",
            words::of_key(history, key),
            FENCING.name
        )
    }
}

/// Whether these pairs of owner and token look like ids: one fixed token per owner, or random
/// tokens.
fn tokens_resemble_owner_ids(owner_tokens: &[(u32, i128)]) -> bool {
    let pairs: FxHashSet<(u32, i128)> = owner_tokens.iter().copied().collect();
    let owners: FxHashSet<u32> = owner_tokens.iter().map(|&(owner, _)| owner).collect();
    let tokens: FxHashSet<i128> = owner_tokens.iter().map(|&(_, token)| token).collect();
    let each_has_one = pairs.len() == owners.len() && pairs.len() == tokens.len();
    if each_has_one && owners.len() > 1 && owner_tokens.len() > owners.len() {
        return true;
    }
    if owner_tokens.len() >= ORDER_SAMPLE_MIN {
        let falls = owner_tokens.windows(2).filter(|pair| pair[1].1 < pair[0].1);
        return falls.count() * 4 >= owner_tokens.len();
    }
    are_tokens_far_apart(&tokens.into_iter().collect::<Vec<_>>())
}

fn are_tokens_far_apart(tokens: &[i128]) -> bool {
    let distinct: FxHashSet<&i128> = tokens.iter().collect();
    match (tokens.iter().min(), tokens.iter().max()) {
        (Some(least), Some(most)) if distinct.len() > 1 => {
            (most - least) / (distinct.len() as i128 - 1) > RANDOM_DISTANCE_MIN
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_distinguished_from_random_ids() {
        let of = |tokens: &[i128]| {
            let owner_tokens: Vec<(u32, i128)> = (0..).zip(tokens.iter().copied()).collect();
            tokens_resemble_owner_ids(&owner_tokens)
        };
        assert!(!of(&[115, 79]));
        assert!(!of(&[1, 2, 900, 3]));
        assert!(of(&[7_211_993_842, 1_283_746]));
        // With many grants, the order decides, however far apart the tokens are.
        let counted: Vec<i128> = (0..40).map(|round| round * 1_000_000).collect();
        assert!(!of(&counted));
        let with_a_fault = [&counted[..20], &counted[..20]].concat();
        assert!(!of(&with_a_fault));
        let random: Vec<i128> = (0..40).map(|round| round * 7919 % 1000).collect();
        assert!(of(&random));
    }

    #[test]
    fn a_fixed_token_per_owner_is_an_id() {
        assert!(tokens_resemble_owner_ids(&[(1, 3), (2, 5), (1, 3)]));
        assert!(!tokens_resemble_owner_ids(&[(1, 3), (2, 5)]));
        assert!(!tokens_resemble_owner_ids(&[(1, 3), (2, 5), (1, 6)]));
        assert!(!tokens_resemble_owner_ids(&[(1, 3), (2, 3), (1, 3)]));
    }
}

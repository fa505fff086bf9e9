//! Checks whether the holds of a lock can have strictly increasing fencing tokens.
//!
//! One hold precedes another if it definitely ended before the other began. A grant whose response
//! was lost also consumed a token: an unknown integer for which the order must leave room. This is
//! single-machine scheduling of unit jobs: known tokens are occupied slots, and a hold's
//! predecessors and successors give its release time and deadline. Once these bounds respect the
//! order, the earliest deadline goes first (Lawler, 1973); if that misses a deadline, no schedule
//! exists. O(n log n).

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use rustc_hash::FxHashMap;

/// One hold of a lock. It definitely precedes another hold if its `from` is not after the other's
/// `to`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Grant {
    pub(super) token: Option<i64>,
    /// The time by which the hold had definitely begun.
    pub(super) from: u32,
    /// The time until which the hold had definitely not ended.
    pub(super) to: u32,
}

/// A fencing token violation, with the indices of the grants.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TokenViolation {
    /// The first grant came earlier, but its token is not smaller.
    Order(usize, usize),
    /// The tokens of the `known` grants leave no free token for the `unseen` grants.
    Room {
        known: Vec<usize>,
        unseen: Vec<usize>,
    },
}

/// The bounds on an unobserved token, and the grants that imply them.
struct TokenBounds {
    index: usize,
    least: i128,
    most: i128,
    least_by: Option<usize>,
    most_by: Option<usize>,
}

/// Checks that the grants can have strictly increasing tokens.
pub(super) fn find_violation(grants: &[Grant]) -> Option<TokenViolation> {
    let mut by_token: Vec<(i64, usize)> = (0..grants.len())
        .filter_map(|index| Some((grants[index].token?, index)))
        .collect();
    by_token.sort_unstable();
    if let Some(violation) = find_order_violation(grants, &by_token) {
        return Some(violation);
    }
    let mut unseen = token_bounds(grants, &by_token);
    tighten_token_bounds(grants, &mut unseen);
    assign_unobserved_tokens(&by_token, &unseen)
}

/// Finds two grants whose known tokens do not increase.
fn find_order_violation(grants: &[Grant], by_token: &[(i64, usize)]) -> Option<TokenViolation> {
    // Among the grants with smaller tokens, the one that ended last.
    let mut last: Option<usize> = None;
    for (at, &(token, index)) in by_token.iter().enumerate() {
        if let Some(smaller) = last
            && grants[index].from <= grants[smaller].to
        {
            return Some(TokenViolation::Order(index, smaller));
        }
        let next = by_token.get(at + 1).filter(|next| next.0 == token);
        if let Some(&(_, other)) = next {
            let is_first = grants[index].from <= grants[other].to;
            let (first, second) = if is_first {
                (index, other)
            } else {
                (other, index)
            };
            return Some(TokenViolation::Order(first, second));
        }
        if last.is_none_or(|last| grants[last].to < grants[index].to) {
            last = Some(index);
        }
    }
    None
}

/// The bounds that known tokens put on each unobserved token, sorted by the grant's `to`.
fn token_bounds(grants: &[Grant], by_token: &[(i64, usize)]) -> Vec<TokenBounds> {
    let mut unseen: Vec<TokenBounds> = (0..grants.len())
        .filter(|&index| grants[index].token.is_none())
        .map(|index| TokenBounds {
            index,
            least: i128::from(by_token.first().map_or(0, |first| first.0)) - grants.len() as i128,
            most: i128::MAX,
            least_by: None,
            most_by: None,
        })
        .collect();
    let mut known: Vec<usize> = by_token.iter().map(|&(_, index)| index).collect();
    let token = |index: usize| grants[index].token.map_or(0, i128::from);

    unseen.sort_by_key(|one| Reverse(grants[one.index].from));
    known.sort_unstable_by_key(|&index| Reverse(grants[index].to));
    let mut later = known.iter().peekable();
    let mut first: Option<usize> = None;
    for one in &mut unseen {
        while let Some(&index) = later.next_if(|&&index| grants[one.index].from <= grants[index].to)
        {
            first = first
                .filter(|&first| token(first) < token(index))
                .or(Some(index));
        }
        one.most_by = first;
        one.most = first.map_or(i128::MAX, |first| token(first) - 1);
    }

    unseen.sort_by_key(|one| grants[one.index].to);
    known.sort_unstable_by_key(|&index| grants[index].from);
    let mut earlier = known.iter().peekable();
    let mut last: Option<usize> = None;
    for one in &mut unseen {
        while let Some(&index) =
            earlier.next_if(|&&index| grants[index].from <= grants[one.index].to)
        {
            last = last
                .filter(|&last| token(last) > token(index))
                .or(Some(index));
        }
        one.least_by = last;
        one.least = last.map_or(one.least, |last| token(last) + 1);
    }
    unseen
}

/// Tightens the bounds of unobserved tokens, using the order among their grants.
fn tighten_token_bounds(grants: &[Grant], unseen: &mut [TokenBounds]) {
    // These holds are instantaneous, so a hold's predecessors come earlier in `unseen`.
    let mut by_from: Vec<usize> = (0..unseen.len()).collect();
    by_from.sort_unstable_by_key(|&at| grants[unseen[at].index].from);
    let mut before = by_from.iter().peekable();
    let mut last: Option<usize> = None;
    for at in 0..unseen.len() {
        let to = grants[unseen[at].index].to;
        while let Some(&other) = before.next_if(|&&other| grants[unseen[other].index].from <= to) {
            last = last
                .filter(|&last| unseen[last].least >= unseen[other].least)
                .or(Some(other));
        }
        if let Some(last) = last
            && unseen[last].least >= unseen[at].least
        {
            unseen[at].least = unseen[last].least + 1;
            unseen[at].least_by = Some(unseen[last].index);
        }
    }
    let mut after = (0..unseen.len()).rev().peekable();
    let mut first: Option<usize> = None;
    for &at in by_from.iter().rev() {
        let from = grants[unseen[at].index].from;
        while let Some(other) = after.next_if(|&other| from <= grants[unseen[other].index].to) {
            first = first
                .filter(|&first| unseen[first].most <= unseen[other].most)
                .or(Some(other));
        }
        if let Some(first) = first
            && unseen[first].most <= unseen[at].most
            && unseen[first].most < i128::MAX
        {
            unseen[at].most = unseen[first].most - 1;
            unseen[at].most_by = Some(unseen[first].index);
        }
    }
}

/// Assigns a free token to each grant with an unobserved one, or reports that none is left.
fn assign_unobserved_tokens(
    by_token: &[(i64, usize)],
    unseen: &[TokenBounds],
) -> Option<TokenViolation> {
    let mut by_least: Vec<usize> = (0..unseen.len()).collect();
    by_least.sort_unstable_by_key(|&at| unseen[at].least);
    let mut next = by_least.iter().peekable();
    let mut taken = by_token.iter().peekable();
    let mut open: BinaryHeap<Reverse<(i128, usize)>> = BinaryHeap::new();
    let mut token = i128::MIN;
    loop {
        if open.is_empty() {
            let &&first = next.peek()?;
            token = token.max(unseen[first].least);
        }
        while let Some(&at) = next.next_if(|&&at| unseen[at].least <= token) {
            open.push(Reverse((unseen[at].most, at)));
        }
        while taken.next_if(|known| i128::from(known.0) < token).is_some() {}
        if taken
            .peek()
            .is_some_and(|known| i128::from(known.0) == token)
        {
            token += 1;
            continue;
        }
        let Reverse((most, at)) = open.pop()?;
        if most < token {
            return Some(explain_token_shortage(by_token, unseen, at));
        }
        token += 1;
    }
}

/// Collects the grants that compete for too few tokens, and the grants that imply their bounds.
fn explain_token_shortage(
    by_token: &[(i64, usize)],
    unseen: &[TokenBounds],
    unassigned: usize,
) -> TokenViolation {
    let most = unseen[unassigned].most;
    let mut pressing: Vec<&TokenBounds> = unseen.iter().filter(|one| one.most <= most).collect();
    pressing.sort_by_key(|one| Reverse(one.least));
    let below = |token: i128| by_token.partition_point(|known| i128::from(known.0) < token) as i128;
    let enough = (1..).zip(&pressing).position(|(count, one)| {
        let free = most + 1 - one.least - (below(most + 1) - below(one.least));
        count > free
    });
    pressing.truncate(enough.map_or(pressing.len(), |at| at + 1));
    let of_place: FxHashMap<usize, &TokenBounds> =
        unseen.iter().map(|one| (one.index, one)).collect();
    let mut indices = BTreeSet::new();
    let mut open: Vec<usize> = pressing.iter().map(|one| one.index).collect();
    while let Some(index) = open.pop() {
        if indices.insert(index)
            && let Some(one) = of_place.get(&index)
        {
            open.extend(one.least_by.iter().chain(&one.most_by));
        }
    }
    let (unseen, known) = indices
        .into_iter()
        .partition(|index| of_place.contains_key(index));
    TokenViolation::Room { known, unseen }
}

//! Relates observed operations to the grants of their node.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use history::Kind;
use serde_json::json;

use super::line::{Function, GrantEvidence, Operation};

fn is_grant(op: &Operation) -> bool {
    op.f == Function::Acquire && op.kind == Kind::Ok
}

/// Whether an operation is a write that may have been accepted.
fn is_write(op: &Operation) -> bool {
    matches!(op.f, Function::Put | Function::Act) && op.kind != Kind::Fail
}

/// Marks the writes of nodes that had never been granted a lock, if the event sources report
/// grants.
///
/// Sources that do not read `from_start` may have missed the first grant. A node that worked before
/// the first reported grant is then presumed to have held the lock, with the token 0.
pub(super) fn mark_writes_without_grant(operations: &mut [Operation], from_start: bool) {
    let grants = operations.iter().filter(|op| is_grant(op));
    let Some(first_ns) = grants.clone().map(|grant| grant.begin_ns).min() else {
        return;
    };
    let tokens: BTreeSet<(String, u64)> = grants
        .filter_map(|grant| Some((grant.by.clone(), grant.token?)))
        .collect();
    let mut granted_ns: BTreeMap<String, i64> = BTreeMap::new();
    for op in operations.iter().filter(|op| op.kind != Kind::Fail) {
        let is_presumed = !from_start && op.begin_ns < first_ns;
        if is_presumed || matches!(op.f, Function::Acquire | Function::Renew) {
            let since_ns = granted_ns.entry(op.by.clone()).or_insert(op.begin_ns);
            *since_ns = op.begin_ns.min(*since_ns);
        }
    }
    for write in operations.iter_mut().filter(|op| is_write(op)) {
        let since_ns = granted_ns.get(&write.by).copied().unwrap_or(i64::MAX);
        let has_own_token = write
            .token
            .is_some_and(|token| tokens.contains(&(write.by.clone(), token)));
        write.grant = match since_ns {
            _ if since_ns > write.end_ns && !has_own_token => GrantEvidence::Never,
            _ if since_ns < first_ns && !from_start => GrantEvidence::Presumed,
            _ => GrantEvidence::Reported,
        };
    }
}

/// Numbers the grants if no operation has a token, and gives other operations the token and TTL of
/// their node's latest grant for the same key, or else for its only lock.
pub(super) fn inherit_tokens_and_ttls(operations: &mut [Operation]) -> anyhow::Result<()> {
    // Generated numbers cannot be compared with the application's tokens.
    let has_tokens = operations.iter().any(|op| op.token.is_some());
    let mut order: Vec<&mut Operation> = operations.iter_mut().collect();
    order.sort_by_key(|op| op.end_ns);
    for (grant, number) in order
        .iter_mut()
        .filter(|op| is_grant(op) && !has_tokens)
        .zip(1..)
    {
        grant.token = Some(number);
        grant.value = json!({ history::NUMBERED: true });
    }
    order.sort_by_key(|op| op.begin_ns);
    let mut grants: BTreeMap<String, BTreeMap<String, Operation>> = BTreeMap::new();
    let mut result = Ok(());
    for op in order {
        let held = grants.entry(op.by.clone()).or_default();
        if is_grant(op) {
            held.insert(op.key.to_string(), op.clone());
        } else if op.f != Function::Acquire
            && let Some(grant) = held
                .get(&op.key.to_string())
                .or(held.values().next().filter(|_| held.len() == 1))
        {
            op.token = op.token.or(grant.token);
            op.ttl_ms = op
                .ttl_ms
                .or(grant.ttl_ms.filter(|_| op.f == Function::Renew));
        }
        if op.grant == GrantEvidence::Presumed && held.is_empty() {
            op.token.get_or_insert(0);
        }
        if is_write(op) && op.token.is_none() && op.grant != GrantEvidence::Never {
            result = Err(anyhow!(
                "`[events]` reported a write by {} without a token: the source \
                 must add `token` or report the `acquire` of the key {}",
                op.by,
                op.key
            ));
        }
    }
    result
}

//! Interprets lock operations from other tools: finds their fencing tokens and detects refusals.

use super::Mapping;
use crate::{History, Kind, Meaning, Op, is_grant};

/// The fields that are assumed to hold a fencing token without a mapping rule.
const TOKENS: &[&str] = &[".token", ".fencing-token", ".value.fencing-token", ".fence"];

/// Copies integer fencing tokens from well-known fields to the `token` entry that checkers read.
pub(crate) fn copy_fencing_tokens(history: &mut History) {
    let meanings = history.meanings();
    if !history.is_imported || !meanings.contains(&Meaning::Acquire) {
        return;
    }
    let mut tokens = Vec::new();
    for op in history.ops() {
        let target = match meanings[op.invoke.f_id() as usize] {
            Meaning::Acquire if op.output().is_some_and(is_grant) => op.completion,
            Meaning::Guarded => Some(op.invoke),
            _ => None,
        };
        let Some(target) = target.filter(|event| event.value().get("token").is_none()) else {
            continue;
        };
        let token = TOKENS
            .iter()
            .filter(|path| !history.is_mapped(path))
            .find_map(|&path| {
                let token = target.field(path).or_else(|| op.completion?.field(path))?;
                let is_unset = path == ".fence" && token == 0;
                ((token.is_i64() || token.is_u64()) && !is_unset).then_some(token)
            });
        tokens.extend(token.map(|token| (target.index(), token)));
    }
    for (event, token) in tokens {
        history.set_value_entry(event, "token", token);
    }
}

/// Turns `ok` into `fail` if the result shows that a lock operation was refused: it is `false`, or
/// it is empty although other acquires return a lock handle.
pub(super) fn mark_refusals_as_failed(history: &mut History, mapping: &Mapping) {
    let returns_handle = |op: Op<'_>| {
        let handle = op.output().filter(|result| *result != op.input());
        let handle = handle.and_then(|result| result.as_str());
        mapping.mapped_meaning(op) == Meaning::Acquire
            && handle.is_some_and(|text| !["", "false"].contains(&text))
    };
    let has_handles = history.ops().any(returns_handle);
    let refusals = history.ops().filter_map(|op| {
        let result = op.output()?;
        let is_false = !is_grant(result) || result.as_str() == Some("false");
        let is_blank = (result.is_null() || result.as_str() == Some("")) && result != op.input();
        let is_refused = match mapping.mapped_meaning(op) {
            Meaning::Acquire | Meaning::Renew => is_false || has_handles && is_blank,
            Meaning::Release => is_false,
            _ => false,
        };
        is_refused.then_some(op.completion?.index())
    });
    for event in refusals.collect::<Vec<_>>() {
        history.kinds[event] = Kind::Fail;
    }
}

//! Selects the stale read of a register to report: the stalest one, preferring reads during a
//! fault.
//!
//! A read or cas is definitely stale if all possible writers of its value completed before another
//! write was invoked, and that write completed before the read was invoked. O(n log n).

use rustc_hash::FxHashMap;
use verdict::gravity::{Gravity, gravest};

use crate::model::{NEVER, Timed};
use crate::zones::{Action, INITIAL, Val};

/// The writers of one value: their first invocation, their last completion, and the index of the
/// writer that completed last.
#[derive(Clone, Copy)]
struct Writers {
    first_call: u32,
    last_ret: u32,
    index: Option<usize>,
}

/// Finds the most severe stale read, and returns the indices of the value's write, the overwrite
/// and the read. `None` if no read is stale, or if one returned an unwritten value, which is the
/// more informative violation. `ops` are in invocation order. `severity` rates a read by the
/// overwrite's completion and the read's invocation.
pub(crate) fn worst_stale_read(
    ops: &[Timed<Action>],
    severity: &dyn Fn(u32, u32) -> Gravity,
) -> Option<(Gravity, Vec<usize>)> {
    let writers = writers_by_value(ops);
    let writes: Vec<usize> = (0..ops.len())
        .filter(|&at| ops[at].op.written_value().is_some())
        .collect();
    // For each write, the first to complete among it and the writes invoked later.
    let mut first_of_later = writes.clone();
    for at in (1..writes.len()).rev() {
        if ops[first_of_later[at]].ret < ops[first_of_later[at - 1]].ret {
            first_of_later[at - 1] = first_of_later[at];
        }
    }
    let mut stale = Vec::new();
    for (read, timed) in ops.iter().enumerate() {
        let Some(value) = timed.op.required_value().filter(|_| timed.ret != NEVER) else {
            continue;
        };
        let left = match writers.get(&value) {
            Some(left) => *left,
            None if value == INITIAL => Writers {
                first_call: 0,
                last_ret: 0,
                index: None,
            },
            None => return None,
        };
        if value != INITIAL && left.first_call > timed.ret {
            return None;
        }
        if left.last_ret == NEVER {
            continue;
        }
        let later = writes.partition_point(|&at| ops[at].call < left.last_ret);
        if let Some(&over) = first_of_later.get(later)
            && ops[over].ret < timed.call
        {
            let indices = left.index.into_iter().chain([over, read]);
            stale.push((severity(ops[over].ret, timed.call), indices.collect()));
        }
    }
    gravest(stale, |&(gravity, _)| gravity)
}

fn writers_by_value(ops: &[Timed<Action>]) -> FxHashMap<Val, Writers> {
    let mut writers: FxHashMap<Val, Writers> = FxHashMap::default();
    for (index, timed) in ops.iter().enumerate() {
        let Some(value) = timed.op.written_value() else {
            continue;
        };
        let left = writers.entry(value).or_insert(Writers {
            first_call: timed.call,
            last_ret: 0,
            index: None,
        });
        if timed.ret >= left.last_ret {
            left.last_ret = timed.ret;
            left.index = Some(index);
        }
    }
    writers
}

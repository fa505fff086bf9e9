//! A list to which values are appended.

use std::sync::Arc;

use history::Header;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{Effect, Model, NEVER, RecordedOp, Shortcut, Timed};
use crate::order::{Stages, explain_order_conflict};

/// A list to which values are appended.
pub struct AppendLog;

impl Model for AppendLog {
    const NAME: &'static str = "append-log";
    const ABOUT: &'static str = "\
A list. `append` adds a value at its end, and `read` returns the whole list.";
    const METHOD: &'static str = "\
If values are distinct, the fast algorithm tests that every read is a prefix of the longest one,
in an order that agrees with real time.";
    const PARAMS: &'static [Param] = &[params::STARTS_EMPTY];

    type State = Arc<[u32]>;
    type Op = LogOp;

    fn of_header(_: &Header) -> Result<AppendLog, String> {
        Ok(AppendLog)
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<LogOp>, String> {
        match recorded.f {
            "append" => {
                let op = LogOp::Append(numbers.of(recorded.input));
                Ok((!recorded.failed()).then_some(op))
            }
            "read" => match recorded.output() {
                None => Ok(None),
                Some(list) => {
                    let items = list.as_list().ok_or("its result is not a list")?;
                    Ok(Some(LogOp::Read(
                        items.map(|item| numbers.of(item)).collect(),
                    )))
                }
            },
            _ => recorded.unknown("`append` and `read`"),
        }
    }

    fn observes(&self, op: &Self::Op) -> bool {
        matches!(op, LogOp::Read(_))
    }

    fn initial(&self) -> Self::State {
        Arc::default()
    }

    fn effect(&self, op: &LogOp) -> Effect<Self::State> {
        match op {
            LogOp::Append(_) => Effect::Any,
            LogOp::Read(list) => Effect::Observes(list.clone()),
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn step(&self, state: &Self::State, op: &LogOp) -> Option<Self::State> {
        match op {
            LogOp::Append(value) => Some(state.iter().copied().chain([*value]).collect()),
            LogOp::Read(list) => (list == state).then(|| state.clone()),
        }
    }

    fn shortcut(&self, ops: &[Timed<LogOp>]) -> Shortcut {
        let longest = longest_read(ops);
        let mut elements = vec![ElementState::default(); value_id_bound(ops, longest)];
        for timed in ops {
            if let LogOp::Append(value) = &timed.op {
                let element = &mut elements[*value as usize];
                if std::mem::replace(&mut element.is_appended, true) {
                    return Shortcut::None;
                }
            }
        }
        check_against_longest_read(ops, &mut elements, longest)
    }
}

/// An operation on an append-only list.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum LogOp {
    /// Appends this value.
    Append(u32),
    /// A read that returned this list.
    Read(Arc<[u32]>),
}

/// The state of a value in the log.
#[derive(Clone, Default)]
struct ElementState {
    is_appended: bool,
    /// The value's position in the longest read, starting at 1; 0 if it is absent.
    index: u32,
}

fn longest_read(ops: &[Timed<LogOp>]) -> Option<(usize, &[u32])> {
    let mut longest: Option<(usize, &[u32])> = None;
    for (index, timed) in ops.iter().enumerate() {
        if let LogOp::Read(list) = &timed.op
            && longest.is_none_or(|(_, longest)| longest.len() < list.len())
        {
            longest = Some((index, list));
        }
    }
    longest
}

/// One more than the largest interned value among the appends and the longest read.
fn value_id_bound(ops: &[Timed<LogOp>], longest: Option<(usize, &[u32])>) -> usize {
    let appended = ops.iter().filter_map(|timed| match &timed.op {
        LogOp::Append(value) => Some(*value),
        LogOp::Read(_) => None,
    });
    let read = longest.into_iter().flat_map(|(_, list)| list).copied();
    appended
        .chain(read)
        .max()
        .map_or(0, |most| most as usize + 1)
}

fn check_against_longest_read(
    ops: &[Timed<LogOp>],
    elements: &mut [ElementState],
    longest: Option<(usize, &[u32])>,
) -> Shortcut {
    if let Some((reader, list)) = longest {
        for (index, value) in (1u32..).zip(list) {
            let element = &mut elements[*value as usize];
            if !element.is_appended {
                return Shortcut::not_linearizable(vec![reader], |ops_text| {
                    format!("{} observed a value that was never appended", ops_text[0])
                });
            }
            if std::mem::replace(&mut element.index, index) != 0 {
                return Shortcut::not_linearizable(vec![reader], |ops_text| {
                    format!(
                        "{} contains a duplicate of a value that was appended once",
                        ops_text[0]
                    )
                });
            }
        }
    }
    let longest_list = longest.map_or(&[][..], |(_, list)| list);
    // The append of the nth value comes between the reads of length n - 1 and those of length n.
    let mut stages = Stages::new(ops, 2 * longest_list.len() + 2);
    let after_all = 2 * u32::try_from(longest_list.len()).unwrap_or(NEVER) + 1;
    for (index, timed) in (0u32..).zip(ops) {
        let stage = match &timed.op {
            LogOp::Append(value) => match elements[*value as usize].index {
                0 if timed.ret == NEVER => continue,
                0 => after_all,
                position => 2 * position - 1,
            },
            LogOp::Read(list) => {
                if let Some((reader, longest_list)) = longest
                    && !longest_list.starts_with(list)
                {
                    return Shortcut::not_linearizable(vec![index as usize, reader], |ops_text| {
                        format!("{} is not a prefix of {}", ops_text[0], ops_text[1])
                    });
                }
                2 * u32::try_from(list.len()).unwrap_or(NEVER)
            }
        };
        stages.add_op(stage, index);
    }
    match stages.find_real_time_conflict() {
        None => Shortcut::Linearizable,
        Some(conflict) => explain_order_conflict(conflict, longest.map(|(reader, _)| reader)),
    }
}

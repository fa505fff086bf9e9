//! Several registers, read and written together.

use history::{Header, ValueRef};
use serde_json::Value;
use verdict::numbers::Numbers;
use verdict::params::{self, Param};

use crate::model::{Effect, Model, RecordedOp};

/// Several registers, read and written by transactions.
pub struct MultiRegister {
    initial: Value,
    nil_reads_unknown: bool,
}

impl Model for MultiRegister {
    const NAME: &'static str = "multi-register";
    const ABOUT: &'static str = "\
Several registers, each of which starts with the value of the parameter `initial`. The function
`txn` takes a list of steps, which take effect atomically and in order. A step is
`[\"write\", k, v]` or `[\"read\", k, v]`, where the value of a read is filled in by the result. `w`
and `r` are accepted as short forms.";
    const METHOD: &'static str = "\
This model has no fast algorithm.";
    const PARAMS: &'static [Param] = &[params::INITIAL, params::STARTS_EMPTY, params::NIL_READS];

    /// The registers whose value differs from the initial one, sorted by key.
    type State = Vec<(u32, u32)>;
    type Op = Vec<RegisterOp>;

    fn of_header(header: &Header) -> Result<MultiRegister, String> {
        Ok(MultiRegister {
            initial: header.params.get("initial").cloned().unwrap_or(Value::Null),
            nil_reads_unknown: params::NIL_READS.word(header) == "unknown",
        })
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<Vec<RegisterOp>>, String> {
        if recorded.f != "txn" {
            return recorded.unknown("`txn`");
        }
        let wanted = "its value is not a list of [\"read\" or \"write\", k, v]";
        let output = recorded.output();
        let ops = self.parse_ops(output.unwrap_or(recorded.input), output.is_some(), numbers);
        let ops = ops.ok_or(wanted)?;
        Ok((!ops.is_empty() && !recorded.failed()).then_some(ops))
    }

    fn observes(&self, op: &Self::Op) -> bool {
        op.iter().any(|step| !step.writes)
    }

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn effect(&self, ops: &Vec<RegisterOp>) -> Effect<Self::State> {
        if ops.iter().any(|op| op.writes) {
            Effect::Any
        } else {
            Effect::Passive
        }
    }

    fn heap_bytes(state: &Self::State) -> usize {
        size_of_val(&**state)
    }

    fn step(&self, state: &Self::State, ops: &Vec<RegisterOp>) -> Option<Self::State> {
        let mut state = state.clone();
        for op in ops {
            let at = state.binary_search_by_key(&op.key, |&(key, _)| key);
            match (op.writes, at) {
                (false, Ok(at)) if state[at].1 != op.value => return None,
                (false, Err(_)) if op.value != INITIAL => return None,
                (false, _) => {}
                (true, Ok(at)) if op.value == INITIAL => {
                    state.remove(at);
                }
                (true, Ok(at)) => state[at].1 = op.value,
                (true, Err(_)) if op.value == INITIAL => {}
                (true, Err(at)) => state.insert(at, (op.key, op.value)),
            }
        }
        Some(state)
    }

    fn commutes(&self, a: &Vec<RegisterOp>, b: &Vec<RegisterOp>) -> bool {
        let clashes = |a: &RegisterOp, b: &RegisterOp| a.key == b.key && (a.writes || b.writes);
        !a.iter().any(|a| b.iter().any(|b| clashes(a, b)))
    }

    fn part(&self, ops: &Vec<RegisterOp>) -> Option<u32> {
        let key = ops.first()?.key;
        ops.iter().all(|op| op.key == key).then_some(key)
    }
}

/// A read or write of one register within a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct RegisterOp {
    pub(super) key: u32,
    pub(super) value: u32,
    pub(super) writes: bool,
}

/// The id of the initial value. `NIL` is the id of null if the initial value is not null.
const INITIAL: u32 = 0;
const NIL: u32 = u32::MAX;

impl MultiRegister {
    fn intern_value(&self, value: &Value, numbers: &mut Numbers) -> u32 {
        match value {
            value if *value == self.initial => INITIAL,
            Value::Null => NIL,
            value => numbers.of_json(value),
        }
    }

    /// Parses the writes and informative reads of a transaction; `None` if it is malformed.
    fn parse_ops(
        &self,
        value: ValueRef<'_>,
        completed: bool,
        numbers: &mut Numbers,
    ) -> Option<Vec<RegisterOp>> {
        let mut ops = Vec::new();
        let mut add = |f: &str, key: &Value, value: &Value| {
            let writes = matches!(f, "write" | "w");
            let says = writes || (completed && !(self.nil_reads_unknown && value.is_null()));
            if says {
                ops.push(RegisterOp {
                    key: numbers.of_json(key),
                    value: self.intern_value(value, numbers),
                    writes,
                });
            }
            (writes || matches!(f, "read" | "r")).then_some(())
        };
        for part in value.to_json().as_array()? {
            let [f, key, value] = part.as_array()?.as_slice() else {
                return None;
            };
            add(f.as_str()?, key, value)?;
        }
        Some(ops)
    }
}

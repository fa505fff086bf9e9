//! A register whose every write has a revision, such as a key of etcd.

use history::{Header, History, ValueRef};
use verdict::numbers::{NULL, Numbers};
use verdict::params::{self, Param};

use super::register::as_pair;
use crate::model::{Model, RecordedOp, Shortcut, Timed};
use crate::revisions;
use crate::versioned::{Expected, Revision, State, VersionedOp};

/// A register whose every write has a larger revision than all before.
pub struct VersionedRegister {
    /// Whether values are `[revision, value]` pairs.
    has_pairs: bool,
    nil_reads_unknown: bool,
}

impl Model for VersionedRegister {
    const NAME: &'static str = "versioned-register";
    const ABOUT: &'static str = "\
A register in which every write gets a larger revision than all earlier writes, like etcd's
`mod_revision`.

| function | argument | result |
|---|---|---|
| `write` | the value | `{\"revision\": r}` |
| `read` | | `{\"value\": v, \"revision\": r}`; before the first write, null or revision 0 |
| `cas` | `[old, new]` to compare the value, or `{\"revision\": r, \"value\": new}` to compare the revision | `{\"revision\": r}` |

The model also accepts the format of Jepsen's etcd test, in which every argument and result is a
pair `[revision, value]`, and the revision is null until it is known.";
    const METHOD: &'static str = "\
The fast algorithm orders operations by revision, unless indeterminate operations allow too many
orders.";

    const PARAMS: &'static [Param] = &[params::NIL_READS];

    type State = State;
    type Op = VersionedOp;

    fn of_header(header: &Header) -> Result<VersionedRegister, String> {
        Ok(VersionedRegister {
            has_pairs: false,
            nil_reads_unknown: params::NIL_READS.word(header) == "unknown",
        })
    }

    fn knowing(self, history: &History) -> VersionedRegister {
        let answers = history.ops().filter_map(|op| op.output());
        let mut answers = answers.filter(|answer| !answer.is_null());
        VersionedRegister {
            has_pairs: answers
                .next()
                .is_some_and(|answer| as_pair(answer).is_some()),
            ..self
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<VersionedOp>, String> {
        let revision = |answer: ValueRef<'_>| {
            let revision = if self.has_pairs {
                as_pair(answer).map(|(revision, _)| revision)
            } else {
                answer.get("revision")
            };
            let revision = revision.and_then(ValueRef::as_u64);
            revision.ok_or_else(|| "its result has no valid revision".to_owned())
        };
        let written = || recorded.output().map(revision).transpose();
        // Strips the revision if values are pairs.
        let value = |value| match as_pair(value).filter(|_| self.has_pairs) {
            Some((_, value)) => value,
            None => value,
        };
        let input = value(recorded.input);
        let is_nothing = |answer: ValueRef<'_>| match as_pair(answer).filter(|_| self.has_pairs) {
            Some((revision, value)) => revision.is_null() && value.is_null(),
            None => answer.is_null(),
        };
        let op = match (recorded.f, recorded.output()) {
            ("read", Some(answer)) if is_nothing(answer) => {
                (!self.nil_reads_unknown).then_some(VersionedOp::Read(NULL, 0))
            }
            ("read", Some(answer)) => {
                let read = if self.has_pairs {
                    Some(value(answer))
                } else {
                    answer.get("value")
                };
                let value = read.map_or(NULL, |value| numbers.of(value));
                Some(VersionedOp::Read(value, revision(answer)?))
            }
            ("read", None) => None,
            ("write", _) => Some(VersionedOp::Write(numbers.of(input), written()?)),
            ("cas", _) => {
                let (expected, new) = parse_cas_argument(input, numbers).ok_or(
                    "its argument is neither [old, new] nor {\"revision\": r, \"value\": new}",
                )?;
                Some(VersionedOp::Cas(expected, new, written()?))
            }
            _ => return recorded.unknown("`read`, `write` and `cas`"),
        };
        Ok(op.filter(|_| !recorded.failed()))
    }

    fn initial(&self) -> Self::State {
        (NULL, Revision::Is(0))
    }

    fn step(&self, state: &Self::State, op: &VersionedOp) -> Option<Self::State> {
        op.next_state(*state)
    }

    fn shortcut(&self, ops: &[Timed<VersionedOp>]) -> Shortcut {
        revisions::check_by_revision_order(ops)
    }
}

fn parse_cas_argument(input: ValueRef<'_>, numbers: &mut Numbers) -> Option<(Expected, u32)> {
    if let Some(mut pair) = input.as_list() {
        let (old, new) = (numbers.of(pair.next()?), numbers.of(pair.next()?));
        return pair.next().is_none().then_some((Expected::Value(old), new));
    }
    let revision = input.get("revision")?.as_u64()?;
    Some((
        Expected::Revision(revision),
        numbers.of(input.get("value")?),
    ))
}

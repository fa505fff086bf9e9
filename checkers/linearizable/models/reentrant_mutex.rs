//! A lock that its holder may reacquire.

use history::{Header, History};
use verdict::numbers::Numbers;
use verdict::params::{self, Param, Takes};

use super::owner_aware_mutex::{self, OwnerSource, Tokens};
use crate::cores::{Kind, OwnedOp};
use crate::model::{Model, RecordedOp, Shortcut, Timed};

/// A lock that its holder may reacquire, and must release as many times.
pub struct ReentrantMutex {
    depth_max: u64,
    owners: OwnerSource,
}

impl Model for ReentrantMutex {
    const NAME: &'static str = "reentrant-mutex";
    const ABOUT: &'static str = "\
An exclusive lock that its holder may acquire again, and must then release as many times as it
acquired it. The functions and the owners are the same as in the model `owner-aware-mutex`.";
    const METHOD: &'static str = "\
The fast algorithm is that of `owner-aware-mutex`.";
    const PARAMS: &'static [Param] = &[
        params::STARTS_EMPTY,
        Param {
            name: "depth_max",
            takes: Takes::Count,
            default: "any number",
            about: "maximum hold count of a reentrant mutex",
        },
    ];

    /// The holder and its hold count.
    type State = Option<(u32, u64)>;
    type Op = OwnedOp;

    fn of_header(header: &Header) -> Result<ReentrantMutex, String> {
        super::parse_u64_param(header, "depth_max", u64::MAX).map(|depth_max| ReentrantMutex {
            depth_max,
            owners: OwnerSource::Threads,
        })
    }

    fn knowing(self, history: &History) -> ReentrantMutex {
        ReentrantMutex {
            owners: OwnerSource::of(history),
            ..self
        }
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<OwnedOp>, String> {
        OwnedOp::parse(recorded, numbers, self.owners, Tokens::Ignored)
    }

    fn initial(&self) -> Self::State {
        None
    }

    fn step(&self, state: &Self::State, op: &OwnedOp) -> Option<Self::State> {
        match (op.kind, *state) {
            (Kind::Acquire(_), None) => Some(Some((op.owner, 1))),
            (Kind::Acquire(_), Some((owner, depth))) => {
                (owner == op.owner && depth < self.depth_max).then_some(Some((owner, depth + 1)))
            }
            (Kind::Release, Some((owner, depth))) if owner == op.owner => {
                Some((depth > 1).then_some((owner, depth - 1)))
            }
            (Kind::Release, _) => None,
        }
    }

    fn shortcut(&self, ops: &[Timed<OwnedOp>]) -> Shortcut {
        owner_aware_mutex::check_lock_fast_path(ops, self.depth_max)
    }
}

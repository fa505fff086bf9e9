//! A lock that may expire at any time.

use history::{Header, History, Outcome, is_grant};
use rustc_hash::FxHashSet;
use verdict::Param;
use verdict::actors::{Actors, THREADS};
use verdict::numbers::Numbers;

use crate::model::{CounterexampleOp, Effect, Model, RecordedOp, Timed};
use crate::zones::{Action, INITIAL, Val};

/// A lease of unknown duration, modelled as a register that holds the owner of the latest grant.
#[derive(Default)]
pub struct Lease {
    /// Whether every operation names its owner.
    has_owners: bool,
    /// Threads that renew or release a lock that they never acquired, after some process crashed.
    /// They may have inherited the lock from the crashed process.
    successors: FxHashSet<u32>,
}

impl Model for Lease {
    const NAME: &'static str = "lease";
    const ABOUT: &'static str = "\
A lock that may expire at any time, so an `acquire` may always succeed. `renew` and `release` may
succeed only for the owner that was granted the lock most recently, and only until that owner
releases it. An operation that returns `false` was refused. If you know the lease's time to live,
use the checker [`mutual-exclusion`](mutual-exclusion.md) instead.

The owner of a lease is the client thread that invokes the operation. If every operation has an
`owner` in its argument, that names the owner instead.";
    const METHOD: &'static str = "\
This model has no fast algorithm.";
    const PARAMS: &'static [Param] = &[THREADS];

    type State = Val;
    type Op = Action;

    fn of_header(_: &Header) -> Result<Lease, String> {
        Ok(Lease::default())
    }

    fn knowing(mut self, history: &History) -> Lease {
        self.has_owners = history.ops().all(|op| op.input().get("owner").is_some());
        if history.header.params.contains_key(THREADS.name) {
            return self;
        }
        let actors = Actors::of(history);
        let mut acquired = FxHashSet::default();
        let mut has_crashed = false;
        for op in history.ops().filter(|op| op.outcome() != Outcome::Fail) {
            let thread = actors.of_process(op.process_id());
            if op.f() == "acquire" {
                acquired.insert((thread, op.key_id()));
            } else if has_crashed && op.is_ok() && !acquired.contains(&(thread, op.key_id())) {
                self.successors.insert(thread);
            }
            has_crashed |= op.outcome() == Outcome::Info;
        }
        self
    }

    fn read(
        &self,
        recorded: &RecordedOp<'_>,
        numbers: &mut Numbers,
    ) -> Result<Option<Action>, String> {
        let named = recorded.input.get("owner").filter(|_| self.has_owners);
        if named.is_none() && self.successors.contains(&recorded.owner) {
            return Err(
                "its process may have inherited a lock from one that crashed; name the \
                owner with --map .PATH=owner, or the number of clients with --param threads=N"
                    .to_owned(),
            );
        }
        let owner = 1 + named.map_or(recorded.owner, |name| numbers.of(name));
        let is_refused =
            recorded.failed() || recorded.output().is_some_and(|result| !is_grant(result));
        let op = match recorded.f {
            "acquire" => Some(Action::Write(owner)),
            "renew" => recorded.output().map(|_| Action::Read(owner)),
            // An indeterminate release enables nothing: the next acquire may succeed anyway.
            "release" => recorded.output().map(|_| Action::Cas(owner, INITIAL)),
            _ => return recorded.unknown("`acquire`, `renew` and `release`"),
        };
        Ok(op.filter(|_| !is_refused))
    }

    fn initial(&self) -> Val {
        INITIAL
    }

    fn step(&self, &holder: &Val, op: &Action) -> Option<Val> {
        let is_allowed = op.required_value().is_none_or(|owner| owner == holder);
        is_allowed.then(|| op.written_value().unwrap_or(holder))
    }

    /// Whether a lease is granted depends on its holder, although it may expire at any time.
    fn observes(&self, _op: &Action) -> bool {
        true
    }

    fn effect(&self, op: &Action) -> Effect<Val> {
        super::register::action_effect(*op)
    }

    fn why(&self, shown: &[CounterexampleOp<Action>], _: &[Timed<Action>]) -> Option<String> {
        let late = shown
            .iter()
            .rfind(|one| one.op.required_value().is_some())?;
        let other = shown.iter().rfind(|one| {
            matches!(one.op, Action::Write(owner) if Some(owner) != late.op.required_value())
                && one.ret < late.call
        })?;
        Some(format!(
            "{} by {} succeeded after the lock was granted to {}",
            late.f, late.who, other.who
        ))
    }
}

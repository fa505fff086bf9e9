//! The built-in models, one file each, and their registry.
//!
//! To add a model, add its file here and an entry in [`MODELS`]; unregistered models can be used
//! with `check`. Search can decide any model; [`Model::shortcut`] provides an optional fast
//! path.

mod append_log;
mod counter;
pub(crate) mod etcd;
mod fenced_mutex;
mod fifo_queue;
mod kv;
mod lease;
mod multi_register;
mod mutex;
mod owner_aware_mutex;
mod reentrant_mutex;
mod register;
mod semaphore;
mod set;
mod unordered_queue;
mod versioned_register;

pub use append_log::AppendLog;
pub use counter::Counter;
pub use etcd::Etcd;
pub use fenced_mutex::FencedMutex;
pub use fifo_queue::FifoQueue;
pub use kv::Kv;
pub use lease::Lease;
pub use multi_register::MultiRegister;
pub use mutex::Mutex;
pub use owner_aware_mutex::OwnerAwareMutex;
pub use reentrant_mutex::ReentrantMutex;
pub use register::Register;
pub use semaphore::Semaphore;
pub use set::Set;
pub use unordered_queue::UnorderedQueue;
pub use versioned_register::VersionedRegister;

use std::sync::LazyLock;

use history::{Header, History};
use verdict::params::{self, Param, Takes};
use verdict::ties::{CLOCK_ERROR, TIES};
use verdict::{Budget, CheckResult, Violation};

use crate::check::check;
use crate::model::Model;
use crate::violations::find_violations;

/// Reads a non-negative integer parameter from the header.
fn parse_u64_param(header: &Header, name: &str, default: u64) -> Result<u64, String> {
    match header.params.get(name) {
        None => Ok(default),
        Some(value) => value
            .as_u64()
            .ok_or_else(|| format!("the parameter `{name}` must be a non-negative integer")),
    }
}

/// A registered model.
pub struct Entry {
    /// The model's name in the `model` parameter.
    pub name: &'static str,
    /// Alternative names of the model.
    pub aliases: &'static [&'static str],
    /// The model's semantics and the format of its operations.
    pub about: &'static str,
    /// The model's fast path, and when it applies.
    pub method: &'static str,
    /// The header parameters that the model's verdict depends on.
    pub params: &'static [Param],
    /// Checks a history against the model.
    pub(crate) check: fn(&History, &Budget) -> CheckResult,
    /// Returns one counterexample for each kind of violation in a history.
    pub(crate) violations: fn(&History, &Budget) -> Vec<Violation>,
}

impl Entry {
    const fn of<M: Model>() -> Entry {
        Entry {
            name: M::NAME,
            aliases: M::ALIASES,
            about: M::ABOUT,
            method: M::METHOD,
            params: M::PARAMS,
            check: check::<M>,
            violations: find_violations::<M>,
        }
    }
}

/// All models, in the order in which they are listed.
pub static MODELS: &[Entry] = &[
    Entry::of::<Register>(),
    Entry::of::<MultiRegister>(),
    Entry::of::<VersionedRegister>(),
    Entry::of::<Kv>(),
    Entry::of::<Mutex>(),
    Entry::of::<OwnerAwareMutex>(),
    Entry::of::<ReentrantMutex>(),
    Entry::of::<FencedMutex>(),
    Entry::of::<Lease>(),
    Entry::of::<Semaphore>(),
    Entry::of::<FifoQueue>(),
    Entry::of::<UnorderedQueue>(),
    Entry::of::<Set>(),
    Entry::of::<Counter>(),
    Entry::of::<AppendLog>(),
    Entry::of::<Etcd>(),
];

/// The `model` value that selects the model with the workload's name, or else a register.
const BY_WORKLOAD: &str = "workload";

impl Entry {
    fn has_name(&self, name: &str) -> bool {
        self.name == name || self.aliases.contains(&name)
    }
}

/// The model that a header selects.
pub fn of_header(header: &Header) -> &'static Entry {
    let name = match header.param_str("model") {
        None | Some(BY_WORKLOAD) => &header.workload,
        Some(name) => name,
    };
    let named = MODELS.iter().find(|entry| entry.has_name(name));
    named.unwrap_or(&MODELS[0])
}

/// The parameters that all models share.
const OF_ALL: [Param; 3] = [params::FAILS, TIES, CLOCK_ERROR];

/// The parameters of the model that this header selects.
pub(crate) fn params_of(header: &Header) -> Vec<Param> {
    let model = all_params().iter().filter(|param| param.name == "model");
    let own = of_header(header).params.iter();
    model.chain(&OF_ALL).chain(own).copied().collect()
}

/// The parameters of all models.
pub(crate) fn all_params() -> &'static [Param] {
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let names = MODELS
            .iter()
            .flat_map(|entry| std::iter::once(&entry.name).chain(entry.aliases));
        std::iter::once(BY_WORKLOAD).chain(names.copied()).collect()
    });
    static PARAMS: LazyLock<Vec<Param>> = LazyLock::new(|| {
        let model = Param {
            name: "model",
            takes: Takes::Word(&NAMES),
            default: BY_WORKLOAD,
            about: "the model to check against; `workload`: the model with the workload's name, \
                    otherwise a register",
        };
        let mut all = vec![model];
        all.extend(OF_ALL);
        let of_models = MODELS.iter().flat_map(|entry| entry.params).copied();
        for param in of_models {
            if all.iter().all(|known| known.name != param.name) {
                all.push(param);
            }
        }
        all
    });
    &PARAMS
}

#[cfg(test)]
mod tests {
    use super::counter::CounterOp;
    use super::fifo_queue::QueueOp;
    use super::multi_register::RegisterOp;
    use super::set::SetOp;
    use super::*;

    /// Asserts that operations declared to commute do so in every state within three steps of the
    /// initial one.
    fn assert_declared_pairs_commute<M: Model>(ops: &[M::Op]) {
        let model = M::of_header(&Header::new("", &[])).expect("a model without parameters");
        let mut states = vec![model.initial()];
        for _ in 0..3 {
            for at in 0..states.len() {
                let next = ops.iter().filter_map(|op| model.step(&states[at], op));
                for state in next.collect::<Vec<_>>() {
                    if !states.contains(&state) {
                        states.push(state);
                    }
                }
            }
        }
        let pairs = ops.iter().flat_map(|a| ops.iter().map(move |b| (a, b)));
        let commuting: Vec<_> = pairs.filter(|(a, b)| model.commutes(a, b)).collect();
        assert!(!commuting.is_empty(), "{}", M::NAME);
        for (a, b) in commuting {
            for state in &states {
                let after = |first, then| model.step(&model.step(state, first)?, then);
                assert!(after(a, b) == after(b, a), "{}", M::NAME);
            }
        }
    }

    #[test]
    fn operations_declared_to_commute_do_commute() {
        assert_declared_pairs_commute::<Counter>(&[
            CounterOp::Add(1),
            CounterOp::Add(-2),
            CounterOp::Read(0),
            CounterOp::Read(1),
        ]);
        let of_value = |value| {
            let asked = [true, false].map(|is| SetOp::Contains(value, is));
            asked
                .into_iter()
                .chain([SetOp::Add(value), SetOp::Remove(value)])
        };
        let reads = [&[][..], &[1], &[1, 2]].map(|all| SetOp::Read(all.into()));
        assert_declared_pairs_commute::<Set>(
            &(1..3).flat_map(of_value).chain(reads).collect::<Vec<_>>(),
        );
        assert_declared_pairs_commute::<UnorderedQueue>(&[
            QueueOp::Enqueue(1),
            QueueOp::Enqueue(2),
            QueueOp::Dequeue(1),
            QueueOp::Dequeue(2),
            QueueOp::FindEmpty,
            QueueOp::MaybeDequeue,
        ]);
        let one = |key, value, writes| RegisterOp { key, value, writes };
        let parts = [
            one(1, 1, true),
            one(1, 1, false),
            one(2, 1, true),
            one(2, 0, false),
        ];
        let alone = parts.iter().map(|part| vec![*part]);
        let together = parts.iter().map(|part| vec![*part, one(3, 1, true)]);
        assert_declared_pairs_commute::<MultiRegister>(&alone.chain(together).collect::<Vec<_>>());
    }
}

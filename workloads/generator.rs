//! Composable generators, which decide the next operation.
//!
//! [`Generator::next`] proposes an operation, [`Generator::accept`] commits to it, and
//! [`Generator::update`] receives every event. A generator has no clock and no client: the time and
//! the free threads come from the [`Context`], and all randomness from a seed. This lets
//! [`simulate`](crate::simulate) run it without a cluster.
//!
//! The primitives are [`op`] (one operation), [`from_fn`], [`sleep`] and [`each_ok`]. The methods
//! of [`Generator`] and the functions of this module combine them. Names and semantics follow
//! Jepsen where it has an equivalent. A stateful workload implements the trait: see `register.rs`.
//!
//! Polling has no observable effect. Until an operation is accepted, the generator may be polled
//! again, at another time or with other threads free, and may then propose a different one. This
//! allows [`any`] to poll several generators and take the earliest operation. It also makes a
//! generator's output depend on the events and the seed, but not on how often it was polled.

mod adapters;
mod any;
mod each_ok;
mod from_fn;
mod interface;
mod mix;
mod op;
mod parts;
mod reserve;
mod sleep;

pub use adapters::{
    Cycle, EachThread, Limit, Map, OnThreads, Paced, Repeat, Sequence, Synchronized, TimeLimit,
    phases, sequence,
};
pub use any::{Any, any};
pub use each_ok::{EachOk, each_ok};
pub use from_fn::{FromFn, from_fn};
pub use interface::{
    BURST, BoxedClone, Context, Generator, Invocation, Next, Outcome, RECONFIGURE, Threads, Update,
};
pub use mix::{Mix, mix};
pub use op::{Op, op};
pub use reserve::{Reserve, reserve};
pub use sleep::{Sleep, sleep};

#[cfg(test)]
mod laws;

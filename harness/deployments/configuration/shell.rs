//! Follows environment files and start scripts as a shell would, but executes nothing.
//!
//! The result is the programs that a script starts, with their environments, and the files that it writes. What
//! only the operator's host knows stays in them as an [`unknown`](super::unknown) part. Anything else that is not
//! modelled is declined, which leaves the copy without a pass. `comparison.rs` checks that against bash.

mod arithmetic;
mod commands;
#[cfg(test)]
mod comparison;
mod conditions;
mod expand;
mod run;
mod scanner;
mod sed;
mod state;
mod syntax;
#[cfg(test)]
mod tests;
mod tree;
mod utilities;

pub use scanner::name_at;
pub use state::{Invocation, Shell};

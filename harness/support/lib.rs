//! What every layer of the controller needs: printing, error texts, signals, the removal and sharing of files,
//! clusters that schism did not start, and running checkers within limits.

// The print macros panic on a broken pipe; `output` does not.
#![deny(clippy::print_stdout, clippy::print_stderr)]

pub mod attached;
pub mod check;
pub mod cleanup;
pub mod error;
pub mod interrupt;
pub mod output;
pub mod sharing;

//! What every layer needs: printing, error texts, signals, and the removal and sharing of files.

pub mod cleanup;
pub mod error;
pub mod interrupt;
pub mod output;
pub mod sharing;

//! Finds replies that look like service, but that the rest of the history contradicts.

pub mod consumers;
pub mod locks;
pub(crate) mod readers;
pub(crate) mod starved;
mod streak;

pub use streak::Streak;

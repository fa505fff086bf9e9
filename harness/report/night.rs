//! The machine-readable summaries of a suite run, and the merging of its shards.

pub mod github;
pub mod json;
pub mod junit;
pub mod merge;
pub mod prometheus;
pub mod rates;

#[cfg(test)]
mod tests;

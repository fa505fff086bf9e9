//! The code that sees every byte that a client writes: lines, messages, and the masking of secrets.
//!
//! It is apart from `systems` so that a release build can optimize it alone. This crate is internal,
//! and `systems` re-exports what is stable.

pub mod echo;
pub mod lines;
pub mod masking;
pub mod protocol;

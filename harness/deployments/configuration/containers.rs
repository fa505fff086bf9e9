//! Finds the servers that a container starts, without a container engine.

pub mod compose;
mod container;
mod dockerfile;
pub(super) mod images;
pub mod manifests;
#[cfg(test)]
mod tests;

pub use container::version_in_tag;
pub use images::may_have_server;

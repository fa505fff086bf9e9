//! The ways of choosing cells. Each gives its cells to the runner, and summarizes their runs. None has
//! verdict logic of its own, and none imports another: what they share has a module beside them.

pub mod affects;
pub mod assess;
pub mod batch;
pub mod effects;
pub mod explore;
pub mod kinds;
pub mod pages;
pub mod placement;
pub mod power;
pub mod rows;
pub mod servers;
pub mod set_aside;
pub mod shrink;
pub mod summary;
pub mod sweep;
pub mod workload_choice;

#[cfg(test)]
mod released_tests;

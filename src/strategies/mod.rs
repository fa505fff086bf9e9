//! The ways of choosing cells. Each gives its cells to the runner, and summarizes their runs. None has
//! verdict logic of its own.

pub mod assess;
pub mod batch;
pub mod explore;
pub mod kinds;
pub mod pages;
pub mod power;
pub mod rows;
pub mod servers;
pub mod shrink;
pub mod summary;
pub mod sweep;

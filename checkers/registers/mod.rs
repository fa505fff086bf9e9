//! Analyses of register reads and writes, for the checkers of sessions, causality and sequential
//! consistency, and for naming the anomalies behind a violation of linearizability.

pub(crate) mod accesses;
pub(crate) mod anomalies;
pub(crate) mod causality;
pub(crate) mod constraints;
pub(crate) mod sessions;

//! Analyses of sets, queues and logs: which elements were added, and where they were seen again.

pub(crate) mod deliveries;
pub(crate) mod elements;
pub(crate) mod sets;

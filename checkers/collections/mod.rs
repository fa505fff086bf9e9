//! Analyses of sets, queues and logs: which elements were added, and where they were seen again.

pub(crate) mod deliveries;
pub(crate) mod elements;
pub(crate) mod sets;

use verdict::ViolationKind;

pub(crate) const LOST_ELEMENT: ViolationKind = ViolationKind::new("lost-element", "Lost element");

//! What a run does if it executes inside the guest of an exact run.

pub mod checkpoint;
pub mod device;
pub mod mailbox;

//! Chooses what may leave this machine in a bundle, an image or a published search. Each is made from
//! a list of what to include; recognizing credentials is only a second defence. See
//! `docs/guides/sharing.md`.

pub mod consent;
pub mod host_paths;
pub mod installation;
pub mod kind;
pub mod logs;
pub mod payloads;
pub mod runs;
pub mod staging;

//! Assigns a cell's roles to nodes, and starts the system and the protected resource on them.

mod definition;
mod diagnostics;
mod layout;
mod programs;
mod readiness;
mod startup;

pub use definition::{NodeDefinition, locate};
pub use diagnostics::{client_failed, last_words, log_tail, none_ended};
pub use layout::{Layout, server};
pub use programs::{
    EVENTS, HELPERS, Programs, VERSION, client, copy, executable_on, log_of, own_executable,
    running, service_names, shell,
};
pub use readiness::{Observers, has_leader, settle};
pub use startup::start;

//! What a run asks of its backend before it creates a cluster.

mod needs;
mod probe;

pub use self::needs::node_needs;
pub use self::probe::{client_uses_host_programs, probe_system, wrap_client_command};

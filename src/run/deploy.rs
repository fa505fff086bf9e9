//! Assigns a cell's roles to nodes, and starts the system and the protected resource on them.

mod definition;
mod diagnostics;
mod layout;
mod programs;
mod read_only;
mod readiness;
mod startup;

pub use definition::{NodeDefinition, bind_systems_to_cluster};
pub use diagnostics::{
    ensure_no_exits, explain_client_start, has_lacked_space, log_tail, log_tails, quotable,
};
pub use layout::{
    Layout, cluster_spec, find_node, hello_of, hello_of_each_workload, server_template_vars,
};
pub use programs::{
    EVENTS, HELPERS, Programs, VERSION, client_script, copy_system, is_helper, log_file,
    observer_script, own_executable, own_executable_on_nodes, programs_by_node, shell_command,
    shell_service,
};
pub use read_only::hello_params;
pub use readiness::{Observers, check_recovery, has_leader};
pub use startup::start;

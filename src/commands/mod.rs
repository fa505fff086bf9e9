//! The subcommands. Each takes its arguments, calls into the rest of the controller and returns an
//! exit code.

mod adhoc;
pub mod check;
pub mod clean;
pub mod client;
pub mod client_test;
pub mod docs;
pub mod doctor;
pub mod exec;
pub mod image;
pub mod init;
pub mod list;
pub mod merge;
pub mod plan;
pub mod power;
mod prepare;
pub mod prune;
pub mod publish;
mod recheck;
pub mod render;
pub mod run;
pub mod serve;
pub mod shrink;
pub mod trends;
pub mod up;
pub mod verify;

use std::path::Path;

use report::result::Exit;
use report::terminal;

use crate::output;
use crate::suite::{self, Suite};

/// Reads a spec; what is wrong with it is told.
fn read_suite(spec: &Path) -> Result<Suite, Exit> {
    suite::load(spec).map_err(spec_error)
}

/// Prints an error with its place, and returns the exit code for it.
fn spec_error(error: params::SpecError) -> Exit {
    suite::print_error(&error);
    match error.selects_nothing {
        true => Exit::Nothing,
        false => Exit::Usage,
    }
}

/// Whether a system is given by its folder. One of ours is meant where a folder only has its name.
fn is_folder(system: &str) -> bool {
    let folder = Path::new(system);
    folder.is_dir() && (systems::find(system).is_none() || folder.join("system.toml").is_file())
}

/// Prints a table as wide as the terminal at most.
fn print_table(head: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
    output::print(terminal::table(head, rows, terminal::width()));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This repository has a folder `conclave`, which is the source of one of our systems.
    #[test]
    fn a_folder_may_have_the_name_of_a_system() {
        assert!(Path::new("conclave").is_dir() && !is_folder("conclave"));
        assert!(is_folder("systems/etcd") && is_folder("src"));
    }
}

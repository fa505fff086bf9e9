//! `schism client` and `schism holder`: the processes that run on client nodes.

use records::result::Exit;
use systems::PROGRAMS;
use systems::driver;
use systems::holder::Holders;

use super::{exit_code_of, usage_error};
use crate::commands::cli::{ClientArgs, HolderArgs};

/// Runs a built-in client on standard input and output.
pub fn client(args: &ClientArgs) -> Exit {
    let name = args.name.as_str();
    let Some(program) = PROGRAMS.iter().find(|program| program.name == name) else {
        let known = PROGRAMS.iter().map(|program| program.name);
        return usage_error(params::Error::unknown("client", name, known));
    };
    exit_code_of(driver::run(*program))
}

/// Runs a lock holder on standard input and output.
pub fn holder(args: HolderArgs) -> Exit {
    let HolderArgs { client, resource } = args;
    exit_code_of(driver::run(&Holders { client, resource }))
}

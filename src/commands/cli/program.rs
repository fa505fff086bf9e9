//! The arguments that describe a user's program, for `schism assess` and `schism init`.

use clap::{ArgGroup, Args};

use crate::definitions::application::{COPIES, Program};

/// A program that works on the stores.
#[derive(Debug, Clone, Default, Args)]
#[command(group(ArgGroup::new("service-given").args(["app", "works"]).multiple(true)))]
pub struct ProgramArgs {
    /// Your service: the shell command of a job worker, or of a program that elects a leader. Its copies
    /// run unchanged, and get the addresses of the stores in variables such as $DATABASE_URL or $REDIS_URL.
    #[arg(long, value_name = "COMMAND")]
    pub app: Option<String>,
    /// For work that no store sees: a regular expression for the line that it prints after each unit. A group
    /// names the unit, as in 'sent mail (\d+)', so that work which is done twice shows.
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    pub works: Option<String>,
    /// A regular expression for the line that it prints each time it becomes the leader.
    #[arg(
        long,
        value_name = "PATTERN",
        requires = "service-given",
        allow_hyphen_values = true
    )]
    pub leads: Option<String>,
    /// A shell command that runs once before the copies start, such as a migration.
    #[arg(long, value_name = "COMMAND", requires = "service-given")]
    pub setup: Option<String>,
    /// The number of copies; by default that of the Compose file, or else 2.
    #[arg(long, value_name = "N", requires = "service-given", value_parser = clap::value_parser!(u8).range(1..=25))]
    pub copies: Option<u8>,
    /// Point this variable at an HTTP server that accepts every request, in place of a payment or mail API.
    /// With a command, that starts your own mock behind it. May be repeated.
    #[arg(long, value_name = "VARIABLE[=COMMAND]", requires = "service-given")]
    pub mock: Vec<String>,
    /// A shell command that keeps giving your service work. Each line that it prints names a unit that must be done.
    #[arg(long, value_name = "COMMAND", requires = "app")]
    pub load: Option<String>,
    /// A shell command that asks the stores for your own invariant after each run, and prints whatever breaks it.
    #[arg(long, value_name = "COMMAND", requires = "app")]
    pub check: Option<String>,
    /// A table, key or route in which a late or repeated write does no harm, as the report names it. May be repeated.
    #[arg(long, value_name = "NAME", requires = "app", value_delimiter = ',')]
    pub harmless: Vec<String>,
}

impl ProgramArgs {
    /// # Errors
    /// The command is empty, or a pattern is invalid.
    pub fn program(&self) -> anyhow::Result<Option<Program>> {
        anyhow::ensure!(
            self.app.is_some() || self.works.is_none(),
            "--works needs --app, the command that starts your service. `schism assess COMPOSE_FILE --backend docker` runs its image instead"
        );
        let command = self.app.as_deref();
        command
            .map(|command| self.with_command(command))
            .transpose()
    }

    /// The program that this command starts, whatever `--app` says.
    ///
    /// # Errors
    /// The same as for [`ProgramArgs::program`].
    pub fn with_command(&self, command: &str) -> anyhow::Result<Program> {
        let mut program = Program::new(command, self.works.clone(), self.leads.clone())?;
        program.set_commands([&self.setup, &self.load, &self.check].map(Option::as_deref))?;
        program.harmless.clone_from(&self.harmless);
        for mock in &self.mock {
            program.add_mock(mock)?;
        }
        Ok(program)
    }

    /// The number of copies, given the one in a Compose file.
    pub fn copies(&self, replicas: Option<usize>) -> usize {
        self.copies.map(usize::from).or(replicas).unwrap_or(COPIES)
    }
}

//! The arguments that describe a user's program, for `schism assess` and `schism init`.

use clap::Args;

use crate::definitions::application::Program;

/// A program that elects a leader through the cluster.
#[derive(Debug, Clone, Default, Args)]
pub struct ProgramArgs {
    /// Your service: the shell command of a program that elects a leader through the cluster. Two copies of
    /// it run unchanged, and get the addresses in variables such as $ETCD_ENDPOINTS or $REDIS_URL.
    #[arg(long, value_name = "COMMAND", requires = "works")]
    pub app: Option<String>,
    /// A regular expression for the line that it prints after each unit of work. A group names the unit, as in
    /// 'issued invoice (\d+)', so that work which is done twice shows.
    #[arg(
        long,
        value_name = "PATTERN",
        requires = "app",
        allow_hyphen_values = true
    )]
    pub works: Option<String>,
    /// A regular expression for the line that it prints each time it becomes the leader.
    #[arg(
        long,
        value_name = "PATTERN",
        requires = "app",
        allow_hyphen_values = true
    )]
    pub leads: Option<String>,
}

impl ProgramArgs {
    /// # Errors
    /// The command is empty, or a pattern is invalid.
    pub fn program(&self) -> anyhow::Result<Option<Program>> {
        let Some((command, works)) = self.app.clone().zip(self.works.clone()) else {
            return Ok(None);
        };
        Program::new(&command, works, self.leads.clone()).map(Some)
    }
}

//! Runs the short scripts with which an attached cluster is inspected.

use std::time::Duration;

use cluster::{Node, ShellCommand};

pub(super) const COMMAND_WITHIN: Duration = Duration::from_secs(20);

/// Runs a script on a node, and returns its standard output if it succeeds.
pub async fn run_script(node: &Node, script: &str) -> Result<String, String> {
    let command = ShellCommand {
        script: script.to_owned(),
        env: Vec::new(),
        timeout: COMMAND_WITHIN,
    };
    let output = node.run(command).await.map_err(|error| error.to_string())?;
    match (output.succeeded(), output.stderr.trim().lines().next_back()) {
        (true, _) => Ok(output.stdout),
        (false, Some(line)) => Err(line.to_owned()),
        (false, None) => Err(format!("the command {output}")),
    }
}

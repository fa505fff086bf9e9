//! Runs the short scripts with which an attached cluster is inspected.

use std::time::Duration;

use anyhow::anyhow;
use cluster::{Node, ShellCommand};

pub const COMMAND_WITHIN: Duration = Duration::from_secs(20);

/// Runs a script on a node, and returns its standard output if it succeeds.
pub async fn run_script(node: &Node, script: &str) -> anyhow::Result<String> {
    let command = ShellCommand {
        script: script.to_owned(),
        env: Vec::new(),
        timeout: COMMAND_WITHIN,
    };
    let output = node.run(command).await?;
    match (output.succeeded(), output.stderr.trim().lines().next_back()) {
        (true, _) => Ok(output.stdout),
        (false, Some(line)) => Err(anyhow!("{line}")),
        (false, None) => Err(anyhow!("the command {output}")),
    }
}

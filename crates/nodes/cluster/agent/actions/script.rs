//! User-defined faults: shell commands that inject, verify and heal.

use super::context::Context;
use crate::actions::script::Script;
use crate::actions::{ActionCall, ActionReport, Stage};
use crate::error::Refusal;
use crate::protocol::ShellCommand;

pub(super) async fn run_stage(
    commands: &Script,
    node: &Context<'_>,
    call: &ActionCall,
) -> Result<ActionReport, Refusal> {
    let (name, script) = match (call.stage, &commands.heal) {
        (Stage::Install, _) => ("inject", &commands.inject),
        (Stage::Verify, _) | (Stage::Recheck | Stage::VerifyHealed, Some(_)) => {
            ("verify", &commands.verify)
        }
        (Stage::Heal, Some(heal)) => ("heal", heal),
        _ => return Ok("no command to run".to_owned().into()),
    };
    let command = ShellCommand {
        script: script.clone(),
        env: commands.env.clone(),
        timeout: commands.timeout,
    };
    let output = node.services.run_command(node.dir, &command).await;
    let output = output
        .map_err(|refusal| Refusal::new(refusal.kind, format!("`{name}`: {}", refusal.message)))?;
    let summary = format!("`{name}` {output}");
    match (call.stage, output.succeeded()) {
        (Stage::VerifyHealed, true) => Err(Refusal::not_verified(
            "`verify` still succeeds after `heal`; it must fail when the fault is absent",
        )),
        (Stage::VerifyHealed, false) | (_, true) => Ok(summary.into()),
        (_, false) => Err(Refusal::not_verified(summary)),
    }
}

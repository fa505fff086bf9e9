//! The agent's part of `suspend`: it only confirms that its node is a virtual machine. The other
//! stages run on the host, in `backends/vm/suspension.rs`.

use crate::actions::{ActionCall, ActionReport, Stage};
use crate::backends::vm::config_drive::is_guest_agent;
use crate::error::Refusal;

pub(super) fn run_stage(call: &ActionCall) -> Result<ActionReport, Refusal> {
    match call.stage {
        Stage::Prepare if is_guest_agent() => Ok("the node is a guest".to_owned().into()),
        Stage::Heal | Stage::VerifyHealed => Ok("the node is running".to_owned().into()),
        _ => Err(Refusal::unsupported(
            "only virtual machines that schism started can be suspended; use `--backend vm`, \
                 or the fault `freeze`, which pauses processes",
        )),
    }
}

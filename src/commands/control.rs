//! `schism fault`, `heal` and `status`: control the cluster that `schism up` keeps running.

use std::io;

use records::result::{Exit, FaultOutcome};
use serde_json::json;

use super::{CommandResult, harness_error, print_table, usage_error};
use crate::commands::cli::ControlArgs;
use crate::run::up::control::{Reply, Request};
use crate::run::up::{self, Kind};
use support::output;

/// Sends a request, and prints the reply once the cluster has carried it out.
pub async fn control(request: Request, args: &ControlArgs) -> CommandResult {
    let mut stream = up::connect(&args.dir).await.map_err(usage_error)?;
    let exchange = async {
        up::send(&mut stream, Kind::Control, &serde_json::to_vec(&request)?).await?;
        io::Result::Ok(serde_json::from_slice(&up::receive(&mut stream).await?.1)?)
    };
    let reply = exchange.await.map_err(|_| harness_error(up::CLOSED))?;
    let (faults, violations) = match reply {
        Reply::Refused(why) => {
            output::eprintln(why.trim_end());
            return Err(Exit::Usage);
        }
        Reply::Status(status) => {
            if args.json {
                output::line(json!(status));
            } else {
                up::print_nodes(&status);
                print_faults(&status.faults);
            }
            return Ok(report_violations(&status.violations, Exit::Passed));
        }
        Reply::Failed(why) => return Err(harness_error(why)),
        Reply::Faults { faults, violations } => (faults, violations),
    };
    let is_injection = matches!(request, Request::Fault(_));
    match (args.json, &faults[..]) {
        (true, [fault]) if is_injection => output::line(json!(fault)),
        (true, _) => output::line(json!(faults)),
        (false, _) => print_faults(&faults),
    }
    let exit = match is_injection {
        true if faults.iter().all(|fault| fault.landed) => Exit::Passed,
        _ if faults.iter().any(|fault| !fault.healed) => Exit::Harness,
        true => Exit::Inconclusive,
        false => Exit::Passed,
    };
    Ok(report_violations(&violations, exit))
}

/// Prints the violations, and returns their exit code, or `otherwise` if there are none.
pub(super) fn report_violations(violations: &[String], otherwise: Exit) -> Exit {
    for violation in violations {
        output::eprintln(format_args!(
            "violation of {}",
            report::printable(violation)
        ));
    }
    match violations {
        [] => otherwise,
        _ => Exit::Violation,
    }
}

fn print_faults(faults: &[FaultOutcome]) {
    if faults.is_empty() {
        return output::line("no fault is active");
    }
    let rows = faults.iter().map(|fault| {
        let state = match (fault.landed, fault.healed, fault.end_ms) {
            (_, false, Some(_)) => "not healed",
            (false, ..) => "not verified",
            (true, true, _) => "healed",
            (true, false, None) => "active",
        };
        let target = if fault.resolved.is_empty() {
            &fault.target
        } else {
            &fault.resolved
        };
        let cells = [
            &fault.id.to_string(),
            &fault.fault,
            target,
            state,
            &fault.evidence,
        ];
        cells.map(str::to_owned).to_vec()
    });
    print_table(&["id", "fault", "target", "state", "evidence"], rows);
}

//! Reports whether `run --exact` can work on this host.

use records::result::Exit;
use serde_json::{Value, json};

use crate::commands::{CommandResult, exact_error};
use crate::exact::{host, stress};
use support::interrupt::Interrupt;
use support::output;

pub fn prerequisites_as_json() -> Value {
    match host::check_prerequisites() {
        Ok(qemu) => json!({ "usable": true, "qemu": qemu }),
        Err(error) => json!({ "usable": false, "missing": error.to_string() }),
    }
}

pub fn print_prerequisites() {
    match host::check_prerequisites() {
        Ok(_) => {
            output::line("for --exact: test that QEMU is deterministic\n    schism doctor --exact")
        }
        Err(error) => output::line(format_args!("for --exact: {error}")),
    }
}

/// Runs the stress test. Exits with 4 if its guests differ.
pub fn test_determinism(as_json: bool, interrupt: &Interrupt) -> CommandResult {
    let tested = stress::run(&|| interrupt.borrow().is_some());
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    match &tested {
        Ok(qemu) if as_json => output::line(json!({ "deterministic": true, "qemu": qemu })),
        Err(error) if as_json => {
            output::line(json!({ "deterministic": false, "why": error.to_string() }))
        }
        Ok(qemu) => output::line(format_args!(
            "QEMU {qemu} is deterministic: {} guests measured the same length for each of {} sleeps.",
            stress::GUESTS,
            stress::SLEEPS
        )),
        Err(_) => {}
    }
    tested.map(|_| Exit::Passed).map_err(exact_error)
}

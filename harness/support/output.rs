//! All printing goes through this module.
//!
//! A broken pipe is not an error: after `schism run suite.toml | head -3` nothing more can be
//! printed, but the suite continues and the exit code reflects its verdict. `println!` would panic.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::sync::LazyLock;

use regex::Regex;
use report::printable;

/// Prints a line to standard output. Colours are stripped unless the terminal supports them.
pub fn line(text: impl Display) {
    print(format_args!("{text}\n"));
}

/// Prints to standard output without appending a newline.
pub fn print(text: impl Display) {
    write_to_stdout(escape_workflow_commands(&text.to_string()));
}

/// Prints a line of data or a GitHub Actions workflow command. All other output is escaped, so that
/// it cannot be taken for such a command.
pub fn print_unescaped(line: &str) {
    write_to_stdout(format_args!("{line}\n"));
}

/// Escapes GitHub Actions workflow commands: `::` at the start of a line, and `##[` anywhere.
/// Messages may quote checkers, logs and clients.
fn escape_workflow_commands(text: &str) -> Cow<'_, str> {
    static COMMAND: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?mR)^((?:\s|\x1b\[[0-9;]*m)*:):").expect("a valid pattern"));
    let text = if text.contains("::") {
        COMMAND.replace_all(text, r"$1\:")
    } else {
        text.into()
    };
    if text.contains("##[") && std::env::var_os("GITHUB_ACTIONS").is_some() {
        // In JSON, this is the same string.
        text.replace("##[", r"##\u005b").into()
    } else {
        text
    }
}

fn write_to_stdout(text: impl Display) {
    let mut out = anstream::stdout().lock();
    report_stdout_error(write!(out, "{text}").and_then(|()| out.flush()));
}

/// Copies the output of another program to standard output, unchanged.
pub fn print_bytes(bytes: &[u8]) {
    let mut out = std::io::stdout().lock();
    report_stdout_error(out.write_all(bytes).and_then(|()| out.flush()));
}

fn report_stdout_error(printed: std::io::Result<()>) {
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            self::error(format_args!("standard output: {error}"));
        }
        _ => {}
    }
}

/// Prints an error to standard error. Control characters are escaped, because it may quote a file.
pub fn error(text: impl Display) {
    eprintln(printable(&format!("error: {text}")));
}

/// Prints a warning to standard error. Control characters are escaped, as in an error.
pub fn warning(text: impl Display) {
    eprintln(printable(&format!("warning: {text}")));
}

/// Prints a line for the user to standard error, which keeps standard output for data.
pub fn eprintln(text: impl Display) {
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(
        anstream::stderr(),
        "{}",
        escape_workflow_commands(&text.to_string())
    );
}

/// Logs `tracing` events to standard error from now on.
pub fn enable_verbose() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_target(false)
        .log_internal_errors(false)
        .init();
}

/// Whether `--verbose` was given.
pub fn is_verbose() -> bool {
    tracing::enabled!(tracing::Level::INFO)
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_line_begins_with_a_workflow_command() {
        let text = "::error::a\nb::c\n \x1b[1m::stop-commands::d\r::e";
        let expected = ":\\:error::a\nb::c\n \x1b[1m:\\:stop-commands::d\r:\\:e";
        assert_eq!(super::escape_workflow_commands(text), expected);
    }
}

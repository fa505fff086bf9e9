//! Finds the reason for an exit in the last output of a process. It goes by the order of the lines
//! and never by their timestamps, so it works with any log format.

#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use regex::Regex;
use systems::secrets::{excerpt, mask_before_cut};

/// How many log entries a process may write while it shuts down after a fatal error.
const SHUTDOWN_ENTRIES: usize = 60;
/// The same for an ordinary error, which a process often survives.
const ERROR_ENTRIES: usize = 5;
/// The length of each line of a quotation.
const LINE_CHARS: usize = 240;

macro_rules! patterns {
    ($($(#[$doc:meta])* $name:ident = $($part:literal)+;)*) => {$(
        $(#[$doc])*
        static $name: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(concat!($($part),+)).expect("a valid pattern"));
    )*};
}

patterns! {
    CONTROL = r"\x1b\[[0-9;]*[A-Za-z]|[\x00-\x08\x0b-\x1f\x7f]";
    /// A line of a stack trace or of a runtime's report, which is no log entry of its own.
    TRACE = r"^(\s|$|#|goroutine |created by |runtime stack:|\[signal |Caused by:|note: |\.\.\."
        r"|stack backtrace:|\S+\(.*\)$|[a-z0-9]+ +0x[0-9a-f]+$)";
    /// The first line of a runtime's report of a crash.
    REPORT = r"^(panic|fatal error|fatal runtime error|Fatal Python error): | panicked at "
        r"|^(# +)?SIG[A-Z]+(:| \()|^# +(Internal Error|There is insufficient memory)"
        r"|Assertion .*failed|^terminate called |^\*\*\* .* detected|ERROR: [A-Za-z]+Sanitizer"
        r"|^(free|malloc|realloc)\(\): |^double free |crashed by signal: |Guru Meditation"
        r"|==> .* is not true|Segmentation fault( +\(core dumped\).*)?$";
    MEMORY_ERROR = r"^panic: .*(nil pointer dereference|in nil map)|^(\[signal |# +)?SIGSEGV"
        r"|Segmentation fault( +\(core dumped\).*)?$|by signal:? 11([^0-9]|$)"
        r"|ERROR: AddressSanitizer|^(free|malloc|realloc)\(\): |^double free |^\*\*\* .* detected";
    EXCEPTION = r#"^(Exception in thread ".*?" |Unhandled exception\. )?"#
        r"[A-Za-z0-9_.$]*(Exception|Error|Throwable)(: |$)";
    NULL_EXCEPTION = r"Null(Pointer|Reference)Exception|'NoneType' object|properties of (null|undefined)";
    IO_ERROR = r"(?i-u)no space left|input/output error|IOException|OSError|\b(ENOSPC|EIO)\b";
    FATAL = r#"(?-u)\b(FATAL|PANIC|CRIT|CRITICAL|FTL|EMERG)\b| C \| |^F\d{4} "#
        r#"|(?i:(level"?[:=] ?"?|\[|^)(fatal|panic|crit)|\bfatal( error|:))"#;
    ERROR = r#"(?-u)\b(ERROR|ERR|SEVERE)\b| E \| |^E\d{4} |(?i:(level"?[:=] ?"?|\[|^)error)"#;
    ROUTINE = r"(?-u)\b(TRACE|DEBUG|INFO|WARN|WARNING)\b";
    /// A line that only follows from an earlier failure.
    CONSEQUENCE = r"(^|[-:|\]A-Z] +)(?i:exiting|aborting|aborted|terminating|shutting down)"
        r"( JVM| Kafka| now)?( with( exit)? (code|status) [0-9]+)?( \(.*\))?[.!]*$"
        r"|^exit status [0-9]+$|PoisonError|JoinError";
    TIMESTAMP = r"^\[?[0-9][0-9TZ:.,/+ -]{7,}\]? ";
}

/// What a log says about an exit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExitReason {
    pub text: String,
    pub weight: Weight,
    /// Whether the process died of a segmentation fault or a nil dereference.
    pub is_memory_error: bool,
}

/// How well a line explains an exit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weight {
    LastLine,
    Error,
    /// A fatal error, an exception or a runtime's report.
    Fatal,
}

/// Whether a line reports a segmentation fault or a nil dereference that ends a process.
pub fn is_memory_error(line: &[u8]) -> bool {
    MEMORY_ERROR.is_match(&String::from_utf8_lossy(line))
}

/// The reason in the output of one process; `None` if it is blank.
pub fn find(output: &[u8]) -> Option<ExitReason> {
    // A secret cannot be recognized once lines are selected and cut.
    let mut masked = output.to_vec();
    mask_before_cut(&mut masked, output.len());
    let text = String::from_utf8_lossy(&masked);
    let text = CONTROL.replace_all(&text, "");
    let lines = Vec::from_iter(text.lines());
    let entries = Vec::from_iter(
        (0..lines.len())
            .rev()
            .filter(|&at| !TRACE.is_match(lines[at])),
    );
    let start_of_last = |count: usize| entries.get(count - 1).copied().unwrap_or(0);
    let recent = start_of_last(SHUTDOWN_ENTRIES);
    let last_line = |from: usize, weight, is_wanted: fn(&str) -> bool| {
        let line = lines[from..].iter().rfind(|it| is_wanted(it))?;
        Some(ExitReason {
            text: quote(line),
            weight,
            is_memory_error: false,
        })
    };
    let last = &lines[recent..];
    let positions = || (0..last.len()).rev();
    positions()
        .find_map(|at| report_at(last, at))
        .or_else(|| {
            positions().find_map(|at| exception_at(last, at).or_else(|| fatal_at(last, at)))
        })
        // Some servers follow their report with pages of their state.
        .or_else(|| last_line(0, Weight::Error, |it| REPORT.is_match(it)))
        .or_else(|| last_line(start_of_last(ERROR_ENTRIES), Weight::Error, is_error))
        .or_else(|| {
            last_line(0, Weight::LastLine, |it| {
                !it.trim().is_empty() && frame(it).is_none() && !CONSEQUENCE.is_match(it)
            })
        })
}

fn is_error(line: &str) -> bool {
    (ERROR.is_match(line) || FATAL.is_match(line)) && !CONSEQUENCE.is_match(line)
}

fn quote(line: &str) -> String {
    excerpt(TIMESTAMP.replace(line.trim(), "").trim(), LINE_CHARS)
}

fn fatal(text: String, is_memory_error: bool) -> ExitReason {
    ExitReason {
        text,
        weight: Weight::Fatal,
        is_memory_error,
    }
}

fn fatal_at(lines: &[&str], at: usize) -> Option<ExitReason> {
    let line = lines[at];
    let level = FATAL.find(line)?;
    let is_routine = ROUTINE.is_match(&line[..level.start()]);
    (!is_routine && !CONSEQUENCE.is_match(line)).then(|| fatal(quote(line), false))
}

/// The report of a runtime that begins at this line.
fn report_at(lines: &[&str], at: usize) -> Option<ExitReason> {
    let (line, rest) = lines[at..].split_first()?;
    // A runtime writes to standard error. A line with a level reports what the process survived.
    if !REPORT.is_match(line) || ROUTINE.is_match(line) {
        return None;
    }
    let mut text = quote(line);
    let next = rest.first().copied().unwrap_or_default();
    // Rust and C++ print the message on a line of its own.
    if line.ends_with(':') || next.trim_start().starts_with("what():") {
        text = format!("{text} {}", quote(next));
    }
    let is_memory_error = MEMORY_ERROR.is_match(line) || MEMORY_ERROR.is_match(next);
    // The messages of Go's runtime are the same for every bug of their kind.
    if is_memory_error || line.contains("runtime error: ") {
        let stack = rest
            .iter()
            .skip_while(|it| !it.starts_with("goroutine "))
            .skip(1);
        let mut functions = stack.filter_map(|it| Some(it.strip_suffix(')')?.rsplit_once('(')?.0));
        if let Some(function) = functions.find(|it| *it != "panic" && !it.starts_with("runtime.")) {
            text = format!("{text} at {}", quote(function));
        }
    }
    // If the service went on to fail for another reason, the report was that of a child process.
    let was_survived = rest
        .iter()
        .any(|it| !TRACE.is_match(it) && FATAL.is_match(it) && is_error(it));
    (!was_survived && !CONSEQUENCE.is_match(&text)).then(|| fatal(text, is_memory_error))
}

/// The exception that this line names, with its root cause.
fn exception_at(lines: &[&str], at: usize) -> Option<ExitReason> {
    let line = lines[at];
    if TRACE.is_match(line) {
        return None;
    }
    let trace = lines[at + 1..]
        .iter()
        .copied()
        .take_while(|it| TRACE.is_match(it));
    let trace = Vec::from_iter(trace);
    let (start, cause) = match python_chain(lines, at) {
        Some((start, root)) => (start, (root != at).then(|| lines[root])),
        None if EXCEPTION.is_match(line) || trace.first().is_some_and(|it| frame(it).is_some()) => {
            (
                at,
                trace
                    .iter()
                    .rev()
                    .find_map(|it| it.strip_prefix("Caused by: ")),
            )
        }
        None => return None,
    };
    let later = &lines[at + 1 + trace.len()..];
    let is_uncaught = line.starts_with("Exception in thread ");
    let header = if is_uncaught {
        ""
    } else {
        lines[start.saturating_sub(1)]
    };
    // An uncaught exception may follow any line, but then nothing follows it.
    let is_routine = ROUTINE.is_match(header) && !is_error(line);
    if is_routine && (!later.is_empty() || header.contains("WARN") && start == at) {
        return None;
    }
    let mut text = quote(line);
    if let Some(cause) = cause {
        text = format!("{text}; caused by {}", quote(cause));
    }
    let root = cause.unwrap_or(line);
    let is_null = NULL_EXCEPTION.is_match(root);
    // Without a message, only the place tells two bugs apart.
    if is_null || !root.contains(": ") {
        let of_root = trace
            .rsplit(|it| it.starts_with("Caused by: "))
            .next()
            .unwrap_or_default();
        let mut frames = of_root.iter().filter_map(|it| frame(it));
        if let Some(place) = frames.find(|it| !it.starts_with("java.")) {
            text = format!("{text} at {}", quote(place));
        }
    }
    // A server may log an exception and go on, or meet one while it stops because of its disk.
    let is_last_word = later.is_empty() && (is_uncaught || start < at);
    let has_other_cause =
        later.iter().any(|it| is_error(it)) || lines.iter().any(|it| IO_ERROR.is_match(it));
    Some(fatal(text, is_null && (is_last_word || !has_other_cause)))
}

/// The function in a line of a JVM's stack trace.
fn frame(line: &str) -> Option<&str> {
    line.trim_start().strip_prefix("at ")?.split('(').next()
}

/// If this line ends a Python traceback: the first line of its chain, and the line of its root cause.
fn python_chain(lines: &[&str], at: usize) -> Option<(usize, usize)> {
    let previous = |at: usize| {
        lines[..at]
            .iter()
            .rposition(|it| !it.is_empty() && !it.starts_with(' '))
    };
    let start = previous(at).filter(|&it| lines[it].starts_with("Traceback (most recent"))?;
    let link = previous(start).filter(|&it| lines[it].contains("above exception"));
    let earlier = link
        .and_then(previous)
        .and_then(|it| python_chain(lines, it));
    Some(earlier.unwrap_or((start, at)))
}

//! Formats numbers, times, operations and verdicts for all report formats.
//!
//! The functions return plain text, which the caller escapes for HTML or Markdown.

use std::borrow::Cow;

use checkers::{Setting, Verdict};
use history::{
    EventRef, FaultEvent, FaultPhase, History, Kind, Lease, Meaning, NUMBERED, Op,
    Outcome as OpOutcome, Process, ValueRef,
};
use serde_json::Value;

/// Longer texts are truncated, so that one huge error cannot make a report unreadable.
const TEXT_CHARS_MAX: usize = 600;
const VALUE_CHARS_MAX: usize = 60;

/// Formats a number with thousands separators: `48,210`.
pub fn format_thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Formats a number with a singular or plural noun: `1 fault`, `2 faults`.
pub fn plural(number: u64, noun: &str) -> String {
    let s = if number == 1 { "" } else { "s" };
    format!("{} {noun}{s}", format_thousands(number))
}

/// Formats a time since the start of the run in seconds: `20.61`.
pub fn format_seconds(ns: u64) -> String {
    format!("{}.{:02}", ns / 1_000_000_000, ns / 10_000_000 % 100)
}

/// Formats a duration: `0.34 ms`, `350 ms`, `1.24 s`, `75 s`.
pub fn format_duration(ns: u64) -> String {
    let ms = ns / 1_000_000;
    match ns {
        0 => "0 ms".to_owned(),
        1..1_000_000 => format!("0.{:02} ms", ns / 10_000),
        1_000_000..10_000_000 => format!("{ms}.{} ms", ns / 100_000 % 10),
        10_000_000..1_000_000_000 => format!("{ms} ms"),
        1_000_000_000..100_000_000_000 => format!("{}.{:02} s", ms / 1000, ms / 10 % 100),
        _ => format!("{} s", format_thousands(ms / 1000)),
    }
}

/// The size of a file: `812 B`, `12 kB`, `3.4 MB`.
pub fn format_bytes(bytes: u64) -> String {
    match bytes {
        0..1_000 => format!("{bytes} B"),
        1_000..1_000_000 => format!("{} kB", bytes / 1_000),
        _ => format!(
            "{}.{} MB",
            format_thousands(bytes / 1_000_000),
            bytes / 100_000 % 10
        ),
    }
}

/// A duration in milliseconds, as [`format_duration`] writes it.
pub fn format_duration_ms(ms: u64) -> String {
    format_duration(ms.saturating_mul(1_000_000))
}

/// Escapes control characters other than newlines, so that untrusted text from histories and logs
/// cannot control the terminal.
pub fn printable(text: &str) -> Cow<'_, str> {
    let needs_escape = |c: char| {
        let is_bidi_control = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        c.is_control() && c != '\n' || is_bidi_control
    };
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let written = text.chars().map(|c| {
        if needs_escape(c) {
            c.escape_default().to_string()
        } else {
            c.to_string()
        }
    });
    Cow::Owned(written.collect())
}

/// Truncates a very long text, and appends its full length.
pub fn truncate_long(text: &str) -> String {
    truncate_chars(text, TEXT_CHARS_MAX)
}

/// Like [`truncate_long`], but with room for every reason that an account may list.
pub fn truncate_account(account: &str) -> String {
    truncate_chars(account, 4 * TEXT_CHARS_MAX)
}

/// An account as a line for a report.
pub fn account_line(account: &str) -> String {
    truncate_account(&format!("account: {account}"))
}

/// A checker's notes, blind spots and warnings, each as a line for a report.
pub fn remark_lines(checked: &checkers::CheckResult) -> Vec<String> {
    let mut lines = checked.notes.clone();
    lines.extend(
        checked
            .blind_spots
            .iter()
            .map(|spot| format!("blind spot: {spot}")),
    );
    lines.extend(
        checked
            .warnings
            .iter()
            .map(|warning| format!("warning: {warning}")),
    );
    lines.iter().map(|line| truncate_long(line)).collect()
}

fn truncate_chars(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}… ({} bytes in total)", &text[..end], text.len()),
        None => text.to_owned(),
    }
}

/// Harness parameters that are of no use to a reader.
const INTERNAL: &[&str] = &["threads", "clients", "functions"];

/// Formats the explicit parameters as `checker parameters: initial = 0`; empty if there are none.
pub fn format_given_parameters(settings: &[Setting]) -> String {
    match format_settings(settings, true).as_str() {
        "" => String::new(),
        given => format!("checker parameters: {given}"),
    }
}

/// Like [`format_given_parameters`], followed by the defaults: `; by default drift_ms = 0`.
pub fn format_all_parameters(settings: &[Setting]) -> String {
    match (
        format_given_parameters(settings),
        format_settings(settings, false),
    ) {
        (given, rest) if rest.is_empty() => given,
        (given, rest) if given.is_empty() => format!("checker parameters: by default {rest}"),
        (given, rest) => format!("{given}; by default {rest}"),
    }
}

fn format_settings(settings: &[Setting], given: bool) -> String {
    let shown = settings
        .iter()
        .filter(|setting| setting.given == given && !INTERNAL.contains(&setting.name.as_str()))
        .map(|setting| format!("{} = {}", setting.name, setting.value));
    shown.collect::<Vec<_>>().join(", ")
}

/// Capitalises the first word, unless it looks like an identifier.
pub fn capitalised(text: &str) -> String {
    let first_word = text.split_whitespace().next().unwrap_or_default();
    let is_plain = first_word.len() > 1 && first_word.chars().all(|c| c.is_ascii_lowercase());
    if !is_plain {
        return text.to_owned();
    }
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_uppercase().chain(chars).collect()
    })
}

/// The symbol for a verdict, so that colour is never the only cue.
pub fn verdict_symbol(verdict: &Verdict) -> &'static str {
    match verdict {
        Verdict::Valid => "✓",
        Verdict::Invalid => "✗",
        Verdict::Unknown(_) => "?",
    }
}

/// Formats a value, truncated if it is long.
pub fn format_value(value: ValueRef<'_>) -> String {
    let text = value.in_words();
    truncate_chars(&text, VALUE_CHARS_MAX)
}

/// The client node of a process, from the header's `clients` or else the process's name; `None` if
/// it is unknown.
pub fn client_node<'h>(history: &'h History, process: &'h Process) -> Option<&'h str> {
    let clients = history
        .header
        .params
        .get("clients")
        .and_then(Value::as_object);
    match process {
        Process::Name(name) => {
            let node = clients.and_then(|clients| clients.get(name)?.as_str());
            Some(node.unwrap_or(name))
        }
        Process::Number(_) => checkers::node_of_process(history, process).map(|(node, _)| node),
    }
}

/// The actor of an event and the server that it used: `c1 via n1`, `c1 (process 7)`, `harness`,
/// `n2, observed`.
pub fn describe_actor(history: &History, event: EventRef<'_>) -> String {
    if event.is_nemesis() {
        return "harness".to_owned();
    }
    if event.is_observer() {
        return event
            .node()
            .map_or_else(|| "observer".to_owned(), |node| format!("{node}, observed"));
    }
    let process = event.process();
    let name = match (client_node(history, process), process) {
        (Some(node), Process::Name(name)) if node == name => node.to_owned(),
        (Some(node), Process::Name(name)) => format!("{node} ({name})"),
        (Some(node), Process::Number(number)) => format!("{node} (process {number})"),
        (None, process) => format!("process {process}"),
    };
    let via = match event.kind() {
        Kind::Invoke => event.op().node(),
        _ => event
            .node()
            .or_else(|| event.partner().and_then(EventRef::node)),
    };
    match via {
        Some(via) => format!("{name} via {via}"),
        None => name,
    }
}

/// The label for a transaction. Its operations do not fit on a line, so the checker's note gives
/// the relevant ones.
pub const TRANSACTION: &str = "transaction";

/// Formats an event's key: `L`, `key 4` if it is not a string, or empty if there is none.
pub fn format_key(event: EventRef<'_>) -> String {
    match event.key() {
        None => String::new(),
        Some(key) if key.as_str().is_some() => format_value(key),
        Some(key) => format!("key {}", format_value(key)),
    }
}

/// Describes an event's request or action: `acquire L, ttl 3 s`, `freeze of c1 begins`, `leader
/// query`.
pub fn describe_operation(history: &History, event: EventRef<'_>) -> String {
    if event.is_nemesis() {
        return describe_fault_event(event);
    }
    if event.is_observer() {
        let part = |name: &str| {
            event
                .value()
                .get(name)
                .map(format_value)
                .unwrap_or_default()
        };
        return match event.f() {
            "leader" => "leader query".to_owned(),
            "exit" => format!("{} exits", part("service")),
            "expected-exit" => format!("{} exits as expected: {}", part("service"), part("how")),
            "stop" => format!("{} stops after its removal", part("service")),
            "readiness" => {
                let reasons = event.value().as_list().into_iter().flatten();
                return Vec::from_iter(reasons.filter_map(|one| one.get("why")?.as_str()))
                    .join("; ");
            }
            "log-match" => format!("{} matches a trigger", part("file")),
            "log" => format!("{} is scanned", part("file")),
            "host" => format!("host: {}", part("why")),
            other => other.to_owned(),
        };
    }
    let request = event
        .partner()
        .filter(|_| event.kind() != Kind::Invoke)
        .unwrap_or(event);
    let key = format_key(event);
    let input = request.value();
    if input.as_txn().is_some() {
        return TRANSACTION.to_owned();
    }
    let f = event.f();
    let is_unasked = event.is_unasked();
    let text = match history.header.meaning(f) {
        Meaning::Lost if is_unasked => format!("was notified: {key} is lost"),
        _ if is_unasked => format!("was notified: {f} {key} {}", format_value(event.value())),
        Meaning::Acquire | Meaning::Renew => match Lease::of(input) {
            Some(lease) => format!("{f} {key}, ttl {}", format_duration_ms(lease.ttl_ms)),
            None => format!("{f} {key}"),
        },
        Meaning::Guarded => describe_resource_request(f, &key, input),
        Meaning::Write | Meaning::Add if !key.is_empty() => {
            format!("{f} {key} = {}", format_value(input))
        }
        Meaning::CompareAndSet => {
            match input.as_list().map(Iterator::collect::<Vec<_>>).as_deref() {
                Some(&[old, new]) => {
                    format!("{f} {key}: {} → {}", format_value(old), format_value(new))
                }
                _ => format!("{f} {key} {}", format_value(input)),
            }
        }
        _ if input.is_null() => format!("{f} {key}"),
        _ => format!("{f} {key} {}", format_value(input)),
    };
    normalize_spaces(&text)
}

/// Describes a request to the protected resource. A request with a value is a write.
fn describe_resource_request(f: &str, key: &str, input: ValueRef<'_>) -> String {
    let mut text = match input.get("v") {
        Some(v) => format!("write {key} = {}", format_value(v)),
        None => format!("{f} {key}"),
    };
    if let Some(token) = input.get("token") {
        text.push_str(&format!(", token {}", format_value(token)));
    }
    text
}

fn describe_fault_event(event: EventRef<'_>) -> String {
    let target = FaultEvent::of(event).target();
    let target = target
        .map(|target| format!("of {}", format_targets(target)))
        .unwrap_or_default();
    let phase = match FaultEvent::of(event).phase() {
        Some(FaultPhase::Begin) => "begins",
        Some(FaultPhase::End) => "is healed",
        _ => "",
    };
    normalize_spaces(&format!("{} {target} {phase}", event.f()))
}

/// Formats a fault's targets: `c1, n1`.
pub fn format_targets(target: ValueRef<'_>) -> String {
    match target.as_list() {
        Some(names) => names.map(format_value).collect::<Vec<_>>().join(", "),
        None => format_value(target),
    }
}

/// Describes an event's result: `ok, token 33`, `refused: stale-token`, `leader n1, term 5`.
pub fn describe_result(history: &History, event: EventRef<'_>) -> String {
    if event.is_nemesis() {
        return match FaultEvent::of(event).verified() {
            Some(true) => "done, verified".to_owned(),
            Some(false) => "not verified".to_owned(),
            None => String::new(),
        };
    }
    if event.is_observer() {
        return describe_observer_result(event);
    }
    if event.is_unasked() {
        return String::new();
    }
    let op = match event.kind() {
        Kind::Invoke => event.op(),
        _ => match event.partner() {
            Some(invoke) => invoke.op(),
            None => return String::new(),
        },
    };
    describe_op_result(history, op)
}

fn describe_observer_result(event: EventRef<'_>) -> String {
    if let Some(error) = event.error() {
        return format!("no response: {}", truncate_chars(error, VALUE_CHARS_MAX));
    }
    let part = |name: &str| event.value().get(name);
    let count = |name: &str| {
        part(name)
            .and_then(ValueRef::as_list)
            .map_or(0, Iterator::count)
    };
    match history::split_function(event.f()).1 {
        "leader" => {}
        "replica-state" => {
            let position = part("position").and_then(ValueRef::as_u64);
            return position.map_or_else(String::new, |at| format!("at position {at}"));
        }
        "log-match" => return part("text").map(format_value).unwrap_or_default(),
        "exit" | "expected-exit" | "stop" => {
            let how = part("how").and_then(ValueRef::as_str);
            return how.map_or_else(String::new, str::to_owned);
        }
        "log" => {
            let lines = part("lines").and_then(ValueRef::as_u64).unwrap_or(0);
            let (found, all) = (count("found"), count("looked_for"));
            return format!("{}, {found} of {all} patterns found", plural(lines, "line"));
        }
        "host" => {
            let ns = |name: &str| part(name).and_then(ValueRef::as_u64).unwrap_or(0);
            let ms = ns("until_ns").saturating_sub(ns("from_ns")) / 1_000_000;
            return format!("for {}", format_duration_ms(ms));
        }
        _ => return format_value(event.value()),
    }
    let leader = match part("leader").filter(|leader| !leader.is_null()) {
        Some(leader) => format!("leader {}", format_value(leader)),
        None => "no leader".to_owned(),
    };
    match event.value().get("term").filter(|term| !term.is_null()) {
        Some(term) => format!("{leader}, term {}", format_value(term)),
        None => leader,
    }
}

fn describe_op_result(history: &History, op: Op<'_>) -> String {
    let error = op
        .error()
        .map(|error| truncate_chars(error, VALUE_CHARS_MAX));
    match op.outcome() {
        OpOutcome::Ok if op.input().as_txn().is_some() => "ok".to_owned(),
        OpOutcome::Ok => match op
            .output()
            .map(|output| describe_response(history, op, output))
        {
            Some(text) if !text.is_empty() => format!("ok, {text}"),
            _ => "ok".to_owned(),
        },
        OpOutcome::Fail => match error {
            Some(error) if error.contains("stale") => format!("refused: {error}"),
            Some(error) => format!("failed: {error}"),
            None => "failed".to_owned(),
        },
        OpOutcome::Info => match error {
            Some(error) => format!("unknown: {error}"),
            None => "unknown: no response".to_owned(),
        },
    }
}

/// Describes the parts of a response that do not repeat the request.
fn describe_response(history: &History, op: Op<'_>, output: ValueRef<'_>) -> String {
    let reads = history.header.meaning(op.f()) == Meaning::Read;
    if output.is_null() {
        return if reads { "null" } else { "" }.to_owned();
    }
    if !reads && output == op.input() {
        return String::new();
    }
    let Some(entries) = output.as_map() else {
        return format_value(output);
    };
    // For a lock without tokens, the harness numbers the grants.
    let is_numbered = output.get(NUMBERED).is_some();
    let parts: Vec<String> = entries
        .filter(|(name, part)| op.input().get(name) != Some(*part) && *name != NUMBERED)
        .map(|(name, part)| match name {
            "token" if is_numbered => format!("grant {}", format_value(part)),
            name => format!("{name} {}", format_value(part)),
        })
        .collect();
    truncate_chars(&parts.join(", "), VALUE_CHARS_MAX)
}

fn normalize_spaces(text: &str) -> String {
    text.split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
        .replace(" ,", ",")
        .replace(" :", ":")
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Event;
    use serde_json::json;

    #[test]
    fn parameters_are_listed_without_internal_ones() {
        let setting = |name: &str, given| Setting {
            name: name.to_owned(),
            value: "3".to_owned(),
            given,
        };
        let settings = [
            setting("threads", true),
            setting("initial", true),
            setting("drift_ms", false),
        ];
        assert_eq!(
            format_given_parameters(&settings),
            "checker parameters: initial = 3"
        );
        assert_eq!(
            format_all_parameters(&settings),
            "checker parameters: initial = 3; by default drift_ms = 3"
        );
        assert_eq!(format_given_parameters(&settings[..1]), "");
        assert_eq!(
            format_all_parameters(&settings[2..]),
            "checker parameters: by default drift_ms = 3"
        );
    }

    #[test]
    fn numbers_and_durations_are_formatted() {
        assert_eq!(format_thousands(0), "0");
        assert_eq!(format_thousands(999), "999");
        assert_eq!(format_thousands(48_210), "48,210");
        assert_eq!(format_thousands(1_000_000), "1,000,000");
        assert_eq!(plural(1, "fault"), "1 fault");
        assert_eq!(format_seconds(20_614_000_000), "20.61");
        assert_eq!(format_duration(340_000), "0.34 ms");
        assert_eq!(format_duration(9_870_000), "9.8 ms");
        assert_eq!(format_duration(350_000_000), "350 ms");
        assert_eq!(format_duration(1_240_000_000), "1.24 s");
        assert_eq!(format_duration_ms(4_000_000), "4,000 s");
        assert_eq!(capitalised("no write"), "No write");
        assert_eq!(capitalised("c1's write"), "c1's write");
        assert!(truncate_long(&"ä".repeat(2000)).ends_with("… (4000 bytes in total)"));
    }

    #[test]
    fn events_are_described_by_actor_operation_and_result() {
        let process = || Process::Name("c1".to_owned());
        let event = |kind, f: &str, value| Event::new(0, process(), kind, f, value);
        let observation = |f: &str, value| {
            Event::new(0, Process::observer(), Kind::Info, f, value).with_node("n3")
        };
        let history: History = [
            event(Kind::Invoke, "acquire", json!({"ttl_ms": 3000}))
                .with_key("L")
                .with_node("n2"),
            event(Kind::Ok, "acquire", json!({"token": 33})).with_key("L"),
            event(Kind::Invoke, "put", json!({"v": 3, "token": 33})).with_key("x"),
            event(Kind::Fail, "put", json!(null))
                .with_key("x")
                .with_error("stale-token"),
            event(Kind::Invoke, "cas", json!([1, 2])).with_key("x"),
            event(Kind::Ok, "cas", json!([1, 2])).with_key("x"),
            event(Kind::Info, "lost", json!(null)).with_key("L"),
            event(Kind::Invoke, "read", json!(null)).with_key("x"),
            Event::new(
                0,
                Process::nemesis(),
                Kind::Info,
                "freeze",
                json!({"id": 1, "phase": "begin", "target": "c1", "verified": false}),
            ),
            observation("leader", json!({"leader": "n1", "term": 4})),
            observation("exit", json!({"service": "db", "how": "signal 6"})),
            observation(
                "log",
                json!({"file": "db.log", "lines": 7000, "looked_for": ["a", "b"], "found": []}),
            ),
        ]
        .into_iter()
        .collect();
        let expected = [
            ("c1 via n2", "acquire L, ttl 3.00 s", "ok, token 33"),
            ("c1 via n2", "acquire L, ttl 3.00 s", "ok, token 33"),
            ("c1", "write x = 3, token 33", "refused: stale-token"),
            ("c1", "write x = 3, token 33", "refused: stale-token"),
            ("c1", "cas x: 1 → 2", "ok"),
            ("c1", "cas x: 1 → 2", "ok"),
            ("c1", "was notified: L is lost", ""),
            ("c1", "read x", "unknown: no response"),
            ("harness", "freeze of c1 begins", "not verified"),
            ("n3, observed", "leader query", "leader n1, term 4"),
            ("n3, observed", "db exits", "signal 6"),
            (
                "n3, observed",
                "db.log is scanned",
                "7,000 lines, 0 of 2 patterns found",
            ),
        ];
        assert_eq!(history.len(), expected.len());
        for (event, (who, what, outcome)) in history.events().zip(expected) {
            assert_eq!(describe_actor(&history, event), who);
            assert_eq!(describe_operation(&history, event), what);
            assert_eq!(describe_result(&history, event), outcome);
        }
    }
}

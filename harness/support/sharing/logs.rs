//! Keeps the output of the user's own programs out of a published report. They may print a secret that
//! schism never saw, and so could not mask. What a pattern matched stays, because the verdicts rest on it.

use std::path::Path;
use std::sync::LazyLock;

use checkers::effects::{CHANGE, CHECK, LOAD, PRIVATE_TEXT};
use records::result::{ARTIFACTS, RunResult};
use regex::Regex;
use report::diagnostics;
use serde_json::Value;

/// The line between an error and the log that explains it.
pub const LOG_HEADING: &str = "the end of its log:";
/// The event with the last line of an observed application, if no pattern matched that.
pub const LAST_LINE: &str = "last-line";
/// The event with a line that may explain an exit.
pub const EXIT_REASON: &str = "exit-reason";
/// What `publish` says when it has left any out.
pub const NOTICE: &str = "the logs of your own programs are left out, except for what a pattern matched, and so are the values in their stores; `--logs` includes them";

/// Which logs a published run has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Logs {
    All,
    /// Those of the servers that a built-in system starts too.
    OfBuiltInServers,
}

/// Whether a run has a program of the user's: a system, a resource or a command.
pub fn has_own_programs(run: &RunResult) -> bool {
    let plan: toml::Table = run.plan.parse().unwrap_or_default();
    let key = |name: &str| plan.get("cell")?.get(0)?.get(name);
    let is_directory = |name| {
        key(name)
            .and_then(toml::Value::as_str)
            .is_some_and(|system| system.contains('/'))
    };
    is_directory("system") || is_directory("resource") || key("command").is_some()
}

/// Whether this file of a run of the `system` has the output of a program of the user's.
pub fn is_own_output(name: &Path, system: &str) -> bool {
    if !name.starts_with("nodes") {
        return name.starts_with(ARTIFACTS) || name.starts_with(diagnostics::DIRECTORY);
    }
    // A copy, and the system of a user's service, have the name of the built-in system that they extend.
    let is_log_of_server = |built_in: &systems::System| {
        let node = name.iter().nth(1).unwrap_or_default().to_string_lossy();
        let mut services = built_in.services_on(&node);
        services.any(|(service, _)| name.ends_with(format!("{node}/{service}.log")))
    };
    !systems::find(system).is_some_and(|built_in| is_log_of_server(&built_in))
}

/// A history without the lines that no pattern matched, and without the values of rows; `None` if it has none.
pub fn remove_from_history(history: &[u8]) -> Option<Vec<u8>> {
    let quotes = format!(r#""f": ?"({LAST_LINE}|{EXIT_REASON})"|"{PRIVATE_TEXT}":|{LOG_HEADING}"#);
    let quotes = regex::bytes::Regex::new(&quotes).expect("a valid pattern");
    quotes.find(history)?;
    let crashed = crashed_services(history);
    let mut public = Vec::with_capacity(history.len());
    for line in history.split_inclusive(|&byte| byte == b'\n') {
        let Some(found) = quotes.find(line) else {
            public.extend(line);
            continue;
        };
        let Ok(mut event) = serde_json::from_slice::<Value>(line) else {
            // A damaged line stays damaged, and loses its value.
            public.extend(&line[..found.end()]);
            public.extend(line.last().filter(|&&byte| byte == b'\n'));
            continue;
        };
        // Counterexamples name events by their index, so each event stays.
        let is_observed = event["p"] == "observer";
        if is_observed && event["f"] == LAST_LINE {
            event["value"] = Value::Null;
        } else if is_observed && event["f"] == EXIT_REASON && !is_evidence(&event, &crashed) {
            event["value"]
                .as_object_mut()
                .map(|reason| reason.remove("text"));
        }
        if [CHANGE, LOAD, CHECK].iter().any(|f| event["f"] == *f) {
            event["value"]
                .as_object_mut()
                .map(|value| value.remove(PRIVATE_TEXT));
        }
        remove_from_sentences(&mut event);
        public.extend(format!("{event}\n").as_bytes());
    }
    (public != history).then_some(public)
}

/// The pattern of a fatal error matched such a line, and it ends the fingerprint of a crash. An exit that
/// its system expects has no fingerprint.
fn is_evidence(reason: &Value, crashed: &[Value]) -> bool {
    reason["value"]["fatal"] == true && crashed.contains(&reason["value"]["service"])
}

/// The services that exited although nothing allowed it.
fn crashed_services(history: &[u8]) -> Vec<Value> {
    let exit = regex::bytes::Regex::new(r#""f": ?"exit""#).expect("a valid pattern");
    let lines = history
        .split(|&byte| byte == b'\n')
        .filter(|line| exit.is_match(line));
    let events = lines.filter_map(|line| serde_json::from_slice::<Value>(line).ok());
    events
        .map(|event| event["value"]["service"].clone())
        .collect()
}

/// Cuts the lines that no pattern matched off the sentences in a result or a record.
pub fn remove_from_sentences(json: &mut Value) {
    static QUOTATION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(&format!(r"(\n\S+,)?\s*{LOG_HEADING}|; at the end of \S+: "))
            .expect("a valid pattern")
    });
    match json {
        Value::String(text) => {
            if let Some(quotation) = QUOTATION.find(text) {
                text.truncate(quotation.start());
            }
        }
        Value::Array(items) => items.iter_mut().for_each(remove_from_sentences),
        Value::Object(fields) => fields.values_mut().for_each(remove_from_sentences),
        _ => {}
    }
}

/// Like [`remove_from_sentences`], for a file of JSON or of JSON lines. A damaged file stays as it is, so
/// that the check of the copy reports it.
pub fn remove_from_json(text: Vec<u8>) -> Vec<u8> {
    let values = serde_json::Deserializer::from_slice(&text).into_iter::<Value>();
    let Ok(original) = values.collect::<Result<Vec<_>, _>>() else {
        return text;
    };
    let mut public = original.clone();
    public.iter_mut().for_each(remove_from_sentences);
    if public == original {
        return text;
    }
    String::from_iter(public.iter().map(|value| format!("{value}\n"))).into_bytes()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_logs_of_a_built_in_server_are_not_the_users() {
        for (name, system, is_own) in [
            ("nodes/n1/etcd.log", "etcd", false),
            ("history.jsonl", "mine", false),
            ("nodes/app1/app.log", "etcd", true),
            ("nodes/app1/scratch/etcd.log", "etcd", true),
            ("nodes/c1/client.log", "etcd", true),
            ("nodes/n1/mine.log", "mine", true),
            ("artifacts/1/output.txt", "etcd", true),
            ("diagnostics/n1/mine.stacks.txt", "mine", true),
        ] {
            assert_eq!(is_own_output(name.as_ref(), system), is_own, "{name}");
        }
    }

    #[test]
    fn a_history_keeps_its_events_and_only_the_fatal_line_of_a_crash() {
        let event = |f: &str, value: Value| {
            format!("{}\n", json!({"p": "observer", "f": f, "value": value}))
        };
        let quotes = [
            event(LAST_LINE, json!("unmatched")),
            event(EXIT_REASON, json!({"text": "unmatched", "fatal": false})),
            event(EXIT_REASON, json!({"text": "panic: nil", "fatal": true})),
        ];
        for (exit, has_panic) in [("exit", true), ("expected-exit", false)] {
            let history = event(exit, json!({})) + &quotes.concat();
            let public = remove_from_history(history.as_bytes()).unwrap();
            assert_eq!(remove_from_history(&public), None);
            let public = String::from_utf8(public).unwrap();
            assert!(
                public.lines().count() == 4 && !public.contains("unmatched"),
                "{public}"
            );
            assert_eq!(public.contains("panic: nil"), has_panic);
        }
    }

    #[test]
    fn a_sentence_ends_before_its_quotation() {
        let mut json = json!([
            format!("it keeps exiting\napp1, {LOG_HEADING}\nunmatched"),
            {"summary": "db on n1 exited; at the end of db.log: unmatched"},
        ]);
        remove_from_sentences(&mut json);
        assert_eq!(
            json,
            json!(["it keeps exiting", {"summary": "db on n1 exited"}])
        );
    }
}

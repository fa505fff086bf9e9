//! Upgrades the history of an earlier release as it is loaded, so that no other code knows a version.
//!
//! A change of a verdict needs no entry here, because every history is judged by today's rules. A change
//! of what a run *records* does: raise `CURRENT`, and derive the new record from the old one.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use crate::header::{CURRENT, END, VERSION};
use crate::{Error, Header, History, HistoryBuilder, WorkloadPart, split_function};

/// The versions that introduced the parameter `sources`, the parameters of the first of several
/// workloads, and the `form` of a request.
const EVENT_SOURCES: u64 = 2;
const SEPARATE_WORKLOADS: u64 = 4;
const REQUEST_FORMS: u64 = 8;

/// The first runs recorded no version, and the very first did not mark their end. A history that no run
/// recorded needs no upgrade.
fn version(header: &Header) -> u64 {
    let is_of_run =
        header.is_of_run() || header.system.is_some() && header.params.contains_key("min_ok");
    let recorded = header.extra.get(VERSION).and_then(Value::as_u64);
    recorded.unwrap_or(if is_of_run { 1 } else { CURRENT })
}

pub(crate) fn to_current(mut history: History) -> Result<History, Error> {
    let version = version(&history.header);
    if version >= CURRENT {
        return Ok(history);
    }
    let key = history
        .ops_of(&["acquire"])
        .find_map(|op| op.invoke.key()?.as_str());
    if let Some(forms) = RequestForms::of(&history.header, key) {
        history = with_request_forms(history, forms)?;
    }
    let header = &mut history.header;
    if version < EVENT_SOURCES {
        header.extra.entry(END).or_insert("unmarked".into());
        add_event_sources(header);
    }
    if version < SEPARATE_WORKLOADS {
        separate_first_workload(header);
    }
    header.extra.insert(VERSION.to_owned(), CURRENT.into());
    Ok(history)
}

/// The sources of an observed application are the nodes of its actors.
fn add_event_sources(header: &mut Header) {
    if header.workload != "observed" {
        return;
    }
    let actors = header.params.get("clients").and_then(Value::as_object);
    let nodes = actors
        .into_iter()
        .flat_map(Map::values)
        .filter_map(Value::as_str);
    let sources = json!(BTreeSet::from_iter(nodes));
    header.params.entry("sources").or_insert(sources);
}

/// The first workload required the functions of all the others too.
fn separate_first_workload(header: &mut Header) {
    let mut parts = WorkloadPart::all_of(header);
    let (Some(first), Some(Value::Array(required))) =
        (parts.first_mut(), header.params.get("required"))
    else {
        return;
    };
    let names = required.iter().filter_map(Value::as_str);
    let own = Vec::from_iter(names.filter(|name| split_function(name).0.is_none()));
    first.params.entry("required").or_insert(json!(own));
    WorkloadPart::record(&parts, header);
}

fn with_request_forms(history: History, mut forms: RequestForms) -> Result<History, Error> {
    let is_message = |event: &crate::EventRef<'_>| event.is_observer() && event.f() == "message";
    if !history.harness_events().any(|event| is_message(&event)) {
        return Ok(history);
    }
    let mut builder = HistoryBuilder::new(history.header.clone());
    for event in history.events() {
        let mut copy = event.to_event();
        if is_message(&event)
            && let Some(message) = copy.value.as_object_mut()
        {
            forms.add_to(message);
        }
        builder.push(&copy)?;
    }
    let mut upgraded = builder.finish();
    upgraded.damage = history.damage;
    Ok(upgraded)
}

/// Numbers the requests of a history that recorded their raw `text` in place of their `form`.
pub struct RequestForms {
    /// The name of the lock, in lower case.
    key: String,
    seen: Vec<String>,
}

impl RequestForms {
    /// `None` if the history has no raw text. `header` is as it was stored, and `acquired_key` is the first
    /// lock that a client asked for.
    pub fn of(header: &Header, acquired_key: Option<&str>) -> Option<RequestForms> {
        let key = header.param_str("holder_key").or(acquired_key);
        (version(header) < REQUEST_FORMS).then(|| RequestForms {
            key: key.unwrap_or_default().to_lowercase(),
            seen: Vec::new(),
        })
    }

    /// Gives a request its coarse and its fine form, which are the same. Requests share a form if they have the
    /// same long words before the lock's name, such as the digest of a script.
    pub fn add_to(&mut self, message: &mut Map<String, Value>) {
        /// Shorter words are mostly counts and lengths, which vary with the lock's name.
        const FRAMING_CHARS_MAX: usize = 4;
        // A published copy may have one number in place of the text.
        if let Some(Value::Array(form)) = message.get_mut("form") {
            form.extend(form.first().cloned().filter(|_| form.len() == 1));
            return;
        }
        let field = |name| message.get(name).and_then(Value::as_str);
        if field("direction") != Some("request") || field("command") == Some("") {
            return;
        }
        let text = field("text").unwrap_or_default().to_lowercase();
        let words = text.split(' ').take_while(|word| !word.contains(&self.key));
        let words = String::from_iter(words.filter(|word| word.len() > FRAMING_CHARS_MAX));
        if words.is_empty() {
            return;
        }
        let index = self
            .seen
            .iter()
            .position(|seen| *seen == words)
            .unwrap_or_else(|| {
                self.seen.push(words);
                self.seen.len() - 1
            });
        message.insert("form".to_owned(), json!([index + 1, index + 1]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(header: Value, messages: &[Value]) -> History {
        let mut all = json!({"schism": 1, "kind": "history"});
        all.as_object_mut()
            .unwrap()
            .extend(header.as_object().unwrap().clone());
        let mut text = format!("{all}\n");
        for value in messages {
            let event =
                json!({"t": 1, "p": "observer", "type": "info", "f": "message", "value": value});
            text += &format!("{event}\n");
        }
        crate::read_bytes(text.as_bytes()).unwrap().history
    }

    #[test]
    fn a_first_run_of_an_application_is_a_run_and_has_sources() {
        let params = json!({"min_ok": 1, "clients": {"0": "n2", "1": "n1", "2": "n2"}});
        let header = load(
            json!({"workload": "observed", "system": "a", "params": params}),
            &[],
        )
        .header;
        assert!(header.is_of_run());
        assert_eq!(header.params["sources"], json!(["n1", "n2"]));
        let imported = load(json!({"workload": "observed"}), &[]).header;
        assert!(!imported.is_of_run() && imported.params.is_empty());
    }

    #[test]
    fn the_first_workload_requires_only_its_own_functions() {
        let part = |name| json!({"name": name, "checkers": [], "params": {}});
        let header = json!({
            "rules": 3, "params": {"required": ["read", "set/add"]}, "workloads": [part("register"), part("set")],
        });
        let parts = WorkloadPart::all_of(&load(header, &[]).header);
        assert_eq!(parts[0].params["required"], json!(["read"]));
    }

    #[test]
    fn the_text_of_a_request_gives_its_form() {
        let texts = ["grant L1 sesame", "extend L1 sesame", "grant W0l1 other"];
        let mut messages = texts
            .map(|text| json!({"direction": "request", "text": text}))
            .to_vec();
        messages.push(json!({"direction": "request", "text": "", "form": [7]}));
        let history = load(
            json!({"rules": 7, "params": {"holder_key": "L1"}}),
            &messages,
        );
        let forms = history
            .events()
            .map(|event| event.value().to_json()["form"].clone());
        assert_eq!(
            Vec::from_iter(forms),
            [1, 2, 1, 7].map(|form| json!([form, form]))
        );
    }
}

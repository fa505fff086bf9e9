//! Removes the payloads of wire messages from a history, because they may have credentials.
//!
//! A run has them if its system sets `record-payloads`. schism 0.4.0 always recorded them, as `text`, and
//! compared requests by that text. Such a request gets a `form` instead, so the verdict stays the same.

use checkers::MESSAGE;
use history::Header;
use history::upgrade::RequestForms;
use regex::bytes::Regex;
use serde_json::{Value, json};

/// What `publish` says when it has removed any.
pub const NOTICE: &str =
    "the payloads of wire messages are left out, because they may have credentials";

/// The text of a history without payloads; `None` if it has none.
pub fn remove(history: &[u8]) -> Option<Vec<u8>> {
    let is_message = Regex::new(&format!(r#""f": ?"{MESSAGE}""#)).expect("a valid pattern");
    is_message.find(history)?;
    let lines = history.split_inclusive(|&it| it == b'\n');
    let header: Option<Header> = serde_json::from_slice(lines.clone().next()?).ok();
    let key = lines.clone().find_map(acquired_key);
    let mut forms = header
        .as_ref()
        .and_then(|header| RequestForms::of(header, key.as_deref()));
    let has_raw_text = header.is_none() || forms.is_some();
    let mut public = Vec::with_capacity(history.len());
    for line in lines {
        let Some(name) = is_message.find(line) else {
            public.extend(line);
            continue;
        };
        let Ok(original) = serde_json::from_slice::<Value>(line) else {
            // A damaged line stays damaged, and loses its value.
            public.extend(&line[..name.end()]);
            public.extend(line.last().filter(|&&it| it == b'\n'));
            continue;
        };
        let mut event = original.clone();
        if original["p"] == "observer"
            && original["f"] == MESSAGE
            && let Some(message) = event.get_mut("value").and_then(Value::as_object_mut)
        {
            message.remove("payload");
            let text = original["value"]["text"].as_str().unwrap_or_default();
            if has_raw_text && !text.is_empty() {
                if let Some(forms) = &mut forms {
                    forms.add_to(message);
                }
                message.insert("text".to_owned(), json!(""));
            }
        }
        if event == original {
            public.extend(line)
        } else {
            public.extend(format!("{event}\n").as_bytes())
        }
    }
    (public != history).then_some(public)
}

fn acquired_key(line: &[u8]) -> Option<String> {
    let event = serde_json::from_slice::<Value>(line)
        .ok()
        .filter(|it| it["f"] == "acquire")?;
    event["key"].as_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(rules: u64, messages: &[Value]) -> Vec<u8> {
        let mut text = format!(
            r#"{{"schism":1,"kind":"history","workload":"conversation","params":{{"holder_key":"L1"}},"rules":{rules}}}"#
        ) + "\n";
        for (at, value) in messages.iter().enumerate() {
            text += &format!(
                r#"{{"i":{at},"t":1,"p":"observer","type":"info","f":"message","value":{value}}}"#
            );
            text += "\n";
        }
        text.into_bytes()
    }

    fn values(text: &[u8]) -> Vec<Value> {
        history::read_bytes(text)
            .unwrap()
            .history
            .events()
            .map(|it| it.value().to_json())
            .collect()
    }

    #[test]
    fn the_text_of_an_earlier_release_becomes_forms_once() {
        let texts = ["grant L1 sesame", "extend L1 sesame", "grant W0l1 other"];
        let stored = history(
            7,
            &texts.map(|text| json!({"direction": "request", "text": text})),
        );
        let public = remove(&stored).unwrap();
        assert_eq!(
            values(&public),
            [1, 2, 1].map(|it| json!({"direction": "request", "text": "", "form": [it, it]}))
        );
        assert_eq!(remove(&public), None);
        let damaged = remove(&stored[..stored.len() - 3]).unwrap();
        assert!(!String::from_utf8(damaged).unwrap().contains("other"));
    }

    #[test]
    fn harmless_text_stays_and_a_payload_does_not() {
        let plain = [json!({"text": "AUTH <6 bytes>"})];
        assert_eq!(remove(&history(8, &plain)), None);
        let stored = history(
            8,
            &[json!({"text": "AUTH <6 bytes>", "payload": "AUTH sesame"})],
        );
        assert_eq!(values(&remove(&stored).unwrap()), plain);
    }
}

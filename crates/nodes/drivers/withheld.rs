//! The values of an operator's configuration that its copy does not store.
//!
//! The copy's templates have a placeholder for each. The command in the key `withheld` prints the
//! values when a run starts. Unlike a secret, such a value may be short or an ordinary word, so it is
//! masked in what programs wrote, and never in the structure of schism's own files.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use client_protocol::masking::Mask;
use regex::{Captures, Regex};
use serde::{Deserialize, Serialize};

/// The start of every placeholder. Letters, digits and `_` follow.
pub const PREFIX: &str = "withheld_";

static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("{PREFIX}[a-z0-9_]*_[0-9]+")).expect("a valid pattern"));

/// An item of the JSON list that the command prints.
#[derive(Clone, Serialize, Deserialize)]
pub struct Value {
    pub placeholder: String,
    /// What replaces the placeholder before a template is rendered.
    pub template: String,
    /// The texts to mask.
    pub masked: Vec<String>,
}

pub(crate) struct Withheld {
    templates: BTreeMap<String, String>,
    pub(crate) mask: Option<Arc<Mask>>,
}

impl Withheld {
    /// Reads the command's output for this definition. The error has no part of that output.
    pub(crate) fn parse(json: &str, definition: &str) -> Result<Withheld, String> {
        let mut values: Vec<Value> =
            serde_json::from_str(json).map_err(|_| "printed no list of values".to_owned())?;
        let placeholders = Vec::from_iter(
            PLACEHOLDER
                .find_iter(definition)
                .map(|found| found.as_str()),
        );
        values.retain(|value| placeholders.contains(&value.placeholder.as_str()));
        for placeholder in placeholders {
            if values.iter().all(|value| value.placeholder != placeholder) {
                return Err(format!(
                    "printed no value for {placeholder}, because the original files have changed: copy them again with `schism init --from`"
                ));
            }
        }
        let masked = values.iter().flat_map(|value| &value.masked);
        let mask = Mask::of_words(masked.map(String::as_str)).map(Arc::new);
        let templates = values
            .into_iter()
            .map(|value| (value.placeholder, value.template));
        Ok(Withheld {
            templates: templates.collect(),
            mask,
        })
    }

    pub(crate) fn fill<'a>(&self, template: &'a str) -> Cow<'a, str> {
        PLACEHOLDER.replace_all(template, |found: &Captures<'_>| {
            let placeholder = &found[0];
            let value = self.templates.get(placeholder);
            value.map_or(placeholder, String::as_str).to_owned()
        })
    }

    /// Masks the values in a file of a run.
    pub(crate) fn hide_in_file(&self, path: &Path) -> io::Result<()> {
        let Some(mask) = &self.mask else {
            return Ok(());
        };
        if path
            .extension()
            .is_none_or(|extension| extension != "jsonl")
        {
            return mask.mask_file(path);
        }
        let lines = String::from_utf8_lossy(&fs::read(path)?).into_owned();
        let masked = mask_in_json_strings(mask, &lines);
        if masked != lines {
            fs::write(path, &*masked)?;
        }
        Ok(())
    }
}

/// Masks the strings of JSON lines, except those that could be a key, a function or a node's name.
/// A value such as `register` would otherwise change what a history means.
fn mask_in_json_strings<'a>(mask: &Mask, lines: &'a str) -> Cow<'a, str> {
    static STRING: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\\n]|\\.)*""#).expect("a valid pattern"));
    let is_in_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "\"-_/.".contains(c);
    STRING.replace_all(lines, |found: &Captures<'_>| {
        let literal = &found[0];
        if !literal.chars().all(is_in_name)
            && let Ok(text) = serde_json::from_str::<String>(literal)
        {
            let masked = mask.mask_text(&text);
            if masked != text {
                return serde_json::Value::from(masked).to_string();
            }
        }
        literal.to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: &str = r#"[
        {"placeholder": "withheld_a_1", "template": "'it is'", "masked": ["register", "read"]},
        {"placeholder": "withheld_a_10", "template": "ten", "masked": []},
        {"placeholder": "withheld_unused_1", "template": "", "masked": ["failed"]}]"#;
    const DEFINITION: &str = "a=withheld_a_1 b=withheld_a_10";

    #[test]
    fn each_placeholder_needs_a_value() {
        let withheld = Withheld::parse(VALUES, DEFINITION).unwrap();
        assert_eq!(withheld.fill(DEFINITION), "a='it is' b=ten");
        let error = Withheld::parse(VALUES, "withheld_b_1").err().unwrap();
        assert!(error.contains("no value for withheld_b_1"), "{error}");
    }

    #[test]
    fn a_common_word_is_masked_in_logs_and_sentences_and_leaves_a_history_intact() {
        let withheld = Withheld::parse(VALUES, DEFINITION).unwrap();
        let dir = tempfile::tempdir().unwrap();
        for (name, text, expected) in [
            ("a.log", "read already failed", "**** already failed"),
            (
                "history.jsonl",
                r#"{"workload":"register","f":"read","error":"no\nread: \"register\""}"#,
                r#"{"workload":"register","f":"read","error":"no\n****: \"********\""}"#,
            ),
        ] {
            let path = dir.path().join(name);
            fs::write(&path, text).unwrap();
            withheld.hide_in_file(&path).unwrap();
            assert_eq!(fs::read_to_string(path).unwrap(), expected);
        }
    }
}

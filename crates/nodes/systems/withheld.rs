//! The user's values that results do not store, and how a run masks them.
//!
//! The templates of a copy have a placeholder for each, and the command in the key `withheld` prints the
//! values when a run starts. Other values are [encrypted](crate::encryption). Unlike a secret, such a
//! value may be short or an ordinary word, so it is masked in what programs wrote, and never in the
//! structure of schism's own files.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use client_protocol::masking::{MASKS, Mask};
use regex::{Captures, Regex};
use serde::{Deserialize, Serialize};

/// The start of every placeholder. Letters, digits and `_` follow.
pub const PREFIX: &str = "withheld_";

static PLACEHOLDER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("{PREFIX}[a-z0-9_]*_[0-9]+")).expect("a valid pattern"));

/// The texts that this process masks wherever they appear, and their masks.
static EVERYWHERE: Mutex<(BTreeSet<String>, Vec<Arc<Mask>>)> =
    Mutex::new((BTreeSet::new(), Vec::new()));

/// Masks these texts in all runs and quotations of this process.
pub fn mask_everywhere(texts: &[String]) {
    let (known, masks) = &mut *EVERYWHERE.lock().unwrap_or_else(PoisonError::into_inner);
    let new = texts.iter().filter(|text| known.insert((*text).clone()));
    if let Some(mask) = Mask::of_words(new.map(String::as_str)).map(Arc::new) {
        let mut all = MASKS.lock().unwrap_or_else(PoisonError::into_inner);
        all.push(Arc::downgrade(&mask));
        masks.push(mask);
    }
}

/// The masks of [`mask_everywhere`].
pub(crate) fn masks_of_process() -> Vec<Arc<Mask>> {
    let (_, masks) = &*EVERYWHERE.lock().unwrap_or_else(PoisonError::into_inner);
    masks.clone()
}

/// The masked form of a name, such as a key or a unit of work. Different names stay different, because a
/// checker would otherwise find duplicates. No name can be guessed from the suffix that ensures this.
pub fn distinct_name(name: &str, masked: String) -> String {
    static SALT: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    if masked == name {
        return masked;
    }
    format!("{masked}#{:016x}", SALT.hash_one(name))
}

/// An item of the JSON list that the command prints.
#[derive(Clone, Serialize, Deserialize)]
pub struct Value {
    /// Empty if the value is only masked.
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
        values.retain(|value| {
            value.placeholder.is_empty() || placeholders.contains(&value.placeholder.as_str())
        });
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
}

/// Masks withheld values in a file of a run.
///
/// # Errors
/// If the file may still contain one.
pub fn hide_in_file(mask: &Mask, path: &Path) -> io::Result<()> {
    if path
        .extension()
        .is_none_or(|extension| extension != "jsonl")
    {
        return mask.mask_file(path);
    }
    let text = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    // A header has the patterns and programs of checkers, and no text of the nodes.
    let header = text
        .lines()
        .next()
        .filter(|line| line.starts_with(r#"{"schism":"#));
    let (header, events) = text.split_at(header.map_or(0, str::len));
    let masked = mask_in_json_strings(mask, events, header);
    if masked != events {
        fs::write(path, [header, &masked].concat())?;
    }
    Ok(())
}

/// Whether a JSON string could be a key, a function, a file or a list of nodes.
fn is_structure(text: &str) -> bool {
    /// The names of nodes and files have digits, but are short.
    const NUMBERED_CHARS_MAX: usize = 7;
    let is_in_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_/.".contains(c);
    text.split(',').all(|name| {
        let is_numbered = name.contains(|c: char| c.is_ascii_digit());
        name.chars().all(is_in_name) && (!is_numbered || name.len() <= NUMBERED_CHARS_MAX)
    })
}

/// Whether a JSON string is one that schism records and checkers compare: the name of a process, the
/// end of a program, or the failure of a client.
fn is_recorded_by_schism(before: &str, text: &str) -> bool {
    static FIELD: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"^((signal|exit status) [0-9]{1,3}|client died|client is dead|no answer)$")
            .expect("a valid pattern")
    });
    let is_process =
        before.ends_with(r#","p":"#) && is_structure(text.trim_end_matches(char::is_numeric));
    is_process || FIELD.is_match(text)
}

/// Masks the strings of JSON lines, except for their structure and the codes of errors. A value such as
/// `register` or `timeout` would otherwise change what a history means. The strings of its header stay
/// too, because checkers look for them in the events, as they do for the patterns of logs.
fn mask_in_json_strings<'a>(mask: &Mask, lines: &'a str, header: &str) -> Cow<'a, str> {
    static STRING: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"("error":"[a-z-]+:|")((?:[^"\\\n]|\\.)*)""#).expect("a valid pattern")
    });
    STRING.replace_all(lines, |found: &Captures<'_>| {
        let (literal, [start, content]) = found.extract();
        if is_structure(content) {
            return literal.to_owned();
        }
        let text: String = serde_json::from_str(&format!("\"{content}\"")).unwrap_or_default();
        let mut masked = mask.mask_text(&text);
        let before = &lines[..found.get_match().start()];
        if masked == text || header.contains(literal) || is_recorded_by_schism(before, &text) {
            return literal.to_owned();
        }
        if !text.contains(' ') {
            masked = distinct_name(&text, masked);
        }
        start.to_owned() + &serde_json::Value::from(masked).to_string()[1..]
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
            hide_in_file(withheld.mask.as_ref().unwrap(), &path).unwrap();
            assert_eq!(fs::read_to_string(path).unwrap(), expected);
        }
    }

    #[test]
    fn masking_keeps_error_codes_and_tells_values_apart() {
        let mask = Mask::of_words(["timeout", "1000", "2000", "token-83c2d5"].into_iter()).unwrap();
        let masked = |line| mask_in_json_strings(&mask, line, "").into_owned();
        assert_eq!(
            masked(r#"{"error":"timeout: read timeout","nodes":"1000,2000"}"#),
            r#"{"error":"timeout: read *******","nodes":"1000,2000"}"#
        );
        let [first, second] = [r#""id:1000""#, r#""id:2000""#].map(masked);
        assert!(
            first.starts_with(r#""id:****"#) && first != second,
            "{first}"
        );
        assert_eq!(first, masked(r#""id:1000""#));
        assert!(!masked(r#"{"error":"token-83c2d5"}"#).contains("token"));
    }
}

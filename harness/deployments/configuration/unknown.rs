//! Marks the parts of a value that only the operator's host knows, such as `$(hostname)` or a variable that no
//! file sets. The product decides whether it needs that value.

use params::SpecError;

use super::passwords;
use super::setting::Setting;

/// These private-use characters surround an unknown part, which is `$NAME` or `$(...)`.
const MARKS: [char; 2] = ['\u{f8f1}', '\u{f8f2}'];

/// The unknown part of text that depends on an unknown condition.
pub const CONDITIONAL: &str = "if";

/// The content of a copy of a file that was not found.
pub const MISSING_ORIGINAL: &str = "cp";

pub fn mark(what: &str) -> String {
    format!("{}{what}{}", MARKS[0], MARKS[1])
}

/// The first unknown part of a value, such as `$HOSTNAME`.
pub fn first(value: &str) -> Option<&str> {
    value.split(MARKS).nth(1)
}

pub fn is_in(value: &str) -> bool {
    value.contains(MARKS)
}

/// The value with each unknown part replaced.
pub fn replace(value: &str, replacement: &str) -> String {
    Vec::from_iter(value.split(MARKS).step_by(2)).join(replacement)
}

/// A reference to a variable in the value of `key`, for a message. What looks like one may be a part
/// of a password, so only a name in the usual capitals is shown.
pub fn shown<'a>(key: &str, reference: &'a str) -> &'a str {
    let is_usual = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || "$_(.)".contains(c);
    let is_name = reference.chars().all(is_usual) || reference.len() <= "%i".len();
    if is_name && !passwords::is_secret_key(key) {
        reference
    } else {
        "$..."
    }
}

/// Refuses a setting whose value has an unknown part.
pub fn refuse(setting: &Setting) -> Result<(), SpecError> {
    let Some(part) = first(setting.value.expose()) else {
        return Ok(());
    };
    let part = shown(&setting.key, part);
    Err(setting
        .error(format!("the value depends on `{part}`, which only the server's host knows"))
        .help("write the value itself, or copy the running cluster; see `schism docs assess`. schism executes nothing in the file, and does not use its own environment"))
}

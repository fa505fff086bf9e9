//! Declares and validates checker parameters.
//!
//! [`Checker::params`] declares them, and the history header supplies the values. Values are
//! validated before a checker runs, so a typo never silently selects a default. The result records
//! the values that were in effect.

use ::params::hint;
use history::Header;
use serde_json::Value;

use crate::{Checker, Setting};

/// A header parameter that a checker reads.
#[derive(Debug, Clone, Copy)]
pub struct Param {
    /// The parameter's name, with any unit last: `ttl_ms`.
    pub name: &'static str,
    /// The type of the value.
    pub takes: Takes,
    /// A description of the default value.
    pub default: &'static str,
    /// A description of the parameter.
    pub about: &'static str,
}

/// The type of a parameter's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takes {
    /// A number of milliseconds, 0 or more.
    Ms,
    /// A non-negative integer.
    Count,
    /// `true` or `false`.
    Flag,
    /// One of these words; the first is the default.
    Word(&'static [&'static str]),
    /// A list of names.
    Names,
    /// A list of non-negative integers.
    Numbers,
    /// A list of pairs `[from, to]` of milliseconds.
    Spans,
    /// A map from names to names.
    Map,
    /// Any value.
    Any,
}

/// The value before the first write of a register.
pub const INITIAL: Param = Param {
    name: "initial",
    takes: Takes::Any,
    default: "null",
    about: "the value of a register before the first write",
};

/// Whether a collection was initially empty.
pub const STARTS_EMPTY: Param = Param {
    name: "starts_empty",
    takes: Takes::Flag,
    default: "true; unknown for imported histories",
    about: "`false`: elements and values that are observed before any operation adds them count as initial contents",
};

/// Which functions read a register.
pub const READS: Param = Param {
    name: "reads",
    takes: Takes::Names,
    default: "none",
    about: "functions that are checked as reads besides `read`",
};

/// The meaning of a read that returns null.
pub const NIL_READS: Param = Param {
    name: "nil_reads",
    takes: Takes::Word(&["value", "unknown"]),
    default: "value",
    about: "`value`: a null read observed null; `unknown`: it is uninformative",
};

/// The meaning of a failed compare-and-set.
pub const CAS_FAIL: Param = Param {
    name: "cas_fail",
    takes: Takes::Word(&["no-op", "observation"]),
    default: "no-op",
    about: "`no-op`: a failed cas had no effect; `observation`: it saw another value",
};

/// Whether `fail` guarantees that an operation had no effect.
pub const FAILS: Param = Param {
    name: "fails",
    takes: Takes::Word(&["certain", "uncertain"]),
    default: "certain",
    about: "`certain`: failed operations had no effect; `uncertain`: treat them as `info`",
};

/// An invalid, unknown or unused checker parameter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParamError {
    /// A value of the wrong type.
    #[error("`{name}`: expected {expected}, found {found}{}", hint(.suggestion.as_deref()))]
    Value {
        /// The parameter's name.
        name: &'static str,
        /// A description of the expected type.
        expected: String,
        /// The value that was given.
        found: String,
        /// The word that was probably meant.
        suggestion: Option<String>,
    },
    /// A parameter that a selected checker declares, but does not use for this history.
    #[error(
        "`{checker}` does not read the parameter `{name}` of this history; it reads {}", .used.join(", ")
    )]
    Unused {
        /// The parameter's name.
        name: String,
        /// The checker that declares the parameter.
        checker: &'static str,
        /// The parameters that the checker does use.
        used: Vec<&'static str>,
    },
    /// A parameter that no selected checker declares.
    #[error("{}", unknown_param_message(.name, *.reader, .suggestion.as_deref()))]
    Name {
        /// The parameter's name.
        name: String,
        /// An unselected checker that reads the parameter, if any.
        reader: Option<&'static str>,
        /// The name that was probably meant.
        suggestion: Option<String>,
    },
}

fn unknown_param_message(name: &str, reader: Option<&str>, suggestion: Option<&str>) -> String {
    match reader {
        Some(reader) => {
            format!("no selected checker reads a parameter `{name}`; `{reader}` would")
        }
        None => format!("no checker reads a parameter `{name}`{}", hint(suggestion)),
    }
}

impl Takes {
    /// Describes the type for error messages and docs.
    pub fn describe(self) -> String {
        match self {
            Takes::Ms => "a number of milliseconds, 0 or more".to_owned(),
            Takes::Count => "a whole number, 0 or more".to_owned(),
            Takes::Flag => "true or false".to_owned(),
            Takes::Word(words) => format!("one of {}", words.join(", ")),
            Takes::Names => "a list of names".to_owned(),
            Takes::Numbers => "a list of whole numbers".to_owned(),
            Takes::Spans => "a list of pairs [from, to] of whole milliseconds, in order".to_owned(),
            Takes::Map => "a map from names to names".to_owned(),
            Takes::Any => "a value".to_owned(),
        }
    }

    fn accepts(self, value: &Value) -> bool {
        let all = |fits: &dyn Fn(&Value) -> bool| {
            value.as_array().is_some_and(|items| items.iter().all(fits))
        };
        match self {
            Takes::Ms => value.as_f64().is_some_and(|ms| ms >= 0.0),
            Takes::Count => value.is_u64(),
            Takes::Flag => value.is_boolean(),
            Takes::Word(words) => value.as_str().is_some_and(|word| words.contains(&word)),
            Takes::Names => all(&Value::is_string),
            Takes::Numbers => all(&|item| item.is_i64() || item.is_u64()),
            Takes::Spans => all(&|span| {
                let ends = span.as_array().filter(|ends| ends.len() == 2);
                let whole = ends.filter(|ends| ends.iter().all(Value::is_u64));
                whole.is_some_and(|ends| ends[0].as_u64() <= ends[1].as_u64())
            }),
            Takes::Map => value
                .as_object()
                .is_some_and(|map| map.values().all(Value::is_string)),
            Takes::Any => true,
        }
    }
}

impl Param {
    /// The effective value of a [`Takes::Word`] parameter.
    pub fn word<'h>(&self, header: &'h Header) -> &'h str
    where
        'static: 'h,
    {
        header.param_str(self.name).unwrap_or(self.default)
    }

    /// Validates a value for this parameter.
    ///
    /// # Errors
    /// If the value is invalid, with a spelling suggestion if there is one.
    pub fn check(&self, value: &Value) -> Result<(), ParamError> {
        if self.takes.accepts(value) {
            return Ok(());
        }
        let suggestion = match (self.takes, value.as_str()) {
            (Takes::Word(words), Some(word)) => ::params::closest(word, words.iter().copied()),
            _ => None,
        };
        Err(ParamError::Value {
            name: self.name,
            expected: self.takes.describe(),
            found: abbreviate_value(value),
            suggestion: suggestion.map(str::to_owned),
        })
    }
}

/// Validates the header's values for a checker's parameters.
///
/// # Errors
/// The first invalid value.
pub fn check(checker: &dyn Checker, header: &Header) -> Result<(), ParamError> {
    for param in checker.params() {
        if let Some(value) = header.params.get(param.name) {
            param.check(value)?;
        }
    }
    Ok(())
}

/// The effective values of a checker's parameters.
pub fn in_force(checker: &dyn Checker, header: &Header) -> Vec<Setting> {
    let setting = |param: &Param| {
        let given = header.params.get(param.name);
        Setting {
            name: param.name.to_owned(),
            value: given.map_or_else(|| param.default.to_owned(), abbreviate_value),
            given: given.is_some(),
        }
    };
    checker.params_of(header).iter().map(setting).collect()
}

/// Formats a value for display. A long one is truncated or replaced by its size.
fn abbreviate_value(value: &Value) -> String {
    const CHARS_MAX: usize = 60;
    match value {
        Value::String(text) if text.chars().count() <= CHARS_MAX => return text.clone(),
        Value::Array(items) if items.len() > CHARS_MAX => return format!("{} items", items.len()),
        Value::Object(map) if map.len() > CHARS_MAX => return format!("{} entries", map.len()),
        _ => {}
    }
    let text = value.to_string();
    match text.char_indices().nth(CHARS_MAX) {
        None => text,
        Some((end, _)) => format!("{}...", &text[..end]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const WORD: Param = NIL_READS;

    #[test]
    fn an_invalid_value_is_rejected_with_a_suggestion() {
        let says = |param: &Param, value: Value| param.check(&value).unwrap_err().to_string();
        assert_eq!(
            says(&WORD, json!("unknwon")),
            "`nil_reads`: expected one of value, unknown, found unknwon; did you mean `unknown`?"
        );
        assert_eq!(
            says(&WORD, json!(7)),
            "`nil_reads`: expected one of value, unknown, found 7"
        );
        for (takes, bad, good) in [
            (Takes::Ms, json!(-1), json!(1.5)),
            (Takes::Count, json!(1.5), json!(3)),
            (Takes::Flag, json!("true"), json!(true)),
            (Takes::Names, json!(["a", 1]), json!(["a"])),
            (Takes::Numbers, json!([1, "2"]), json!([1, -2])),
            (Takes::Spans, json!([[2, 1]]), json!([[0, 1]])),
            (Takes::Map, json!({"a": 1}), json!({"a": "b"})),
        ] {
            let param = Param { takes, ..WORD };
            assert!(param.check(&bad).is_err(), "{takes:?} {bad}");
            assert_eq!(param.check(&good), Ok(()), "{takes:?} {good}");
        }
    }

    #[test]
    fn long_values_are_abbreviated() {
        assert_eq!(
            abbreviate_value(&(0..1000).collect::<Value>()),
            "1000 items"
        );
        assert_eq!(abbreviate_value(&json!("é".repeat(70))).chars().count(), 63);
    }
}

//! Declared parameters and the values that a spec gives them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Error, parse_duration};

/// A parameter's type, default and bounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ParamKind {
    /// `true` or `false`.
    Bool(bool),
    /// An unsigned integer; the parameter's description gives its unit.
    Int {
        /// The default value.
        default: u64,
        /// The inclusive minimum.
        least: u64,
        /// The inclusive maximum.
        most: u64,
    },
    /// A number between 0 and 1.
    Ratio(f64),
    /// A duration. The default and bounds are written with units: `3s`.
    Duration {
        /// The default value.
        default: &'static str,
        /// The inclusive minimum.
        least: &'static str,
        /// The inclusive maximum.
        most: &'static str,
    },
    /// One of the listed words; the first is the default.
    Choice(&'static [&'static str]),
    /// A string, with its default.
    Text(&'static str),
}

/// A parameter that a system, workload or fault declares.
#[derive(Debug, Clone, Copy)]
pub struct Param {
    /// The name as users write it, with words joined by `-`.
    pub name: &'static str,
    /// The parameter's type, default and bounds.
    pub kind: ParamKind,
    /// A one-sentence description.
    pub about: &'static str,
}

/// Every declared parameter with its value.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Params(BTreeMap<String, Value>);

impl Params {
    /// These parameters, with `others` added and taking precedence.
    #[must_use]
    pub fn merged(&self, others: &Params) -> Params {
        Params(self.0.clone().into_iter().chain(others.0.clone()).collect())
    }

    /// Validates the given values against the declarations, and fills in the defaults.
    ///
    /// # Errors
    /// [`Error::Unknown`] for a name that is not declared, [`Error::Value`] for a value of the
    /// wrong form.
    pub fn resolve(
        declared: &[Param],
        given: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Params, Error> {
        let mut values: BTreeMap<String, Value> = declared
            .iter()
            .map(|param| (param.name.to_owned(), param.default()))
            .collect();
        for (name, value) in given {
            let Some(param) = declared.iter().find(|param| param.name == name) else {
                let names = declared.iter().map(|param| param.name);
                return Err(Error::unknown("parameter", &name, names));
            };
            let value = param.check(&value)?;
            values.insert(name, value);
        }
        Ok(Params(values))
    }

    /// Resolves parameters that are declared only by their defaults. Each given value must have its
    /// default's type; a default that parses as a duration requires a duration.
    ///
    /// # Errors
    /// The same as for [`Params::resolve`].
    pub fn like(
        defaults: &Params,
        given: impl IntoIterator<Item = (String, Value)>,
    ) -> Result<Params, Error> {
        let mut values = defaults.0.clone();
        for (name, value) in given {
            let Some(default) = defaults.0.get(&name) else {
                let names = defaults.0.keys().map(String::as_str);
                return Err(Error::unknown("parameter", &name, names));
            };
            let expected = describe_type(default);
            let fits = match (describe_type(&value), expected) {
                (found, expected) if found == expected => true,
                // An integer is also a number, and a duration is also a string.
                (INTEGER, NUMBER) | (DURATION, TEXT) => true,
                _ => false,
            };
            if !fits {
                return Err(Error::Value {
                    name,
                    expected: expected.to_owned(),
                    found: value.to_string(),
                });
            }
            values.insert(name, value);
        }
        Ok(Params(values))
    }

    /// All parameters by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// The value of a boolean parameter.
    ///
    /// # Panics
    /// If no such parameter is declared with this type, which is a programming error.
    pub fn bool(&self, name: &str) -> bool {
        self.declared_value(name)
            .as_bool()
            .unwrap_or_else(|| panic_wrong_type(name, "a boolean"))
    }

    /// The value of an integer parameter.
    ///
    /// # Panics
    /// If no such parameter is declared with this type.
    pub fn int(&self, name: &str) -> u64 {
        self.declared_value(name)
            .as_u64()
            .unwrap_or_else(|| panic_wrong_type(name, "an integer"))
    }

    /// The value of a ratio parameter.
    ///
    /// # Panics
    /// If no such parameter is declared with this type.
    pub fn ratio(&self, name: &str) -> f64 {
        self.declared_value(name)
            .as_f64()
            .unwrap_or_else(|| panic_wrong_type(name, "a ratio"))
    }

    /// The value of a duration parameter, in nanoseconds.
    ///
    /// # Panics
    /// If no such parameter is declared with this type.
    pub fn duration_ns(&self, name: &str) -> u64 {
        let text = self.text(name);
        parse_duration(text).unwrap_or_else(|_| panic_wrong_type(name, "a duration"))
    }

    /// The value of a duration parameter, in whole milliseconds.
    ///
    /// # Panics
    /// If no such parameter is declared with this type.
    pub fn duration_ms(&self, name: &str) -> u64 {
        self.duration_ns(name) / 1_000_000
    }

    /// The value of a choice or string parameter.
    ///
    /// # Panics
    /// If no such parameter is declared with this type.
    pub fn text(&self, name: &str) -> &str {
        self.declared_value(name)
            .as_str()
            .unwrap_or_else(|| panic_wrong_type(name, "a string"))
    }

    fn declared_value(&self, name: &str) -> &Value {
        self.0
            .get(name)
            .unwrap_or_else(|| panic!("parameter `{name}` is not declared"))
    }
}

impl FromIterator<(String, Value)> for Params {
    fn from_iter<I: IntoIterator<Item = (String, Value)>>(values: I) -> Params {
        Params(values.into_iter().collect())
    }
}

const INTEGER: &str = "an integer";
const NUMBER: &str = "a number";
const DURATION: &str = "a duration, such as \"1s\" or \"250ms\"";
const TEXT: &str = "a string";

/// A description of a value's type, for error messages.
fn describe_type(value: &Value) -> &'static str {
    match value {
        Value::Bool(_) => "true or false",
        Value::Number(number) if number.is_f64() => NUMBER,
        Value::Number(_) => INTEGER,
        Value::String(text) if parse_duration(text).is_ok() => DURATION,
        Value::String(_) => TEXT,
        _ => "a single value",
    }
}

fn panic_wrong_type<T>(name: &str, what: &str) -> T {
    panic!("parameter `{name}` is not declared as {what}")
}

impl Param {
    /// The default value.
    pub fn default(&self) -> Value {
        match self.kind {
            ParamKind::Bool(default) => Value::from(default),
            ParamKind::Int { default, .. } => Value::from(default),
            ParamKind::Ratio(default) => Value::from(default),
            ParamKind::Duration { default, .. } | ParamKind::Text(default) => Value::from(default),
            ParamKind::Choice(words) => Value::from(words[0]),
        }
    }

    /// A description of the accepted values, for error messages and docs.
    pub fn expects(&self) -> String {
        match self.kind {
            ParamKind::Bool(_) => "true or false".to_owned(),
            ParamKind::Int { least, most, .. } => format!("an integer from {least} to {most}"),
            ParamKind::Ratio(_) => "a number from 0 to 1".to_owned(),
            ParamKind::Duration { least, most, .. } => {
                format!("a duration from \"{least}\" to \"{most}\"")
            }
            ParamKind::Choice(words) => format!("one of {}", words.join(", ")),
            ParamKind::Text(_) => "a string".to_owned(),
        }
    }

    /// Validates a value for this parameter.
    ///
    /// # Errors
    /// [`Error::Value`] if the value has the wrong type or is out of bounds.
    pub fn check(&self, value: &Value) -> Result<Value, Error> {
        let fits = match self.kind {
            ParamKind::Bool(_) => value.is_boolean(),
            ParamKind::Int { least, most, .. } => value
                .as_u64()
                .is_some_and(|int| (least..=most).contains(&int)),
            ParamKind::Ratio(_) => value
                .as_f64()
                .is_some_and(|ratio| (0.0..=1.0).contains(&ratio)),
            ParamKind::Duration { least, most, .. } => match value.as_str().map(parse_duration) {
                None => false,
                Some(given) => {
                    let given = given.map_err(|error| self.value_error(format!("that {error}")))?;
                    (parse_duration(least)?..=parse_duration(most)?).contains(&given)
                }
            },
            ParamKind::Choice(words) => value.as_str().is_some_and(|word| words.contains(&word)),
            ParamKind::Text(_) if value.is_number() => {
                return Err(self.value_error(format!("{value}; write it in quotes: \"{value}\"")));
            }
            ParamKind::Text(_) => value.is_string(),
        };
        if fits {
            return Ok(value.clone());
        }
        Err(self.value_error(value.to_string()))
    }

    fn value_error(&self, found: String) -> Error {
        Error::Value {
            name: self.name.to_owned(),
            expected: self.expects(),
            found,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const DECLARED: &[Param] = &[
        Param {
            name: "ttl",
            kind: ParamKind::Duration {
                default: "3s",
                least: "1s",
                most: "1h",
            },
            about: "how long a lease lives",
        },
        Param {
            name: "holder",
            kind: ParamKind::Choice(&["naive", "fenced"]),
            about: "what the holder trusts",
        },
        Param {
            name: "keys",
            kind: ParamKind::Int {
                default: 5,
                least: 1,
                most: 9,
            },
            about: "how many keys",
        },
        Param {
            name: "prevote",
            kind: ParamKind::Bool(true),
            about: "ask before an election",
        },
    ];

    fn resolve_test_params(given: Value) -> Result<Params, Error> {
        let given = given.as_object().unwrap().clone();
        Params::resolve(DECLARED, given)
    }

    #[test]
    fn omitted_parameters_get_their_defaults() {
        let params = resolve_test_params(json!({"holder": "fenced", "keys": 7})).unwrap();
        assert_eq!(params.duration_ms("ttl"), 3000);
        assert_eq!(params.text("holder"), "fenced");
        assert_eq!(params.int("keys"), 7);
        assert!(params.bool("prevote"));
    }

    #[test]
    fn a_default_value_determines_the_accepted_type() {
        let of =
            |value: Value| -> Params { value.as_object().unwrap().clone().into_iter().collect() };
        let defaults =
            of(json!({"ttl": "3s", "user": "root", "port": 1, "on": false, "rate": 0.5}));
        let like = |given: Value| Params::like(&defaults, given.as_object().unwrap().clone());
        let given = json!({"ttl": "5m", "user": "2s", "port": 7, "on": true, "rate": 1});
        let taken = like(given).unwrap();
        assert_eq!(
            (taken.text("user"), taken.duration_ms("ttl")),
            ("2s", 300_000)
        );
        for (given, expected) in [
            (json!({"tll": "3s"}), "did you mean `ttl`?"),
            (json!({"ttl": "soon"}), "expected a duration"),
            (json!({"port": 0.5}), "expected an integer, found 0.5"),
            (json!({"on": 1}), "expected true or false"),
            (json!({"user": ["a"]}), "expected a string"),
        ] {
            let error = like(given).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn unknown_names_and_invalid_values_are_rejected() {
        for (given, expected) in [
            (json!({"tll": "3s"}), "did you mean `ttl`?"),
            (json!({"ttl": 3}), "expected a duration"),
            (json!({"ttl": "3"}), "unit is missing"),
            (json!({"holder": "naïve"}), "one of naive, fenced"),
            (json!({"ttl": "0s"}), "from \"1s\" to \"1h\", found \"0s\""),
            (json!({"ttl": "99999999999h"}), "to \"1h\""),
            (json!({"keys": -1}), "an integer"),
            (json!({"keys": 0}), "from 1 to 9, found 0"),
            (json!({"keys": 10}), "from 1 to 9, found 10"),
            (json!({"prevote": "yes"}), "true or false"),
        ] {
            let error = resolve_test_params(given.clone())
                .expect_err(&given.to_string())
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}

//! The source text of a spec, and helpers that read its values. Errors carry a location and a hint.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use checkers::params::ParamError;
use params::{Param, Params, SpecError, did_you_mean, parse_duration};
use serde_json::{Map, Value};
use systems::System;
use toml::Spanned;

use super::raw::RawParams;

/// The source text of a suite file, and the state for resolving its cells.
pub(super) struct SuiteResolver<'a> {
    pub(super) path: &'a str,
    pub(super) source: &'a str,
    /// The system parameters from the command line.
    pub(super) overrides: Params,
    /// The systems loaded so far, by the text that names them.
    pub(super) systems: Mutex<BTreeMap<String, Arc<System>>>,
    /// The `[zones]` of each of those systems, by its address in memory.
    pub(super) system_zones: Mutex<BTreeMap<usize, Option<Spanned<toml::Table>>>>,
    /// A cache of the warnings for each validated system configuration, because rendering is slow.
    reviews: Mutex<BTreeMap<Configuration, Vec<String>>>,
}

/// A cache key: the system's address in memory, the number of nodes, and the parameters
/// that differ from its defaults, as JSON.
type Configuration = (usize, usize, String);

impl<'a> SuiteResolver<'a> {
    pub(super) fn new(path: &'a str, source: &'a str) -> SuiteResolver<'a> {
        SuiteResolver {
            path,
            source,
            overrides: Params::default(),
            systems: Mutex::default(),
            system_zones: Mutex::default(),
            reviews: Mutex::default(),
        }
    }
}

impl SuiteResolver<'_> {
    pub(super) fn error_at(&self, span: Range<usize>, message: impl Into<String>) -> SpecError {
        SpecError::at(self.path, self.source, span, message)
    }

    /// Validates the templates of a system, and returns its warnings.
    pub(super) fn validate_system(
        &self,
        system: &Arc<System>,
        nodes: usize,
        params: &Params,
    ) -> Result<Vec<String>, SpecError> {
        let mut defaults = system.defaults().iter();
        let changed = Vec::from_iter(params.iter().filter(|it| Some(*it) != defaults.next()));
        let key = (
            Arc::as_ptr(system).addr(),
            nodes,
            serde_json::to_string(&changed).unwrap_or_default(),
        );
        let reviews = || self.reviews.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(warnings) = reviews().get(&key) {
            return Ok(warnings.clone());
        }
        system.validate(nodes, params)?;
        let warnings = system.warnings(nodes, params);
        reviews().insert(key, warnings.clone());
        Ok(warnings)
    }

    pub(super) fn ok_or_unknown_name_error<'a, T>(
        &self,
        what: &str,
        name: &Spanned<String>,
        found: Option<T>,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<T, SpecError> {
        found.ok_or_else(|| {
            let known = || format!("known: {}", names.clone().collect::<Vec<_>>().join(", "));
            let help = did_you_mean(name.get_ref(), names.clone()).unwrap_or_else(known);
            let message = format!("unknown {what} `{}`", name.get_ref());
            self.error_at(name.span(), message).help(help)
        })
    }

    /// Reads a duration in nanoseconds, and checks its bounds.
    pub(super) fn parse_duration(
        &self,
        text: Option<&Spanned<String>>,
        field: &Param,
    ) -> Result<u64, SpecError> {
        let value = self.checked_value_or_default(
            text.map(|text| (text.get_ref().clone(), text.span())),
            field,
        )?;
        let text = value.as_str().unwrap_or_default();
        parse_duration(text).map_err(|error| self.error_at(0..0, error.to_string()))
    }

    /// Reads a count, and checks its bounds.
    pub(super) fn parse_count(
        &self,
        count: Option<&Spanned<u64>>,
        field: &Param,
    ) -> Result<usize, SpecError> {
        let value = self
            .checked_value_or_default(count.map(|count| (*count.get_ref(), count.span())), field)?;
        let count = value.as_u64().unwrap_or_default();
        Ok(usize::try_from(count).unwrap_or(usize::MAX))
    }

    fn checked_value_or_default(
        &self,
        given: Option<(impl Into<Value>, Range<usize>)>,
        field: &Param,
    ) -> Result<Value, SpecError> {
        let Some((value, span)) = given else {
            return Ok(field.default());
        };
        let value = field.check(&value.into());
        value.map_err(|error| self.error_at(span, error.to_string()))
    }

    /// Validates a table of parameters against their declarations. An error points to the entry.
    pub(super) fn resolve_params(
        &self,
        declared: &[Param],
        given: &RawParams,
    ) -> Result<Params, SpecError> {
        let default_of = |name: &str| Some(declared.iter().find(|one| one.name == name)?.default());
        self.resolve_param_entries(given, default_of, |values| {
            Params::resolve(declared, values)
        })
    }

    /// Resolves each entry alone, so that an error points to it, and then all of them together.
    fn resolve_param_entries(
        &self,
        given: &RawParams,
        default_of: impl Fn(&str) -> Option<Value>,
        resolve: impl Fn(Vec<(String, Value)>) -> Result<Params, params::Error>,
    ) -> Result<Params, SpecError> {
        let mut values = Vec::new();
        for (name, value) in given {
            let entry = (name.get_ref().clone(), toml_to_json(value.get_ref()));
            let alone = resolve(vec![entry.clone()]).map_err(|error| {
                let unknown = matches!(error, params::Error::Unknown { .. });
                let span = if unknown { name.span() } else { value.span() };
                let error = self.error_at(span, error.to_string());
                suggest_unit(error, default_of(&entry.0).as_ref(), &entry.1)
            })?;
            if given.len() == 1 {
                return Ok(alone);
            }
            values.push(entry);
        }
        resolve(values).map_err(|error| self.error_at(0..0, error.to_string()))
    }

    /// Checks the parameters of a system, which are declared by their defaults.
    pub(super) fn system_params(
        &self,
        system: &System,
        given: &RawParams,
    ) -> Result<Params, SpecError> {
        let defaults = || system.defaults().iter();
        let default_of = |name: &str| Some(defaults().find(|one| one.0 == name)?.1.clone());
        let params = self.resolve_param_entries(given, default_of, |values| system.params(values));
        params.map_err(|error| match defaults().next() {
            None => error.help(format!("{} declares no parameters", system.name())),
            Some(_) => error,
        })
    }

    /// Gives checker parameters their stored spelling, so that either overrides the other.
    pub(super) fn respell_checker_params(&self, given: &mut RawParams) -> Result<(), SpecError> {
        for (name, value) in std::mem::take(given) {
            let at = |why: &dyn ToString| self.error_at(name.span(), why.to_string());
            let stored = checkers::params::to_header(name.get_ref(), toml_to_json(value.get_ref()));
            let (key, plain) = stored.map_err(|why| at(&why))?;
            let plain = toml::Value::try_from(plain).unwrap_or_else(|_| value.get_ref().clone());
            if given
                .insert(
                    Spanned::new(name.span(), key),
                    Spanned::new(value.span(), plain),
                )
                .is_some()
            {
                return Err(at(
                    &"this parameter is also set in another spelling: remove one",
                ));
            }
        }
        Ok(())
    }

    /// Validates parameters against all checkers, because a suite's defaults apply to cells with
    /// different ones.
    pub(super) fn checker_params(
        &self,
        given: &RawParams,
    ) -> Result<Map<String, Value>, SpecError> {
        let mut taken = Map::new();
        for (name, value) in given {
            let plain = toml_to_json(value.get_ref());
            checkers::params::take(name.get_ref(), &plain).map_err(|error| {
                let span = match &error {
                    ParamError::Name { .. } | ParamError::Unused { .. } => name.span(),
                    ParamError::Value { .. } => value.span(),
                };
                self.error_at(span, error.to_string())
            })?;
            taken.insert(name.get_ref().clone(), plain);
        }
        Ok(taken)
    }

    pub(super) fn require_key<'r>(
        &self,
        field: &str,
        value: Option<&'r Spanned<String>>,
        span: &Range<usize>,
    ) -> Result<&'r Spanned<String>, SpecError> {
        value.ok_or_else(|| self.error_at(span.clone(), format!("the cell has no `{field}`")))
    }
}

/// Reads the tables of a system's definition that `T` declares.
pub(super) fn system_tables<T: serde::de::DeserializeOwned>(
    system: &System,
) -> Result<T, SpecError> {
    let (path, source) = system.definition_text();
    toml::from_str(source).map_err(|it| {
        system.locate_error(SpecError::grammar(path, source, it.span(), it.message()))
    })
}

/// Adds a hint about units to an error, if a bare number was given for a duration.
fn suggest_unit(error: SpecError, default: Option<&Value>, given: &Value) -> SpecError {
    let is_duration = default
        .and_then(Value::as_str)
        .is_some_and(|text| parse_duration(text).is_ok());
    if is_duration && given.is_number() {
        error.help(format!(
            "a duration needs a unit: \"{given}s\" or \"{given}ms\""
        ))
    } else {
        error
    }
}

/// A TOML value as JSON; dates become text.
pub(super) fn toml_to_json(value: &toml::Value) -> Value {
    match value {
        toml::Value::String(text) => Value::from(text.as_str()),
        toml::Value::Integer(int) => Value::from(*int),
        toml::Value::Float(float) => Value::from(*float),
        toml::Value::Boolean(bool) => Value::from(*bool),
        toml::Value::Datetime(date) => Value::from(date.to_string()),
        toml::Value::Array(items) => items.iter().map(toml_to_json).collect(),
        toml::Value::Table(table) => Value::Object(
            table
                .iter()
                .map(|(key, value)| (key.clone(), toml_to_json(value)))
                .collect(),
        ),
    }
}

/// Whether a name of a checker, workload, function or zone has only letters, digits, `-` and `_`.
pub(super) fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && (name.chars()).all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
}

//! Checker parameters in the spelling of all other settings: `availability-bound = "6s"` is stored in
//! a history's header as `availability_bound_ms = 6000`.

use serde_json::Value;
use verdict::params::{Param, ParamError, Takes};

use crate::registry::list::CHECKERS;

/// The name of a duration without its unit; `None` for any other parameter.
pub(crate) fn duration_stem(param: &Param) -> Option<&'static str> {
    let is_number = matches!(param.takes, Takes::Ms | Takes::Count);
    param.name.strip_suffix("_ms").filter(|_| is_number)
}

/// The name of a parameter in suites and on the command line.
pub fn setting_name(param: &Param) -> String {
    duration_stem(param).unwrap_or(param.name).replace('_', "-")
}

/// The name and value with which a setting in either spelling is stored in a header.
///
/// # Errors
/// If a hyphenated name is unknown, or a duration is malformed or lacks its unit.
pub fn to_header(name: &str, value: Value) -> Result<(String, Value), ParamError> {
    let all = || CHECKERS.iter().flat_map(|checker| checker.params());
    let spelled = name.replace('-', "_");
    let with_unit = all().find(|param| param.name == spelled);
    let Some(param) =
        with_unit.or_else(|| all().find(|param| duration_stem(param) == Some(&spelled)))
    else {
        if spelled == name {
            return Ok((spelled, value));
        }
        let names = Vec::from_iter(all().map(setting_name));
        return Err(ParamError::Name {
            name: name.to_owned(),
            reader: None,
            suggestion: params::closest(name, names.iter().map(String::as_str)).map(str::to_owned),
        });
    };
    let text = duration_stem(param).and(value.as_str());
    let value = match text.and_then(|text| params::parse_duration(text).ok()) {
        Some(ns) if ns % 1_000_000 == 0 => (ns / 1_000_000).into(),
        Some(ns) => (ns as f64 / 1e6).into(),
        None if with_unit.is_some() => value,
        None => {
            return Err(ParamError::Value {
                name: param.name,
                expected: format!("a duration with its unit, such as `{name} = \"6s\"`"),
                found: value.to_string(),
                suggestion: None,
            });
        }
    };
    Ok((param.name.to_owned(), value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_setting_name_leads_back_to_its_parameter() {
        for param in CHECKERS.iter().flat_map(|checker| checker.params()) {
            assert_eq!(
                to_header(&setting_name(param), json!("1s")).unwrap().0,
                param.name
            );
        }
    }

    #[test]
    fn a_duration_needs_a_unit_in_its_name_or_its_value() {
        for (name, value) in [
            ("slack", json!("6s")),
            ("slack_ms", json!("6s")),
            ("slack-ms", json!(6000)),
        ] {
            assert_eq!(
                to_header(name, value),
                Ok(("slack_ms".to_owned(), json!(6000)))
            );
        }
        assert!(to_header("slack", json!(6)).is_err());
        let error = to_header("max-term", json!(6)).unwrap_err().to_string();
        assert!(error.contains("did you mean `max-terms`"), "{error}");
    }
}

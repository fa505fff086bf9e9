//! Validates parameter names and values against the declarations of all checkers.
//!
//! [`verdict::params`] defines how a single checker declares and reads its parameters.

use history::Header;
use serde_json::Value;

use crate::Checker;
use crate::registry::list::CHECKERS;

pub use crate::registry::spelling::{setting_name, to_header};
pub use verdict::params::{
    CAS_FAIL, FAILS, INITIAL, NIL_READS, Param, ParamError, READS, STARTS_EMPTY, Takes, check,
};

/// Checks that some checker declares this parameter and accepts the value.
///
/// # Errors
/// As [`find`], or if the value has the wrong type.
pub fn take(name: &str, value: &Value) -> Result<(), ParamError> {
    find(CHECKERS, name)?;
    let mut declared = CHECKERS.iter().flat_map(|checker| checker.params());
    let param = declared.find(|param| param.name == name);
    param.map_or(Ok(()), |param| param.check(value))
}

/// Checks that each parameter of a header is declared by a checker or listed in `others`. If
/// `others` is `None`, as for a header from another tool, only near misses of declared names are
/// rejected.
///
/// # Errors
/// The first unknown name, with the closest declared one.
pub fn names(header: &Header, others: Option<&[String]>) -> Result<(), ParamError> {
    for name in header.params.keys() {
        match find(CHECKERS, name) {
            Err(_) if others.is_some_and(|others| others.contains(name)) => {}
            Err(ParamError::Name {
                suggestion: None, ..
            }) if others.is_none() => {}
            found => found?,
        }
    }
    Ok(())
}

/// Checks that one of the selected checkers declares a parameter of this name.
///
/// # Errors
/// If none does. The error suggests the closest declared name, or a checker that reads the
/// parameter.
pub fn find(selected: &[&dyn Checker], name: &str) -> Result<(), ParamError> {
    let mut names = selected
        .iter()
        .flat_map(|checker| checker.params())
        .map(|param| param.name);
    if names.clone().any(|known| known == name) {
        return Ok(());
    }
    let declares =
        |checker: &&&dyn Checker| checker.params().iter().any(|param| param.name == name);
    Err(ParamError::Name {
        name: name.to_owned(),
        suggestion: ::params::closest(name, &mut names).map(str::to_owned),
        reader: CHECKERS.iter().find(declares).map(|checker| checker.name()),
    })
}

/// Checks that one of the selected checkers uses this parameter for a history with this header.
///
/// # Errors
/// As [`find`], or if the checkers that declare the parameter do not use it here, such as `initial`
/// for a lock.
pub fn find_used(selected: &[&dyn Checker], name: &str, header: &Header) -> Result<(), ParamError> {
    find(selected, name)?;
    let reads = |params: &[Param]| params.iter().any(|param| param.name == name);
    let declaring = selected.iter().filter(|checker| reads(checker.params()));
    let declaring: Vec<&&dyn Checker> = declaring.collect();
    if declaring
        .iter()
        .any(|checker| reads(&checker.params_of(header)))
    {
        return Ok(());
    }
    let used = declaring[0].params_of(header);
    Err(ParamError::Unused {
        name: name.to_owned(),
        checker: declaring[0].name(),
        used: used.iter().map(|param| param.name).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn undeclared_names_are_rejected() {
        let selected = [crate::find("linearizable").expect("a checker of this name")];
        let error_of = |name: &str| find(&selected, name).unwrap_err().to_string();
        assert_eq!(find(&selected, "nil_reads"), Ok(()));
        assert_eq!(
            error_of("nil_read"),
            "no checker reads a parameter `nil_read`; did you mean `nil_reads`?"
        );
        assert_eq!(
            error_of("required"),
            "no selected checker reads a parameter `required`; `coverage` would"
        );
    }

    #[test]
    fn misspelt_header_parameters_are_rejected() {
        let error_of = |name: &str, others: Option<&[String]>| {
            let mut header = Header::new("lock", &[]);
            header.params.insert(name.to_owned(), json!(1));
            names(&header, others).err().map(|error| error.to_string())
        };
        let others = ["holder".to_owned()];
        assert_eq!(error_of("drift_ms", None), None);
        assert_eq!(error_of("holder", Some(&others)), None);
        for others in [None, Some(&others[..])] {
            assert_eq!(
                error_of("drfit_ms", others).as_deref(),
                Some("no checker reads a parameter `drfit_ms`; did you mean `drift_ms`?")
            );
        }
        // A name unlike any declared one may belong to another tool.
        assert_eq!(error_of("colour of the sky", None), None);
        assert!(error_of("colour of the sky", Some(&others)).is_some());
    }

    #[test]
    fn parameters_of_any_checker_are_validated() {
        assert_eq!(take("max_terms", &json!(3)), Ok(()));
        assert!(take("max_terms", &json!("three")).is_err());
        assert!(take("max_term", &json!(3)).is_err());
    }

    /// An enumerated parameter defaults to its first choice, and parameters of the same name have
    /// the same type.
    #[test]
    fn parameter_declarations_are_consistent() {
        let all = || CHECKERS.iter().flat_map(|checker| checker.params());
        for param in all() {
            if let Takes::Word(words) = param.takes {
                assert_eq!(param.default, words[0], "{}", param.name);
            }
            for other in all().filter(|other| other.name == param.name) {
                assert_eq!(param.takes, other.takes, "{}", param.name);
            }
        }
    }
}

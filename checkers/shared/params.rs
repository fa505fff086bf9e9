//! Validates parameter names and values against the declarations of all checkers.
//!
//! [`verdict::params`] defines how a single checker declares and reads its parameters.

use history::Header;
use serde_json::Value;

use crate::Checker;
use crate::shared::registry::CHECKERS;

pub use verdict::params::Refused;
pub use verdict::params::{
    CAS_FAIL, FAILS, INITIAL, NIL_READS, Param, ParamError, READS, STARTS_EMPTY, Takes, check,
};

/// Whether some checker declares this parameter, and takes the value.
///
/// # Errors
/// As [`find`], or if the value does not fit.
pub fn take(name: &str, value: &Value) -> Result<(), ParamError> {
    find(CHECKERS, name)?;
    let mut declared = CHECKERS.iter().flat_map(|checker| checker.params());
    let param = declared.find(|param| param.name == name);
    param.map_or(Ok(()), |param| param.check(value))
}

/// Whether every parameter of a header has a name that some checker declares, or one of `others`
/// that belong there besides. Where `None` is known of those, because somebody else wrote the
/// header, only what is nearly the name of a declared one is refused.
///
/// # Errors
/// The first name that is none, with the closest one that is.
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

/// Whether one of these checkers declares a parameter of this name.
///
/// # Errors
/// If none does, with the closest name that one does, or else with a checker that would read it.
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

/// Whether one of these checkers reads a parameter of this name where the header is this.
///
/// # Errors
/// As [`find`], or if those that declare it do not use it: `initial` means nothing to a lock.
pub fn find_used(selected: &[&dyn Checker], name: &str, header: &Header) -> Result<(), ParamError> {
    find(selected, name)?;
    let reads = |params: &[Param]| params.iter().any(|param| param.name == name);
    let declare = selected.iter().filter(|checker| reads(checker.params()));
    let declare: Vec<&&dyn Checker> = declare.collect();
    if declare
        .iter()
        .any(|checker| reads(&checker.params_of(header)))
    {
        return Ok(());
    }
    let used = declare[0].params_of(header);
    Err(ParamError::Unused {
        name: name.to_owned(),
        checker: declare[0].name(),
        used: used.iter().map(|param| param.name).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn names_that_nobody_declares_are_refused() {
        let selected = [crate::find("linearizable").expect("a checker of this name")];
        let says = |name: &str| find(&selected, name).unwrap_err().to_string();
        assert_eq!(find(&selected, "nil_reads"), Ok(()));
        assert_eq!(
            says("nil_read"),
            "no checker reads a parameter `nil_read`; did you mean `nil_reads`?"
        );
        assert_eq!(
            says("required"),
            "no selected checker reads a parameter `required`; `coverage` would"
        );
    }

    #[test]
    fn a_header_has_no_misspelt_names() {
        let says = |name: &str, others: Option<&[String]>| {
            let mut header = Header::new("lock", &[]);
            header.params.insert(name.to_owned(), json!(1));
            names(&header, others).err().map(|error| error.to_string())
        };
        let others = ["holder".to_owned()];
        assert_eq!(says("drift_ms", None), None);
        assert_eq!(says("holder", Some(&others)), None);
        for others in [None, Some(&others[..])] {
            assert_eq!(
                says("drfit_ms", others).as_deref(),
                Some("no checker reads a parameter `drfit_ms`; did you mean `drift_ms`?")
            );
        }
        // What is far from everything may be somebody else's.
        assert_eq!(says("colour of the sky", None), None);
        assert!(says("colour of the sky", Some(&others)).is_some());
    }

    #[test]
    fn a_parameter_of_any_checker_is_taken() {
        assert_eq!(take("max_terms", &json!(3)), Ok(()));
        assert!(take("max_terms", &json!("three")).is_err());
        assert!(take("max_term", &json!(3)).is_err());
    }

    /// A word's default is its first, and one name takes one form everywhere.
    #[test]
    fn declarations_agree() {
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

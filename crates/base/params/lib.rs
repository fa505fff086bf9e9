//! Declared parameters, durations with units, and errors with spelling suggestions.
//!
//! Each system, workload and fault declares its parameters as a static list of [`Param`]. The
//! values in a spec are validated against that list once, before anything starts, and become
//! [`Params`]: exactly the declared parameters, each with a value. This crate handles single
//! values; the controller defines the grammar of spec files.

mod duration;
pub mod encrypted;
mod error_text;
mod params;
pub mod shell;
mod spec_error;
mod suggest;

pub use duration::{MS, SECOND};
pub use duration::{exact_ns, format_ns, parse_duration};
pub use error_text::error_text;
pub use params::{Param, ParamKind, Params};
pub use spec_error::SpecError;
pub use suggest::{closest, did_you_mean, hint};

/// An invalid name or value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// An undeclared name.
    #[error("unknown {what} `{name}`{hint}")]
    Unknown {
        /// What kind of thing was named: `parameter`, `fault`, ...
        what: &'static str,
        /// The name as written.
        name: String,
        /// A suffix for the message: `; did you mean ...`, or else all known names.
        hint: String,
    },
    /// A declared parameter with a value of the wrong form.
    #[error("`{name}`: expected {expected}, found {found}")]
    Value {
        /// The parameter.
        name: String,
        /// A description of the accepted values.
        expected: String,
        /// The rejected value.
        found: String,
    },
    /// An unparsable duration.
    #[error("{0}")]
    Duration(String),
}

impl Error {
    /// The error for a name that is not in `names`. It suggests the closest name, or lists all if
    /// none is close.
    pub fn unknown<'a>(
        what: &'static str,
        name: &str,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Error {
        let names: Vec<&str> = names.into_iter().collect();
        let hint = match closest(name, names.iter().copied()) {
            None if !names.is_empty() => format!("; known: {}", names.join(", ")),
            closest => hint(closest),
        };
        Error::Unknown {
            what,
            name: name.to_owned(),
            hint,
        }
    }
}

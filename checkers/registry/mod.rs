//! The catalogue of checkers: how one is declared ([`property`]), the [`list`] of all, and what is
//! derived from that list: parameters, reference pages, and the kinds of stored violations.

pub mod bounds;
pub mod docs;
pub(crate) mod list;
pub mod params;
pub(crate) mod property;
pub mod prose;
pub(crate) mod spelling;

//! The gate for the user's text: configuration files, Compose files, commands, parameters and hidden files.
//!
//! [`vocabulary::Vocabulary`] alone knows what is harmless, and everything else is kept out of results. A value with an
//! original file gets a placeholder, and is read again for each run (`withheld.rs`). Any other value is
//! encrypted (`arguments.rs`). Runs mask both kinds in what programs print.

pub mod arguments;
mod defined_keys;
pub mod hidden_files;
pub mod vocabulary;
pub mod withheld;

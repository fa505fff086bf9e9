//! `--system-param` with a suite: parameters from the command line, for every cell whose system has them.

use params::{Params, SpecError};
use systems::System;

use super::Suite;

fn declares(system: &System, name: &str) -> bool {
    system.defaults().iter().any(|(other, _)| other == name)
}

fn flag_error(why: params::Error) -> SpecError {
    SpecError::at("--system-param", "", 0..0, why.to_string())
}

/// A cell's system parameters with the overrides that its system declares.
pub(super) fn apply(
    system: &System,
    params: Params,
    overrides: &Params,
) -> Result<Params, SpecError> {
    let given = overrides.iter().filter(|(name, _)| declares(system, name));
    let given = given.map(|(name, value)| (name.to_owned(), value.clone()));
    let given = Vec::from_iter(given);
    if given.is_empty() {
        return Ok(params);
    }
    system.params(given.clone()).map_err(flag_error)?;
    Ok(params.merged(&Params::from_iter(given)))
}

impl Suite {
    /// Refuses an override that would have no effect on these cells.
    pub fn check_overrides(&self, overrides: &Params) -> Result<(), SpecError> {
        let systems = || self.cells.iter().map(|cell| &cell.system);
        match overrides
            .iter()
            .find(|(name, _)| !systems().any(|system| declares(system, name)))
        {
            Some((name, _)) => {
                let known =
                    systems().flat_map(|system| system.defaults().iter().map(|(name, _)| name));
                let known = std::collections::BTreeSet::from_iter(known);
                Err(flag_error(params::Error::unknown(
                    "parameter",
                    name,
                    known.iter().copied(),
                )))
            }
            None => Ok(()),
        }
    }
}

//! Reads every released version of `result.json`. No other code knows a version of that file.
//!
//! A file is migrated in memory, and never rewritten. Its outcome stays as it was recorded.

mod blind_spots;
mod schema_1;
mod schema_2;
mod transactions;

use serde::Deserialize;
use serde::de::Error as _;
use serde_json::{Error, Value};

use super::{RESULT_SCHEMA, RunResult};

#[derive(Deserialize)]
struct Version {
    schema: u32,
}

impl RunResult {
    /// Parses a `result.json` of this or an earlier version.
    ///
    /// # Errors
    /// The text is malformed, or a newer version of schism wrote it.
    pub fn from_json(text: &[u8]) -> Result<RunResult, Error> {
        let mut result = match serde_json::from_slice::<Version>(text)?.schema {
            RESULT_SCHEMA => return serde_json::from_slice(text),
            schema if schema > RESULT_SCHEMA => {
                return Err(Error::custom(format!(
                    "a newer version of schism wrote this result (schema {schema}; this version reads \
                     up to {RESULT_SCHEMA}): upgrade schism"
                )));
            }
            1 => {
                let mut result: Value = serde_json::from_slice(text)?;
                schema_1::upgrade(&mut result)?;
                serde_json::from_value(result)?
            }
            _ => serde_json::from_slice(text)?,
        };
        schema_2::upgrade(&mut result);
        Ok(result)
    }
}

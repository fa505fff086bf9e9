//! The field `impact` of `result.json`.
//!
//! [`RunResult`] is released and exhaustive, so it cannot gain a field. In memory, the impact is
//! therefore JSON text under a reserved key of `environment`. Only this module knows that key.

use std::collections::BTreeMap;

use checkers::impact::Impact;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::RunResult;

const KEY: &str = "impact";

type Environment = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct Fields {
    environment: Environment,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    impact: Option<Vec<Impact>>,
}

fn read(environment: &Environment) -> Option<Vec<Impact>> {
    serde_json::from_str(environment.get(KEY)?).ok()
}

fn write(environment: &mut Environment, impact: &[Impact]) {
    environment.insert(KEY.to_owned(), serde_json::json!(impact).to_string());
}

pub(super) fn serialize<S: Serializer>(all: &Environment, to: S) -> Result<S::Ok, S::Error> {
    let mut fields = Fields {
        environment: all.clone(),
        impact: read(all),
    };
    fields.environment.remove(KEY);
    fields.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Environment, D::Error> {
    let mut fields = Fields::deserialize(from)?;
    if let Some(impact) = &fields.impact {
        write(&mut fields.environment, impact);
    }
    Ok(fields.environment)
}

impl RunResult {
    /// What each fault cost; `None` if it has not been measured, as in a result of an earlier release.
    pub fn impact(&self) -> Option<Vec<Impact>> {
        read(&self.environment)
    }

    pub fn set_impact(&mut self, impact: &[Impact]) {
        write(&mut self.environment, impact);
    }

    /// How to measure these outages of the run precisely, if its cell can.
    pub fn precision_hint(&self, impacts: &[Impact]) -> Option<&'static str> {
        if !self.environment.contains_key(super::UNUSED_PROBE) {
            return None;
        }
        crate::impact::precision_hint(impacts)
    }

    /// The entries of `environment`, as `result.json` has them.
    pub(crate) fn environment_facts(&self) -> impl Iterator<Item = (&String, &String)> {
        self.environment.iter().filter(|fact| fact.0 != KEY)
    }
}

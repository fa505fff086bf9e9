//! The inputs of a verdict: checker results, known violations and harness stages.

use checkers::{Checked, Reason, Verdict};
use chrono::NaiveDate;
use serde::{Deserialize, Serialize};

/// A violation that somebody knows of and takes care of: it is shown and counted, and not red.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// Which violation: its fingerprint, as reports print it.
    pub fingerprint: String,
    /// Where it is told, as an address.
    pub issue: String,
    /// Who takes care of it.
    pub owner: String,
    /// The last day on which it is not red.
    pub expires: NaiveDate,
}

impl Known {
    /// Whether it names the violation of this property. That of a custom checker must match
    /// exactly, because the first words of a message do not identify a bug.
    pub fn covers(&self, property: &Property) -> bool {
        let is_custom = checkers::find(&property.name).is_none();
        property
            .fingerprint
            .as_ref()
            .is_some_and(|found| match is_custom {
                true => self.fingerprint == *found,
                false => crate::covers(&self.fingerprint, found),
            })
    }

    /// Marks the violations that were known on this day.
    pub fn mark(properties: &mut [Property], known: &[Known], day: NaiveDate) {
        for property in properties {
            let fingerprint = property.fingerprint.as_deref();
            let matching = known
                .iter()
                .filter(|known| day <= known.expires && known.covers(property));
            let found = matching.min_by_key(|known| fingerprint != Some(&known.fingerprint));
            property.known = found.cloned();
            for warning in known
                .iter()
                .filter_map(|known| known.too_coarse(property))
                .collect::<Vec<_>>()
            {
                if !property.checked.notes.contains(&warning) {
                    property.checked.notes.push(warning);
                }
            }
        }
    }

    /// The warning for a violation that it names only by the first words of its message.
    fn too_coarse(&self, property: &Property) -> Option<String> {
        let (written, found) = (&self.fingerprint, property.fingerprint.as_ref()?);
        let is_prefix = found.strip_prefix(written)?.starts_with(':');
        let is_custom = checkers::find(&property.name).is_none();
        (is_prefix && is_custom && property.is_red() && !self.covers(property)).then(|| {
            format!(
                "warning: the known fingerprint {written} is too coarse to excuse a violation; if \
                 this is the known one, use {found}"
            )
        })
    }
}

/// One property and what its checker said.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Property {
    /// The name of the checker.
    pub name: String,
    /// Whether this cell asserts it; if not, a violation is shown but does not turn the run red.
    pub asserted: bool,
    /// How long the check took.
    pub took_ms: u64,
    /// Which violation it is, the same in every run that shows it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub fingerprint: Option<String>,
    /// Who knows of it, if it was violated as is known.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub known: Option<Known>,
    /// The verdict, its counts and its counterexample.
    #[serde(flatten)]
    pub checked: Checked,
}

impl Property {
    /// Why the checker does not apply to this system or workload, if it does not.
    pub fn not_applicable(&self) -> Option<&str> {
        match &self.checked.verdict {
            Verdict::Unknown(Reason::NotApplicable(why)) => Some(why),
            _ => None,
        }
    }

    /// Whether it turns the run red.
    pub fn is_red(&self) -> bool {
        self.is_violated() && self.known.is_none()
    }

    /// Whether it is asserted and was violated.
    pub fn is_violated(&self) -> bool {
        self.asserted && self.checked.verdict == Verdict::Invalid
    }
}

/// One stage of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stage {
    /// Its name: `cluster`, `system`, `clients`, `drive`, `heal`, `settle`, `final-reads`, `logs`,
    /// `teardown`, `check`.
    pub name: String,
    /// How long it took.
    pub took_ms: u64,
    /// Why it failed, with the node and what was seen; `None` if it did its work.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_precise_fingerprint_excuses_a_custom_violation() {
        const PRECISE: &str = "ours:order:was-late";
        for (written, is_red) in [("ours:order", true), (PRECISE, false)] {
            let mut checked = Checked::valid();
            checked.verdict = Verdict::Invalid;
            let mut properties = [Property {
                name: "ours".to_owned(),
                asserted: true,
                took_ms: 0,
                fingerprint: Some(PRECISE.to_owned()),
                known: None,
                checked,
            }];
            let known = Known {
                fingerprint: written.to_owned(),
                issue: String::new(),
                owner: String::new(),
                expires: NaiveDate::MAX,
            };
            Known::mark(&mut properties, &[known], NaiveDate::MIN);
            assert_eq!(properties[0].is_red(), is_red);
            assert_eq!(
                properties[0].checked.notes.concat().ends_with(PRECISE),
                is_red
            );
        }
    }
}

//! The inputs of a verdict: checker results, known violations and harness stages.

use checkers::{CheckResult, Reason, Verdict};
use chrono::NaiveDate;
use serde::{Deserialize, Serialize};

/// A tracked violation, which is reported and counted but does not fail the run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    /// The violation's fingerprint, as reports print it.
    pub fingerprint: String,
    /// The URL of the issue that tracks the violation.
    pub issue: String,
    /// The person or team that is responsible for the violation.
    pub owner: String,
    /// The last day on which the violation is tolerated.
    pub expires: NaiveDate,
}

impl Known {
    /// Whether this entry matches the property's violation. A custom checker's fingerprint must
    /// match exactly, because the first words of a message do not identify a bug.
    pub fn covers(&self, property: &Property) -> bool {
        if property.known.as_ref() == Some(self) {
            return true;
        }
        property
            .fingerprint
            .as_ref()
            .is_some_and(|found| self.covers_fingerprint(found))
    }

    /// Like [`Known::covers`], for a violation of which only the fingerprint is stored.
    pub fn covers_fingerprint(&self, found: &str) -> bool {
        match checkers::find(self.property()) {
            None => self.fingerprint == found,
            Some(_) => crate::covers(&self.fingerprint, found),
        }
    }

    /// The name of the violated property.
    pub fn property(&self) -> &str {
        self.fingerprint.split(':').next().unwrap_or_default()
    }

    /// Marks each violation that matches an entry of `known` that has not expired by `day`.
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
                .filter_map(|known| known.coarse_fingerprint_warning(property))
                .collect::<Vec<_>>()
            {
                if !property.checked.warnings.contains(&warning) {
                    property.checked.warnings.push(warning);
                }
            }
        }
    }

    /// The warning for a violation that this entry matches only by the first words of its message.
    fn coarse_fingerprint_warning(&self, property: &Property) -> Option<String> {
        let (written, found) = (&self.fingerprint, property.fingerprint.as_ref()?);
        let is_prefix = found.strip_prefix(written)?.starts_with(':');
        let is_custom = checkers::find(&property.name).is_none();
        (is_prefix && is_custom && property.is_red() && !self.covers(property)).then(|| {
            format!(
                "the known fingerprint {written} is too coarse to excuse a violation; if \
                 this is the known one, use {found}"
            )
        })
    }
}

/// One property and its checker's result.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Property {
    /// The name of the checker.
    pub name: String,
    /// Whether the cell asserts the property; if not, a violation is reported but does not fail the
    /// run.
    pub asserted: bool,
    /// How long the check took.
    pub took_ms: u64,
    /// The fingerprint that identifies the violation across runs.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub fingerprint: Option<String>,
    /// The matching known violation, if any.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub known: Option<Known>,
    /// The verdict, its counts and its counterexample.
    #[serde(flatten)]
    pub checked: CheckResult,
}

impl Property {
    /// Why the checker does not apply to this system or workload, if it does not.
    pub fn not_applicable(&self) -> Option<&str> {
        match &self.checked.verdict {
            Verdict::Unknown(Reason::NotApplicable(why)) => Some(why),
            _ => None,
        }
    }

    /// Whether the property fails the run: it is asserted and violated, and the violation is not
    /// known.
    pub fn is_red(&self) -> bool {
        self.is_violated() && self.known.is_none()
    }

    /// Whether the property is asserted and was violated.
    pub fn is_violated(&self) -> bool {
        self.asserted && self.checked.verdict == Verdict::Invalid
    }
}

/// One stage of a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stage {
    /// The name: `cluster`, `system`, `clients`, `drive`, `heal`, `settle`, `final-reads`, `logs`,
    /// `teardown` or `check`.
    pub name: String,
    /// How long the stage took.
    pub took_ms: u64,
    /// The error, with the node and the symptom; `None` if the stage succeeded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_custom_violation_must_match_its_exact_fingerprint() {
        const PRECISE: &str = "ours:order:was-late";
        for (written, is_red) in [("ours:order", true), (PRECISE, false)] {
            let mut properties = [crate::tests::violated_property("ours")];
            properties[0].fingerprint = Some(PRECISE.to_owned());
            let known = Known {
                fingerprint: written.to_owned(),
                issue: String::new(),
                owner: String::new(),
                expires: NaiveDate::MAX,
            };
            Known::mark(&mut properties, &[known], NaiveDate::MIN);
            assert_eq!(properties[0].is_red(), is_red);
            assert_eq!(
                properties[0].checked.warnings.concat().ends_with(PRECISE),
                is_red
            );
        }
    }
}

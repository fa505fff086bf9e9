//! The expected verdict of a cell (one test case of a suite): its `expect` key.

use std::fmt;

use checkers::{CheckResult, Verdict};

use crate::Property;

/// The verdict that a cell must produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expect {
    /// Every asserted property passes.
    Valid,
    /// Exactly these asserted properties are violated, and no asserted one is undecided.
    Invalid(Vec<String>),
}

/// An invalid `expect` value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExpectError {
    /// The value is neither `valid` nor `invalid:` with a list of properties.
    #[error("invalid `expect` value `{0}`")]
    Form(String),
    /// The value names an unknown property.
    #[error(transparent)]
    Property(#[from] params::Error),
}

impl Expect {
    /// Parses an `expect` value: `valid` or `invalid:stale-writes,split-brain`.
    /// `custom` has the names of the custom checkers.
    ///
    /// # Errors
    /// If the text has neither form, or names an unknown property.
    pub fn parse<'a>(
        text: &str,
        custom: impl Iterator<Item = &'a String> + Clone,
    ) -> Result<Expect, ExpectError> {
        let custom = custom.map(String::as_str);
        if text == "valid" {
            return Ok(Expect::Valid);
        }
        let Some(list) = text.strip_prefix("invalid:") else {
            return Err(ExpectError::Form(text.to_owned()));
        };
        let mut names = Vec::new();
        for name in list.split(',').map(str::trim) {
            if custom.clone().any(|other| other == name) {
                names.push(name.to_owned());
                continue;
            }
            let checker = checkers::find(name).ok_or_else(|| {
                let known = checkers::CHECKERS.iter().map(|checker| checker.name());
                params::Error::unknown("property", name, known.chain(custom.clone()))
            })?;
            names.push(checker.name().to_owned());
        }
        names.sort();
        names.dedup();
        Ok(Expect::Invalid(names))
    }

    /// The properties that must be violated.
    pub fn violations(&self) -> &[String] {
        match self {
            Expect::Valid => &[],
            Expect::Invalid(names) => names,
        }
    }

    pub(crate) fn has_unexpected_violation(&self, properties: &[Property]) -> bool {
        let mut failing = properties.iter().filter(|property| property.is_red());
        failing.any(|property| !self.violations().contains(&property.name))
    }

    /// Whether the asserted properties meet the expectation; `None` if one of them is undecided or
    /// coverage is insufficient. Known violations count as neither expected nor unexpected.
    pub fn met(&self, properties: &[Property], coverage: &CheckResult) -> Option<bool> {
        let expected = self.violations();
        let asserted = || properties.iter().filter(|property| property.asserted);
        if self.has_unexpected_violation(properties) {
            return Some(false);
        }
        let is_covered = coverage.verdict == Verdict::Valid;
        let may_be_violated = |name: &String| {
            let mut named = asserted().filter(|property| property.name == *name);
            named.any(|property| property.checked.verdict != Verdict::Valid)
        };
        if is_covered && !expected.iter().all(may_be_violated) {
            return Some(false);
        }
        let is_decided = asserted().next().is_some()
            && asserted().all(|property| !matches!(property.checked.verdict, Verdict::Unknown(_)));
        (is_covered && is_decided).then_some(true)
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expect::Valid => f.write_str("valid"),
            Expect::Invalid(names) => write!(f, "invalid:{}", names.join(",")),
        }
    }
}

//! Risks, and the changes that may remove them. A product lists fixed ones in `remedies.toml`:
//!
//! ```toml
//! [[remedy]]
//! risks = ["lost-writes", "no-recovery"]
//! about = "set appendonly yes"
//! cost = "Every write is also appended to a file."
//! when = { appendonly = ["no", ""] }  # optional: each key has one of its values; "" is unset
//! set = { appendonly = "yes" }        # optional
//! remove = ["save"]                   # optional
//! weakens = "durability"              # optional: a `Safeguard`
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Change, Setting, setting};

/// What can go wrong in an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Risk {
    LostWrites,
    /// A former holder replaces its successor's value.
    StaleWrite,
    TwoLeaders,
    /// An application does a unit of work again.
    DoneTwice,
    /// An application never does a unit that it was asked for.
    LostWork,
    /// The team's own check of an application's stores fails.
    FailedCheck,
    NoRecovery,
    /// Writes stop until the repair.
    NoService,
    LongOutage,
    /// The clients wait for longer than the target, because of their own timeout.
    ClientTimeout,
    NoStart,
    Violation,
}

/// What advice never gives up. A change that weakens one is only shown as an alternative.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Safeguard {
    Durability,
    Authentication,
    /// The rules on who may lead, and on when a former leader must stop.
    Fencing,
}

/// Changes that are worth trying against some risks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remedy {
    pub risks: Vec<Risk>,
    /// An instruction without secrets, such as "remove ETCD_UNSAFE_NO_FSYNC".
    pub about: String,
    pub cost: String,
    pub changes: Vec<Change>,
    pub weakens: Option<Safeguard>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    remedy: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    risks: Vec<Risk>,
    about: String,
    cost: String,
    #[serde(default)]
    when: BTreeMap<String, Vec<String>>,
    #[serde(default)]
    set: BTreeMap<String, String>,
    #[serde(default)]
    remove: Vec<String>,
    weakens: Option<Safeguard>,
}

/// The remedies of a `remedies.toml` whose conditions hold. Conditions ignore the case of values.
pub fn listed(text: &'static str, settings: &[Setting]) -> Vec<Remedy> {
    let file: File = toml::from_str(text).expect("a built-in list of remedies is valid");
    let holds = |(key, values): (&String, &Vec<String>)| {
        let actual = setting::value(settings, key).unwrap_or_default();
        values
            .iter()
            .any(|value| value.eq_ignore_ascii_case(actual))
    };
    let entries = file
        .remedy
        .into_iter()
        .filter(|entry| entry.when.iter().all(holds));
    entries
        .map(|entry| {
            let removed = entry.remove.into_iter().map(Change::remove);
            let set = entry
                .set
                .into_iter()
                .map(|(key, value)| Change::set(key, value));
            Remedy {
                risks: entry.risks,
                about: entry.about,
                cost: entry.cost,
                changes: removed.chain(set).collect(),
                weakens: entry.weakens,
            }
        })
        .collect()
}

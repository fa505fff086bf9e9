//! The changes that are worth trying on a subject: its remedies, another topology, a newer version, and
//! the defaults of its settings.

use std::cell::RefCell;
use std::collections::BTreeMap;

use params::{MS, shell};
use serde::Deserialize;
use systems::software::{VERSION, split_version, without_fork};
use toml::Table;

use super::record::{Advice, EventResult, Problem, Variant};
use super::subject::{Modification, Subject};
use crate::definitions::events::Event;
use deployments::configuration::{Note, NoteKind, Risk, Safeguard};

/// The risks that no setting may cause, but a bug of the server.
pub const BUG_RISKS: [Risk; 4] = [
    Risk::Violation,
    Risk::LostWrites,
    Risk::TwoLeaders,
    Risk::NoRecovery,
];

#[derive(Clone, Default)]
pub struct Candidate {
    /// An instruction without secrets, which also identifies it.
    pub about: String,
    pub cost: String,
    /// The risks that it may remove.
    pub risks: Vec<Risk>,
    /// The ids of the only events in which it can help; empty for all.
    pub events: Vec<String>,
    pub weakens: Option<Safeguard>,
    pub change: Modification,
    /// Whether it lengthens a timeout, and so every run that waits for one.
    pub is_slow: bool,
}

impl Candidate {
    pub fn may_help(&self, problem: &Problem) -> bool {
        self.risks.contains(&problem.risk)
            && (self.events.is_empty() || self.events.contains(&problem.event))
    }

    /// The parts as one change.
    pub fn combined(parts: &[Candidate]) -> Candidate {
        let mut whole = Candidate::default();
        let mut costs = Vec::new();
        for part in parts {
            whole.change.add(&part.change);
            if !costs.contains(&part.cost.as_str()) {
                costs.push(&part.cost);
            }
        }
        whole.about = Vec::from_iter(parts.iter().map(|part| part.about.as_str())).join(", and ");
        whole.cost = costs.join(" ");
        whole
    }
}

pub fn variant_of(set: &[Candidate]) -> Variant {
    Variant::of(set.iter().map(|candidate| &candidate.about))
}

/// What the search needs to know about a cluster that has a set of changes.
pub trait Catalogue {
    /// The further changes that are known to help against some risks, the likeliest first.
    fn remedies(&self, set: &[Candidate]) -> Vec<Candidate>;

    /// One change for each setting that can go back to its default.
    fn resets(&self, set: &[Candidate]) -> Vec<Candidate>;

    /// The length of an election, by which the event's faults are timed; `None` if it cannot be tried.
    fn election_ms(&self, set: &[Candidate], result: &EventResult) -> Option<u64>;
}

/// An entry of `[[remedies]]` in `system.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListedRemedy {
    #[serde(default)]
    events: Vec<String>,
    risks: Vec<Risk>,
    about: String,
    cost: String,
    weakens: Option<Safeguard>,
    params: Table,
}

impl Subject {
    /// The remedies of the system's definition.
    pub fn listed_remedies(&self) -> Result<Vec<ListedRemedy>, params::SpecError> {
        #[derive(Deserialize)]
        struct Definition {
            #[serde(default)]
            remedies: Vec<ListedRemedy>,
        }
        let (path, text) = self.base.system.definition_text();
        let located =
            |it: toml::de::Error| params::SpecError::grammar(path, text, it.span(), it.message());
        toml::from_str(text)
            .map(|it: Definition| it.remedies)
            .map_err(|it| self.base.system.locate_error(located(it)))
    }

    /// What a report says about a change.
    pub(super) fn advice(&self, candidate: &Candidate) -> Advice {
        let Modification {
            settings, params, ..
        } = &candidate.change;
        let mut advice = Advice {
            about: candidate.about.clone(),
            cost: candidate.cost.clone(),
            diff: params.to_string(),
            options: options_of(&candidate.change),
            ..Advice::default()
        };
        if let Some(files) = &self.configuration
            && !settings.is_empty()
        {
            advice.changes = files.describe(settings);
            advice.unplaced = files.describe_unplaced(settings);
            advice.places = Vec::from_iter(settings.iter().filter_map(|it| files.place_of(it)));
            advice.diff = files.diff(settings);
            advice.commands = files.commands(settings);
        }
        advice
    }

    /// Names in each note of a defect the first remedy after which the files no longer have it.
    pub fn find_corrections(&self, notes: &mut [Note]) {
        let Some(files) = &self.configuration else {
            return;
        };
        for note in notes
            .iter_mut()
            .filter(|it| matches!(it.kind, NoteKind::Defect(_)))
        {
            let corrects = |remedy: &Candidate| {
                let copy = files.copy(&self.layout, &remedy.change.settings);
                copy.is_ok_and(|copy| copy.notes.iter().all(|other| other.kind != note.kind))
            };
            let mut remedies = self.remedies_after(&Modification::default()).into_iter();
            note.correction = remedies.find(corrects).map(|remedy| remedy.about);
        }
    }

    fn params_after(&self, change: &Modification) -> Table {
        let mut params = Table::try_from(&self.base.system_params).unwrap_or_default();
        params.extend(change.params.clone());
        params
    }

    fn remedies_after(&self, change: &Modification) -> Vec<Candidate> {
        let mut all = Vec::from_iter(self.spread_over_zones(change));
        let params = self.params_after(change);
        for listed in self.listed_remedies().into_iter().flatten() {
            let mut wanted = listed.params.iter();
            if wanted.any(|(name, value)| params.get(name) != Some(value)) {
                all.push(Candidate {
                    about: listed.about,
                    cost: listed.cost,
                    risks: listed.risks,
                    events: listed.events,
                    weakens: listed.weakens,
                    change: Modification {
                        params: listed.params,
                        ..Modification::default()
                    },
                    is_slow: false,
                });
            }
        }
        let layout = self.modified_layout(change);
        let files = self.configuration.as_ref();
        let remedies = files.map(|files| files.with_changes(&change.settings).remedies(&layout));
        for remedy in remedies.unwrap_or_default() {
            // One instruction may apply to the files of several members.
            match all.iter_mut().find(|other| other.about == remedy.about) {
                Some(other) => other.change.settings.extend(remedy.changes),
                None => all.push(Candidate {
                    about: remedy.about,
                    cost: remedy.cost,
                    risks: remedy.risks,
                    events: Vec::new(),
                    weakens: remedy.weakens,
                    change: Modification {
                        settings: remedy.changes,
                        ..Modification::default()
                    },
                    is_slow: false,
                }),
            }
        }
        all.extend(self.more_servers());
        all.extend(self.upgrade());
        all
    }

    /// The fewest zones of which none has half of the servers.
    fn spread_over_zones(&self, change: &Modification) -> Option<Candidate> {
        let servers = change.servers.unwrap_or(self.zones.iter().sum());
        self.zones.iter().find(|&size| 2 * size >= servers)?;
        let count =
            (self.zones.len()..=servers).find(|&count| 2 * servers.div_ceil(count) < servers)?;
        let zones = Vec::from_iter((0..count).map(|at| (servers - at).div_ceil(count)));
        let mut events = vec!["zone-leader".to_owned()];
        for name in self.base.cluster.zones.nodes.keys() {
            events.push(format!("zone-{name}"));
        }
        Some(Candidate {
            about: format!(
                "spread the servers over {count} zones, as {}",
                listed(&zones)
            ),
            cost: "Every write waits for a round trip to another zone.".to_owned(),
            risks: vec![Risk::NoService],
            events,
            change: Modification {
                zones,
                ..Modification::default()
            },
            ..Candidate::default()
        })
    }

    /// The next number of servers that tolerates one more failure, unless it takes two more from three on.
    fn more_servers(&self) -> Option<Candidate> {
        let (about, servers) = match self.base.cluster.nodes {
            1 => ("add two servers".to_owned(), 3),
            2 => ("add a third server".to_owned(), 3),
            even if even.is_multiple_of(2) => {
                (format!("add a server, to have {}", even + 1), even + 1)
            }
            _ => return None,
        };
        let place = if self.zones.is_empty() {
            "a host of its own"
        } else {
            "a zone of its own"
        };
        Some(Candidate {
            about,
            cost: format!("Each new server needs {place}, and runs what the others do."),
            risks: vec![Risk::NoService, Risk::NoRecovery, Risk::LongOutage],
            change: Modification {
                servers: Some(servers),
                ..Modification::default()
            },
            ..Candidate::default()
        })
    }

    /// The newest version that `schism install` has provided, if it is newer than the tested one.
    fn upgrade(&self) -> Option<Candidate> {
        let system = &self.base.system;
        if !system.installs_servers() {
            return None;
        }
        let selected = system.selected_version(&self.base.system_params);
        let mut versions = Vec::new();
        for installation in system.installations() {
            if let (_, Some(version)) = split_version(&installation.label)
                && installation.patches.is_empty()
                && fork_of(version) == selected.map_or("", fork_of)
            {
                versions.push(version.to_owned());
            }
        }
        let version = versions.into_iter().max_by_key(|it| numbers_of(it))?;
        (numbers_of(&version) > numbers_of(&self.version)).then(|| Candidate {
            about: format!("upgrade to version {version}"),
            cost: "The upgrade itself is a risk to test, which `--upgrade` does.".to_owned(),
            risks: BUG_RISKS.to_vec(),
            change: Modification {
                version: Some(version),
                ..Modification::default()
            },
            ..Candidate::default()
        })
    }

    /// The time for an election and for a recovery, together.
    fn waits_ns(&self, change: &Modification) -> Option<u64> {
        let without_faults = Event {
            id: "start".to_owned(),
            ..Event::default()
        };
        let cell = self.cell(&without_faults, change).ok()?;
        let election_ns = cell.timing().election_timeout_ns.unwrap_or(0);
        Some(election_ns + cell.recovery_bounds().stuck_ns)
    }

    fn resets_after(&self, change: &Modification) -> Vec<Candidate> {
        let mut changes = BTreeMap::<String, Modification>::new();
        if let Some(files) = &self.configuration {
            for reset in files.resets() {
                let name = files.shown_key(&reset);
                changes.entry(name).or_default().settings.push(reset);
            }
        }
        let params = self.params_after(change);
        for (name, value) in Table::try_from(self.base.system.defaults()).unwrap_or_default() {
            if name != VERSION && params.get(&name) != Some(&value) {
                let reset = changes.entry(name.clone()).or_default();
                reset.params.insert(name, value);
            }
        }
        let own_waits_ns = self.waits_ns(change);
        let mut resets = Vec::new();
        for (name, reset) in changes {
            if !change.contradicts(&reset) {
                let mut both = change.clone();
                both.add(&reset);
                resets.push(Candidate {
                    is_slow: self.waits_ns(&both) > own_waits_ns,
                    about: format!("use the default of {name}"),
                    cost: "Unknown: find out why this was set.".to_owned(),
                    change: reset,
                    ..Candidate::default()
                });
            }
        }
        resets
    }
}

fn listed(numbers: &[usize]) -> String {
    Vec::from_iter(numbers.iter().map(usize::to_string)).join(",")
}

/// `valkey-` for `valkey-9.1`.
fn fork_of(version: &str) -> &str {
    &version[..version.len() - without_fork(version).len()]
}

fn numbers_of(version: &str) -> Vec<u64> {
    let parts = without_fork(version).split(|c: char| !c.is_ascii_digit());
    parts.map_while(|part| part.parse().ok()).collect()
}

fn options_of(change: &Modification) -> Vec<String> {
    let mut options = Vec::new();
    if let Some(count) = change.servers {
        options.push(format!("--servers {count}"));
    }
    if !change.zones.is_empty() {
        options.push(format!("--zones {}", listed(&change.zones)));
    }
    if let Some(version) = &change.version {
        options.push(format!("--server-version {version}"));
    }
    for (name, value) in &change.params {
        let value = value.as_str().map_or(value.to_string(), str::to_owned);
        let assignment = shell::quote(&format!("{name}={value}"));
        options.push(format!("--system-param {assignment}"));
    }
    options
}

/// The instructions of a set of changes, and the id of an event.
type SetAndEvent = (Vec<String>, String);

/// The catalogue of a subject. It keeps its answers, because the search asks again after every run.
pub struct SubjectCatalogue<'s> {
    subject: &'s Subject,
    remedies: RefCell<BTreeMap<Vec<String>, Vec<Candidate>>>,
    resets: RefCell<BTreeMap<Vec<String>, Vec<Candidate>>>,
    elections_ms: RefCell<BTreeMap<SetAndEvent, Option<u64>>>,
}

impl SubjectCatalogue<'_> {
    pub fn new(subject: &Subject) -> SubjectCatalogue<'_> {
        SubjectCatalogue {
            subject,
            remedies: RefCell::default(),
            resets: RefCell::default(),
            elections_ms: RefCell::default(),
        }
    }
}

impl Catalogue for SubjectCatalogue<'_> {
    fn remedies(&self, set: &[Candidate]) -> Vec<Candidate> {
        let compute = || {
            self.subject
                .remedies_after(&Candidate::combined(set).change)
        };
        let mut known = self.remedies.borrow_mut();
        let remedies = known.entry(variant_of(set).changes).or_insert_with(compute);
        remedies.clone()
    }

    fn resets(&self, set: &[Candidate]) -> Vec<Candidate> {
        let compute = || self.subject.resets_after(&Candidate::combined(set).change);
        let mut known = self.resets.borrow_mut();
        let resets = known.entry(variant_of(set).changes).or_insert_with(compute);
        resets.clone()
    }

    fn election_ms(&self, set: &[Candidate], result: &EventResult) -> Option<u64> {
        // Another server is the only change that can remove an obstacle.
        let lacks_servers = self.subject.base.cluster.nodes < result.event.servers;
        if result.is_elsewhere || result.obstacle.is_some() && !lacks_servers {
            return None;
        }
        let compute = || {
            let change = Candidate::combined(set).change;
            let cell = self.subject.cell(&result.event, &change).ok()?;
            let election_ns = cell.timing().election_timeout_ns;
            Some(election_ns.unwrap_or(policy::ASSUMED_ELECTION_NS) / MS)
        };
        let key = (variant_of(set).changes, result.event.id.clone());
        *self
            .elections_ms
            .borrow_mut()
            .entry(key)
            .or_insert_with(compute)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_by_their_numbers() {
        assert!(numbers_of("2.15.1") > numbers_of("2.9.10"));
        assert!(numbers_of("valkey-9.1") > numbers_of("8.0.2"));
        assert!(numbers_of("3.5") < numbers_of("3.5.16"));
        assert_eq!(["valkey-9.1", "7.0.15"].map(fork_of), ["valkey-", ""]);
    }
}

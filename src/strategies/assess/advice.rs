//! Looks for a change that removes the risks of an event: first the listed remedies, and then the fewest
//! of the user's settings that must return to their defaults.

use std::collections::BTreeSet;

use report::results::digest_of;
use serde::Deserialize;
use toml::{Table, Value};

use super::experiments::Experiments;
use super::record::{Advice, EventResult, TriedChange};
use super::risks::Status;
use super::subject::{Modification, Subject};
use crate::definitions::configuration::{Change, Risk};
use crate::definitions::events::Each;

/// A risk that has not shown twice in this many runs is too rare to confirm a change.
const BASELINE_RUNS_MAX: usize = 5;

#[derive(Clone)]
struct Candidate {
    about: String,
    cost: String,
    change: Modification,
}

impl Candidate {
    fn and(mut self, next: Candidate) -> Candidate {
        self.about += &format!(", and {}", next.about);
        self.cost += &format!(" {}", next.cost);
        self.change
            .settings
            .retain(|own| next.change.settings.iter().all(|it| !it.overlaps(own)));
        self.change.settings.extend(next.change.settings);
        self.change.params.extend(next.change.params);
        self
    }
}

/// An entry of `[[remedies]]` in `system.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListedRemedy {
    /// The ids of the only events in which it can help; empty for all.
    #[serde(default)]
    events: Vec<String>,
    risks: Vec<Risk>,
    about: String,
    cost: String,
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

    /// The remedies that would change something, each with the risks that it may remove.
    fn remedies(&self, result: &EventResult) -> Vec<(Vec<Risk>, Candidate)> {
        let mut all = Vec::from_iter(
            self.spread_over_zones()
                .filter(|_| result.event.each == Some(Each::Zone))
                .map(|it| (vec![Risk::NoService], it)),
        );
        let own = Table::try_from(&self.base.system_params).unwrap_or_default();
        for listed in self.listed_remedies().into_iter().flatten() {
            let applies = listed.events.is_empty() || listed.events.contains(&result.event.id);
            let mut params = listed.params.iter();
            if applies && params.any(|(name, value)| own.get(name) != Some(value)) {
                let candidate = Candidate {
                    about: listed.about,
                    cost: listed.cost,
                    change: Modification {
                        params: listed.params,
                        ..Modification::default()
                    },
                };
                all.push((listed.risks, candidate));
            }
        }
        for it in self
            .configuration
            .iter()
            .flat_map(|it| it.remedies(&self.layout))
        {
            let change = Modification {
                settings: it.changes,
                ..Modification::default()
            };
            all.push((
                it.risks,
                Candidate {
                    about: it.about,
                    cost: it.cost,
                    change,
                },
            ));
        }
        all
    }

    /// The fewest zones of which none has half of the servers.
    fn spread_over_zones(&self) -> Option<Candidate> {
        let servers: usize = self.zones.iter().sum();
        self.zones.iter().find(|&size| 2 * size >= servers)?;
        let count =
            (self.zones.len()..=servers).find(|&count| 2 * servers.div_ceil(count) < servers)?;
        let zones = Vec::from_iter((0..count).map(|at| (servers - at).div_ceil(count)));
        let sizes = Vec::from_iter(zones.iter().map(usize::to_string)).join(",");
        Some(Candidate {
            about: format!("spread the servers over {count} zones, as {sizes}"),
            cost: "Every write waits for a round trip to another zone.".to_owned(),
            change: Modification {
                zones,
                ..Modification::default()
            },
        })
    }

    /// One modification for each setting that differs from its default.
    fn resets(&self) -> Vec<Modification> {
        let settings = self.configuration.iter().flat_map(|it| it.resets());
        let settings = settings.map(|it| Modification {
            settings: vec![it],
            ..Modification::default()
        });
        let own = Table::try_from(&self.base.system_params).unwrap_or_default();
        let defaults = Table::try_from(self.base.system.defaults()).unwrap_or_default();
        let differs = |it: &(String, Value)| it.0 != "version" && own.get(&it.0) != Some(&it.1);
        let params = defaults.into_iter().filter(differs).map(|it| Modification {
            params: Table::from_iter([it]),
            ..Modification::default()
        });
        settings.chain(params).collect()
    }

    /// Every change to the files that a candidate may consist of, in a fixed order.
    pub fn possible_changes(&self) -> Vec<Change> {
        let Some(configuration) = &self.configuration else {
            return Vec::new();
        };
        let remedies = configuration.remedies(&self.layout).into_iter();
        let listed = remedies.flat_map(|remedy| remedy.changes);
        listed.chain(configuration.resets()).collect()
    }

    fn advice(&self, candidate: &Candidate) -> Advice {
        let Modification {
            settings, params, ..
        } = &candidate.change;
        let files = self.configuration.as_ref().filter(|_| !settings.is_empty());
        let possible = self.possible_changes();
        let number = |change| possible.iter().position(|other| other == change);
        Advice {
            changes: files
                .map(|files| files.describe(settings))
                .unwrap_or_default(),
            change_numbers: settings.iter().filter_map(number).collect(),
            about: candidate.about.clone(),
            cost: candidate.cost.clone(),
            places: settings
                .iter()
                .filter_map(|it| files?.place_of(it))
                .collect(),
            diff: files.map_or_else(|| params.to_string(), |it| it.diff(settings)),
        }
    }
}

impl Subject {
    fn reset_of(&self, parts: &[Modification]) -> Candidate {
        let change = Modification {
            settings: parts.iter().flat_map(|it| it.settings.clone()).collect(),
            params: parts.iter().flat_map(|it| it.params.clone()).collect(),
            zones: Vec::new(),
        };
        let mut names = Vec::new();
        if let Some(configuration) = &self.configuration {
            names.extend(
                change
                    .settings
                    .iter()
                    .map(|reset| configuration.shown_key(reset)),
            );
        }
        names.extend(change.params.keys().cloned());
        names.dedup();
        Candidate {
            about: format!("use the default of {}", names.join(", ")),
            cost: "Unknown: find out why this was set.".to_owned(),
            change,
        }
    }
}

/// The search for one event.
struct Adviser<'r> {
    experiments: Experiments<'r>,
    result: &'r mut EventResult,
    tried: Vec<TriedChange>,
    /// The risks that no change has removed yet.
    open: BTreeSet<Risk>,
}

impl Experiments<'_> {
    pub async fn advise(self, result: &mut EventResult) -> anyhow::Result<()> {
        let subject = self.subject;
        let Status::AtRisk(open) = subject.targets.status(&result.event, &result.runs) else {
            return Ok(());
        };
        let remedies = subject.remedies(result);
        let mut adviser = Adviser {
            experiments: self,
            result,
            tried: Vec::new(),
            open,
        };
        // A remedy may work only once another mistake is corrected, so it is tried with those that helped.
        let mut adopted: Option<Candidate> = None;
        for (risks, mut remedy) in remedies {
            if let Some(earlier) = adopted.clone() {
                remedy = earlier.and(remedy);
            }
            if risks.iter().any(|it| adviser.open.contains(it)) && adviser.helps(&remedy).await? {
                let before = adviser.open.len();
                adviser.confirm(&remedy).await?;
                adopted = (adviser.open.len() < before).then_some(remedy).or(adopted);
            }
        }
        // A default timeout may be many times the user's, and would lengthen every run of the search.
        let resets = if adviser.open.is_empty() {
            Vec::new()
        } else {
            subject.resets()
        };
        let length_ns = |change: &Modification| {
            let cell = subject.cell(&adviser.result.event, change);
            cell.map_or(0, |cell| cell.times.time_limit)
        };
        let own_ns = length_ns(&Modification::default());
        let quick = resets.iter().filter(|reset| length_ns(reset) <= own_ns);
        let quick = Vec::from_iter(quick.cloned());
        if quick.len() < resets.len() {
            adviser.reset_fewest(quick).await?;
        }
        adviser.reset_fewest(resets).await?;
        result.changes = Some(adviser.tried);
        Ok(())
    }
}

impl Adviser<'_> {
    /// Runs a change up to `times` times, while it removes an open risk, and returns the risks that it does.
    async fn run(&mut self, candidate: &Candidate, times: usize) -> anyhow::Result<BTreeSet<Risk>> {
        let subject = self.experiments.subject;
        let Ok(cell) = subject.cell(&self.result.event, &candidate.change) else {
            return Ok(BTreeSet::new());
        };
        let advice = subject.advice(candidate);
        let name = format!(
            "{}-{:.8}",
            cell.id,
            digest_of(
                format!("{}{}{:?}", advice.about, advice.diff, advice.change_numbers).as_bytes()
            )
        );
        let earlier = self.tried.extract_if(.., |it| it.advice == advice).next();
        let mut runs = earlier.unwrap_or_default().runs;
        let removed = |runs: &[_]| &subject.targets.removed_by(self.result, runs) & &self.open;
        while subject.targets.count_measured(&self.result.event, &runs) < times
            && !removed(&runs).is_empty()
        {
            let event = subject.targets.repeated_event(self.result, runs.len());
            let cell = subject.cell(&event, &candidate.change)?;
            runs.push(self.experiments.run(&cell, &name, runs.len()).await?);
        }
        let removed = removed(&runs);
        self.tried.push(TriedChange { advice, runs });
        Ok(removed)
    }

    async fn helps(&mut self, candidate: &Candidate) -> anyhow::Result<bool> {
        Ok(!self.run(candidate, 1).await?.is_empty())
    }

    /// Repeats the event without and with a change that has helped once.
    async fn confirm(&mut self, candidate: &Candidate) -> anyhow::Result<()> {
        let targets = self.experiments.subject.targets;
        let risks = self.run(candidate, 1).await?;
        let needed = |result: &EventResult| {
            risks
                .iter()
                .filter_map(|&it| targets.runs_to_confirm(result, it))
                .max()
        };
        while needed(self.result).is_none() && self.result.runs.len() < BASELINE_RUNS_MAX {
            self.experiments.repeat(self.result).await?;
        }
        let removed = self
            .run(candidate, needed(self.result).unwrap_or(1))
            .await?;
        self.open = &self.open - &removed;
        Ok(())
    }

    /// Resets all settings, and then leaves out ever smaller groups of them while the risk stays away.
    async fn reset_fewest(&mut self, mut resets: Vec<Modification>) -> anyhow::Result<()> {
        let subject = self.experiments.subject;
        if self.open.is_empty()
            || resets.is_empty()
            || !self.helps(&subject.reset_of(&resets)).await?
        {
            return Ok(());
        }
        let mut size = resets.len();
        while size > 1 {
            size = size.div_ceil(2);
            let mut start = 0;
            while start < resets.len() {
                let rest = [&resets[..start], &resets[resets.len().min(start + size)..]].concat();
                match !rest.is_empty() && self.helps(&subject.reset_of(&rest)).await? {
                    true => resets = rest,
                    false => start += size,
                }
            }
        }
        self.confirm(&subject.reset_of(&resets)).await
    }
}

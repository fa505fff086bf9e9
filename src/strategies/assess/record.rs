//! What an assessment stores in `assessment.json`. Its risks and its verdict are derived from that.

use std::path::Path;

use anyhow::ensure;
use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use records::night::Shard;
use records::result::Known;
use records::results::is_suite;
use serde::{Deserialize, Serialize};

use super::drivers::Client;
use super::sample::Sample;
use crate::definitions::events::Event;
use crate::runner::store::{Head, Record};
use deployments::configuration::{Note, Risk, Safeguard, ShownChange};

pub const ASSESSMENT: &str = "assessment.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Assessment {
    pub schema: u32,
    pub id: String,
    pub system: String,
    pub version: String,
    /// The built-in system whose usual driver its clients are taken to use.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub product: String,
    /// A digest of the names of its files, hosts and members. Only assessments that share it are compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// What the user calls `n1`, `n2` and so on.
    pub members: Vec<String>,
    /// The observed application, if that is assessed in place of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<Application>,
    pub options: Vec<String>,
    /// The digest of the system's files, and its installed version.
    pub definition: String,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    pub is_merged: bool,
    /// Whether its runs are in an archive, where no page can link to them.
    #[serde(default)]
    pub is_published: bool,
    /// Whether a page in the directory above shows it beside others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_overview: bool,
    /// The directories of the runs that this archive lacks, because of `--history-max`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out_runs: BTreeSet<String>,
    pub started: DateTime<Utc>,
    pub spent_ms: u64,
    /// The processors, memory and operating system of the controller.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub host: String,
    pub unfinished: Option<String>,
    pub targets: Targets,
    pub known: Vec<Known>,
    /// How the tested copy differs from the user's files.
    pub notes: Vec<Note>,
    /// Whether its copy and its diffs have only the harmless text of the user's files. Those of 0.5.0
    /// may have any text.
    #[serde(default)]
    pub withholds_values: bool,
    /// The first has no fault, and shows whether the cluster works at all.
    pub events: Vec<EventResult>,
    pub margins: Vec<Margin>,
    /// The result of the search for changes. Merged shards have one each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub change_sets: Vec<ChangeSet>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Application {
    pub name: String,
    pub copies: usize,
    /// The name of the cluster through which it elects its leader.
    pub cluster: String,
    /// The names of its other stores.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_stores: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Targets {
    pub outage_ms_max: Option<u64>,
    pub lost_writes_max: Option<u64>,
    /// The longest time whose acknowledged writes an event may lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_ms_max: Option<u64>,
    /// The clients for whose waits the target of outages holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<Client>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct EventResult {
    pub event: Event,
    /// Why the event cannot be tried here.
    pub obstacle: Option<String>,
    /// Whether another shard has it.
    pub is_elsewhere: bool,
    pub runs: Vec<Sample>,
    /// Its runs with changes; `None` if it has none.
    pub changes: Option<Vec<TriedChange>>,
    /// The changes that its `runs` had, in a result of [`EventResult::with_variant`].
    #[serde(skip)]
    pub made_changes: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct TriedChange {
    /// All changes of these runs together.
    pub advice: Advice,
    #[serde(default)]
    pub variant: Variant,
    pub runs: Vec<Sample>,
}

/// How the runs of an event differ from those of the user's cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variant {
    /// The instruction of each change, sorted.
    pub changes: Vec<String>,
    /// The length of an election by which the faults are timed, if it is not that of these settings. A
    /// change of the timeouts would otherwise be compared under a shorter or longer fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_ms: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ChangeSet {
    /// The ids of the events that the search covered.
    pub events: Vec<String>,
    pub changes: Vec<AdvisedChange>,
    /// The changes that also help, but are not advised. They come on top of the set, or replace its further servers.
    pub alternatives: Vec<AdvisedChange>,
    /// The usual remedies of risks that showed too seldom to confirm any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unproven: Vec<UnprovenChange>,
    /// Whether the search needs no further run.
    pub is_complete: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct AdvisedChange {
    pub advice: Advice,
    pub weakens: Option<Safeguard>,
    /// What it helped against. It was confirmed against the first.
    pub problems: Vec<Problem>,
    /// The runs that were compared for that.
    pub without: Variant,
    pub with: Variant,
    /// How many comparisons could have confirmed a change at that step of the search.
    pub comparisons: usize,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct UnprovenChange {
    /// The event's id.
    pub event: String,
    pub about: String,
    /// The runs with it, of which none was as bad as those without it.
    pub runs: usize,
}

/// One risk of one event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The event's id.
    pub event: String,
    pub risk: Risk,
    /// The index of the event's target with which it showed.
    pub target: usize,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Advice {
    pub about: String,
    pub cost: String,
    /// The files and lines.
    pub places: Vec<String>,
    /// The changed parameters, or the changed lines of the files that are harmless as a whole.
    pub diff: String,
    #[serde(default)]
    pub changes: Vec<ShownChange>,
    /// The edits for servers that have no line in the files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unplaced: Vec<String>,
    /// The options with which an assessment tests the parts that no file holds, such as `--servers 3`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
    /// The commands that make it in a running cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Margin {
    pub delay: Delay,
    pub obstacle: Option<String>,
    /// Each run, with its delay in milliseconds.
    pub runs: Vec<(u64, Sample)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delay {
    Pause,
    RoundTrip,
    DiskSync,
    /// A pause of an application's leader.
    ApplicationPause,
    /// A pause of all servers beside an application.
    ClusterOutage,
}

impl Variant {
    /// These changes, with the faults timed by their own timeouts.
    pub fn of<'a>(changes: impl IntoIterator<Item = &'a String>) -> Variant {
        let mut changes = Vec::from_iter(changes.into_iter().cloned());
        changes.sort();
        Variant {
            changes,
            election_ms: None,
        }
    }
}

impl EventResult {
    pub fn runs_of(&self, variant: &Variant) -> &[Sample] {
        if *variant == Variant::default() {
            return &self.runs;
        }
        let mut all = self.changes.iter().flatten();
        let tried = all.find(|tried| tried.variant == *variant);
        tried.map_or(&[], |tried| &tried.runs)
    }

    /// The event as an assessment of the changed cluster would have it.
    pub fn with_variant(&self, variant: &Variant) -> EventResult {
        EventResult {
            event: self.event.clone(),
            obstacle: self.obstacle.clone(),
            runs: self.runs_of(variant).to_vec(),
            made_changes: variant.changes.clone(),
            ..EventResult::default()
        }
    }

    /// `advice` describes the variant's changes.
    pub fn add_run(&mut self, variant: &Variant, advice: impl FnOnce() -> Advice, run: Sample) {
        if *variant == Variant::default() {
            return self.runs.push(run);
        }
        let all = self.changes.get_or_insert_default();
        match all.iter_mut().find(|tried| tried.variant == *variant) {
            Some(tried) => tried.runs.push(run),
            None => all.push(TriedChange {
                advice: advice(),
                variant: variant.clone(),
                runs: vec![run],
            }),
        }
    }
}

impl ChangeSet {
    /// The runs with all of its changes.
    pub fn variant(&self) -> Variant {
        Variant::of(self.changes.iter().map(|change| &change.advice.about))
    }
}

impl Assessment {
    pub fn event(&self, id: &str) -> Option<&EventResult> {
        self.events.iter().find(|result| result.event.id == id)
    }

    /// Whether the copies of its application work side by side anyway, and claim no lead.
    pub fn hides_two_leaders(&self) -> bool {
        let mut figures = self.samples().filter_map(Sample::application).peekable();
        figures.peek().is_some() && figures.all(|it| it.two_leaders_ms.is_none())
    }

    pub fn samples(&self) -> impl Iterator<Item = &Sample> {
        let changes = self
            .events
            .iter()
            .flat_map(|it| it.changes.iter().flatten());
        let margins = self
            .margins
            .iter()
            .flat_map(|margin| &margin.runs)
            .map(|(_, run)| run);
        let own = self.events.iter().flat_map(|it| &it.runs);
        own.chain(changes.flat_map(|it| &it.runs)).chain(margins)
    }

    pub fn samples_mut(&mut self) -> impl Iterator<Item = &mut Sample> {
        let of_events = self.events.iter_mut().flat_map(|result| {
            let changed = result
                .changes
                .iter_mut()
                .flatten()
                .flat_map(|tried| &mut tried.runs);
            result.runs.iter_mut().chain(changed)
        });
        let of_margins = self.margins.iter_mut().flat_map(|margin| &mut margin.runs);
        of_events.chain(of_margins.map(|(_, run)| run))
    }
}

impl Record for Assessment {
    const COMMAND: &str = "assess";
    const NOUN: &str = "assessment";
    const FILES: &[&str] = &[ASSESSMENT];
    const SCHEMA: u32 = 1;

    fn head(&self) -> Head {
        Head {
            id: self.id.clone(),
            subject: self.system.clone(),
            options: self.options.clone(),
            inputs: self.definition.clone(),
            run_id: self.run_id.clone(),
            shard: self.shard,
            started: self.started,
            spent_ms: self.spent_ms,
            is_complete: self.unfinished.is_none(),
            is_merged: self.is_merged,
        }
    }

    fn complete(&mut self, dir: &Path) -> anyhow::Result<()> {
        let path = dir.join(ASSESSMENT);
        ensure!(
            !self.events.is_empty(),
            "{}: it has no events",
            path.display()
        );
        for run in self.samples().map(|it| &it.dir) {
            let is_inside = run.strip_prefix("runs/").is_some_and(is_suite);
            ensure!(
                is_inside,
                "{}: invalid run directory `{run}`",
                path.display()
            );
        }
        Ok(())
    }
}

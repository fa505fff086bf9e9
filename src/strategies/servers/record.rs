//! What a sweep of servers stores in `servers.json`. Its findings and its verdict are derived from that.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::ensure;
use chrono::{DateTime, Utc};
use records::night::Shard;
use records::result::Known;
use records::results::is_suite;
use serde::{Deserialize, Serialize};

use super::measure::Measured;
use super::points::Point;
use crate::runner::store::{Head, Record};

pub const SERVERS: &str = "servers.json";
/// How often a recording repeats the activity. Only the first round begins on servers that never restarted.
pub const ROUNDS: usize = 3;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SweptWorkload {
    pub name: String,
    /// The parameters with which a correct system passes.
    pub params: toml::Table,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ServerSweep {
    pub schema: u32,
    pub id: String,
    pub system: String,
    pub version: String,
    pub options: Vec<String>,
    /// The digest of the system's files, and its installed version.
    pub definition: String,
    pub run_id: Option<String>,
    pub shard: Option<Shard>,
    pub is_merged: bool,
    /// Whether its runs are in an archive, where no page can link to them.
    pub is_published: bool,
    pub started: DateTime<Utc>,
    pub spent_ms: u64,
    pub unfinished: Option<String>,
    pub known: Vec<Known>,
    /// The first runs at every point. Empty until the first runs have shown which work, and in schema 1.
    #[serde(default)]
    pub workloads: Vec<SweptWorkload>,
    /// The workloads that run nowhere, each as a phrase with the reason.
    #[serde(default)]
    pub left_out: Vec<String>,
    /// The first is [`Kind::PowerLoss`].
    pub activities: Vec<Activity>,
}

/// What the servers are doing when they fail.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Activity {
    pub id: String,
    pub kind: Kind,
    pub servers: usize,
    /// Why it cannot be tried on this system.
    pub obstacle: Option<String>,
    /// Whether another shard has it.
    pub is_elsewhere: bool,
    /// The first runs at every point, and each of the others repeats some. Empty in schema 1.
    #[serde(default)]
    pub workloads: Vec<String>,
    /// The workloads with which it cannot be tried, each with the reason.
    #[serde(default)]
    pub left_out: BTreeMap<String, String>,
    /// `None` until its file calls have been recorded.
    pub points: Option<Vec<Point>>,
    pub runs: Vec<Batch>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A power loss at no particular call. A system that fails it would fail at every point, so it is only killed there.
    #[default]
    PowerLoss,
    Writes,
    /// Maintenance that the system declares as a fault.
    Command(String),
    /// Maintenance that is a function of a workload.
    Function {
        workload: String,
        function: String,
    },
    Election,
    CatchUpByLog,
    CatchUpBySnapshot,
    Partitions,
}

/// One run.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Batch {
    /// Relative to the sweep.
    pub dir: String,
    /// The indices of its points, in the order of the plan; none if it records the file calls. They have the same workload.
    pub points: Vec<usize>,
    /// `None` until the run has finished.
    pub result: Option<Measured>,
}

impl Activity {
    pub fn points(&self) -> &[Point] {
        self.points.as_deref().unwrap_or_default()
    }

    pub fn finished(&self) -> impl Iterator<Item = (&Batch, &Measured)> + Clone {
        self.runs
            .iter()
            .filter_map(|it| Some((it, it.result.as_ref()?)))
    }

    pub fn title(&self) -> String {
        match &self.kind {
            Kind::PowerLoss => "power loss".to_owned(),
            Kind::Writes => "steady writes".to_owned(),
            Kind::Command(name) => name.clone(),
            Kind::Function { workload, function } => format!("{function} in {workload}"),
            Kind::Election => "election".to_owned(),
            Kind::CatchUpByLog => "catch-up by log".to_owned(),
            Kind::CatchUpBySnapshot => "catch-up by snapshot".to_owned(),
            Kind::Partitions => format!("partitions of {}", self.servers),
        }
    }
}

impl Record for ServerSweep {
    const COMMAND: &str = "sweep-servers";
    const NOUN: &str = "sweep";
    const FILES: &[&str] = &[SERVERS];
    const SCHEMA: u32 = 2;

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
        let path = dir.join(SERVERS).display().to_string();
        ensure!(!self.activities.is_empty(), "{path}: it has no activities");
        for activity in &self.activities {
            ensure!(
                is_suite(&activity.id)
                    && (activity.kind != Kind::Partitions || activity.servers <= 5),
                "{path}: invalid activity `{}`",
                activity.id
            );
            for run in &activity.runs {
                let is_inside = run.dir.strip_prefix("runs/").is_some_and(is_suite);
                let has_points = run.points.iter().all(|&it| it < activity.points().len());
                let mut reached = run
                    .result
                    .iter()
                    .flat_map(|it| it.reached_points().into_iter().chain(it.suspect));
                ensure!(
                    is_inside && has_points && reached.all(|it| run.points.contains(&it)),
                    "{path}: invalid run `{}`",
                    run.dir
                );
            }
        }
        Ok(())
    }
}

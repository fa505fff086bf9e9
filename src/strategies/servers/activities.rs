//! Chooses the activities of a system, and the settings of their cells.

use anyhow::ensure;
use nemeses::Effect;
use params::{ParamKind, Params, SECOND, exact_ns};
use systems::ValueRange;
use toml::{Table, Value};

use super::points::Point;
use super::record::SweptWorkload;
use super::record::{Activity, Kind};
use super::script::Script;
use super::shapes;
use crate::definitions::services::STATUS;
use crate::definitions::suite::{self, Cell, CellSpec, default_params, set_param};
use crate::strategies::affects::Affected;
use deployments::functions::missing_workload_functions;
use support::error::error_text;

const ELECTION_TIMEOUT: &str = "election-timeout";

/// The system that is swept.
pub struct Subject {
    pub base: Cell,
    /// The keys that all cells share, with the parameters that the user has set.
    pub settings: CellSpec,
    /// The functions that the client supports.
    pub functions: Vec<String>,
    pub affected: Vec<Affected>,
    /// The numbers of servers that a cell may have, the smallest first.
    pub sizes: Vec<usize>,
    /// Those of the record. Without any, cells have the workload of `settings`.
    pub workloads: Vec<SweptWorkload>,
}

impl Subject {
    /// Every activity, each with the reason why it cannot be tried, if there is one.
    pub fn activities(&self) -> Vec<Activity> {
        let fewest = self.sizes[0];
        let several = self.sizes.iter().copied().find(|&it| it >= 3).unwrap_or(3);
        let mut all = vec![
            self.activity(Kind::PowerLoss, fewest),
            self.activity(Kind::Writes, fewest),
        ];
        all.extend(
            self.maintenance_functions()
                .into_iter()
                .map(|it| self.activity(it, fewest)),
        );
        for (name, declared) in self.base.system.faults() {
            let fault = self
                .base
                .find_fault(name)
                .filter(|_| declared.heal.is_none());
            let Some(fault) = fault.filter(|&it| {
                matches!(
                    it.effect(&default_params(it)),
                    Effect::Transparent | Effect::Degraded { exits: [] }
                )
            }) else {
                continue;
            };
            // A command for the leader usually needs another server to take over.
            let alone = self.activity(Kind::Command(name.to_owned()), fewest);
            let needs_more = alone.obstacle.is_some() || fault.default_target() == "leader";
            all.push(if needs_more && self.sizes.contains(&several) {
                self.activity(alone.kind, several)
            } else {
                alone
            });
        }
        all.extend(
            [Kind::Election, Kind::CatchUpByLog, Kind::CatchUpBySnapshot]
                .map(|it| self.activity(it, several)),
        );
        all.extend([3, 5].map(|servers| self.activity(Kind::Partitions, servers)));
        all
    }

    fn activity(&self, kind: Kind, servers: usize) -> Activity {
        let mut activity = Activity {
            kind,
            servers,
            ..Activity::default()
        };
        activity.id = match &activity.kind {
            Kind::Command(name) => format!("fault-{name}"),
            _ => activity.title().replace(' ', "-"),
        };
        activity.workloads = match &activity.kind {
            Kind::Function { workload, .. } => vec![workload.clone()],
            _ => Vec::from_iter(self.workloads.first().map(|first| first.name.clone())),
        };
        activity.points = activity.fixed_points();
        activity.obstacle = self.first_cell(&activity).err().map(error_text);
        // The plain power loss only decides whether the other points may cut the power.
        let is_for_one_workload = matches!(activity.kind, Kind::PowerLoss | Kind::Function { .. });
        if activity.obstacle.is_none() && !is_for_one_workload {
            self.add_further_workloads(&mut activity);
        }
        activity
    }

    fn add_further_workloads(&self, activity: &mut Activity) {
        for workload in self.workloads.iter().skip(1) {
            let name = workload.name.clone();
            let alone = Activity {
                workloads: vec![name.clone()],
                ..activity.clone()
            };
            match self.first_cell(&alone) {
                Ok(_) => activity.workloads.push(name),
                Err(why) => drop(activity.left_out.insert(name, error_text(why))),
            }
        }
        activity.points = activity.fixed_points();
    }

    /// # Errors
    /// Why the activity cannot be tried.
    pub fn first_cell(&self, activity: &Activity) -> anyhow::Result<Cell> {
        ensure!(
            self.sizes.contains(&activity.servers),
            "it needs {} servers",
            activity.servers
        );
        if matches!(activity.kind, Kind::Election | Kind::Partitions) {
            ensure!(
                self.functions.iter().any(|it| it == STATUS),
                "the client has no `status`, which names the leader"
            );
        }
        if activity.kind == Kind::CatchUpBySnapshot {
            ensure!(
                self.system_settings(&activity.kind) != self.system_settings(&Kind::CatchUpByLog),
                "`[ranges]` has no setting left that could make snapshots frequent"
            );
        }
        self.cell(
            activity,
            &Vec::from_iter(activity.points.as_ref().map(|_| 0)),
        )
    }

    /// The parameters that `[affects]` names for a workload, switched on.
    fn maintenance_params(&self, workload: &dyn workloads::Workload) -> Table {
        let own = self
            .affected
            .iter()
            .filter(|it| it.workload.as_deref() == Some(workload.name()));
        let names = Vec::from_iter(own.flat_map(|it| &it.workload_params).map(String::as_str));
        let named = workload
            .params()
            .iter()
            .filter(|it| names.contains(&it.name));
        let switched_on = named.filter_map(|param| {
            let value = match param.kind {
                ParamKind::Bool(_) => Value::from(true),
                ParamKind::Ratio(_) => 1.0.into(),
                ParamKind::Duration { .. } => "5s".into(),
                _ => return None,
            };
            Some((param.name.to_owned(), value))
        });
        switched_on.collect()
    }

    /// The functions that workloads call only with their [`Subject::maintenance_params`].
    fn maintenance_functions(&self) -> Vec<Kind> {
        let of_workload = |workload: &'static dyn workloads::Workload| {
            let given = self
                .maintenance_params(workload)
                .into_iter()
                .map(|(name, value)| (name, serde_json::json!(value)));
            let params = Params::resolve(workload.params(), given).ok()?;
            let usual = workload.functions(&Params::resolve(workload.params(), []).ok()?);
            let added = workload
                .functions(&params)
                .into_iter()
                .filter(move |it| !usual.contains(it));
            let kinds = added.map(|(function, _)| Kind::Function {
                workload: workload.name().to_owned(),
                function: function.to_owned(),
            });
            missing_workload_functions(&self.functions, workload, &params)
                .is_empty()
                .then_some(kinds)
        };
        suite::workloads_of(&self.base.system)
            .filter_map(of_workload)
            .flatten()
            .collect()
    }

    /// The low ends of `[ranges]` make snapshots, new log files and compactions frequent, and restarts quick.
    fn system_settings(&self, kind: &Kind) -> CellSpec {
        let keeps_log = matches!(kind, Kind::Election | Kind::CatchUpByLog | Kind::Partitions);
        let given = &self.settings.system_params;
        let mut spec = self.settings.clone();
        for (name, range) in self.base.system.ranges() {
            if given.contains_key(name) || given.contains_key(&name.replace('-', "_")) {
                continue;
            }
            let value = match range {
                ValueRange::Fixed(value) => value.clone(),
                _ if keeps_log && name != ELECTION_TIMEOUT => continue,
                ValueRange::Integers(least, _) => (*least).into(),
                ValueRange::Durations(least, _) => exact_ns(*least).into(),
                _ => continue,
            };
            set_param(&mut spec.system_params, name, value);
        }
        spec
    }

    /// The cell that tries these points in turn, or records the file calls if there are none.
    pub fn cell(&self, activity: &Activity, points: &[usize]) -> anyhow::Result<Cell> {
        let resolve = |spec: &CellSpec| spec.resolve("sweep", &activity.id, &self.base.system);
        let mut spec = self.system_settings(&activity.kind);
        spec.nodes = Some(activity.servers);
        if let Some(name) = activity.workload_of(points) {
            self.set_workload(&mut spec, name);
        }
        let mut threads = activity.servers;
        if let Kind::Function { workload, .. } = &activity.kind {
            self.set_workload(&mut spec, workload);
            let workload = resolve(&spec)?.workload;
            // With one key, and no reconnections but those after a crash, the operation is short and alike each time.
            let mut params = toml::toml! { keys = 1 reconnect-every = "0s" };
            params.retain(|name, _| workload.params().iter().any(|param| param.name == name));
            spec.workload_params.extend(params);
            spec.workload_params
                .extend(self.maintenance_params(workload));
            threads *= 2;
        }
        // One request at a time for each server keeps the order of its calls the same, if the workload allows it.
        // The calls of a repeated point were recorded with another workload, so that would gain nothing.
        let is_repeated = points
            .iter()
            .any(|&point| activity.points()[point].is_repeated());
        let mut sequential = spec.clone();
        set_param(&mut sequential.workload_params, "clients", 1);
        set_param(&mut sequential.workload_params, "processes", threads);
        if !is_repeated && resolve(&sequential).is_ok_and(|cell| !cell.has_holders()) {
            spec = sequential;
        }
        let plain = resolve(&spec)?;
        if let Some(election_ns) = plain.timing().election_timeout_ns
            && !plain.has_holders()
        {
            let least_ns = plain.workload_declaration().op_timeout_min_ns;
            spec.op_timeout_ns = Some(election_ns.clamp(SECOND, 5 * SECOND).max(least_ns));
        }
        Script::write(&mut spec, activity, &plain, points);
        let mut cell = resolve(&spec)?;
        cell.end_with_phases();
        Ok(cell)
    }

    fn set_workload(&self, spec: &mut CellSpec, name: &str) {
        if spec.workloads != [name] {
            spec.workloads = vec![name.to_owned()];
            spec.workload_params.clear();
        }
        if let Some(workload) = self.workloads.iter().find(|swept| swept.name == name) {
            spec.workload_params.extend(workload.params.clone());
        }
    }
}

impl Activity {
    /// The points that need no recording.
    pub fn fixed_points(&self) -> Option<Vec<Point>> {
        match self.kind {
            Kind::PowerLoss => Some(vec![Point::PowerLoss]),
            Kind::Partitions => {
                let shapes = shapes::all(self.servers).into_iter();
                Some(self.with_repeated_points(shapes.map(Point::Partition).collect()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::workload_choice::WorkloadChoice;

    #[test]
    fn a_system_with_a_single_server_keeps_the_maintenance_of_its_leader() {
        let settings = CellSpec::of_workload("set");
        let subject = Subject {
            base: settings
                .resolve("s", "c", &systems::find("redis").unwrap())
                .unwrap(),
            settings,
            functions: vec![STATUS.to_owned()],
            affected: Vec::new(),
            sizes: vec![1],
            workloads: Vec::new(),
        };
        let tried = subject.activities().into_iter().filter(Activity::is_own);
        assert_eq!(
            Vec::from_iter(tried.map(|it| it.id))[2..],
            ["fault-rewrite-aof", "fault-snapshot"]
        );
    }

    #[test]
    fn every_workload_has_a_valid_cell_in_every_activity() {
        let settings = CellSpec::of_workload("set");
        let swept = |workload| {
            let fixed = CellSpec::default();
            SweptWorkload::new(&WorkloadChoice { workload, fixed })
        };
        let names = [
            "set", "register", "ids", "watch", "lock", "leader", "job", "tablets", "herd",
        ];
        let subject = Subject {
            base: settings
                .resolve("s", "c", &systems::find("etcd").unwrap())
                .unwrap(),
            settings,
            functions: vec![STATUS.to_owned()],
            affected: Vec::new(),
            sizes: vec![1, 3, 5],
            workloads: names
                .map(|name| swept(workloads::find(name).unwrap()))
                .to_vec(),
        };
        let activities = subject.activities();
        assert!(activities.iter().any(|it| it.id == "fault-defrag"));
        for activity in &activities[1..] {
            assert_eq!(activity.workloads, names, "{:?}", activity.left_out);
        }
        let partitions = activities.last().unwrap();
        let last = partitions.points().len() - 1;
        let workload_at = |point| subject.cell(partitions, &[point]).unwrap().workload.name();
        assert_eq!([workload_at(0), workload_at(last)], ["set", "herd"]);
    }
}

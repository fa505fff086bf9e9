//! Generates the matrix from the registries: every workload with every defect, and every fault
//! with a crash and an outage.

use std::collections::BTreeMap;
use std::fmt;
use std::mem::{Discriminant, discriminant};

use checkers::Scope;
use history::{Access, Meaning};
use nemeses::{Effect, FAULTS, Fault, Requirement};
use params::Params;

use crate::error::Result;
use crate::profile::{Traffic, WorkloadProfile};
use crate::transform::{RESTATED, Transformation};

/// The fault that is combined with every workload. Every testbed survives it, whereas a paused etcd
/// leader revokes live leases when it resumes.
const USUAL_FAULT: &str = "kill";
/// The workload that is combined with every fault.
const USUAL_WORKLOAD: &str = "register";

/// The properties that require a system to serve requests.
const LIVENESS: &[&str] = &["availability", "lease-stuck", "job-skipped"];

/// Workload and defect combinations that no client can observe, with reasons that the declarations
/// do not imply. Do not list defects that schism merely misses.
const UNOBSERVABLE: &[(&str, &str)] = &[
    ("set/duplicate-writes", "a set has each element once"),
    ("ids/duplicate-writes", "ids may have gaps"),
    (
        "queue/duplicate-writes",
        "the default delivery is at least once, which allows duplicates",
    ),
    (
        "queue/frozen-server",
        "every operation changes the queue, so a frozen state can serve none",
    ),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Defect {
    RefuseKind(String),
    RefuseKey,
    RefuseGroup,
    RefuseServer,
    RefuseClient,
    DropWrites,
    DuplicateWrites,
    FrozenServer,
    SilentWatches,
    Outage,
    Crash,
    /// Every second write is refused for good. That prevents a pass, but proves no violation.
    Flaky,
}

impl Defect {
    fn all_for_workload(profile: &WorkloadProfile) -> impl Iterator<Item = Defect> + use<> {
        let refusals = profile
            .operation_kinds()
            .into_iter()
            .map(Defect::RefuseKind);
        refusals.chain([
            Defect::RefuseKey,
            Defect::RefuseGroup,
            Defect::RefuseServer,
            Defect::RefuseClient,
            Defect::DropWrites,
            Defect::DuplicateWrites,
            Defect::FrozenServer,
            Defect::SilentWatches,
            Defect::Outage,
            Defect::Crash,
        ])
    }

    /// Whether the defect leaves requests unserved.
    pub fn denies_service(&self) -> bool {
        use Defect::{Outage, RefuseClient, RefuseGroup, RefuseKey, RefuseKind, RefuseServer};
        matches!(
            self,
            RefuseKind(_) | RefuseKey | RefuseGroup | RefuseServer | RefuseClient | Outage
        )
    }

    /// Whether the defect affects only the clients of one server.
    pub fn affects_one_server(&self) -> bool {
        matches!(self, Defect::RefuseServer | Defect::FrozenServer)
    }

    /// Why a workload cannot observe the defect, if its declarations imply that.
    fn unobservable_reason(
        &self,
        profile: &WorkloadProfile,
        traffic: &Traffic,
    ) -> Option<&'static str> {
        let has_watches =
            (profile.functions()).any(|(f, _)| profile.reply_if_no_notification(f).is_some());
        let only_locks = profile.functions().all(|(f, meaning)| {
            matches!(
                meaning,
                Meaning::Acquire | Meaning::Renew | Meaning::Release
            ) || profile.reply_if_no_notification(f).is_some()
        });
        Some(match self {
            Defect::RefuseKey if !traffic.has_keys => "it has no key that lasts for a whole run",
            Defect::RefuseGroup if !traffic.spans_groups => {
                "it uses one lock or object, which cannot be divided among groups"
            }
            _ if self.affects_one_server() && !traffic.has_servers => {
                "its operations address no server: the client chooses one"
            }
            Defect::FrozenServer if !profile.has_function_with_access(Access::Read) => {
                "it has no reads"
            }
            Defect::DuplicateWrites if only_locks => {
                "repeating an operation on one's own lock changes nothing"
            }
            Defect::SilentWatches if !has_watches => "it has no watches",
            _ => return None,
        })
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Defect::RefuseKind(kind) => return write!(f, "refuse-{kind}"),
            Defect::RefuseKey => "refuse-key",
            Defect::RefuseGroup => "refuse-group",
            Defect::RefuseServer => "refuse-server",
            Defect::RefuseClient => "refuse-client",
            Defect::DropWrites => "drop-writes",
            Defect::DuplicateWrites => "duplicate-writes",
            Defect::FrozenServer => "frozen-server",
            Defect::SilentWatches => "silent-watches",
            Defect::Outage => "outage",
            Defect::Crash => "crash",
            Defect::Flaky => "flaky",
        })
    }
}

/// When a defect begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefectStart {
    DuringFault,
    AfterFault,
}

/// A defect in a run of one workload with one fault.
#[derive(Clone)]
pub struct DefectFaultPair {
    /// `WORKLOAD/DEFECT` or `FAULT/DEFECT`, and then `+TRANSFORMATION` for each.
    pub id: String,
    pub profile: WorkloadProfile,
    pub fault: &'static Fault,
    pub defect: Defect,
    pub transformations: Vec<Transformation>,
}

pub fn default_effect(fault: &Fault) -> Effect {
    let params = Params::resolve(&nemeses::declared(fault), []);
    fault.effect(&params.expect("the defaults are valid"))
}

impl DefectFaultPair {
    pub fn has(&self, transformation: Transformation) -> bool {
        self.transformations.contains(&transformation)
    }

    pub fn id_suffix(&self) -> String {
        self.transformations
            .iter()
            .flat_map(|it| ["+".to_owned(), it.name()])
            .collect()
    }

    /// The name of the defective workload in the cell.
    pub fn workload_name(&self) -> &'static str {
        match self.transformations.first() {
            Some(Transformation::Table | Transformation::Generator) => RESTATED,
            Some(Transformation::Command) => workloads::COMMAND,
            _ => self.profile.name(),
        }
    }

    /// When the defect starts. That is during the fault, where a checker is most likely to excuse
    /// it wrongly, unless the defect needs a running process, a reachable server or an open watch,
    /// or the fault legitimately explains it.
    pub fn defect_start(&self) -> DefectStart {
        let effect = default_effect(self.fault);
        let keeps_target_running = match effect {
            Effect::Frozen | Effect::Ended { .. } => false,
            _ => {
                !(self.fault.damages_data() || self.fault.is_gradual() || self.changes_membership())
            }
        };
        match self.defect {
            Defect::Crash if !keeps_target_running || effect.excuses_crashes() => {
                DefectStart::AfterFault
            }
            Defect::FrozenServer | Defect::SilentWatches | Defect::Flaky => DefectStart::AfterFault,
            _ => DefectStart::DuringFault,
        }
    }

    /// The properties of which the defect must violate at least one; none if it must only prevent a pass.
    pub fn expected_violations(&self) -> Vec<&'static str> {
        let is_own = |name: &&str| {
            let declaration = checkers::find(name).and_then(|checker| checker.declaration());
            declaration.is_some_and(|declared| declared.scope == Scope::Workload)
        };
        let own = self.profile.checkers().into_iter().filter(is_own);
        let (mut liveness, mut safety): (Vec<_>, Vec<_>) =
            own.partition(|name| LIVENESS.contains(name));
        liveness.insert(0, "availability");
        safety.retain(|name| *name != "coverage");
        if self.has(Transformation::Command) {
            (liveness, safety) = (vec!["server-recovery"], vec!["command"]);
        }
        match self.defect {
            Defect::RefuseKind(_)
            | Defect::RefuseKey
            | Defect::RefuseGroup
            | Defect::RefuseServer
            | Defect::RefuseClient
            | Defect::Outage => liveness,
            Defect::DropWrites | Defect::DuplicateWrites | Defect::FrozenServer => safety,
            Defect::SilentWatches => [safety, liveness].concat(),
            Defect::Crash => vec!["crash"],
            Defect::Flaky => Vec::new(),
        }
    }

    pub fn changes_membership(&self) -> bool {
        self.fault.requirements().contains(&Requirement::Membership)
    }

    fn is_in_workload_row(&self) -> bool {
        matrix_row_of(&self.id) == self.profile.name()
    }
}

/// The matrix row of a pair id: its workload or fault name.
pub fn matrix_row_of(id: &str) -> &str {
    id.split_once('/').map_or(id, |(row, _)| row)
}

/// A workload or fault and defect combination that is skipped, with the reason.
#[derive(Debug, Clone)]
pub struct Exclusion {
    pub id: String,
    pub reason: &'static str,
}

#[derive(Default)]
pub struct Matrix {
    pub pairs: Vec<DefectFaultPair>,
    pub exclusions: Vec<Exclusion>,
}

impl Matrix {
    pub fn generate() -> Matrix {
        let mut matrix = Matrix::default();
        let usual_fault = nemeses::find(USUAL_FAULT).expect("it is registered");
        for profile in workloads::WORKLOADS
            .iter()
            .copied()
            .map(WorkloadProfile::for_workload)
        {
            let traffic = profile
                .functions()
                .next()
                .map(|_| profile.simulate_traffic());
            for defect in Defect::all_for_workload(&profile) {
                let reason = match &traffic {
                    Some(traffic) => defect.unobservable_reason(&profile, traffic),
                    None => Some("it has no client for the saboteur to wrap"),
                };
                matrix.add_pair_or_exclusion(profile.name(), &profile, usual_fault, defect, reason);
            }
        }
        let profile = WorkloadProfile::for_workload(
            workloads::find(USUAL_WORKLOAD).expect("it is registered"),
        );
        for &fault in FAULTS {
            let needs_machines = fault.stops_agent()
                || matches!(default_effect(fault), Effect::MachineClockMoved { .. });
            let reason = needs_machines
                .then_some("it needs a machine for each node, and the saboteur needs shared files");
            let needs_pods = fault.requirements().contains(&Requirement::Pods);
            let reason = reason.or(needs_pods.then_some("it needs Kubernetes"));

            let reason = reason.or(fault.random_targets().is_empty().then_some(
                "it must be aimed; tests/faults and the tests of `sweep` inject its defects",
            ));
            for defect in [Defect::Crash, Defect::Outage, Defect::Flaky] {
                matrix.add_pair_or_exclusion(fault.name(), &profile, fault, defect, reason);
            }
        }
        matrix
    }

    fn add_pair_or_exclusion(
        &mut self,
        row: &str,
        profile: &WorkloadProfile,
        fault: &'static Fault,
        defect: Defect,
        derived_reason: Option<&'static str>,
    ) {
        let id = format!("{row}/{defect}");
        let written = UNOBSERVABLE.iter().find(|(other, _)| *other == id);
        match derived_reason.or(written.map(|(_, reason)| *reason)) {
            Some(reason) => self.exclusions.push(Exclusion { id, reason }),
            None => self.pairs.push(DefectFaultPair {
                id,
                profile: profile.clone(),
                fault,
                defect,
                transformations: Vec::new(),
            }),
        }
    }

    /// A sample with one defect per workload, chosen to cover all defects evenly.
    pub fn into_ci_sample(self) -> Matrix {
        let mut candidates = self.pairs;
        candidates.retain(DefectFaultPair::is_in_workload_row);
        let mut pairs: Vec<DefectFaultPair> = Vec::new();
        let count = |pairs: &[DefectFaultPair], defect: Discriminant<Defect>| {
            let all = pairs.iter().map(|pair| discriminant(&pair.defect));
            all.filter(|other| *other == defect).count()
        };
        // The defects that few workloads can observe choose first.
        while let Some(next) = candidates.iter().min_by_key(|pair| {
            let defect = discriminant(&pair.defect);
            (count(&pairs, defect), count(&candidates, defect))
        }) {
            let next = next.clone();
            candidates.retain(|pair| pair.profile.name() != next.profile.name());
            pairs.push(next);
        }
        Matrix {
            pairs,
            exclusions: Vec::new(),
        }
    }

    /// Keeps the pairs whose id or defect starts with one of the patterns; all if there are none.
    pub fn retain_matching(&mut self, patterns: &[String]) -> Result<()> {
        let matches = |id: &str, pattern: &str| format!("/{id}").contains(&format!("/{pattern}"));
        for pattern in patterns {
            if !self.pairs.iter().any(|pair| matches(&pair.id, pattern)) {
                let hint = "`--list` shows the pairs and the exclusions";
                return Err(format!("no pair matches `{pattern}`; {hint}").into());
            }
        }
        let is_selected =
            |id: &str| patterns.is_empty() || patterns.iter().any(|pattern| matches(id, pattern));
        self.pairs.retain(|pair| is_selected(&pair.id));
        self.exclusions.retain(|excluded| is_selected(&excluded.id));
        Ok(())
    }
}

impl fmt::Display for Matrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} pairs:", self.pairs.len())?;
        for pair in &self.pairs {
            let defect_start = match pair.defect_start() {
                DefectStart::DuringFault => "during",
                DefectStart::AfterFault => "after",
            };
            let (fault, properties) = (pair.fault.name(), pair.expected_violations().join(" or "));
            writeln!(
                f,
                "  {}: {defect_start} {fault}, violates {properties}",
                pair.id
            )?;
        }
        write_exclusions(f, &self.exclusions)
    }
}

/// Lists exclusions by their reason.
pub fn write_exclusions(f: &mut fmt::Formatter<'_>, exclusions: &[Exclusion]) -> fmt::Result {
    let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for Exclusion { id, reason } in exclusions {
        by_reason.entry(reason).or_default().push(id);
    }
    if !exclusions.is_empty() {
        writeln!(f, "{} excluded:", exclusions.len())?;
    }
    for (reason, ids) in by_reason {
        writeln!(f, "  {reason}: {}", ids.join(", "))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashSet};

    use super::*;

    #[test]
    fn ids_are_unique_and_every_manual_exclusion_is_needed() {
        let matrix = Matrix::generate();
        let excluded = matrix.exclusions.iter().map(|excluded| &excluded.id);
        let ids: BTreeSet<_> = excluded.chain(matrix.pairs.iter().map(|p| &p.id)).collect();
        assert_eq!(ids.len(), matrix.pairs.len() + matrix.exclusions.len());
        for &(id, reason) in UNOBSERVABLE {
            let mut all = matrix.exclusions.iter();
            assert!(all.any(|one| one.id == id && one.reason == reason), "{id}");
        }
        for pair in matrix.pairs.iter().filter(|it| it.defect != Defect::Flaky) {
            assert!(!pair.expected_violations().is_empty(), "{}", pair.id);
        }
    }

    #[test]
    fn the_sample_has_every_defect_of_the_workloads() {
        let defects = |matrix: Matrix| -> HashSet<_> {
            let pairs = matrix.pairs.iter();
            pairs.map(|pair| discriminant(&pair.defect)).collect()
        };
        let sample = Matrix::generate().into_ci_sample();
        let mut of_workloads = Matrix::generate();
        of_workloads
            .pairs
            .retain(DefectFaultPair::is_in_workload_row);
        assert_eq!(defects(sample), defects(of_workloads));
    }

    #[test]
    fn a_pattern_that_matches_no_pair_is_an_error() {
        let mut matrix = Matrix::generate();
        assert!(
            matrix
                .retain_matching(&["set/silent-watches".to_owned()])
                .is_err()
        );
        matrix
            .retain_matching(&["silent-watches".to_owned()])
            .unwrap();
        let ids: Vec<&str> = matrix.pairs.iter().map(|pair| &*pair.id).collect();
        assert_eq!(ids, ["herd/silent-watches", "watch/silent-watches"]);
    }
}

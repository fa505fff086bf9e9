//! Minimizes a plan while it still reproduces a violation: shorter, with fewer and earlier faults,
//! more default settings, and fewer servers and clients.
//!
//! The search is greedy and tries the largest reductions first. A candidate that reproduces the
//! violation replaces the current plan; any other is discarded. The final plan has therefore
//! reproduced the violation, although a candidate that reproduces it rarely may have been discarded
//! too early.

mod candidates;

use params::format_ns;

use self::candidates::Candidate;
use crate::definitions::suite::Cell;

/// The outcome of running a candidate plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reproduction {
    /// The plan reproduced the violation, this many nanoseconds after the workload began.
    Reproduced(u64),
    /// The plan did not reproduce the violation in its runs.
    NotReproduced,
    /// The search is out of time, or was interrupted.
    Stopped,
}

/// Lists the candidates for a plan and the time of its violation.
type Reduction<'a> = &'a dyn Fn(&Cell, u64) -> Vec<Candidate>;

/// Minimizes a plan whose violation occurred after `violation_ns`. The settings whose keys are in
/// `pinned` keep their values. `try_plan` receives each candidate with a description.
pub async fn minimize(
    cell: Cell,
    violation_ns: u64,
    pinned: &[String],
    mut try_plan: impl AsyncFnMut(&str, &Cell) -> Reproduction,
) -> Cell {
    let reductions: [Reduction<'_>; 10] = [
        &candidates::shorter,
        &|cell, _| candidates::fewer_faults(cell),
        &|cell, _| candidates::without_triggering_faults(cell),
        &candidates::shorter,
        &|cell, _| candidates::with_intact_disks(cell),
        &|cell, _| candidates::fewer_nodes(cell),
        &|cell, _| candidates::more_defaults(cell, pinned),
        &|cell, _| candidates::earlier_faults(cell),
        &candidates::shorter,
        &|cell, _| candidates::fewer_clients(cell, pinned),
    ];
    let mut best = cell;
    let mut violation_ns = violation_ns;
    let mut rejected: Vec<Vec<String>> = Vec::new();
    for reduction in reductions {
        while let Some(candidate) = reduction(&best, violation_ns)
            .into_iter()
            .find(|one| !rejected.iter().any(|parts| includes(&one.removes, parts)))
        {
            match try_plan(&candidate.what, &candidate.cell).await {
                Reproduction::Reproduced(after) => (best, violation_ns) = (candidate.cell, after),
                Reproduction::NotReproduced => rejected.push(candidate.removes),
                Reproduction::Stopped => return best,
            }
        }
    }
    best
}

/// Whether `all` has each item of `part` at least as often.
fn includes(all: &[String], part: &[String]) -> bool {
    let count = |items: &[String], item| items.iter().filter(|other| *other == item).count();
    part.iter()
        .all(|item| count(all, item) >= count(part, item))
}

/// Describes the size of a plan: `2 faults, 9s, 3 servers, 3 clients`.
pub fn describe_size(cell: &Cell) -> String {
    let placement = cell.placement();
    format!(
        "{}, {}, {}, {}",
        report::plural(cell.nemesis.faults.len() as u64, "fault"),
        format_ns(cell.times.time_limit),
        report::plural(cell.cluster.nodes as u64, "server"),
        report::plural(placement.threads() as u64, "client")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definitions::suite::settings;

    use params::SECOND;
    const PLAN: &str = r#"
        name = "s"
        [[cell]]
        id = "a"
        workload = "lock"
        workload-params = { clients = 5 }
        system = "conclave"
        time-limit = "40s"
        coverage = { required = ["kill", "freeze", "acquire"] }
        faults = [
            { at = "2s", fault = "kill", target = "leader", for = "1s" },
            { at = "6s", fault = "freeze", target = "holder", for = "1s" },
            { at = "14s", fault = "kill", target = "leader", for = "1s" },
            { at = "20s", fault = "freeze", target = "holder", for = "4s" },
            { at = "30s", fault = "kill", target = "leader", for = "1s" },
        ]
    "#;

    fn sample_plan() -> Cell {
        let mut suite = crate::definitions::suite::parse("s.toml", PLAN).unwrap();
        suite.cells.remove(0)
    }

    /// Simulates a plan whose violation needs a holder paused for 4 s, and two clients.
    fn fake_trial(cell: &Cell) -> Reproduction {
        let long = cell
            .nemesis
            .faults
            .iter()
            .find(|fault| fault.for_ns == Some(4 * SECOND));
        let clients = cell.workload_params.int("clients");
        match long.map(|fault| fault.at_ns + 3 * SECOND) {
            Some(after) if after < cell.times.time_limit && clients > 1 => {
                Reproduction::Reproduced(after)
            }
            _ => Reproduction::NotReproduced,
        }
    }

    #[tokio::test]
    async fn faults_clients_and_time_that_are_not_needed_are_removed() {
        let mut tried = 0;
        let found = minimize(
            sample_plan(),
            23 * SECOND,
            &[],
            async |_: &str, cell: &Cell| {
                tried += 1;
                fake_trial(cell)
            },
        );
        let found = found.await;
        assert_eq!(describe_size(&found), "1 fault, 5s, 1 server, 2 clients");
        assert_eq!(found.required_coverage(), ["freeze", "acquire"]);
        assert!(tried < 30, "{tried}");
        // The minimized plan round-trips like any other.
        let text = found.to_toml(1, &[]);
        let read = crate::definitions::suite::parse("plan.toml", &text).unwrap();
        assert_eq!(read.cells[0].digest(), found.digest());
    }

    #[tokio::test]
    async fn only_needless_settings_are_reset_and_never_those_of_the_promise() {
        let plan = r#"
            name = "s"
            [[cell]]
            id = "a"
            workload = "lock"
            workload-params = { holder = "fenced", keys = 2, backoff = "1s", get-ratio = 0.5 }
            system = "conclave"
            system-params = { dup-ids = true, snapshot-every = 9, election-timeout = "1s" }
            nodes = 5
            faults = [
                { at = "2s", fault = "freeze", target = "leader", for = "1s", name = "pause" },
                { on = { end = "pause" }, fault = "kill", target = "trigger", for = "1s" },
            ]
        "#;
        let cell = crate::definitions::suite::parse("s.toml", plan)
            .unwrap()
            .cells
            .remove(0);
        let pinned = ["system-params.election-timeout".to_owned()];
        let found = minimize(cell, 5 * SECOND, &pinned, async |_: &str, cell: &Cell| {
            let kills = cell
                .nemesis
                .faults
                .iter()
                .any(|one| one.fault.name() == "kill");
            if kills && cell.cluster.nodes >= 3 && cell.workload_params.int("keys") == 2 {
                Reproduction::Reproduced(5 * SECOND)
            } else {
                Reproduction::NotReproduced
            }
        });
        let found = found.await;
        let changed = settings::changed_settings(&found, &[]);
        let keys = Vec::from_iter(changed.iter().map(settings::ChangedSetting::key));
        assert_eq!(keys, ["workload-params.keys", &pinned[0]]);
        assert_eq!(found.workload_params.text("holder"), "fenced");
        assert!(found.system_params.bool("dup-ids"));
        assert_eq!((found.cluster.nodes, found.nemesis.faults.len()), (3, 1));
        assert_eq!(found.nemesis.faults[0].target(), "leader");
    }

    #[tokio::test]
    async fn running_out_of_time_returns_the_smallest_plan_so_far() {
        let mut left = 2;
        let found = minimize(
            sample_plan(),
            23 * SECOND,
            &[],
            async |_: &str, cell: &Cell| {
                left -= 1;
                match left {
                    0 => Reproduction::Stopped,
                    _ => fake_trial(cell),
                }
            },
        );
        assert_eq!(
            describe_size(&found.await),
            "4 faults, 24s, 3 servers, 5 clients"
        );
    }
}

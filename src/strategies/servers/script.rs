//! Writes the `faults` and `phases` that take one cluster through an activity once for each point.

use params::{MS, exact_ns};
use toml::{Table, Value, toml};

use super::points::Point;
use super::record::{Activity, Kind, ROUNDS};
use crate::definitions::events::server_names;
use crate::definitions::suite::{Cell, CellSpec, FaultEntry, WARM_UP_NS};

/// While a call is held, the server's other threads and its peers get ahead of it.
const HOLD: &str = "100ms";
/// The writes that show a cluster to work, and those after which a low setting has caused a snapshot.
const FEW_WRITES: i64 = 5;
const MANY_WRITES: i64 = 50;
/// The longest wait for a restarted server to join the others.
const REJOIN_NS: u64 = 5000 * MS;
/// A call may come this much later than the longest round of the recording lasted, for each server.
const SLACK_MS: u64 = 1200;

pub struct Script<'a> {
    activity: &'a Activity,
    plain: &'a Cell,
    is_recording: bool,
    /// The faults that bring the activity about.
    faults: Vec<FaultEntry>,
    steps: Vec<Table>,
}

fn point_name(position: usize) -> String {
    format!("point-{}", position + 1)
}

impl Activity {
    /// The fault of a point. A recording has a trigger that never fires, and so reports all calls.
    pub fn fault_of(&self, point: Option<&Point>) -> FaultEntry {
        let mut entry = FaultEntry::new("kill", "trigger");
        let mut on = toml! { file = "*" call = "write" nth = 1_000_000_000 };
        match point {
            Some(Point::Repeated { point, .. }) => return self.fault_of(Some(point)),
            Some(Point::PowerLoss) => return FaultEntry::new("power-loss", "all").lasting("1ms"),
            Some(Point::Partition(shape)) => return FaultEntry::new("cut", &shape.target()),
            Some(Point::Crash(crash)) => {
                on = toml! { file = (crash.file.as_str()) call = (crash.call.to_string()) nth = (crash.nth as i64) hold = HOLD };
                if crash.is_after {
                    on.insert("after".to_owned(), true.into());
                }
                if crash.cuts_power {
                    entry.fault = "power-loss".to_owned();
                }
            }
            None => {}
        }
        if self.is_catch_up() {
            on.insert("target".to_owned(), format!("n{}", self.servers).into());
        } else {
            entry = entry.lasting("1ms");
        }
        if matches!(self.kind, Kind::Writes | Kind::Function { .. }) {
            // A replica that stayed up would hide a loss.
            entry.target = Some("all".to_owned());
        }
        entry.on = Some(on.into());
        entry.optional = true;
        entry
    }

    pub fn is_catch_up(&self) -> bool {
        matches!(self.kind, Kind::CatchUpByLog | Kind::CatchUpBySnapshot)
    }
}

impl Script<'_> {
    /// Sets the faults and phases of `spec`, which resolves to `plain` without them. The faults of the points come first, in their order.
    pub fn write(spec: &mut CellSpec, activity: &Activity, plain: &Cell, points: &[usize]) {
        let mut script = Script {
            activity,
            plain,
            is_recording: points.is_empty(),
            faults: Vec::new(),
            steps: Vec::new(),
        };
        let rounds = if script.is_recording {
            ROUNDS
        } else {
            points.len()
        };
        // No fault starts any sooner, so the first trigger would miss its activity.
        script.step("wait", exact_ns(WARM_UP_NS));
        for position in 0..rounds {
            let name = point_name(position);
            let mut fault =
                activity.fault_of(points.get(position).map(|&it| &activity.points()[it]));
            fault.name = Some(name.clone());
            spec.faults.push(fault);
            script.wait_for_service();
            if position > 0 {
                script.wait_for_minority();
            }
            script.add_round(&name, position);
        }
        script.wait_for_service();
        if activity.is_catch_up() {
            script.step("heal", "source-down");
        }
        spec.faults.extend(script.faults);
        spec.phases = script.steps;
    }

    fn step(&mut self, key: &str, value: impl Into<Value>) {
        self.steps
            .push(Table::from_iter([(key.to_owned(), value.into())]));
    }

    /// Waits for long enough that the checkers, and not the step's limit, judge a cluster that is stuck.
    fn wait_for(&mut self, condition: Table) {
        let within_ns = (3 * self.plain.times.settle).max(self.plain.times.start_within);
        self.wait_within(condition, within_ns);
    }

    fn wait_within(&mut self, condition: Table, ns: u64) {
        self.steps
            .push(toml! { wait = (Value::from(condition)) within = (exact_ns(ns)) });
    }

    fn wait_for_writes(&mut self, count: i64) {
        self.wait_for(toml! { writes = count });
    }

    /// Waits until the servers work. Renewals would pass with a wrong token counter, so a lock must also be granted,
    /// if the workload keeps releasing them.
    fn wait_for_service(&mut self) {
        self.wait_for_writes(FEW_WRITES);
        let params = self.plain.workload.params();
        if params.iter().any(|param| param.name == "writes-per-hold") {
            self.wait_for(toml! { op = "acquire" });
        }
    }

    /// Pauses or resumes the workload, unless it has holders: one that stops renewing would look like a fault.
    fn run_workloads(&mut self, names: &[&str]) {
        if !self.plain.has_resource() {
            self.step("workload", names.to_vec());
        }
    }

    /// Writes show only that a majority has recovered from the previous point.
    fn wait_for_minority(&mut self) {
        let fault_ns = self.plain.default_fault_duration_ns();
        if self.activity.kind == Kind::Partitions {
            // After a partition, TCP may stay silent for as long again.
            self.step("wait", exact_ns(2 * fault_ns));
        } else if self.activity.servers > 1 && !self.activity.is_catch_up() {
            self.step("wait", exact_ns(fault_ns.min(REJOIN_NS)));
        }
    }

    fn start(&mut self, name: &str, mut fault: FaultEntry) {
        fault.name = Some(name.to_owned());
        if !self.faults.contains(&fault) {
            self.faults.push(fault);
        }
        self.step("start", name);
    }

    /// Waits for the crash of a point. A recording takes the steps of `record` instead.
    fn await_crash(&mut self, point: &str, record: impl FnOnce(&mut Self)) {
        let longest_ms = self.activity.recording().map_or(0, |it| it.longest_ms);
        let mut within_ms = longest_ms + SLACK_MS * self.activity.servers as u64;
        if self.is_recording {
            record(self);
            within_ms = 1;
        }
        self.wait_within(toml! { start = point }, within_ms * MS);
        if !self.activity.is_catch_up() {
            self.wait_for(toml! { end = point });
        }
    }

    fn add_round(&mut self, point: &str, position: usize) {
        match &self.activity.kind {
            Kind::PowerLoss | Kind::Partitions => {
                self.step("start", point);
                return self.wait_for(toml! { end = point });
            }
            Kind::Election => {
                self.start("leader-down", FaultEntry::new("kill", "leader"));
                self.step("start", point);
                self.await_crash(point, |script| script.wait_for_writes(FEW_WRITES));
                return self.step("heal", "leader-down");
            }
            Kind::CatchUpByLog | Kind::CatchUpBySnapshot => {
                return self.add_catch_up(point, position);
            }
            Kind::Writes => {
                self.step("start", point);
                self.await_crash(point, |script| script.wait_for_writes(2 * MANY_WRITES));
            }
            Kind::Command(fault) => {
                let name = format!("{fault}-{}", position + 1);
                self.run_workloads(&[]);
                self.step("wait", HOLD);
                self.step("start", point);
                let command = FaultEntry {
                    fault: fault.clone(),
                    // The crash may make the command fail.
                    optional: !self.is_recording,
                    ..FaultEntry::default()
                };
                self.start(&name, command.lasting("1ms"));
                self.await_crash(point, |script| script.step("wait", "500ms"));
                self.wait_for(toml! { end = name });
                self.run_workloads(&[self.plain.workload.name()]);
            }
            Kind::Function { function, .. } => {
                self.wait_for(toml! { op = (function.as_str()) type = "invoke" });
                self.run_workloads(&[]);
                self.step("start", point);
                self.await_crash(point, |script| script.step("wait", "500ms"));
                self.run_workloads(&[self.plain.workload.name()]);
            }
        }
        if self.is_recording && position == 0 {
            self.start("restart", FaultEntry::new("kill", "all").lasting("1ms"));
            self.wait_for(toml! { end = "restart" });
        }
    }

    /// The last server misses writes, and learns them from servers that have a majority only with it. It crashes,
    /// and so do they. It must then go on with the remaining servers, which have missed the catch-up.
    fn add_catch_up(&mut self, point: &str, position: usize) {
        let mut others = server_names(self.activity.servers);
        let learner = others.split_off(others.len() - 1);
        let sources = others.split_off(others.len() / 2);
        let kill = |nodes: &[String]| FaultEntry::new("kill", &nodes.join(","));
        let is_by_snapshot = self.activity.kind == Kind::CatchUpBySnapshot;
        if position == 0 {
            self.start("source-down", kill(&sources));
        }
        self.start("learner-down", kill(&learner));
        self.step("heal", "source-down");
        self.wait_for_writes(if is_by_snapshot {
            MANY_WRITES
        } else {
            2 * FEW_WRITES
        });
        self.start("others-down", kill(&others));
        if is_by_snapshot {
            // A server may keep old log entries in memory for followers that lag.
            self.start("source-down", kill(&sources));
            self.step("heal", "source-down");
        }
        self.step("start", point);
        self.step("heal", "learner-down");
        self.await_crash(point, |script| script.wait_for_writes(FEW_WRITES));
        self.start("source-down", kill(&sources));
        self.step("heal", vec![point, "others-down"]);
    }
}

//! Draws the faults of a cell, and a time limit that leaves room for them and for recovery.

use nemeses::{
    Contact, Effect, Fault, Plan, PlannedFault, Requirement, Roster, TargetKind, Timing,
};
use params::ParamKind;
use random::Dice;
use serde_json::{Value, json};

use super::values::{self, Draw, format_duration};
use crate::case::{Case, array_or_empty, parse_duration_ms, str_or_empty, table_entries};
use crate::testbed::CONCLAVE;

/// Node targets to draw from, in addition to each fault's own random targets.
const NODE_TARGETS: &[&str] = &[
    "leader", "follower", "one", "minority", "majority", "all", "clients", "n1", "n1,n3",
];
const LINK_TARGETS: &[&str] = &[
    "n1>n2",
    "n1-n3",
    "leader-follower",
    "clients>leader",
    "holder-vault",
    "flapping n1-n3",
];

/// With an explicit time limit, faults are added only while the run stays within this duration.
const SHORT_RUN_MS: u64 = 14_000;
/// The maximum planned duration without a time limit; it exceeds the smallest default limit, 20 s.
const LONG_RUN_MS: u64 = 26_000;
const NS_PER_MS: u64 = 1_000_000;

/// Plans faults for the cluster of one case.
struct FaultPlanner {
    roster: Roster,
    timing: Timing,
    max_harmed: Option<usize>,
    faults: Vec<&'static Fault>,
    /// The percentage of faults that pause the lock holder, which provokes stale writes.
    pause_holder_percent: u64,
    /// Whether text parameters may name conclave's processes, ports and settings.
    is_conclave: bool,
    /// Whether the plan is a single fault with one of its usual targets.
    is_single: bool,
    /// Whether the suite should pass, and so counts toward the inconclusive rate.
    is_correct_system: bool,
}

/// The generated faults, with the properties that other settings depend on.
#[derive(Default)]
struct Schedule {
    written: Vec<Value>,
    /// The end of the last fault; for a permanent fault, the time by which it has had an effect.
    end_ms: u64,
    /// Whether a fault forces a lock handover.
    deposes_holder: bool,
}

/// Adds `faults` or `random-faults` to the cell, and usually `time-limit`. If `only` is set, no
/// other fault is used.
pub fn add_faults(dice: &mut Dice, case: &mut Case, only: Option<&'static Fault>) {
    let mut planner = FaultPlanner::from_case(case);
    // Raft survives the loss of one follower's data while the other servers are up to date.
    let damaging: Vec<_> = super::injectable_faults()
        .filter(|fault| fault.damages_data())
        .collect();
    let may_damage = planner.is_conclave && planner.roster.servers.len() >= 3;
    let damage = dice.pick(&damaging).copied();
    if let Some(fault) = only.or(damage.filter(|_| may_damage && dice.chance_percent(8))) {
        (planner.faults, planner.is_single) = (vec![fault], true);
        if fault.requirements().contains(&Requirement::Spare) && dice.chance_percent(30) {
            case.cell["spares"] = 2.into();
        }
    }
    let default_limit = dice.chance_percent(12);
    let mut schedule = Schedule::default();
    let limit_ms =
        if !planner.is_single && planner.roster.servers.len() >= 3 && dice.chance_percent(18) {
            case.cell["random-faults"] = draw_random_faults(dice, &planner);
            // The first random fault lasts up to three times the system's longest timeout.
            let drawn = array_or_empty(&case.cell["random-faults"]["faults"])
                .iter()
                .filter_map(|name| nemeses::find(str_or_empty(name)));
            let slow_ms = drawn.filter(|fault| fault.is_gradual()).count() as u64 * SHORT_RUN_MS;
            let needed_ms =
                slow_ms + 2000 + 3 * planner.longest_timeout_ms() + planner.recovery_ms();
            Some(needed_ms.max(dice.between(9, 12) * 1000)).filter(|&ms| ms <= SHORT_RUN_MS)
        } else if !planner.is_single && dice.chance_percent(6) {
            Some(dice.between(6, 8) * 1000)
        } else {
            let available_ms = if default_limit {
                LONG_RUN_MS
            } else {
                SHORT_RUN_MS
            };
            schedule = planner.draw_schedule(dice, available_ms);
            case.cell["faults"] = schedule.written.clone().into();
            if let Some(first) = case.cell["faults"][0].as_object_mut() {
                // The first fault begins at 2 s by default.
                first.retain(|key, value| key != "at" || value != "2s");
            }
            let last_ms = schedule
                .written
                .last()
                .and_then(|fault| parse_duration_ms(&fault["at"]));
            // A run whose limit cuts a fault short must not pass. That is inconclusive by design, so it
            // is not generated for correct systems, whose inconclusive rate is measured.
            match last_ms.filter(|_| !case.is_correct_system() && dice.chance_percent(8)) {
                Some(at_ms) => Some((at_ms + schedule.end_ms).div_ceil(2)),
                None => Some((schedule.end_ms + planner.recovery_ms()).max(6000)),
            }
        };
    let Some(limit_ms) = limit_ms.filter(|_| !default_limit) else {
        return;
    };
    case.cell["time-limit"] = format_duration(limit_ms);
    let sets_holds = !case.cell["workload-params"]["writes-per-hold"].is_null();
    if sets_holds && !schedule.deposes_holder {
        // A suite that sets both the time limit and the hold length must leave time for a handover.
        let ms = |name| parse_duration_ms(&case.workload_param(name));
        let write_ms = ms("write-every").unwrap_or(50) + ms("check-to-write-pause").unwrap_or(0);
        let writes = dice.between(500, 1200).div_ceil(write_ms);
        case.cell["workload-params"]["writes-per-hold"] = writes.into();
    }
}

fn draw_random_faults(dice: &mut Dice, planner: &FaultPlanner) -> Value {
    let faults = dice.shuffled(&planner.faults);
    let count = dice.between(1, 4) as usize;
    let names: Vec<&str> = faults
        .iter()
        .take(count)
        .map(|fault| fault.name())
        .collect();
    let mut table = json!({ "faults": names });
    if dice.chance_percent(25) {
        table["version"] = 3.into();
    } else if dice.chance_percent(25) {
        table["rate"] = dice.one_of(&[10, 20]).into();
    }
    table
}

impl FaultPlanner {
    fn from_case(case: &Case) -> FaultPlanner {
        let (workload, params) = case.workload();
        let names = |prefix, count| (1..=count).map(|n| format!("{prefix}{n}")).collect();
        let (testbed, has_leases) = (case.testbed(), case.has_protected_resource());
        let system = testbed.system();
        let system_params = system.params(table_entries(&case.cell["system-params"]));
        let timing = system.timing(&system_params.expect("generated parameters are valid"));
        let mut faults: Vec<_> = super::injectable_faults().collect();
        faults.retain(|&fault| {
            CONCLAVE.tolerates_fault(fault, has_leases)
                && testbed.tolerates_fault(fault, has_leases)
        });
        // A correct system assumes that synced data survives.
        faults.retain(|fault| !fault.damages_data() || !case.seeded_bugs().is_empty());
        FaultPlanner {
            roster: Roster {
                servers: names("n", case.cell["nodes"].as_u64().unwrap_or(3)),
                clients: names("c", workload.placement(&params).client_nodes as u64),
                others: Vec::from_iter(case.has_protected_resource().then(|| "vault".to_owned())),
            },
            timing: Timing {
                ttl_ns: workload
                    .header_params(&params)
                    .get("ttl_ms")
                    .and_then(Value::as_u64)
                    .map(|ms| ms * NS_PER_MS),
                election_timeout_ns: timing.election_timeout,
                ..Timing::default()
            },
            max_harmed: case.cell["max-harmed"].as_u64().map(|max| max as usize),
            faults,
            pause_holder_percent: if case.is_correct_system() { 25 } else { 55 },
            is_conclave: !testbed.is_third_party(),
            is_single: false,
            is_correct_system: case.is_correct_system(),
        }
    }

    fn has_lock_holders(&self) -> bool {
        self.timing.ttl_ns.is_some()
    }

    fn longest_timeout_ms(&self) -> u64 {
        self.timing.longest_ns() / NS_PER_MS
    }

    /// The time allowed after a fault for an election and a lease expiry.
    fn recovery_ms(&self) -> u64 {
        self.longest_timeout_ms() + 2000
    }

    fn draw_schedule(&self, dice: &mut Dice, available_ms: u64) -> Schedule {
        let mut schedule = Schedule::default();
        let mut previous: Option<(u64, Effect)> = None;
        let mut previous_end_ms = 0;
        for _ in 0..dice.one_of(&[1, 1, 2, 2, 3]) {
            let (mut written, planned) =
                dice.draw_until_valid(|dice| self.draw_fault(dice, available_ms));
            let for_ms = planned.for_ns.map(|ns| ns / NS_PER_MS);
            let at_ms = match previous {
                // etcd refuses membership changes during its first five seconds.
                None if planned
                    .fault
                    .requirements()
                    .contains(&Requirement::Membership) =>
                {
                    5000
                }
                None if for_ms.is_none() => dice.between(6, 8) * 500,
                None => dice.between(2, 5) * 500,
                Some((at_ms, effect))
                    if schedule.written.len() == 1
                        && self.can_overlap_active_fault(effect, &planned)
                        && dice.chance_percent(70) =>
                {
                    at_ms.midpoint(schedule.end_ms)
                }
                Some(_) => schedule.end_ms + self.longest_timeout_ms() + dice.between(0, 2) * 500,
            };
            let end_ms = at_ms + planned.overhead_ns() / NS_PER_MS + for_ms.unwrap_or(1000);
            if previous.is_some() && end_ms + self.recovery_ms() > available_ms {
                continue;
            }
            written["at"] = format_duration(at_ms);
            if written["fault"] == "rolling-restart" && self.is_conclave && dice.chance_percent(50)
            {
                written["system-params"] = json!({"snapshot-every": 50});
            }
            if let Some(last) = schedule
                .written
                .last_mut()
                .filter(|_| at_ms > schedule.end_ms)
                // A timed fault could overtake a triggered one, which would then miss its event.
                && (dice.chance_percent(30) || last.get("on").is_some())
            {
                last["name"] = format!("until {}", schedule.end_ms).into();
                written["on"] = json!({"end": last["name"]});
                written["delay"] = format_duration(at_ms - previous_end_ms);
                // `at` keeps the fault's position in plan.toml.
                written["at"] = last["at"].clone();
            }
            schedule.deposes_holder |= written["target"] == "holder"
                && planned.effect().stops()
                && for_ms.is_none_or(|ms| ms >= self.longest_timeout_ms() + 1000);
            schedule.written.push(written);
            schedule.end_ms = schedule.end_ms.max(end_ms);
            previous_end_ms = end_ms;
            previous = Some((at_ms, planned.effect()));
            if for_ms.is_none() || self.is_single {
                break;
            }
        }
        schedule
    }

    /// Whether `next` can be injected while a fault with the effect `active` is in place, without
    /// having to wait.
    fn can_overlap_active_fault(&self, active: Effect, next: &PlannedFault) -> bool {
        self.max_harmed.is_none()
            && !next.fault.is_gradual()
            && !matches!(active, Effect::Degraded { .. })
            && next.for_ns.is_some()
            && active.hits_programs() != next.effect().hits_programs()
            && !next.needs_leader(&self.roster)
            && !next.needs_holder(&self.roster)
    }

    /// Draws a fault and its target; `None` means the default target.
    fn draw_fault_and_target(&self, dice: &mut Dice) -> (&'static Fault, Option<&'static str>) {
        if self.is_single {
            let fault = self.faults[0];
            let target = dice.one_of(fault.random_targets());
            return (
                fault,
                Some(if fault.damages_data() {
                    "follower"
                } else {
                    target
                }),
            );
        }
        if self.has_lock_holders() && dice.chance_percent(self.pause_holder_percent) {
            return (nemeses::find("freeze").expect("built in"), Some("holder"));
        }
        // Partitions have by far the most targets.
        let fault = if dice.chance_percent(15) {
            nemeses::find("cut").expect("built in")
        } else {
            dice.one_of(&self.faults)
        };
        let targets = match dice.below(10) {
            0 if fault.target_kind() == TargetKind::FlappingLinks => {
                return (fault, Some("flapping"));
            }
            0..2 => return (fault, None),
            2..5 if self.has_lock_holders() => &["holder", "vault"],
            2..7 => fault.random_targets(),
            7..9 if fault.target_kind() != TargetKind::Nodes => LINK_TARGETS,
            _ => NODE_TARGETS,
        };
        (fault, dice.pick(targets).copied())
    }

    /// Draws one fault, and returns its suite entry and its resolved form; `None` if it is invalid
    /// for this cluster.
    fn draw_fault(&self, dice: &mut Dice, available_ms: u64) -> Option<(Value, PlannedFault)> {
        let (fault, target) = self.draw_fault_and_target(dice);
        let mut written = json!({"at": "0s", "fault": fault.name()});
        if let Some(target) = target {
            written["target"] = target.into();
            if dice.chance_percent(3) {
                written["hit"] = "n1".into();
            }
        }
        let mut declared = nemeses::declared(fault);
        declared.retain(|param| self.is_conclave || !matches!(param.kind, ParamKind::Text(_)));
        let mut params = values::draw_params(dice, &declared, 15);
        if declared.iter().any(|param| param.name == "restart") && dice.chance_percent(20) {
            params["restart"] = false.into();
        }
        for (name, value) in table_entries(&params) {
            written["params"][&name] = match (name.as_str(), str_or_empty(&written["target"])) {
                ("down" | "up", target) if !target.starts_with("flapping") => continue,
                ("process", "holder" | "clients") => "client".into(),
                ("process", "vault") => "vault".into(),
                // Targeting one program of a client would hit only part of the holder.
                ("command", "holder" | "clients") => continue,
                _ => value,
            };
        }
        match dice.below(20) {
            _ if params["restart"] == false => {}
            _ if self.is_single => written["for"] = format_duration(dice.between(2, 4) * 500),
            0..7 => {}
            7..9 => written["for"] = "end".into(),
            9..11 => written["for"] = format_duration(dice.one_of(&[1, 200, 500])),
            11..14 if available_ms > SHORT_RUN_MS => {
                written["for"] = format_duration(dice.between(12, 21) * 1000)
            }
            11..17 if target == Some("holder") => {
                written["for"] =
                    format_duration(self.longest_timeout_ms() + dice.between(2, 6) * 500);
            }
            _ => written["for"] = format_duration(dice.between(2, 10) * 500),
        }
        let planned = self.resolve_fault(&written)?;
        Some((written, planned))
    }

    fn resolve_fault(&self, written: &Value) -> Option<PlannedFault> {
        let raw = table_entries(written)
            .filter(|(key, _)| key != "hit")
            .collect();
        let raw = serde_json::from_value(raw).expect("only keys of a fault are generated");
        let planned = PlannedFault::resolve(raw, &self.roster, &self.timing).ok()?;
        Plan::new(
            self.roster.clone(),
            0,
            vec![planned.clone()],
            self.max_harmed,
        )
        .ok()?;
        let needs_server = planned
            .fault
            .requirements()
            .iter()
            .any(|need| matches!(need, Requirement::Servers | Requirement::DataDir));
        let invalid = (planned.needs_holder(&self.roster) && !self.has_lock_holders())
            || (needs_server
                && (planned.is_aimed_at_clients(&self.roster) || written["target"] == "vault"));
        let ends_the_workload = written["target"] == "clients" && planned.for_ns.is_none();
        // conclave's servers send one-way messages, and a lone server sends none.
        let awaits_no_reply = planned.fault.name() == "lose-reply"
            && !planned.is_aimed_at_clients(&self.roster)
            && (self.is_conclave || self.roster.servers.len() == 1);
        let cannot_pass =
            self.is_correct_system && self.is_inconclusive_by_design(written, &planned);
        (!invalid && !ends_the_workload && !awaits_no_reply && !cannot_pass).then_some(planned)
    }

    /// Whether the fault has nothing to affect, or removes the protected resource for good.
    fn is_inconclusive_by_design(&self, written: &Value, planned: &PlannedFault) -> bool {
        let target = str_or_empty(&written["target"]);
        let has_no_peer_link = self.roster.servers.len() == 1
            || ["clients", "holder", "vault"]
                .iter()
                .any(|word| target.contains(word));
        let needs_contact = !matches!(planned.fault.contact(&planned.params), Contact::Direct(_));
        (has_no_peer_link && written["params"]["port"] == values::PEER_PORT)
            || (needs_contact && planned.for_ns == Some(NS_PER_MS))
            || (target == "vault"
                && (written["fault"] == "lose-reply" || written["params"]["restart"] == false))
    }
}

//! Recognizes the violations that are no bugs: a limit of every lease, and behaviour that the
//! system's definition lists as documented. Their runs keep their verdicts.

use checkers::Violation;
use checkers::leaders::Leaders;
use history::{EventRef, FaultEvent, History, Kind, Lease, Programs, RecordedFault};
use params::SpecError;
use systems::System;

use super::effects::{Effect, effects_until, strobes};
use crate::definitions::suite::Cell;

/// What `faults` of `[[documented]]` may name besides faults.
pub const LEADER_CHANGE: &str = "leader-change";
const SERVER_RESTART: &str = "server-restart";
const SERVER_CLOCK_JUMP: &str = "server-clock-jump";

/// The fingerprints of a holder that works after its lease. The second is that of an `act`.
const LATE_WORK: [&str; 2] = ["stale-writes:stale-write-accepted", "mutual-exclusion"];
/// The fingerprints of a lease that ended before its holder could expect that.
const EARLY_END: [&str; 6] = [
    "lease-early:lease",
    "lease-early:healthy-holder",
    "loss-notice:late-signal",
    "mutual-exclusion:two-holders",
    "mutual-exclusion:two-holders-of-the-lock",
    "mutual-exclusion:unnoticed-loss",
];
/// The end of a fault is recorded once it has been verified, up to about this much later.
const VERIFICATION_NS: u64 = 500_000_000;

const PAUSED_HOLDER: &str = "a limit of every lease: a holder that is paused past its lease works on when it \
                             resumes, and only fencing can refuse that";
const CLOCK_JUMP: &str =
    "a limit of every lease: it ends early if the clock that measures it jumps";

/// Refuses an entry of `[[documented]]` with a fault that no run can record.
pub fn check_documented(system: &System) -> Result<(), SpecError> {
    let mut known = Vec::from_iter(system.faults().map(|(name, _)| name));
    known.extend(nemeses::FAULTS.iter().map(|fault| fault.name()));
    known.extend([LEADER_CHANGE, SERVER_RESTART, SERVER_CLOCK_JUMP]);
    system.check_documented_faults(&known)
}

/// A violation with its run.
pub struct Circumstances<'r> {
    history: &'r History,
    plan: &'r str,
    fingerprint: &'r str,
    /// The events of the counterexample, without those of faults.
    events: Vec<EventRef<'r>>,
    from_ns: u64,
    until_ns: u64,
    /// The verified faults that had begun by then.
    faults: Vec<RecordedFault<'r>>,
}

impl<'r> Circumstances<'r> {
    pub fn of(
        history: &'r History,
        plan: &'r str,
        fingerprint: &'r str,
        shown: &Violation,
    ) -> Circumstances<'r> {
        let rows = shown.rows.iter().filter(|row| row.event < history.len());
        let events = Vec::from_iter(
            rows.map(|row| history.event(row.event))
                .filter(|it| !it.is_nemesis()),
        );
        let times = || events.iter().map(|it| it.time());
        let from_ns = times().min().unwrap_or(0);
        let until_ns = times().max().unwrap_or(history.end());
        let mut faults = history.faults();
        faults.retain(|it| it.is_verified() && it.begin_time() <= until_ns);
        Circumstances {
            history,
            plan,
            fingerprint,
            events,
            from_ns,
            until_ns,
            faults,
        }
    }

    /// Why the violation is set aside, if it is. A library cannot choose the clock of its server,
    /// whereas a server that measures leases by its wall clock may have a bug.
    pub fn label(&self, cell: &Cell, is_library: bool) -> Option<String> {
        if LATE_WORK.contains(&self.fingerprint) && self.is_work_after_pause() {
            return Some(PAUSED_HOLDER.to_owned());
        } else if is_library
            && EARLY_END.contains(&self.fingerprint)
            && self.has_server_clock_jump()
        {
            return Some(CLOCK_JUMP.to_owned());
        }
        let about = cell.system.documented_behaviour(
            self.fingerprint,
            &self.causes(),
            &cell.system_params,
        )?;
        Some(format!("documented behaviour: {about}"))
    }

    /// The names of the faults, and of what they brought about.
    pub fn causes(&self) -> Vec<&'r str> {
        let mut names = Vec::from_iter(self.faults.iter().map(|it| it.begin.f()));
        let has_changed = |group: &Leaders<'_>| group.changes().any(|it| it.from <= self.until_ns);
        let has_restart = effects_until(self.history, self.until_ns).contains(&Effect::Restart);
        if Leaders::per_group(self.history).iter().any(has_changed) {
            names.push(LEADER_CHANGE);
        }
        if has_restart {
            names.push(SERVER_RESTART);
        }
        if self.has_server_clock_jump() {
            names.push(SERVER_CLOCK_JUMP);
        }
        names
    }

    /// Whether the offending request is that of an unfenced holder which had just been paused for a
    /// whole lease.
    fn is_work_after_pause(&self) -> bool {
        let header = &self.history.header;
        let request = self.events.iter().rfind(|it| it.kind() == Kind::Invoke);
        let node = request.and_then(|it| checkers::node_of_process(self.history, it.process()));
        let (Some(request), Some((node, _)), Some(ttl_ns)) =
            (request, node, Lease::default_ns(header))
        else {
            return false;
        };
        header.param_str("holder").is_some_and(|it| it != "fenced")
            && self.faults.iter().any(|pause| {
                FaultEvent::begin(pause).programs() == Some(Programs::Frozen)
                    && pause.targets().contains(&node)
                    && pause.begin.time() >= self.from_ns
                    && pause.end_time().saturating_sub(pause.begin_time()) >= ttl_ns
                    && request.time() <= pause.end_time().saturating_add(ttl_ns)
            })
    }

    /// Whether a server's clock jumped forward during the counterexample, and no fault on a client
    /// offers another cause. A clock that is merely ahead ends no lease early.
    fn has_server_clock_jump(&self) -> bool {
        let servers = checkers::servers(self.history);
        let is_on_servers = |fault: &RecordedFault<'_>| {
            let mut nodes = fault
                .targets()
                .into_iter()
                .flat_map(|it| it.split(['-', '>']));
            nodes.all(|node| servers.contains(&node))
        };
        let jumps = |fault: &RecordedFault<'_>| {
            match fault.begin.value().to_json()["effects"][0]["ahead_ns"].as_i64() {
                None | Some(0) => false,
                _ if strobes(self.plan, fault) => true,
                Some(1..) => fault.begin.time() >= self.from_ns,
                _ => fault.end_time() <= self.until_ns.saturating_add(VERIFICATION_NS),
            }
        };
        let active = || {
            self.faults
                .iter()
                .filter(|it| it.end_time() >= self.from_ns)
        };
        active().all(is_on_servers) && active().any(jumps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The label of a violation that consists of all events of a script.
    fn label(system: &str, fingerprint: &str, holder: &str, script: &str) -> Option<String> {
        let mut history = testing::script::history("lock", script);
        history.header.nodes = vec!["n1".to_owned()];
        let params = serde_json::json!({ "holder": holder, "ttl_ms": 1000, "clients": { "A": "c1", "B": "c2" } });
        history.header.params = serde_json::from_value(params).unwrap();
        let shown = Violation {
            summary: String::new(),
            rows: Vec::from_iter((0..history.len()).map(|event| checkers::Row {
                event,
                note: String::new(),
                is_context: false,
                transaction: None,
            })),
            ..Violation::default()
        };
        let suite = crate::definitions::suite::parse(
            "s.toml",
            &format!("name = 's'\n[[cell]]\nid = 'a'\nsystem = '{system}'"),
        );
        Circumstances::of(&history, "", fingerprint, &shown)
            .label(&suite.unwrap().cells[0], system == "postgres-lease")
    }

    #[test]
    fn a_pause_explains_only_the_prompt_unfenced_work_of_the_paused_holder() {
        let script = r#"0-1 A acquire L null -> null
            100 nemesis freeze - {"id":1,"phase":"begin","target":"c1","verified":true,"programs":"frozen"}
            2100 nemesis freeze - {"id":1,"phase":"end","verified":true}
            2200-9000 A put L null -> null"#;
        assert_eq!(
            label("conclave", LATE_WORK[0], "naive", script).unwrap(),
            PAUSED_HOLDER
        );
        assert_eq!(label("conclave", LATE_WORK[0], "fenced", script), None);
        for fingerprint in EARLY_END
            .into_iter()
            .chain(["mutual-exclusion:former-owner-accepted"])
        {
            assert_eq!(label("postgres-lease", fingerprint, "naive", script), None);
        }
        for (from, to) in [("c1", "c2"), (" 100 ", " 1500 "), ("2200", "8000")] {
            assert_eq!(
                label("conclave", LATE_WORK[0], "naive", &script.replace(from, to)),
                None,
                "{to}"
            );
        }
    }

    #[test]
    fn only_a_forward_jump_of_a_server_during_the_lease_explains_its_end() {
        let script = r#"100-101 A acquire L null -> null
            200 nemesis clock - {"id":1,"phase":"begin","target":"n1","verified":true,"effects":[{"ahead_ns":9}]}
            300-301 B acquire L null -> null"#;
        let of = |system, script: &str| label(system, EARLY_END[0], "fenced", script);
        assert_eq!(of("postgres-lease", script).unwrap(), CLOCK_JUMP);
        assert!(
            of("redis", script)
                .unwrap()
                .starts_with("documented behaviour: Redis")
        );
        assert_eq!(of("conclave", script), None);
        for (from, to) in [("n1", "c1"), (":9", ":-9"), ("200", "50")] {
            assert_eq!(
                of("postgres-lease", &script.replace(from, to)),
                None,
                "{to}"
            );
        }
    }

    #[test]
    fn the_built_in_systems_document_only_faults_that_exist() {
        for system in systems::SYSTEMS.iter() {
            assert_eq!(
                check_documented(system).map_err(|it| it.to_string()),
                Ok(())
            );
        }
    }
}

//! Tests of triggers, of faults that depend on the system, and of version 3 of the plan generator.

use super::settings_tests::{expect_parse_error, parse_cell};
use super::*;

#[test]
fn invalid_fault_entries_are_rejected() {
    for (faults, message) in [
        ("{ fault = 'kill', on = 'election' }", "unknown event"),
        ("{ fault = 'kill', on = 'grant' }", "no grants"),
        ("{ fault = 'kill', on = { log = '(' } }", "unclosed group"),
        ("{ fault = 'kill', repeat = 2 }", "need `on`"),
        ("{ fault = 'kill', target = 'trigger' }", "needs `on`"),
        (
            "{ fault = 'kill', on = { end = 'a' } }",
            "no fault is named `a`",
        ),
        (
            "{ fault = 'kill', name = 'a', on = { end = 'a' } }",
            "cycle",
        ),
        (
            "{ fault = 'cut', name = 'a' }, { fault = 'kill', name = 'a' }",
            "has this name",
        ),
        (
            "{ fault = 'cut', name = 'a', for = 'end' }, { fault = 'kill', on = { end = 'a' } }",
            "give it a duration",
        ),
        (
            "{ fault = 'cut', name = 'a' }, { fault = 'kill', on = { end = 'a' }, repeat = 2 }",
            "more often",
        ),
        (
            "{ fault = 'kill', system-params = { heartbeat = '1ms' } }",
            "only `rolling-restart`",
        ),
        (
            "{ fault = 'upgrade', system-params = { heartbeat = '9s' } }",
            "at most half",
        ),
        (
            "{ fault = 'clock-drift', params = { process = 'conclve' } }",
            "the target `leader` has no process `conclve`",
        ),
        (
            "{ fault = 'kill', target = 'n1,c1', params = { process = 'conclave' } }",
            "c1 has no process `conclave`",
        ),
        (
            "{ fault = 'pause', target = 'clients', params = { process = 'conclave' } }",
            "has no process",
        ),
        (
            "{ fault = 'kill', on = { op = 'wrte' } }",
            "no function `wrte`",
        ),
        (
            "{ fault = 'kill', on = { op = 'write', type = 'okay' } }",
            "`okay`",
        ),
        (
            "{ fault = 'kill', on = { op = 'write', nth = 0 } }",
            "at least 1",
        ),
        (
            "{ fault = 'kill', on = { file = '*' } }",
            "missing field `call`",
        ),
        (
            "{ fault = 'kill', on = { file = '*', call = 'sync', n = 2 } }",
            "unknown field `n`",
        ),
        (
            "{ fault = 'kill', on = { file = '../x', call = 'sync' } }",
            "`file` must be relative",
        ),
        (
            "{ fault = 'kill', every = '1s', on = 'leader-change' }",
            "both `every` and `on`",
        ),
        (
            "{ fault = 'kill', every = '1s', for = 'end' }",
            "cannot repeat",
        ),
        (
            "{ fault = 'kill', until = { reads = 1 } }",
            "unknown condition",
        ),
        ("{ fault = 'kill', until = { writes = 0 } }", "at least 1"),
        (
            "{ fault = 'kill', until = { log = '(' } }",
            "unclosed group",
        ),
        (
            "{ fault = 'kill', until = { writes = 1 }, params = { restart = false } }",
            "until the run ends",
        ),
        ("{ fault = 'add-member' }", "membership hooks"),
        ("{ fault = 'wipe', target = 'clients' }", "cannot target"),
    ] {
        let error = expect_parse_error("register", &format!("faults = [{faults}]")).message;
        assert!(error.contains(message), "{faults}: {error}");
    }
}

#[test]
fn a_stored_plan_keeps_triggers_and_changed_parameters() {
    let faults = "faults = [{ fault = 'upgrade', name = 'a', system-params = { election-timeout = '2s' } }, \
        { fault = 'kill', on = { log = 'x' }, delay = '1s', repeat = 3 }, { fault = 'cut', on = { start = 'a' } }]";
    let plan = parse_cell("register", faults)
        .with_drawn_plan(1)
        .unwrap()
        .to_toml(1, &[]);
    let again = parse("plan.toml", &plan).unwrap().cells[0]
        .with_drawn_plan(1)
        .unwrap();
    assert_eq!(again.to_toml(1, &[]), plan);
    let triggers = again
        .nemesis
        .faults
        .iter()
        .filter_map(|one| one.trigger.as_ref());
    assert_eq!(triggers.count(), 4);
    assert_eq!(again.timing().election_timeout_ns, Some(4_000_000_000));
}

#[test]
fn a_stored_plan_keeps_counted_triggers_periods_and_conditions() {
    let faults = "faults = [{ fault = 'kill', on = { file = '*.wal', call = 'sync', nth = 3 }, repeat = 2 }, \
        { fault = 'cut', on = { op = 'write', type = 'info' }, optional = true, until = { writes = 50 } }, \
        { fault = 'pause', every = '2s', for = '1s', repeat = 4 }, { fault = 'reset', every = '500ms' }, \
        { fault = 'kill', until = { command = \"test -e 'a b'\" } }]";
    let cell = parse_cell("register", faults).with_drawn_plan(1).unwrap();
    let again = parse("plan.toml", &cell.to_toml(1, &[])).unwrap();
    let again = again.cells[0].with_drawn_plan(1).unwrap();
    let settings = |cell: &Cell| {
        let faults = cell.nemesis.faults.iter().cloned();
        Vec::from_iter(faults.map(|f| {
            (
                f.trigger.map(|t| t.on),
                f.every,
                f.until,
                f.optional,
                f.for_ns,
            )
        }))
    };
    assert_eq!(settings(&again), settings(&cell));
    assert_eq!(
        (cell.nemesis.faults.len(), again.digest()),
        (6, cell.digest())
    );
}

#[test]
fn only_what_must_happen_extends_a_derived_time_limit() {
    let limit_s = |fault: &str| {
        let faults = format!("faults = [{{ fault = 'kill', {fault} }}]");
        parse_cell("register", &faults).times.time_limit / 1_000_000_000
    };
    assert!(limit_s("on = 'leader-change', for = '1m'") > 60);
    assert!(limit_s("every = '10s', for = '1s', repeat = 7") > 60);
    assert_eq!(
        limit_s("on = 'leader-change', for = '1m', optional = true"),
        20
    );
    assert_eq!(limit_s("every = '10s', for = '1s'"), 20);
    assert_eq!(limit_s("until = { writes = 9 }, for = '1m'"), 20);
}

#[test]
fn random_plans_keep_their_rate_vary_parameters_and_damage_one_server() {
    let rest =
        "time-limit = '10m'\nrandom-faults = { faults = ['kill', 'slow', 'wipe'], rate = 20 }";
    for seed in 0..20 {
        let faults = parse_cell("register", rest)
            .with_drawn_plan(seed)
            .unwrap()
            .nemesis
            .faults;
        assert!((190..=205).contains(&faults.len()), "{}", faults.len());
        let of = |name| Vec::from_iter(faults.iter().filter(|one| one.fault.name() == name));
        let slow = of("slow");
        let wipes = of("wipe");
        assert!(slow.iter().any(|fault| fault.params != slow[0].params));
        assert!(wipes.iter().all(|wipe| wipe.target() == wipes[0].target()));
    }
}

#[test]
fn version_3_draws_the_same_plan_in_every_release() {
    let rest = "time-limit = '1h'\nrandom-faults = { faults = ['freeze', 'kill', 'restart', 'cut', 'slow', 'lossy', 'clock', \
        'clock-drift', 'duplicate', 'reorder', 'bandwidth', 'reset', 'power-loss', 'disk-slow', 'disk-error', 'disk-full', \
        'corrupt', 'wipe', 'rollback', 'rolling-restart'] }";
    let faults = parse_cell("register", rest)
        .with_drawn_plan(7)
        .unwrap()
        .nemesis
        .faults;
    let lines = faults.iter().map(|fault| {
        // A new parameter must not change the digest.
        let defaults = crate::definitions::suite::default_params(fault.fault);
        let mut raw = fault.to_raw();
        raw.params.retain(|name, value| {
            defaults
                .iter()
                .all(|default| default != (name.as_str(), &*value))
        });
        serde_json::json!(raw).to_string()
    });
    assert_eq!(
        records::results::digest_of(lines.collect::<String>().as_bytes()),
        "3d028d55f8f6d58e1fb20deb247fa1a0b7060a1dc3a171538dc026f8d10c2e54"
    );
}

use random::Seed;

use super::*;

fn parse_cell(system: &str, rest: &str) -> Result<Cell, SpecError> {
    let text = format!("name = 's'\n[[cell]]\nid = 'a'\nsystem = '{system}'\n{rest}");
    Ok(crate::definitions::suite::parse("s.toml", &text)?
        .cells
        .remove(0))
}

#[test]
fn every_scenario_is_a_valid_plan_on_etcd_in_all_its_variations() {
    let rest = "workload = ['lock', 'register']\nnodes = 5";
    let plain = parse_cell("etcd", rest).unwrap();
    let mut dice = Seed::new(1).dice("scenarios");
    for scenario in built_in().iter().filter(|it| !it.aims_at_function()) {
        let cell = parse_cell("etcd", &format!("{rest}\nscenario = '{}'", scenario.name));
        let cell = cell.unwrap_or_else(|why| panic!("{}: {why}", scenario.name));
        let drawn = cell.with_drawn_plan(1).unwrap();
        let stored = crate::definitions::suite::parse("plan.toml", &drawn.to_toml(1, &[])).unwrap();
        assert_eq!(
            stored.cells[0].digest(),
            drawn.digest(),
            "{}",
            scenario.name
        );
        assert_eq!(stored.cells[0].sends_bursts, scenario.bursts != Some(false));
        assert!(!scenario.source.is_empty());
        let mut chain = Expansion::default();
        for _ in 0..6 {
            let mut choices = Choices {
                dice: Some(&mut dice),
                has_leader: true,
                ..Choices::default()
            };
            chain.add(scenario, &plain, &mut choices).unwrap();
        }
        chain.add_lasting_condition(
            &plain,
            &mut Choices {
                dice: Some(&mut dice),
                has_leader: true,
                ..Choices::default()
            },
        );
        let faults = Value::try_from(chain.faults).unwrap();
        let varied = parse_cell("etcd", &format!("{rest}\nfaults = {faults}"));
        varied.unwrap_or_else(|why| panic!("{}: {why}", scenario.name));
    }
}

#[test]
fn lock_clients_time_out_within_a_short_partition() {
    let op_timeout_ms = |rest: &str| {
        let rest = format!("workload = 'lock'\nsystem-params.election-timeout = '600ms'\n{rest}");
        let drawn = parse_cell("etcd", &rest).unwrap().with_drawn_plan(1);
        drawn.unwrap().times.op_timeout / 1_000_000
    };
    assert!(op_timeout_ms("scenario = 'isolated-leader'") < 1500);
    assert_eq!(op_timeout_ms("scenario = 'dead-holder-failover'"), 5000);
    assert_eq!(op_timeout_ms("scenario = 'paused-holder'"), 5000);
}

#[test]
fn chained_scenarios_follow_each_other_and_scale_with_the_election_timeout() {
    let times_ms = |timeout: &str| {
        let rest = format!(
            "workload = 'set'\nsystem-params.election-timeout = '{timeout}'\n\
             scenario = ['partial-partition', 'power-failure']\nfaults = [{{ fault = 'clock' }}]"
        );
        let faults = parse_cell("etcd", &rest).unwrap().nemesis.faults;
        Vec::from_iter(faults.iter().map(|fault| fault.at_ns / 1_000_000))
    };
    assert_eq!(times_ms("500ms"), [1500, 10_500, 12_700]);
    assert_eq!(times_ms("1s"), [1500, 19_500, 21_700]);
}

#[test]
fn a_scenario_sets_only_the_load_and_yields_to_the_cell() {
    let rest = "workload = ['lock', 'set']\nscenario = 'restarts-under-load'\n\
                workload-params = { backoff = '70ms', set = { clients = 2 } }";
    let cell = parse_cell("conclave", rest).unwrap();
    assert_eq!(cell.workload_params.duration_ms("backoff"), 70);
    assert_eq!(cell.workload_params.int("writes-per-hold"), 1);
    let set = &cell.further_workloads[0].params;
    assert_eq!((set.int("clients"), set.int("rate")), (2, 300));
}

#[test]
fn a_scenario_that_cannot_happen_is_refused_at_its_name() {
    for (system, rest, expected) in [
        ("etcd", "scenario = 'unaware-leeder'", "unknown scenario"),
        ("etcd", "scenario = 'paused-holder'", "workload with leases"),
        ("etcd", "scenario = 'quorum-loss'", "needs 5 servers"),
        ("etcd", "scenario = 'unaware-leader'", "workload that reads"),
        (
            "conclave",
            "scenario = 'leader-removed'",
            "membership hooks",
        ),
    ] {
        let error = parse_cell(system, &format!("workload = 'set'\n{rest}")).unwrap_err();
        assert!(error.message.contains(expected), "{error}");
        assert_eq!(error.place().0, 6, "{error}");
    }
}

#[test]
fn a_mistake_in_a_definition_is_refused_at_its_line() {
    for (line, expected) in [
        ("faults = [{ fault = 'kill', fro = '1s' }]", "fro"),
        ("faults = [{ fault = [] }]", "no alternatives"),
        ("faults = [{ target = 'one' }]", "missing field `fault`"),
        ("need = 'leases'", "need"),
    ] {
        let error =
            parse("system.toml", &format!("[scenarios.a]\nabout = ''\n{line}")).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert_eq!(error.place().0, 3, "{error}");
    }
}

#[test]
fn any_milestone_is_an_assertion_if_the_system_has_no_other() {
    use dispatcher::state::{ANY_MILESTONE_PATTERN, milestone_pattern};

    let dir = tempfile::tempdir().unwrap();
    let definition = "extends = 'conclave'\nassertions = true\nmilestones = false";
    std::fs::write(dir.path().join("system.toml"), definition).unwrap();
    let cell = parse_cell(dir.path().to_str().unwrap(), "workload = 'set'").unwrap();
    let scenario = built_in().iter().find(|it| it.aims_at_milestone()).unwrap();
    for (milestone, pattern) in [
        (None, ANY_MILESTONE_PATTERN.to_owned()),
        (Some("a (rare) step"), milestone_pattern("a (rare) step")),
    ] {
        let mut choices = Choices {
            milestone,
            ..Choices::default()
        };
        let mut expansion = Expansion::default();
        expansion.add(scenario, &cell, &mut choices).unwrap();
        assert_eq!(
            expansion.faults[0].on.as_ref().unwrap()["log"].as_str(),
            Some(&*pattern)
        );
    }
}

use super::*;
use crate::strategies::explore::findings::tests::add_trial;
use crate::strategies::explore::space::FunctionGroup;
use crate::strategies::workload_choice::WorkloadChoice;

fn space(workloads: &[&str], faults: &[&str], nodes: &[usize]) -> Space {
    space_of("conclave", workloads, faults, nodes)
}

fn space_of(system: &str, workloads: &[&str], faults: &[&str], nodes: &[usize]) -> Space {
    let text = format!("name = 's'\n[[cell]]\nid = 'a'\nsystem = '{system}'");
    let base = crate::definitions::suite::parse("s.toml", &text)
        .unwrap()
        .cells
        .remove(0);
    let functions = "read write cas status acquire renew release";
    let choice = |name: &&str| WorkloadChoice {
        workload: ::workloads::find(name).unwrap(),
        fixed: CellSpec::of_workload(name),
    };
    Space {
        system: system.to_owned(),
        hosts: Default::default(),
        functions: functions.split(' ').map(str::to_owned).collect(),
        version: String::new(),
        workloads: workloads.iter().map(choice).collect(),
        faults: Vec::from_iter(faults.iter().map(|name| nemeses::find(name).unwrap())),
        scenarios: Vec::new(),
        opening: Vec::new(),
        function_groups: None,
        affected: Vec::new(),
        nodes: nodes.to_vec(),
        refused_faults: Vec::new(),
        has_disk_layer: false,
        has_leader: true,
        has_independent_servers: false,
        lacks_syncs: false,
        startup_ns: 0,
        pinned: Vec::new(),
        control: params::Params::default(),
        base,
    }
}

fn draw_trials(space: &Space, search: &Search, count: usize) -> Vec<DrawnTrial> {
    Vec::from_iter((0..count).map(|index| draw_trial(space, search, 1, index).unwrap()))
}

/// How many of 300 random plans for `register` have each of these faults.
fn count_faults<const N: usize>(
    faults: &[&str],
    nodes: usize,
    search: &Search,
    counted: [&str; N],
) -> [usize; N] {
    let trials = draw_trials(&space(&["register"], faults, &[nodes]), search, 300);
    counted.map(|name| {
        trials
            .iter()
            .filter(|it| it.features.contains(&format!("fault {name}")))
            .count()
    })
}

#[test]
fn partitions_are_as_frequent_as_kills_although_some_routes_rule_them_out() {
    let faults = ["kill", "cut", "freeze", "slow"];
    let [kills, cuts, slow] = count_faults(&faults, 3, &Search::default(), ["kill", "cut", "slow"]);
    assert!(cuts.abs_diff(kills) < kills / 5, "{cuts} and {kills}");
    assert!((1..cuts * 2 / 3).contains(&slow), "{slow}");
}

#[test]
fn a_fault_without_a_verdict_is_preferred_for_a_few_trials() {
    let mut search = Search {
        faults: vec!["slow".to_owned()],
        ..Search::default()
    };
    let faults = ["kill", "cut", "freeze", "slow", "lossy", "duplicate"];
    let [preferred] = count_faults(&faults, 3, &search, ["slow"]);
    for _ in 0..faults::UNTESTED_TRIALS_MAX {
        add_trial(&mut search, &["fault slow"], &[]);
    }
    assert!(
        preferred > count_faults(&faults, 3, &search, ["slow"])[0] + 35,
        "{preferred}"
    );
}

#[test]
fn a_single_server_without_leases_is_killed_more_often_than_paused() {
    let faults = ["kill", "freeze", "clock", "reset"];
    let [kills, pauses] = count_faults(&faults, 1, &Search::default(), ["kill", "freeze"]);
    assert!((1..kills * 2 / 3).contains(&pauses), "{pauses} and {kills}");
}

fn scenarios_of(trial: &DrawnTrial) -> BTreeSet<String> {
    let names = trial
        .cell
        .nemesis
        .faults
        .iter()
        .filter_map(|it| it.name.as_deref());
    let scenarios = names.filter_map(crate::definitions::suite::scenarios::scenario_of_fault);
    scenarios.map(|(name, _)| name.to_owned()).collect()
}

fn space_with_scenarios() -> Space {
    let mut space = space(
        &["lock", "register"],
        &["kill", "freeze", "cut"],
        &[1, 3, 5],
    );
    space.scenarios = crate::definitions::suite::scenarios::built_in().to_vec();
    space.remove_inapplicable_scenarios();
    space
}

#[test]
fn a_search_opens_with_every_scenario_that_applies_and_then_chains_them() {
    let space = space_with_scenarios();
    let names = Vec::from_iter(space.scenarios.iter().map(|it| it.name.clone()));
    assert!(names.len() > 12 && !names.contains(&"power-failure".to_owned()));
    let trials = draw_trials(&space, &Search::default(), 90);
    let mut planned = Vec::from_iter(trials.iter().flat_map(scenarios_of));
    planned.dedup();
    assert_eq!(planned[..names.len()], names);
    let families = |count| {
        std::collections::BTreeSet::from_iter(
            space.scenarios[..count]
                .iter()
                .map(|it| it.family.clone().unwrap()),
        )
    };
    let all = families(names.len());
    assert_eq!(families(all.len()), all);
    assert!(trials.iter().any(|trial| scenarios_of(trial).len() == 2));
    assert!(
        trials[..5]
            .iter()
            .any(|trial| scenarios_of(trial).is_empty())
    );
    let workloads_of = |name: &str| {
        let opening = trials[..30]
            .iter()
            .filter(|it| scenarios_of(it).contains(name));
        Vec::from_iter(opening.map(|it| it.cell.workload_names()))
    };
    assert_eq!(workloads_of("cluster-restart"), [["lock", "register"]]);
    // The timeouts of a lease workload would keep the other's requests blocked through the failover.
    assert_eq!(workloads_of("isolated-leader"), [["register"], ["lock"]]);
}

#[test]
fn the_settings_that_reached_a_milestone_are_used_again_with_a_fault_aimed_at_it() {
    let mut search = Search {
        milestones: vec!["snapshot-restored".to_owned(), "snapshot-taken".to_owned()],
        ..Search::default()
    };
    add_trial(&mut search, &[], &[]);
    search.trials[0]
        .milestones
        .insert("snapshot-restored".to_owned());
    search.trials[0].settings =
        "workload = 'register'\nsystem-params.snapshot-every = 77".to_owned();
    let space = space_with_scenarios();
    let trials = (100..160).map(|index| draw_trial(&space, &search, 1, index).unwrap());
    let again = Vec::from_iter(trials.filter(|it| it.settings.contains("snapshot-every = 77")));
    assert!(again.len() > 2);
    for trial in again {
        assert!(
            trial.cell.nemesis.faults[0]
                .start()
                .contains("installing the leader's snapshot")
        );
    }
}

#[test]
fn a_rare_milestone_is_reached_again_in_the_same_way_with_other_workloads() {
    let space = space_with_scenarios();
    let mut search = Search::default();
    let is_lagging = |trial: &DrawnTrial| scenarios_of(trial).iter().eq(["lagging-follower"]);
    let variations = (60..400).map(|index| draw_trial(&space, &search, 1, index).unwrap());
    let first = variations.into_iter().find(is_lagging).unwrap();
    add_trial(&mut search, &[], &[]);
    search.milestones = vec!["snapshot-restored".to_owned()];
    let trial = &mut search.trials[0];
    trial.milestones.extend(search.milestones.clone());
    trial.scenarios = scenarios_of(&first);
    trial.settings.clone_from(&first.settings);
    let way = |trial: &DrawnTrial| {
        let fault = &trial.cell.nemesis.faults[0];
        let params = trial.cell.system_params.clone();
        (fault.fault.name(), fault.until.clone(), params)
    };
    let trials = (400..500).map(|index| draw_trial(&space, &search, 1, index).unwrap());
    let again = trials.filter(|it| is_lagging(it) && way(it) == way(&first));
    let workloads = BTreeSet::from_iter(again.map(|it| it.cell.workload_names().join("+")));
    assert!(workloads.len() > 1, "{workloads:?}");
}

#[test]
fn every_trial_of_an_application_has_a_failover_and_no_fault_on_unused_links() {
    let system = "./examples/etcd3-election";
    let mut space = space_of(system, &["observed"], &["kill", "cut", "slow"], &[3]);
    space.has_independent_servers = true;
    space.scenarios = crate::definitions::suite::scenarios::built_in().to_vec();
    let removed = space.remove_inapplicable_scenarios();
    assert!(removed.iter().any(|it| it.0 == "isolated-leader"));
    let trials = draw_trials(&space, &Search::default(), 60);
    assert!(trials.iter().any(|it| it.features.contains("fault slow")));
    for trial in trials {
        let faults = &trial.cell.nemesis.faults;
        let roster = trial.cell.roster();
        let targets = Vec::from_iter(faults.iter().map(nemeses::PlannedFault::target));
        assert!(!faults.iter().any(|it| it.is_between_servers(&roster)));
        let is_failover = |target: &String| ["holder", "leader"].contains(&target.as_str());
        assert!(targets.iter().any(is_failover), "{targets:?}");
    }
}

#[test]
fn no_fault_begins_before_slow_clients_have_started() {
    let mut space = space_with_scenarios();
    space.startup_ns = 7 * SECOND;
    for trial in draw_trials(&space, &Search::default(), 20) {
        let drawn = trial
            .cell
            .with_drawn_plan(trial.cell.seed.unwrap())
            .unwrap();
        let stored = space.resolve_plan(&drawn.to_toml(0, &[])).unwrap();
        let first_ns = |cell: &Cell| cell.nemesis.faults.iter().map(|it| it.at_ns).min();
        assert!(first_ns(&drawn).is_none_or(|ns| ns >= space.startup_ns));
        assert_eq!(
            first_ns(&stored.with_drawn_plan(0).unwrap()),
            first_ns(&drawn)
        );
    }
}

#[test]
fn a_workload_that_always_fails_without_faults_gets_no_more_trials_unless_it_is_alone() {
    let mut search = Search::default();
    add_trial(&mut search, &[], &["counter:wrong-count/a"]);
    search.trials[0].further_workloads = vec!["counter".to_owned(), "ids".to_owned()];
    crate::strategies::explore::findings::tests::minimize(&mut search, 1, &[]);
    let rate = &mut search.findings[0].evidence.rate;
    (rate.hits, rate.runs) = (5, 5);
    for trial in draw_trials(&space(&["counter", "ids"], &["kill"], &[3]), &search, 12) {
        assert_eq!(trial.cell.workload_names(), ["ids"]);
    }
    draw_trials(&space(&["counter"], &["kill"], &[3]), &search, 1);
}

#[test]
fn repeats_of_a_known_or_unminimized_finding_get_about_a_third_of_the_trials() {
    let mut space = space(&["register"], &["kill", "cut", "freeze", "slow"], &[3]);
    space.scenarios = crate::definitions::suite::scenarios::built_in().to_vec();
    space.remove_inapplicable_scenarios();
    let mut search = Search::default();
    for index in 0..18 {
        let features = draw_trial(&space, &search, 1, index).unwrap().features;
        let fails = features.contains("fault kill") || features.contains("fault cut");
        let features = Vec::from_iter(features.iter().map(String::as_str));
        add_trial(
            &mut search,
            &features,
            if fails { &["known/a"] } else { &[] },
        );
        "register".clone_into(&mut search.trials[index].workload);
    }
    let shown = search.findings[0].trials.len();
    assert!((4..=8).contains(&shown), "{shown}");
}

#[test]
fn no_fault_waits_for_the_syncs_of_a_system_that_makes_none() {
    let mut space = space(&["register"], &["disk-slow", "disk-error"], &[3]);
    space.scenarios = crate::definitions::suite::scenarios::built_in().to_vec();
    space.remove_inapplicable_scenarios();
    for lacks_syncs in [false, true] {
        space.lacks_syncs = lacks_syncs;
        let trials = draw_trials(&space, &Search::default(), 10).into_iter();
        let mut faults = trials.flat_map(|it| it.cell.with_drawn_plan(1).unwrap().nemesis.faults);
        assert_ne!(
            faults.any(|it| it.params.text("operations") == "sync"),
            lacks_syncs
        );
    }
}

#[test]
fn the_trials_of_a_library_with_a_signal_check_it_and_so_do_their_plans() {
    use crate::strategies::explore::observation::CLAIMS;
    let mut space = space(&["lock"], &["kill"], &[1]);
    assert!(!space.is_library());
    space.functions.drain(..3);
    assert!(space.is_library());
    let fixed = &mut space.workloads[0].fixed;
    set_param(&mut fixed.checker_params, CLAIMS.0, CLAIMS.1);
    let cell = draw_trials(&space, &Search::default(), 1).remove(0).cell;
    let plan = cell.with_drawn_plan(cell.seed.unwrap()).unwrap();
    let replayed = space.resolve_plan(&plan.to_toml(0, &[])).unwrap();
    assert!(cell.is_asserted("loss-notice") && replayed.is_asserted("loss-notice"));
}

#[test]
fn a_search_parks_its_functions_and_pairs_settings_with_what_they_affect() {
    let mut space = space_of(
        "etcd",
        &["register", "watch"],
        &["park", "cut", "kill"],
        &[3],
    );
    space.functions = space.base.system.functions().unwrap();
    space.scenarios = crate::definitions::suite::scenarios::built_in().to_vec();
    space
        .scenarios
        .retain(|it| it.aims_at_function() || it.aims_at_milestone());
    let functions = vec!["main.a".to_owned(), "main.b".to_owned()];
    space.function_groups = Some(vec![FunctionGroup {
        scenario: "parked-leader".to_owned(),
        workload: 0,
        functions,
    }]);
    space.affected = crate::strategies::affects::of_system(&space.base.system).unwrap();
    space
        .affected
        .retain(|it| it.setting == "compaction-batch-limit");
    assert_eq!(space.remove_inapplicable_scenarios()[0].0, "parked-holder");
    let trials = draw_trials(&space, &Search::default(), 40);
    let has_all = |trial: &&DrawnTrial, words: &[&str]| {
        words
            .iter()
            .all(|it| format!("{}{}", trial.settings, trial.cell.to_toml(1, &[])).contains(it))
    };
    assert_eq!(
        trials
            .iter()
            .filter(|it| has_all(it, &["main.a", "main.b"]))
            .count(),
        8
    );
    let aimed = Vec::from_iter(
        trials
            .iter()
            .filter(|it| has_all(it, &["\"(?:finished scheduled compaction)\""])),
    );
    assert!(!aimed.is_empty());
    for trial in aimed {
        assert!([1, 1000].contains(&trial.cell.system_params.int("compaction-batch-limit")));
        assert!(trial.cell.workload_params.duration_ns("compact-every") > 0);
    }
}

#[test]
fn only_the_entries_of_affects_that_an_extension_has_written_must_apply() {
    let dir = tempfile::tempdir().unwrap();
    let affected = |name: &str, definition: &str| {
        let own = dir.path().join(name);
        std::fs::create_dir(&own).unwrap();
        std::fs::write(own.join("system.toml"), definition).unwrap();
        let space = space_of(own.to_str().unwrap(), &[], &[], &[3]);
        let all = crate::strategies::affects::of_system(&space.base.system)?;
        Ok::<_, params::SpecError>(Vec::from_iter(all.into_iter().map(|it| it.setting)))
    };
    let inherited = ["progress-interval"];
    let first = affected("first", "extends = 'etcd'\nmilestones = false");
    assert_eq!(first.unwrap(), inherited);
    assert_eq!(
        affected("second", "extends = '../first'").unwrap(),
        inherited
    );
    let own = "extends = '../first'\naffects.pre-vote = { milestone = 'snapshot-taken' }";
    assert_eq!(affected("third", own).unwrap_err().place().0, 2);
}

//! Whole assessments of simulated clusters.

use random::Seed;
use serde_json::json;

use super::*;
use crate::definitions::events::{Event, Writes};
use crate::strategies::assess::advice::{facts_of_change, facts_of_fate, title_of_alternative};
use crate::strategies::assess::record::Advice;
use crate::strategies::assess::sample::Sample;
use crate::strategies::assess::subject::Modification;
use support::output;

/// What one simulated run shows.
#[derive(Clone, Copy, Default)]
struct Costs {
    lost: u64,
    outage_ms: u64,
}

fn lost(lost: u64) -> Costs {
    Costs { lost, outage_ms: 0 }
}

fn lost_unless(is_safe: bool) -> Costs {
    lost(if is_safe { 0 } else { 100 })
}

fn sample(costs: Costs) -> Sample {
    let loss = json!({ "property": "lost-writes", "fingerprint": "" });
    let sample = json!({
        "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
        "has_failed_recovery": false, "outcome": if costs.lost > 0 { "violation" } else { "passed" },
        "violations": Vec::from_iter((costs.lost > 0).then_some(loss)),
        "impact": {
            "outage": { "resumed": "during-fault", "ms": costs.outage_ms },
            "lost_writes": costs.lost,
        },
    });
    serde_json::from_value(sample).unwrap()
}

/// A change that sets the parameter of its name.
fn change(name: &str, risk: Risk) -> Candidate {
    Candidate {
        about: name.to_owned(),
        risks: vec![risk],
        change: Modification {
            params: toml::Table::from_iter([(name.to_owned(), true.into())]),
            ..Modification::default()
        },
        ..Candidate::default()
    }
}

#[derive(Default)]
struct Cluster {
    remedies: Vec<Candidate>,
    /// Remedies that apply only once the first of the pair has been made.
    later_remedies: Vec<(&'static str, Candidate)>,
    resets: Vec<Candidate>,
}

impl Cluster {
    fn with_remedies(names: &[&str]) -> Cluster {
        Cluster {
            remedies: names
                .iter()
                .map(|name| change(name, Risk::LostWrites))
                .collect(),
            ..Cluster::default()
        }
    }
}

fn has(set: &[Candidate], name: &str) -> bool {
    set.iter().any(|it| it.change.params.contains_key(name))
}

impl Catalogue for Cluster {
    fn remedies(&self, set: &[Candidate]) -> Vec<Candidate> {
        let later = self
            .later_remedies
            .iter()
            .filter(|(first, _)| has(set, first));
        let mut all = self.remedies.clone();
        all.extend(later.map(|(_, remedy)| remedy.clone()));
        all.retain(|remedy| !has(set, &remedy.about));
        all
    }

    fn resets(&self, _: &[Candidate]) -> Vec<Candidate> {
        self.resets.clone()
    }

    fn election_ms(&self, set: &[Candidate], _: &EventResult) -> Option<u64> {
        Some(if has(set, "fast") { 1000 } else { 8000 })
    }
}

struct Finished {
    all: Assessment,
    plan: Plan,
}

impl Finished {
    fn advised(&self) -> Vec<String> {
        Variant::of(self.plan.steps.iter().map(|it| &it.candidate.about)).changes
    }

    fn headline(&self) -> String {
        self.all.change_sets[0].headline(&self.all)
    }
}

/// Assesses the events `e1`, `e2` and so on, four runs at a time, with targets of 3 s and 2 lost writes.
fn assess(cluster: &Cluster, events: usize, mut run: impl FnMut(&WantedRun) -> Costs) -> Finished {
    let mut all = Assessment::default();
    all.targets.outage_ms_max = Some(3000);
    all.targets.lost_writes_max = Some(2);
    for number in 0..=events {
        let event = Event {
            id: format!("e{number}"),
            writes: Writes::MeetTarget,
            faults: vec![Default::default(); number.min(1)],
            ..Event::default()
        };
        all.events.push(EventResult {
            event,
            ..EventResult::default()
        });
    }
    all.events[0].runs.push(sample(Costs::default()));
    let order = Vec::from_iter(1..=events);
    loop {
        let plan = plan(&all, cluster, &order, true);
        if plan.wanted.is_empty() {
            let describe = |candidate: &Candidate| Advice {
                about: candidate.about.clone(),
                ..Advice::default()
            };
            all.change_sets = Vec::from_iter(plan.change_set(&all, describe));
            return Finished { all, plan };
        }
        assert!(all.samples().count() < 1000, "the search does not end");
        for wanted in plan.wanted.iter().take(4) {
            let mut results = all.events.iter_mut();
            let result = results
                .find(|it| it.event.id == wanted.series.event)
                .unwrap();
            result.add_run(&wanted.series.variant, Advice::default, sample(run(wanted)));
        }
    }
}

/// Of the seeded assessments that saw a risk, the percentage that advised a change. Only `cure` has an effect.
fn percent_advised(cluster: &Cluster, events: usize, risk_percent: u64, cure: &str) -> f64 {
    let (mut at_risk, mut advised) = (0, 0);
    for seed in 0.. {
        let mut dice = Seed::new(seed).dice("runs");
        let finished = assess(cluster, events, |wanted| {
            lost_unless(has(&wanted.set, cure) || dice.below(100) >= risk_percent)
        });
        at_risk += usize::from(finished.plan.has_problems);
        advised += usize::from(!finished.plan.steps.is_empty());
        if at_risk == 500 {
            break;
        }
    }
    100.0 * advised as f64 / at_risk as f64
}

#[test]
fn useless_changes_are_confirmed_in_under_five_percent_of_assessments() {
    let three = Cluster::with_remedies(&["a", "b", "c"]);
    let mut with_resets = Cluster::with_remedies(&["a"]);
    with_resets.resets = Cluster::with_remedies(&["r1", "r2", "r3", "r4"]).remedies;
    for (cluster, events, risk_percent) in [
        (&three, 1, 33),
        (&three, 5, 33),
        (&three, 1, 50),
        (&three, 1, 70),
        (&with_resets, 1, 33),
    ] {
        let percent = percent_advised(cluster, events, risk_percent, "none");
        output::line(format!(
            "{events} events, a risk in {risk_percent}% of runs: {percent}%"
        ));
        assert!(
            percent < 5.0,
            "{events} events, {risk_percent}%: {percent}%"
        );
    }
}

#[test]
fn a_change_that_works_is_confirmed_the_more_often_the_more_frequent_its_risk_is() {
    let cluster = Cluster::with_remedies(&["a", "b", "c"]);
    for (risk_percent, least_percent) in [(33, 15.0), (50, 50.0), (70, 85.0)] {
        let percent = percent_advised(&cluster, 1, risk_percent, "b");
        output::line(format!("a risk in {risk_percent}% of runs: {percent}%"));
        assert!(percent > least_percent, "{risk_percent}%: {percent}%");
    }
}

#[test]
fn a_change_that_another_makes_needless_is_dropped_and_all_events_run_with_the_rest() {
    let cluster = Cluster::with_remedies(&["useless", "narrow", "broad"]);
    let finished = assess(
        &cluster,
        3,
        |WantedRun { series, set, .. }| match &*series.event {
            "e1" => lost_unless(has(set, "narrow") || has(set, "broad")),
            "e2" => lost_unless(has(set, "broad")),
            _ => Costs::default(),
        },
    );
    assert_eq!(finished.advised(), ["broad"]);
    let headline =
        "1 change removes 2 of 2 risks. All events ran again with it, and none got worse.";
    assert_eq!(finished.headline(), headline);
    let variant = finished.all.change_sets[0].variant();
    assert_eq!(finished.all.events[3].runs_of(&variant).len(), 1);
}

#[test]
fn an_event_without_a_risk_runs_only_with_the_last_set() {
    let mut cluster = Cluster::with_remedies(&["a"]);
    cluster.later_remedies = vec![("a", change("b", Risk::LostWrites))];
    let mut sets = Vec::new();
    let finished = assess(&cluster, 6, |wanted| match &*wanted.series.event {
        "e1" => lost_unless(has(&wanted.set, "a")),
        "e2" => lost_unless(has(&wanted.set, "b")),
        _ => {
            sets.push(wanted.set.len());
            Costs::default()
        }
    });
    assert_eq!(finished.advised(), ["a", "b"]);
    assert_eq!(sets, [0, 0, 0, 0, 2, 2, 2, 2]);
}

#[test]
fn no_other_event_runs_with_a_change_that_had_one_lucky_run() {
    let mut cluster = Cluster::with_remedies(&["cure"]);
    cluster.remedies.push(change("lucky", Risk::LongOutage));
    let mut runs_with_it = Vec::new();
    let finished = assess(&cluster, 3, |WantedRun { series, set, .. }| {
        if has(set, "lucky") {
            runs_with_it.push(series.event.clone());
        }
        match &*series.event {
            "e3" if has(set, "lucky") && runs_with_it.len() == 1 => Costs::default(),
            "e3" => Costs {
                lost: 0,
                outage_ms: 9000,
            },
            _ => lost_unless(has(set, "cure")),
        }
    });
    assert_eq!(finished.advised(), ["cure"]);
    assert!(runs_with_it.len() > 1);
    assert!(runs_with_it.iter().all(|event| event == "e3"));
}

#[test]
fn a_risk_that_a_change_brings_gets_its_own_change_or_is_shown() {
    let run = |WantedRun { series, set, .. }: &WantedRun| match &*series.event {
        "e1" => lost_unless(has(set, "sync")),
        _ if has(set, "sync") && !has(set, "prompt") => Costs {
            lost: 0,
            outage_ms: 9000,
        },
        _ => Costs::default(),
    };
    let mut cluster = Cluster::with_remedies(&["sync"]);
    let finished = assess(&cluster, 2, run);
    assert!(finished.headline().ends_with("and 1 got worse."));
    let further = finished.all.change_sets[0].further_risks(&finished.all);
    assert_eq!(further[0].event.id, "e2");
    cluster.later_remedies = vec![("sync", change("prompt", Risk::LongOutage))];
    let finished = assess(&cluster, 2, run);
    assert_eq!(finished.advised(), ["prompt", "sync"]);
    assert!(finished.headline().ends_with("and none got worse."));
}

#[test]
fn a_change_that_only_lessens_a_risk_says_so_with_both_figures() {
    let cluster = Cluster::with_remedies(&["slight", "much"]);
    let finished = assess(&cluster, 1, |wanted| match &wanted.set {
        set if has(set, "much") => lost(10),
        set if has(set, "slight") => lost(80),
        _ => lost(100),
    });
    assert_eq!(finished.advised(), ["much"]);
    assert!(
        finished
            .headline()
            .starts_with("1 change lessens 1 of 1 risk.")
    );
    let change = &finished.all.change_sets[0].changes[0];
    let facts = facts_of_change(&finished.all, change);
    assert!(
        facts[1]
            .1
            .ends_with("from at least 100 writes to at most 10 writes.")
    );
}

#[test]
fn a_loss_that_falls_within_its_target_is_only_lessened() {
    let cluster = Cluster::with_remedies(&["much"]);
    let finished = assess(&cluster, 1, |wanted| {
        lost(if has(&wanted.set, "much") { 2 } else { 100 })
    });
    let headline = finished.headline();
    assert!(
        headline.starts_with("1 change lessens 1 of 1 risk."),
        "{headline}"
    );
    let change = &finished.all.change_sets[0].changes[0];
    let evidence = &facts_of_change(&finished.all, change)[1].1;
    let lessening = "It only lessens the loss, from at least 100 writes to at most 2 writes.";
    assert!(evidence.ends_with(lessening), "{evidence}");
}

#[test]
fn a_shorter_timeout_is_compared_under_the_same_fault() {
    let cluster = Cluster {
        remedies: vec![change("fast", Risk::LongOutage)],
        ..Cluster::default()
    };
    // Writes stop for as long as the fault lasts, and that is one election.
    let finished = assess(&cluster, 1, |WantedRun { series, set, .. }| {
        let own_ms = cluster.election_ms(set, &EventResult::default());
        Costs {
            lost: 0,
            outage_ms: series.variant.election_ms.or(own_ms).unwrap(),
        }
    });
    assert!(finished.advised().is_empty());
}

#[test]
fn a_change_that_weakens_a_safeguard_is_only_an_alternative() {
    let mut unsafe_remedy = change("async", Risk::LongOutage);
    let run = |WantedRun { series, set, .. }: &WantedRun| match (&*series.event, has(set, "async"))
    {
        ("e1", false) => Costs {
            lost: 0,
            outage_ms: 9000,
        },
        ("e2", true) => lost(5),
        _ => Costs::default(),
    };
    // The second has no label, so only its runs show what it costs.
    for weakens in [Some(Safeguard::Durability), None] {
        unsafe_remedy.weakens = weakens;
        let cluster = Cluster {
            remedies: vec![unsafe_remedy.clone()],
            ..Cluster::default()
        };
        let finished = assess(&cluster, 3, run);
        assert!(finished.advised().is_empty());
        let set = &finished.all.change_sets[0];
        let rows = set.differences_with(&finished.all, &set.alternatives[0]);
        let rows = Vec::from_iter(rows.iter().map(|row| (&*row.after.event.id, row.is_worse)));
        assert_eq!(rows, [("e1", false), ("e2", true)]);
    }
}

#[test]
fn a_weakening_change_is_shown_as_the_alternative_to_a_further_server() {
    let mut server = change("server", Risk::LongOutage);
    server.change.servers = Some(3);
    let mut unsafe_remedy = change("async", Risk::LongOutage);
    unsafe_remedy.weakens = Some(Safeguard::Durability);
    let cluster = Cluster {
        remedies: vec![server, unsafe_remedy],
        ..Cluster::default()
    };
    let finished = assess(
        &cluster,
        2,
        |WantedRun { series, set, .. }| match &*series.event {
            "e1" if set.is_empty() => Costs {
                lost: 0,
                outage_ms: 9000,
            },
            "e2" if has(set, "async") => lost(5),
            _ => Costs::default(),
        },
    );
    assert_eq!(finished.advised(), ["server"]);
    let set = &finished.all.change_sets[0];
    let title = title_of_alternative(set, &set.alternatives[0]);
    assert!(title.ends_with("async, without change 1"), "{title}");
    let rows = set.differences_with(&finished.all, &set.alternatives[0]);
    let rows = Vec::from_iter(rows.iter().map(|row| (&*row.after.event.id, row.is_worse)));
    assert_eq!(rows, [("e1", false), ("e2", true)]);
}

#[test]
fn a_change_is_dropped_if_the_remedy_of_another_risk_removes_its_own_too() {
    let cluster = Cluster {
        remedies: vec![
            change("persist", Risk::LostWrites),
            change("quorum", Risk::LongOutage),
        ],
        ..Cluster::default()
    };
    let finished = assess(&cluster, 1, |WantedRun { set, .. }| {
        if has(set, "quorum") {
            return Costs::default();
        }
        Costs {
            outage_ms: 9000,
            ..lost_unless(has(set, "persist"))
        }
    });
    assert_eq!(finished.advised(), ["quorum"]);
}

#[test]
fn remedies_that_work_only_together_and_the_fewest_resets_are_found() {
    let mut cluster = Cluster::with_remedies(&["a", "b", "c"]);
    let names = ["r1", "r2", "r3", "r4", "r5", "r6", "r7"];
    cluster.resets = Cluster::with_remedies(&names).remedies;
    let finished = assess(
        &cluster,
        2,
        |WantedRun { series, set, .. }| match &*series.event {
            "e1" => lost_unless(has(set, "a") && has(set, "c")),
            _ => lost_unless(has(set, "r5")),
        },
    );
    assert_eq!(finished.advised(), ["a, and c", "r5"]);
}

#[test]
fn a_risk_that_showed_once_does_not_count_as_removed() {
    let cluster = Cluster::with_remedies(&["a"]);
    let mut has_shown = false;
    let finished = assess(
        &cluster,
        2,
        |WantedRun { series, set, .. }| match &*series.event {
            "e1" => lost_unless(has(set, "a")),
            _ => lost_unless(std::mem::replace(&mut has_shown, true)),
        },
    );
    let headline = finished.headline();
    assert!(
        headline.contains("1 of 2 risks; 1 more did not show again"),
        "{headline}"
    );
}

#[test]
fn the_remedy_of_a_rare_risk_is_named_but_not_advised() {
    let cluster = Cluster::with_remedies(&["a"]);
    let mut has_shown = false;
    let finished = assess(&cluster, 1, |_| {
        lost_unless(std::mem::replace(&mut has_shown, true))
    });
    assert_eq!(finished.headline(), "No change was confirmed.");
    let all = &finished.all;
    let facts = facts_of_fate(all, &all.change_sets[0], &all.events[1]);
    assert_eq!(facts[0].0, "may help");
    assert!(facts[0].1.starts_with("a. Confirming that would take"));
}

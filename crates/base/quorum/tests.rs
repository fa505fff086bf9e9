//! Compares the quorum function with a search over all sets of servers, and tests each cause.

use proptest::prelude::*;

use crate::*;

const SERVERS: [&str; 7] = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];
const MS: u64 = 1_000_000;

fn on_links(kind: Kind, pairs: &[(usize, usize)]) -> Effect {
    let links = pairs
        .iter()
        .map(|&(a, b)| (SERVERS[a].into(), SERVERS[b].into()));
    Effect {
        kind,
        links: links.collect(),
        ..Effect::default()
    }
}

fn under(effects: &[Effect]) -> Conditions {
    let mut conditions = Conditions::new(Timeouts {
        election_ns: Some(500 * MS),
        client_ns: Some(1000 * MS),
    });
    effects
        .iter()
        .for_each(|effect| conditions.add(None, effect));
    conditions
}

fn cause(leader: Leader<'_>, effects: &[Effect]) -> Option<Cause> {
    let quorum = under(effects).quorum(Group::of(&SERVERS[..3], &[]), leader);
    Some(quorum.impairment()?.cause)
}

proptest! {
    #[test]
    fn quorums_and_cliques_agree_with_brute_force(
        count in 1usize..=7,
        down in prop::collection::vec(0usize..7, 0..3),
        cut in prop::collection::vec((0usize..7, 0usize..7), 0..12),
        flapping in prop::collection::vec((0usize..7, 0usize..7), 0..5),
    ) {
        let conditions = under(&[
            Effect::on(Kind::Paused, down.iter().map(|&at| SERVERS[at])),
            on_links(Kind::Cut, &cut),
            Effect { flap_ns: Some(1), ..on_links(Kind::Cut, &flapping) },
        ]);
        let sets = (0..1 << count).map(|bits| Vec::from_iter((0..count).filter(|at| bits >> at & 1 == 1)));
        let sets = Vec::from_iter(sets.filter(|set| set.iter().all(|at| !down.contains(at))));
        let reaches = |a, set: &[usize], broken: &[(usize, usize)]| {
            set.iter().all(|&b| a == b || !broken.contains(&(a, b)) && !broken.contains(&(b, a)))
        };
        let leaders = |broken| Vec::from_iter((0..count).filter(|&a| {
            sets.iter().any(|set| set.len() * 2 > count && set.contains(&a) && reaches(a, set, broken))
        }));
        let both = [cut.clone(), flapping].concat();
        let cliques = sets.iter().filter(|set| set.iter().all(|&a| reaches(a, set, &both)));
        let clique = cliques.map(Vec::len).max().unwrap();
        let quorum = conditions.quorum(Group::of(&SERVERS[..count], &[]), Leader::Unknown);
        prop_assert_eq!(matches!(quorum, Quorum::Lost(_)), leaders(&cut).is_empty());
        prop_assert_eq!(quorum == Quorum::Certain, leaders(&cut) == leaders(&both) && clique * 2 > count);
        let up = Vec::from_iter(SERVERS[..count].iter().copied().filter(|it| conditions.is_up(it)));
        prop_assert_eq!(largest_clique(&up, &|a, b| conditions.link(a, b).is_none()), clique);
    }
}

#[test]
fn two_round_trips_must_fit_into_the_timeout() {
    for (delay_ms, loss, elects, serves) in [
        (125, 0.0, true, true),
        (150, 0.0, false, true),
        (300, 0.0, false, false),
        (0, 0.15, true, true),
        (0, 0.2, false, true),
        (0, 0.3, false, false),
    ] {
        let slow = Effect {
            delay_ns: Some(delay_ms * MS),
            loss: Some(loss),
            ..on_links(Kind::Impaired, &[(0, 1), (1, 0)])
        };
        let fits = |link: Option<Impairment>| link.unwrap().cause == Cause::SlowLinks;
        let mut without_timeouts = Conditions::default();
        without_timeouts.add(None, &slow);
        assert!(!fits(without_timeouts.link("n1", "n2")));
        let conditions = under(&[slow]);
        assert_eq!(fits(conditions.link("n1", "n2")), elects);
        assert_eq!(fits(conditions.client_link("n2", "n1")), serves);
    }
}

#[test]
fn an_impaired_server_matters_only_if_it_may_lead() {
    let isolated = on_links(Kind::Cut, &[(0, 1), (2, 0)]);
    for (effect, expected) in [
        (
            Effect {
                ports: vec![80],
                ..isolated.clone()
            },
            Some(Cause::PortCut),
        ),
        (
            Effect {
                flap_ns: Some(MS),
                ..isolated.clone()
            },
            Some(Cause::UnstableLinks),
        ),
        (
            Effect::on(Kind::Degraded, ["n1"]),
            Some(Cause::DegradedLeader),
        ),
        (isolated, None),
    ] {
        let effects = [effect];
        assert_eq!(cause(Leader::Node("n1"), &effects), expected);
        assert_eq!(cause(Leader::Unknown, &effects), expected);
        assert_eq!(cause(Leader::Node("n2"), &effects), None);
        assert_eq!(cause(Leader::Missing, &effects), None);
    }
}

#[test]
fn a_joining_server_enlarges_the_quorum() {
    let effects = [
        Effect::on(Kind::Killed, ["n3"]),
        Effect::on(Kind::Changing, ["n4"]),
    ];
    assert_eq!(cause(Leader::Node("n1"), &effects[1..]), None);
    assert_eq!(cause(Leader::Node("n1"), &effects), Some(Cause::Degraded));
}

#[test]
fn servers_need_the_quorum_of_each_role() {
    let is_connected = |quorum| {
        let roles = [Role {
            nodes: vec!["s1".into(), "s2".into()],
            quorum,
        }];
        let group = Group::of(&SERVERS, &roles);
        Conditions::without(["s1"])
            .quorum(group, Leader::Unknown)
            .is_connected()
    };
    assert!(is_connected(1) && !is_connected(2));
}

#[test]
fn a_hierarchical_quorum_needs_most_of_the_weight_in_most_sets() {
    let weights = [
        vec![("n1", 1), ("n2", 1), ("n3", 1)],
        vec![("n4", 3), ("n5", 1), ("n6", 1)],
        vec![("n7", 1)],
    ];
    let group = Group {
        weights: &weights,
        ..Group::of(&SERVERS, &[])
    };
    for (down, expected) in [
        (&["n1", "n2", "n3", "n5", "n6"][..], true),
        (&["n4", "n7"], false),
        (&["n1", "n2", "n4"], false),
        (&["n7"], true),
    ] {
        let quorum = Conditions::without(down.iter().copied()).quorum(group, Leader::Missing);
        assert_eq!(quorum.is_connected(), expected, "{down:?}");
    }
}

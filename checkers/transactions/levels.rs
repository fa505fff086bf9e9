//! Isolation levels by the names that Elle uses, what each implies, and which anomalies it forbids.
//!
//! A level forbids its own anomalies, those of the levels it implies, and their special cases.
//! Session order is part of the level: plain `serializable` and `snapshot-isolation` ignore it,
//! `strong-session-...` do not, and `strong-...` and `strict-serializable` add real-time order.
//! Sources: Adya 1999; Adya, Liskov and O'Neil 2000; Daudjee and Salem 2004 and 2006; Bailis et al.
//! 2013; Cerone, Bernardi and Gotsman 2015; Cerone and Gotsman 2016 and 2018.

use verdict::params::{Param, Takes};

use super::anomalies::{Anomaly, AnomalyKind, OrderKind};

pub(crate) struct Level {
    pub(crate) name: &'static str,
    pub(crate) aliases: &'static [&'static str],
    /// The directly implied levels, which precede this one in [`LEVELS`].
    pub(crate) implies: &'static [&'static str],
    /// The anomalies forbidden in addition to those of the implied levels.
    pub(crate) forbids: &'static [Anomaly],
}

/// The level to check if the header names none.
pub(crate) const DEFAULT: &str = "strict-serializable";

const fn data_only_anomaly(kind: AnomalyKind) -> Anomaly {
    kind.with_order(OrderKind::Data)
}

/// The three parts of Adya's G1.
const G1: [Anomaly; 3] = [
    data_only_anomaly(AnomalyKind::G1a),
    data_only_anomaly(AnomalyKind::G1b),
    data_only_anomaly(AnomalyKind::G1c),
];

/// All levels, weaker ones before stronger ones.
pub(crate) static LEVELS: &[Level] = &[
    Level {
        name: "read-uncommitted",
        aliases: &["PL-1"],
        implies: &[],
        forbids: &[
            data_only_anomaly(AnomalyKind::G0),
            data_only_anomaly(AnomalyKind::DuplicateElements),
            data_only_anomaly(AnomalyKind::CyclicVersions),
        ],
    },
    Level {
        name: "strong-session-read-uncommitted",
        aliases: &["strong-session-PL-1"],
        implies: &["read-uncommitted"],
        forbids: &[AnomalyKind::G0.with_order(OrderKind::Process)],
    },
    Level {
        name: "strong-read-uncommitted",
        aliases: &["strong-PL-1"],
        implies: &["strong-session-read-uncommitted"],
        forbids: &[AnomalyKind::G0.with_order(OrderKind::Realtime)],
    },
    Level {
        name: "read-committed",
        aliases: &["PL-2"],
        implies: &["read-uncommitted"],
        forbids: &G1,
    },
    Level {
        name: "strong-session-read-committed",
        aliases: &["strong-session-PL-2"],
        implies: &["read-committed", "strong-session-read-uncommitted"],
        forbids: &[AnomalyKind::G1c.with_order(OrderKind::Process)],
    },
    Level {
        name: "strong-read-committed",
        aliases: &["strong-PL-2"],
        implies: &["strong-session-read-committed", "strong-read-uncommitted"],
        forbids: &[AnomalyKind::G1c.with_order(OrderKind::Realtime)],
    },
    Level {
        name: "monotonic-view",
        aliases: &["PL-2L"],
        implies: &["read-committed"],
        forbids: &[data_only_anomaly(AnomalyKind::GMonotonic)],
    },
    Level {
        name: "monotonic-snapshot-read",
        aliases: &["PL-MSR"],
        implies: &["read-committed"],
        forbids: &[data_only_anomaly(AnomalyKind::GMsr)],
    },
    Level {
        name: "monotonic-atomic-view",
        aliases: &[],
        implies: &["read-committed"],
        forbids: &[data_only_anomaly(AnomalyKind::ObservedVanishes)],
    },
    Level {
        name: "cursor-stability",
        aliases: &["PL-CS"],
        implies: &["read-committed"],
        forbids: &[data_only_anomaly(AnomalyKind::LostUpdate)],
    },
    Level {
        name: "consistent-view",
        aliases: &["PL-2+"],
        implies: &["cursor-stability", "monotonic-view"],
        forbids: &[data_only_anomaly(AnomalyKind::GSingle)],
    },
    // PL-FCV forbids G-SIb: cycles with one anti-dependency that may include start dependencies.
    // Start points are not observable, and if all precede every commit, G-SIb is G-single.
    Level {
        name: "forward-consistent-view",
        aliases: &["PL-FCV"],
        implies: &["consistent-view"],
        forbids: &[],
    },
    Level {
        name: "update-serializable",
        aliases: &["PL-3U"],
        implies: &["forward-consistent-view"],
        forbids: &[data_only_anomaly(AnomalyKind::GUpdate)],
    },
    Level {
        name: "read-atomic",
        aliases: &[],
        implies: &["monotonic-atomic-view"],
        forbids: &[
            data_only_anomaly(AnomalyKind::Internal),
            data_only_anomaly(AnomalyKind::FutureRead),
            data_only_anomaly(AnomalyKind::FracturedRead),
        ],
    },
    Level {
        name: "causal-cerone",
        aliases: &["causal"],
        implies: &["read-atomic"],
        forbids: &[data_only_anomaly(AnomalyKind::CausalityViolation)],
    },
    Level {
        name: "ROLA",
        aliases: &[],
        implies: &["read-atomic"],
        forbids: &[data_only_anomaly(AnomalyKind::LostUpdate)],
    },
    // Without session order, PSI forbids exactly G1 and G-single (Cerone and Gotsman 2018).
    Level {
        name: "parallel-snapshot-isolation",
        aliases: &[],
        implies: &["causal-cerone", "ROLA"],
        forbids: &[data_only_anomaly(AnomalyKind::GSingle)],
    },
    Level {
        name: "prefix",
        aliases: &[],
        implies: &["causal-cerone"],
        forbids: &[data_only_anomaly(AnomalyKind::PrefixViolation)],
    },
    Level {
        name: "repeatable-read",
        aliases: &["PL-2.99"],
        implies: &["cursor-stability", "monotonic-atomic-view"],
        forbids: &[data_only_anomaly(AnomalyKind::G2Item)],
    },
    Level {
        name: "snapshot-isolation",
        aliases: &["PL-SI"],
        implies: &[
            "forward-consistent-view",
            "monotonic-snapshot-read",
            "parallel-snapshot-isolation",
            "prefix",
        ],
        forbids: &[data_only_anomaly(AnomalyKind::GNonadjacent)],
    },
    Level {
        name: "strong-session-snapshot-isolation",
        aliases: &[],
        implies: &["snapshot-isolation", "strong-session-read-committed"],
        forbids: &[
            AnomalyKind::CausalityViolation.with_order(OrderKind::Process),
            AnomalyKind::GNonadjacent.with_order(OrderKind::Process),
        ],
    },
    Level {
        name: "strong-snapshot-isolation",
        aliases: &[],
        implies: &["strong-session-snapshot-isolation", "strong-read-committed"],
        forbids: &[
            AnomalyKind::CausalityViolation.with_order(OrderKind::Realtime),
            AnomalyKind::GNonadjacent.with_order(OrderKind::Realtime),
        ],
    },
    Level {
        name: "serializable",
        aliases: &["PL-3", "conflict-serializable"],
        implies: &[
            "repeatable-read",
            "snapshot-isolation",
            "update-serializable",
        ],
        forbids: &[
            data_only_anomaly(AnomalyKind::G2),
            data_only_anomaly(AnomalyKind::NoSerialOrder),
        ],
    },
    Level {
        name: "strong-session-serializable",
        aliases: &[],
        implies: &["serializable", "strong-session-snapshot-isolation"],
        forbids: &[
            AnomalyKind::G2.with_order(OrderKind::Process),
            AnomalyKind::NoSerialOrder.with_order(OrderKind::Process),
        ],
    },
    Level {
        name: DEFAULT,
        aliases: &["PL-SS", "strong-serializable"],
        implies: &["strong-session-serializable", "strong-snapshot-isolation"],
        forbids: &[
            AnomalyKind::G2.with_order(OrderKind::Realtime),
            AnomalyKind::NoSerialOrder.with_order(OrderKind::Realtime),
        ],
    },
];

/// The number of level names and aliases.
const NAME_COUNT: usize = {
    let (mut count, mut at) = (0, 0);
    while at < LEVELS.len() {
        count += 1 + LEVELS[at].aliases.len();
        at += 1;
    }
    count
};

/// All names and aliases, the strongest level first.
pub(crate) static NAMES: [&str; NAME_COUNT] = {
    let mut names = [""; NAME_COUNT];
    let (mut filled, mut at) = (0, LEVELS.len());
    while at > 0 {
        at -= 1;
        names[filled] = LEVELS[at].name;
        filled += 1;
        let mut alias = 0;
        while alias < LEVELS[at].aliases.len() {
            names[filled] = LEVELS[at].aliases[alias];
            filled += 1;
            alias += 1;
        }
    }
    names
};

pub(crate) const LEVEL: Param = Param {
    name: "level",
    takes: Takes::Word(&NAMES),
    default: DEFAULT,
    about: "the isolation level to check; `strong-session` levels add session order; `strong` \
            levels and `strict-serializable` also add real-time order",
};

pub(crate) fn level_by_name(name: &str) -> Option<&'static Level> {
    LEVELS
        .iter()
        .find(|level| level.name == name || level.aliases.contains(&name))
}

impl Level {
    /// Whether this level, or one that it implies, forbids `anomaly`.
    pub(crate) fn forbids(&self, anomaly: Anomaly) -> bool {
        self.forbids.iter().any(|&other| anomaly.implies(other))
            || self.implied_levels().any(|level| level.forbids(anomaly))
    }

    /// Whether every history that satisfies this level also satisfies `other`.
    pub(crate) fn implies(&self, other: &Level) -> bool {
        self.name == other.name || self.implied_levels().any(|level| level.implies(other))
    }

    fn implied_levels(&self) -> impl Iterator<Item = &'static Level> {
        let names = self.implies.iter();
        names.map(|name| level_by_name(name).expect("a level implies levels"))
    }
}

/// The weakest isolation levels that forbid at least one of these anomalies.
pub(crate) fn weakest_violated_levels(anomalies: &[Anomaly]) -> Vec<&'static Level> {
    let out: Vec<&Level> = LEVELS
        .iter()
        .filter(|level| anomalies.iter().any(|&anomaly| level.forbids(anomaly)))
        .collect();
    let weaker = |level: &Level| {
        out.iter()
            .any(|other| other.name != level.name && level.implies(other))
    };
    out.iter().copied().filter(|level| !weaker(level)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The implications are acyclic, and names and aliases are unique.
    #[test]
    fn weaker_levels_precede_stronger_ones() {
        let mut names: Vec<&str> = Vec::new();
        for level in LEVELS {
            for weaker in level.implies {
                assert!(names.contains(weaker), "{} before {weaker}", level.name);
            }
            names.push(level.name);
            names.extend(level.aliases);
        }
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn strict_serializability_is_the_strongest() {
        let strict = level_by_name(DEFAULT).unwrap();
        assert_eq!(NAMES[0], DEFAULT);
        for level in LEVELS {
            assert!(strict.implies(level), "{}", level.name);
        }
    }

    #[test]
    fn anomalies_violate_the_levels_given_in_the_literature() {
        let check = |anomaly, expected: &str| {
            let names = Vec::from_iter(
                weakest_violated_levels(&[anomaly])
                    .iter()
                    .map(|level| level.name),
            );
            assert_eq!(names.join(" "), expected, "{anomaly}");
        };
        check(data_only_anomaly(AnomalyKind::G0), "read-uncommitted");
        check(data_only_anomaly(AnomalyKind::G1c), "read-committed");
        check(
            data_only_anomaly(AnomalyKind::DirtyUpdate),
            "read-committed",
        );
        check(
            data_only_anomaly(AnomalyKind::GSingle),
            "consistent-view parallel-snapshot-isolation repeatable-read",
        );
        check(
            data_only_anomaly(AnomalyKind::GNonadjacent),
            "repeatable-read snapshot-isolation",
        );
        check(data_only_anomaly(AnomalyKind::G2Item), "repeatable-read");
        check(data_only_anomaly(AnomalyKind::G2), "serializable");
        check(
            data_only_anomaly(AnomalyKind::LostUpdate),
            "cursor-stability ROLA",
        );
        check(
            AnomalyKind::G2Item.with_order(OrderKind::Process),
            "strong-session-serializable",
        );
        check(
            AnomalyKind::GSingle.with_order(OrderKind::Realtime),
            "strong-snapshot-isolation",
        );
        check(data_only_anomaly(AnomalyKind::Internal), "read-atomic");
    }

    #[test]
    fn snapshot_isolation_allows_write_skew() {
        let snapshot = level_by_name("PL-SI").unwrap();
        assert!(!snapshot.forbids(AnomalyKind::G2Item.into()));
        assert!(snapshot.forbids(AnomalyKind::GNonadjacent.into()));
        assert!(!snapshot.forbids(AnomalyKind::GSingle.with_order(OrderKind::Process)));
    }
}

//! Isolation levels by the names that Elle uses, what each implies, and which anomalies it forbids.
//!
//! A level forbids its own anomalies, those of the levels it implies, and their special cases.
//! Session order is part of the level: plain `serializable` and `snapshot-isolation` ignore it,
//! `strong-session-...` do not, and `strong-...` and `strict-serializable` add real-time order.
//! Sources: Adya 1999; Adya, Liskov and O'Neil 2000; Daudjee and Salem 2004 and 2006; Bailis et al.
//! 2013; Cerone, Bernardi and Gotsman 2015; Cerone and Gotsman 2016 and 2018.

use verdict::params::{Param, Takes};

use super::anomalies::{Anomaly, Base, Needs};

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

const fn data(base: Base) -> Anomaly {
    base.with(Needs::Data)
}

/// The three parts of Adya's G1.
const G1: [Anomaly; 3] = [data(Base::G1a), data(Base::G1b), data(Base::G1c)];

/// All levels, weaker ones before stronger ones.
pub(crate) static LEVELS: &[Level] = &[
    Level {
        name: "read-uncommitted",
        aliases: &["PL-1"],
        implies: &[],
        forbids: &[
            data(Base::G0),
            data(Base::DuplicateElements),
            data(Base::CyclicVersions),
        ],
    },
    Level {
        name: "strong-session-read-uncommitted",
        aliases: &["strong-session-PL-1"],
        implies: &["read-uncommitted"],
        forbids: &[Base::G0.with(Needs::Process)],
    },
    Level {
        name: "strong-read-uncommitted",
        aliases: &["strong-PL-1"],
        implies: &["strong-session-read-uncommitted"],
        forbids: &[Base::G0.with(Needs::Realtime)],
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
        forbids: &[Base::G1c.with(Needs::Process)],
    },
    Level {
        name: "strong-read-committed",
        aliases: &["strong-PL-2"],
        implies: &["strong-session-read-committed", "strong-read-uncommitted"],
        forbids: &[Base::G1c.with(Needs::Realtime)],
    },
    Level {
        name: "monotonic-view",
        aliases: &["PL-2L"],
        implies: &["read-committed"],
        forbids: &[data(Base::GMonotonic)],
    },
    Level {
        name: "monotonic-snapshot-read",
        aliases: &["PL-MSR"],
        implies: &["read-committed"],
        forbids: &[data(Base::GMsr)],
    },
    Level {
        name: "monotonic-atomic-view",
        aliases: &[],
        implies: &["read-committed"],
        forbids: &[data(Base::ObservedVanishes)],
    },
    Level {
        name: "cursor-stability",
        aliases: &["PL-CS"],
        implies: &["read-committed"],
        forbids: &[data(Base::LostUpdate)],
    },
    Level {
        name: "consistent-view",
        aliases: &["PL-2+"],
        implies: &["cursor-stability", "monotonic-view"],
        forbids: &[data(Base::GSingle)],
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
        forbids: &[data(Base::GUpdate)],
    },
    Level {
        name: "read-atomic",
        aliases: &[],
        implies: &["monotonic-atomic-view"],
        forbids: &[
            data(Base::Internal),
            data(Base::FutureRead),
            data(Base::FracturedRead),
        ],
    },
    Level {
        name: "causal-cerone",
        aliases: &["causal"],
        implies: &["read-atomic"],
        forbids: &[data(Base::CausalityViolation)],
    },
    Level {
        name: "ROLA",
        aliases: &[],
        implies: &["read-atomic"],
        forbids: &[data(Base::LostUpdate)],
    },
    // Without session order, PSI forbids exactly G1 and G-single (Cerone and Gotsman 2018).
    Level {
        name: "parallel-snapshot-isolation",
        aliases: &[],
        implies: &["causal-cerone", "ROLA"],
        forbids: &[data(Base::GSingle)],
    },
    Level {
        name: "prefix",
        aliases: &[],
        implies: &["causal-cerone"],
        forbids: &[data(Base::PrefixViolation)],
    },
    Level {
        name: "repeatable-read",
        aliases: &["PL-2.99"],
        implies: &["cursor-stability", "monotonic-atomic-view"],
        forbids: &[data(Base::G2Item)],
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
        forbids: &[data(Base::GNonadjacent)],
    },
    Level {
        name: "strong-session-snapshot-isolation",
        aliases: &[],
        implies: &["snapshot-isolation", "strong-session-read-committed"],
        forbids: &[
            Base::CausalityViolation.with(Needs::Process),
            Base::GNonadjacent.with(Needs::Process),
        ],
    },
    Level {
        name: "strong-snapshot-isolation",
        aliases: &[],
        implies: &["strong-session-snapshot-isolation", "strong-read-committed"],
        forbids: &[
            Base::CausalityViolation.with(Needs::Realtime),
            Base::GNonadjacent.with(Needs::Realtime),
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
        forbids: &[data(Base::G2), data(Base::NoSerialOrder)],
    },
    Level {
        name: "strong-session-serializable",
        aliases: &[],
        implies: &["serializable", "strong-session-snapshot-isolation"],
        forbids: &[
            Base::G2.with(Needs::Process),
            Base::NoSerialOrder.with(Needs::Process),
        ],
    },
    Level {
        name: DEFAULT,
        aliases: &["PL-SS", "strong-serializable"],
        implies: &["strong-session-serializable", "strong-snapshot-isolation"],
        forbids: &[
            Base::G2.with(Needs::Realtime),
            Base::NoSerialOrder.with(Needs::Realtime),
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

pub(crate) fn find(name: &str) -> Option<&'static Level> {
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
        names.map(|name| find(name).expect("a level implies levels"))
    }
}

/// The weakest levels that some of these anomalies rule out; all stronger ones are ruled out too.
pub(crate) fn weakest_ruled_out(anomalies: &[Anomaly]) -> Vec<&'static Level> {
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
        let strict = find(DEFAULT).unwrap();
        assert_eq!(NAMES[0], DEFAULT);
        for level in LEVELS {
            assert!(strict.implies(level), "{}", level.name);
        }
    }

    #[test]
    fn anomalies_rule_out_the_levels_of_the_literature() {
        let check = |anomaly, expected: &str| {
            let names =
                Vec::from_iter(weakest_ruled_out(&[anomaly]).iter().map(|level| level.name));
            assert_eq!(names.join(" "), expected, "{anomaly}");
        };
        check(data(Base::G0), "read-uncommitted");
        check(data(Base::G1c), "read-committed");
        check(data(Base::DirtyUpdate), "read-committed");
        check(
            data(Base::GSingle),
            "consistent-view parallel-snapshot-isolation repeatable-read",
        );
        check(
            data(Base::GNonadjacent),
            "repeatable-read snapshot-isolation",
        );
        check(data(Base::G2Item), "repeatable-read");
        check(data(Base::G2), "serializable");
        check(data(Base::LostUpdate), "cursor-stability ROLA");
        check(
            Base::G2Item.with(Needs::Process),
            "strong-session-serializable",
        );
        check(
            Base::GSingle.with(Needs::Realtime),
            "strong-snapshot-isolation",
        );
        check(data(Base::Internal), "read-atomic");
    }

    #[test]
    fn snapshot_isolation_allows_write_skew() {
        let snapshot = find("PL-SI").unwrap();
        assert!(!snapshot.forbids(Base::G2Item.into()));
        assert!(snapshot.forbids(Base::GNonadjacent.into()));
        assert!(!snapshot.forbids(Base::GSingle.with(Needs::Process)));
    }
}

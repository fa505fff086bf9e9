//! Selects the violation to report: the most severe one, preferring those during a fault.
//!
//! The first violation is rarely the most informative. A brief one before any fault was injected
//! could hide one that a fault caused and that lasted seconds.

use history::{History, RecordedFault};

/// How much a violation says; the greatest is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gravity {
    /// Whether a fault was in force.
    is_explained: bool,
    /// How wrong it was, in whatever the checker measures.
    by: u64,
}

/// When faults were in force.
#[derive(Debug)]
pub struct InForce(Vec<(u64, u64)>);

impl InForce {
    /// The faults of a history that landed.
    pub fn of(history: &History) -> InForce {
        let faults = history.faults().into_iter();
        let verified = faults.filter(RecordedFault::is_verified);
        InForce(
            verified
                .map(|fault| (fault.begin_time(), fault.end_time()))
                .collect(),
        )
    }

    /// How much a violation says that was wrong `by` so much, between these times.
    pub fn gravity(&self, (from, to): (u64, u64), by: u64) -> Gravity {
        let is_explained = self.0.iter().any(|span| span.0 <= to && from <= span.1);
        Gravity { is_explained, by }
    }
}

/// The first of those that weigh most.
pub fn gravest<T>(
    cases: impl IntoIterator<Item = T>,
    gravity: impl Fn(&T) -> Gravity,
) -> Option<T> {
    let mut found: Option<(Gravity, T)> = None;
    for case in cases {
        let gravity = gravity(&case);
        if found.as_ref().is_none_or(|(most, _)| gravity > *most) {
            found = Some((gravity, case));
        }
    }
    found.map(|(_, case)| case)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::{Event, Kind, Process};
    use serde_json::{Value, json};

    #[test]
    fn one_within_a_fault_says_more_than_a_longer_one_before_it() {
        let fault = |ms: u64, value: Value| {
            Event::new(
                ms * 1_000_000,
                Process::Name(Process::NEMESIS.to_owned()),
                Kind::Info,
                "cut",
                value,
            )
        };
        let history: History = [
            fault(10, json!({"id": 1, "phase": "begin", "verified": false})),
            fault(
                100,
                json!({"id": 2, "phase": "begin", "since_ns": 90_000_000}),
            ),
            fault(200, json!({"id": 2, "phase": "end"})),
        ]
        .into_iter()
        .collect();
        let faults = InForce::of(&history);
        let cases = [
            (10, 60, 50),
            (95, 98, 3),
            (150, 190, 40),
            (160, 200, 40),
            (300, 400, 90),
        ];
        let ms = |ms: u64| ms * 1_000_000;
        let shown = gravest(cases, |&(from, to, by)| {
            faults.gravity((ms(from), ms(to)), by)
        });
        assert_eq!(shown, Some((150, 190, 40)));
        assert_eq!(
            gravest(Vec::<u8>::new(), |_| faults.gravity((0, 0), 0)),
            None
        );
    }
}

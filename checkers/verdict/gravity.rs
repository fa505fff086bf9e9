//! Selects the violation to report: the most severe one, preferring those during a fault.
//!
//! The first violation is rarely the most informative. A brief one before any fault was injected
//! could hide one that a fault caused and that lasted seconds.

use history::{History, RecordedFault};

/// The severity of a violation; the most severe one is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gravity {
    /// Whether a fault was active during the violation.
    during_fault: bool,
    /// The magnitude of the violation, in a unit that the checker chooses.
    magnitude: u64,
}

/// The intervals in which faults were active.
#[derive(Debug)]
pub struct InForce(Vec<(u64, u64)>);

impl InForce {
    /// Collects the verified faults of a history.
    pub fn of(history: &History) -> InForce {
        let faults = history.faults().into_iter();
        let verified = faults.filter(RecordedFault::is_verified);
        InForce(
            verified
                .map(|fault| (fault.begin_time(), fault.end_time()))
                .collect(),
        )
    }

    /// The severity of a violation with this magnitude between the times `from` and `to`.
    pub fn gravity(&self, (from, to): (u64, u64), magnitude: u64) -> Gravity {
        let during_fault = self.0.iter().any(|span| span.0 <= to && from <= span.1);
        Gravity {
            during_fault,
            magnitude,
        }
    }
}

/// The most severe case, or the first of several equally severe ones.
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
    fn a_violation_during_a_fault_outranks_a_longer_one_outside() {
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
        let shown = gravest(cases, |&(from, to, magnitude)| {
            faults.gravity((ms(from), ms(to)), magnitude)
        });
        assert_eq!(shown, Some((150, 190, 40)));
        assert_eq!(
            gravest(Vec::<u8>::new(), |_| faults.gravity((0, 0), 0)),
            None
        );
    }
}

//! A blind spot as data: a tolerated failure, or something that was not checked.
//!
//! A result stores a blind spot as its sentence, which begins with its kind and subject. Only this
//! module writes and reads that beginning.

use std::fmt;

use crate::Subject;

/// The words before the subject, how to read the subject if there is one, and the words after it.
type Lead = (
    &'static str,
    Option<fn(&str) -> Option<Subject>>,
    &'static str,
);

/// How the sentence of each kind begins. Stored results depend on these words.
#[rustfmt::skip]
const LEADS: &[(BlindSpotKind, Lead)] = &[
    (BlindSpotKind::MissedFault,       ("optional fault ", Some(fault), " ")),
    (BlindSpotKind::WeakFault,         ("fault ", Some(fault), " ")),
    (BlindSpotKind::UntestedFault,     ("no execution lay wholly within the ", None, "")),
    (BlindSpotKind::UncheckedProperty, ("", Some(property), " was not checked: ")),
    (BlindSpotKind::SuspendedBound,    ("the ", Some(property), " bound was suspended for ")),
    (BlindSpotKind::SlowStart,         ("the ", Some(property), " bound did not apply for ")),
    (BlindSpotKind::ExcusedTime,       ("the ", Some(property), " account excused ")),
    (BlindSpotKind::UnknownQuorum,     ("", Some(property), " was not checked for ")),
    (BlindSpotKind::UncomparedReplica, ("", Some(node), " was not compared: ")),
    (BlindSpotKind::ForcedRestart,     ("", Some(node), " stayed unready after ")),
    (BlindSpotKind::ExcusedLogLine,    ("a fault excused a fatal error in ", None, "")),
    (BlindSpotKind::ExcusedExit,       ("", Some(service), " exited ")),
];

fn fault(text: &str) -> Option<Subject> {
    text.parse().ok().map(Subject::Fault)
}

fn word(text: &str) -> Option<String> {
    (!text.contains(' ')).then(|| text.to_owned())
}

fn property(text: &str) -> Option<Subject> {
    word(text).map(Subject::Property)
}

fn node(text: &str) -> Option<Subject> {
    word(text).map(Subject::Node)
}

fn service(text: &str) -> Option<Subject> {
    let (name, node) = text.split_once(" on ")?;
    Some(Subject::Service {
        name: word(name)?,
        node: word(node)?,
    })
}

/// Why a verdict covers less than it seems to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlindSpotKind {
    /// An optional fault did not take effect.
    MissedFault,
    /// A fault had less effect than planned, or an effect that could not be measured.
    WeakFault,
    /// A property does not apply to the system.
    UncheckedProperty,
    /// No execution of a command lay within a fault.
    UntestedFault,
    /// Slow links or degraded servers suspended a property's bound.
    SuspendedBound,
    /// A property's bound did not apply while servers were starting.
    SlowStart,
    /// A property was not checked while a group may have lacked a quorum.
    UnknownQuorum,
    /// A node's data was not compared with that of the others.
    UncomparedReplica,
    /// The harness restarted a node that stayed unready.
    ForcedRestart,
    /// A fault excused a fatal log line.
    ExcusedLogLine,
    /// A service exited, which a fault or its definition allows.
    ExcusedExit,
    /// Any other limit that a checker, a workload or the policy states.
    Other,
    /// Gaps were longer than a property's bound, but not all of their time counted.
    ExcusedTime,
}

/// A limit of a verdict. It is displayed as the sentence for
/// [`blind_spot`](crate::CheckResult::blind_spot).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlindSpot {
    /// The kind of limit.
    pub kind: BlindSpotKind,
    /// What the limit concerns.
    pub subject: Subject,
    details: String,
}

impl BlindSpot {
    /// An optional fault that did not take effect. `details` follow the fault's number.
    pub fn missed_fault(id: u64, details: &str) -> BlindSpot {
        BlindSpot::new(BlindSpotKind::MissedFault, Subject::Fault(id), details)
    }

    /// A fault that may have had too little effect. `details` follow the fault's number.
    pub fn weak_fault(id: u64, details: &str) -> BlindSpot {
        BlindSpot::new(BlindSpotKind::WeakFault, Subject::Fault(id), details)
    }

    /// A property that does not apply.
    pub fn unchecked_property(name: &str, why: &str) -> BlindSpot {
        let subject = Subject::Property(name.to_owned());
        BlindSpot::new(BlindSpotKind::UncheckedProperty, subject, why)
    }

    /// A blind spot whose sentence goes on with `details` after its kind and subject.
    pub fn new(kind: BlindSpotKind, subject: Subject, details: impl fmt::Display) -> BlindSpot {
        let details = details.to_string();
        BlindSpot {
            kind,
            subject,
            details,
        }
    }

    /// Reads a blind spot of a stored result.
    pub fn from_stored(text: &str) -> BlindSpot {
        let known = LEADS
            .iter()
            .find_map(|&(kind, (before, read_subject, after))| {
                let rest = text.strip_prefix(before)?;
                let Some(read_subject) = read_subject else {
                    return Some(BlindSpot::new(kind, Subject::System, rest));
                };
                let (subject, details) = rest.split_once(after)?;
                Some(BlindSpot::new(kind, read_subject(subject)?, details))
            });
        known.unwrap_or_else(|| BlindSpot::new(BlindSpotKind::Other, Subject::System, text))
    }
}

impl fmt::Display for BlindSpot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, (before, _, after))) = LEADS.iter().find(|lead| lead.0 == self.kind) {
            match &self.subject {
                Subject::Fault(id) => write!(f, "{before}{id}{after}"),
                Subject::Property(name) | Subject::Node(name) => write!(f, "{before}{name}{after}"),
                Subject::Service { name, node } => write!(f, "{before}{name} on {node}{after}"),
                _ => write!(f, "{before}{after}"),
            }?;
        }
        f.write_str(&self.details)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_blind_spot_keeps_its_kind_and_subject() {
        for &(kind, (_, read, _)) in LEADS {
            let subject =
                read.and_then(|read| ["fault", "fault on n1", "3"].into_iter().find_map(read));
            let details = "(cut): x was not checked: y exited 2 times";
            let spot = BlindSpot::new(kind, subject.unwrap_or(Subject::System), details);
            assert_eq!(BlindSpot::from_stored(&spot.to_string()), spot);
        }
        assert_eq!(
            BlindSpot::from_stored("no model").kind,
            BlindSpotKind::Other
        );
    }
}

//! A blind spot as data: a tolerated failure, or something that was not checked.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Subject;

/// Why a verdict covers less than it seems to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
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

/// A limit of a verdict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlindSpot {
    /// The kind of limit.
    pub kind: BlindSpotKind,
    /// What the limit concerns.
    pub subject: Subject,
    /// The whole sentence.
    pub text: String,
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
        let name = match &subject {
            Subject::Fault(id) => id.to_string(),
            Subject::Property(name) | Subject::Node(name) => name.clone(),
            Subject::Service { name, node } => format!("{name} on {node}"),
            _ => String::new(),
        };
        let text = match kind {
            BlindSpotKind::MissedFault => format!("optional fault {name} {details}"),
            BlindSpotKind::WeakFault => format!("fault {name} {details}"),
            BlindSpotKind::UntestedFault => format!("no execution lay wholly within the {details}"),
            BlindSpotKind::UncheckedProperty => format!("{name} was not checked: {details}"),
            BlindSpotKind::SuspendedBound => {
                format!("the {name} bound was suspended for {details}")
            }
            BlindSpotKind::SlowStart => format!("the {name} bound did not apply for {details}"),
            BlindSpotKind::ExcusedTime => format!("the {name} account excused {details}"),
            BlindSpotKind::UnknownQuorum => format!("{name} was not checked for {details}"),
            BlindSpotKind::UncomparedReplica => format!("{name} was not compared: {details}"),
            BlindSpotKind::ForcedRestart => format!("{name} stayed unready after {details}"),
            BlindSpotKind::ExcusedLogLine => format!("a fault excused a fatal error in {details}"),
            BlindSpotKind::ExcusedExit => format!("{name} exited {details}"),
            BlindSpotKind::Other => details.to_string(),
        };
        BlindSpot {
            kind,
            subject,
            text,
        }
    }
}

impl From<String> for BlindSpot {
    fn from(text: String) -> BlindSpot {
        BlindSpot::new(BlindSpotKind::Other, Subject::System, text)
    }
}

impl From<&str> for BlindSpot {
    fn from(text: &str) -> BlindSpot {
        text.to_owned().into()
    }
}

impl fmt::Display for BlindSpot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

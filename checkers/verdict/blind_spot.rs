//! A blind spot as data: a tolerated failure, or something that was not checked.
//!
//! A result stores a blind spot as its sentence, which begins with its kind and subject. Only this
//! module writes and reads that beginning.

use std::fmt;

use crate::Subject;

const FAULT: &str = "fault ";
const OPTIONAL_FAULT: &str = "optional fault ";
const NOT_CHECKED: &str = " was not checked: ";

/// Why a verdict covers less than it seems to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BlindSpotKind {
    /// An optional fault did not take effect.
    MissedFault,
    /// A fault had less effect than planned, or an effect that could not be measured.
    WeakFault,
    /// A property does not apply to the system.
    UncheckedProperty,
    /// Any other limit that a checker, a workload or the policy states.
    Other,
}

/// A limit of a verdict. It is displayed as the sentence for
/// [`blind_spot`](crate::CheckResult::blind_spot).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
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

    fn new(kind: BlindSpotKind, subject: Subject, details: &str) -> BlindSpot {
        let details = details.to_owned();
        BlindSpot {
            kind,
            subject,
            details,
        }
    }

    /// Reads a blind spot of a stored result.
    pub fn from_stored(text: &str) -> BlindSpot {
        let fault = |prefix: &str| {
            let (id, details) = text.strip_prefix(prefix)?.split_once(' ')?;
            Some((id.parse().ok()?, details))
        };
        if let Some((id, details)) = fault(OPTIONAL_FAULT) {
            BlindSpot::missed_fault(id, details)
        } else if let Some((id, details)) = fault(FAULT) {
            BlindSpot::weak_fault(id, details)
        } else if let Some((name, why)) = text.split_once(NOT_CHECKED)
            && !name.contains(' ')
        {
            BlindSpot::unchecked_property(name, why)
        } else {
            BlindSpot::new(BlindSpotKind::Other, Subject::System, text)
        }
    }
}

impl fmt::Display for BlindSpot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, &self.subject) {
            (BlindSpotKind::MissedFault, Subject::Fault(id)) => write!(f, "{OPTIONAL_FAULT}{id} ")?,
            (_, Subject::Fault(id)) => write!(f, "{FAULT}{id} ")?,
            (_, Subject::Property(name)) => write!(f, "{name}{NOT_CHECKED}")?,
            _ => {}
        }
        f.write_str(&self.details)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_blind_spot_keeps_its_kind_and_subject() {
        let exit = "fault on n1 exited 2 times with signal 9";
        for spot in [
            BlindSpot::missed_fault(3, "(kill) did not take effect"),
            BlindSpot::weak_fault(12, "(cut): x was not checked: y"),
            BlindSpot::unchecked_property("fault", "no leaders"),
            BlindSpot::new(BlindSpotKind::Other, Subject::System, exit),
        ] {
            assert_eq!(BlindSpot::from_stored(&spot.to_string()), spot);
        }
    }
}

//! Reads the kind and the subject of a blind spot from its sentence, which is all that schema 2 stored.

use checkers::{BlindSpot, BlindSpotKind, Subject};

/// The words before the subject, how to read the subject if there is one, and the words after it.
type Lead = (
    &'static str,
    Option<fn(&str) -> Option<Subject>>,
    &'static str,
);

/// How the sentence of each kind began.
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

pub(super) fn parse(text: &str) -> BlindSpot {
    let known = LEADS
        .iter()
        .find_map(|&(kind, (before, read_subject, after))| {
            let rest = text.strip_prefix(before)?;
            match read_subject {
                Some(read) => Some((kind, read(rest.split_once(after)?.0)?)),
                None => Some((kind, Subject::System)),
            }
        });
    let (kind, subject) = known.unwrap_or((BlindSpotKind::Other, Subject::System));
    BlindSpot {
        kind,
        subject,
        text: text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_blind_spot_gets_its_kind_and_subject() {
        let spot = parse("db on n1 exited 2 times; x was not checked: y");
        let service = Subject::Service {
            name: "db".to_owned(),
            node: "n1".to_owned(),
        };
        assert_eq!(
            (spot.kind, spot.subject),
            (BlindSpotKind::ExcusedExit, service)
        );
        assert_eq!(
            parse("optional fault 3 (cut) missed").subject,
            Subject::Fault(3)
        );
        assert_eq!(parse("no model").kind, BlindSpotKind::Other);
    }
}

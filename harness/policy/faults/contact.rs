//! Checks that each fault affected the system under test, and not only the verification probes.
//!
//! The `touched` field of a fault's `end` event counts what the fault affected, such as packets. It
//! includes a `gap` message if the fault missed the system, and a `remedy` if the suite's
//! configuration is the cause.

use std::collections::BTreeMap;

use analysis::faults::Fault;
use analysis::membership::unused_servers;
use checkers::BlindSpot;
use history::{FaultEvent, ValueRef};
use serde::Deserialize;

use crate::evidence::Evidence;
use crate::{FaultObligation, Obligations};

impl Obligations {
    /// The header parameter that lists the ids of the randomly generated faults.
    pub const RANDOM_FAULTS: &str = "random_faults";
}

#[derive(Default, Deserialize)]
struct MeasuredEffect {
    count: Option<u64>,
    unit: String,
    gap: Option<String>,
    remedy: Option<String>,
}

/// A verified fault, and its measured effect on the system.
struct MeasuredFault<'a> {
    fault: &'a FaultObligation,
    name: &'a str,
    /// Whether the fault is random or optional, so that any other fault can make up for it.
    is_dispensable: bool,
    touched: MeasuredEffect,
}

/// Descriptions of the faults that did not affect the system.
#[derive(Default)]
pub(crate) struct IneffectiveFaults {
    pub(crate) unmet: Vec<String>,
    pub(crate) blind_spots: Vec<BlindSpot>,
}

/// Finds the faults that did not affect the system. Each is an unmet obligation, unless the suite
/// did not cause the miss or another fault compensates: one of the same kind or, in a random plan,
/// any other.
pub(crate) fn find_faults_without_effect(evidence: &Evidence<'_>) -> IneffectiveFaults {
    let all = measured_fault_effects(evidence);
    let mut gaps = IneffectiveFaults::default();
    let mut tolerated: BTreeMap<&str, Vec<&FaultObligation>> = BTreeMap::new();
    for one in &all {
        let (fault, Some(gap)) = (one.fault, &one.touched.gap) else {
            continue;
        };
        let covers_case = |other: &MeasuredFault<'_>| {
            let is_alike = (other.name, &other.touched.unit) == (one.name, &one.touched.unit);
            other.touched.remedy.is_none()
                && (one.is_dispensable
                    || (is_alike && one.touched.count == Some(0) && other.touched.gap.is_none()))
        };
        match &one.touched.remedy {
            Some(remedy) if !all.iter().any(covers_case) => gaps.unmet.push(format!(
                "fault {} ({}) did not take effect: {gap}; {remedy}",
                fault.id, fault.label
            )),
            _ => tolerated.entry(gap).or_default().push(fault),
        }
    }
    // The occurrences of a periodic fault may all have the same gap.
    gaps.unmet.dedup();
    for (gap, faults) in tolerated {
        let (first, more) = (faults[0], faults.len() - 1);
        let more = match more {
            0 => String::new(),
            _ => format!(", and likewise {more} more"),
        };
        let text = format!("({}){more}: {gap}", first.label);
        gaps.blind_spots
            .push(BlindSpot::weak_fault(first.id, &text));
    }
    gaps
}

fn measured_fault_effects<'a>(evidence: &'a Evidence<'_>) -> Vec<MeasuredFault<'a>> {
    let params = &evidence.history.header.params;
    let random = params.get(Obligations::RANDOM_FAULTS);
    let random = random.and_then(|ids| ids.as_array());
    let unused = unused_servers(evidence.history);
    let verified = evidence.faults.iter().filter(|recorded| recorded.held());
    let contact_counts = verified.filter_map(|recorded| {
        let mut planned = evidence.obligations.faults.iter();
        let fault = planned.find(|fault| Some(fault.id) == recorded.id())?;
        let touched = FaultEvent::end(recorded)?.touched().map(ValueRef::to_json);
        let touched = touched.and_then(|touched| serde_json::from_value(touched).ok());
        let mut touched: MeasuredEffect = touched.unwrap_or_default();
        if is_confined_to(&Fault::of(*recorded), &unused) {
            // Whatever was counted there came from schism's status requests, or from an idle server.
            touched.count = Some(0);
            touched.gap = Some(format!(
                "it hit only unused servers or their links: no client or server talked to {}",
                unused.join(" or ")
            ));
            touched.remedy = Some(UNUSED_REMEDY.to_owned());
        }
        Some(MeasuredFault {
            fault,
            name: recorded.begin.f(),
            is_dispensable: random.is_some_and(|ids| ids.contains(&fault.id.into()))
                || evidence.optional.contains(&fault.id),
            touched,
        })
    });
    contact_counts.collect()
}

const UNUSED_REMEDY: &str = "lower `nodes`, and target a server that is used, or its links to the clients, such as \"clients-n1\"";

/// Whether every target of a fault is one of these nodes, or a link of one.
fn is_confined_to(fault: &Fault<'_>, nodes: &[&str]) -> bool {
    let links = Vec::from_iter(fault.effects().into_iter().flat_map(|it| it.links));
    let targets = fault.targets();
    if links.is_empty() {
        !targets.is_empty() && targets.iter().all(|it| nodes.contains(it))
    } else {
        links
            .iter()
            .all(|(from, to)| nodes.iter().any(|it| it == from || it == to))
    }
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryBuilder, Kind, Process};
    use serde_json::{Value, json};

    use super::*;
    use crate::Observation;

    /// Counts the unmet obligations and blind spots for these faults.
    fn count_unmet_obligations_and_blind_spots(
        faults: &[(&str, &Value)],
        random: &[u64],
    ) -> (usize, usize) {
        let mut header = Header::new("register", &[]);
        header
            .params
            .insert(Obligations::RANDOM_FAULTS.to_owned(), json!(random));
        let mut builder = HistoryBuilder::new(header);
        let mut obligations = Obligations::default();
        for (id, &(name, touched)) in (1..).zip(faults) {
            for phase in ["begin", "end"] {
                let value = json!({"id": id, "phase": phase, "verified": true, "touched": touched});
                let event = Event::new(0, Process::nemesis(), Kind::Info, name, value);
                builder.push(&event).unwrap();
            }
            obligations.faults.push(FaultObligation {
                id,
                ..FaultObligation::default()
            });
        }
        builder.push(&obligations.to_event()).unwrap();
        let history = builder.finish();
        let gaps = find_faults_without_effect(&Evidence::read(&history).unwrap().unwrap());
        (gaps.unmet.len(), gaps.blind_spots.len())
    }

    #[test]
    fn an_ineffective_fault_is_tolerated_only_if_a_comparable_one_took_effect() {
        let missed = |unit| json!({"count": 0, "unit": unit, "gap": "none", "remedy": "aim"});
        let (idle, typo) = (missed("packets"), missed("packets on port 1"));
        let hit = json!({"count": 5, "unit": "packets"});
        let uncounted = json!({"count": null, "unit": "packets", "gap": "not counted"});
        let kill = ("kill", &Value::Null);
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &hit), kill], &[]),
            (0, 0)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &idle), kill], &[]),
            (1, 0)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &idle), kill], &[1, 2]),
            (0, 1)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &idle), ("cut", &idle)], &[1, 2]),
            (2, 0)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &idle), ("cut", &hit)], &[]),
            (0, 1)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &typo), ("cut", &hit)], &[]),
            (1, 0)
        );
        assert_eq!(
            count_unmet_obligations_and_blind_spots(&[("cut", &uncounted)], &[]),
            (0, 1)
        );
    }

    #[test]
    fn a_fault_on_unused_servers_alone_did_not_take_effect() {
        for (target, links, unmet) in [
            ("n2,n3", json!([]), 1),
            ("n1,n2", json!([]), 0),
            ("n1-n2", json!([["n1", "n2"], ["n2", "n1"]]), 1),
            ("n1>n2,c1>n1", json!([["n1", "n2"], ["c1", "n1"]]), 0),
        ] {
            let mut builder = HistoryBuilder::new(Header::new("register", &[]));
            for phase in ["begin", "end"] {
                let value = json!({
                    "id": 1, "phase": phase, "verified": true, "target": target,
                    "effects": [{"kind": "cut", "links": links}],
                    "touched": {"count": 18, "unit": "packets"},
                });
                builder
                    .push(&Event::new(0, Process::nemesis(), Kind::Info, "cut", value))
                    .unwrap();
            }
            let unused = Event::new(
                0,
                Process::observer(),
                Kind::Info,
                checkers::UNUSED_SERVERS,
                json!(["n2", "n3"]),
            );
            builder.push(&unused).unwrap();
            let mut obligations = Obligations::default();
            obligations.faults.push(FaultObligation {
                id: 1,
                ..FaultObligation::default()
            });
            builder.push(&obligations.to_event()).unwrap();
            let history = builder.finish();
            let gaps = find_faults_without_effect(&Evidence::read(&history).unwrap().unwrap());
            assert_eq!(gaps.unmet.len(), unmet, "{target}");
        }
    }
}

//! The gaps in service that `availability` accounted for, as one lane for each unit of service.

use std::cmp::Reverse;

use checkers::account::{self, Account, Part};
use history::History;

use super::lane::{Lane, Segment, State};
use crate::text;

/// The maximum number of lanes. An outage of many keys or clients would otherwise fill the page.
const LANES_MAX: usize = 6;

/// A gap in service with its account.
pub struct ServiceGap {
    /// The gap's workload, if the run had several.
    pub workload: Option<String>,
    pub account: Account,
}

/// The gaps of a run, and their lanes.
#[derive(Default)]
pub struct ServiceGaps {
    /// Those over their bound come first, and then those with the most counted time.
    pub gaps: Vec<ServiceGap>,
    pub lanes: Vec<Lane>,
    /// The number of gaps that are on no lane.
    pub left_out: usize,
}

impl ServiceGaps {
    pub fn of(history: &History) -> ServiceGaps {
        ServiceGaps::arrange(history::each_workload(history, |workload, own| {
            let gaps = account::accounts(own)
                .into_iter()
                .map(|account| ServiceGap {
                    workload: workload.map(str::to_owned),
                    account,
                });
            gaps.collect()
        }))
    }

    fn arrange(mut gaps: Vec<ServiceGap>) -> ServiceGaps {
        gaps.sort_by_cached_key(|ServiceGap { account, .. }| {
            let length = account.to.saturating_sub(account.from);
            Reverse((account.is_exceeded(), account.counted(), length))
        });
        let (mut lanes, mut left_out) = (Vec::<Lane>::new(), 0);
        for ServiceGap { workload, account } in &gaps {
            let mut name = match workload {
                Some(workload) => format!("{workload}: {}", account.what),
                None => account.what.clone(),
            };
            // One gap has an account for each bound that applies to it.
            name.extend(
                account
                    .bound
                    .map(|ns| format!(" (bound {})", text::format_duration(ns))),
            );
            let counted = if account.is_exceeded() {
                State::OverBound
            } else {
                State::Counted
            };
            let segments = account.parts.iter().map(|part| segment_of(part, counted));
            match lanes.iter().position(|lane| lane.name == name) {
                Some(at) => lanes[at].segments.extend(segments),
                None if lanes.len() == LANES_MAX => left_out += 1,
                None => lanes.push(Lane {
                    name,
                    segments: segments.collect(),
                    outlived: Vec::new(),
                }),
            }
        }
        for lane in &mut lanes {
            lane.segments.sort_by_key(|segment| segment.from);
        }
        ServiceGaps {
            gaps,
            lanes,
            left_out,
        }
    }
}

fn segment_of(part: &Part, counted: State) -> Segment {
    let (state, label) = match part.excuse {
        Some(excuse) => (State::Excused, excuse.to_string()),
        None => (counted, "counted".to_owned()),
    };
    Segment {
        from: part.from,
        to: part.to,
        state,
        label,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use params::SECOND;

    #[test]
    fn a_gap_over_its_bound_has_the_first_of_a_limited_number_of_lanes() {
        let gap = |key: u64| {
            let (from, to, excuse) = (0, (10 + key) * SECOND, None);
            let account = Account {
                what: format!("no read on key {key}"),
                from,
                to,
                bound: Some(if key == 3 { 1 } else { 200 } * SECOND),
                parts: vec![Part { from, to, excuse }],
            };
            let workload = Some("set".to_owned());
            ServiceGap { workload, account }
        };
        let all = ServiceGaps::arrange((0..100).map(gap).collect());
        assert_eq!(
            (all.lanes.len(), all.left_out),
            (LANES_MAX, 100 - LANES_MAX)
        );
        let lane = |at: usize| (&*all.lanes[at].name, all.lanes[at].segments[0].state);
        assert_eq!(
            lane(0),
            ("set: no read on key 3 (bound 1.00 s)", State::OverBound)
        );
        assert!(lane(1).0.contains("key 99") && lane(1).1 == State::Counted);
    }
}

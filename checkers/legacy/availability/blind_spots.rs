//! Reports the time in which the availability bound was not checked, and makes the verdict
//! `unknown` if that time may hide an outage.

use super::gaps::GapMeter;
use super::measurements::GapMeasurements;
use verdict::words::{self, span};
use verdict::{BlindSpot, BlindSpotKind, Count, Findings, Reason, Subject, Verdict};

/// Notes unchecked periods in the result, and makes it `unknown` if one may hide an outage.
pub(super) fn add_blind_spots(
    mut result: Findings,
    measured: &GapMeasurements<'_, '_>,
    gaps: &GapMeter,
) -> Findings {
    let Some(far) = gaps.inconclusive_gap_length() else {
        return result;
    };
    let property = || Subject::Property("availability".to_owned());
    let mut doubt = None;
    let (run, hidden) = (span(measured.run_ns), measured.suspended_gap.length);
    if measured.suspended_ns > 0 {
        result = result.with(Count::ms("suspended_gap", words::ms(hidden)));
        result = result.blind_spot(BlindSpot::new(
            BlindSpotKind::SuspendedBound,
            property(),
            format!(
                "{} of {run}, for slow links or degraded \
             servers; the longest gap in that time was {}",
                span(measured.suspended_ns),
                span(hidden)
            ),
        ));
    }
    if gaps
        .max_allowed_length(measured.gap)
        .is_some_and(|bound| measured.starting_ns > bound)
    {
        result = result.blind_spot(BlindSpot::new(
            BlindSpotKind::SlowStart,
            property(),
            format!(
                "{}, while servers were starting; set \
             `availability-bound` to limit that time",
                span(measured.starting_ns)
            ),
        ));
    }
    if hidden > far {
        doubt = Some(Reason::Coverage(format!(
            "no write completed for {} while slow links or degraded servers suspended the default \
             bound: set `availability-bound` to the longest gap that you accept",
            span(hidden)
        )));
    }
    if measured.guessed_ns > 0 {
        result = result.blind_spot(BlindSpot::new(
            BlindSpotKind::UnknownQuorum,
            property(),
            format!(
                "{} of {run}, when a group may have lacked a quorum: \
             list each group's `voters` in `status`",
                span(measured.guessed_ns)
            ),
        ));
    }
    if let Some(gap) = measured.ungrouped_gap.filter(|gap| gap.length > 0) {
        let failing = span(gap.length);
        result = result.blind_spot(format_args!(
            "writes whose replies name no `group` were not checked per group; some kept failing \
             for up to {failing}"
        ));
        if gap.length > far {
            doubt = Some(Reason::Coverage(format!(
                "some writes kept failing for {failing}, and replies do not say in which group: \
                 name the `group` in each reply"
            )));
        }
    }
    let unchecked = measured.suspended_ns + measured.guessed_ns;
    if doubt.is_none() && unchecked > measured.run_ns / 2 {
        doubt = Some(Reason::NotApplicable(format!(
            "its bound was suspended for {} of {run}: leave more time without these faults, or set \
             `availability-bound`",
            span(unchecked)
        )));
    }
    if let (Verdict::Valid, Some(doubt)) = (&result.verdict, doubt) {
        result.verdict = Verdict::Unknown(doubt);
    }
    result
}

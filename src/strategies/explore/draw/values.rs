//! Draws parameter values from their declarations alone, so that a new parameter is searched
//! without a rule of its own.

use params::MS;
use params::{Param, ParamKind, exact_ns, parse_duration};
use random::Dice;
use serde_json::Value;
use systems::ValueRange;

/// The range of a count that is off by default.
const COUNTS: (u64, u64) = (1, 1000);
/// The range of an interval that is off by default, in milliseconds: a trial sees it several times.
const INTERVALS_MS: (u64, u64) = (100, 3000);
const RATIOS: &[f64] = &[0.0, 0.1, 0.3, 0.5, 0.7, 0.9];

/// A value for a workload parameter; `None` for text.
pub(super) fn draw_param(dice: &mut Dice, param: &Param) -> Option<Value> {
    Some(match param.kind {
        ParamKind::Bool(default) => (!default).into(),
        ParamKind::Choice(words) => (*dice.pick(&words[1..])?).into(),
        ParamKind::Ratio(_) => (*dice.pick(RATIOS)?).into(),
        ParamKind::Int {
            default,
            least,
            most,
        } => {
            // Now and then, a load far from the usual one.
            let factor = if dice.below(4) == 0 { 16 } else { 4 };
            let (low, high) = match default {
                0 => COUNTS,
                _ => (default.div_ceil(4), default.saturating_mul(factor)),
            };
            dice.log_between(low.max(least), high.min(most)).into()
        }
        ParamKind::Duration {
            default,
            least,
            most,
        } => {
            let ms = |text| parse_duration(text).unwrap_or(0) / MS;
            let (low, high) = match ms(default) {
                0 => INTERVALS_MS,
                _ if ms(least) == 0 && dice.below(4) == 0 => (0, 0),
                default => (default.div_ceil(3), default * 2),
            };
            exact_ns(dice.log_between(low.max(ms(least)), high.min(ms(most))) * MS).into()
        }
        ParamKind::Text(_) => return None,
    })
}

/// One of the two ends of a range, or any value of a list.
pub(super) fn draw_end(dice: &mut Dice, range: &ValueRange) -> Option<Value> {
    match *range {
        ValueRange::Integers(min, max) => Some((*dice.pick(&[min, max])?).into()),
        ValueRange::Durations(min, max) => Some(exact_ns(*dice.pick(&[min, max])?).into()),
        _ => draw_from_range(dice, range),
    }
}

/// A value near the lower or the upper end of a range. A list has no ends.
pub(super) fn draw_near_end(dice: &mut Dice, range: &ValueRange, is_low: bool) -> Option<Value> {
    // A quarter of the range, on a logarithmic scale.
    let part = |min: u64, max: u64| {
        let factor = (max as f64 / min.max(1) as f64).powf(0.25);
        if is_low {
            (min, ((min.max(1) as f64 * factor) as u64).clamp(min, max))
        } else {
            (((max as f64 / factor) as u64).clamp(min, max), max)
        }
    };
    let narrowed = match *range {
        ValueRange::Integers(min, max) => ValueRange::Integers(part(min, max).0, part(min, max).1),
        ValueRange::Durations(min, max) => {
            ValueRange::Durations(part(min, max).0, part(min, max).1)
        }
        _ => range.clone(),
    };
    draw_from_range(dice, &narrowed)
}

/// A value for a system parameter; `None` if the range allows no choice.
pub(super) fn draw_from_range(dice: &mut Dice, range: &ValueRange) -> Option<Value> {
    match range {
        ValueRange::OneOf(values) => dice.pick(values).cloned(),
        ValueRange::Integers(min, max) => Some(dice.log_between(*min, *max).into()),
        ValueRange::Durations(min, max) => {
            let ns = dice.log_between(*min, *max);
            // Two significant digits, so that a plan is easy to read.
            let unit = 10_u64.pow(ns.max(10).ilog10() - 1);
            let rounded = [ns - ns % unit, ns.next_multiple_of(unit)];
            let within = rounded.into_iter().find(|it| (min..=max).contains(&it));
            Some(exact_ns(within.unwrap_or(*min)).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use random::Seed;

    use super::*;

    #[test]
    fn every_workload_parameter_but_text_gets_valid_values_other_than_its_default() {
        let mut dice = Seed::new(1).dice("values");
        let all = workloads::WORKLOADS.iter().flat_map(|one| one.params());
        for param in all.filter(|param| !matches!(param.kind, ParamKind::Text(_))) {
            let values = Vec::from_iter((0..50).filter_map(|_| draw_param(&mut dice, param)));
            for value in &values {
                param.check(value).unwrap();
            }
            let differs = values.iter().any(|value| *value != param.default());
            assert!(differs, "{}", param.name);
        }
    }

    #[test]
    fn durations_near_an_end_are_whole_milliseconds() {
        let mut dice = Seed::new(1).dice("values");
        let range = ValueRange::Durations(500 * MS, 2000 * MS);
        for _ in 0..200 {
            let value = draw_near_end(&mut dice, &range, false).unwrap();
            let ns = parse_duration(value.as_str().unwrap()).unwrap();
            assert!(ns.is_multiple_of(MS), "{value}");
        }
    }

    #[test]
    fn drawn_durations_stay_within_their_range() {
        let mut dice = Seed::new(1).dice("values");
        let range = ValueRange::Durations(125 * MS, 2000 * MS);
        for _ in 0..200 {
            let value = draw_from_range(&mut dice, &range).unwrap();
            let ns = parse_duration(value.as_str().unwrap()).unwrap();
            assert!((125 * MS..=2000 * MS).contains(&ns), "{value}");
        }
    }
}

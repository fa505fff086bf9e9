//! The chart of operations per second: successes as an area, failed and unknown outcomes as lines.

use history::Outcome;
use maud::{Html, html};

use super::axis::{Axis, LEFT, RIGHT, append_to_path, format_decimal, wrap_in_svg};
use super::latency::outcome_class;
use crate::samples::{OUTCOMES, Samples};
use crate::text;

const TOP: f64 = 8.0;
const BOTTOM: f64 = 104.0;

pub fn draw_rate_chart(axis: &Axis<'_>, samples: &Samples) -> Html {
    let rates = samples.completions_per_bin();
    let bins = rates.len();
    let seconds = samples.end as f64 / 1e9 / bins as f64;
    let per_second = |number: u32| {
        if seconds > 0.0 {
            f64::from(number) / seconds
        } else {
            0.0
        }
    };
    let most = rates.iter().flatten().copied().max().unwrap_or(0);
    let top = round_up_axis_maximum(per_second(most));
    let y = |rate: f64| BOTTOM - (BOTTOM - TOP) * (rate / top).clamp(0.0, 1.0);
    // Failure lines are omitted where they would lie on the axis.
    let steps = |outcome: usize, broken: bool| {
        let mut path = String::new();
        let mut pen_down = false;
        let number = |bin: Option<usize>| {
            bin.and_then(|bin| rates.get(bin))
                .map_or(0, |rates| rates[outcome])
        };
        for bin in 0..bins {
            let around = [bin.checked_sub(1), Some(bin), Some(bin + 1)];
            if broken && around.into_iter().all(|bin| number(bin) == 0) {
                pen_down = false;
                continue;
            }
            let from = LEFT + (RIGHT - LEFT) * bin as f64 / bins as f64;
            let to = LEFT + (RIGHT - LEFT) * (bin + 1) as f64 / bins as f64;
            let command = if pen_down { "L" } else { "M" };
            let height = format_decimal(y(per_second(number(Some(bin)))));
            let [from, to] = [from, to].map(format_decimal);
            append_to_path(&mut path, format_args!("{command}{from} {height}H{to}"));
            pen_down = true;
        }
        path
    };
    let content = html! {
        (axis.draw_fault_bands(TOP - 6.0, BOTTOM, false))
        (axis.draw_ticks(TOP - 6.0, BOTTOM))
        @for share in [0.0, 0.5, 1.0] {
            @let height = y(top * share);
            line class="grid" x1=(format_decimal(LEFT)) x2=(format_decimal(RIGHT)) y1=(format_decimal(height)) y2=(format_decimal(height)) {}
            text class="axis" x=(format_decimal(LEFT - 8.0)) y=(format_decimal(height + 4.0)) { (format_rate(top * share)) }
        }
        path class="area" d={ (steps(0, false)) "V" (format_decimal(BOTTOM)) "H" (format_decimal(LEFT)) "z" } {}
        @for (at, outcome) in OUTCOMES.into_iter().enumerate() {
            @if rates.iter().any(|rates| rates[at] > 0) || outcome == Outcome::Ok {
                path class={ "line " (outcome_class(outcome)) } d=(steps(at, outcome != Outcome::Ok)) {}
            }
        }
        (axis.draw_violation_marks(TOP - 6.0, BOTTOM, None))
    };
    let about = format!(
        "Operations per second over time; at most {} of one outcome in a bin of {}.",
        format_rate(per_second(most)),
        text::format_duration(samples.end / bins.max(1) as u64)
    );
    wrap_in_svg(BOTTOM + 16.0, &about, axis, &content)
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up_axis_maximum(rate: f64) -> f64 {
    if rate <= 0.0 {
        return 1.0;
    }
    let power = 10f64.powf(rate.log10().floor());
    [1.0, 2.0, 5.0, 10.0]
        .into_iter()
        .map(|factor| factor * power)
        .find(|&round| round >= rate)
        .unwrap_or(rate)
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rates are never negative"
)]
fn format_rate(rate: f64) -> String {
    if rate == 0.0 || rate >= 10.0 {
        text::format_thousands(rate.round() as u64)
    } else {
        format_decimal(rate)
    }
}

#[cfg(test)]
mod tests {
    use super::round_up_axis_maximum;

    #[test]
    fn axes_end_at_round_numbers() {
        for (rate, round) in [
            (0.0, 1.0),
            (3.0, 5.0),
            (5.0, 5.0),
            (734.0, 1000.0),
            (0.03, 0.05),
        ] {
            assert!((round_up_axis_maximum(rate) - round).abs() < 1e-9, "{rate}");
        }
    }
}

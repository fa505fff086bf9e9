//! The timeline chart: one lane per server, lock holder and unit of service, with fault bands and
//! violation marks.

use maud::{Html, html};

use super::axis::{Axis, LEFT, RIGHT, WIDTH, columns_path, format_decimal, wrap_in_svg};
use crate::ordered::grouped;
use crate::text;
use crate::timeline::{Lane, Segment, State, Timeline};

const TOP: f64 = 32.0;
const LANE: f64 = 18.0;
const STEP: f64 = 24.0;
const GROUP_GAP: f64 = 10.0;
/// The height of the line above a lane of gaps, whose name is too long for the margin.
const HEADING: f64 = 16.0;
const NAME_CHARS_MAX: usize = 13;
const HEADING_CHARS_MAX: usize = 120;
/// A lane with more segments than this is drawn per pixel, without labels.
const SEGMENTS_MAX: usize = 120;
const CHAR_WIDTH: f64 = 6.1;

pub fn draw_lane_chart(axis: &Axis<'_>) -> Html {
    let timeline = axis.timeline;
    let servers = timeline.servers.len() as f64;
    let gap = if timeline.holders.is_empty() {
        0.0
    } else {
        GROUP_GAP
    };
    let service_top = TOP + STEP * (servers + timeline.holders.len() as f64) + gap;
    let service_y = |at: usize| service_top + (HEADING + STEP) * at as f64;
    let bottom = service_y(timeline.service.lanes.len());
    let content = html! {
        defs {
            pattern id="hatch" width="6" height="6" patternUnits="userSpaceOnUse"
                patternTransform="rotate(45)" { rect.hatch width="2" height="6" {} }
        }
        (axis.draw_fault_bands(14.0, bottom, true))
        (axis.draw_ticks(14.0, bottom))
        @for (at, lane) in timeline.servers.iter().enumerate() {
            (draw_lane(axis, lane, &lane.name, TOP + STEP * at as f64))
        }
        @if gap > 0.0 && servers > 0.0 {
            @let y = format_decimal(TOP + STEP * servers + gap / 2.0 - 3.0);
            line class="rule" x1="6" x2=(format_decimal(RIGHT)) y1=(y) y2=(y) {}
        }
        @for (at, lane) in timeline.holders.iter().enumerate() {
            (draw_lane(axis, lane, &lane.name, TOP + STEP * (servers + at as f64) + gap))
        }
        @for (at, lane) in timeline.service.lanes.iter().enumerate() {
            text class="name heading" x=(format_decimal(LEFT)) y=(format_decimal(service_y(at) + HEADING - 4.0)) {
                (truncate_name(&lane.name, HEADING_CHARS_MAX))
            }
            (draw_lane(axis, lane, "gaps", service_y(at) + HEADING))
        }
        (axis.draw_violation_marks(14.0, bottom, Some(26.0)))
    };
    wrap_in_svg(bottom + 16.0, &alt_text(timeline), axis, &content)
}

/// The states that appear on any lane, for the legend. Unobserved time counts only if it is long.
pub fn legend_states(timeline: &Timeline) -> Vec<State> {
    let is_long = |segment: &Segment| (segment.to - segment.from) >= timeline.end / 100;
    let lanes = || {
        timeline
            .servers
            .iter()
            .chain(&timeline.holders)
            .chain(&timeline.service.lanes)
    };
    let all = || lanes().flat_map(|lane| &lane.segments);
    State::ALL
        .into_iter()
        .filter(|state| all().any(|s| s.state == *state && (is_long(s) || *state != State::Unseen)))
        .collect()
}

/// Describes the chart for screen readers. The elections table has the same information.
fn alt_text(timeline: &Timeline) -> String {
    let leaders: Vec<String> = timeline
        .leaderships
        .iter()
        .take(20)
        .map(|leadership| {
            let since = text::format_seconds(leadership.first);
            format!("{} from {since} s", leadership.name())
        })
        .collect();
    let leaders = if leaders.is_empty() {
        "no leader was observed".to_owned()
    } else {
        format!("leaders in order: {}", leaders.join(", "))
    };
    format!(
        "Timeline of {} and {}; {leaders}.",
        text::plural(timeline.servers.len() as u64, "server"),
        text::plural(timeline.holders.len() as u64, "lock holder"),
    )
}

fn draw_lane(axis: &Axis<'_>, lane: &Lane, name: &str, y: f64) -> Html {
    // The wide parts of an account keep their reasons in a dense lane.
    let is_wide_part =
        |it: &&Segment| it.state >= State::Excused && axis.x(it.to) - axis.x(it.from) >= CHAR_WIDTH;
    html! {
        text class="name" x=(format_decimal(LEFT - 8.0)) y=(format_decimal(y + 13.0)) { (truncate_name(name, NAME_CHARS_MAX)) }
        rect class="lane" x=(format_decimal(LEFT)) y=(format_decimal(y)) width=(format_decimal(RIGHT - LEFT))
            height=(format_decimal(LANE)) {}
        @if lane.segments.len() > SEGMENTS_MAX {
            (draw_dense_lane(axis, lane, y))
            @for segment in lane.segments.iter().filter(is_wide_part).take(SEGMENTS_MAX) { (draw_segment(axis, segment, y)) }
        } @else {
            @for segment in &lane.segments { (draw_segment(axis, segment, y)) }
        }
        @for &expiry in &lane.outlived {
            @let x = format_decimal(axis.x(expiry));
            line class="lease" x1=(x) x2=(x) y1=(format_decimal(y - 2.0)) y2=(format_decimal(y + LANE + 2.0)) {
                title { "the lease of " (lane.name) " expired at " (text::format_seconds(expiry)) " s" }
            }
        }
    }
}

fn draw_segment(axis: &Axis<'_>, segment: &Segment, y: f64) -> Html {
    let x = axis.x(segment.from);
    let width = (axis.x(segment.to) - x).max(1.0);
    let title = format!(
        "{}: {}–{} s",
        if segment.label.is_empty() {
            segment.state.display_name()
        } else {
            &segment.label
        },
        text::format_seconds(segment.from),
        text::format_seconds(segment.to)
    );
    let label = fitting_label(segment, width);
    html! {
        @if segment.state != State::Unseen {
            rect class={ "seg " (state_css_class(segment.state)) } x=(format_decimal(x)) y=(format_decimal(y))
                width=(format_decimal(width)) height=(format_decimal(LANE)) { title { (title) } }
            @if is_hatched(segment.state) {
                rect fill="url(#hatch)" pointer-events="none" x=(format_decimal(x)) y=(format_decimal(y))
                    width=(format_decimal(width)) height=(format_decimal(LANE)) {}
            }
        }
        @if let Some(label) = label {
            text class={ "on " (state_css_class(segment.state)) } x=(format_decimal(x + 4.0)) y=(format_decimal(y + 13.0))
                pointer-events="none" { (label) }
        }
    }
}

/// The longest label that fits the segment.
fn fitting_label(segment: &Segment, width: f64) -> Option<String> {
    let short = match segment.label.rsplit_once(' ') {
        Some((_, number)) if number.bytes().all(|b| b.is_ascii_digit()) => number,
        _ => "",
    };
    [segment.label.as_str(), segment.state.display_name(), short]
        .into_iter()
        .find(|label| !label.is_empty() && label.chars().count() as f64 * CHAR_WIDTH + 8.0 <= width)
        .filter(|_| segment.state != State::Unseen || width > 90.0)
        .map(str::to_owned)
}

/// Draws a lane as one path per state. Each pixel column shows its most significant state.
fn draw_dense_lane(axis: &Axis<'_>, lane: &Lane, y: f64) -> Html {
    let mut columns = vec![State::Unseen; WIDTH as usize];
    for segment in &lane.segments {
        let from = axis.x(segment.from) as usize;
        let to = (axis.x(segment.to).ceil() as usize).clamp(from + 1, columns.len());
        for column in &mut columns[from.min(to - 1)..to] {
            *column = (*column).max(segment.state);
        }
    }
    let seen = columns.iter().filter(|&&state| state != State::Unseen);
    html! {
        @for (state, _) in grouped(seen.map(|state| (state, ()))) {
            @let path = columns_path(&columns, state, y, LANE);
            path class={ "seg " (state_css_class(*state)) } d=(path) { title { (state.display_name()) } }
            @if is_hatched(*state) { path fill="url(#hatch)" pointer-events="none" d=(path) {} }
        }
    }
}

pub fn state_css_class(state: State) -> &'static str {
    match state {
        State::Unseen => "unseen",
        State::Follower => "follower",
        State::NoLeader => "noleader",
        State::Silent => "silent",
        State::Down => "down",
        State::Holder => "holder",
        State::Leader => "leader",
        State::StaleHolder | State::StaleLeader => "stale",
        State::Split => "split",
        State::Excused => "excused",
        State::Counted => "counted",
        State::OverBound => "counted over",
    }
}

/// Whether a state is hatched, so that it is recognizable without colour.
pub fn is_hatched(state: State) -> bool {
    matches!(
        state,
        State::StaleHolder | State::StaleLeader | State::Split | State::OverBound
    )
}

fn truncate_name(name: &str, chars_max: usize) -> String {
    if name.chars().count() <= chars_max {
        return name.to_owned();
    }
    let head: String = name.chars().take(chars_max - 1).collect();
    format!("{head}…")
}

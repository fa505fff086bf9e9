//! The cycle of a transaction anomaly, as a ring of transactions with labelled arrows.

use std::f64::consts::{PI, TAU};

use checkers::TransactionEdge;
use maud::{Html, html};

use super::axis::format_decimal;

const VERTEX_RADIUS: f64 = 24.0;
const RING_RADIUS_MIN: f64 = 72.0;
/// The length of the ring per vertex, unless that makes it smaller than the minimum.
const RING_PER_VERTEX: f64 = 100.0;
/// The room around the ring, for vertices and labels.
const MARGIN: f64 = 64.0;
const ARROWHEAD: f64 = 10.0;

/// Draws a cycle clockwise from the left. `link` gives the target of a transaction's vertex.
pub fn draw_cycle(cycle: &[TransactionEdge], link: impl Fn(&str) -> Option<String>) -> Html {
    let count = cycle.len() as f64;
    let radius = (count * RING_PER_VERTEX / TAU).max(RING_RADIUS_MIN);
    let point = |angle: f64, radius: f64| (radius * angle.cos(), radius * angle.sin());
    let pair = |(x, y): (f64, f64)| format!("{} {}", format_decimal(x), format_decimal(y));
    let (step, gap) = (TAU / count, (VERTEX_RADIUS + 2.0) / radius);
    let (width, height) = (
        2.0 * (radius + MARGIN),
        2.0 * (radius + VERTEX_RADIUS + 4.0),
    );
    let description = Vec::from_iter(cycle.iter().map(TransactionEdge::meaning)).join("; ");
    html! {
        svg.cycle width=(format_decimal(width)) role="group" aria-label={ "Cycle: " (description) }
            viewBox={ (pair((-width / 2.0, -height / 2.0))) " " (pair((width, height))) } {
            @for (at, edge) in cycle.iter().enumerate() {
                @let angle = PI + step * at as f64;
                @let (tip, base) = (angle + step - gap, angle + step - gap - ARROWHEAD / radius);
                @let (x, y) = point(angle + step / 2.0, radius + 12.0);
                @let anchor = match x { ..-20.0 => "end", 20.0.. => "start", _ => "middle" };
                g class={ "edge " (edge.label()) } {
                    title { (edge.meaning()) }
                    path.arc d={ "M" (pair(point(angle + gap, radius))) "A" (pair((radius, radius)))
                        " 0 0 1 " (pair(point(base, radius))) } {}
                    path d={ "M" (pair(point(tip, radius))) "L" (pair(point(base, radius - 5.0)))
                        "L" (pair(point(base, radius + 5.0))) "z" } {}
                    text x=(format_decimal(x)) y=(format_decimal(y + 4.0)) text-anchor=(anchor) { (edge.label()) }
                }
                @let (name, part) = edge.source();
                a.vertex href=[link(name)] { (draw_vertex(name, part, point(angle, radius))) }
            }
        }
    }
}

fn draw_vertex(name: &str, part: Option<&str>, (x, y): (f64, f64)) -> Html {
    let baseline = if part.is_some() { y - 1.0 } else { y + 5.0 };
    html! {
        circle cx=(format_decimal(x)) cy=(format_decimal(y)) r=(format_decimal(VERTEX_RADIUS)) {}
        text x=(format_decimal(x)) y=(format_decimal(baseline)) { (name) }
        @if let Some(part) = part {
            text.part x=(format_decimal(x)) y=(format_decimal(y + 11.0)) { (part) }
        }
    }
}

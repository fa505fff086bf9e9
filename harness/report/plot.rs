//! Charts of a run as inline SVG: lanes, latency and rate on a shared time axis, and the cycles of
//! transaction anomalies.
//!
//! Colours come from the page's style sheet, so one chart serves light, dark and print. The size of
//! a chart is bounded by its pixels, not by the length of the run.
//!
//! `page.js` zooms by moving elements along the time axis. It requires every element positioned in
//! time to be a direct child of the SVG, and paths to use `M`, `L` and `H` for positions and `h`
//! for widths.

mod axis;
mod cycle;
mod lanes;
mod latency;
mod rate;

pub use axis::Axis;
pub use cycle::draw_cycle;
pub use lanes::{draw_lane_chart, is_hatched, legend_states, state_css_class};
pub use latency::draw_latency_chart;
pub use rate::draw_rate_chart;

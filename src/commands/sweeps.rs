//! `schism verify` and `schism publish` for sweeps, and for a census of several.
//!
//! ```text
//! <census>/census.json               the names of the sweeps' directories
//! <census>/index.html, summary.md    the table of libraries
//! <census>/<system>/                 a published sweep: sweep.json, its pages and evidence.tar.zst
//! ```

mod check;
mod plan;
mod publish;
mod stage;
mod stored;
#[cfg(test)]
mod tests;
mod verify;

pub(super) use publish::publish;
pub(super) use stored::has_sweeps;
pub(super) use verify::verify;

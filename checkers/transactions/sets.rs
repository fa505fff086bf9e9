//! Encodes large numbers of anti-dependencies with set vertices. A reader of a version precedes all
//! writers of later versions, except itself.
//!
//! A set is a pass-through vertex that leads to writers; there is one for each suffix and each
//! prefix of the writers. A reader points to the full set, or to the two sets that exclude it.
//!
//! ```text
//! writers      w0     w1     w2
//! onward       o0 --> o1 --> o2        reader r:  r --> o0
//! back         b0 <-- b1 <-- b2        reader w1: w1 --> o2, w1 --> b0
//! ```

use crate::graph::{Dep, Edges};
use crate::id::number;

/// Set vertices are used if direct edges would exceed both this and four times the number of
/// readers and writers.
const PAIRS_MAX: usize = 64;

/// Whether set vertices should replace the direct edges between readers and writers.
pub(crate) fn are_worthwhile(readers: usize, writers: usize) -> bool {
    readers * writers > PAIRS_MAX.max(4 * (readers + writers))
}

pub(crate) fn vertex_count(writers: usize) -> usize {
    2 * writers
}

/// Adds the outgoing edges of the writers' set vertices, which are numbered from `first`.
pub(crate) fn add_pass_edges(
    writers: impl ExactSizeIterator<Item = u32>,
    first: u32,
    edges: &mut Edges,
) {
    let count = number(writers.len());
    for (at, writer) in (0..).zip(writers) {
        let (onward, back) = (first + at, first + count + at);
        edges.add(onward, writer, Dep::Pass);
        edges.add(back, writer, Dep::Pass);
        if at + 1 < count {
            edges.add(onward, onward + 1, Dep::Pass);
            edges.add(back + 1, back, Dep::Pass);
        }
    }
}

/// Adds the rw edges from a reader to the set vertices. `own` is its index among the writers, if it
/// is one.
pub(crate) fn add_rw_edges(
    reader: u32,
    own: Option<usize>,
    writers: usize,
    first: u32,
    edges: &mut Edges,
) {
    let Some(own) = own else {
        edges.add(reader, first, Dep::Rw);
        return;
    };
    if own + 1 < writers {
        edges.add(reader, first + number(own + 1), Dep::Rw);
    }
    if own > 0 {
        edges.add(reader, first + number(writers + own - 1), Dep::Rw);
    }
}

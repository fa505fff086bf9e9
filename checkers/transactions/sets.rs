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
use crate::id::to_id;

/// The number of direct reader-to-writer edges up to which auxiliary vertices are never used.
const PAIRS_MAX: usize = 64;

/// Whether direct edges from all readers to all writers are too many, so that auxiliary set
/// vertices should replace them.
pub(crate) fn need_set_vertices(readers: usize, writers: usize) -> bool {
    readers * writers > PAIRS_MAX.max(4 * (readers + writers))
}

pub(crate) fn set_vertex_count(writers: usize) -> usize {
    2 * writers
}

/// Adds the edges from the auxiliary set vertices, numbered from `first`, to the writers that they
/// represent.
pub(crate) fn add_set_member_edges(
    writers: impl ExactSizeIterator<Item = u32>,
    first: u32,
    edges: &mut Edges,
) {
    let count = to_id(writers.len());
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

/// Adds rw edges from a reader to the vertices that represent all other writers. `own` is the
/// reader's index among the writers, if it also wrote.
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
        edges.add(reader, first + to_id(own + 1), Dep::Rw);
    }
    if own > 0 {
        edges.add(reader, first + to_id(writers + own - 1), Dep::Rw);
    }
}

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

/// Products of more pairs than this, and than four times their parts, are written with sets.
const PAIRS_MAX: usize = 64;

/// Whether so many readers and writers make so many edges that sets are better.
pub(crate) fn are_better(readers: usize, writers: usize) -> bool {
    readers * writers > PAIRS_MAX.max(4 * (readers + writers))
}

/// How many sets so many writers have.
pub(crate) fn of(writers: usize) -> usize {
    2 * writers
}

/// The edges of the sets of some writers, which are the vertices from `first` on.
pub(crate) fn add(writers: impl ExactSizeIterator<Item = u32>, first: u32, edges: &mut Edges) {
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

/// The edges from a reader to the sets of so many writers, of which it may be one itself, at `own`.
pub(crate) fn read(reader: u32, own: Option<usize>, writers: usize, first: u32, edges: &mut Edges) {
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

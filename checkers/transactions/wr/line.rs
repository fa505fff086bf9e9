//! Maintains a total order of read and commit points (moments) under precedence constraints.
//!
//! A transaction's commit point has the transaction's index. It reads at the same point or, if
//! split, at an earlier one, indexed after all commit points. The transactions it reads from commit
//! first, as do its session and real-time predecessors if those orders apply. Links add further
//! constraints. The order always satisfies all of them: [`Line::link`] moves a point earlier
//! together with its predecessors, or reports the conflict.
//!
//! ```text
//! w1 w2 r a b        link r before w2:        w1 r w2 a b
//! ```

use std::collections::BTreeSet;

use super::moments::{Moments, OrderQuery, Pair};
use crate::anomalies::Needs;
use crate::id::number;
use crate::input::NEVER;
use crate::registers::INIT;

/// What something follows from.
#[derive(Debug, Clone, Default)]
pub(super) struct Causes {
    /// Links that were added.
    pub(super) links: BTreeSet<u32>,
    /// Transactions.
    pub(super) txns: BTreeSet<u32>,
    /// Transactions that come after others because they began after those had ended.
    pub(super) began: BTreeSet<u32>,
}

impl Causes {
    pub(super) fn extend(&mut self, more: Causes) {
        self.links.extend(more.links);
        self.txns.extend(more.txns);
        self.began.extend(more.began);
    }
}

/// A moment that has to be before another because one of two had to.
struct Link {
    pair: Pair,
    /// The last one before it that ends at the same moment.
    older: u32,
    /// Why the other way out was closed.
    causes: Causes,
    /// The other way out, if it was not tried.
    other: Option<Pair>,
}

/// No link.
const NONE: u32 = u32::MAX;
/// No link, but real time.
const TIME: u32 = u32::MAX - 1;

/// All moments, in an order that agrees with what has to be before what.
pub(super) struct Line<'a> {
    asked: OrderQuery<'a>,
    /// Real time as far as it is kept: for each transaction the first that began after it had
    /// ended, and when it began itself, which is its number.
    pub(super) after: Vec<u32>,
    pub(super) began: Vec<u32>,
    pub(super) order: Vec<u32>,
    places: Vec<u32>,
    links: Vec<Link>,
    /// The last link that ends at each moment.
    latest: Vec<u32>,
    /// The round in which each moment was last found to be before something, and by which moment
    /// and link.
    rounds: Vec<u32>,
    by: Vec<(u32, u32)>,
    round: u32,
    rest: Vec<u32>,
    /// How many moments were looked at.
    pub(super) looks: u64,
}

impl<'a> Line<'a> {
    /// These transactions in a line, which agrees with what they read and the orders that count.
    pub(super) fn new(asked: OrderQuery<'a>, txns: &[u32], after: Vec<u32>) -> Line<'a> {
        let moments = match asked.moments {
            Moments::One => asked.registers.len(),
            _ => 2 * asked.registers.len(),
        };
        let mut line = Line {
            asked,
            began: (0..).take(after.len()).collect(),
            after,
            order: Vec::with_capacity(moments),
            places: vec![NEVER; moments],
            links: Vec::new(),
            latest: vec![NONE; moments],
            rounds: vec![0; moments],
            by: vec![(0, 0); moments],
            round: 0,
            rest: Vec::new(),
            looks: 0,
        };
        for &txn in txns {
            let begin = asked.begin(txn);
            for moment in [begin, txn] {
                if line.places[moment as usize] == NEVER {
                    line.places[moment as usize] = number(line.order.len());
                    line.order.push(moment);
                }
            }
        }
        line
    }

    pub(super) fn heap_bytes(&self) -> u64 {
        (24 * self.places.len() + 8 * self.began.len()) as u64
    }

    pub(super) fn place(&self, moment: u32) -> usize {
        self.places[moment as usize] as usize
    }

    /// Has one moment before another from now on. What is against it, if it cannot be.
    pub(super) fn link(
        &mut self,
        pair: Pair,
        causes: Causes,
        other: Option<Pair>,
    ) -> Result<(), Causes> {
        if self.place(pair.0) > self.place(pair.1) {
            if self.is_circular(pair) {
                return Err(self.way(pair));
            }
            self.bring_forward(pair);
        }
        self.add(pair, causes, other);
        Ok(())
    }

    fn add(&mut self, pair: Pair, causes: Causes, other: Option<Pair>) {
        let latest = &mut self.latest[pair.1 as usize];
        let older = std::mem::replace(latest, number(self.links.len()));
        self.links.push(Link {
            pair,
            older,
            causes,
            other,
        });
    }

    /// Does not keep it any more that these began after others had ended, nor what followed from
    /// that.
    pub(super) fn free(&mut self, txns: &BTreeSet<u32>) {
        for &txn in txns {
            self.began[txn as usize] = 0;
        }
        for link in self.links.drain(..) {
            self.latest[link.pair.1 as usize] = NONE;
        }
    }

    /// Takes back all links but those that follow from no choice.
    pub(super) fn begin_afresh(&mut self) {
        let links = std::mem::take(&mut self.links);
        for link in &links {
            self.latest[link.pair.1 as usize] = NONE;
        }
        for link in links {
            if link.other.is_none() && link.causes.links.is_empty() {
                self.add(link.pair, link.causes, None);
            }
        }
    }

    /// Takes back a link and all later ones. What it followed from, and the other way out.
    pub(super) fn take_back(&mut self, link: u32) -> (Causes, Option<Pair>) {
        loop {
            let last = self.links.pop().expect("a link that was added");
            self.latest[last.pair.1 as usize] = last.older;
            if self.links.len() == link as usize {
                return (last.causes, last.other);
            }
        }
    }

    /// Marks all from the second moment to the first that have to be before the first. Whether the
    /// second is among them.
    fn is_circular(&mut self, (from, to): Pair) -> bool {
        let (low, high) = (self.place(to), self.place(from));
        self.looks += (high - low) as u64;
        self.round += 1;
        self.rounds[from as usize] = self.round;
        // The marked one that began last: all that had ended before are marked too.
        let mut last_begun: Option<(u32, u32)> = None;
        for place in (low..=high).rev() {
            let moment = self.order[place];
            let (txn, reads, commits) = self.asked.what(moment);
            if self.rounds[moment as usize] != self.round {
                let ended = |&(begun, _): &(u32, u32)| self.after[txn as usize] <= begun;
                match last_begun.filter(ended) {
                    Some((_, later)) if commits => self.mark(moment, (later, TIME)),
                    _ => continue,
                }
            }
            if moment == to {
                return true;
            }
            if reads {
                self.mark_read(txn, moment);
                let began = self.began[txn as usize];
                if last_begun.is_none_or(|last| last.0 < began) {
                    last_begun = Some((began, moment));
                }
            } else {
                self.mark(self.asked.begin(txn), (moment, NONE));
            }
            let mut link = self.latest[moment as usize];
            while link != NONE {
                let Link { pair, older, .. } = self.links[link as usize];
                self.mark(pair.0, (moment, link));
                link = older;
            }
        }
        false
    }

    fn mark_read(&mut self, txn: u32, moment: u32) {
        let registers = self.asked.registers;
        for read in registers.reads(txn) {
            if read.writer != INIT {
                self.mark(read.writer, (moment, NONE));
            }
        }
        let previous = registers.previous[txn as usize];
        if self.asked.needs > Needs::Data && previous != NEVER {
            self.mark(previous, (moment, NONE));
        }
    }

    fn mark(&mut self, moment: u32, by: (u32, u32)) {
        let at = moment as usize;
        if self.rounds[at] != self.round {
            self.rounds[at] = self.round;
            self.by[at] = by;
        }
    }

    /// The way by which the second was found to be before the first.
    fn way(&self, (from, to): Pair) -> Causes {
        let mut causes = Causes::default();
        let mut moment = to;
        loop {
            causes.txns.insert(self.asked.what(moment).0);
            if moment == from {
                return causes;
            }
            let (later, link) = self.by[moment as usize];
            if link == TIME {
                causes.began.insert(self.asked.what(later).0);
            } else if link != NONE {
                causes.links.insert(link);
            }
            moment = later;
        }
    }

    /// Puts what is marked before what is not.
    fn bring_forward(&mut self, (from, to): Pair) {
        let (low, high) = (self.place(to), self.place(from));
        let mut next = low;
        self.rest.clear();
        for place in low..=high {
            let moment = self.order[place];
            if self.rounds[moment as usize] == self.round {
                self.order[next] = moment;
                next += 1;
            } else {
                self.rest.push(moment);
            }
        }
        self.order[next..=high].copy_from_slice(&self.rest);
        for place in low..=high {
            self.places[self.order[place] as usize] = number(place);
        }
    }
}

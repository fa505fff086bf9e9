//! A gap between two served requests, split into the time that counts and the time that is excused.
//!
//! An excuse can only relabel time that still counts, so the parts always add up to the gap.

use std::fmt;

use analysis::spans::{Spans, covered_ns, join, within};
use verdict::words::{ms, span};

use crate::reason::{Excuse, Reason};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    pub from: u64,
    pub to: u64,
    /// `None` if the time counts.
    pub excuse: Option<Excuse>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Account {
    /// What was missing, such as "no write".
    pub what: String,
    pub from: u64,
    pub to: u64,
    pub bound: Option<u64>,
    /// In order, and without holes.
    pub parts: Vec<Part>,
}

impl Account {
    /// A gap in which all time counts.
    pub(crate) fn new(what: String, (from, to): (u64, u64), bound: Option<u64>) -> Account {
        let parts = Vec::from_iter((from < to).then_some(Part {
            from,
            to,
            excuse: None,
        }));
        Account {
            what,
            from,
            to: to.max(from),
            bound,
            parts,
        }
    }

    /// Excuses the time in these spans that still counts.
    pub(crate) fn excuse(&mut self, spans: &Spans, excuse: Excuse) {
        if within(spans, self.from, self.to).next().is_none() {
            return;
        }
        for mut rest in std::mem::take(&mut self.parts) {
            if rest.excuse.is_none() {
                for (from, to) in within(spans, rest.from, rest.to) {
                    self.push(Part { to: from, ..rest });
                    self.push(Part {
                        from,
                        to,
                        excuse: Some(excuse),
                    });
                    rest.from = to;
                }
            }
            self.push(rest);
        }
    }

    /// Excuses this much of the time that still counts, for a reason that has no exact place.
    pub(crate) fn excuse_total(&mut self, ns: u64, excuse: Excuse) {
        self.excuse_total_since(0, ns, excuse);
    }

    /// The same for the time after `since`. Any rest covers time that only a busy host has excused.
    pub(crate) fn excuse_total_since(&mut self, since: u64, mut ns: u64, excuse: Excuse) {
        for replaced in [None, Some(Reason::BusyHost.by(None))] {
            for part in std::mem::take(&mut self.parts) {
                let from = since.clamp(part.from, part.to);
                let to = if part.excuse == replaced {
                    from.saturating_add(ns).min(part.to)
                } else {
                    from
                };
                ns -= to - from;
                self.push(Part { to: from, ..part });
                self.push(Part {
                    from,
                    to,
                    excuse: Some(excuse),
                });
                self.push(Part { from: to, ..part });
            }
        }
    }

    fn push(&mut self, part: Part) {
        match self.parts.last_mut() {
            _ if part.from >= part.to => {}
            Some(last) if last.excuse == part.excuse && last.to == part.from => last.to = part.to,
            _ => self.parts.push(part),
        }
    }

    pub(crate) fn counted_spans(&self) -> Spans {
        let counted = self.parts.iter().filter(|part| part.excuse.is_none());
        counted.map(|part| (part.from, part.to)).collect()
    }

    /// Drops the parts of earlier gaps that were added to this one.
    pub(crate) fn without_earlier_gaps(mut self) -> Account {
        self.parts.retain_mut(|part| {
            part.from = part.from.max(self.from);
            part.from < part.to
        });
        self
    }

    pub(crate) fn length(&self) -> u64 {
        self.to - self.from
    }

    pub(crate) fn time_for(&self, reason: Option<Reason>) -> u64 {
        let parts = self
            .parts
            .iter()
            .filter(|it| it.excuse.map(|it| it.reason) == reason);
        parts.map(|part| part.to - part.from).sum()
    }

    /// The time that counts toward the bound.
    pub fn counted(&self) -> u64 {
        self.time_for(None)
    }

    /// The time that would count if the host had not been busy.
    pub(crate) fn counted_at_most(&self) -> u64 {
        self.counted() + self.time_for(Some(Reason::BusyHost))
    }

    /// The time in which clients wanted service, whether or not it counts.
    pub(crate) fn waited(&self) -> u64 {
        self.length() - self.time_for(Some(Reason::NoDemand))
    }

    pub fn is_exceeded(&self) -> bool {
        self.bound.is_some_and(|bound| self.counted() > bound)
    }

    /// The parts in words: "4.0 s for an election, 15.0 s counted".
    pub(crate) fn breakdown(&self) -> String {
        let mut parts = describe_totals(&totals(&self.parts));
        parts.push(format!("{} counted", span(self.counted())));
        parts.join(", ")
    }
}

/// The excused time by reason, in order of first occurrence. A fault is named if it is the only one.
/// Overlapping parts count once: an outage of the system is also one of each of its groups.
pub(crate) fn totals<'a>(parts: impl IntoIterator<Item = &'a Part>) -> Vec<(Excuse, u64)> {
    let mut totals: Vec<(Excuse, Spans)> = Vec::new();
    for part in parts {
        let Some(excuse) = part.excuse else { continue };
        match totals.iter_mut().find(|it| it.0.reason == excuse.reason) {
            Some((first, spans)) => {
                first.fault = first.fault.filter(|_| *first == excuse);
                spans.push((part.from, part.to));
            }
            None => totals.push((excuse, vec![(part.from, part.to)])),
        }
    }
    let total = |(excuse, spans)| (excuse, covered_ns(&join(spans), 0, u64::MAX));
    totals.into_iter().map(total).collect()
}

pub(crate) fn describe_totals(totals: &[(Excuse, u64)]) -> Vec<String> {
    Vec::from_iter(
        totals
            .iter()
            .filter(|it| ms(it.1) > 0)
            .map(|(excuse, ns)| format!("{} {excuse}", span(*ns))),
    )
}

impl Account {
    /// What was not served, and for how long.
    pub fn headline(&self) -> String {
        format!("{} for {}", self.what, span(self.length()))
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.headline(), self.breakdown())?;
        self.bound
            .map_or(Ok(()), |ns| write!(f, "; the bound is {}", span(ns)))
    }
}

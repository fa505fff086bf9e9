//! When servers showed that they were not ready, which an election timeout says nothing about.

use std::collections::BTreeMap;

use analysis::error_codes::{error_code, is_client_side_error};
use analysis::leaders::View;
use analysis::spans::{Spans, join};
use history::{EventRef, History, ValueRef};

use crate::params::SECOND;
use crate::readiness::{last_advance, rounds};
use crate::suspicion::{Experiment, Symptom, asserts};

/// How long a server may start in a history without recorded bounds.
const START_DEFAULT: u64 = 60 * SECOND;

/// When a server was asked and, if it was not ready, when that became known.
type Contact = (u64, Option<u64>);

pub(crate) struct Startup<'a, 'h> {
    history: &'h History,
    statuses: &'a [EventRef<'h>],
    limit: u64,
    /// The nodes that `server-recovery` finds unready at the end; `None` stands for all of them.
    reported: Vec<Option<String>>,
    contacts: BTreeMap<String, Vec<Contact>>,
}

impl<'a, 'h> Startup<'a, 'h> {
    pub(crate) fn of(history: &'h History, statuses: &'a [EventRef<'h>]) -> Startup<'a, 'h> {
        let is_asserted = asserts(history, "server-recovery");
        let last = rounds(history)
            .pop()
            .filter(|_| is_asserted)
            .into_iter()
            .flat_map(|it| it.1);
        Startup {
            history,
            statuses,
            limit: Experiment::of(history).map_or(START_DEFAULT, |it| it.bounds.start_ns),
            reported: last.map(|it| it.node).collect(),
            contacts: BTreeMap::new(),
        }
    }

    /// Until when a server that was restarted at this time was starting.
    pub(crate) fn ready_at(&mut self, server: &str, restarted: u64) -> u64 {
        let contacts = self.contacts.entry(server.to_owned());
        let contacts = contacts.or_insert_with(|| contacts_of(self.history, self.statuses, server));
        let later = &contacts[contacts.partition_point(|it| it.0 < restarted)..];
        let until = later.iter().map_while(|it| it.1).max().unwrap_or(restarted);
        self.limited(server, (restarted, until)).1
    }

    /// When a server was not ready or knew no leader, by its status or by the checks after healing.
    pub(crate) fn unready(&self, server: &str, healed: u64) -> Spans {
        let has_leaders = self
            .statuses
            .iter()
            .any(|&it| View::of(it).leader.is_some());
        let statuses = views_from(self.statuses, server).map(|view| {
            let knows_none = view
                .event
                .value()
                .get("leader")
                .is_some_and(ValueRef::is_null);
            let is_electing = has_leaders && knows_none && view.event.key().is_none();
            (view.asked, is_electing || !view.is_ready())
        });
        let checks = rounds(self.history)
            .into_iter()
            .enumerate()
            .map(|(at, (event, reasons))| {
                let is_unready = reasons.iter().any(|it| {
                    matches!(it.symptom, Symptom::NotReady | Symptom::NoLeader)
                        && it.node.as_ref().is_none_or(|node| node == server)
                });
                (
                    if at == 0 {
                        healed.min(event.time())
                    } else {
                        event.time()
                    },
                    is_unready,
                )
            });
        let spans = join([spans_of(statuses), spans_of(checks)].concat());
        Spans::from_iter(spans.into_iter().map(|span| self.limited(server, span)))
    }

    /// A start excuses only as long as it may go without progress, unless it is a violation of its own.
    fn limited(&self, server: &str, (from, to): (u64, u64)) -> (u64, u64) {
        match self
            .reported
            .iter()
            .any(|it| it.as_ref().is_none_or(|node| node == server))
        {
            true => (from, to),
            false if to.saturating_sub(from) <= self.limit => (from, to),
            false => {
                let advanced =
                    Some(last_advance(self.history, Some(server))).filter(|&at| at <= to);
                (
                    from,
                    to.min(from.max(advanced.unwrap_or(0)).saturating_add(self.limit)),
                )
            }
        }
    }
}

/// The time from each positive sample to the next sample. The last one stays valid for a second.
fn spans_of(samples: impl Iterator<Item = (u64, bool)>) -> Spans {
    let (mut samples, mut spans) = (samples.peekable(), Spans::new());
    while let Some((from, is_positive)) = samples.next() {
        let to = samples
            .peek()
            .map_or(from.saturating_add(SECOND), |next| next.0);
        spans.extend((is_positive && from < to).then_some((from, to)));
    }
    spans
}

fn views_from<'h>(statuses: &[EventRef<'h>], server: &str) -> impl Iterator<Item = View<'h>> {
    let own = statuses
        .iter()
        .filter(move |it| it.node().unwrap_or("") == server);
    own.copied().map(View::of)
}

/// The requests for `status`, or the clients' requests in a system without one.
fn contacts_of(history: &History, statuses: &[EventRef<'_>], server: &str) -> Vec<Contact> {
    if !statuses.is_empty() {
        return views_from(statuses, server)
            .map(|it| (it.asked, (!it.is_ready()).then(|| it.event.time())))
            .collect();
    }
    let sent = history.ops().filter(|op| !is_client_side_error(op));
    let own = sent.filter(|op| op.node().is_none_or(|node| node == server));
    own.map(|op| {
        let failure = op
            .completion
            .filter(|_| error_code(&op) == Some("unreachable"));
        (op.start(), failure.map(EventRef::time))
    })
    .collect()
}

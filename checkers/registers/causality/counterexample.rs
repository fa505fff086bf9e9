//! Builds the counterexample for a causality violation.

use history::History;

use super::{Inconsistency, Link, Sessions};
use crate::registers::accesses::Registers;
use crate::registers::constraints::Before;
use crate::words::{self, ROWS_MAX, Story};
use crate::{CheckResult, Subject, ViolationKind};

const CYCLIC_READS: ViolationKind = ViolationKind::new(
    "reads-saw-writes-that-depend-on-them",
    "Reads saw writes that depend on them",
);
const CONTRADICTORY_ORDERS: ViolationKind =
    ViolationKind::new("sessions-saw-the-writes-to", "Sessions saw the writes to");

/// The `invalid` verdict for a violation, with the accesses that show it.
pub(crate) fn explain(
    history: &History,
    registers: &Registers,
    sessions: &Sessions,
    violation: &Inconsistency,
) -> CheckResult {
    let explainer = Explainer {
        history,
        registers,
        sessions,
    };
    match violation {
        Inconsistency::Initial { write, read } => {
            let summary = format!(
                "{}, the initial value, although the write of {} was in its causal past",
                explainer.describe_access(*read),
                explainer.format_value(*write)
            );
            let kind = |story: &Story| story.kind_involving(history, &["read", "write"]);
            let path = explainer.causal_path(*write, *read);
            explainer.build_verdict(&path, kind, explainer.client(*read), summary)
        }
        Inconsistency::Cycle(cycle) => explainer.explain_cycle(cycle),
    }
}

struct Explainer<'r> {
    history: &'r History,
    registers: &'r Registers,
    sessions: &'r Sessions,
}

impl Explainer<'_> {
    fn format_value(&self, index: u32) -> String {
        self.registers
            .format_value(self.history, &self.registers.accesses[index as usize])
    }

    fn client(&self, index: u32) -> Subject {
        let access = self.registers.accesses[index as usize];
        Subject::client(self.history.event(access.event as usize))
    }

    fn format_key(&self, index: u32) -> String {
        self.registers
            .format_key(self.history, self.registers.accesses[index as usize].key)
    }

    /// Describes an access: `A read 1 of key x` or `A wrote 1 to key x`.
    fn describe_access(&self, index: u32) -> String {
        let access = self.registers.accesses[index as usize];
        let who = words::who(self.history.event(access.event as usize));
        let (value, key) = (self.format_value(index), self.format_key(index));
        if access.is_write {
            format!("{who} wrote {value} to {key}")
        } else {
            format!("{who} read {value} of {key}")
        }
    }

    fn explain_cycle(&self, cycle: &[Before<Link>]) -> CheckResult {
        let missed = |edge: &&Before<Link>| matches!(edge.why, Link::Missed(_));
        let (kind, subject, summary) = match (
            cycle.iter().find(missed),
            cycle.iter().filter(missed).count(),
        ) {
            (
                Some(Before {
                    from,
                    why: Link::Missed(read),
                    ..
                }),
                1,
            ) => (
                None,
                self.client(*read),
                format!(
                    "{}, although {}, which was written after it, was in its causal past",
                    self.describe_access(*read),
                    self.format_value(*from)
                ),
            ),
            (None, _) => (
                Some(CYCLIC_READS),
                Subject::System,
                CYCLIC_READS.to_string(),
            ),
            (Some(one), _) => (
                Some(CONTRADICTORY_ORDERS),
                Subject::System,
                format!(
                    "{CONTRADICTORY_ORDERS} {} in contradictory orders",
                    self.format_key(one.from)
                ),
            ),
        };
        let mut indices: Vec<u32> = Vec::new();
        for edge in cycle {
            match edge.why {
                Link::Session | Link::ReadsFrom => indices.extend([edge.from, edge.to]),
                Link::Past => indices.extend(self.causal_path(edge.from, edge.to)),
                Link::Missed(read) => {
                    indices.extend(self.causal_path(edge.from, read));
                    indices.push(edge.to);
                }
            }
        }
        self.build_verdict(
            &self.without_intermediate_accesses(&indices, cycle),
            |story| kind.unwrap_or_else(|| story.kind_involving(self.history, &["read"])),
            subject,
            summary,
        )
    }

    /// Omits the accesses that the cycle only passes through within a session.
    fn without_intermediate_accesses(&self, indices: &[u32], cycle: &[Before<Link>]) -> Vec<u32> {
        let mut relevant: Vec<u32> = indices.to_vec();
        relevant.sort_unstable();
        relevant.dedup();
        // An access whose incoming and outgoing edges are both session order.
        let is_intermediate = |index: &u32| {
            let into = cycle.iter().find(|edge| edge.to == *index);
            let out = cycle.iter().find(|edge| edge.from == *index);
            let is_step =
                |edge: Option<&Before<Link>>| edge.is_some_and(|edge| edge.why == Link::Session);
            let is_read = cycle.iter().any(|edge| edge.why == Link::Missed(*index));
            is_step(into) && is_step(out) && !is_read
        };
        relevant.retain(|index| !is_intermediate(index));
        relevant
    }

    /// A causal path between two accesses, both included, that crosses the fewest sessions. It
    /// lists the accesses at which it leaves one session and enters the next.
    fn causal_path(&self, from: u32, to: u32) -> Vec<u32> {
        /// A reads-from edge visited by the search.
        struct PathStep {
            write: u32,
            read: u32,
            parent: usize,
        }
        let sessions = self.sessions;
        let mut scanned: Vec<u32> = vec![0; sessions.count()];
        let mut reached = vec![PathStep {
            write: to,
            read: to,
            parent: 0,
        }];
        let mut at = 0;
        while at < reached.len() {
            let end = reached[at].write;
            let session = sessions.session_of(end);
            if session == sessions.session_of(from)
                && sessions.position_in_session(from) <= sessions.position_in_session(end)
            {
                let mut path = vec![from];
                while at != 0 {
                    path.extend([reached[at].write, reached[at].read]);
                    at = reached[at].parent;
                }
                path.push(to);
                path.dedup();
                return path;
            }
            let upto = sessions.position_in_session(end) + 1;
            let since = scanned[session as usize].min(upto);
            scanned[session as usize] = scanned[session as usize].max(upto);
            for &read in &sessions.access_indices(session)[since as usize..upto as usize] {
                let access = self.registers.accesses[read as usize];
                let write = self.registers.source_write(&access);
                if let Some(write) = write.filter(|&write| sessions.session_of(write) != session) {
                    reached.push(PathStep {
                        write,
                        read,
                        parent: at,
                    });
                }
            }
            at += 1;
        }
        vec![from, to]
    }

    fn build_verdict(
        &self,
        indices: &[u32],
        kind: impl FnOnce(&Story) -> ViolationKind,
        subject: Subject,
        summary: String,
    ) -> CheckResult {
        let mut story = Story::default();
        for &index in indices {
            let access = self.registers.accesses[index as usize];
            story.add(access.last_event(self.history), self.describe_access(index));
        }
        story.add_faults_within(self.history);
        let kind = kind(&story);
        let result = CheckResult::invalid(story.violation(kind, subject, summary));
        if indices.len() > ROWS_MAX {
            result.note(format!(
                "showing {ROWS_MAX} of the {} operations involved",
                indices.len()
            ))
        } else {
            result
        }
    }
}

//! The intervals in which a server's state was read just before the server was removed from the
//! cluster.
//!
//! Two `member-read` observer events on the server's node enclose each interval:
//! `{"phase":"begin"}` and `{"phase":"end","complete":true,"disturbed":false}`. The server must
//! catch up with all writes acknowledged before the first event. The workload continues meanwhile,
//! so the reads use separate processes, whose names begin with `reader`.

use crate::{EventRef, History, Op, Process, ValueRef};

/// The function name of the observer events that delimit a [`MemberRead`].
pub const MEMBER_READ: &str = "member-read";

/// An interval in which a server's state was read just before its removal from the cluster.
#[derive(Clone, Copy)]
pub struct MemberRead<'h> {
    /// The server that is about to be removed.
    pub node: &'h str,
    /// The event that begins the interval. The server must return all writes acknowledged before
    /// it.
    pub begin: EventRef<'h>,
    /// Whether the server caught up, or refused reads, before the time limit.
    pub is_complete: bool,
    /// Whether another fault may have kept the server from catching up.
    pub is_disturbed: bool,
    /// The event that ends the interval.
    pub end: EventRef<'h>,
}

impl<'h> MemberRead<'h> {
    /// All completed intervals of a history, in order.
    pub fn all(history: &'h History) -> Vec<MemberRead<'h>> {
        let events = history.harness_events();
        let events = events.filter(|event| event.is_observer() && event.f() == MEMBER_READ);
        let events: Vec<EventRef<'h>> = events.collect();
        let pairs = events.windows(2).filter_map(|pair| {
            let (begin, end) = (pair[0], pair[1]);
            let flag = |name| end.value().get(name).and_then(ValueRef::as_bool);
            Some(MemberRead {
                node: begin.node()?,
                begin,
                end,
                is_complete: flag("complete")?,
                is_disturbed: flag("disturbed")?,
            })
        });
        pairs.collect()
    }

    /// The reads of the server during this interval.
    pub fn ops(self) -> impl Iterator<Item = Op<'h>> {
        let ops = self.begin.history().ops();
        ops.skip_while(move |op| op.invoke.index() < self.begin.index())
            .take_while(move |op| op.invoke.index() < self.end.index())
            .filter(|op| op.is_member_read())
    }
}

impl Op<'_> {
    /// Whether this operation reads a server that is about to be removed, concurrently with the
    /// workload.
    pub fn is_member_read(self) -> bool {
        matches!(self.invoke.process(), Process::Name(name) if name.starts_with("reader-"))
            && self.invoke.history().header.is_of_run()
    }
}

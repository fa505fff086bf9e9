//! The periods in which a server was read just before it was removed from the cluster.
//!
//! Two `member-read` observer events on the server's node enclose each period: `{"phase":"begin"}`
//! and `{"phase":"end","complete":true,"disturbed":false}`. The first is the marker: the server
//! must catch up with all writes acknowledged before it. The workload continues meanwhile, so the
//! reads use separate processes, whose names begin with `reader`.

use crate::{EventRef, History, Op, Process, ValueRef};

/// The function of the observer events.
pub const MEMBER_READ: &str = "member-read";

/// One period in which a departing server was read.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct MemberRead<'h> {
    /// The departing server.
    pub node: &'h str,
    /// The marker event that begins the period.
    pub begin: EventRef<'h>,
    /// Whether the server caught up, or refused reads, before the time limit.
    pub is_complete: bool,
    /// Whether another fault may have kept the server from catching up.
    pub is_disturbed: bool,
    /// The event that ends the period.
    pub end: EventRef<'h>,
}

impl<'h> MemberRead<'h> {
    /// All completed periods of a history, in order.
    pub fn all(history: &'h History) -> Vec<MemberRead<'h>> {
        let events = history.events();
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

    /// The reads of this period.
    pub fn ops(self) -> impl Iterator<Item = Op<'h>> {
        let ops = self.begin.history().ops();
        ops.skip_while(move |op| op.invoke.index() < self.begin.index())
            .take_while(move |op| op.invoke.index() < self.end.index())
            .filter(|op| op.is_member_read())
    }
}

impl Op<'_> {
    /// Whether this operation reads a departing server, concurrently with the workload.
    pub fn is_member_read(self) -> bool {
        matches!(self.invoke.process(), Process::Name(name) if name.starts_with("reader-"))
            && self.invoke.history().header.is_of_run()
    }
}

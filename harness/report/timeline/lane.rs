//! The rows of the timeline chart, and the states that they show.

/// One row of the timeline chart, for a server, a lock holder or a unit of service.
pub struct Lane {
    /// The node, the client and its lock, or what was not served.
    pub name: String,
    /// The lane's states, in order and without overlaps.
    pub segments: Vec<Segment>,
    /// The lease expiry times at which the client still believed that it held the lock, in ns.
    pub outlived: Vec<u64>,
}

impl Lane {
    pub(super) fn has_observations(&self) -> bool {
        self.segments
            .iter()
            .any(|segment| segment.state != State::Unseen)
    }
}

/// An interval of a lane with one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// The start time, in ns.
    pub from: u64,
    /// The end time, in ns.
    pub to: u64,
    /// The state during the interval.
    pub state: State,
    /// The text to draw on the segment: `LEADER term 4`.
    pub label: String,
}

/// The state of a node, a client or a gap in service, in ascending order of significance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// The node was not polled recently.
    Unseen,
    /// The node reported another node as the leader.
    Follower,
    /// The node reported that it knows no leader.
    NoLeader,
    /// The node did not respond to a poll.
    Silent,
    /// The node did not respond because it was killed or is not a member.
    Down,
    /// The client holds the lock, as far as the history shows.
    Holder,
    /// The node claimed leadership, and no other did with a higher term.
    Leader,
    /// The client still believes that it holds a lock that another client was granted.
    StaleHolder,
    /// The node claimed leadership after another had been elected.
    StaleLeader,
    /// The node claimed leadership of a term that another node leads too.
    Split,
    /// Nothing was served, for a reason that excuses it.
    Excused,
    /// Nothing was served, and the time counts toward the bound.
    Counted,
    /// Counted time in a gap that exceeds its bound.
    OverBound,
}

impl State {
    /// All states.
    pub const ALL: [State; 13] = [
        State::Unseen,
        State::Follower,
        State::NoLeader,
        State::Silent,
        State::Down,
        State::Holder,
        State::Leader,
        State::StaleHolder,
        State::StaleLeader,
        State::Split,
        State::Excused,
        State::Counted,
        State::OverBound,
    ];

    /// The state's name, for the legend and for screen readers.
    pub fn display_name(self) -> &'static str {
        match self {
            State::Unseen => "not observed",
            State::Follower => "follower",
            State::NoLeader => "no known leader",
            State::Silent => "no response",
            State::Down => "down",
            State::Holder => "holder",
            State::Leader => "leader",
            State::StaleHolder => "stale holder",
            State::StaleLeader => "stale leader",
            State::Split => "two leaders in one term",
            State::Excused => "excused",
            State::Counted => "counted",
            State::OverBound => "counted, over the bound",
        }
    }
}

/// Appends a segment, merging it into the previous one if their states and labels match.
pub(super) fn push_segment(
    segments: &mut Vec<Segment>,
    from: u64,
    to: u64,
    state: State,
    label: &str,
) {
    if from >= to {
        return;
    }
    match segments.last_mut() {
        Some(last) if last.to == from && last.state == state && last.label == label => last.to = to,
        _ => segments.push(Segment {
            from,
            to,
            state,
            label: label.to_owned(),
        }),
    }
}

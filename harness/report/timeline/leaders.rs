//! Computes the server lanes and the gaps between leaders, for charts and tables.
//!
//! [`checkers::leaders`] determines who led when, for both verdicts and charts. A node's response
//! applies until its next one, for at most a few polling intervals. After that the node counts as
//! not observed. Of several consensus groups, the one with the most elections is shown.

use std::collections::{HashMap, HashSet};

use checkers::leaders::{Leaders, View, sampling, views};
use history::{History, Kind, Meaning};

use super::bands::FaultBand;
use super::lane::{Lane, Segment, State, push_segment};
use crate::text;

/// A leadership: one node in one term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The name of the leader node.
    pub leader: String,
    /// The term, if the nodes reported one.
    pub term: Option<u64>,
    /// When the node was first observed as the leader, in ns.
    pub first: u64,
    /// The node's last leadership claim before its successor's first claim, in ns.
    last: u64,
    /// When any node last reported this node as the leader before it stepped down or was replaced,
    /// in ns.
    last_named: u64,
    /// Whether the node's latest status response said that it is not the leader.
    denies: bool,
    /// How long the node kept claiming leadership after another was elected, in ns.
    deposed: u64,
}

impl Leadership {
    /// The leader and its term: `n1 / term 4`.
    pub fn name(&self) -> String {
        match self.term {
            Some(term) => format!("{} / term {term}", self.leader),
            None => self.leader.clone(),
        }
    }
}

/// The time from one leader's last response to the next leader's first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderGap {
    /// The previous leader.
    pub from: String,
    /// The next leader; `None` if there was none until the end of the run.
    pub to: Option<String>,
    /// The start time, in ns.
    pub begin: u64,
    /// The end time, in ns.
    pub end: u64,
    /// How long the old leader's claim overlapped the new leader's, in ns.
    pub both_led: u64,
    /// The longest interval without a successful write that overlaps the gap, in ns; `None` if the
    /// workload never wrote.
    pub no_write: Option<u64>,
    /// The verified faults that were active in the gap, or had just been healed.
    pub cause: String,
}

impl LeaderGap {
    fn new(before: &Leadership, to: Option<String>, end: u64) -> LeaderGap {
        LeaderGap {
            from: before.name(),
            to,
            begin: before.last,
            end,
            both_led: 0,
            no_write: None,
            cause: String::new(),
        }
    }
}

/// The leaders that one node reported, with one entry per change.
pub struct ReportedLeaders {
    pub node: String,
    reported: Vec<(u64, String)>,
}

impl ReportedLeaders {
    /// The leader that the node last reported at or before this time.
    pub fn leader_at(&self, time: u64) -> Option<String> {
        let next = self.reported.partition_point(|(at, _)| *at <= time);
        self.reported
            .get(next.checked_sub(1)?)
            .map(|(_, reported)| reported.clone())
    }
}

/// The server lanes, leaderships and gaps derived from leader observations.
pub struct LeaderTimeline {
    pub lanes: Vec<Lane>,
    pub leaderships: Vec<Leadership>,
    pub gaps: Vec<LeaderGap>,
    pub views: Vec<ReportedLeaders>,
    pub sampling: u64,
}

/// The leader that a status response names, as text.
fn reported_leader(view: &View<'_>) -> Option<String> {
    let leader = view.event.value().get("leader");
    leader
        .filter(|_| view.leader.is_some())
        .map(text::format_value)
}

struct ServerLaneBuilder {
    views: ReportedLeaders,
    segments: Vec<Segment>,
    /// The poll time, state and label of the latest response.
    now: Option<(u64, State, String)>,
}

impl ServerLaneBuilder {
    fn new(node: &str) -> ServerLaneBuilder {
        ServerLaneBuilder {
            views: ReportedLeaders {
                node: node.to_owned(),
                reported: Vec::new(),
            },
            segments: Vec::new(),
            now: None,
        }
    }

    /// Extends the latest state up to `at`, but for at most `max_age_ns`; the rest is marked as
    /// unobserved.
    fn extend_lane_to(&mut self, at: u64, max_age_ns: u64) {
        let drawn = self.segments.last().map_or(0, |last| last.to);
        match &self.now {
            None => push_segment(&mut self.segments, drawn, at, State::Unseen, ""),
            Some((since, state, label)) => {
                let until = at.min(since.saturating_add(max_age_ns));
                push_segment(&mut self.segments, drawn, until, *state, label);
                push_segment(&mut self.segments, until.max(drawn), at, State::Unseen, "");
            }
        }
    }

    fn record_status(&mut self, view: &View<'_>, state: State, max_age_ns: u64) {
        self.extend_lane_to(view.asked, max_age_ns);
        let group = view.group_suffix();
        let label = match (state, view.term) {
            (State::Leader, Some(term)) => format!("LEADER{group} term {term}"),
            (State::Leader, None) => format!("LEADER{group}"),
            (State::StaleLeader | State::Split, Some(term)) => {
                format!("{}, term {term}", state.display_name())
            }
            _ => state.display_name().to_owned(),
        };
        let reported = match (reported_leader(view), view.term) {
            _ if view.is_silent() => "no response".to_owned(),
            (Some(leader), Some(term)) => format!("{leader} / term {term}"),
            (Some(leader), None) => leader,
            (None, _) => "none".to_owned(),
        } + &group;
        if self
            .views
            .reported
            .last()
            .is_none_or(|(_, last)| *last != reported)
        {
            self.views.reported.push((view.asked, reported));
        }
        self.now = Some((view.asked, state, label));
    }

    /// The time of the node's latest response, if it is recent and claims leadership.
    fn recent_leader_claim_time(&self, max_age_ns: u64, now: u64) -> Option<u64> {
        let claims = [State::Leader, State::StaleLeader, State::Split];
        let (at, state, _) = self.now.as_ref()?;
        (claims.contains(state) && now - at <= max_age_ns).then_some(*at)
    }
}

/// Matches leaderships with observations, to find when each leader last claimed to lead.
struct LeadershipTracker<'h> {
    leaders: Leaders<'h>,
    begun: Vec<Leadership>,
    gaps: Vec<LeaderGap>,
    /// The polled nodes. A leader that is not polled is tracked through the nodes that name it.
    asked: HashSet<&'h str>,
    max_age_ns: u64,
}

impl LeadershipTracker<'_> {
    /// Adds the leaderships that began up to this time, and the gaps before them.
    fn add_leaderships_until(&mut self, to: u64) {
        while let Some(next) = self.leaders.leaderships.get(self.begun.len())
            && next.from <= to
        {
            let new = Leadership {
                leader: next.name(),
                term: next.term.and_then(|term| u64::try_from(term).ok()),
                first: next.from,
                last: next.from,
                last_named: next.from,
                denies: false,
                deposed: 0,
            };
            if let Some(old) = self.begun.last() {
                self.gaps
                    .push(LeaderGap::new(old, Some(new.name()), new.first));
            }
            self.begun.push(new);
        }
    }

    /// Records a node's report about the latest leader, which may be the node itself.
    fn record_reported_leader(&mut self, named: Option<&str>, view: &View<'_>) {
        let Some(newest) = self.begun.last_mut() else {
            return;
        };
        if newest.leader == view.node() && !view.is_silent() {
            newest.denies = !view.is_claim();
        }
        if named != Some(&newest.leader) || newest.denies {
            return;
        }
        if view.asked - newest.last_named > self.max_age_ns {
            let again = Some(newest.name());
            self.gaps.push(LeaderGap::new(newest, again, view.asked));
        }
        newest.last_named = view.asked;
        if view.is_claim() || !self.asked.contains(newest.leader.as_str()) {
            newest.last = view.asked;
        }
    }

    /// The state of a node that claims leadership. `before` is the time of its previous claim.
    fn record_leader_claim(&mut self, node: &str, view: &View<'_>, before: Option<u64>) -> State {
        let is_newest = self.begun.last().is_some_and(|last| last.leader == node);
        if !is_newest && let Some(before) = before {
            let newer = self.begun.iter().rposition(|old| old.leader == node);
            if let Some(at) = newer {
                let since = self.begun[at + 1].first;
                self.begun[at].deposed += view.asked.saturating_sub(before.max(since));
            }
        }
        let is_split = |term| self.leaders.is_split(term, view.asked);
        match (view.term.is_some_and(is_split), is_newest) {
            (true, _) => State::Split,
            (false, true) => State::Leader,
            (false, false) => State::StaleLeader,
        }
    }

    /// Computes the overlaps between leaders, and adds a final gap if the run ended without one.
    fn finish(mut self, last_poll: u64) -> (Vec<Leadership>, Vec<LeaderGap>) {
        let mut old = self.begun.iter();
        for gap in &mut self.gaps {
            if gap.to.as_deref() != Some(gap.from.as_str()) {
                gap.both_led = old.next().map_or(0, |old| old.deposed);
            }
        }
        if let Some(newest) = self.begun.last()
            && last_poll.saturating_sub(newest.last_named) > self.max_age_ns
        {
            self.gaps.push(LeaderGap::new(newest, None, last_poll));
        }
        (self.begun, self.gaps)
    }
}

/// Computes the server lanes, leaderships and gaps from the leader observations.
pub fn leader_timeline(
    servers: &[String],
    history: &History,
    meanings: &[Meaning],
    bands: &[FaultBand],
    end: u64,
) -> LeaderTimeline {
    let mut tracks: Vec<ServerLaneBuilder> = servers
        .iter()
        .map(|node| ServerLaneBuilder::new(node))
        .collect();
    let indices = servers.iter().cloned().enumerate();
    let mut indices: HashMap<String, usize> = indices.map(|(at, node)| (node, at)).collect();
    let (max_age_ns, sampling) = sampling(history);
    let mut tracker = LeadershipTracker {
        leaders: Leaders::of(history),
        begun: Vec::new(),
        gaps: Vec::new(),
        asked: views(history).map(|view| view.node()).collect(),
        max_age_ns,
    };
    // The standbys of some systems never name their leader, and only say that they are ready.
    let do_followers_know =
        views(history).any(|view| !view.is_claim() && reported_leader(&view).is_some());
    let has_leaders = views(history).any(|view| view.is_claim());
    let mut last_poll = 0;
    for view in views(history).filter(|view| view.event.node().is_some()) {
        if !tracker.leaders.includes(&view) {
            continue;
        }
        let node = view.node();
        let at = *indices.entry(node.to_owned()).or_insert_with(|| {
            tracks.push(ServerLaneBuilder::new(node));
            tracks.len() - 1
        });
        tracker.add_leaderships_until(view.asked);
        let leader = reported_leader(&view);
        tracker.record_reported_leader(leader.as_deref(), &view);
        let state = if view.is_silent() {
            unresponsive_state(bands, &view)
        } else if view.is_claim() {
            let before = tracks[at].recent_leader_claim_time(max_age_ns, view.asked);
            tracker.record_leader_claim(node, &view, before)
        } else if leader.is_some()
            || view.is_ready() && has_leaders && !do_followers_know && servers.len() > 1
        {
            State::Follower
        } else {
            State::NoLeader
        };
        tracks[at].record_status(&view, state, max_age_ns);
        last_poll = view.asked;
    }
    let (leaderships, mut gaps) = tracker.finish(last_poll);
    add_causes_and_outages_to_gaps(&mut gaps, history, meanings, bands);
    let membership = checkers::Membership::of(history);
    let mut lanes = Vec::with_capacity(tracks.len());
    let mut views = Vec::with_capacity(tracks.len());
    for mut track in tracks {
        track.extend_lane_to(end, max_age_ns);
        let absences = membership.absences(&track.views.node);
        lanes.push(Lane {
            name: track.views.node.clone(),
            segments: mark_non_member_intervals(track.segments, &absences),
            outlived: Vec::new(),
        });
        views.push(track.views);
    }
    LeaderTimeline {
        lanes,
        leaderships,
        gaps,
        views,
        sampling,
    }
}

/// Labels a node's unresponsive intervals as `not a member` where it was not in the cluster.
fn mark_non_member_intervals(segments: Vec<Segment>, absences: &[(u64, u64)]) -> Vec<Segment> {
    let mut marked = Vec::with_capacity(segments.len());
    for Segment {
        mut from,
        to,
        state,
        label,
    } in segments
    {
        if matches!(state, State::Unseen | State::Silent) {
            for &(left, joined) in absences {
                let (left, joined) = (left.clamp(from, to), joined.clamp(from, to));
                push_segment(&mut marked, from, left, state, &label);
                push_segment(&mut marked, left, joined, State::Down, "not a member");
                from = joined;
            }
        }
        push_segment(&mut marked, from, to, state, &label);
    }
    marked
}

fn unresponsive_state(bands: &[FaultBand], view: &View<'_>) -> State {
    let (from, to) = (view.asked, view.event.time());
    let ended = bands.iter().any(|band| {
        band.ends_programs && band.overlaps(from, to) && band.targets_node(view.node())
    });
    if ended { State::Down } else { State::Silent }
}

/// Fills in each gap's faults and its longest interval without a successful write. One pass
/// suffices, because writes and gaps are both sorted.
fn add_causes_and_outages_to_gaps(
    gaps: &mut [LeaderGap],
    history: &History,
    meanings: &[Meaning],
    bands: &[FaultBand],
) {
    for gap in gaps.iter_mut() {
        let causes: Vec<String> = bands
            .iter()
            .filter_map(|band| {
                if band.overlaps(gap.begin, gap.end) {
                    return Some(band.name());
                }
                band.describe_if_recently_healed(gap.begin)
            })
            .collect();
        gap.cause = causes.join("; ");
    }
    let mut wrote = false;
    let mut before = 0;
    let mut first = 0;
    let writes = history
        .events()
        .filter(|event| event.kind() == Kind::Ok)
        // Every successful operation other than a read counts as a write.
        .filter(|event| meanings[event.f_id() as usize] != Meaning::Read)
        .map(|event| (event.time(), true))
        .chain(std::iter::once((history.end(), false)));
    for (at, is_write) in writes {
        wrote |= is_write;
        while first < gaps.len() && gaps[first].end < before {
            first += 1;
        }
        for gap in gaps[first..].iter_mut().take_while(|gap| gap.begin <= at) {
            let longest = gap.no_write.get_or_insert(0);
            *longest = (*longest).max(at - before);
        }
        before = at;
    }
    if !wrote {
        gaps.iter_mut().for_each(|gap| gap.no_write = None);
    }
}

/// Summarizes the gaps in one line, and compares the longest with the bound, if there is one.
pub fn describe_gaps(gaps: &[LeaderGap], bound_ns: Option<u64>) -> String {
    let Some(longest) = gaps.iter().map(|gap| gap.end - gap.begin).max() else {
        return "no gap between leaders was seen".to_owned();
    };
    let span = text::format_duration(longest);
    let Some(bound) = bound_ns else {
        return format!("longest {span}; no bound is declared");
    };
    let relation = if longest > bound {
        "over"
    } else if gaps.iter().all(|gap| gap.to.is_some()) {
        "within"
    } else {
        "the run ended during a gap, before"
    };
    let bound = text::format_duration(bound);
    format!("longest {span}: {relation} the bound of {bound}")
}

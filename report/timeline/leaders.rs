//! Computes the server lanes and the gaps between leaders, for charts and tables.
//!
//! [`checkers::leaders`] determines who led when, for both verdicts and charts. A node's response
//! applies until its next one, for at most a few polling intervals. After that the node counts as
//! not observed. Of several consensus groups, the one with the most elections is shown.

use std::collections::{HashMap, HashSet};

use checkers::leaders::{Leaders, View, sampling, views};
use history::{History, Kind, Meaning};

use super::{Band, Lane, Segment, State, extend};
use crate::text;

/// A leadership: one node in one term.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// The node.
    pub leader: String,
    /// The term, if the nodes told one.
    pub term: Option<u64>,
    /// When it was first seen to lead, ns.
    pub first: u64,
    /// When it last said so before another did, ns.
    last: u64,
    /// When anybody last said so before another did, and before it denied it, ns.
    last_named: u64,
    /// Whether its own last answer was that it does not lead.
    denies: bool,
    /// For how long it said so after another had been elected, ns.
    deposed: u64,
}

impl Leadership {
    /// `n1 / term 4`.
    pub fn name(&self) -> String {
        match self.term {
            Some(term) => format!("{} / term {term}", self.leader),
            None => self.leader.clone(),
        }
    }
}

/// The time from the last answer of one leader to the first of the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The leader before.
    pub from: String,
    /// The leader after; `None` if there was none until the end of the run.
    pub to: Option<String>,
    /// Begin, ns.
    pub begin: u64,
    /// End, ns.
    pub end: u64,
    /// For how long the old one still said that it leads after the new one did, ns.
    pub both_led: u64,
    /// The longest time without an `ok` of a write that touches the gap, ns; `None` if the
    /// workload never wrote.
    pub no_write: Option<u64>,
    /// Landed faults that were in force in the gap, or had just been healed.
    pub cause: String,
}

impl Gap {
    fn new(before: &Leadership, to: Option<String>, end: u64) -> Gap {
        Gap {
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

/// What one node said, one entry for each change.
pub struct Views {
    pub node: String,
    said: Vec<(u64, String)>,
}

impl Views {
    /// What it had said last before this time.
    pub fn at(&self, time: u64) -> Option<String> {
        let next = self.said.partition_point(|(at, _)| *at <= time);
        self.said
            .get(next.checked_sub(1)?)
            .map(|(_, said)| said.clone())
    }
}

/// The server lanes, leaderships and gaps derived from leader observations.
pub struct LeaderTimeline {
    pub lanes: Vec<Lane>,
    pub leaderships: Vec<Leadership>,
    pub gaps: Vec<Gap>,
    pub views: Vec<Views>,
    pub sampling: u64,
}

/// Whom an answer names, in words.
fn named(view: &View<'_>) -> Option<String> {
    let leader = view.event.value().get("leader");
    leader.filter(|_| view.leader.is_some()).map(text::value)
}

/// A node's lane while it is being made.
struct Track {
    views: Views,
    segments: Vec<Segment>,
    /// What the last answer said, and when the node was asked.
    now: Option<(u64, State, String)>,
}

impl Track {
    fn new(node: &str) -> Track {
        Track {
            views: Views {
                node: node.to_owned(),
                said: Vec::new(),
            },
            segments: Vec::new(),
            now: None,
        }
    }

    /// Draws what was said last up to `at`, or as long as it can be believed.
    fn advance(&mut self, at: u64, hold: u64) {
        let drawn = self.segments.last().map_or(0, |last| last.to);
        match &self.now {
            None => extend(&mut self.segments, drawn, at, State::Unseen, ""),
            Some((since, state, label)) => {
                let until = at.min(since.saturating_add(hold));
                extend(&mut self.segments, drawn, until, *state, label);
                extend(&mut self.segments, until.max(drawn), at, State::Unseen, "");
            }
        }
    }

    fn see(&mut self, view: &View<'_>, state: State, hold: u64) {
        self.advance(view.asked, hold);
        let group = view.group_suffix();
        let label = match (state, view.term) {
            (State::Leader, Some(term)) => format!("LEADER{group} term {term}"),
            (State::Leader, None) => format!("LEADER{group}"),
            (State::StaleLeader | State::Split, Some(term)) => {
                format!("{}, term {term}", state.word())
            }
            _ => state.word().to_owned(),
        };
        let said = match (named(view), view.term) {
            _ if view.is_silent() => "no response".to_owned(),
            (Some(leader), Some(term)) => format!("{leader} / term {term}"),
            (Some(leader), None) => leader,
            (None, _) => "none".to_owned(),
        } + &group;
        if self.views.said.last().is_none_or(|(_, last)| *last != said) {
            self.views.said.push((view.asked, said));
        }
        self.now = Some((view.asked, state, label));
    }

    /// Since when it has said that it leads, as far as its last answer shows.
    fn claimed_at(&self, hold: u64, now: u64) -> Option<u64> {
        let claims = [State::Leader, State::StaleLeader, State::Split];
        let (at, state, _) = self.now.as_ref()?;
        (claims.contains(state) && now - at <= hold).then_some(*at)
    }
}

/// Matches leaderships with observations, to find when each leader last claimed to lead.
struct LeadershipTracker<'h> {
    leaders: Leaders<'h>,
    /// Those that have begun.
    begun: Vec<Leadership>,
    gaps: Vec<Gap>,
    /// The nodes that are asked; for other leaders those speak who name them.
    asked: HashSet<&'h str>,
    hold: u64,
}

impl LeadershipTracker<'_> {
    /// Begins the leaderships up to this time.
    fn advance(&mut self, to: u64) {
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
                self.gaps.push(Gap::new(old, Some(new.name()), new.first));
            }
            self.begun.push(new);
        }
    }

    /// Takes note of what somebody, who may be the leader itself, says of the newest leader.
    fn hear(&mut self, named: Option<&str>, view: &View<'_>) {
        let Some(newest) = self.begun.last_mut() else {
            return;
        };
        if newest.leader == view.node() && !view.is_silent() {
            newest.denies = !view.is_claim();
        }
        if named != Some(&newest.leader) || newest.denies {
            return;
        }
        if view.asked - newest.last_named > self.hold {
            let again = Some(newest.name());
            self.gaps.push(Gap::new(newest, again, view.asked));
        }
        newest.last_named = view.asked;
        if view.is_claim() || !self.asked.contains(newest.leader.as_str()) {
            newest.last = view.asked;
        }
    }

    /// What a claim to lead makes of its node, which made the last one at `before`.
    fn claim(&mut self, node: &str, view: &View<'_>, before: Option<u64>) -> State {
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

    /// Adds a gap that never ended, and says for how long two said that they lead.
    fn finish(mut self, last_answer: u64) -> (Vec<Leadership>, Vec<Gap>) {
        let mut old = self.begun.iter();
        for gap in &mut self.gaps {
            if gap.to.as_deref() != Some(gap.from.as_str()) {
                gap.both_led = old.next().map_or(0, |old| old.deposed);
            }
        }
        if let Some(newest) = self.begun.last()
            && last_answer.saturating_sub(newest.last_named) > self.hold
        {
            self.gaps.push(Gap::new(newest, None, last_answer));
        }
        (self.begun, self.gaps)
    }
}

/// Follows all observations.
pub fn of(
    servers: &[String],
    history: &History,
    meanings: &[Meaning],
    bands: &[Band],
    end: u64,
) -> LeaderTimeline {
    let mut tracks: Vec<Track> = servers.iter().map(|node| Track::new(node)).collect();
    let places = servers.iter().cloned().enumerate();
    let mut places: HashMap<String, usize> = places.map(|(at, node)| (node, at)).collect();
    let (hold, sampling) = sampling(history);
    let mut reigns = LeadershipTracker {
        leaders: Leaders::of(history),
        begun: Vec::new(),
        gaps: Vec::new(),
        asked: views(history).map(|view| view.node()).collect(),
        hold,
    };
    let mut last_answer = 0;
    for view in views(history).filter(|view| view.event.node().is_some()) {
        if !reigns.leaders.includes(&view) {
            continue;
        }
        let node = view.node();
        let at = *places.entry(node.to_owned()).or_insert_with(|| {
            tracks.push(Track::new(node));
            tracks.len() - 1
        });
        reigns.advance(view.asked);
        let leader = named(&view);
        reigns.hear(leader.as_deref(), &view);
        let state = if view.is_silent() {
            down_or_silent(bands, &view)
        } else if view.is_claim() {
            let before = tracks[at].claimed_at(hold, view.asked);
            reigns.claim(node, &view, before)
        } else if leader.is_some() {
            State::Follower
        } else {
            State::NoLeader
        };
        tracks[at].see(&view, state, hold);
        last_answer = view.asked;
    }
    let (leaderships, mut gaps) = reigns.finish(last_answer);
    measure(&mut gaps, history, meanings, bands);
    let membership = checkers::Membership::of(history);
    let mut lanes = Vec::with_capacity(tracks.len());
    let mut views = Vec::with_capacity(tracks.len());
    for mut track in tracks {
        track.advance(end, hold);
        let absences = membership.absences(&track.views.node);
        lanes.push(Lane {
            name: track.views.node.clone(),
            segments: mark_absences(track.segments, &absences),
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

/// Relabels the silence of a node while it was not a member. Its responses stay visible.
fn mark_absences(segments: Vec<Segment>, absences: &[(u64, u64)]) -> Vec<Segment> {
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
                extend(&mut marked, from, left, state, &label);
                extend(&mut marked, left, joined, State::Down, "not a member");
                from = joined;
            }
        }
        extend(&mut marked, from, to, state, &label);
    }
    marked
}

fn down_or_silent(bands: &[Band], view: &View<'_>) -> State {
    let (from, to) = (view.asked, view.event.time());
    let ended = bands
        .iter()
        .any(|band| band.ends_programs && band.touches(from, to) && band.strikes(view.node()));
    if ended { State::Down } else { State::Silent }
}

/// Fills in what was done to the cluster in each gap and how long no write got through: one pass
/// over the writes, since both they and the gaps are in order.
fn measure(gaps: &mut [Gap], history: &History, meanings: &[Meaning], bands: &[Band]) {
    for gap in gaps.iter_mut() {
        let causes: Vec<String> = bands
            .iter()
            .filter_map(|band| {
                if band.touches(gap.begin, gap.end) {
                    return Some(band.name());
                }
                band.healed_just_before(gap.begin)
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
        // What does not only look is a write that got through.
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

/// What the whole table of gaps says in one line, against a bound if there is one.
pub fn describe(gaps: &[Gap], bound_ns: Option<u64>) -> String {
    let Some(longest) = gaps.iter().map(|gap| gap.end - gap.begin).max() else {
        return "no gap between leaders was seen".to_owned();
    };
    let longest = text::span(longest);
    match bound_ns {
        None => format!("longest {longest}; no bound is declared"),
        Some(bound) if gaps.iter().any(|gap| gap.end - gap.begin > bound) => {
            format!("longest {longest}: over the bound of {}", text::span(bound))
        }
        Some(bound) if gaps.iter().all(|gap| gap.to.is_some()) => {
            format!(
                "longest {longest}: within the bound of {}",
                text::span(bound)
            )
        }
        Some(bound) => format!(
            "longest {longest}: the run ended during a gap, before the bound of {}",
            text::span(bound)
        ),
    }
}

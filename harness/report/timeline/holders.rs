//! Derives from its operations when each client believed that it held a lock.
//!
//! A client is a holder from the response to its `acquire` until it requests the release, is
//! notified that the lock is lost, is refused a renewal, or is killed. It becomes a stale holder once
//! another client is granted the same lock. The service's own view is not known here.

use std::collections::{HashMap, HashSet};

use checkers::Actors;
use history::{EventRef, History, Kind, Lease, Meaning, NONE, is_grant};

use super::bands::FaultBand;
use super::lane::{Lane, Segment, State, push_segment};
use crate::text;

/// The most holder lanes that are drawn.
const LANES_MAX: usize = 12;
/// The error codes that mean that the holder lost the lock, as does a failed renewal without a
/// code.
const LOSSES: &[&str] = &["not-held", "stale-token", "deadline-passed"];

/// The lock holder lanes to draw, and the number omitted.
pub struct Holders {
    pub lanes: Vec<Lane>,
    pub left_out: usize,
}

struct HolderLaneBuilder {
    process: u32,
    key: u32,
    segments: Vec<Segment>,
    /// The start time, label and state of the unfinished segment, while the client holds the lock.
    open: Option<(u64, String, State)>,
    /// When the current lease expires unless it is renewed.
    lease: Option<u64>,
    /// The lease expiry times at which the client still believed that it held the lock.
    outlived: Vec<u64>,
}

impl HolderLaneBuilder {
    fn close_segment(&mut self, at: u64) {
        if let Some((from, label, state)) = self.open.take() {
            push_segment(&mut self.segments, from, at, state, &label);
        }
    }

    fn begin_segment(&mut self, at: u64, label: String, state: State) {
        self.close_segment(at);
        self.open = Some((at, label, state));
    }

    /// Ends the client's ownership of the lock, and records the lease expiry if it came earlier.
    fn end_ownership(&mut self, at: u64) {
        self.close_segment(at);
        self.outlived
            .extend(self.lease.take().filter(|&expiry| expiry < at));
    }
}

/// Computes the holder lanes. The locks in `keys` take priority.
pub fn holder_lanes(
    history: &History,
    meanings: &[Meaning],
    bands: &[FaultBand],
    end: u64,
    keys: &HashSet<u32>,
) -> Holders {
    let actors = Actors::of(history);
    let mut tracks: Vec<HolderLaneBuilder> = Vec::new();
    let mut indices: HashMap<(u32, u32), usize> = HashMap::new();
    // The tracks that currently hold each key; rarely more than two.
    let mut holding: HashMap<u32, Vec<usize>> = HashMap::new();
    let mut kills = bands
        .iter()
        .filter(|band| band.landed && band.ends_programs)
        .peekable();
    for event in history.events() {
        while let Some(kill) = kills.next_if(|kill| kill.begin < event.time()) {
            for track in &mut tracks {
                let node = checkers::node_of_process(history, history.process_name(track.process));
                if node.is_some_and(|(node, _)| kill.targets_node(node)) {
                    track.end_ownership(kill.begin);
                }
            }
        }
        if event.is_nemesis() || event.is_observer() {
            continue;
        }
        let key = event.key_id().unwrap_or(NONE);
        // A client continues under a new process number after an operation with an unknown outcome.
        let holder = (actors.of_process(event.process_id()), key);
        match (meanings[event.f_id() as usize], event.kind()) {
            (Meaning::Acquire, Kind::Ok) if is_grant(event.value()) => {
                let at = *indices.entry(holder).or_insert_with(|| {
                    tracks.push(HolderLaneBuilder {
                        process: event.process_id(),
                        key,
                        segments: Vec::new(),
                        open: None,
                        lease: None,
                        outlived: Vec::new(),
                    });
                    tracks.len() - 1
                });
                let others = holding.entry(key).or_default();
                for &other in others.iter().filter(|&&other| other != at) {
                    mark_holder_stale(&mut tracks[other], event.time());
                }
                if !others.contains(&at) {
                    others.push(at);
                }
                tracks[at].begin_segment(
                    event.time(),
                    label_with_token("holder", event),
                    State::Holder,
                );
                tracks[at].lease = lease_expiry(history, event);
            }
            (Meaning::Renew, Kind::Ok) => {
                if let Some(&at) = indices.get(&holder)
                    && tracks[at].open.is_some()
                {
                    tracks[at].lease = lease_expiry(history, event).or(tracks[at].lease);
                }
            }
            (meaning, kind) if ends_lock_ownership(meaning, kind, event.error()) => {
                let Some(&at) = indices.get(&holder) else {
                    continue;
                };
                tracks[at].end_ownership(event.time());
                if let Some(others) = holding.get_mut(&key) {
                    others.retain(|&other| other != at);
                }
            }
            _ => {}
        }
    }
    for track in &mut tracks {
        track.end_ownership(end);
    }
    select_lanes_to_show(history, tracks, keys)
}

/// Whether this event releases a lock, or tells the holder that it is lost.
fn ends_lock_ownership(meaning: Meaning, kind: Kind, error: Option<&str>) -> bool {
    let error = error.and_then(|error| error.split(':').next());
    match (meaning, kind) {
        (Meaning::Release | Meaning::Acquire, Kind::Invoke) | (Meaning::Lost, Kind::Info) => true,
        (Meaning::Renew, Kind::Fail) => error.is_none_or(|error| LOSSES.contains(&error)),
        (Meaning::Guarded, Kind::Fail) => error.is_some_and(|error| LOSSES.contains(&error)),
        _ => false,
    }
}

/// The expiry of the lease that this response grants or renews: the request time plus the TTL.
fn lease_expiry(history: &History, response: EventRef<'_>) -> Option<u64> {
    let request = response.partner()?;
    let ttl = Lease::of(request.value()).map(Lease::ttl_ns);
    let ttl = ttl.or_else(|| Lease::default_ns(&history.header))?;
    Some(request.time().saturating_add(ttl))
}

fn label_with_token(word: &str, event: EventRef<'_>) -> String {
    match event.value().get("token") {
        Some(token) => format!("{word}, token {}", text::format_value(token)),
        None => word.to_owned(),
    }
}

/// Marks the holder as stale from `at`, when another client was granted its lock.
fn mark_holder_stale(track: &mut HolderLaneBuilder, at: u64) {
    if let Some((_, label, State::Holder)) = &track.open {
        let label = label.replacen("holder", "stale holder", 1);
        track.begin_segment(at, label, State::StaleHolder);
    }
}

/// Selects and names the lanes. If there are too many, the locks in `keys` come first, then lanes
/// with a stale holder.
fn select_lanes_to_show(
    history: &History,
    tracks: Vec<HolderLaneBuilder>,
    keys: &HashSet<u32>,
) -> Holders {
    let mut held: Vec<HolderLaneBuilder> = tracks
        .into_iter()
        .filter(|track| !track.segments.is_empty())
        .collect();
    let left_out = held.len().saturating_sub(LANES_MAX);
    if left_out > 0 {
        let is_stale = |segment: &Segment| segment.state == State::StaleHolder;
        held.sort_by_key(|track| {
            let has_stale_holder = track.segments.iter().any(is_stale);
            (!keys.contains(&track.key), !has_stale_holder)
        });
        held.truncate(LANES_MAX);
    }
    let one_lock = held.iter().all(|track| track.key == held[0].key);
    let lanes = held.into_iter().map(|track| {
        let process = history.process_name(track.process);
        let who = text::client_node(history, process)
            .map_or_else(|| format!("process {process}"), str::to_owned);
        let name = if one_lock || track.key == NONE {
            who
        } else {
            format!("{who} {}", text::format_value(history.key_value(track.key)))
        };
        Lane {
            name,
            segments: track.segments,
            outlived: track.outlived,
        }
    });
    let mut lanes: Vec<Lane> = lanes.collect();
    lanes.sort_by(|a, b| a.name.cmp(&b.name));
    // Several threads of one client node have a lane each.
    let mut number = 1;
    for at in 1..lanes.len() {
        let is_same = lanes[at].name == lanes[at - number].name;
        number = if is_same { number + 1 } else { 1 };
        if is_same {
            lanes[at].name.push_str(&format!(" ({number})"));
        }
    }
    Holders { lanes, left_out }
}

//! Builds the holds of a history in one pass over its events.
//!
//! A response may arrive after its thread has moved on to the next process, so the operations of
//! one thread can overlap.

use history::{
    EventRef, FaultEvent, History, Kind, Lease, Meaning, NONE, Op, Outcome, ValueRef, is_grant,
};
use rustc_hash::FxHashMap;

use super::{End, Hold, Holds, Renewal, ttl_of};
use crate::error_codes::error_code;
use crate::faults::{ClientFaults, faults};
use crate::host_problems;
use verdict::actors::Actors;
use verdict::ident::{integer_at, token};

/// The function for an action under a lock that presents no fencing token.
const ACT: &str = "act";

/// Builds the holds, with every lease starting at its acquire's invocation.
pub(super) fn read_holds(history: &History) -> Holds<'_> {
    let actors = Actors::of(history);
    let client_faults = ClientFaults::of(history, &actors, &faults(history));
    let mut reader = HoldBuilder {
        actors,
        meanings: history.meanings(),
        ttl_default: Lease::default_ns(&history.header),
        holds: Vec::new(),
        acts: Vec::new(),
        latest: FxHashMap::default(),
        newest_request: FxHashMap::default(),
        by_token: FxHashMap::default(),
        by_owner_and_token: FxHashMap::default(),
        of_owner: FxHashMap::default(),
        releases_not_owned: 0,
    };
    let mut kills = client_faults.ended.iter().peekable();
    for event in history.events() {
        while let Some((at, owner)) = kills.next_if(|(at, _)| *at <= event.index()) {
            // An observed holder survives the kill of another service on its node.
            let kill = history.event(*at);
            if kill.value().get("ends_holds").and_then(ValueRef::as_bool) != Some(false) {
                reader.end_holds_of_owner(*owner, kill, End::Died);
            }
        }
        reader.process_event(event);
    }
    Holds {
        holds: reader.holds,
        acts: reader.acts,
        releases_not_owned: reader.releases_not_owned,
        client_faults,
    }
}

struct HoldBuilder<'h> {
    actors: Actors,
    /// The meaning of each function, by function id.
    meanings: Vec<Meaning>,
    ttl_default: Option<u64>,
    holds: Vec<Hold<'h>>,
    acts: Vec<(Op<'h>, u32)>,
    /// The latest hold of a thread on a key.
    latest: FxHashMap<(u32, u32), usize>,
    /// For each thread and key, the event index of the latest granted acquire or tokenless release.
    newest_request: FxHashMap<(u32, u32), usize>,
    /// The latest hold of a key with a token.
    by_token: FxHashMap<(u32, i128), usize>,
    /// The latest hold of a thread with a token. A resource's key may differ from its lock's.
    by_owner_and_token: FxHashMap<(u32, i128), usize>,
    /// Each thread's holds since its last kill or `lost` report; some may have ended.
    of_owner: FxHashMap<u32, Vec<usize>>,
    releases_not_owned: u64,
}

impl<'h> HoldBuilder<'h> {
    fn process_event(&mut self, event: EventRef<'h>) {
        if let Some(from) = host_problems::suspension_start(event) {
            // Other clocks kept running during the suspension, so any lease may have expired.
            let live = self.holds.iter_mut().filter(|hold| hold.end.is_none());
            live.for_each(|hold| hold.shortened = Some((from, 0)));
        }
        let meaning = self.operation_meaning(event);
        if event.is_unasked() {
            if meaning == Meaning::Lost {
                self.on_lost_report(event);
            }
        } else if event.kind() == Kind::Invoke {
            match meaning {
                Meaning::Acquire | Meaning::Renew => self.on_lease_request(event.op()),
                Meaning::Release => self.on_release(event.op()),
                Meaning::Guarded => self.on_guarded_invocation(event.op()),
                _ => {}
            }
        } else if let Some(invoke) = event.partner() {
            let op = invoke.op();
            match meaning {
                Meaning::Acquire => self.on_acquire_response(op, event),
                Meaning::Renew => self.on_renew_response(op, event),
                Meaning::Guarded => self.on_guarded_response(op, event),
                _ => {}
            }
        }
    }

    fn operation_meaning(&self, event: EventRef<'h>) -> Meaning {
        self.meanings[event.f_id() as usize]
    }

    /// Records a holder's request for a lease, which may expire sooner than its current one.
    fn on_lease_request(&mut self, op: Op<'h>) {
        let renews = self.operation_meaning(op.invoke) == Meaning::Renew;
        let may_take_effect = match op.outcome() {
            Outcome::Ok => renews || op.output().is_some_and(is_grant),
            Outcome::Fail => false,
            Outcome::Info => true,
        };
        let Some(index) = self
            .hold_index_for_event(op.invoke)
            .filter(|_| may_take_effect)
        else {
            return;
        };
        let hold = &mut self.holds[index];
        let default = if renews { hold.ttl } else { self.ttl_default };
        let Some(ttl) = hold.ttl_granted_to(op).or(default) else {
            return;
        };
        let until = |(from, ttl): (u64, u64)| from.saturating_add(ttl);
        let requested = (op.start(), ttl);
        if hold.end.is_none()
            && hold
                .shortened
                .is_none_or(|other| until(requested) < until(other))
        {
            hold.shortened = Some(requested);
        }
    }

    fn on_acquire_response(&mut self, op: Op<'h>, event: EventRef<'h>) {
        let Some(grant) = op.output().filter(|&grant| is_grant(grant)) else {
            return;
        };
        let key = op.key_id().unwrap_or(NONE);
        let owner = self.actors.of_process(op.process_id());
        let token = token(grant);
        let index = self.holds.len();
        let newest = self.newest_request.entry((owner, key)).or_default();
        let is_superseded = *newest > op.invoke.index();
        if !is_superseded {
            *newest = op.invoke.index();
            if let Some(old) = self.latest.insert((owner, key), index) {
                self.end_hold(old, event, End::Replaced);
            }
        }
        if let Some(token) = token
            && !(is_superseded && self.by_token.contains_key(&(key, token)))
        {
            self.by_token.insert((key, token), index);
            self.by_owner_and_token.insert((owner, token), index);
        }
        self.of_owner.entry(owner).or_default().push(index);
        self.holds.push(Hold {
            key,
            owner,
            acquire: op,
            granted: event,
            token,
            term: integer_at(grant, "term"),
            ttl: ttl_of(grant)
                .or_else(|| ttl_of(op.input()))
                .or(self.ttl_default),
            begun: op.start(),
            after: None,
            renewals: Vec::new(),
            shortened: None,
            last_attempt: event.time(),
            refused: None,
            given_up: None,
            end: is_superseded.then_some((event, End::Replaced)),
            last_act: None,
            last_certain_act: None,
            ended_by: None,
            is_superseded,
        });
    }

    /// The hold, ended or not, that an event refers to by token or by key.
    fn hold_index_for_event(&self, event: EventRef<'h>) -> Option<usize> {
        let owner = self.actors.of_process(event.process_id());
        let key = event.key_id().unwrap_or(NONE);
        match token(event.value()) {
            Some(token) => {
                let of_key = self.by_token.get(&(key, token));
                of_key.or_else(|| self.by_owner_and_token.get(&(owner, token)))
            }
            None => self.latest.get(&(owner, key)),
        }
        .copied()
    }

    /// The hold that an operation's response refers to, excluding holds granted to the same thread
    /// after the invocation.
    fn hold_index_for_response(&self, op: Op<'h>) -> Option<usize> {
        let owner = self.actors.of_process(op.process_id());
        self.hold_index_for_event(op.invoke).filter(|&index| {
            let hold = &self.holds[index];
            hold.owner != owner || hold.granted.index() < op.invoke.index()
        })
    }

    fn on_renew_response(&mut self, op: Op<'h>, event: EventRef<'h>) {
        let Some(index) = self.hold_index_for_response(op) else {
            return;
        };
        let hold = &mut self.holds[index];
        if op.outcome() != Outcome::Fail {
            hold.last_attempt = event.time();
        }
        let ended_before = hold
            .end
            .is_some_and(|(end, _)| end.index() < op.invoke.index());
        if ended_before {
            return;
        }
        match (op.outcome(), error_code(&op)) {
            (Outcome::Ok, _) if hold.end.is_none() => {
                let ttl = hold.ttl_granted_to(op).or(hold.ttl);
                let thread = |op: Op<'_>| self.actors.of_process(op.process_id());
                let is_overtaken = hold.renewals.last().is_some_and(|last| {
                    last.op.start() > op.start() && last.ttl == ttl && thread(last.op) == thread(op)
                });
                if !is_overtaken {
                    hold.renewals.push(Renewal { op, ttl });
                    hold.shortened = None;
                }
            }
            (Outcome::Ok | Outcome::Info, _) => {}
            (Outcome::Fail, error) => {
                let is_guaranteed =
                    hold.given_up.is_none() && hold.end.is_none_or(|(_, end)| end == End::Lost);
                if error == Some("not-held") && is_guaranteed {
                    hold.refused = Some(event);
                }
                match error {
                    None | Some("not-held") => {
                        self.end_hold_on_failure(index, op, event, End::RenewRefused)
                    }
                    Some("stale-token") => {
                        self.end_hold_on_failure(index, op, event, End::TokenRefused)
                    }
                    Some("deadline-passed") => {
                        self.end_hold_on_failure(index, op, event, End::Lost)
                    }
                    Some(_) => {}
                }
            }
        }
    }

    fn on_release(&mut self, op: Op<'h>) {
        if token(op.input()).is_none() {
            let owner = self.actors.of_process(op.process_id());
            let key = op.key_id().unwrap_or(NONE);
            self.newest_request.insert((owner, key), op.invoke.index());
        }
        let hold = self.hold_index_for_event(op.invoke);
        let held = hold.is_some_and(|index| self.holds[index].end.is_none());
        if let Some(index) = hold {
            self.end_hold(index, op.invoke, End::Released);
        }
        if !held && op.is_ok() {
            self.releases_not_owned += 1;
        }
    }

    fn on_lost_report(&mut self, event: EventRef<'h>) {
        let token = event.value().get("token");
        let names_lock = event.key_id().is_some() || token.is_some_and(|token| !token.is_null());
        if !names_lock {
            let owner = self.actors.of_process(event.process_id());
            self.end_holds_of_owner(owner, event, End::Lost);
        } else if let Some(index) = self.hold_index_for_event(event) {
            self.end_hold(index, event, End::Lost);
        }
    }

    fn on_guarded_invocation(&mut self, op: Op<'h>) {
        let hold = self.hold_index_for_event(op.invoke);
        if op.f() == ACT && op.is_ok() {
            let owner = hold.map(|index| self.holds[index].owner);
            let owner = owner.unwrap_or_else(|| self.actors.of_process(op.process_id()));
            self.acts.push((op, owner));
        }
        let Some(index) = hold else { return };
        if op.outcome() != Outcome::Fail {
            self.holds[index].last_act = Some(op);
        }
        if op.is_ok() || error_code(&op) == Some("stale-token") {
            self.holds[index].last_certain_act = Some(op);
        }
    }

    /// Handles the completion of a guarded operation; some errors tell the holder that it lost the
    /// lock.
    fn on_guarded_response(&mut self, op: Op<'h>, event: EventRef<'h>) {
        let end = match error_code(&op) {
            Some("stale-token") => End::TokenRefused,
            Some("not-held" | "deadline-passed") => End::Lost,
            _ => return,
        };
        if op.outcome() == Outcome::Fail
            && let Some(index) = self.hold_index_for_response(op)
        {
            self.end_hold_on_failure(index, op, event, end);
        }
    }

    /// Ends a hold because an operation failed with `event`.
    fn end_hold_on_failure(&mut self, index: usize, op: Op<'h>, event: EventRef<'h>, end: End) {
        let hold = &mut self.holds[index];
        if hold
            .end
            .is_none_or(|(ended, _)| op.invoke.index() < ended.index())
        {
            hold.ended_by.get_or_insert((op, end));
        }
        self.end_hold(index, event, end);
    }

    fn end_hold(&mut self, index: usize, event: EventRef<'h>, end: End) {
        let hold = &mut self.holds[index];
        // A kill is recorded once it is verified; the lock may have gone with the connection.
        if end == End::Died
            && hold.end.is_none()
            && let Some(since) = FaultEvent::of(event).since_ns()
            && hold
                .shortened
                .is_none_or(|(from, ttl)| since < from.saturating_add(ttl))
        {
            hold.shortened = Some((since, 0));
        }
        hold.end.get_or_insert((event, end));
        if matches!(end, End::Released | End::Died) {
            hold.given_up.get_or_insert(event);
        }
    }

    fn end_holds_of_owner(&mut self, owner: u32, event: EventRef<'h>, end: End) {
        for index in self.of_owner.remove(&owner).unwrap_or_default() {
            self.end_hold(index, event, end);
        }
    }
}

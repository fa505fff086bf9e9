//! Interprets the faults of a history: what they did to which nodes and links, and when.
//!
//! [`History::faults`] pairs the events. The `programs` field of a fault gives the
//! effect on the target's processes: `running`, `frozen`, or `ended` or `degraded` with the
//! permitted `exits`. Histories from other tools have only a name and a target. There the effect is
//! inferred from well-known names.
//!
//! A fault may wait to be healed long after its effect is over, as a finished replacement of a member
//! does. Whatever excuses time must therefore read [`active_periods`] or [`Fault::effects`].

mod damage;
mod untyped;

use std::ops::Deref;

use history::{FaultEvent, History, Programs, RecordedFault, ValueRef};
use quorum::{Effect, Kind};
use rustc_hash::FxHashMap;

use crate::membership::servers;
use crate::spans::{Spans, covered_ns, join};
use verdict::actors::Actors;

/// The header parameter with the system's longest election timeout.
pub const ELECTION_TIMEOUT: &str = "election_timeout_ms";

/// Names of faults that pause processes, for histories that do not declare a fault's effect.
const FREEZES: &[&str] = &["freeze", "pause"];
/// Names of faults that kill processes, for histories that do not declare a fault's effect.
const KILLS: &[&str] = &["kill", "die", "crash"];
const ANY_EXIT: &str = "any";
const KILLED: &str = "signal 9";
/// How long an instant fault lasts in a system that declares no election timeout.
const REACTION_DEFAULT_NS: u64 = 1_000_000_000;

/// A fault's effect on the processes of its targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessEffect {
    Run,
    /// The processes are paused until the fault ends.
    Frozen,
    /// The processes are killed or stopped.
    Ended,
    /// The processes may be slow, unresponsive or restarted at any time, but may also keep leading.
    Degraded,
}

/// A recorded fault with its interpreted effect.
#[derive(Clone, Copy)]
pub struct Fault<'h> {
    recorded: RecordedFault<'h>,
    /// Whether the nemesis verified that the fault took effect.
    pub verified: bool,
    /// Whether the fault's targets may include a server or a link between two servers.
    targets_servers: bool,
    /// The one of its [`active_periods`] to which the fault is narrowed.
    period: Option<(u64, u64)>,
}

impl<'h> Deref for Fault<'h> {
    type Target = RecordedFault<'h>;

    fn deref(&self) -> &RecordedFault<'h> {
        &self.recorded
    }
}

impl<'h> Fault<'h> {
    /// Interprets one fault. Only [`faults`] also finds out whether it spared the servers.
    pub fn of(recorded: RecordedFault<'h>) -> Fault<'h> {
        Fault {
            recorded,
            verified: recorded.is_verified(),
            targets_servers: true,
            period: None,
        }
    }

    /// The event that began the fault.
    pub fn event(&self) -> FaultEvent<'h> {
        FaultEvent::begin(self)
    }

    /// The earliest time at which the fault can have had an effect.
    pub fn begin_time(&self) -> u64 {
        match self.period {
            Some((from, _)) => from,
            None => self.recorded.begin_time(),
        }
    }

    /// When the fault ended; `u64::MAX` if it never did. An instant fault ends after one election
    /// timeout at the latest.
    pub fn end_time(&self) -> u64 {
        if let Some((_, to)) = self.period {
            return to;
        }
        let healed = self.recorded.end_time();
        if !self.event().is_instant() {
            return healed;
        }
        let election = self.begin.history().header.param_ms(ELECTION_TIMEOUT);
        let reaction = election.unwrap_or(REACTION_DEFAULT_NS);
        healed.min(self.begin.time().saturating_add(reaction))
    }

    /// When the fault had an effect on processes or links. Damaged data is no such effect.
    pub fn effect_spans(&self) -> Spans {
        let (begin, end) = (self.begin_time(), self.end_time());
        let mut spans = Spans::new();
        for effect in self.effects() {
            let from = effect.from_ns.unwrap_or(begin);
            let to = effect.until_ns.unwrap_or(end);
            if effect.kind != Kind::Damaged {
                spans.push((from, to.max(from)));
            }
        }
        if spans.is_empty() {
            return vec![(begin, end)];
        }
        join(spans)
    }

    /// Whether the fault, verified or not, may have killed or stopped this node's processes.
    pub fn may_kill(&self, node: &str) -> bool {
        self.process_effect() == ProcessEffect::Ended && self.targets().contains(&node)
    }

    /// Whether the fault's targets may be slow, unresponsive or restarted while it lasts.
    pub fn degrades_processes(&self) -> bool {
        self.process_effect() == ProcessEffect::Degraded && self.was_attempted()
    }

    /// Whether the fault declares that its targets keep running normally, so no outage is allowed.
    pub fn is_non_disruptive(&self) -> bool {
        self.event().programs() == Some(Programs::Running)
    }

    /// The time by which the fault's targets had lost synced data; `None` if they lost none.
    pub fn damage_time(&self) -> Option<u64> {
        let mut events = std::iter::once(self.begin).chain(self.end);
        let event = events.find(|event| FaultEvent::of(*event).data() == Some("damaged"))?;
        self.was_attempted().then(|| event.time())
    }

    /// The function at which the fault delays a goroutine, if it does.
    pub fn parked_function(&self) -> Option<&'h str> {
        self.event().parked_function()
    }

    /// Whether the fault permits this exit: one of its `exits`, where `any` is a wildcard. Without
    /// `exits`, a non-degrading fault permits `signal 9`.
    pub fn permits_exit(&self, how: &str) -> bool {
        match self.event().exits() {
            Some(mut exits) => exits.any(|exit| exit == how || exit == ANY_EXIT),
            None => how == KILLED && !self.degrades_processes(),
        }
    }

    /// Whether the fault targets this service on its nodes. Without `services`, it targets all.
    pub fn targets_service(&self, service: &str) -> bool {
        self.event().services().is_none_or(|mut names| {
            // `db/patroni` is a program of the service `db`.
            names.any(|name| name.split('/').next() == Some(service))
        })
    }

    /// Whether the fault may have been injected. A fault that found no target is recorded with its
    /// declared effect but no `since_ns`.
    pub fn was_attempted(&self) -> bool {
        self.verified || self.event().since_ns().is_some() || !self.event().declares_effect()
    }

    /// What the fault did to nodes and links. Its `end` also lists the effects that began later.
    pub fn effects(&self) -> Vec<Effect> {
        let parsed = self
            .recorded_effects()
            .map(|all| serde_json::from_value(all.to_json()));
        let effects = parsed
            .and_then(Result::ok)
            .unwrap_or_else(|| untyped::effects(self));
        if self.damage_time().is_some() {
            return damage::with_ends(self, effects);
        }
        effects
    }

    fn recorded_effects(&self) -> Option<ValueRef<'h>> {
        let mut events = self.end.into_iter().chain([self.begin]);
        events.find_map(|event| FaultEvent::of(event).effects())
    }

    /// The ends of each link that the fault targets.
    pub fn links(&self) -> Vec<(&'h str, &'h str)> {
        let Some(effects) = self.recorded_effects().and_then(ValueRef::as_list) else {
            return self
                .targets()
                .into_iter()
                .filter_map(untyped::link_ends)
                .collect();
        };
        let ends = |link: ValueRef<'h>| {
            let mut ends = link.as_list()?.filter_map(ValueRef::as_str);
            ends.next().zip(ends.next())
        };
        let links = effects.filter_map(|effect| effect.get("links")?.as_list());
        links.flatten().filter_map(ends).collect()
    }

    /// Whether the fault targets this node or one of its links.
    pub fn involves(&self, node: &str) -> bool {
        self.targets().contains(&node) || self.links().iter().any(|&(a, b)| a == node || b == node)
    }

    /// Whether the fault may have affected a server or a link between two servers.
    pub fn affects_servers(&self) -> bool {
        self.targets_servers && self.was_attempted() && !self.is_non_disruptive()
    }

    fn may_target_any_of(&self, servers: &[&str]) -> bool {
        let is_server = |name: &str| servers.contains(&name);
        let targets = self.targets();
        servers.is_empty()
            || targets.is_empty()
            || targets.into_iter().any(is_server)
            || self
                .links()
                .iter()
                .any(|(a, b)| is_server(a) && is_server(b))
    }

    pub fn process_effect(&self) -> ProcessEffect {
        let name = self.begin.f();
        match self.event().programs() {
            Some(Programs::Frozen) => ProcessEffect::Frozen,
            Some(Programs::Ended) => ProcessEffect::Ended,
            Some(Programs::Degraded) => ProcessEffect::Degraded,
            _ if self.event().declares_effect() => ProcessEffect::Run,
            _ if FREEZES.contains(&name) => ProcessEffect::Frozen,
            _ if KILLS.contains(&name) => ProcessEffect::Ended,
            _ => ProcessEffect::Run,
        }
    }
}

/// All faults of a history, in order of their `begin` events.
pub fn faults<'h>(history: &'h History) -> Vec<Fault<'h>> {
    let mut found: Vec<Fault<'h>> = history.faults().into_iter().map(Fault::of).collect();
    if !found.is_empty() {
        let servers = servers(history);
        for fault in &mut found {
            fault.targets_servers = fault.may_target_any_of(&servers);
        }
    }
    found
}

/// Like [`faults`], with one entry for each period in which a fault had an effect. Its `begin_time` and
/// `end_time` are those of the period.
pub fn active_periods(history: &History) -> Vec<Fault<'_>> {
    let mut periods = Vec::new();
    for fault in faults(history) {
        for span in fault.effect_spans() {
            periods.push(Fault {
                period: Some(span),
                ..fault
            });
        }
    }
    periods
}

/// When each client thread was paused or killed.
#[derive(Debug, Default)]
pub struct ClientFaults {
    frozen: FxHashMap<u32, Spans>,
    /// The event index and thread of each client kill, in history order.
    pub ended: Vec<(usize, u32)>,
}

impl ClientFaults {
    /// Collects the pauses and kills of each thread. A fault affects a thread if it targets the
    /// thread's node, or one of its processes by name.
    pub fn of(history: &History, actors: &Actors, faults: &[Fault<'_>]) -> ClientFaults {
        let mut client_faults = ClientFaults::default();
        if faults.is_empty() {
            return client_faults;
        }
        let by_target = actors.by_target(history);
        // A client that was signalled may release its locks even if its exit is not verified.
        let was_signalled = |fault: &Fault<'_>| {
            fault.process_effect() == ProcessEffect::Ended && fault.event().since_ns().is_some()
        };
        for fault in faults
            .iter()
            .filter(|fault| fault.verified || was_signalled(fault))
        {
            let targets = fault.targets();
            for &actor in targets
                .iter()
                .filter_map(|target| by_target.get(*target))
                .flatten()
            {
                match fault.process_effect() {
                    ProcessEffect::Run => {}
                    ProcessEffect::Frozen | ProcessEffect::Degraded => {
                        let span = (fault.begin_time(), fault.end_time());
                        client_faults.frozen.entry(actor).or_default().push(span);
                    }
                    ProcessEffect::Ended => client_faults.ended.push((fault.begin.index(), actor)),
                }
            }
        }
        for spans in client_faults.frozen.values_mut() {
            *spans = join(std::mem::take(spans));
        }
        client_faults
    }

    /// How long the thread was not paused during `from..to`, in nanoseconds, not counting the
    /// `excluded` spans.
    pub fn running_time(&self, actor: u32, (from, to): (u64, u64), excluded: &Spans) -> u64 {
        let frozen = self.frozen.get(&actor);
        let lost_ns = match frozen {
            None => covered_ns(excluded, from, to.max(from)),
            Some(frozen) if excluded.is_empty() => covered_ns(frozen, from, to.max(from)),
            Some(frozen) => {
                let both = frozen.iter().chain(excluded).copied();
                covered_ns(&join(both.collect()), from, to.max(from))
            }
        };
        to.saturating_sub(from) - lost_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use testing::script;

    #[test]
    fn phased_faults_yield_outages_and_client_faults() {
        let history = script::history(
            "lock",
            r#"
            param clients {"7":"c1"}
            0-10 7 read x null -> 1
            100 nemesis freeze - {"id":1,"phase":"begin","target":"c1","majority":true,"verified":true}
            200 nemesis cut - {"id":2,"phase":"begin","target":"n1","majority":false}
            300 nemesis freeze - {"id":1,"phase":"end","target":"c1"}
            400 nemesis cut - {"id":2,"phase":"end","target":"n1"}
            500 nemesis kill - {"id":3,"phase":"begin","target":"c1","verified":false}
            600 nemesis kill - {"id":4,"phase":"begin","target":"n2,c1"}
            "#,
        );
        let found = faults(&history);
        assert_eq!(found.len(), 4);
        assert_eq!(found[1].effects(), [Effect::on(quorum::Kind::Outage, [])]);
        let client_faults = ClientFaults::of(&history, &Actors::of(&history), &found);
        assert_eq!(client_faults.ended, [(7, 0)]);
        assert_eq!(
            client_faults.running_time(0, (0, 350_000_000), &Spans::new()),
            150_000_000
        );
        assert!(!found[2].verified && found[3].end.is_none());
    }

    #[test]
    fn a_fault_begins_at_since_ns_not_at_its_verification() {
        let history = script::history(
            "lock",
            r#"
            param clients {"7":"c1"}
            0-10 7 read x null -> 1
            200 nemesis freeze - {"id":1,"phase":"begin","target":"n1,c1","since_ns":50000000,"majority":false}
            300 nemesis freeze - {"id":1,"phase":"end","target":"n1,c1"}
            "#,
        );
        let found = faults(&history);
        assert_eq!(found[0].begin_time(), 50_000_000);
        let client_faults = ClientFaults::of(&history, &Actors::of(&history), &found);
        assert_eq!(
            client_faults.running_time(0, (0, 350_000_000), &Spans::new()),
            100_000_000
        );
    }

    #[test]
    fn faults_without_phases_last_until_resumed_or_healed() {
        let history = script::history(
            "lock",
            r#"
            0-10 A read x null -> 1
            100 nemesis pause - {"target":"A"}
            150 nemesis cut - {"target":"n1"}
            200 nemesis resume - {"target":"A"}
            300 nemesis heal
            "#,
        );
        let found = faults(&history);
        let ends: Vec<u64> = found
            .iter()
            .map(|fault| fault.end_time() / 1_000_000)
            .collect();
        assert_eq!(ends, [200, 300]);
        let client_faults = ClientFaults::of(&history, &Actors::of(&history), &found);
        let span = (90_000_000, 210_000_000);
        assert_eq!(
            client_faults.running_time(0, span, &Spans::new()),
            20_000_000
        );
        assert_eq!(
            client_faults.running_time(0, span, &vec![(0, 95_000_000)]),
            15_000_000
        );
    }
}

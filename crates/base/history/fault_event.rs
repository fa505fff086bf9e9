//! The fields of one nemesis event. Checkers, the policy and reports read them through this module,
//! and `docs/reference/formats.md` specifies them.

use crate::{EventRef, RecordedFault, ValueRef};

/// Which end of a fault an event records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultPhase {
    /// The fault was injected.
    Begin,
    /// The fault was healed.
    End,
}

/// What a fault declares that it does to the programs of its targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Programs {
    /// They keep running normally.
    Running,
    /// They are paused until the fault ends.
    Frozen,
    /// They are killed or stopped.
    Ended,
    /// They may be slow, unresponsive or restarted at any time.
    Degraded,
}

/// A nemesis event. Every field is optional, because other tools record few of them.
#[derive(Clone, Copy)]
pub struct FaultEvent<'h>(ValueRef<'h>);

impl<'h> FaultEvent<'h> {
    /// Reads an event as one of the nemesis.
    pub fn of(event: EventRef<'h>) -> FaultEvent<'h> {
        FaultEvent(event.value())
    }

    /// The event that began a fault.
    pub fn begin(fault: &RecordedFault<'h>) -> FaultEvent<'h> {
        FaultEvent::of(fault.begin)
    }

    /// The event that ended a fault, if one did.
    pub fn end(fault: &RecordedFault<'h>) -> Option<FaultEvent<'h>> {
        fault.end.map(FaultEvent::of)
    }

    fn text(self, field: &str) -> Option<&'h str> {
        self.0.get(field)?.as_str()
    }

    fn names(self, field: &str) -> Option<impl Iterator<Item = &'h str> + use<'h>> {
        Some(self.0.get(field)?.as_list()?.filter_map(ValueRef::as_str))
    }

    /// The fault's id in the plan.
    pub fn id(self) -> Option<u64> {
        self.0.get("id")?.as_u64()
    }

    /// `None` for a one-off action, and in the histories of other tools.
    pub fn phase(self) -> Option<FaultPhase> {
        match self.text("phase")? {
            "begin" => Some(FaultPhase::Begin),
            "end" => Some(FaultPhase::End),
            _ => None,
        }
    }

    /// The nodes or links: a list, or names with commas between them.
    pub fn target(self) -> Option<ValueRef<'h>> {
        self.0.get("target")
    }

    /// Whether the nemesis found the fault in effect; `None` if it does not verify faults.
    pub fn verified(self) -> Option<bool> {
        self.0.get("verified")?.as_bool()
    }

    /// Whether the nemesis looked, and did not find the fault in effect.
    pub fn is_unverified(self) -> bool {
        self.verified() == Some(false)
    }

    /// When the injection began; `None` if the fault found no target.
    pub fn since_ns(self) -> Option<u64> {
        self.0.get("since_ns")?.as_u64()
    }

    /// Whether the fault is over as soon as it is injected, like a connection reset.
    pub fn is_instant(self) -> bool {
        self.0.get("instant").and_then(ValueRef::as_bool) == Some(true)
    }

    /// Whether the fault's nodes also drop all packets, like hosts that have failed.
    pub fn is_silent(self) -> bool {
        self.0.get("silent").and_then(ValueRef::as_bool) == Some(true)
    }

    /// Whether the event belongs to one occurrence of a periodic fault.
    pub fn is_periodic(self) -> bool {
        self.0.get("occurrence").is_some()
    }

    /// Whether the event says what the fault does to programs, links or clocks.
    pub fn declares_effect(self) -> bool {
        let has = |name| self.0.get(name).is_some();
        ["programs", "links", "clock"].into_iter().any(has)
    }

    /// The effect on the targets' programs.
    pub fn programs(self) -> Option<Programs> {
        match self.text("programs")? {
            "running" => Some(Programs::Running),
            "frozen" => Some(Programs::Frozen),
            "ended" => Some(Programs::Ended),
            "degraded" => Some(Programs::Degraded),
            _ => None,
        }
    }

    /// Whether links stay connected, but are slow or lossy.
    pub fn impairs_links(self) -> bool {
        self.text("links") == Some("impaired")
    }

    /// Whether the fault changes a clock.
    pub fn moves_clocks(self) -> bool {
        self.text("clock").is_some()
    }

    /// What became of the targets' data, such as `damaged`.
    pub fn data(self) -> Option<&'h str> {
        self.text("data")
    }

    /// The exits that the fault permits, such as `signal 9`.
    pub fn exits(self) -> Option<impl Iterator<Item = &'h str> + use<'h>> {
        self.names("exits")
    }

    /// The services that the fault targets on its nodes; `None` for all.
    pub fn services(self) -> Option<impl Iterator<Item = &'h str> + use<'h>> {
        self.names("services")
    }

    /// The function at which the fault delays a goroutine.
    pub fn parked_function(self) -> Option<&'h str> {
        self.text("parked")
    }

    /// Whether a majority stayed connected. Only histories without `effects` need it.
    pub fn majority(self) -> Option<bool> {
        self.0.get("majority")?.as_bool()
    }

    /// The effects on nodes and links, as a list of `quorum::Effect`.
    pub fn effects(self) -> Option<ValueRef<'h>> {
        self.0.get("effects")
    }

    /// The members after a membership change.
    pub fn members(self) -> Option<ValueRef<'h>> {
        self.0.get("members")
    }

    /// The event that started the fault.
    pub fn trigger(self) -> Option<ValueRef<'h>> {
        self.0.get("trigger")
    }

    /// At the end: how much of the system's activity the fault affected.
    pub fn touched(self) -> Option<ValueRef<'h>> {
        self.0.get("touched")
    }

    /// At the end: whether a kill ended the fault early.
    pub fn was_ended_by_kill(self) -> bool {
        self.0.get("ended_by").is_some()
    }

    /// At the end: how long the targets were down, if something else restarted them.
    pub fn downtime_ns(self) -> Option<u64> {
        self.0.get("downtime_ns")?.as_u64()
    }

    /// At the end: the fault's `until` condition.
    pub fn until(self) -> Option<&'h str> {
        self.0.get("until")?.get("condition")?.as_str()
    }

    /// At the end: whether that condition was met.
    pub fn was_until_met(self) -> Option<bool> {
        self.0.get("until")?.get("met")?.as_bool()
    }

    /// At the end: why that condition could not be evaluated.
    pub fn until_failure(self) -> Option<&'h str> {
        self.text("until_failure")
    }
}

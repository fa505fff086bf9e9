//! Faults as rules 1 to 6 read them: undirected effects, and the nemesis's `majority` flag.

pub(crate) use analysis::faults::{ELECTION_TIMEOUT, Fault, faults};
use analysis::spans::{Spans, join};
use history::{RecordedFault, ValueRef};

/// What a fault does to one node, or to one link in either direction. A link's ends are sorted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Effect<'h> {
    Paused(&'h str),
    Killed(&'h str),
    Degraded(&'h str),
    /// The node lost synced data. Unlike the other effects, this outlasts the fault.
    Damaged(&'h str),
    Cut(&'h str, &'h str),
    Impaired(&'h str, &'h str),
}

pub(crate) fn effects<'h>(fault: &Fault<'h>) -> impl Iterator<Item = Effect<'h>> {
    use analysis::faults::ProcessEffect;
    let targets = fault.targets().into_iter();
    let damaged = fault
        .damage_time()
        .map(|_| targets.clone().map(Effect::Damaged));
    let temporary = targets.filter_map(move |target| match fault.process_effect() {
        ProcessEffect::Degraded => Some(Effect::Degraded(target)),
        ProcessEffect::Frozen => Some(Effect::Paused(target)),
        ProcessEffect::Ended => Some(Effect::Killed(target)),
        ProcessEffect::Run if fault.is_non_disruptive() => None,
        ProcessEffect::Run => {
            let (a, b) = target.split_once('>').or_else(|| target.split_once('-'))?;
            Some(match fault.text("links") {
                Some("impaired") => Effect::Impaired(a.min(b), a.max(b)),
                _ => Effect::Cut(a.min(b), a.max(b)),
            })
        }
    });
    temporary.chain(damaged.into_iter().flatten())
}

/// The `majority` flag of one nemesis event.
pub(crate) fn majority_flag(value: ValueRef<'_>) -> Option<bool> {
    value.get("majority").and_then(ValueRef::as_bool)
}

/// Whether the nemesis reported that no majority was connected at some time during a fault.
pub fn lost_majority(fault: &RecordedFault<'_>) -> bool {
    let mut events = std::iter::once(fault.begin).chain(fault.end);
    events.any(|event| majority_flag(event.value()) == Some(false))
}

/// The durations of the faults, verified or not, that lost the majority.
pub fn periods_without_majority(faults: &[Fault<'_>]) -> Spans {
    let lost = faults.iter().filter(|fault| lost_majority(fault));
    let spans = lost.map(|fault| (fault.begin_time(), fault.end_time()));
    join(spans.filter(|(begin, end)| begin < end).collect())
}

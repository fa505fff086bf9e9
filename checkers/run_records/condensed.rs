//! The counts of the operations that a long run checked and then left out of its history.

use history::{EventRef, History, ValueRef};

/// The function of the observer event that counts the operations which a condensed history omits.
pub const CONDENSED: &str = "condensed";

fn batches(history: &History) -> impl Iterator<Item = EventRef<'_>> {
    let is_present = history.functions().any(|f| f == CONDENSED);
    let events = history.events().take_while(move |_| is_present);
    events.filter(|event| event.is_observer() && event.f() == CONDENSED)
}

/// The number of omitted operations with this outcome.
pub(crate) fn condensed(history: &History, outcome: &str) -> u64 {
    let counts = batches(history).filter_map(|it| it.value().get(outcome)?.as_u64());
    counts.fold(0, u64::saturating_add)
}

/// For each batch and function: the batch's start, and the omitted successes and failures. No fault
/// begins or ends within a batch.
pub(crate) fn condensed_by_function(
    history: &History,
) -> impl Iterator<Item = (u64, &str, [u64; 2])> {
    batches(history).flat_map(|batch| {
        let functions = batch.value().get("functions").and_then(ValueRef::as_map);
        functions
            .into_iter()
            .flatten()
            .filter_map(move |(f, counts)| {
                let mut counts = counts.as_list()?.map(|it| u32::try_from(it.as_u64()?).ok());
                Some((
                    batch.time(),
                    f,
                    [counts.next()??, counts.next()??].map(u64::from),
                ))
            })
    })
}

//! Matches exits with the reasons that a run found for them in the logs.

use history::{EventRef, History, ValueRef};
use rustc_hash::FxHashMap;

/// The values of the `exit-reason` events, by the index of their exit.
pub struct ExitReasons<'h>(FxHashMap<usize, ValueRef<'h>>);

/// The part of a log that explains an exit.
pub struct Quotation<'h> {
    pub file: &'h str,
    pub text: &'h str,
    /// Whether it is a fatal error, and not just among the last lines.
    pub is_fatal: bool,
}

impl<'h> ExitReasons<'h> {
    pub fn of(history: &'h History) -> ExitReasons<'h> {
        let mut exits: FxHashMap<_, Vec<usize>> = FxHashMap::default();
        let mut reasons = FxHashMap::default();
        for event in history.harness_events().filter(|it| it.is_observer()) {
            let service = || {
                (
                    event.node(),
                    event.value().get("service").and_then(ValueRef::as_str),
                )
            };
            match event.f() {
                "exit" | "expected-exit" | "stop" => {
                    exits.entry(service()).or_default().push(event.index())
                }
                "exit-reason" => {
                    let nth = event.value().get("nth").and_then(ValueRef::as_u64);
                    let exit = nth
                        .and_then(|nth| exits.get(&service())?.get(nth.checked_sub(1)? as usize));
                    reasons.extend(exit.map(|&exit| (exit, event.value())));
                }
                _ => {}
            }
        }
        ExitReasons(reasons)
    }

    pub fn quotation(&self, exit: EventRef<'_>) -> Option<Quotation<'h>> {
        let reason = self.0.get(&exit.index())?;
        Some(Quotation {
            file: reason.get("file")?.as_str()?,
            text: reason.get("text")?.as_str()?,
            is_fatal: self.has_flag(exit, "fatal"),
        })
    }

    /// Whether the process died of a segmentation fault or a nil dereference. SIGBUS is neither: it
    /// is how a memory-mapped file reports a disk error.
    pub fn is_memory_error(&self, exit: EventRef<'_>) -> bool {
        let how = exit.value().get("how").and_then(ValueRef::as_str);
        (matches!(how, Some("signal 11" | "exit status 139"))
            || self.has_flag(exit, "memory_error"))
    }

    fn has_flag(&self, exit: EventRef<'_>, name: &str) -> bool {
        let reason = self.0.get(&exit.index());
        reason.and_then(|it| it.get(name)?.as_bool()) == Some(true)
    }
}

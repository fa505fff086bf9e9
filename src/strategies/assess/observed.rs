//! What one run shows about an application, apart from the cost of its faults.

use checkers::account::WORK_INTERVAL;
use checkers::impact::ApplicationWork;
use checkers::suspicions::{Symptom, unready_servers};
use deployments::configuration::Risk;
use history::{EventRef, History, ValueRef};
use policy::{HeldWrite, SharedWork};
use serde::{Deserialize, Serialize};

use super::harm::Harm;
use crate::definitions::application;
use crate::definitions::events::{UNUSED_HARMLESS, WORK, WRITES, WriteKind};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Observed {
    /// The longest time between two units of work before the first fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work_interval_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_work: Option<SharedWork>,
    /// A copy that did no work at the end, even alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_copy: Option<String>,
    /// The harm that preceded the first fault, and the lines that show it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub early: Vec<Risk>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub early_lines: Vec<String>,
    /// The label of the effects that show its work, and the kinds of its writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work: Option<String>,
    #[serde(default, rename = "write_kinds", skip_serializing_if = "Vec::is_empty")]
    pub writes: Vec<WriteKind>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_write: Option<HeldWrite>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harm: Vec<Harm>,
    /// The names of `--harmless` that no effect had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused_harmless: Vec<String>,
    /// Whether a copy exited with an error, or crashed, without a signal from a fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_copy: bool,
}

/// A shell reports a signal as a status above 128.
fn is_own_failure(exit: EventRef<'_>) -> bool {
    let field = |name| exit.value().get(name).and_then(ValueRef::as_str);
    let how = field("how").unwrap_or_default();
    let status = how.strip_prefix("exit status ").map(str::parse::<u8>);
    exit.is_observer()
        && ["exit", "expected-exit"].contains(&exit.f())
        && field("service") == Some(application::NAME)
        && (matches!(status, Some(Ok(1..128))) || history::is_crash_signal(how))
}

pub fn first_fault_ns(history: &History) -> Option<u64> {
    history.faults().iter().map(|it| it.begin_time()).min()
}

impl Observed {
    /// It lacks the lines.
    pub fn of(history: &History) -> Observed {
        let Some(work) = ApplicationWork::of(history) else {
            return Observed::default();
        };
        let is_early = |time: u64| first_fault_ns(history).is_some_and(|fault_ns| time < fault_ns);
        let mut early = Vec::new();
        if work
            .stale
            .iter()
            .flatten()
            .copied()
            .min()
            .is_some_and(is_early)
        {
            early.push(Risk::TwoLeaders);
        }
        let repeats = work.repeated.iter().flatten();
        if repeats
            .map(|[first, again]| first.event.time().max(again.event.time()))
            .min()
            .is_some_and(is_early)
        {
            early.push(Risk::DoneTwice);
        }
        let mut suspicions = unready_servers(history).into_iter();
        let idle = suspicions.find(|it| it.symptom == Symptom::NoWork && it.violation.is_some());
        let param = |name| history.header.params.get(name).cloned().unwrap_or_default();
        Observed {
            work: serde_json::from_value(param(WORK)).unwrap_or_default(),
            writes: serde_json::from_value(param(WRITES)).unwrap_or_default(),
            held_write: HeldWrite::of(history),
            harm: Harm::all_of(&work),
            unused_harmless: serde_json::from_value(param(UNUSED_HARMLESS)).unwrap_or_default(),
            has_failed_copy: history.events().any(is_own_failure),
            work_interval_ms: history.header.param_u64(WORK_INTERVAL),
            shared_work: SharedWork::of(history),
            idle_copy: idle.and_then(|it| match it.subject {
                checkers::Subject::Node(node) => Some(node),
                _ => None,
            }),
            early,
            early_lines: Vec::new(),
        }
    }
}

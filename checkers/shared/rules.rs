//! Chooses the liveness rules of a history: `legacy` for a run of an earlier release, and `liveness`
//! for any other. Neither the checkers nor `liveness` know of that choice.

use analysis::faults::faults;
use analysis::spans::{Spans, covered_ns};
use history::{History, Op, RecordedFault, Rule};
use liveness::suspicion::Suspicion;
use liveness::{Account, FinalState, Window};

use crate::{Findings, Violation};

/// Whether clients could reach a connected majority throughout a fault.
pub type KeptMajority = Box<dyn Fn(&RecordedFault<'_>) -> bool>;

pub(crate) struct Rules {
    pub(crate) check_availability: fn(&History) -> Findings,
    pub(crate) availability_violations: fn(&History) -> Vec<Violation>,
    pub(crate) stalls: fn(&History, Window) -> Vec<Suspicion>,
    pub(crate) final_state: fn(&History, u64) -> FinalState<'_>,
    pub(crate) possible_quorum_losses: fn(&History) -> Spans,
    pub(crate) certain_quorum_losses: fn(&History) -> Spans,
    pub(crate) counted_silence: fn(&History, &str, (u64, u64)) -> u64,
    kept_majority: fn(&History) -> KeptMajority,
    accounts: fn(&History) -> Vec<Account>,
    is_served: fn(&Op<'_>) -> bool,
}

static CURRENT: Rules = Rules {
    check_availability: liveness::availability::check,
    availability_violations: liveness::availability::violations,
    stalls: liveness::stalls,
    final_state: liveness::final_state,
    possible_quorum_losses: liveness::possible_quorum_losses,
    certain_quorum_losses: liveness::certain_quorum_losses,
    counted_silence: liveness::counted_silence,
    kept_majority: |history| {
        let lost = liveness::possible_quorum_losses(history);
        Box::new(move |fault| {
            covered_ns(
                &lost,
                fault.begin_time(),
                fault.end_time().max(fault.begin_time()),
            ) == 0
        })
    },
    accounts: liveness::availability::accounts,
    is_served: analysis::error_codes::is_answered,
};

static LEGACY: Rules = Rules {
    check_availability: legacy::check,
    availability_violations: legacy::violations,
    stalls: legacy::stalls,
    final_state: legacy::final_state,
    possible_quorum_losses: |history| legacy::periods_without_majority(&faults(history)),
    certain_quorum_losses: legacy::certain_quorum_losses,
    counted_silence: legacy::counted_silence,
    kept_majority: |_| Box::new(|fault| !legacy::lost_majority(fault)),
    accounts: |_| Vec::new(),
    is_served: |op| op.is_ok() || op.error().is_some_and(|error| error.starts_with("held")),
};

impl Rules {
    pub(crate) fn of(history: &History) -> &'static Rules {
        match history.header.follows(Rule::ACCOUNTED_TIME) {
            true => &CURRENT,
            false => &LEGACY,
        }
    }
}

/// Whether a reply shows that the system works.
pub fn is_served(op: &Op<'_>) -> bool {
    (Rules::of(op.invoke.history()).is_served)(op)
}

/// Tells which faults of a history left a majority.
pub fn kept_majority(history: &History) -> KeptMajority {
    (Rules::of(history).kept_majority)(history)
}

/// The accounts of the gaps that are worth showing, in the history of one workload.
pub fn accounts(history: &History) -> Vec<Account> {
    (Rules::of(history).accounts)(history)
}

//! Chooses the liveness rules of a history: `legacy` for a run of an earlier release, and `liveness`
//! for any other. Neither the checkers nor `liveness` know of that choice.

use analysis::faults::faults;
use analysis::host::{self, Host};
use analysis::spans::{Spans, covered_ns};
use history::{History, Op, RecordedFault, Rule};
use liveness::suspicion::Suspicion;
use liveness::{Account, FinalState, Window};

use crate::{Findings, Violation};

/// Whether clients could reach a connected majority throughout a fault.
pub type KeptMajority = Box<dyn Fn(&RecordedFault<'_>) -> bool>;

type BoundedCheck<'a> = &'a dyn Fn(&Host) -> Findings;

pub(crate) struct Rules {
    pub(crate) check_availability: fn(&History) -> Findings,
    pub(crate) availability_violations: fn(&History) -> Vec<Violation>,
    pub(crate) stalls: fn(&History, Window) -> Vec<Suspicion>,
    pub(crate) final_state: fn(&History, u64) -> FinalState<'_>,
    pub(crate) possible_quorum_losses: fn(&History) -> Spans,
    pub(crate) certain_quorum_losses: fn(&History) -> Spans,
    pub(crate) counted_silence: fn(&History, &str, (u64, u64)) -> u64,
    check_time_bounds: fn(&History, BoundedCheck<'_>) -> Findings,
    has_experiments: fn(&History) -> bool,
    describe_update_outage: fn(&History, u64, u64) -> Option<String>,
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
    check_time_bounds: |history, check| host::check_time_bounds(history, check),
    has_experiments: |history| history.header.is_of_run(),
    // A history that no run recorded has no suspicions either.
    describe_update_outage: |history, since_ns, election_ns| {
        if history.header.is_of_run() {
            None
        } else {
            legacy::describe_update_outage(history, since_ns, election_ns)
        }
    },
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
    check_time_bounds: legacy::check_time_bounds,
    has_experiments: legacy::has_experiments,
    describe_update_outage: legacy::describe_update_outage,
    kept_majority: |_| Box::new(|fault| !legacy::lost_majority(fault)),
    accounts: |_| Vec::new(),
    is_served: |op| op.is_ok() || op.error().is_some_and(|error| error.starts_with("held")),
};

impl Rules {
    pub(crate) fn of(history: &History) -> &'static Rules {
        if history.header.follows(Rule::ACCOUNTED_TIME) {
            &CURRENT
        } else {
            &LEGACY
        }
    }
}

/// Runs a check of real-time bounds, and returns `unknown` if a host problem may explain its violation.
pub(crate) fn check_time_bounds(history: &History, check: impl Fn(&Host) -> Findings) -> Findings {
    (Rules::of(history).check_time_bounds)(history, &check)
}

/// Turns a violation into `unknown` if a host problem may have kept nodes from catching up, and no
/// experiment has decided that.
pub(crate) fn downgrade_if_nodes_lagged(history: &History, checked: Findings) -> Findings {
    if (Rules::of(history).has_experiments)(history) {
        checked
    } else {
        host::downgrade_if_nodes_lagged(history, checked)
    }
}

/// Describes updates that kept failing after `since_ns`, in a run that has no suspicions to show them.
pub fn describe_update_outage(
    history: &History,
    since_ns: u64,
    election_ns: u64,
) -> Option<String> {
    (Rules::of(history).describe_update_outage)(history, since_ns, election_ns)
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

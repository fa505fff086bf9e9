//! How host problems excused a violation before runs had experiments.

use analysis::host::{self, Host};
use history::{History, Rule};
use verdict::{Findings, Reason, Verdict};

/// As [`host::check_time_bounds`]. Before rules 3, a host problem turned an undecided bound into a pass.
pub fn check_time_bounds(history: &History, check: &dyn Fn(&Host) -> Findings) -> Findings {
    if history.header.follows(Rule::DOUBTS_DESPITE_HOST) {
        return host::check_time_bounds(history, check);
    }
    let excused = check(&host::with_all_problems_excluded(history));
    if excused.verdict != Verdict::Valid {
        return excused;
    }
    host::check_time_bounds(history, |host| {
        let found = check(host);
        match found.verdict {
            Verdict::Unknown(Reason::Coverage(_)) => Findings::valid(),
            _ => found,
        }
    })
}

/// Whether the run repeated its final reads until lagging nodes had had their time.
pub fn has_experiments(history: &History) -> bool {
    history.header.is_of_run() && history.header.follows(Rule::EXPERIMENTS)
}

//! Repeats a cell to learn how often it shows a violation.

use serde::{Deserialize, Serialize};

/// How many runs with a verdict showed a finding.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub hits: u32,
    pub runs: u32,
    /// The further runs that had no verdict.
    pub undecided: u32,
}

/// What one run says about the violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sample {
    Shown,
    NotShown,
    Undecided,
}

#[derive(Debug, Clone, Copy)]
pub enum Times {
    Exactly(u32),
    UntilShown { at_most: u32 },
}

impl Rate {
    pub fn total(self) -> u32 {
        self.runs + self.undecided
    }
}

/// Calls `run` for each repetition. It returns `None` if no further run can start.
pub async fn repeat(times: Times, mut run: impl AsyncFnMut() -> Option<Sample>) -> Rate {
    let mut rate = Rate::default();
    let goes_on = |rate: Rate| match times {
        Times::Exactly(count) => rate.total() < count,
        Times::UntilShown { at_most } => rate.hits == 0 && rate.total() < at_most,
    };
    while goes_on(rate)
        && let Some(sample) = run().await
    {
        rate.hits += u32::from(sample == Sample::Shown);
        rate.runs += u32::from(sample != Sample::Undecided);
        rate.undecided += u32::from(sample == Sample::Undecided);
    }
    rate
}

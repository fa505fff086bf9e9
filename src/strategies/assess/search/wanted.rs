//! The runs that a search asks for.

use crate::strategies::assess::candidates::Candidate;
use crate::strategies::assess::record::Variant;

/// Runs that differ only by chance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Series {
    /// The event's id.
    pub event: String,
    /// The index of its target.
    pub target: usize,
    pub variant: Variant,
}

#[derive(Clone)]
pub struct WantedRun {
    pub series: Series,
    /// The changes that its variant names.
    pub set: Vec<Candidate>,
    /// How many wanted runs of its series precede it.
    pub position: usize,
}

/// Runs in the order in which they should start.
#[derive(Clone, Default)]
pub struct WantedRuns(pub Vec<WantedRun>);

impl WantedRuns {
    /// Asks for this many runs beyond the recorded ones. Two requests for one series share their runs.
    pub fn add(&mut self, series: &Series, set: &[Candidate], count: usize) {
        let earlier = self.0.iter().filter(|run| run.series == *series).count();
        for position in earlier..count {
            self.0.push(WantedRun {
                series: series.clone(),
                set: set.to_vec(),
                position,
            });
        }
    }

    pub fn append(&mut self, other: WantedRuns) {
        for run in other.0 {
            self.add(&run.series, &run.set, run.position + 1);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

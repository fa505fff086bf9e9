//! The status line of an assessment: what is running, and how long it will take.

use std::time::Duration;

use super::search::Stage;
use crate::runner::progress::format_minutes;

/// The line names this many of the running events.
const NAMES_MAX: usize = 3;

pub struct Progress<'a> {
    pub elapsed: Duration,
    pub stage: Stage,
    /// The id and the age of each run in progress, the oldest first.
    pub running: Vec<(&'a str, Duration)>,
    /// The runs that are known to be needed, and have not started.
    pub waiting: usize,
    /// How long a run takes, and how many execute at once when there are enough.
    pub usual_length: Duration,
    pub width: usize,
    /// The runs of one table.
    pub table_runs: usize,
}

impl Progress<'_> {
    fn time_left(&self) -> Duration {
        let mut waiting = self.waiting;
        if self.stage == Stage::Changes {
            waiting = waiting.max(self.table_runs);
        }
        // A run that outlasts the usual time waits for a bound, which is longer still.
        let left = |age: Duration| self.usual_length.saturating_sub(age).max(age / 4);
        let rests = Vec::from_iter(self.running.iter().map(|(_, age)| left(*age)));
        let work = rests.iter().sum::<Duration>() + self.usual_length * waiting as u32;
        let longest = if waiting > 0 {
            self.usual_length
        } else {
            rests.into_iter().max().unwrap_or_default()
        };
        longest.max(work / self.width.max(1) as u32)
    }

    pub fn line(&self) -> String {
        let mut names = Vec::new();
        for (name, _) in &self.running {
            if !names.contains(name) {
                names.push(*name);
            }
        }
        let mut running = names[..names.len().min(NAMES_MAX)].join(", ");
        if names.len() > NAMES_MAX {
            running += &format!(" and {} more", names.len() - NAMES_MAX);
        }
        let elapsed = format_minutes(self.elapsed.as_millis() as u64);
        let left = format_minutes(self.time_left().as_secs().next_multiple_of(10) * 1000);
        match self.stage {
            Stage::Events if names == ["start"] => {
                format!("{elapsed} · starting, and waiting for the first writes")
            }
            Stage::Events => {
                format!("{elapsed} · about {left} until the table · running {running}")
            }
            Stage::Changes => {
                format!("{elapsed} · at least {left} left · trying changes in {running}")
            }
            Stage::EventsWithChanges => {
                format!("{elapsed} · about {left} left · running {running} with the changes")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_names_the_events_and_shares_the_work_among_the_parallel_runs() {
        let seconds = Duration::from_secs;
        let mut progress = Progress {
            elapsed: seconds(65),
            stage: Stage::Events,
            running: Vec::from(["a", "a", "b", "c", "d"].map(|name| (name, seconds(20)))),
            waiting: 10,
            usual_length: seconds(60),
            width: 5,
            table_runs: 20,
        };
        let line = "1m05s · about 2m40s until the table · running a, b, c and 1 more";
        assert_eq!(progress.line(), line);
        progress.waiting = 0;
        assert_eq!(progress.time_left(), seconds(40));
        progress.running[0].1 = seconds(240);
        assert_eq!(progress.time_left(), seconds(60));
        progress.running[0].1 = seconds(20);
        progress.stage = Stage::Changes;
        assert_eq!(progress.time_left(), seconds(280));
    }
}

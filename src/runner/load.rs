//! Estimates whether one more run would load the CPUs enough to change the times that runs measure.
//!
//! The last sample alone cannot tell. It dips below any limit now and then, and a run that has just
//! started shows its load only seconds later.

/// The recent load at which a run still starts, in percent of all CPUs.
const RECENT_PERCENT_MAX: f64 = 72.0;
/// The load that all runs may be expected to have, with the new one.
const EXPECTED_PERCENT_MAX: f64 = 85.0;
/// The weight of a new sample in the recent load, and in the load of one run.
const RECENT_WEIGHT: f64 = 0.25;
const LASTING_WEIGHT: f64 = 0.05;

#[derive(Default)]
pub(super) struct LoadForecast {
    recent_percent: f64,
    /// The mean load and the mean number of runs, over a longer time.
    lasting_percent: f64,
    lasting_runs: f64,
}

impl LoadForecast {
    pub fn record(&mut self, busy_percent: f64, running: usize) {
        self.recent_percent += RECENT_WEIGHT * (busy_percent - self.recent_percent);
        // A sample may cover a time in which a run has ended.
        let runs = running.max(1) as f64;
        self.lasting_percent += LASTING_WEIGHT * (busy_percent - self.lasting_percent);
        self.lasting_runs += LASTING_WEIGHT * (runs - self.lasting_runs);
    }

    pub fn has_room(&self, running: usize) -> bool {
        let expected_percent = self.lasting_percent / self.lasting_runs * (running + 1) as f64;
        self.recent_percent < RECENT_PERCENT_MAX && expected_percent < EXPECTED_PERCENT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_load_leaves_room_for_a_light_run_but_not_for_a_heavy_one() {
        for (busy_percent, running, has_room) in
            [(60.0, 6, true), (60.0, 2, false), (75.0, 9, false)]
        {
            let mut forecast = LoadForecast::default();
            for _ in 0..30 {
                forecast.record(busy_percent, running);
            }
            forecast.record(busy_percent - 8.0, running);
            assert_eq!(forecast.has_room(running), has_room, "{running} runs");
        }
    }
}

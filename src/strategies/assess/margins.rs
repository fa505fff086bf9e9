//! Searches for the longest pause, round trip and disk sync that cause no election, or the longest
//! pause and outage of the cluster that the leader of an application survives.

use super::experiments::Experiments;
use super::record::{Delay, Margin};
use super::sample::Sample;
use super::subject::Modification;
use crate::definitions::events::{Event, Writes, cluster_target};
use crate::definitions::suite::{FaultEntry, WARM_UP_NS};
use support::error::error_text;

const RUNS_MAX: usize = 6;
/// The fault `latency` takes from 20 ms to 10 s in each direction.
const DELAY_MS_MIN: u64 = 40;
const ROUND_TRIP_MS_MAX: u64 = 20_000;
/// A leader survives least just before a renewal, so a run repeats the delay at other times since the last one.
const GAPS_IN_PERCENT_OF_LEASE: [u64; 3] = [75, 85, 95];

impl Delay {
    pub const OF_CLUSTER: [Delay; 3] = [Delay::Pause, Delay::RoundTrip, Delay::DiskSync];
    pub const OF_APPLICATION: [Delay; 2] = [Delay::ApplicationPause, Delay::ClusterOutage];

    pub fn title(self) -> &'static str {
        match self {
            Delay::Pause => "pause of the leader",
            Delay::RoundTrip => "added round trip",
            Delay::DiskSync => "disk sync",
            Delay::ApplicationPause => "pause of your leader",
            Delay::ClusterOutage => "outage of the cluster",
        }
    }

    /// `cluster` is the target that selects the whole cluster beside an application.
    fn event(self, ms: u64, lease_ms: u64, cluster: &str) -> Event {
        let pause = |target| FaultEntry::new("pause", target).lasting(format!("{ms}ms"));
        let slow_down = |fault, delay_ms: u64| {
            FaultEntry::new(fault, "leader")
                .lasting(format!("{}ms + 1 election", 3000 + 2 * ms))
                .with_param("delay", format!("{delay_ms}ms"))
        };
        let entry = match self {
            Delay::Pause => pause("leader"),
            Delay::RoundTrip => slow_down("latency", ms / 2),
            Delay::DiskSync => slow_down("disk-slow", ms),
            Delay::ApplicationPause => pause("holder"),
            Delay::ClusterOutage => pause(cluster),
        };
        let mut event = Event {
            id: format!("{}-{ms}ms", self.title().replace(' ', "-")),
            writes: Writes::Stop,
            servers: 2,
            faults: vec![entry.clone()],
            ..Event::default()
        };
        if Delay::OF_APPLICATION.contains(&self) {
            event.servers = 0;
            let mut at_ms = WARM_UP_NS / params::MS;
            for percent in GAPS_IN_PERCENT_OF_LEASE {
                at_ms += ms + lease_ms * percent / 100;
                event
                    .faults
                    .push(entry.clone().starting_at(format!("{at_ms}ms")));
            }
        }
        event
    }
}

fn elections_of(run: &Sample) -> Option<u64> {
    match run.application() {
        Some(figures) => figures.elections,
        None => run.impact.as_ref()?.elections,
    }
}

impl Margin {
    /// The longest delay without an election, and the shortest with one.
    pub fn bounds_ms(&self) -> [Option<u64>; 2] {
        let mut quiet = Vec::new();
        let mut with_election = Vec::new();
        for (ms, run) in &self.runs {
            match elections_of(run) {
                Some(0) if run.has_verdict() => quiet.push(*ms),
                Some(1..) => with_election.push(*ms),
                _ => {}
            }
        }
        [quiet.into_iter().max(), with_election.into_iter().min()]
    }
}

impl Experiments<'_> {
    /// Bisects around the election timeout, or half of an application's lease, and goes no further than four times that.
    pub async fn margin(self, delay: Delay, lease_ms: u64) -> anyhow::Result<Margin> {
        let base = &self.subject.base;
        let timeout_ms = if base.is_observed() {
            lease_ms / 2
        } else {
            base.timing()
                .election_timeout_ns_min
                .map_or(1000, |ns| ns / params::MS)
        };
        let cluster = cluster_target(&base.system).unwrap_or_default();
        let most_ms = match delay {
            Delay::RoundTrip => ROUND_TRIP_MS_MAX.min(4 * timeout_ms),
            _ => 4 * timeout_ms,
        };
        let mut margin = Margin {
            delay,
            obstacle: None,
            runs: Vec::new(),
        };
        while margin.runs.len() < RUNS_MAX && margin.obstacle.is_none() {
            let ms = match margin.bounds_ms() {
                [Some(quiet), Some(elected)] if 5 * elected <= 6 * quiet => break,
                [quiet, Some(elected)] => elected.midpoint(quiet.unwrap_or(0)),
                [quiet, None] => quiet.map_or(timeout_ms, |ms| 2 * ms),
            };
            let ms = ms.min(most_ms).max(DELAY_MS_MIN);
            if margin.runs.iter().any(|(tried_ms, _)| *tried_ms == ms) {
                break;
            }
            let event = delay.event(ms, lease_ms, &cluster);
            match self.subject.cell(&event, &Modification::default()) {
                Ok(cell) => {
                    let place = format!("runs/{}-1", cell.id);
                    let run = self.run(&cell, event.writes, &place).await?;
                    margin.runs.push((ms, run));
                }
                Err(why) => margin.obstacle = Some(error_text(why)),
            }
        }
        Ok(margin)
    }
}

//! Attributes lost writes to faults, and corrects the outages that those writes had hidden.

use history::{History, Programs};
use liveness::impact::{Impact, measure_without};

use crate::words::ms;

/// Lost writes that are further apart than this, and than a few usual pauses, are separate losses.
const SERIES_GAP_NS: u64 = 1_000_000_000;
const SERIES_GAP_FACTOR: u64 = 4;
/// A server may sync its very first writes as it sets itself up, so a loss of all data may begin this much later.
const FIRST_WRITES_NS: u64 = 250_000_000;

/// The acknowledged writes that a history has lost.
pub(crate) struct Losses {
    pub(crate) checked: u64,
    pub(crate) count: u64,
    /// The index of the event that acknowledged each, if the checker knows which writes they were.
    pub(crate) replies: Vec<usize>,
}

impl Losses {
    pub(super) fn add_to(mut self, history: &History, impacts: &mut [Impact]) {
        self.replies.sort_unstable();
        let replies_by_impact = self.attribute(history, impacts);
        if self.replies.is_empty() {
            return;
        }
        let usual_pause = usual_pause(history);
        let acknowledged = history.ops_of(&["add"]).filter(|op| op.is_ok());
        let first_write = acknowledged.filter_map(|op| op.end()).min().unwrap_or(0);
        // A write from before its fault, which a wiped disk loses, did not hide that fault's outage.
        let mut during_faults = Vec::new();
        for (impact, replies) in impacts.iter_mut().zip(replies_by_impact) {
            let mut times = Vec::new();
            for reply in replies {
                let time = history.event(reply).time();
                if ms(time) >= impact.begin_ms {
                    during_faults.push(reply);
                }
                times.push(time);
            }
            times.sort_unstable();
            if let Some(&first) = times.first() {
                impact.first_lost_ms = Some(ms(first));
                impact.lost_ms = Some(ms(covered_time(&times, usual_pause)).max(1));
                // A single early write that is missing says nothing about the others.
                let before_fault = history.ops_of(&["add"]).filter(|op| {
                    op.is_ok() && op.end().is_some_and(|end| ms(end) < impact.begin_ms)
                });
                let lost_before_fault = times.partition_point(|&time| ms(time) < impact.begin_ms);
                impact.lost_all = first <= first_write + FIRST_WRITES_NS
                    && 2 * lost_before_fault > before_fault.count();
            }
        }
        if during_faults.is_empty() {
            return;
        }
        during_faults.sort_unstable();
        for (impact, corrected) in impacts
            .iter_mut()
            .zip(measure_without(history, &during_faults))
        {
            impact.outage = corrected.outage;
            impact.worst_group = corrected.worst_group;
            impact.worst_clients = corrected.worst_clients;
            impact.busy_host = corrected.busy_host;
            impact.host_delay_ms = corrected.host_delay_ms;
        }
    }

    /// Sets the counts, and returns the replies of each impact.
    ///
    /// Final reads do not show when a write vanished. It is attributed to the first fault that was not over
    /// when the write was acknowledged, among those that killed a process or led to an election.
    fn attribute(&self, history: &History, impacts: &mut [Impact]) -> Vec<Vec<usize>> {
        for impact in impacts.iter_mut() {
            impact.checked_writes = Some(self.checked);
            impact.lost_writes = Some(0);
        }
        let suspects = suspects(history, impacts);
        if self.replies.is_empty() && self.count > 0 {
            for &suspect in &suspects {
                impacts[suspect].lost_writes = (suspects.len() == 1).then_some(self.count);
            }
        }
        let mut replies_by_impact = vec![Vec::new(); impacts.len()];
        for &reply in &self.replies {
            let time_ms = ms(history.event(reply).time());
            let cause = suspects
                .iter()
                .find(|&&suspect| time_ms <= over_ms(&impacts[suspect]))
                .or(suspects.last());
            if let Some(&cause) = cause {
                *impacts[cause].lost_writes.get_or_insert(0) += 1;
                replies_by_impact[cause].push(reply);
            }
        }
        replies_by_impact
    }
}

/// The indices of the impacts that killed a process or led to an election, or else of all.
fn suspects(history: &History, impacts: &[Impact]) -> Vec<usize> {
    let faults = history.faults().into_iter();
    let kills =
        faults.filter(|it| history::FaultEvent::begin(it).programs() == Some(Programs::Ended));
    let kills = Vec::from_iter(kills.map(|it| it.id()));
    let may_lose = |impact: &Impact| {
        impact.elections != Some(0) || impact.faults.iter().any(|fault| kills.contains(&fault.id))
    };
    let has_suspect = impacts.iter().any(may_lose);
    (0..impacts.len())
        .filter(|&index| !has_suspect || may_lose(&impacts[index]))
        .collect()
}

/// A deposed leader may go on accepting writes after the repair.
fn over_ms(impact: &Impact) -> u64 {
    let rivalry_ms = impact.new_leader_ms.unwrap_or(0) + impact.two_leaders_ms.unwrap_or(0);
    let end_ms = impact.end_ms.unwrap_or(u64::MAX);
    end_ms.max(impact.begin_ms + rivalry_ms)
}

/// The median time between two acknowledged elements.
fn usual_pause(history: &History) -> u64 {
    let acknowledged = history.ops_of(&["add"]).filter(|op| op.is_ok());
    let mut times = Vec::from_iter(acknowledged.filter_map(|op| op.end()));
    times.sort_unstable();
    let mut pauses = Vec::from_iter(times.windows(2).map(|pair| pair[1] - pair[0]));
    pauses.sort_unstable();
    pauses.get(pauses.len() / 2).copied().unwrap_or(0)
}

/// The time that writes at these sorted times stand for. The first of a series stands for one usual pause.
fn covered_time(times: &[u64], usual_pause: u64) -> u64 {
    let series_gap = SERIES_GAP_NS.max(usual_pause.saturating_mul(SERIES_GAP_FACTOR));
    let mut covered = usual_pause;
    for pair in times.windows(2) {
        let pause = pair[1] - pair[0];
        covered += if pause <= series_gap {
            pause
        } else {
            usual_pause
        };
    }
    covered
}

//! Reduces a run to what an assessment needs of it.

use checkers::impact::{ApplicationImpact, Impact, Outage, Resumed};
use deployments::configuration::Risk;
use history::History;
use records::result::{Outcome, RunResult};
use serde::{Deserialize, Serialize};
use systems::System;

use super::observed::Observed;
use crate::definitions::events::Writes;
use crate::strategies::effects::has_misplaced_fault;
use crate::strategies::set_aside::LEADER_CHANGE;

/// The properties whose violation the count of lost writes measures.
pub(super) const LOSS: [&str; 3] = ["lost-writes", "total-queue", "message-log"];
/// What an entry of `[[documented]]` calls a server's refusal to run on damaged data.
const REFUSED_START: &str = "refused-start";
/// A healthy replica has every write that is older than this, even at the longest `--rtt`.
const REPLICATION_MS_MAX: u64 = 600;
/// The longest fault that counts as brief.
const BRIEF_MS: u64 = 2000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    /// The run's directory, relative to the assessment.
    pub dir: String,
    pub outcome: Outcome,
    pub sentence: String,
    pub version: String,
    /// The impact of the fault with the worst outage, with the worst of all faults in its other figures.
    pub impact: Option<Impact>,
    /// The outages of the other faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_outages: Vec<Outage>,
    pub violations: Vec<Violation>,
    /// What the servers said, if they did not start.
    pub failed_start: Option<String>,
    pub has_failed_recovery: bool,
    pub had_leader: bool,
    /// Whether the system did not use what the fault affected, such as its disk.
    pub was_untouched: bool,
    /// Whether a server refused to run on the data that a fault left it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Refusal>,
    /// Whether the event had its second target.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_second_target: bool,
    /// The index of its aim, if the event has some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aim: Option<usize>,
    /// Whether its operations are the work of an observed application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_application: bool,
    /// The lines with which the servers explained a failure, or those of an application that show one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logged: Vec<String>,
    /// What the run showed about an application, apart from the cost of its faults.
    #[serde(flatten)]
    pub observed: Observed,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Refusal {
    /// What the system's definition tells the operator to do.
    pub procedure: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    pub property: String,
    pub fingerprint: String,
    /// What the system's definition says, if this is documented behaviour.
    pub documented: Option<String>,
}

impl Sample {
    /// `writes` is what its event expects.
    pub fn of(
        dir: &str,
        result: &RunResult,
        history: Option<&History>,
        system: &System,
        writes: Writes,
    ) -> Sample {
        let impacts = history.map(checkers::impact::measure).unwrap_or_default();
        let is_of_application = system.events().is_some();
        let losses = Vec::from_iter(impacts.iter().filter(|it| it.lost_writes > Some(0)));
        let has_new_leader = |impact: &Impact| impact.new_leader_ms.is_some();
        let leader_change_explains_loss = losses
            .iter()
            .all(|loss| has_new_leader(loss) && !has_lost_replicated_writes(loss));
        // A documented bound does not cover a loss of all data.
        let durations_ms = losses.iter().map(|loss| match loss.lost_ms {
            _ if loss.lost_all => u64::MAX,
            ms => ms.unwrap_or(0),
        });
        let longest_loss_ms = durations_ms.max().unwrap_or(0);
        let faults = Vec::from_iter(result.faults.iter().map(|it| it.fault.as_str()));
        let mut violations = Vec::new();
        for property in result.properties.iter().filter(|it| it.is_violated()) {
            let fingerprint = property.fingerprint.as_ref().unwrap_or(&property.name);
            let is_loss = LOSS.contains(&&*property.name);
            let lost_ms = if is_loss { longest_loss_ms } else { 0 };
            let mut causes = faults.clone();
            if impacts.iter().any(has_new_leader) && (!is_loss || leader_change_explains_loss) {
                causes.push(LEADER_CHANGE);
            }
            violations.push(Violation {
                property: property.name.clone(),
                fingerprint: fingerprint.clone(),
                documented: system.documented_loss(
                    fingerprint,
                    &causes,
                    &result.system.params,
                    lost_ms.saturating_mul(params::MS),
                ),
            });
        }
        let refusal = history.is_some_and(has_restored_data).then(|| Refusal {
            procedure: system.documented_behaviour(REFUSED_START, &faults, &result.system.params),
        });
        // The history of an application begins when it works.
        let has_not_worked = is_of_application && history.is_none();
        let start = result
            .harness
            .iter()
            .filter(|it| it.name == "system" || has_not_worked && it.name == "events");
        let mut sample = Sample {
            dir: dir.to_owned(),
            outcome: result.outcome,
            sentence: result.sentence.clone(),
            version: result.system.version.clone(),
            violations,
            refusal,
            impact: None,
            other_outages: Vec::new(),
            failed_start: start.filter_map(|it| it.error.clone()).next(),
            has_failed_recovery: history.is_some_and(policy::has_failed_recovery),
            had_leader: history
                .is_some_and(|it| checkers::leaders::views(it).any(|view| view.is_claim())),
            was_untouched: result.outcome == Outcome::Inconclusive
                && history.is_some_and(has_misplaced_fault),
            has_second_target: false,
            aim: None,
            is_of_application,
            logged: Vec::new(),
            observed: history.map(Observed::of).unwrap_or_default(),
        };
        sample.set_impacts(impacts, writes);
        sample
    }

    /// Takes the worst of each figure from the impacts of faults that followed each other.
    pub(super) fn set_impacts(&mut self, mut impacts: Vec<Impact>, writes: Writes) {
        let application = combined_figures(&impacts);
        // Every fault on an application's leader must lead to a takeover.
        if writes.must_resume() && !application.is_some_and(|figures| figures.hit_leader) {
            excuse_preparations(&mut impacts);
        }
        let Some(index) = (0..impacts.len())
            .rev()
            .max_by_key(|&it| severity(&impacts[it]))
        else {
            return;
        };
        let mut worst = impacts.remove(index);
        for other in impacts {
            add_harm(&mut worst, &other);
            self.other_outages.extend(other.worst_outage().cloned());
        }
        worst.application = application;
        self.impact = Some(worst);
    }

    /// The outage that ended worst.
    pub fn outage(&self) -> Option<&Outage> {
        self.impact.as_ref()?.worst_outage()
    }

    /// The outage of each fault.
    pub fn outages(&self) -> impl Iterator<Item = &Outage> {
        self.outage().into_iter().chain(&self.other_outages)
    }

    /// `None` if writes never stopped.
    pub fn longest_outage_ms(&self) -> Option<u64> {
        let stops = self
            .outages()
            .filter(|it| it.resumed != Resumed::Uninterrupted);
        stops.map(|outage| outage.ms).max()
    }

    pub fn never_resumed(&self) -> bool {
        self.outage().is_some_and(|it| it.resumed == Resumed::Never)
    }

    pub fn hit_leader(&self) -> bool {
        let mut faults = self.impact.iter().flat_map(|impact| &impact.faults);
        faults.any(|fault| fault.leader.is_some())
    }

    /// The index of the event's target.
    pub fn target(&self) -> usize {
        self.aim.unwrap_or(usize::from(self.has_second_target))
    }

    pub fn application(&self) -> Option<ApplicationImpact> {
        self.impact.as_ref()?.application
    }

    /// Whether an application did this harm before the first fault, and not afterwards.
    pub fn has_only_before_faults(&self, risk: Risk) -> bool {
        let later = self.application().and_then(|figures| match risk {
            Risk::DoneTwice => figures.done_twice,
            _ => figures.two_leaders_ms,
        });
        self.observed.early.contains(&risk) && later == Some(0)
    }

    pub fn has_verdict(&self) -> bool {
        matches!(self.outcome, Outcome::Passed | Outcome::Violation)
    }
}

/// The figures of all faults of a run together.
fn combined_figures(impacts: &[Impact]) -> Option<ApplicationImpact> {
    let mut all = impacts.iter().filter_map(|impact| impact.application);
    let mut whole = all.next()?;
    for figures in all {
        whole.hit_leader |= figures.hit_leader;
        whole.takeover_ms = whole.takeover_ms.max(figures.takeover_ms);
        whole.two_leaders_ms = whole.two_leaders_ms.max(figures.two_leaders_ms);
        whole.elections = sum([whole.elections, figures.elections]);
        whole.done_twice = sum([whole.done_twice, figures.done_twice]);
    }
    Some(whole)
}

/// Whether writes stopped until a repair that took a while. After a brief fault, the time says more,
/// and so it does if writes resumed while another fault was still in place.
pub fn has_awaited_repair(impact: &Impact) -> bool {
    let length_ms = impact.end_ms.and_then(|it| it.checked_sub(impact.begin_ms));
    length_ms > Some(BRIEF_MS)
        && impact
            .worst_outage()
            .is_some_and(|it| it.resumed == Resumed::AfterRepair && it.repaired.is_none())
}

/// Writes need not resume during a fault that only prepares the last one, such as the replacement that precedes
/// the leader's loss. Its outage counts by its length alone, so that it neither is a risk nor hides a longer one.
fn excuse_preparations(impacts: &mut [Impact]) {
    let [earlier @ .., _] = impacts else {
        return;
    };
    for impact in earlier {
        let outages = impact.outage.iter_mut().chain(&mut impact.worst_group);
        for outage in outages.filter(|outage| outage.resumed == Resumed::AfterRepair) {
            outage.repaired = impact.faults.last().cloned();
        }
    }
}

/// How badly an outage ended, and then its length.
fn severity(impact: &Impact) -> impl Ord + use<> {
    let outage = impact.worst_outage();
    let resumed = outage.map(|outage| match outage.resumed {
        Resumed::AfterRepair if !has_awaited_repair(impact) => Resumed::DuringFault,
        resumed => resumed,
    });
    (resumed, outage.map(|outage| outage.ms))
}

fn sum(both: [Option<u64>; 2]) -> Option<u64> {
    both.into_iter().flatten().reduce(u64::saturating_add)
}

/// Adds what another fault of the run cost, apart from its outage.
fn add_harm(worst: &mut Impact, other: &Impact) {
    worst.lost_writes = sum([worst.lost_writes, other.lost_writes]);
    worst.lost_ms = sum([worst.lost_ms, other.lost_ms]);
    worst.lost_all |= other.lost_all;
    worst.first_lost_ms = worst
        .first_lost_ms
        .into_iter()
        .chain(other.first_lost_ms)
        .min();
    worst.stale_writes = sum([worst.stale_writes, other.stale_writes]);
    worst.two_leaders_ms = worst.two_leaders_ms.max(other.two_leaders_ms);
    let waits = worst.worst_clients.iter().chain(&other.worst_clients);
    worst.worst_clients = waits.max_by_key(|it| (it.server.is_none(), it.ms)).cloned();
    let slowdowns = worst.slowdown.into_iter().chain(other.slowdown);
    worst.slowdown = slowdowns.max_by_key(|slowdown| slowdown.ms);
    worst.busy_host |= other.busy_host;
    worst.host_delay_ms = worst.host_delay_ms.max(other.host_delay_ms);
}

/// A change of leader explains only the loss of writes that were still on their way to the replicas.
fn has_lost_replicated_writes(impact: &Impact) -> bool {
    impact
        .first_lost_ms
        .is_some_and(|first_ms| first_ms + REPLICATION_MS_MAX < impact.begin_ms)
}

/// Healing puts a server's data back only if the server has exited on the damaged data.
fn has_restored_data(history: &History) -> bool {
    let damaged = checkers::DamagedNodes::of(history);
    history.header.nodes.iter().any(|node| {
        damaged
            .damage_periods(node)
            .any(|damage| damage.restored_ns.is_some())
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The length of the worst outage, and whether it counts as lasting until the repair.
    fn worst(writes: Writes, fault_ms: u64, outages: [(&str, u64); 2]) -> (u64, bool) {
        let impacts = outages.map(|(resumed, ms)| {
            let impact = json!({
                "faults": [{}], "end_ms": fault_ms, "outage": { "resumed": resumed, "ms": ms },
            });
            serde_json::from_value(impact).unwrap()
        });
        let mut impacts: [Impact; 2] = impacts;
        if writes.must_resume() {
            excuse_preparations(&mut impacts);
        }
        let worst = impacts.into_iter().max_by_key(severity).unwrap();
        (worst.worst_outage().unwrap().ms, has_awaited_repair(&worst))
    }

    #[test]
    fn a_fault_that_prepares_the_last_one_counts_by_the_length_of_its_outage() {
        for (outages, expected) in [
            ([("after-repair", 3), ("during-fault", 30)], (30, false)),
            ([("after-repair", 9), ("during-fault", 5)], (9, false)),
            ([("after-repair", 9), ("after-repair", 5)], (5, true)),
        ] {
            assert_eq!(
                worst(Writes::Resume, 4000, outages),
                expected,
                "{outages:?}"
            );
        }
    }

    #[test]
    fn only_among_brief_faults_does_the_longest_outage_come_before_one_until_the_repair() {
        let outages = [("after-repair", 3), ("during-fault", 6)];
        assert_eq!(worst(Writes::MeetTarget, 4000, outages), (3, true));
        assert_eq!(worst(Writes::MeetTarget, 1000, outages), (6, false));
    }
}

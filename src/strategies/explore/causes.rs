//! Groups findings by their probable cause. One bug shows with several faults, workloads and
//! symptoms, and a plan of each is kept as a variant.
//!
//! The groups are a pure function of the findings. `search.json` stores them grouped.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::record::{FAULT_FEATURE, Finding, Stage};
use crate::strategies::effects::Effect;

impl Effect {
    /// Whether it breaks an assumption that crashes and delays leave intact. A bug that needs it is
    /// not one that shows without it.
    fn is_distinctive(self) -> bool {
        matches!(
            self,
            Effect::LostUnsyncedData | Effect::DiskError | Effect::DamagedData | Effect::ClockSkew
        )
    }
}

impl Finding {
    /// Whether its plan has no needless parts.
    fn is_minimal(&self) -> bool {
        self.stage == Stage::Minimized
    }

    fn settings(&self) -> BTreeSet<&String> {
        let features = self.evidence.features.iter();
        features
            .filter(|it| !it.starts_with(FAULT_FEATURE) && !it.starts_with("nodes"))
            .collect()
    }

    /// The effects that are failures. Maintenance is like a setting.
    fn failures(&self) -> BTreeSet<Effect> {
        &self.evidence.effects - &BTreeSet::from([Effect::Maintenance])
    }

    /// Whether a plan with these effects may have its cause, for all that is known before minimizing.
    pub(super) fn has_effects_like(&self, effects: &BTreeSet<Effect>) -> bool {
        let mut differing = self.evidence.effects.symmetric_difference(effects);
        !differing.any(|it| it.is_distinctive())
            && are_related(
                &self.failures(),
                &(effects - &BTreeSet::from([Effect::Maintenance])),
            )
    }

    fn distinctive_effects(&self) -> BTreeSet<Effect> {
        let effects = self.evidence.effects.iter().copied();
        effects.filter(|it| it.is_distinctive()).collect()
    }

    /// Whether its runs show the other's kind of anomaly.
    fn shows(&self, other: &Finding) -> bool {
        let mut all = self.evidence.anomalies.iter().chain([&self.anomaly]);
        all.any(|own| own.fingerprint == other.anomaly.fingerprint)
    }

    /// Whether the control shows it too, if that was measured.
    fn is_in_control(&self) -> Option<bool> {
        let control = self.evidence.control;
        (control.runs > 0).then_some(control.hits > 0)
    }
}

fn are_related<T: Ord>(a: &BTreeSet<T>, b: &BTreeSet<T>) -> bool {
    a.is_empty() || b.is_empty() || !a.is_disjoint(b)
}

/// Whether two minimized findings have one cause.
fn have_same_cause(a: &Finding, b: &Finding) -> bool {
    let settings = [a, b].map(Finding::settings);
    let failures = [a, b].map(Finding::failures);
    let has_same_needs =
        settings[0] == settings[1] && failures[0].is_empty() == failures[1].is_empty();
    let controls = a.is_in_control().zip(b.is_in_control());
    let is_same_kind = a.anomaly.fingerprint == b.anomaly.fingerprint;
    if controls.is_some_and(|(a, b)| a != b)
        || a.distinctive_effects() != b.distinctive_effects()
        || !are_related(&failures[0], &failures[1])
        || !are_related(&settings[0], &settings[1])
    {
        false
    } else if is_same_kind {
        // Without a failure in common, the words of the counterexample tell bugs apart.
        has_same_needs
            || !failures[0].is_disjoint(&failures[1])
            || a.has_anomaly(&b.anomaly)
            || b.has_anomaly(&a.anomaly)
    } else {
        // Nearly any plan has a crash or a delay, so those alone link no two kinds of anomaly.
        let is_specific = !settings[0].is_empty() || !a.distinctive_effects().is_empty();
        has_same_needs && (is_specific || a.shows(b) || b.shows(a))
    }
}

/// Whether a finding that was not minimized had everything that a minimized one needs, and no fault
/// that suggests another cause.
fn may_be_caused_by(open: &Finding, minimized: &Finding) -> bool {
    let needed = minimized.failures();
    (minimized.shows(open) || open.shows(minimized))
        && (needed.is_empty()
            || minimized.has_effects_like(&open.evidence.effects) && !open.failures().is_empty())
        && (minimized.settings().is_empty() || !minimized.settings().is_disjoint(&open.settings()))
}

/// One finding for each cause, with the smallest plan, and the others as its `variants`.
pub(super) fn group(findings: &[Finding]) -> Vec<Finding> {
    let mut sorted = Vec::from_iter(findings);
    sorted.sort_by_key(|it| match it.is_minimal() {
        true => (0, it.evidence.features.len(), it.number),
        false if it.is_minimized() => (1, it.evidence.features.len(), it.number),
        false => (2, 0, it.number),
    });
    let mut groups: Vec<Vec<&Finding>> = Vec::new();
    for finding in sorted {
        let joins = |other: &&Finding| match (finding.is_minimal(), other.is_minimal()) {
            _ if finding.stands_alone() || other.stands_alone() => false,
            (true, true) => have_same_cause(finding, other),
            // Another kind of anomaly that has survived some minimizing is probably another bug.
            _ if finding.is_minimized()
                && finding.anomaly.fingerprint != other.anomaly.fingerprint =>
            {
                have_same_cause(finding, other)
            }
            (false, true) => may_be_caused_by(finding, other),
            _ => {
                (finding.shows(other) || other.shows(finding))
                    && finding.has_effects_like(&other.evidence.effects)
            }
        };
        let mut joined = Vec::from_iter((0..groups.len()).filter(|&at| {
            // A finding that is not minimized links nothing: its plan has needless parts.
            let is_open = !groups[at][0].is_minimal();
            groups[at]
                .iter()
                .filter(|it| is_open || it.is_minimal())
                .any(joins)
        }));
        joined.truncate(if finding.is_minimal() { usize::MAX } else { 1 });
        let Some((&first, others)) = joined.split_first() else {
            groups.push(vec![finding]);
            continue;
        };
        for &at in others.iter().rev() {
            let other = groups.remove(at);
            groups[first].extend(other);
        }
        groups[first].push(finding);
    }
    groups.sort_by_key(|group| group[0].number);
    let with_variants = |group: &Vec<&Finding>| Finding {
        variants: group[1..].iter().copied().cloned().collect(),
        ..group[0].clone()
    };
    groups.iter().map(with_variants).collect()
}

pub(super) fn serialize<S: Serializer>(
    findings: &[Finding],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    group(findings).serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Finding>, D::Error> {
    let mut all = Vec::new();
    for mut finding in Vec::<Finding>::deserialize(deserializer)? {
        all.append(&mut finding.variants);
        all.push(finding);
    }
    all.sort_by_key(|finding| finding.number);
    Ok(all)
}

#[cfg(test)]
mod tests {
    use Effect::{ClientFailure, Delay, LeaderChange, LostUnsyncedData, Restart};

    use super::*;
    use crate::runner::repetition::Rate;
    use crate::strategies::explore::record::{Anomaly, Evidence, Search};

    /// A minimized finding, whose anomaly is written as `fingerprint/wording`.
    fn finding(anomaly: &str, settings: &[&str], effects: &[Effect]) -> Finding {
        let (fingerprint, wording) = anomaly.split_once('/').unwrap();
        Finding {
            anomaly: Anomaly {
                fingerprint: fingerprint.to_owned(),
                wording: wording.to_owned(),
            },
            stage: Stage::Minimized,
            evidence: Evidence {
                features: settings.iter().map(|&it| it.to_owned()).collect(),
                effects: effects.iter().copied().collect(),
                ..Evidence::default()
            },
            ..Finding::default()
        }
    }

    fn numbered(mut findings: Vec<Finding>) -> Vec<Finding> {
        (1..)
            .zip(&mut findings)
            .for_each(|(number, it)| it.number = number);
        findings
    }

    fn groups(findings: Vec<Finding>) -> Vec<Vec<u64>> {
        let numbers = |head: &Finding| {
            Vec::from_iter([head].into_iter().chain(&head.variants).map(|it| it.number))
        };
        group(&numbered(findings)).iter().map(numbers).collect()
    }

    #[test]
    fn faults_with_an_effect_in_common_are_one_cause_unless_one_breaks_a_further_assumption() {
        let findings = vec![
            finding("lost/a", &[], &[Restart, LeaderChange]),
            finding("lost/b", &["rate"], &[Delay, LeaderChange]),
            finding("lost/a", &[], &[LostUnsyncedData, Restart, LeaderChange]),
            finding("differ/a", &[], &[LostUnsyncedData, Restart]),
            finding("lost/a", &[], &[ClientFailure]),
            finding("crash/a", &[], &[Restart, LeaderChange]),
        ];
        assert_eq!(groups(findings), [vec![1, 2], vec![3, 4], vec![5], vec![6]]);
    }

    #[test]
    fn symptoms_of_one_setting_are_one_cause_and_other_words_with_other_settings_are_another() {
        let findings = vec![
            finding("differ/a", &["old-reads", "compact-every"], &[]),
            finding("differ/a", &["old-reads", "compact-deletes"], &[]),
            finding("gap/a", &["old-reads", "compact-every"], &[]),
            finding("gap/b", &["progress"], &[]),
            finding("gap/c", &["progress", "skip"], &[]),
        ];
        assert_eq!(groups(findings), [vec![1, 2, 3], vec![4], vec![5]]);
    }

    #[test]
    fn the_settings_of_plans_that_are_only_partly_minimized_tell_no_causes_apart() {
        let mut findings = vec![
            finding("panic/a", &["rate", "keys"], &[Restart]),
            finding("panic/a", &["snapshots"], &[Restart]),
        ];
        assert_eq!(groups(findings.clone()), [[1], [2]]);
        (findings.iter_mut()).for_each(|it| it.stage = Stage::PartlyMinimized);
        assert_eq!(groups(findings.clone()), [[2, 1]]);
        let shown = findings[0].anomaly.clone();
        findings[1] = finding("gap/a", &["rate"], &[Restart]);
        findings[1].evidence.anomalies.insert(shown);
        assert_eq!(groups(findings), [[1], [2]]);
    }

    #[test]
    fn a_finding_that_the_control_lacks_is_not_one_that_it_has() {
        let mut findings = vec![finding("two/a", &[], &[Restart]); 2];
        for (hits, finding) in (0..).zip(&mut findings) {
            finding.evidence.control = Rate {
                hits,
                runs: 5,
                undecided: 0,
            };
        }
        assert_eq!(groups(findings), [[1], [2]]);
    }

    #[test]
    fn a_finding_that_is_not_minimized_joins_one_cause_and_links_none() {
        let mut findings = vec![
            finding("lost/c", &["rate"], &[Restart, ClientFailure]),
            finding("lost/a", &[], &[Restart]),
            finding("lost/b", &[], &[ClientFailure]),
            finding("lost/d", &[], &[Delay]),
        ];
        (findings[0].stage, findings[3].stage) = (Stage::Found, Stage::NotReproduced);
        assert_eq!(groups(findings.clone()), [vec![2, 1], vec![3], vec![4]]);
        let search = Search {
            findings: numbered(findings),
            ..Search::default()
        };
        let stored = serde_json::to_value(&search).unwrap();
        assert_eq!(stored["findings"][0]["variants"][0]["number"], 1);
        let read: Search = serde_json::from_value(stored).unwrap();
        assert_eq!(
            Vec::from_iter(read.findings.iter().map(|it| it.number)),
            [1, 2, 3, 4]
        );
    }

    #[test]
    fn a_power_loss_is_another_cause_than_a_restart_at_every_stage() {
        let stages = [
            Stage::Found,
            Stage::NotReproduced,
            Stage::PartlyMinimized,
            Stage::Minimized,
        ];
        let mut findings = vec![
            finding("lost/a", &[], &[Restart]),
            finding("lost/a", &[], &[LostUnsyncedData, Restart]),
        ];
        for pair in stages.iter().flat_map(|&a| stages.map(|b| (a, b))) {
            (findings[0].stage, findings[1].stage) = pair;
            assert_eq!(groups(findings.clone()), [[1], [2]], "{pair:?}");
        }
    }
}

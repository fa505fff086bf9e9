//! The printed reports on each case and on the campaign, and the campaign's failure criteria.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use crate::case::{Case, array_or_empty, str_or_empty};
use crate::oracle::{Finding, FindingKind};

/// The share of correct-system suites that may be inconclusive on an idle host.
const INCONCLUSIVE_PERCENT_MAX: f64 = 5.0;

/// The outcome of one case.
#[derive(Default)]
pub struct Report {
    pub case: Case,
    pub dir: PathBuf,
    /// The exit code, unless schism did not start or timed out.
    pub exit: Option<i32>,
    /// The one-sentence verdict that schism printed.
    pub sentence: String,
    /// Whether the resource accepted a stale write.
    pub stale_write: bool,
    /// The upstream report of a real system's crash that the run found.
    pub known_crash: Option<&'static str>,
    pub findings: Vec<Finding>,
}

impl Report {
    /// Whether the case is inconclusive or has a finding, so that its directory is kept.
    pub fn is_inconclusive_or_has_findings(&self) -> bool {
        self.exit == Some(3) || !self.findings.is_empty()
    }

    fn is_definite_bug(&self) -> bool {
        self.findings.iter().any(|(kind, _)| kind.is_definite_bug())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = match self.exit {
            _ if self.is_definite_bug() => "WRONG",
            _ if !self.findings.is_empty() => "SUSPECT",
            _ if self.known_crash.is_some() => "known crash",
            Some(3) => "inconclusive",
            _ => "ok",
        };
        let exit = self.exit.map_or("-".to_owned(), |exit| exit.to_string());
        write!(
            f,
            "seed {:<4} exit {exit} {status:<12} {}",
            self.case.seed, self.case
        )?;
        self.findings
            .iter()
            .try_for_each(|(kind, _)| write!(f, " [{kind}]"))
    }
}

/// The outcome of a campaign.
pub struct Summary {
    pub reports: Vec<Report>,
    /// The cases whose system is not installed.
    pub left_out: Vec<Case>,
    /// Whether findings that a slow host can cause also fail the campaign.
    pub strict: bool,
    /// Whether these suites are only a part of the campaign, and so too few for a rate.
    pub is_part: bool,
}

impl Summary {
    /// The events and the tries of each rate, as `tests/checks.toml` describes them.
    pub fn counts(&self) -> serde_json::Value {
        let correct = self.count_reports(|report| report.case.is_correct_system());
        let generated = self.reports.len() + self.left_out.len();
        serde_json::json!({
            "inconclusive": [self.inconclusive_reports().count(), correct],
            "left-out": [self.left_out.len(), generated],
        })
    }

    /// Why the campaign fails; empty if it passes.
    pub fn failure_reasons(&self) -> Vec<String> {
        let mut failures = Vec::new();
        if self.count_reports(|report| matches!(report.exit, Some(0 | 1))) == 0 {
            failures.push("no suite passed or found a violation".to_owned());
        }
        if self.strict && !self.is_part && self.inconclusive_percent() > INCONCLUSIVE_PERCENT_MAX {
            failures.push(format!(
                "over {INCONCLUSIVE_PERCENT_MAX}% of the correct-system suites are inconclusive"
            ));
        }
        failures.extend(self.format_findings(|(kind, _)| self.strict || kind.is_definite_bug()));
        failures
    }

    fn format_findings(&self, filter: impl Fn(&&Finding) -> bool) -> Vec<String> {
        let mut lines = Vec::new();
        for report in &self.reports {
            for (kind, detail) in report.findings.iter().filter(&filter) {
                lines.push(format!("{}: {kind}: {detail}", report.dir.display()));
            }
        }
        lines
    }

    fn count_reports(&self, filter: impl Fn(&&Report) -> bool) -> usize {
        self.reports.iter().filter(filter).count()
    }

    /// The reports of the correct-system suites that were inconclusive.
    fn inconclusive_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports
            .iter()
            .filter(|report| report.exit == Some(3) && report.case.is_correct_system())
    }

    /// Counts the outcomes of the correct-system suites, by system.
    fn write_outcomes_by_system(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut systems: BTreeMap<&str, [usize; 4]> = BTreeMap::new();
        for report in self.reports.iter().filter(|it| it.case.is_correct_system()) {
            let column = match report.exit {
                Some(0) => 0,
                Some(3) => 1,
                _ if report
                    .findings
                    .iter()
                    .any(|it| it.0 == FindingKind::FalsePositive) =>
                {
                    2
                }
                _ => 3,
            };
            systems.entry(report.case.testbed().name).or_default()[column] += 1;
        }
        writeln!(
            f,
            "correct system  pass  inconclusive  false positive  other"
        )?;
        for (name, [pass, inconclusive, wrong, other]) in systems {
            writeln!(
                f,
                "{name:<14}{pass:>6}{inconclusive:>14}{wrong:>16}{other:>7}"
            )?;
        }
        Ok(())
    }

    fn inconclusive_percent(&self) -> f64 {
        let correct = self.count_reports(|report| report.case.is_correct_system());
        100.0 * self.inconclusive_reports().count() as f64 / correct.max(1) as f64
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wrong = self.count_reports(|report| report.is_definite_bug());
        write!(f, "{} suites, {wrong} wrong", self.reports.len())?;
        for exit in 0..=4 {
            write!(
                f,
                "; exit {exit}: {}",
                self.count_reports(|report| report.exit == Some(exit))
            )?;
        }
        let stale = self.count_reports(|report| report.stale_write);
        let found = self.count_reports(|report| report.stale_write && report.exit == Some(1));
        writeln!(
            f,
            "\n{stale} accepted a stale write, of which {found} exit 1"
        )?;
        let false_positives = self.reports.iter().filter_map(|report| {
            let mut findings = report.findings.iter();
            let (_, why) = findings.find(|(kind, _)| *kind == FindingKind::FalsePositive)?;
            Some((why.clone(), report.case.seed))
        });
        writeln!(f, "{} false positives", false_positives.clone().count())?;
        write_seeds_by_reason(f, false_positives)?;
        let crashes = self.reports.iter();
        let crashes = crashes.filter_map(|one| Some((one.known_crash?.to_owned(), one.case.seed)));
        writeln!(
            f,
            "{} known crashes of real systems",
            crashes.clone().count()
        )?;
        write_seeds_by_reason(f, crashes)?;
        writeln!(
            f,
            "{} of {} correct-system suites are inconclusive ({:.1}%)",
            self.inconclusive_reports().count(),
            self.count_reports(|report| report.case.is_correct_system()),
            self.inconclusive_percent()
        )?;
        let reasons = self.inconclusive_reports();
        write_seeds_by_reason(
            f,
            reasons.map(|one| (normalize_reason(&one.sentence), one.case.seed)),
        )?;
        self.write_outcomes_by_system(f)?;
        let run = workload_and_fault_names(self.reports.iter().map(|report| &report.case));
        if !self.left_out.is_empty() {
            let systems = BTreeSet::from_iter(self.left_out.iter().map(|case| case.testbed().name));
            let untested = &workload_and_fault_names(self.left_out.iter()) - &run;
            writeln!(
                f,
                "{} suites were left out, because {systems:?} are not installed; not tested: {untested:?}",
                self.left_out.len()
            )?;
        }
        writeln!(
            f,
            "workloads and written faults: {}",
            Vec::from_iter(run).join(", ")
        )?;
        for warning in self.format_findings(|(kind, _)| !self.strict && !kind.is_definite_bug()) {
            writeln!(f, "warning: {warning}")?;
        }
        self.failure_reasons()
            .iter()
            .try_for_each(|failure| writeln!(f, "FAILED: {failure}"))
    }
}

fn workload_and_fault_names<'a>(cases: impl Iterator<Item = &'a Case>) -> BTreeSet<&'a str> {
    let names = cases.flat_map(|case| {
        let faults = array_or_empty(&case.cell["faults"]).iter();
        faults
            .map(|fault| &fault["fault"])
            .chain([&case.cell["workload"]])
    });
    names.map(str_or_empty).collect()
}

/// Writes one line per reason with its seeds, the most frequent reason first.
fn write_seeds_by_reason(
    f: &mut fmt::Formatter<'_>,
    seeds: impl Iterator<Item = (String, u64)>,
) -> fmt::Result {
    let mut groups: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for (reason, seed) in seeds {
        groups.entry(reason).or_default().push(seed);
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, seeds)| std::cmp::Reverse(seeds.len()));
    for (reason, seeds) in groups {
        writeln!(f, "{:>5}  {reason} Seeds: {seeds:?}", seeds.len())?;
    }
    Ok(())
}

/// Replaces the numbers and node names in a verdict sentence, so that equal reasons can be grouped.
fn normalize_reason(sentence: &str) -> String {
    let words = sentence.split_whitespace();
    let words = words.map(|word| {
        if word.contains(char::is_numeric) {
            "#"
        } else {
            word
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::finding_for_error_exit;

    fn summary_with_exit_codes(exits: &[i32]) -> Summary {
        let reports = (0..).zip(exits).map(|(seed, &exit)| Report {
            case: Case {
                seed,
                cell: serde_json::json!({"workload": "ids"}),
                files: Vec::new(),
            },
            exit: Some(exit),
            sentence: format!("n{seed} did not recover."),
            findings: Vec::from_iter(
                finding_for_error_exit(exit).map(|kind| (kind, "why".to_owned())),
            ),
            ..Report::default()
        });
        Summary {
            reports: reports.collect(),
            left_out: Vec::new(),
            strict: false,
            is_part: false,
        }
    }

    #[test]
    fn a_slow_host_fails_only_a_strict_campaign() {
        let mut summary = summary_with_exit_codes(&[0, 3, 4]);
        assert!(summary.failure_reasons().is_empty());
        summary.strict = true;
        assert_eq!(summary.failure_reasons().len(), 2);
    }

    #[test]
    fn a_part_of_a_campaign_counts_inconclusive_suites_and_fails_only_on_findings() {
        let mut summary = summary_with_exit_codes(&[0, 3, 4]);
        summary.strict = true;
        summary.is_part = true;
        summary.left_out.push(Case::default());
        assert_eq!(summary.failure_reasons().len(), 1);
        let counts = serde_json::json!({"inconclusive": [1, 3], "left-out": [1, 4]});
        assert_eq!(summary.counts(), counts);
    }

    #[test]
    fn a_usage_error_a_panic_or_no_verdict_fails_the_campaign() {
        for exits in [[0, 2], [0, 101], [3, 4]] {
            assert_eq!(
                summary_with_exit_codes(&exits).failure_reasons().len(),
                1,
                "{exits:?}"
            );
        }
    }

    #[test]
    fn false_positives_and_skipped_suites_are_listed() {
        let mut summary = summary_with_exit_codes(&[0, 1]);
        let finding = (FindingKind::FalsePositive, "crash".to_owned());
        summary.reports[1].findings.push(finding);
        summary.left_out.push(Case {
            cell: serde_json::json!({"workload": "queue", "system": "redis"}),
            ..Case::default()
        });
        let text = summary.to_string();
        let row = ["conclave", "1", "0", "1", "0"];
        assert!(
            text.lines().any(|line| line.split_whitespace().eq(row)),
            "{text}"
        );
        assert!(
            text.contains("1 false positives\n    1  crash Seeds: [1]"),
            "{text}"
        );
        assert!(
            text.contains(r#"{"redis"} are not installed; not tested: {"queue"}"#),
            "{text}"
        );
    }

    #[test]
    fn reasons_are_grouped_and_failures_come_last() {
        let text = summary_with_exit_codes(&[2, 3, 0, 3, 4]).to_string();
        assert!(text.contains("2 of 5 correct-system suites are inconclusive (40.0%)"));
        assert!(
            text.contains("2  # did not recover. Seeds: [1, 3]"),
            "{text}"
        );
        assert!(text.ends_with("refused: why\n"), "{text}");
    }
}

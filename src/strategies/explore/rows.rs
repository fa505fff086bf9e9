//! The summary of a search: a row for each workload, with the fingerprints of its findings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use records::result::{Exit, Outcome};

use super::record::{Finding, Search};
use crate::strategies::rows::{Row, Summarized};
use support::error::Failure;

impl Summarized for Search {
    fn verdict(&self) -> (Exit, String) {
        Search::verdict(self)
    }

    fn rows(&self) -> Vec<Row<'_>> {
        let mut all = BTreeMap::from_iter(self.workloads.iter().map(|it| (&**it, Vec::new())));
        for finding in &self.findings {
            let swept = finding
                .sweep_facts
                .as_ref()
                .map(|_| workloads::CONVERSATION);
            for workload in finding.workloads.iter().map(String::as_str).chain(swept) {
                all.entry(workload).or_default().push(finding);
            }
        }
        all.into_iter()
            .map(|(workload, findings)| self.row(workload, findings))
            .collect()
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn merge(
        dirs: &[PathBuf],
        results: &Path,
        run_id: Option<&str>,
    ) -> Result<(PathBuf, Self), Failure> {
        let (dir, merged) = super::merge::merge(dirs, results, run_id)?;
        super::publish::conclude(&dir, &merged);
        Ok((dir, merged))
    }
}

impl Search {
    fn row<'a>(&self, workload: &'a str, mut findings: Vec<&'a Finding>) -> Row<'a> {
        findings.sort_by_key(|it| !it.is_new());
        let decided = self
            .decided()
            .filter(|run| run.workloads().any(|it| it == workload))
            .count();
        let count = format!(
            "{} reached a verdict.",
            report::plural(decided as u64, "run")
        );
        let summaries = findings.iter().map(|it| it.evidence.summary.as_str());
        Row {
            impact: Vec::new(),
            name: format!("workload/{workload}"),
            workload,
            outcome: match findings.first() {
                Some(first) if first.is_new() => Outcome::Violation,
                Some(_) => Outcome::KnownViolation,
                None if decided > 0 => Outcome::Passed,
                None => Outcome::Inconclusive,
            },
            sentence: Vec::from_iter(summaries.chain([&*count])).join("\n"),
            fingerprints: findings
                .iter()
                .map(|it| &*it.anomaly.fingerprint)
                .map(str::to_owned)
                .collect(),
            run: findings.first().and_then(|it| it.evidence.run.as_deref()),
        }
    }
}

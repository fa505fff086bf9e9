//! The table of scenarios by guarantees, which says what a search has validated. A run is kept as
//! the evidence of each entry.

use std::fmt::Write as _;

use maud::{Html, html};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::record::{Search, Trial};

/// The link to the report of a kept run.
fn report_link(run: &str) -> String {
    let parts = run.split('/');
    let parts = parts.map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC).to_string());
    format!("./{}/report.html", Vec::from_iter(parts).join("/"))
}

/// What the trials of a scenario showed about a guarantee. The worst outranks the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    NotReached,
    Held,
    Violated,
}

impl Status {
    pub fn word(self) -> &'static str {
        match self {
            Status::NotReached => "not reached",
            Status::Held => "held",
            Status::Violated => "violated",
        }
    }

    fn sign(self) -> &'static str {
        match self {
            Status::NotReached => "·",
            Status::Held => "✓",
            Status::Violated => "✗",
        }
    }
}

impl Trial {
    pub fn status(&self, scenario: &str, guarantee: &str) -> Status {
        let mut violated = self
            .violations
            .iter()
            .map(|it| it.anomaly.fingerprint.split(':').next());
        match self.scenarios.contains(scenario) {
            true if violated.any(|name| name == Some(guarantee)) => Status::Violated,
            true if self.held.contains(guarantee) => Status::Held,
            _ => Status::NotReached,
        }
    }
}

impl Search {
    /// Every pair of a scenario and a guarantee.
    pub fn table_entries(&self) -> impl Iterator<Item = (&str, &str)> {
        let row = |scenario| {
            self.guarantees
                .iter()
                .map(move |it| (scenario, it.as_str()))
        };
        self.scenarios.iter().map(String::as_str).flat_map(row)
    }

    /// The status of an entry, and the first trial with that status whose run was kept.
    pub fn entry(&self, scenario: &str, guarantee: &str) -> (Status, Option<&Trial>) {
        let status_of = |trial: &Trial| trial.status(scenario, guarantee);
        let status = self
            .trials
            .iter()
            .map(status_of)
            .max()
            .unwrap_or(Status::NotReached);
        let mut kept = self
            .trials
            .iter()
            .filter(|it| it.run.is_some() && status > Status::NotReached);
        (status, kept.find(|it| status_of(it) == status))
    }

    /// Whether a new trial changes an entry.
    pub(super) fn lacks_evidence_from(&self, trial: &Trial) -> bool {
        self.table_entries().any(|(scenario, guarantee)| {
            let status = trial.status(scenario, guarantee);
            status > Status::NotReached && status > self.entry(scenario, guarantee).0
        })
    }

    /// How many of the profile's functions the table covers.
    fn function_coverage(&self) -> Option<String> {
        let parked = self
            .functions
            .iter()
            .filter(|&name| self.decided().any(|it| it.parked.contains(name)));
        (!self.functions.is_empty()).then(|| {
            format!(
                "{} of {} profiled functions were parked in a run with a verdict",
                parked.count(),
                self.functions.len()
            )
        })
    }

    /// The table for a terminal, with numbered columns; empty without scenarios.
    pub fn table_as_text(&self) -> String {
        let Some(width) = self.scenarios.iter().map(String::len).max() else {
            return String::new();
        };
        let mut text = format!("{:width$}", "scenario");
        (1..=self.guarantees.len()).for_each(|column| text += &format!("{column:3}"));
        for scenario in &self.scenarios {
            let _ = write!(text, "\n{scenario:width$}");
            for guarantee in &self.guarantees {
                let _ = write!(text, "  {}", self.entry(scenario, guarantee).0.sign());
            }
        }
        let columns = Vec::from_iter(
            (1..)
                .zip(&self.guarantees)
                .map(|(at, name)| format!("{at} {name}")),
        );
        for line in columns.chunks(5) {
            let _ = write!(text, "\n  {}", line.join(", "));
        }
        let legend = [Status::Held, Status::Violated, Status::NotReached];
        let legend = legend
            .map(|it| format!("{} {}", it.sign(), it.word()))
            .join(", ");
        let coverage = self
            .function_coverage()
            .map_or(String::new(), |it| format!("  {it}\n"));
        format!("{text}\n  {legend}\n{coverage}")
    }

    /// The table of the report, whose entries link to their runs; empty without scenarios.
    pub fn table_as_html(&self) -> Html {
        let entry = |scenario, guarantee| {
            let (status, trial) = self.entry(scenario, guarantee);
            let class = if status == Status::Held {
                "v good"
            } else {
                "v bad"
            };
            html! { td.n title=(status.word()) {
                @match trial.and_then(|it| it.run.as_ref()) {
                    Some(run) => a class=(class) href=(report_link(run)) aria-label=(status.word()) { (status.sign()) },
                    None => (status.sign()),
                }
            } }
        };
        html! { @if !self.scenarios.is_empty() {
            div.scroll { table {
                thead { tr {
                    th scope="col" { "scenario" }
                    @for name in &self.guarantees { th.n scope="col" { (name) } }
                } }
                tbody { @for scenario in &self.scenarios { tr {
                    th scope="row" { (scenario) }
                    @for guarantee in &self.guarantees { (entry(scenario, guarantee)) }
                } } }
            }
            @if let Some(coverage) = self.function_coverage() { p { (coverage) "." } } }
        } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::explore::findings::tests::add_trial;

    #[test]
    fn a_guarantee_held_only_where_its_scenario_came_about_and_no_trial_violated_it() {
        let names = |all: &str| Vec::from_iter(all.split(' ').map(str::to_owned));
        let mut search = Search {
            scenarios: names("failover restarts"),
            guarantees: names("crash gap lost"),
            ..Search::default()
        };
        for anomalies in [&[][..], &[], &["gap:missed/a"]] {
            add_trial(&mut search, &[], anomalies);
        }
        search.trials[0].held.extend(names("crash gap lost"));
        search.trials[1].held.extend(names("crash gap"));
        for trial in &mut search.trials[1..] {
            trial.scenarios.insert("failover".to_owned());
        }
        let expected =
            "scenario  1  2  3\nfailover  ✓  ✗  ·\nrestarts  ·  ·  ·\n  1 crash, 2 gap, 3 lost\n";
        assert!(
            search.table_as_text().starts_with(expected),
            "{}",
            search.table_as_text()
        );
        let violation = search.trials.pop().unwrap();
        assert!(search.lacks_evidence_from(&violation));
        assert!(!search.lacks_evidence_from(&search.trials[1]));
    }
}

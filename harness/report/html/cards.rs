//! The summary cards at the top of a report: evidence, trend, injected faults, replay command, run
//! details and changed settings.

use maud::{Html, html};

use super::Page;
use crate::label::Label;
use crate::trends::{self, ViolationTrend};
use crate::{counts, link, settings, text};
use records::night::Night;
use records::result::{HOST, Outcome};

/// The maximum number of faults on the summary card; the fault table lists all.
const FAULTS_MAX: usize = 4;
/// At most this many violation trends are shown.
const TRENDS_MAX: usize = 3;

impl Page<'_> {
    pub(super) fn summary_cards(&self) -> Html {
        let changed = settings::describe_changed(self.run);
        html! {
            div.cards {
                (self.evidence_card())
                (self.trend_card())
                (self.faults_card())
                (self.replay_card())
                (self.details_card())
                @if !changed.is_empty() {
                    div.settings {
                        h2 { "Changed settings" }
                        @for setting in &changed { code { (setting) } " " }
                    }
                }
            }
        }
    }

    fn faults_card(&self) -> Html {
        let bands = &self.timeline.bands;
        html! {
            div {
                h2 { "Injected faults" }
                @if bands.is_empty() { "no fault" }
                @for band in bands.iter().take(FAULTS_MAX) {
                    div { (band.fault) " " (band.target) " "
                        small { (text::format_seconds(band.begin)) "–" (band.end.map_or_else(|| "?".to_owned(), text::format_seconds)) " s"
                            @if !band.landed { ", not verified" } } }
                }
                @if bands.len() > FAULTS_MAX {
                    a href="#faults" { "and " (text::plural((bands.len() - FAULTS_MAX) as u64, "more fault")) }
                }
            }
        }
    }

    fn evidence_card(&self) -> Html {
        let run = self.run;
        let [ok, fail, info] = self.samples.outcome_totals();
        let landed = run.faults.iter().filter(|fault| fault.landed).count();
        // Prefer the count that the verdict used, so that the page shows a single number.
        let counted = counts::run_leader_changes(run);
        let changes = counted.or_else(|| self.timeline.leader_changes());
        let changes = changes.map_or_else(
            || "no leader observed".to_owned(),
            |changes| text::plural(changes, "leader change"),
        );
        let is_sound =
            !run.harness.is_empty() && run.harness.iter().all(|stage| stage.error.is_none());
        html! {
            div {
                h2 { "Evidence" }
                (text::format_thousands(ok)) " ops ok · " (text::format_thousands(fail)) " failed · "
                (text::format_thousands(info)) " unknown"
                br;
                @if run.faults.is_empty() { "no faults planned" }
                @else { (landed) "/" (run.faults.len()) " faults verified" }
                " · " (changes)
                br;
                small {
                    @if is_sound { "all harness stages succeeded" }
                    @else { a href="#harness" { "the harness did not complete every stage" } }
                    @if let Some(host) = run.environment.get(HOST) { "; " (host) }
                }
            }
        }
    }

    fn replay_card(&self) -> Html {
        let run = self.run;
        if self.in_archive.is_some() {
            return html! {
                div {
                    h2 { "Run it again" }
                    @if checkers::impact::is_observed(self.history) {
                        "That needs the program, which the report does not have."
                    } @else {
                        code data-copy { (self.command("run", "plan.toml")) }
                    }
                    br; a href="#plan" { "Read the plan" } " · " small { "seed " (run.seed) }
                }
            };
        }
        html! {
            div {
                h2 { "Run it again" }
                @if let Some(command) = run.exact_replay(None) {
                    code data-copy { (command) } br; small { "with the same history, or natively:" } br;
                }
                @if run.replay.is_empty() { "unknown" } @else { code data-copy { (run.replay) } }
                br;
                @if !run.plan.is_empty() {
                    a download="plan.toml" href=(link::to_data_url(&run.plan)) { "save plan.toml" }
                    " or " a href="#plan" { "read it" } " · "
                }
                small { "seed " (run.seed) }
            }
        }
    }

    fn details_card(&self) -> Html {
        let run = self.run;
        let count = |role: &str| run.nodes.iter().filter(|node| node.role == role).count() as u64;
        html! {
            div {
                h2 { "Run details" }
                (run.started.format("%Y-%m-%d %H:%M:%S UTC")) ", took " (text::format_duration_ms(run.duration_ms))
                br;
                (text::plural(count("server"), "server")) ", "
                @if count("spare") > 0 { (text::plural(count("spare"), "spare")) ", " }
                (text::plural(count("client"), "client node")) ", backend " (run.backend)
                @if let Some(expect) = &run.expect {
                    br; "expected: " code { (expect) }
                }
            }
        }
    }

    /// The cell's violation trends, split by whether the violation occurred in this run.
    fn violation_trends(&self) -> (Vec<ViolationTrend<'_>>, Vec<ViolationTrend<'_>>) {
        let own = trends::unexpected_fingerprints(self.run);
        let all = self.trends.seen().into_iter();
        all.partition(|seen| own.contains(&seen.fingerprint))
    }

    /// The name of the suite run that contains this run; empty if there is none.
    fn suite_run_name(&self) -> &str {
        let night = self.dir.and_then(trends::suite_run_and_suite_dirs);
        night
            .and_then(|(night, _)| night.file_name()?.to_str())
            .unwrap_or_default()
    }

    pub(super) fn suite_run_link(&self) -> Option<String> {
        let (night, _) = self.dir.and_then(trends::suite_run_and_suite_dirs)?;
        let up = self.dir?.strip_prefix(night).ok()?.components().count();
        Some(format!("{}index.html", "../".repeat(up)))
    }

    /// A link to the same cell's report in another suite run.
    fn report_link_in_suite_run(&self, name: &str) -> Option<String> {
        let suite = self.dir.and_then(trends::suite_run_and_suite_dirs)?.1;
        let up = self.dir?.strip_prefix(suite).ok()?.components().count();
        let night = self.trends.nights.iter().find(|night| night.name == name)?;
        let run = night.runs.first()?;
        let path = link::to_path(&format!("{name}/{}/report.html", run.dir));
        Some(format!("{}{path}", "../".repeat(up)))
    }

    /// When this run's newest violation first occurred: `new` or `since 2026-12-04`. `None` if
    /// there is no earlier suite run to compare with.
    pub(super) fn first_seen_label(&self) -> Option<String> {
        let (own, _) = self.violation_trends();
        let newest = own.iter().max_by_key(|seen| seen.first.night)?;
        match (newest.first.night == self.suite_run_name(), &newest.before) {
            (true, None) => None,
            (true, Some(_)) => Some("new".to_owned()),
            (false, _) => Some(format!(
                "since {}",
                trends::date_of_suite_run(newest.first.night)
            )),
        }
    }

    fn trend_card(&self) -> Html {
        let nights = &self.trends.nights;
        let (own, others) = self.violation_trends();
        let (seen, intro) = if own.is_empty() {
            (others, "Not in this run; ")
        } else {
            (own, "")
        };
        html! {
            div {
                h2 { "Trend" }
                // A single run gives no rate.
                @for seen in seen.iter().filter(|seen| seen.rate.runs > 1).take(TRENDS_MAX) {
                    div { (intro) (self.trend_summary(seen)) }
                }
                @if nights.len() < 2 {
                    "no other suite runs found for this cell"
                } @else {
                    @if seen.is_empty() {
                        (nights.iter().filter(|night| has_passing_run(night)).count()) " of "
                        (text::plural(nights.len() as u64, "suite run")) " had the expected result"
                    }
                    div.strip { @for night in nights { (self.outcome_link(night)) } }
                }
            }
        }
    }

    fn trend_summary(&self, seen: &ViolationTrend<'_>) -> Html {
        html! {
            @if seen.first.night == self.suite_run_name() { b { "new" } " in this suite run"  }
            @else { "first seen " a href=[self.report_link_in_suite_run(seen.first.night)] { (trends::date_of_suite_run(seen.first.night)) } }
            ": " (seen.rate)
            br;
            small { code { (seen.fingerprint) } "; changes at first occurrence: " (seen.change()) }
        }
    }

    /// The cell's outcome symbol in a suite run, linked to its report.
    fn outcome_link(&self, suite_run: &Night) -> Html {
        let day = suite_run.planned.started.format("%Y-%m-%d %H:%M");
        let is_own = suite_run.name == self.suite_run_name();
        html! {
            @match suite_run.runs.first() {
                None => span.v.none title={ (day) ": not run" } { "·" },
                Some(run) => {
                    @let label = Label::of(&run.result);
                    a.v.(label.style) href=[self.report_link_in_suite_run(&suite_run.name)] title={ (day) ": " (label.words) (label.caveat()) }
                        aria-current=[is_own.then_some("page")] { (label.sign) }
                },
            }
        }
    }
}

fn has_passing_run(night: &Night) -> bool {
    let mut runs = night.runs.iter();
    runs.any(|run| run.result.counts_as() == Outcome::Passed)
}

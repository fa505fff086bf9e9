//! The summary cards at the top of a report: evidence, trend, injected faults, replay command and
//! run details.

use maud::{Markup, html};

use super::Page;
use crate::label::Label;
use crate::night::Night;
use crate::result::{HOST, Outcome};
use crate::trends::{self, ViolationTrend};
use crate::{counts, link, text};

/// So many faults are named; the ledger has all.
const FAULTS_MAX: usize = 4;
/// So many violations are told over the nights.
const SEEN_MAX: usize = 3;

impl Page<'_> {
    pub(super) fn cards(&self) -> Markup {
        html! {
            div.cards {
                (self.evidence())
                (self.nights())
                (self.done_to_the_cluster())
                (self.again())
                (self.place())
            }
        }
    }

    fn done_to_the_cluster(&self) -> Markup {
        let bands = &self.timeline.bands;
        html! {
            div {
                h2 { "Injected faults" }
                @if bands.is_empty() { "no fault" }
                @for band in bands.iter().take(FAULTS_MAX) {
                    div { (band.fault) " " (band.target) " "
                        small { (text::clock(band.begin)) "–" (band.end.map_or_else(|| "?".to_owned(), text::clock)) " s"
                            @if !band.landed { ", not verified" } } }
                }
                @if bands.len() > FAULTS_MAX {
                    a href="#faults" { "and " (text::plural((bands.len() - FAULTS_MAX) as u64, "more fault")) }
                }
            }
        }
    }

    fn evidence(&self) -> Markup {
        let run = self.run;
        let [ok, fail, info] = self.samples.totals();
        let landed = run.faults.iter().filter(|fault| fault.landed).count();
        // The page says one number, and that is the one that was counted for the verdict.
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
                (text::thousands(ok)) " ops ok · " (text::thousands(fail)) " failed · "
                (text::thousands(info)) " unknown"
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

    fn again(&self) -> Markup {
        let run = self.run;
        html! {
            div {
                h2 { "Run it again" }
                @if run.replay.is_empty() { "unknown" } @else { code data-copy { (run.replay) } }
                br;
                @if !run.plan.is_empty() {
                    a download="plan.toml" href=(link::to_text(&run.plan)) { "save plan.toml" }
                    " or " a href="#plan" { "read it" } " · "
                }
                small { "seed " (run.seed) }
            }
        }
    }

    fn place(&self) -> Markup {
        let run = self.run;
        let count = |role: &str| run.nodes.iter().filter(|node| node.role == role).count() as u64;
        html! {
            div {
                h2 { "Run details" }
                (run.started.format("%Y-%m-%d %H:%M:%S UTC")) ", took " (text::span_ms(run.duration_ms))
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

    /// The violations of the cell over the nights: those of this run, and others.
    fn seen(&self) -> (Vec<ViolationTrend<'_>>, Vec<ViolationTrend<'_>>) {
        let own = trends::violations(self.run);
        let all = self.trends.seen().into_iter();
        all.partition(|seen| own.contains(&seen.fingerprint))
    }

    /// The name of the night of this run; empty if it is of none.
    fn night(&self) -> &str {
        let night = self.dir.and_then(trends::night_of);
        night
            .and_then(|(night, _)| night.file_name()?.to_str())
            .unwrap_or_default()
    }

    /// A link to the page of the night.
    pub(super) fn up_to_night(&self) -> Option<String> {
        let (night, _) = self.dir.and_then(trends::night_of)?;
        let up = self.dir?.strip_prefix(night).ok()?.components().count();
        Some(format!("{}index.html", "../".repeat(up)))
    }

    /// A link to what the same cell left in another night.
    fn in_night(&self, name: &str) -> Option<String> {
        let suite = self.dir.and_then(trends::night_of)?.1;
        let up = self.dir?.strip_prefix(suite).ok()?.components().count();
        let night = self.trends.nights.iter().find(|night| night.name == name)?;
        let run = night.runs.first()?;
        let path = link::to_path(&format!("{name}/{}/report.html", run.dir));
        Some(format!("{}{path}", "../".repeat(up)))
    }

    /// `new` or `since 2026-12-04`, for a violation that is to be looked at. Of the first night
    /// nobody knows whether it is new.
    pub(super) fn since(&self) -> Option<String> {
        let (own, _) = self.seen();
        let newest = own.iter().max_by_key(|seen| seen.first.night)?;
        match (newest.first.night == self.night(), &newest.before) {
            (true, None) => None,
            (true, Some(_)) => Some("new".to_owned()),
            (false, _) => Some(format!("since {}", trends::day_of(newest.first.night))),
        }
    }

    fn nights(&self) -> Markup {
        let nights = &self.trends.nights;
        let (own, others) = self.seen();
        let (seen, intro) = match own.is_empty() {
            true => (others, "Not in this run; "),
            false => (own, ""),
        };
        html! {
            div {
                h2 { "Trend" }
                // One run says nothing of a rate.
                @for seen in seen.iter().filter(|seen| seen.rate.runs > 1).take(SEEN_MAX) {
                    div { (intro) (self.told(seen)) }
                }
                @if nights.len() < 2 {
                    "no other suite runs found for this cell"
                } @else {
                    @if seen.is_empty() {
                        (nights.iter().filter(|night| passed(night)).count()) " of "
                        (text::plural(nights.len() as u64, "suite run")) " had the expected result"
                    }
                    div.strip { @for night in nights { (self.sign(night)) } }
                }
            }
        }
    }

    fn told(&self, seen: &ViolationTrend<'_>) -> Markup {
        html! {
            @if seen.first.night == self.night() { b { "new" } " in this suite run"  }
            @else { "first seen " a href=[self.in_night(seen.first.night)] { (trends::day_of(seen.first.night)) } }
            ": " (seen.rate)
            br;
            small { code { (seen.fingerprint) } "; changes at first occurrence: " (seen.change()) }
        }
    }

    /// What came out in a night, as a link.
    fn sign(&self, night: &Night) -> Markup {
        let day = night.planned.started.format("%Y-%m-%d %H:%M");
        let is_own = night.name == self.night();
        html! {
            @match night.runs.first() {
                None => span.v.none title={ (day) ": not run" } { "·" },
                Some(run) => {
                    @let label = Label::of(&run.result);
                    a.v.(label.style) href=[self.in_night(&night.name)] title={ (day) ": " (label.words) }
                        aria-current=[is_own.then_some("page")] { (label.sign) }
                },
            }
        }
    }
}

fn passed(night: &Night) -> bool {
    let mut runs = night.runs.iter();
    runs.any(|run| run.result.counts_as() == Outcome::Passed)
}

//! A sweep of servers as one page, and for the terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use maud::html;
use records::result::{Exit, Outcome};
use report::plural;
use report::published::document::{
    Block, Document, Fact, FindingCard, Span, collapsible_section, column_titles, file_link,
    labelled_lines, line, style_of,
};

use super::points::Point;
use super::record::{Activity, Kind, ServerSweep};
use super::status::{Finding, Status};
use crate::runner::progress::{display_path, format_minutes};
use crate::runner::store::shown_options;
use crate::strategies::pages::{WRITTEN_BY, write_pages};
use crate::strategies::summary;
use support::output;

const COLUMNS: [&str; 6] = [
    "activity",
    "servers",
    "points",
    "tried",
    "violated",
    "not reached",
];
/// How many of its further points a finding names.
const NAMED_MAX: usize = 4;

/// `2 findings; 180 of 184 points tried`.
pub fn totals(all: &ServerSweep) -> String {
    let findings = all.findings();
    let new = findings.iter().filter(|it| it.excuse.is_none()).count();
    let mut text = plural(new as u64, "finding");
    text.extend(
        (new < findings.len())
            .then(|| format!(", and {} known or documented", findings.len() - new)),
    );
    let tried: usize = all.own().map(Activity::count_tried).sum();
    text += &format!(
        "; {tried} of {} tried",
        plural(all.own().map(|it| it.points().len() as u64).sum(), "point")
    );
    text.extend(all.shard.map(|it| format!("; this is only shard {it}")));
    text
}

pub fn describe(activity: &Activity) -> String {
    let points = plural(activity.points().len() as u64, "point");
    let mut text = format!(
        "{}: {} of {points} tried, {} violated",
        activity.title(),
        activity.count_tried(),
        activity.count(Status::Violated)
    );
    let untried = activity.untried_workloads();
    if !untried.is_empty() {
        text += &format!("; not tried with {}", untried.join(", "));
    }
    text
}

/// The CSS class of an activity, and the texts of its [`COLUMNS`].
fn row(all: &ServerSweep, activity: &Activity) -> (&'static str, Vec<String>) {
    let [sign, style] = match all.row(activity).outcome {
        Outcome::Violation => ["✗", "bad"],
        Outcome::KnownViolation => ["~", "expected"],
        Outcome::Passed if activity.points().is_empty() => ["·", "dull"],
        Outcome::Passed => ["✓", "good"],
        _ => ["?", "warn"],
    };
    let counts = [
        activity.servers,
        activity.points().len(),
        activity.count_tried(),
        activity.count(Status::Violated),
        activity.count(Status::NotReached),
    ];
    (
        style,
        [format!("{sign} {}", activity.title())]
            .into_iter()
            .chain(counts.map(|it| it.to_string()))
            .collect(),
    )
}

/// The CSS class of a point, and its verdict in words.
fn verdict(activity: &Activity, point: usize) -> [&'static str; 2] {
    match activity.status(point) {
        Status::Violated => ["bad", "✗ violation"],
        Status::Passed => ["good", "✓ passed"],
        Status::NotReached => ["dull", "· not reached"],
        Status::Undecided => ["warn", "? no verdict"],
    }
}

fn card(finding: &Finding<'_>, number: u64, place: impl Fn(&str) -> String) -> FindingCard {
    let (activity, batch, result) = finding.runs[0];
    let name = |activity: &Activity, point: usize| {
        format!("{}: {}", activity.title(), activity.points()[point])
    };
    let point = match (result.suspect, result.reached_points().len()) {
        (None, _) => format!("{}, without any of its points", activity.title()),
        (Some(point), 1) => name(activity, point),
        (Some(point), count) => format!(
            "{}, as one of {count} points on one cluster",
            name(activity, point)
        ),
    };
    let alone = finding
        .runs
        .iter()
        .filter(|(_, _, run)| run.reached_points().len() == 1);
    let mut others = BTreeSet::from_iter(
        alone.filter_map(|(activity, _, run)| Some(name(activity, run.suspect?))),
    );
    others.remove(&point);
    let rate = finding.rate();
    let mut facts = vec![
        ("at", point),
        (
            "its plan",
            format!(
                "showed it in {} of {}, each on a fresh cluster",
                rate.hits,
                plural(rate.total().into(), "run")
            ),
        ),
    ];
    facts.extend(
        others
            .iter()
            .take(NAMED_MAX)
            .map(|it| ("also at", it.clone())),
    );
    if others.len() > NAMED_MAX {
        let unnamed = (others.len() - NAMED_MAX) as u64;
        facts.push(("also at", plural(unnamed, "more point")));
    }
    let mut beside = BTreeSet::from_iter(
        finding
            .runs
            .iter()
            .flat_map(|(_, _, run)| &run.violations)
            .map(|it| it.fingerprint.as_str()),
    );
    beside.remove(finding.fingerprint);
    if !beside.is_empty() {
        facts.push(("its runs also show", Vec::from_iter(beside).join(", ")));
    }
    facts.extend(finding.excuse.clone());
    let shape = result
        .suspect
        .and_then(|it| match activity.points()[it].original() {
            Point::Partition(shape) => Some(Block::Figure(
                shape.drawing(activity.servers),
                String::new(),
            )),
            _ => None,
        });
    FindingCard {
        number,
        fingerprint: finding.fingerprint.to_owned(),
        excuse: finding.excuse.as_ref().map(|&(kind, _)| kind),
        summary: result.sentence.clone(),
        facts: facts
            .into_iter()
            .map(|(title, text)| (title.to_owned(), text))
            .collect(),
        report: Some(place(&format!("{}/report.html", batch.dir))),
        command: Some(format!(
            "schism run {}",
            params::shell::quote(&place(&format!("{}/plan.toml", batch.dir)))
        )),
        details: Vec::from_iter(shape),
    }
}

/// The report of the run that decides a point.
fn report_of(all: &ServerSweep, activity: &Activity, point: usize) -> Option<String> {
    activity
        .evidence(point)
        .filter(|_| !all.is_published)
        .map(|(batch, _)| format!("{}/report.html", batch.dir))
}

fn impact_of(activity: &Activity, point: usize) -> Option<&checkers::impact::Impact> {
    activity
        .evidence(point)?
        .1
        .reached
        .iter()
        .find(|it| it.point == point)?
        .impact
        .as_ref()
}

/// Whether a partition passed although it stopped writes until it was healed.
fn stops_writes(activity: &Activity, point: usize) -> bool {
    activity.status(point) == Status::Passed
        && impact_of(activity, point)
            .is_some_and(|it| report::impact::stoppage(std::slice::from_ref(it)).is_some())
}

/// Each shape beside its impact.
fn partitions(all: &ServerSweep, activity: &Activity) -> Block {
    let mut text = String::new();
    let mut rows = Vec::new();
    for (index, point) in activity.points().iter().enumerate() {
        let Point::Partition(shape) = point.original() else {
            continue;
        };
        let [style, words] = verdict(activity, index);
        let style = if stops_writes(activity, index) {
            "warn"
        } else {
            style
        };
        let cost = impact_of(activity, index)
            .filter(|_| activity.status(index) != Status::Undecided)
            .map(report::impact::cost)
            .unwrap_or_default();
        let majority = shape.majority(activity.servers);
        text += &format!("{point}\n  {words}; {majority}; {cost}\n");
        rows.push(html! { div style="display: flex; gap: 12px; align-items: center" {
            (shape.drawing(activity.servers))
            div {
                span.v.(style) { (words) }
                @if let Some(report) = report_of(all, activity, index) { " " a href={ "./" (report) } { "Report" } }
                @if let Point::Repeated { workload, .. } = point { br; "with " (workload) }
                br; (cost) br; small { (majority) }
            }
        } });
    }
    let style =
        "display: grid; gap: 16px; grid-template-columns: repeat(auto-fill, minmax(300px, 1fr))";
    Block::Figure(
        html! { p { "L is the leader. Solid links work, and dotted links are cut." } div style=(style) { @for row in rows { (row) } } },
        text,
    )
}

fn crash_points(all: &ServerSweep, activity: &Activity) -> Block {
    let rows = activity.points().iter().enumerate().map(|(index, point)| {
        let [style, words] = verdict(activity, index);
        let mut result = vec![Span::Verdict(style, words.to_owned())];
        result.extend(report_of(all, activity, index).map(|it| file_link("Report", &it)));
        vec![line(point.to_string()), result]
    });
    collapsible_section(
        describe(activity),
        &activity.id,
        vec![Block::Table(
            column_titles(&["point", "verdict"]),
            rows.collect(),
        )],
    )
}

/// The workloads that did not run in an activity, with the reason where the record has one.
fn untried_workloads(activity: &Activity) -> Vec<String> {
    let mut by_reason: BTreeMap<Option<&String>, Vec<&str>> = BTreeMap::new();
    for name in activity.untried_workloads() {
        let reason = activity.left_out.get(name);
        by_reason.entry(reason).or_default().push(name);
    }
    let mut texts = Vec::new();
    for (reason, names) in by_reason {
        let names = names.join(", ");
        texts.push(match reason {
            Some(why) => format!("not tried with {names}, because {why}"),
            None => format!("not tried with {names}"),
        });
    }
    texts
}

fn remarks(all: &ServerSweep) -> Vec<Fact> {
    let mut remarks = Vec::from_iter(
        all.unfinished
            .clone()
            .map(|it| ("unfinished".to_owned(), it)),
    );
    if let Some((first, further)) = all.workloads.split_first() {
        let mut text = format!("{} at every point", first.name);
        if !further.is_empty() {
            let names = Vec::from_iter(further.iter().map(|it| it.name.as_str()));
            text += &format!("; {} at some", names.join(", "));
        }
        remarks.push(("workloads".to_owned(), text));
    }
    for phrase in &all.left_out {
        remarks.push(("left out".to_owned(), phrase.clone()));
    }
    for activity in all.activities.iter().filter(|it| !it.is_elsewhere) {
        let stopping = (0..activity.points().len())
            .filter(|&it| stops_writes(activity, it))
            .count();
        let mut texts = Vec::from_iter(
            activity
                .obstacle
                .as_ref()
                .map(|it| format!("not tried, because {it}"))
                .or_else(|| {
                    activity
                        .gap()
                        .filter(|_| activity.is_done() || all.unfinished.is_none())
                }),
        );
        if activity.is_own() {
            texts.extend(untried_workloads(activity));
        }
        if activity.points == Some(Vec::new()) {
            texts.push(
                "the servers made no file call; changes to mapped memory are not seen".to_owned(),
            );
        }
        texts.extend(
            (stopping > 0)
                .then(|| format!("{stopping} passed, but stopped writes until the repair")),
        );
        if activity.kind == Kind::PowerLoss && activity.count(Status::Violated) > 0 {
            texts.push(
                "any power loss causes a violation, so the other points only kill the server"
                    .to_owned(),
            );
        }
        remarks.extend(texts.into_iter().map(|it| (activity.title(), it)));
    }
    remarks
}

fn blind_spot(all: &ServerSweep) -> Option<String> {
    let missed: usize = all.own().map(|it| it.count(Status::NotReached)).sum();
    (missed > 0).then(|| {
        format!(
            "no run reached {}, because a recorded call did not occur again",
            plural(missed as u64, "point")
        )
    })
}

/// The HTML page and the Markdown page.
pub fn pages(all: &ServerSweep) -> [String; 2] {
    let rows = all.own().map(|activity| {
        let (style, texts) = row(all, activity);
        let mut cells = Vec::from_iter(texts.iter().map(line));
        cells[0] = vec![Span::Verdict(style, texts[0].clone())];
        cells
    });
    let mut blocks = vec![Block::Grid(column_titles(&COLUMNS), rows.collect())];
    blocks.extend(
        all.findings()
            .iter()
            .zip(1..)
            .map(|(it, number)| Block::Finding(card(it, number, str::to_owned))),
    );
    let mut appendix = Vec::new();
    for activity in all.own().filter(|it| !it.points().is_empty()) {
        match activity.kind {
            Kind::Partitions => blocks.extend([
                Block::Section(format!("Partitions of {} servers", activity.servers)),
                partitions(all, activity),
            ]),
            _ => appendix.push(crash_points(all, activity)),
        }
    }
    let document = Document {
        style: style_of(all.exit()),
        headline: match all.exit() {
            Exit::Violation => "VIOLATION",
            Exit::Passed => "no new finding",
            _ => "inconclusive",
        },
        subject: format!("sweep of the servers of {}", all.system),
        about: all.version.clone(),
        sentence: totals(all) + ".",
        blind_spots: Vec::from_iter(blind_spot(all)),
        blocks,
        remarks: remarks(all),
        appendix,
        settings: format!(
            "schism sweep {} {}; started {}, took {}.",
            all.system,
            shown_options(&all.options),
            all.started.format("%Y-%m-%d %H:%M UTC"),
            format_minutes(all.spent_ms)
        ),
        footer: line(WRITTEN_BY),
    };
    [document.as_html(), document.as_markdown()]
}

pub fn write_reports(dir: &Path, all: &ServerSweep) {
    write_pages(dir, pages(all)).unwrap_or_else(output::warning);
    summary::update(dir, all);
}

pub fn print(dir: &Path, all: &ServerSweep) {
    let subject = format!("{} {}", all.system, all.version);
    let mut text = format!(
        "\n{}: {} in {}\n\n",
        subject.trim_end(),
        totals(all),
        format_minutes(all.spent_ms)
    );
    let rows = [column_titles(&COLUMNS)]
        .into_iter()
        .chain(all.own().map(|it| row(all, it).1));
    let mut table = tabled::builder::Builder::from_iter(rows).build();
    text += &format!("{}\n\n", table.with(tabled::settings::Style::empty()));
    for (finding, number) in all.findings().iter().zip(1..) {
        let card = card(finding, number, |it| display_path(&dir.join(it)));
        text += &(FindingCard {
            details: Vec::new(),
            ..card
        }
        .as_text()
            + "\n");
    }
    let mut remarks = remarks(all);
    remarks.extend(blind_spot(all).map(|it| ("blind spot".to_owned(), it)));
    output::line(report::printable(
        &(text + &labelled_lines(&remarks) + &display_path(&dir.join("index.html"))),
    ));
}

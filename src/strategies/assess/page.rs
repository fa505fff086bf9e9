//! An assessment as one page.

use std::path::Path;

use records::result::Exit;
use report::published::document::{
    Block, Document, Fact, Span, collapsible_section, column_titles, file_link, line, style_of,
};
use report::regressions::{self, ImpactTrends};

use super::advice::{self, Difference};
use super::record::{AdvisedChange, Assessment, ChangeSet, EventResult};
use super::risks::fingerprint;
use super::sample::Sample;
use super::{application, cells, chart, conditions, method, timeline, wording};
use crate::runner::progress::format_minutes;
use crate::runner::store::shown_options;
use crate::strategies::pages::{About, WRITTEN_BY, write_pages};
use crate::strategies::summary;
use deployments::configuration::{Note, NoteKind};
use support::output;

pub(super) const RULES: &str = "It is a risk if acknowledged writes are lost, two leaders accept writes, the cluster does not \
    recover, or writes do not resume while one server or zone is down.";

pub(super) const RULES_OF_APPLICATION: &str = "It is a risk if a stale write replaces a value, two copies work as leaders, work is done twice, \
    or it does not resume. So is lost work, which is a unit that was not done within two minutes of the repair. \
    The sign ! is a warning: the event is no risk, but work stopped until the repair. A blue ✓ marks an event \
    in which the cluster was down, so that work had to stop.";

const WARNING_RULE: &str = "The sign ! is a warning: the event is no risk, but it lost writes, stopped them or \
    kept clients waiting until the repair, or left a server down.";

/// The events of the table.
pub(super) fn shown(all: &Assessment) -> impl Iterator<Item = &EventResult> {
    let events = all.events.iter();
    events.filter(|result| wording::is_shown(all, result))
}

pub(super) fn at_risk(all: &Assessment) -> impl Iterator<Item = (&EventResult, String)> {
    let events = all.events.iter();
    let risky = events.filter(|result| !all.risks(result).is_empty());
    risky.map(|result| (result, wording::title_of_risk(all, result)))
}

/// The runs whose reports a published page links to.
pub fn linked_runs(all: &Assessment) -> Vec<&String> {
    at_risk(all)
        .filter_map(|(result, _)| wording::evidence(all, result))
        .map(|run| &run.dir)
        .collect()
}

/// The logs after a failed start that no change explains, or the lines of an application that show its risk.
pub(super) fn quoted_logs(all: &Assessment, result: &EventResult) -> Option<String> {
    let run = wording::evidence(all, result)?;
    if all.unexplained_start().is_some() && result.event.faults.is_empty() {
        return run.failed_start.clone();
    }
    let lines = if result.runs.contains(run) {
        &run.logged
    } else {
        &run.observed.early_lines
    };
    (run.is_of_application && !lines.is_empty()).then(|| lines.join("\n"))
}

pub(super) fn table_of(facts: Vec<Fact>) -> Block {
    let rows = facts
        .into_iter()
        .map(|(title, text)| vec![line(title), line(text)]);
    Block::Table(column_titles(&["", ""]), rows.collect())
}

pub(super) fn is_remark(note: &Note) -> bool {
    !matches!(
        note.kind,
        NoteKind::Replaced | NoteKind::LeftOut | NoteKind::Assumed
    )
}

/// A note with what it does to the table. `None` for a defect that a risk of the table quotes.
fn fact_of_note(all: &Assessment, note: &Note) -> Option<Fact> {
    let text = &note.text;
    let is_own = |result: &&EventResult| all.conditions(result).iter().any(|it| it.0 == note);
    let events = report::plural(all.events.iter().filter(is_own).count() as u64, "event");
    let mut defects = all.events.iter().flat_map(|result| all.defects(result));
    Some(match (note.kind.condition(), all.waiver(note)) {
        _ if defects.any(|defect| defect.0 == note) => return None,
        (Some(condition), Some(known)) => {
            let name = condition.name();
            let waiver = format!(
                "until {}, by {}: {}",
                known.expires, known.owner, known.issue
            );
            wording::fact(
                format!("Waived, {name}"),
                format!("{text} It is waived for {events} {waiver}"),
            )
        }
        (Some(condition), None) if all.events.iter().any(|it| is_own(&it)) => {
            let name = conditions::fingerprint(condition);
            wording::fact(
                note.kind,
                format!(
                    "{text} Until then, {events} cannot pass, unless the file of `--known` waives `{name}`."
                ),
            )
        }
        _ if note.kind == NoteKind::Limit => wording::fact(note.kind, text),
        _ => wording::fact(NoteKind::Warning, text),
    })
}

pub(super) fn remarks(all: &Assessment) -> Vec<Fact> {
    let notes = all.notes.iter();
    notes
        .filter(|it| is_remark(it))
        .filter_map(|it| fact_of_note(all, it))
        .chain(application::blind_spot(all))
        .chain(wording::remarks(all))
        .collect()
}

/// A link to the report of a run, unless that is in an archive.
fn link(all: &Assessment, text: &str, run: &Sample) -> Span {
    if all.is_published && !linked_runs(all).contains(&&run.dir) {
        Span::Text(text.to_owned())
    } else {
        file_link(text, &format!("{}/report.html", run.dir))
    }
}

fn sign_of(all: &Assessment, result: &EventResult) -> Span {
    let [sign, style] = wording::sign(all, result);
    Span::Verdict(style, sign.to_owned())
}

pub(super) fn table_of_differences(
    all: &Assessment,
    titles: [&str; 2],
    rows: &[Difference],
) -> Block {
    let cell = |result: &EventResult| {
        let text = advice::cost(all, result);
        match wording::evidence(all, result) {
            Some(run) => vec![sign_of(all, result), link(all, &text, run)],
            None if !all.risks(result).is_empty() => vec![sign_of(all, result), Span::Text(text)],
            None => line(text),
        }
    };
    let mut table = Vec::new();
    for row in rows {
        let mut after = cell(&row.after);
        if row.is_worse {
            after.push(Span::Verdict("bad", "worse".to_owned()));
        }
        table.push(vec![
            line(&row.before.event.title),
            cell(&row.before),
            after,
        ]);
    }
    Block::Table(column_titles(&["event", titles[0], titles[1]]), table)
}

/// Fixed-width text without a button to copy it, because it is no command.
fn listing(text: &str) -> Block {
    Block::Listing(text.lines().map(str::to_owned).collect())
}

fn blocks_of_change(all: &Assessment, title: String, change: &AdvisedChange) -> Vec<Block> {
    let mut blocks = vec![Block::Heading(title)];
    let edits = advice::edits(change);
    if !edits.is_empty() {
        blocks.push(listing(&edits));
    }
    if !change.advice.commands.is_empty() {
        blocks.push(Block::Text(line(
            "This makes the change in a running cluster:",
        )));
        blocks.push(Block::Code(change.advice.commands.join("\n")));
    }
    blocks.push(table_of(advice::facts_of_change(all, change)));
    blocks
}

fn blocks_of_set(all: &Assessment, set: &ChangeSet) -> Vec<Block> {
    let mut blocks = vec![
        Block::Section("What to change".to_owned()),
        Block::Text(line(set.headline(all))),
    ];
    for (number, change) in (1..).zip(&set.changes) {
        let title = format!("{number}. {}", advice::title(all, change));
        blocks.extend(blocks_of_change(all, title, change));
    }
    if !set.changes.is_empty() {
        let titles = ["now", "with the changes"];
        blocks.push(Block::Heading("Before and after".to_owned()));
        blocks.push(table_of_differences(all, titles, &set.differences(all)));
    }
    for result in set.further_risks(all) {
        let title = wording::title_of_risk(all, &result);
        blocks.push(Block::Heading(format!("With the changes: {title}")));
        blocks.push(table_of(advice::facts_of_runs(all, &result)));
    }
    for change in &set.alternatives {
        let title = advice::title_of_alternative(set, change);
        blocks.extend(blocks_of_change(all, title, change));
        let differences = set.differences_with(all, change);
        blocks.push(table_of_differences(
            all,
            ["without it", "with it"],
            &differences,
        ));
    }
    blocks
}

fn facts_of_risk(all: &Assessment, result: &EventResult) -> Vec<Fact> {
    let mut facts = advice::facts_of_runs(all, result);
    let Some(set) = all.change_set_of(result) else {
        return facts;
    };
    let changes = set.changes_for(result);
    for (number, change) in &changes {
        let title = advice::title(all, change);
        facts.push(wording::fact(format!("change {number}"), title));
    }
    facts.extend(advice::facts_of_fate(all, set, result));
    let further = set.further_risks(all).into_iter();
    let titles = Vec::from_iter(further.map(|other| other.event.title));
    if !changes.is_empty() && !titles.is_empty() {
        facts.push(wording::fact("they add a risk if", titles.join("; ")));
    }
    facts
}

/// The fingerprint of each risk.
fn names_for_known(all: &Assessment) -> Option<Block> {
    let mut names = String::new();
    for result in &all.events {
        for risk in all.risks(result) {
            names += &(fingerprint(&result.event, risk) + "\n");
        }
    }
    let title = "The names of these risks, for --known";
    (!names.is_empty()).then(|| collapsible_section(title, "names", vec![listing(&names)]))
}

/// An application's own lines take the place of a timeline.
fn timeline_of(all: &Assessment, result: &EventResult) -> Option<Block> {
    let is_wanted = all.application.is_none() && !result.event.faults.is_empty();
    let run = wording::evidence(all, result).filter(|_| is_wanted)?;
    let mut lines = vec![format!("In one run, {}:", run.dir)];
    lines.extend(timeline::lines(run.impact.as_ref()?));
    Some(Block::Listing(lines))
}

fn blocks(all: &Assessment) -> Vec<Block> {
    let rows = shown(all).map(|result| {
        let mut title = vec![Span::Anchor(cells::anchor(result)), sign_of(all, result)];
        let run = wording::evidence(all, result);
        title.push(match run {
            Some(run) => link(all, &result.event.title, run),
            None => Span::Text(result.event.title.clone()),
        });
        cells::row(all, result, title)
    });
    let is_application = all.application.is_some();
    let mut rules = line(if is_application {
        RULES_OF_APPLICATION
    } else {
        RULES
    });
    let subject = if is_application { "Work" } else { "Writes" };
    rules.extend(all.targets.outage_ms_max.map(|ms| {
        Span::Text(format!(
            "{subject} may stop for {}.",
            report::impact::format_time(ms)
        ))
    }));
    rules.extend(all.targets.lost_writes_max.map(|it| {
        Span::Text(format!(
            "An event may lose {}.",
            report::plural(it, "write")
        ))
    }));
    if let Some(ms) = all.targets.lost_ms_max {
        let time = report::impact::format_time(ms);
        rules.push(Span::Text(format!(
            "An event may lose the writes of {time}."
        )));
    }
    if !is_application {
        rules.push(Span::Text(WARNING_RULE.to_owned()));
        rules.push(Span::Text(method::TERMS.to_owned()));
    }
    let mut blocks = vec![
        Block::Table(column_titles(&wording::columns(all)), rows.collect()),
        Block::Text(rules),
    ];
    for set in &all.change_sets {
        blocks.extend(blocks_of_set(all, set));
    }
    for (result, title) in at_risk(all) {
        blocks.push(Block::Section(title));
        blocks.extend(timeline_of(all, result));
        blocks.push(table_of(facts_of_risk(all, result)));
        let evidence = wording::evidence(all, result)
            .map(|it| file_link("A run that shows it", &format!("{}/report.html", it.dir)));
        blocks.push(Block::Text(Vec::from_iter(evidence)));
        blocks.extend(quoted_logs(all, result).map(|logs| listing(&logs)));
    }
    if at_risk(all).any(|(result, _)| application::needs_fencing(all, result)) {
        blocks.extend(application::about_fencing());
    }
    blocks.push(Block::Figure(chart::outages(all), String::new()));
    if !all.margins.is_empty() {
        blocks.extend([
            Block::Section("Margins".to_owned()),
            table_of(wording::margins(all)),
        ]);
    }
    blocks
}

fn document(all: &Assessment) -> Document {
    let notes = Vec::from_iter(
        all.notes
            .iter()
            .filter(|it| !is_remark(it))
            .map(|it| (it.kind.to_string(), it.text.clone())),
    );
    let notes = (!notes.is_empty()).then(|| {
        collapsible_section(
            "How the tested copy differs from your files",
            "copy",
            vec![table_of(notes)],
        )
    });
    let has_only_warnings = all.exit() == Exit::Passed && wording::count_warnings(all) > 0;
    let has_known_risks = at_risk(all).next().is_some();
    let mut sentence = wording::totals(all) + ".";
    sentence.extend(all.describe_work().map(|work| format!(" {work}.")));
    if let [set] = &all.change_sets[..] {
        sentence += &format!(" {}", set.headline(all));
    }
    let mut document = Document {
        style: if has_only_warnings {
            "warn"
        } else {
            style_of(all.exit())
        },
        headline: match all.exit() {
            Exit::Violation => "AT RISK",
            Exit::Passed if has_known_risks && has_only_warnings => "no new risk, but warnings",
            Exit::Passed if has_known_risks => "no new risk",
            Exit::Passed if has_only_warnings => "no risk, but warnings",
            Exit::Passed => "no risk",
            _ => "inconclusive",
        },
        subject: format!("assessment of {}", wording::subject(all)),
        sentence,
        blocks: blocks(all),
        remarks: remarks(all),
        appendix: notes.into_iter().chain(names_for_known(all)).collect(),
        settings: format!(
            "schism assess {}; started {}, took {}.",
            shown_options(&all.options),
            all.started.format("%Y-%m-%d %H:%M UTC"),
            format_minutes(all.spent_ms)
        ),
        footer: line(WRITTEN_BY),
        ..Document::default()
    };
    if !document.remarks.is_empty() {
        let remarks = table_of(std::mem::take(&mut document.remarks));
        let section = Block::Section("Warnings and limits".to_owned());
        document.blocks.extend([section, remarks]);
    }
    document
}

/// The HTML page and the Markdown page that `verify` expects beside the record.
pub fn published_pages(all: &Assessment, about: &About) -> [String; 2] {
    let mut document = document(all);
    if all.is_published {
        document.blocks.extend([
            Block::Section("Method".to_owned()),
            Block::Text(line(method::METHOD)),
            table_of(method::facts(all)),
        ]);
        document.blocks.extend(method::commands(all, ""));
    }
    about.add_to(&mut document);
    if all.has_overview {
        let back = Span::Link("The whole report".to_owned(), "../index.html".to_owned());
        document.blocks.insert(0, Block::Text(vec![back]));
    }
    [document.as_html(), document.as_markdown()]
}

/// The comparison with earlier assessments, once all runs have ended.
pub(super) fn impact_trends(dir: &Path, all: &Assessment) -> ImpactTrends {
    if all.unfinished.is_some() {
        return ImpactTrends::default();
    }
    summary::impact_trends(dir, all)
}

fn add_regressions(document: &mut Document, all: &Assessment, trends: &ImpactTrends) {
    let record = trends.latest();
    let exit = record.worsen(all.exit());
    if all.exit() == Exit::Passed && record.marked().next().is_some() {
        document.headline = if at_risk(all).next().is_some() {
            "no new risk, but a regression"
        } else {
            "no risk, but a regression"
        };
        document.style = if exit == Exit::Passed {
            "warn"
        } else {
            style_of(exit)
        };
    } else if exit != all.exit() {
        document.headline = if exit == Exit::Violation {
            "REGRESSION"
        } else {
            "inconclusive"
        };
        document.style = style_of(exit);
    }
    let findings = record.findings();
    let text = String::from_iter(findings.iter().map(|finding| format!("{finding}\n")));
    // The table of events and its rules stay first.
    document
        .blocks
        .insert(2, Block::Figure(regressions::page::findings(trends), text));
    let plots = regressions::page::plots(trends, "../");
    document
        .appendix
        .insert(0, Block::Figure(plots, String::new()));
}

pub fn write_reports(dir: &Path, all: &Assessment) {
    let mut document = document(all);
    add_regressions(&mut document, all, &impact_trends(dir, all));
    write_pages(dir, [document.as_html(), document.as_markdown()]).unwrap_or_else(output::warning);
    summary::update(dir, all);
}

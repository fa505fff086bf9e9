//! Several assessments side by side.

use report::plural;
use report::published::document::{Block, Document, Line, Span, file_link, line, style_of};
use report::result::Exit;

use super::page::{RULES, RULES_OF_APPLICATION, at_risk, shown, table_of};
use super::record::Assessment;
use super::{cells, method, wording};
use crate::strategies::pages::{About, WRITTEN_BY};

fn cost(all: &Assessment, event: &str) -> Line {
    let Some(result) = shown(all).find(|it| it.event.title == event) else {
        return line("not tried");
    };
    cells::summary(all, result)
}

/// How an assessment was made.
fn table_of_method(all: &Assessment) -> Block {
    let mut facts = method::facts(all).split_off(1);
    facts.push(wording::fact("not tested", wording::untested(all)));
    table_of(facts)
}

/// The events of these assessments, with a column for each of them, and the rules.
fn table_of_events(named: &[&(String, Assessment)], rules: &str) -> Vec<Block> {
    if named.is_empty() {
        return Vec::new();
    }
    let assessments = || named.iter().map(|(_, assessment)| assessment);
    let mut events = Vec::new();
    for result in assessments().flat_map(shown) {
        if !events.contains(&&result.event.title) {
            events.push(&result.event.title);
        }
    }
    let first_title = if assessments().all(Assessment::is_legacy) {
        "writes stop if"
    } else {
        "if"
    };
    let titles = [first_title.to_owned()]
        .into_iter()
        .chain(named.iter().map(|(name, _)| name.clone()));
    let rows = events.iter().map(|&event| {
        [line(event)]
            .into_iter()
            .chain(assessments().map(|it| cost(it, event)))
            .collect()
    });
    vec![
        Block::Table(titles.collect(), rows.collect()),
        Block::Text(line(rules)),
    ]
}

/// The HTML page and the Markdown page of assessments, each with the name of its directory.
pub fn pages(named: &[(String, Assessment)], about: &About) -> [String; 2] {
    let assessments = || named.iter().map(|(_, assessment)| assessment);
    let is_legacy = assessments().all(Assessment::is_legacy);
    let (services, clusters): (Vec<_>, Vec<_>) = named
        .iter()
        .partition(|(_, assessment)| assessment.application.is_some());
    let mut blocks = table_of_events(&clusters, RULES);
    blocks.extend(table_of_events(&services, RULES_OF_APPLICATION));
    for (name, all) in named {
        let risks = at_risk(all).map(|(result, title)| match wording::row(all, result) {
            [.., change] if change.is_empty() || all.application.is_some() => line(title + "."),
            [.., change] => line(format!("{title}. Change: {change}.")),
        });
        blocks.extend([
            Block::Section(wording::subject(all)),
            Block::Text(vec![
                Span::Text("In the directory of its files:".to_owned()),
                Span::Code(format!("schism assess {}", all.options.join(" "))),
                file_link(wording::totals(all), &format!("{name}/index.html")),
            ]),
            Block::List(risks.collect()),
        ]);
        if !all.is_legacy() {
            blocks.push(table_of_method(all));
        }
    }
    if let Some((name, all)) = named.first().filter(|_| !is_legacy) {
        blocks.extend([
            Block::Section("Method".to_owned()),
            Block::Text(line(method::METHOD)),
        ]);
        blocks.extend(method::commands(all, &format!("{name}/")));
    }
    let count = assessments()
        .filter(|it| it.exit() == Exit::Violation)
        .count();
    let mut document = Document {
        style: style_of(Exit::worst(assessments().map(Assessment::exit))),
        headline: "What failures cost",
        subject: plural(named.len() as u64, "assessment"),
        sentence: format!(
            "Configurations with a risk: {count} of {}. Outages follow each configuration's timeouts, so they do not rank the products.",
            named.len()
        ),
        blocks,
        footer: line(WRITTEN_BY),
        ..Document::default()
    };
    about.add_to(&mut document);
    [document.as_html(), document.as_markdown()]
}

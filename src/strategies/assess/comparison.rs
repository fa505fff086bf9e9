//! Several assessments side by side.

use report::plural;
use report::published::document::{Block, Document, Line, Span, file_link, line, style_of};
use report::result::Exit;

use super::page::{RULES, at_risk, shown};
use super::record::Assessment;
use super::wording;
use crate::strategies::sweep::text::wording::WRITTEN_BY;

fn cost(all: &Assessment, event: &str) -> Line {
    let Some(result) = shown(all).find(|it| it.event.title == event) else {
        return line("not tried");
    };
    let [sign, style] = wording::sign(all, result);
    let [_, outage, loss, _] = wording::row(all, result);
    vec![
        Span::Verdict(style, format!("{sign} {outage}")),
        Span::Below(format!("lost: {loss}")),
    ]
}

/// The HTML page and the Markdown page of assessments, each with the name of its directory.
pub fn pages(named: &[(String, Assessment)]) -> [String; 2] {
    let assessments = || named.iter().map(|it| &it.1);
    let mut events = Vec::new();
    for result in assessments().flat_map(shown) {
        if !events.contains(&&result.event.title) {
            events.push(&result.event.title);
        }
    }
    let titles = ["writes stop if".to_owned()]
        .into_iter()
        .chain(named.iter().map(|it| it.0.clone()));
    let rows = events.iter().map(|&event| {
        [line(event)]
            .into_iter()
            .chain(assessments().map(|it| cost(it, event)))
            .collect()
    });
    let mut blocks = vec![
        Block::Table(titles.collect(), rows.collect()),
        Block::Text(line(RULES)),
    ];
    for (name, all) in named {
        let risks = at_risk(all).map(|(result, title)| match wording::row(all, result) {
            [.., change] if change.is_empty() => line(title + "."),
            [.., change] => line(format!("{title}. Change: {change}.")),
        });
        blocks.extend([
            Block::Section(wording::subject(all)),
            Block::Text(vec![
                Span::Code(format!("schism assess {}", all.options.join(" "))),
                file_link(wording::totals(all), &format!("{name}/index.html")),
            ]),
            Block::List(risks.collect()),
        ]);
    }
    let count = assessments()
        .filter(|it| it.exit() == Exit::Violation)
        .count();
    let document = Document {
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
    [document.as_html(), document.as_markdown()]
}

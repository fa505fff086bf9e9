//! Several assessments side by side.

use std::collections::BTreeSet;

use records::result::Exit;
use report::plural;
use report::published::document::{
    Block, Document, Line, Span, file_link, file_target, line, style_of,
};

use super::page::{RULES, RULES_OF_APPLICATION, at_risk, shown, table_of, table_of_differences};
use super::record::{Assessment, ChangeSet};
use super::{advice, cells, method, wording};
use crate::runner::store::{Record as _, shown_options};
use crate::strategies::pages::{About, WRITTEN_BY};

const COLUMNS_MAX: usize = 6;

fn cost((name, all): &(String, Assessment), event: &str) -> Line {
    let Some(result) = shown(all).find(|it| it.event.title == event) else {
        // The event may not exist in this system, as the loss of a supporting service.
        let exists = all.events.iter().any(|result| result.event.title == event);
        return line(if exists { "not tried" } else { "–" });
    };
    let page = file_target(&format!("{name}/index.html"));
    cells::summary(all, result, format!("{page}#{}", cells::anchor(result)))
}

/// The title of each risk.
fn list_of_risks(all: &Assessment) -> Block {
    Block::List(at_risk(all).map(|(_, title)| line(title + ".")).collect())
}

/// The advised changes, and with and without them the rows that had a risk or got worse.
fn blocks_of_changes(all: &Assessment, set: &ChangeSet) -> Vec<Block> {
    if set.changes.is_empty() {
        return Vec::new();
    }
    let mut items = Vec::new();
    for change in &set.changes {
        let title = advice::title(all, change);
        items.push(line(format!("{title}. {}", change.advice.cost)));
    }
    let mut rows = set.differences(all);
    rows.retain(|row| row.is_worse || !all.risks(&row.before).is_empty());
    vec![
        Block::Text(line(set.headline(all))),
        Block::List(items),
        table_of_differences(all, ["as given", "with the changes"], &rows),
    ]
}

/// How an assessment was made.
fn table_of_method(all: &Assessment) -> Block {
    let mut facts = method::facts(all).split_off(1);
    facts.push(wording::fact("not tested", wording::untested(all)));
    table_of(facts)
}

/// The name of an assessment, with the words that its command has, and another's of the same subject lacks.
fn title_of((name, all): &(String, Assessment), named: &[&(String, Assessment)]) -> String {
    let subject = all.head().subject;
    let words_of = |all: &Assessment| {
        let mut options = all.options.clone();
        options.retain(|it| !it.starts_with("--event") && !it.starts_with("--load"));
        let text = shown_options(&options);
        Vec::from_iter(text.split([' ', '\'']).map(str::to_owned))
    };
    let alike = named.iter().filter(|it| it.1.head().subject == subject);
    let commands = Vec::from_iter(alike.map(|it| words_of(&it.1)));
    let mut added = words_of(all);
    added.retain(|word| !word.is_empty() && commands.iter().any(|other| !other.contains(word)));
    if commands.iter().filter(|it| **it == words_of(all)).count() > 1 {
        name.clone()
    } else if added.is_empty() {
        subject
    } else {
        format!("{subject} with {}", added.join(" "))
    }
}

/// The events of these assessments. Each assessment has a column, or a row if there are too many.
fn table_of_events(named: &[&(String, Assessment)]) -> Block {
    let mut events = Vec::new();
    for result in named.iter().flat_map(|(_, all)| shown(all)) {
        if !events.contains(&&result.event.title) {
            events.push(&result.event.title);
        }
    }
    let page_of = |name: &str| file_target(&format!("{name}/index.html"));
    let mut titles = vec![("if".to_owned(), None)];
    let mut rows = Vec::new();
    if named.len() > COLUMNS_MAX && named.len() > events.len() {
        titles.extend(events.iter().map(|&event| (event.clone(), None)));
        for &one in named {
            let mut row = vec![vec![Span::Link(title_of(one, named), page_of(&one.0))]];
            row.extend(events.iter().map(|event| cost(one, event)));
            rows.push(row);
        }
    } else {
        titles.extend((named.iter()).map(|one| (title_of(one, named), Some(page_of(&one.0)))));
        for event in events {
            let mut row = vec![line(event)];
            row.extend(named.iter().map(|one| cost(one, event)));
            rows.push(row);
        }
    }
    Block::LinkedTable(titles, rows)
}

/// The HTML page and the Markdown page of assessments, each with the name of its directory.
pub fn pages(named: &[(String, Assessment)], about: &About) -> [String; 2] {
    let assessments = || named.iter().map(|(_, assessment)| assessment);
    let (services, clusters): (Vec<_>, Vec<_>) = named
        .iter()
        .partition(|(_, assessment)| assessment.application.is_some());
    let mut blocks = Vec::new();
    if !clusters.is_empty() {
        blocks.push(table_of_events(&clusters));
        blocks.extend([RULES, method::TERMS].map(|text| Block::Text(line(text))));
    }
    // The events on a store have its name, so each store has a table.
    let store_of = |all: &Assessment| Some(all.application.as_ref()?.cluster.clone());
    for store in BTreeSet::from_iter(services.iter().filter_map(|it| store_of(&it.1))) {
        blocks.push(Block::Heading(format!("Services on {store}")));
        let mut own = services.clone();
        own.retain(|it| store_of(&it.1).as_ref() == Some(&store));
        blocks.push(table_of_events(&own));
    }
    if !services.is_empty() {
        blocks.push(Block::Text(line(RULES_OF_APPLICATION)));
    }
    for (name, all) in named {
        blocks.extend([
            Block::Section(wording::subject(all)),
            Block::Text(vec![
                Span::Text("It was made with".to_owned()),
                Span::Code(format!("schism assess {}", shown_options(&all.options))),
                file_link(wording::totals(all), &format!("{name}/index.html")),
            ]),
            list_of_risks(all),
        ]);
        for set in &all.change_sets {
            blocks.extend(blocks_of_changes(all, set));
        }
        blocks.push(table_of_method(all));
    }
    if let Some((name, all)) = named.first() {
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

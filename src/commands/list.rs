//! `schism list`: lists the items of a registry, one per line, or shows details for one item.

mod functions;
mod plain_text;

use std::io::IsTerminal;
use std::path::Path;

use records::result::Exit;
use report::terminal;

use crate::commands::cli::{ListArgs, ListWhat};
use crate::definitions::suite;
use crate::definitions::suite::built_in::SUITES;
use support::output;

/// Prints a registry, or the details of the named item.
pub fn list(args: &ListArgs) -> Exit {
    // Skip building the rows, which resolves every suite and is slow.
    if let (ListWhat::Suites, Some(name)) = (args.what, &args.name)
        && let Some(text) = item_reference_text(args.what, name)
    {
        output::line(text);
        return Exit::Passed;
    }
    let Some((head, rows)) = registry_table(args.what) else {
        return functions::list(args.name.as_deref()).unwrap_or_else(|exit| exit);
    };
    let width = std::io::stdout().is_terminal().then(terminal::width);
    if let Some(name) = &args.name {
        let name = match args.what {
            ListWhat::Faults => nemeses::canonical_name(name),
            _ => name,
        };
        let Some(row) = rows.iter().find(|row| row[0] == *name) else {
            let known = rows.iter().map(|row| row[0].as_str());
            return super::usage_error(params::Error::unknown(head[0], name, known));
        };
        match item_reference_text(args.what, name) {
            Some(text) if args.markdown => output::line(text),
            Some(text) => {
                let width = width.unwrap_or(terminal::WIDTH_DEFAULT);
                output::print(plain_text::render(&text, width));
            }
            None => output::line(row.join("\n")),
        }
        return Exit::Passed;
    }
    if args.markdown {
        output::print(markdown_table(head, &rows));
        return Exit::Passed;
    }
    output::print(terminal::list(&rows, width));
    Exit::Passed
}

/// The reference text of an item, or the source of a suite.
fn item_reference_text(what: ListWhat, name: &str) -> Option<String> {
    let page = match what {
        ListWhat::Workloads => workloads::docs::markdown(),
        ListWhat::Faults => nemeses::markdown(),
        ListWhat::Checkers => checkers::docs::markdown(),
        ListWhat::Systems => return systems::docs::entry(name),
        ListWhat::Suites => {
            let (_, text) = SUITES.iter().find(|(known, _)| *known == name)?;
            return Some(text.trim_end().to_owned());
        }
        ListWhat::ExitCodes | ListWhat::Functions => return None,
    };
    let text = markdown_section(&page, name)?.trim();
    // An entry links to the section that it shares with others.
    let link = text
        .split_once("](#")
        .and_then(|(before, _)| before.rsplit_once('['));
    let shared = link.and_then(|(_, title)| markdown_section(&page, title));
    Some(
        format!("{text}\n{}", shared.unwrap_or_default())
            .trim_end()
            .to_owned(),
    )
}

/// The text below a second-level heading, up to the next heading of the same or a higher level.
fn markdown_section<'a>(page: &'a str, name: &str) -> Option<&'a str> {
    let heading = format!("\n## {name}\n");
    let (_, rest) = page.split_once(&heading)?;
    let end = ["\n## ", "\n# "].iter().filter_map(|next| rest.find(next));
    Some(&rest[..end.min().unwrap_or(rest.len())])
}

fn registry_table(what: ListWhat) -> Option<(&'static [&'static str], Vec<Vec<String>>)> {
    let text = |words: &[&str]| Vec::from_iter(words.iter().map(ToString::to_string));
    Some(match what {
        ListWhat::Functions => return None,
        ListWhat::Workloads => (
            &["workload", "description"],
            workloads::WORKLOADS
                .iter()
                .map(|w| text(&[w.name(), w.about()]))
                .collect(),
        ),
        ListWhat::Faults => (
            &["fault", "description"],
            nemeses::FAULTS
                .iter()
                .map(|&fault| fault_row(fault))
                .collect(),
        ),
        ListWhat::Checkers => (
            &["checker", "property"],
            checkers::CHECKERS
                .iter()
                .map(|checker| text(&[checker.name(), checker.promise()]))
                .collect(),
        ),
        ListWhat::Systems => (
            &["system", "description"],
            systems::names()
                .filter_map(systems::find)
                .map(|system| text(&[system.name(), &system.about()]))
                .collect(),
        ),
        ListWhat::Suites => (
            &["suite", "purpose"],
            SUITES.iter().map(|(name, _)| suite_row(name)).collect(),
        ),
        ListWhat::ExitCodes => (
            &["code", "meaning", "CI should"],
            Exit::ALL
                .iter()
                .map(|&(exit, meaning, advice)| text(&[&(exit as u8).to_string(), meaning, advice]))
                .collect(),
        ),
    })
}

fn fault_row(fault: &nemeses::Fault) -> Vec<String> {
    let mut about = fault.about().to_owned();
    for (alias, _) in nemeses::ALIASES.iter().filter(|one| one.1 == fault.name()) {
        about += &format!(" (alias `{alias}`)");
    }
    vec![fault.name().to_owned(), about]
}

/// A suite's name and description.
fn suite_row(name: &str) -> Vec<String> {
    let about = suite::load(Path::new(name)).map(|suite| suite.about);
    vec![name.to_owned(), about.unwrap_or_default()]
}

fn markdown_table(head: &[&str], rows: &[Vec<String>]) -> String {
    let line = |cells: &[String]| {
        let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let mut text = line(&head.iter().map(|&cell| cell.to_owned()).collect::<Vec<_>>());
    text += &format!("|{}\n", "---|".repeat(head.len()));
    for row in rows {
        text += &line(row);
    }
    text
}

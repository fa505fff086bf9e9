//! Generates `docs/reference/checkers.md` and the reference pages in `docs/reference/checkers/` from the registry.

use std::fmt::Write as _;

use crate::linearizable::models::MODELS;
use crate::registry::list::CHECKERS;
use crate::registry::spelling::{duration_stem, setting_name};
use crate::{Checker, Example, Metric, Unit};

/// The overview and every reference page as one document.
pub fn markdown() -> String {
    let mut page = render_overview(|name| format!("#{name}"));
    page.extend(sections().map(|(_, text)| text));
    page
}

/// The overview: one row per checker, linked to its reference page.
pub fn overview() -> String {
    render_overview(|name| format!("checkers/{name}.md"))
}

/// The name and text of each reference page.
pub fn reference() -> impl Iterator<Item = (&'static str, String)> {
    sections().map(|(name, text)| (name, text.replace("\n##", "\n#").trim_start().to_owned()))
}

const LEVELS: &str = "isolation-levels";

fn sections() -> impl Iterator<Item = (&'static str, String)> {
    let checkers = CHECKERS.iter().map(|checker| {
        let mut text = String::new();
        write_section(&mut text, *checker);
        (checker.name(), text)
    });
    let mut levels = String::new();
    transactions::page::add(&mut levels);
    checkers.chain([(LEVELS, levels)])
}

fn render_overview(link: fn(&str) -> String) -> String {
    let mut page = String::from(
        "# Checkers\n\n\
         Each checker tests a history for one property and returns `valid`, `invalid` with a \
         counterexample, or `unknown` with a reason, such as an exhausted budget or a history that \
         does not exercise the property.\n\n\
         Set a parameter with `checker-params = { availability-bound = \"6s\" }` in a suite, or with \
         `schism check --param availability-bound=6s`. Histories and stored results spell it with underscores, \
         and a duration in milliseconds: `availability_bound_ms = 6000`. That works in suites too. In a header, \
         `threads` and `clients` map processes to threads and threads to nodes. A header key that \
         looks like a misspelled parameter is rejected.\n\n\
         Examples have one event per line: invocation and completion times in ms, process, \
         function, key (`-` for none), argument `->` result, `@` node. `fail` means the operation \
         did not take effect; `info` means it is indeterminate (outcome unknown).\n\n\
         `schism docs checkers/NAME` prints a reference page. These pages are generated; do not edit them.\n\n\
         | checker | property |\n|---|---|\n",
    );
    for checker in CHECKERS {
        let name = checker.name();
        let _ = writeln!(
            page,
            "| [`{name}`]({}) | {} |",
            link(name),
            escape_cell(checker.promise())
        );
    }
    let _ = writeln!(
        page,
        "\n`append` and `wr` check these [isolation levels]({}).",
        link(LEVELS)
    );
    page
}

fn write_section(page: &mut String, checker: &dyn Checker) {
    let _ = writeln!(page, "\n## {}\n\n{}\n", checker.name(), checker.promise());
    if !checker.aliases().is_empty() {
        let _ = writeln!(
            page,
            "Also known as `{}`.\n",
            checker.aliases().join("`, `")
        );
    }
    let respell = |text: &str| {
        checker
            .params()
            .iter()
            .fold(text.to_owned(), |text, param| {
                text.replace(
                    &format!("`{}`", param.name),
                    &format!("`{}`", setting_name(param)),
                )
            })
    };
    let _ = writeln!(page, "{}", respell(checker.method()));
    let params = checker.params();
    if !params.is_empty() {
        let _ = writeln!(
            page,
            "\n| parameter | type | default | meaning |\n|---|---|---|---|"
        );
    }
    for param in params {
        let _ = writeln!(
            page,
            "| `{}` | {} | {} | {} |",
            setting_name(param),
            duration_stem(param).map_or_else(
                || escape_cell(&param.takes.describe()),
                |_| "a duration".to_owned()
            ),
            match duration_stem(param).and(param.default.parse::<u64>().ok()) {
                Some(ms) => params::exact_ns(ms * 1_000_000),
                None => escape_cell(&respell(param.default)),
            },
            escape_cell(&respell(param.about))
        );
    }
    write_counts(page, checker.counts());
    write_evidence(page, checker);
    write_example(page, &checker.example());
    if checker.name() == "linearizable" {
        write_models(page);
    }
}

fn write_models(page: &mut String) {
    page.push_str(
        "\n### Models\n\nChosen by the parameter `model`. `register`, also called `cas-register`: `read`, \
         `write` of a value, `cas` of `[old, new]`, as described above.\n",
    );
    for model in MODELS {
        let _ = writeln!(
            page,
            "\n#### {}\n\n{}\n\n{}",
            model.name, model.about, model.method
        );
    }
}

fn write_counts(page: &mut String, metrics: &[Metric]) {
    let _ = writeln!(page, "\n| count | meaning |\n|---|---|");
    for metric in metrics {
        let unit = match metric.unit {
            Unit::Number => "",
            Unit::Ms => " (ms)",
            Unit::Percent => " (%)",
        };
        let each = metric
            .each
            .map_or_else(String::new, |each| format!(" of each {each}"));
        let _ = writeln!(
            page,
            "| `{}`{each}{unit} | {} |",
            metric.name,
            escape_cell(metric.about)
        );
    }
}

/// Appends the minimum counts that a pass requires.
fn write_evidence(page: &mut String, checker: &dyn Checker) {
    let required = checker.evidence().iter();
    let required = required
        .map(|required| format!("{} (at least {})", required.about(checker), required.least));
    let required: Vec<String> = required.collect();
    let _ = writeln!(page, "\nA pass requires {}.", required.join(", and "));
}

fn write_example(page: &mut String, example: &Example) {
    let (from, to) = example.change;
    let change = match to {
        "" => format!("without `{from}`"),
        _ => format!("with `{to}` in place of `{from}`"),
    };
    let _ = writeln!(
        page,
        "\nThis history passes, but does not {change}:\n\n```text"
    );
    for line in example.history.lines() {
        let _ = writeln!(page, "{}", line.trim());
    }
    page.push_str("```\n");
}

fn escape_cell(text: &str) -> String {
    text.replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_checker_has_a_section_and_a_count() {
        let page = markdown();
        for checker in CHECKERS {
            assert!(page.contains(&format!("\n## {}\n", checker.name())));
            assert!(!checker.counts().is_empty(), "{}", checker.name());
        }
        for model in MODELS {
            assert!(page.contains(&format!("\n#### {}\n", model.name)));
        }
    }
}

//! Generates `docs/reference/checkers.md` and the reference pages in `docs/reference/checkers/` from the registry.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::linearizable::models::MODELS;
use crate::registry::list::CHECKERS;
use crate::registry::spelling::{duration_stem, setting_name};
use crate::{Checker, Example, Param, Unit};

/// The overview and every reference page as one document. Each section has its complete tables,
/// because `schism list` prints it alone.
pub fn markdown() -> String {
    let mut page = render_overview(|name| format!("#{name}"));
    page.extend(sections(false).map(|(_, text)| text));
    page
}

/// The overview: one row per checker, linked to its reference page.
pub fn overview() -> String {
    render_overview(|name| format!("checkers/{name}.md"))
}

/// The name and text of each reference page.
pub fn reference() -> impl Iterator<Item = (&'static str, String)> {
    sections(true).map(|(name, text)| (name, text.replace("\n##", "\n#").trim_start().to_owned()))
}

const LEVELS: &str = "isolation-levels";

fn sections(link_shared: bool) -> impl Iterator<Item = (&'static str, String)> {
    let checkers = CHECKERS.iter().map(move |checker| {
        let mut text = String::new();
        write_section(&mut text, *checker, link_shared);
        (checker.name(), text)
    });
    let mut levels = String::new();
    transactions::page::add(&mut levels);
    checkers.chain([(LEVELS, levels)])
}

const INTRODUCTION: &str = "\
# Checkers

Each checker tests a history for one property. Its verdict is `valid`, `invalid` with a
counterexample, or `unknown` with a reason, such as an exceeded time or memory limit. Unless its
page says otherwise, a check takes at most O(n log n) time for a history of size n, given the number
of nodes and faults.

`schism docs checkers/NAME` prints a checker's page. These pages are generated.

| checker | property |
|---|---|
";

const CONVENTIONS: &str = "\
## Terms

Besides the terms of the [glossary](glossary.md), these pages call an operation **acknowledged** if
its outcome is `ok`, and **indeterminate** or **unanswered** if it is `info`. Rules for **a run** do
not apply to [imported histories](histories.md). In a **host stall**, the test machine does not let
the nodes or the harness run.

## Sessions and written values

A **session** is one client's sequence of operations. `causal`, `sequential` and the session
guarantees identify a write by its value. Reading a value that nobody wrote is a violation. Reading
one that was written twice to a key makes the verdict `unknown`, unless there is another violation.

A **session guarantee** orders the writes of each key, and holds if that order has no cycle. If the
reads alone form a cycle, `monotonic-reads` is violated, and `monotonic-writes` and
`writes-follow-reads` are `unknown` for that key.

Sources: Terry et al., Session Guarantees for Weakly Consistent Replicated Data (1994); Viotti and
Vukolic, Consistency in Non-Transactional Distributed Storage Systems (2016).

## The deadline of a lease

For `lease-early` and `mutual-exclusion`, a lease lasts for its TTL minus `drift`. It counts from the
invocation of the last acknowledged `renew` or `acquire`, when the service may have started its
timer. If an `acquire` waited longer than TTL plus `drift`, its lease counts from the end of the
holds that certainly preceded it.

If drift, clock error and response times use up every TTL, the verdict is `unknown`. Lower `drift`,
or raise `ttl`.

## Reading the examples

An example history has one operation or event per line, such as `0-1 A write x 1 -> 1 @n1`:

| part | meaning |
|---|---|
| `0-1` | the times of the invocation and the completion, in milliseconds; an event has only one time |
| `A` | the process; `observer` and `nemesis` are parts of schism |
| `write` | the function |
| `x` | the key, or `-` for none |
| `1` | the argument |
| `-> 1` | the result, or `-> fail ERROR`, or `-> info ERROR` |
| `@n1` | the node, if any |

`param NAME VALUE` sets a parameter, and `nodes n1 n2` lists the servers.

## Setting parameters

Set a parameter in a suite with `checker-params = { availability-bound = \"6s\" }`, or for a stored
history with `schism check --param availability-bound=6s`.

History headers and stored results use underscores and milliseconds, as in
`availability_bound_ms = 6000`, which suites accept too. schism rejects a header key that looks like
a misspelled parameter.
";

/// A table of the reference pages, whose recurring rows stand once in the overview.
struct Table {
    title: &'static str,
    head: &'static str,
    /// The text above the shared rows in the overview.
    introduction: &'static str,
    /// The number of checkers that must have the same row for it to be shared.
    min_checkers: usize,
    rows: fn(&dyn Checker) -> Vec<Row>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    name: String,
    other_columns: String,
}

const TABLES: &[Table] = &[
    Table {
        title: "Parameters",
        head: "| parameter | type | default | meaning |\n|---|---|---|---|",
        introduction: "These definitions apply where a checker's page links here.",
        min_checkers: 2,
        rows: param_rows,
    },
    Table {
        title: "Counts",
        head: "| count | meaning |\n|---|---|",
        introduction: "Each page states the counts that a pass requires. A history with less could \
                       not have shown a violation,\nso its verdict is `unknown`. These definitions \
                       apply where a page links here.",
        // Smaller groups of checkers give one name, such as `reads`, different meanings.
        min_checkers: 4,
        rows: count_rows,
    },
];

impl Table {
    fn shared_rows(&self) -> Vec<Row> {
        let mut uses = BTreeMap::<Row, usize>::new();
        for row in CHECKERS.iter().flat_map(|checker| (self.rows)(*checker)) {
            *uses.entry(row).or_default() += 1;
        }
        uses.retain(|_, count| *count >= self.min_checkers);
        uses.into_keys().collect()
    }

    fn write_rows(&self, page: &mut String, rows: &[Row]) {
        if !rows.is_empty() {
            let _ = writeln!(page, "\n{}", self.head);
        }
        for row in rows {
            let _ = writeln!(page, "| {} | {} |", row.name, row.other_columns);
        }
    }

    fn write_shared(&self, page: &mut String) {
        let title = self.title.to_lowercase();
        let _ = writeln!(page, "\n## Shared {title}\n\n{}", self.introduction);
        self.write_rows(page, &self.shared_rows());
    }

    fn write_for_checker(&self, page: &mut String, checker: &dyn Checker, link_shared: bool) {
        let rows = (self.rows)(checker);
        if rows.is_empty() {
            return;
        }
        let shared = self.shared_rows();
        let (linked, own): (Vec<Row>, Vec<Row>) = rows
            .into_iter()
            .partition(|row| link_shared && shared.contains(row));
        let _ = writeln!(page, "\n### {}", self.title);
        self.write_rows(page, &own);
        if !linked.is_empty() {
            let title = self.title.to_lowercase();
            let names: Vec<String> = linked.into_iter().map(|row| row.name).collect();
            let _ = writeln!(
                page,
                "\n[Shared {title}](../checkers.md#shared-{title}): {}.",
                names.join(", ")
            );
        }
    }
}

/// The heading of the last part of a checker's `method`, which explains its example.
const EXAMPLE_HEADING: &str = "\n\n### Example\n\n";

fn render_overview(link: fn(&str) -> String) -> String {
    let mut page = String::from(INTRODUCTION);
    for checker in CHECKERS {
        let name = checker.name();
        let _ = writeln!(
            page,
            "| [`{name}`]({}) | {} |",
            link(name),
            escape_cell(checker.promise())
        );
    }
    let _ = write!(
        page,
        "\n`append` and `wr` check these [isolation levels]({}).\n\n{CONVENTIONS}",
        link(LEVELS)
    );
    for table in TABLES {
        table.write_shared(&mut page);
    }
    page
}

/// A promise as a paragraph, or as a list if it has many clauses.
fn render_promise(promise: &str) -> String {
    if promise.matches("; ").count() < 3 {
        return promise.to_owned();
    }
    format!("- {}", promise.replace("; ", ";\n- "))
}

/// Spells the checker's parameters in `text` as a suite does.
fn respell(checker: &dyn Checker, text: &str) -> String {
    checker
        .params()
        .iter()
        .fold(text.to_owned(), |text, param| {
            text.replace(
                &format!("`{}`", param.name),
                &format!("`{}`", setting_name(param)),
            )
        })
}

fn write_section(page: &mut String, checker: &dyn Checker, link_shared: bool) {
    let method = respell(checker, checker.method());
    let (method, why_broken) = method
        .split_once(EXAMPLE_HEADING)
        .unwrap_or((method.as_str(), ""));
    let promise = render_promise(&respell(checker, checker.promise()));
    let _ = writeln!(page, "\n## {}\n\n{promise}", checker.name());
    if !checker.aliases().is_empty() {
        let _ = writeln!(page, "\nAlias: `{}`.", checker.aliases().join("` or `"));
    }
    let _ = writeln!(page, "\n{method}");
    for table in TABLES {
        table.write_for_checker(page, checker, link_shared);
    }
    write_evidence(page, checker);
    write_example(page, &checker.example(), why_broken);
    if checker.name() == "linearizable" {
        write_models(page);
    }
}

fn write_models(page: &mut String) {
    page.push_str("\n### Models\n");
    for model in MODELS {
        let _ = writeln!(
            page,
            "\n#### {}\n\n{}\n\n{}",
            model.name, model.about, model.method
        );
    }
}

fn describe_type(param: &Param) -> String {
    match param.name {
        // The levels and the models are listed with their descriptions.
        "level" => "an isolation level".to_owned(),
        "model" => "a model below".to_owned(),
        _ if duration_stem(param).is_some() => "a duration".to_owned(),
        _ => escape_cell(&param.takes.describe()),
    }
}

fn param_rows(checker: &dyn Checker) -> Vec<Row> {
    let rows = checker.params().iter().map(|param| {
        let default = match duration_stem(param).and(param.default.parse::<u64>().ok()) {
            Some(ms) => params::exact_ns(ms * 1_000_000),
            None => escape_cell(&respell(checker, param.default)),
        };
        let about = escape_cell(&respell(checker, param.about));
        Row {
            name: format!("`{}`", setting_name(param)),
            other_columns: format!("{} | {default} | {about}", describe_type(param)),
        }
    });
    rows.collect()
}

fn count_rows(checker: &dyn Checker) -> Vec<Row> {
    let rows = checker.counts().iter().map(|metric| {
        let unit = match metric.unit {
            Unit::Number => "",
            Unit::Ms => " (ms)",
            Unit::Percent => " (%)",
        };
        let each = metric
            .each
            .map_or_else(String::new, |each| format!(" per {each}"));
        Row {
            name: format!("`{}`{each}{unit}", metric.name),
            other_columns: escape_cell(metric.about),
        }
    });
    rows.collect()
}

/// Appends the minimum counts that a pass requires.
fn write_evidence(page: &mut String, checker: &dyn Checker) {
    let required = checker
        .evidence()
        .iter()
        .map(|required| format!("`{}` ≥ {}", required.counts.join("` + `"), required.least));
    let _ = writeln!(
        page,
        "\nA pass requires {}.",
        Vec::from_iter(required).join(" and ")
    );
}

fn write_example(page: &mut String, example: &Example, why_broken: &str) {
    let (from, to) = example.change;
    let change = match to {
        "" => format!("`{from}` is removed"),
        _ => format!("`{from}` becomes `{to}`"),
    };
    let text = format!(
        "This [history](../checkers.md#reading-the-examples) passes, but not if {change}.\n\
         {why_broken}"
    );
    let _ = writeln!(page, "\n### Example\n\n{}\n\n```text", text.trim_end());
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
    fn a_shared_name_has_one_definition() {
        for table in TABLES {
            for pair in table.shared_rows().windows(2) {
                assert_ne!(pair[0].name, pair[1].name);
            }
        }
    }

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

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

const INTRODUCTION: &str = "\
# Checkers

Each checker tests a history for one property. Its verdict is `valid`, `invalid` with a
counterexample, or `unknown` with a reason. For example, the verdict is `unknown` if the checker
ran out of time or memory, or if the history never exercised the property.

Each checker has a reference page, which `schism docs checkers/NAME` also prints. These pages are
generated; do not edit them.

| checker | property |
|---|---|
";

const CONVENTIONS: &str = "\
## Setting parameters

Each checker's page lists its parameters. Set one in a suite with
`checker-params = { availability-bound = \"6s\" }`, or for a stored history with
`schism check --param availability-bound=6s`.

Histories and stored results spell the names of parameters with underscores, and give durations in
milliseconds, as in `availability_bound_ms = 6000`. Suites accept this spelling too.

The checkers read their parameters from the **header**, the first line of a history. Two of them
describe the clients: `threads` says which processes belong to the same client thread, and
`clients` says on which node each thread ran. schism rejects a header with a key that looks like a
misspelled parameter, so that a typo cannot silently leave a default in force.

## Terms

The reference pages use these terms, besides those of the [glossary](glossary.md):

| term | meaning |
|---|---|
| acknowledged | an operation whose outcome is `ok` |
| failed | an operation whose outcome is `fail`: it did not take effect |
| indeterminate, unanswered | an operation whose outcome is `info`: it is unknown whether it took effect |
| in a run | in a history that schism recorded itself, as opposed to one [imported from another tool](histories.md) |
| host stall | a period in which the test machine did not let the nodes or the harness run |
| n | the size of the history, in statements of cost such as O(n) |

## Sessions and written values

A **session** is the sequence of operations of one client, which `causal`, `sequential` and the
session guarantees such as `read-your-writes` require to take effect in a consistent order. By
default, each process of the history is one session. The parameter `sessions` can instead make
each client thread a session.

The checkers of sessions tell which write a read saw by the value that the read returned. If the
same value was written twice to a key, a read of that value could have seen either write. The
checkers skip such a read, and their verdict is then `unknown` unless they find a violation
elsewhere.

## Reading the examples

Each checker's page has a small history in a short notation, with one operation or event on each
line. For example, `0-1 A write x 1 -> 1 @n1` has these parts:

| part | meaning |
|---|---|
| `0-1` | the times of the invocation and the completion, in milliseconds; an event has only one time |
| `A` | the process; `observer` and `nemesis` are parts of schism |
| `write` | the function |
| `x` | the key, or `-` for none |
| `1` | the argument |
| `-> 1` | the result; or `-> fail ERROR` if the operation did not take effect, or `-> info ERROR` if its outcome is unknown |
| `@n1` | the node, if any |

In an example history, a line `param NAME VALUE` sets a parameter of the checker, and a line such
as `nodes n1 n2` lists the servers.
";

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
    page
}

/// A promise as the start of a paragraph, or as a list if it has many clauses.
fn render_promise(promise: &str) -> String {
    if promise.matches("; ").count() < 3 {
        return format!("{promise}\n");
    }
    format!("- {}\n\n", promise.replace("; ", ";\n- "))
}

fn write_section(page: &mut String, checker: &dyn Checker) {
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
    let method = respell(checker.method());
    let (method, why_broken) = method
        .split_once(EXAMPLE_HEADING)
        .unwrap_or((method.as_str(), ""));
    let (opening, details) = method.split_once("\n\n").unwrap_or((method, ""));
    let promise = render_promise(&respell(checker.promise()));
    let _ = writeln!(page, "\n## {}\n\n{promise}{opening}", checker.name());
    if !checker.aliases().is_empty() {
        let _ = writeln!(
            page,
            "\nThis checker is also known as `{}`.",
            checker.aliases().join("` or `")
        );
    }
    if !details.is_empty() {
        let _ = writeln!(page, "\n{details}");
    }
    let params = checker.params();
    if !params.is_empty() {
        let _ = writeln!(
            page,
            "\n### Parameters\n\n| parameter | type | default | meaning |\n|---|---|---|---|"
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
    write_example(page, &checker.example(), why_broken);
    if checker.name() == "linearizable" {
        write_models(page);
    }
}

fn write_models(page: &mut String) {
    page.push_str(
        "\n### Models\n\nA model says which functions an object has, and which results they may \
         return. Choose one with the parameter `model`.\nBy default, the checker uses the model \
         that is named like the workload, and otherwise `register`.\n",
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
    let _ = writeln!(page, "\n### Counts\n\n| count | meaning |\n|---|---|");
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
    let describe = |name: &&str| {
        let mut metrics = checker.counts().iter();
        let metric = metrics.find(|metric| metric.each.is_none() && metric.name == *name);
        format!("`{name}` ({})", metric.map_or("", |metric| metric.about))
    };
    let required = checker.evidence().iter().map(|required| {
        let counts = Vec::from_iter(required.counts.iter().map(describe));
        format!("{} is at least {}", counts.join(" plus "), required.least)
    });
    let _ = writeln!(
        page,
        "\nA history with too little activity could not have shown a violation, so its verdict is \
         `unknown`. A pass requires that\n{}.",
        Vec::from_iter(required).join(", and that\n")
    );
}

fn write_example(page: &mut String, example: &Example, why_broken: &str) {
    let (from, to) = example.change;
    let change = match to {
        "" => format!("`{from}` is removed"),
        _ => format!("`{from}` is replaced by `{to}`"),
    };
    let text = format!(
        "The history below, in [short notation](../checkers.md#reading-the-examples), passes.\n\
         It no longer passes if {change}.\n{why_broken}"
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

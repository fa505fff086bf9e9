//! Generates `docs/reference/histories.md` from the format registry.

use std::fmt::Write as _;

use crate::directory;
use crate::formats::formats;
use crate::mapping::{REWRITES, ROLES};

const INTRODUCTION: &str = "\
# Histories

<!-- Generated from `crates/base/history/formats.rs` by `schism docs --write docs`. -->

`schism check PATH` checks a history from schism or another tool, and detects its format unless you
pass `--format NAME`. Files may be compressed with gzip or zstd. A truncated or corrupt file never
passes.

| format | description |
|---|---|
";

const DIRECTORIES: &str = "
## Directories

Given a directory, or a Jepsen `results.edn` in it, schism tries these steps:

1. It reads the first of these files that exists: {files}.
2. Otherwise it reads all files `client-*/{operations}` as one etcd history.
3. Otherwise it checks every history in the subdirectories, and returns the most severe exit code.

## Missing information

Another tool's history names no guarantees, so schism selects checkers by its functions. Override
them with `--checker NAME`, `--model NAME`, `--level NAME` (isolation) and `--param NAME=VALUE`.

If the verdict depends on a missing fact, such as an initial value, a lock's name or a lease's
expiry, it is `unknown` and names the option to set, such as `--param initial=0`. A violation that
remains with the inferred initial state is shown as the counterexample.

Transactions without invocations, as in Elle's examples, have no real-time order.
";

/// The Markdown reference page for history formats.
pub fn markdown() -> String {
    let mut page = String::from(INTRODUCTION);
    for format in formats() {
        let _ = writeln!(page, "| `{}` | {} |", format.name(), format.about());
    }
    let files = directory::FILES.iter().map(|file| format!("`{file}`"));
    let files = files.collect::<Vec<String>>().join(", ");
    let directories = DIRECTORIES.replace("{files}", &files);
    page.push_str(&directories.replace("{operations}", directory::OPERATIONS));
    let table = |title: &str, rows: &[(&str, &str)]| {
        let mut table = format!("| {title} | meaning |\n|---|---|\n");
        for (name, about) in rows {
            let _ = writeln!(table, "| `{name}` | {about} |");
        }
        table
    };
    let tables = [
        table("special function", REWRITES),
        table("role of a field", ROLES),
    ];
    page + &include_str!("mapping/guide.md").replace("{tables}", &tables.join("\n"))
}

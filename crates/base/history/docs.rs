//! Generates `docs/reference/histories.md` from the format registry.

use std::fmt::Write as _;

use crate::directory;
use crate::formats::formats;
use crate::mapping::{REWRITES, ROLES};

const INTRODUCTION: &str = "\
# Histories

`schism check PATH` checks a recorded history, without a cluster. The history may come from schism, or from another tool such as Jepsen.
This page is generated from the registry in `crates/base/history/formats.rs` by `schism docs --write docs`.

schism detects the format of a file by itself; `--format NAME` overrides the detection. Files may be compressed with gzip or zstd.
A truncated or corrupt file never passes the check.

| format | description |
|---|---|
";

const DIRECTORIES: &str = "
## Directories

If you pass a directory to `schism check`, it looks for a history in this order:

1. It reads the first of these files that exists: {files}.
2. Otherwise it reads all files `client-*/{operations}` together as one history. etcd's robustness tests write such files.
3. Otherwise it searches the subdirectories, as in a Jepsen store or the results of a suite. It checks every history that it finds, and
   returns the most severe exit code.

If you pass the `results.edn` of a Jepsen test, schism checks the history in the same directory instead.

## Missing information

A history from another tool does not say which guarantees the system promises. schism therefore selects checkers from the functions that the
history calls: `acquire` and `release`, for example, are checked as a mutex. To override the selection, use `--checker NAME`, `--model NAME`,
`--level NAME` for an isolation level, and `--param NAME=VALUE`.

A verdict may depend on a fact that the history lacks, such as the initial value of a register or set. The verdict is then `unknown`, and it names
the parameter to set, as in `--param initial=0`. If a violation remains with the inferred initial state, the counterexample shows that violation.

Some histories of transactions, such as Elle's examples, record only completions and no invocations. They do not show when a transaction began,
so schism assumes no real-time order between their transactions.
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

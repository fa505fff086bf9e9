//! Generates `docs/reference/histories.md` from the format registry.

use std::fmt::Write as _;

use crate::directory;
use crate::formats::formats;
use crate::mapping::{REWRITES, ROLES};

/// The Markdown reference page for history formats.
pub fn markdown() -> String {
    let mut page = String::from(
        "# Histories\n\nWhat `schism check PATH` reads. Generated from the registry in \
         `crates/base/history/formats.rs` by `schism docs --write docs`.\n\nThe format is autodetected; \
         `--format NAME` overrides it. Files may be compressed with gzip or zstd. A truncated or \
         corrupt file never passes.\n\n| format | description |\n|---|---|\n",
    );
    for format in formats() {
        let _ = writeln!(page, "| `{}` | {} |", format.name(), format.about());
    }
    let files = directory::FILES.iter().map(|file| format!("`{file}`"));
    let files = files.collect::<Vec<String>>().join(", ");
    let _ = write!(
        page,
        "\n## Directories\n\nIn a directory, the first of these files is read: {files}; or all \
         `client-*/{}` together. A directory with none, such as a Jepsen store or a suite's \
         results, is searched recursively: each history is checked, and the most severe exit code \
         is returned.\n\nGiven another checker's `results.edn`, schism checks the history next to \
         it.\n\n## Missing information\n\nOther tools do not record the expected guarantees. \
         Checkers are selected from the functions called; `--checker NAME`, `--model NAME`, \
         `--level NAME` and `--param NAME=VALUE` override this. If a verdict depends on missing \
         information, such as the initial state of a register or set, it is `unknown` and names \
         the parameter to set. Transactions with only completions, as in Elle's examples, have no \
         real-time order.\n",
        directory::OPERATIONS
    );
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

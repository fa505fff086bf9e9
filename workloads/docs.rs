//! Generates `docs/reference/workloads.md` from the workload registry.

use std::fmt::Write as _;

use params::{Param, Params};

use crate::WORKLOADS;
use crate::workload::Workload;

const INTRODUCTION: &str = r#"<!-- Generated from the registry in `workloads/lib.rs` by `schism docs --write docs`. -->

# Workloads

A workload chooses the operations that clients send during a test. Select one with the suite key
`workload`, and set its parameters with `workload-params`.

Each section below names the [checkers](checkers.md) that judge its workload. In addition, every run
is checked for server crashes (`crash`) and for forbidden lines in the servers' logs
(`log-pattern`). Every workload that has clients is also checked for `availability`.

Operations are sent by client *threads*, each of which has one operation in progress at a time. The
number of threads is the parameter `clients` (client nodes) times `processes` (threads on each
node). The parameter `route` decides which server a thread talks to:

- With `route = "fixed"`, each thread always uses the same server: with n servers, thread i uses
  server i mod n. Both sides of a partition then get requests, and the availability of each server
  can be measured. A follower that does not forward requests to the leader rejects those of its
  threads.
- With `route = "any"`, the client program chooses the server, and may follow the leader. A lock
  holder can then keep renewing its lease when one server fails.
"#;

/// The list of workloads as a Markdown page.
pub fn markdown() -> String {
    let mut page = String::from(INTRODUCTION);
    for (index, workload) in WORKLOADS.iter().enumerate() {
        push_workload_section(&mut page, *workload, &WORKLOADS[..index]);
    }
    page
}

/// Appends a workload's section, which refers to an `earlier` one instead of repeating it.
fn push_workload_section(page: &mut String, workload: &dyn Workload, earlier: &[&dyn Workload]) {
    let params = Params::resolve(workload.params(), [])
        .unwrap_or_else(|error| panic!("{}: {error}", workload.name()));
    let code_list = |names: &[&str]| {
        let names: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
        names.join(", ")
    };
    let functions = workload.functions(&params);
    let functions: Vec<&str> = functions.iter().map(|(name, _)| *name).collect();
    let mut line = |text: String| {
        page.push_str(&text);
        page.push('\n');
    };
    line(format!(
        "\n## {}\n\n{}\n",
        workload.name(),
        workload.about()
    ));
    line(format!(
        "| with default parameters | |\n|---|---|\n\
         | [functions](client-protocol.md#functions) that it calls | {} |\n\
         | [checkers](checkers.md) | {} |\n",
        if functions.is_empty() {
            "none".to_owned()
        } else {
            code_list(&functions)
        },
        code_list(&workload.checkers(&params))
    ));
    let details = format_details_and_params(workload);
    match earlier
        .iter()
        .find(|other| format_details_and_params(**other) == details)
    {
        Some(other) => line(format!(
            "`{0}` has the same operations and parameters as [{1}](#{1}).",
            workload.name(),
            other.name()
        )),
        None => line(details),
    }
}

fn format_details_and_params(workload: &dyn Workload) -> String {
    if workload.params().is_empty() {
        return workload.details().trim_end().to_owned();
    }
    let mut text = format!(
        "{}\n| parameter | default | type | description |\n|---|---|---|---|",
        workload.details()
    );
    for param in workload.params() {
        let Param { name, about, .. } = param;
        let (default, kind) = (param.default(), param.expects());
        let _ = write!(text, "\n| `{name}` | `{default}` | {kind} | {about} |");
    }
    text
}

/// Compares a text with a committed file, or writes that file when `SCHISM_BLESS` is set.
#[cfg(test)]
pub(crate) fn assert_golden(path: &str, text: &str) {
    let full = std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .join(path);
    if std::env::var_os("SCHISM_BLESS").is_some() {
        std::fs::create_dir_all(full.parent().unwrap()).unwrap();
        std::fs::write(&full, text).unwrap();
    }
    let committed = std::fs::read_to_string(&full).unwrap_or_default();
    assert!(
        committed == text,
        "{path} is out of date; if the change is intended, run SCHISM_BLESS=1 cargo test -p workloads"
    );
}

//! Generates `docs/reference/workloads.md` from the workload registry.

use std::fmt::Write as _;

use params::{Param, ParamKind, Params};

use crate::WORKLOADS;
use crate::workload::Workload;

const INTRODUCTION: &str = r#"<!-- Generated from the registry in `workloads/lib.rs` by `schism docs --write docs`. -->

# Workloads

A workload chooses the operations that clients send. Select one with the suite key `workload`, and
set its parameters with `workload-params`.

Each section names the [functions](client-protocol.md#functions) and [checkers](checkers.md) that
its workload uses by default. Every run is also checked by `crash`, `log-pattern` and, if it has
clients, `availability`.

## Shared parameters

Each client *thread* has one operation in progress at a time. With `route = "fixed"` and n servers,
thread i uses server i mod n, so both sides of a partition get requests; a follower that does not
forward them rejects them. With `route = "any"`, the client may follow the leader, so a holder can
keep renewing when one server fails.
"#;

/// The parameters that the page describes once, by the workload whose declaration it shows.
const SHARED: &[(&str, &[&str])] = &[
    ("register", &["clients", "processes", "route", "rate"]),
    (
        "lock",
        &["ttl", "handovers", "backoff", "drift", "notice-bound"],
    ),
    ("append", &["isolation"]),
];

fn shared_params() -> Vec<Param> {
    let mut shared: Vec<Param> = Vec::new();
    for &(workload, names) in SHARED {
        let workload = crate::find(workload).expect("the workload is built in");
        let params = workload.params().iter();
        shared.extend(params.filter(|param| names.contains(&param.name)));
    }
    shared
}

/// Whether two parameters differ at most in their defaults.
fn is_same_param(a: &Param, b: &Param) -> bool {
    let same_values = match (a.kind, b.kind) {
        // The order of the choices only sets the default.
        (ParamKind::Choice(left), ParamKind::Choice(right)) => {
            left.len() == right.len() && left.iter().all(|word| right.contains(word))
        }
        _ => a.expects() == b.expects(),
    };
    a.name == b.name && a.about == b.about && same_values
}

/// The list of workloads as a Markdown page.
pub fn markdown() -> String {
    let mut page = String::from(INTRODUCTION);
    page.push_str("\n| parameter | type | description |\n|---|---|---|\n");
    for param in shared_params() {
        let Param { name, about, .. } = param;
        let _ = writeln!(page, "| `{name}` | {} | {about} |", param.expects());
    }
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
        "- Functions: {}\n- Checkers: {}\n",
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
    let all_shared = shared_params();
    let (shared, own): (Vec<Param>, Vec<Param>) = workload
        .params()
        .iter()
        .partition(|param| all_shared.iter().any(|other| is_same_param(param, other)));
    let mut text = workload.details().trim_end().to_owned();
    if !shared.is_empty() {
        let defaults: Vec<String> = shared
            .iter()
            .map(|param| format!("`{} = {}`", param.name, param.default()))
            .collect();
        // `schism list workloads NAME` also prints the section that this link names.
        let _ = write!(
            text,
            "\n\n[Shared parameters](#shared-parameters) default to {}.",
            defaults.join(", ")
        );
    }
    if !own.is_empty() {
        text.push_str("\n\n| parameter | default | type | description |\n|---|---|---|---|");
    }
    for param in &own {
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

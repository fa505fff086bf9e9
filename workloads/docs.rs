//! Generates `docs/reference/workloads.md` from the workload registry.

use std::fmt::Write as _;

use params::{Param, Params};

use crate::WORKLOADS;
use crate::workload::Workload;

/// The list of workloads as a Markdown page.
pub fn markdown() -> String {
    let mut page = String::from(
        "# Workloads\n\nClient operations. Generated from the registry in `workloads/lib.rs` \
         by `schism docs --write docs`.\n\nEvery run is also checked for `crash` and \
         `log-pattern`: processes are monitored and server logs scanned. Every workload with \
         clients is checked for `availability`.\n\n\
         With `route = \"fixed\"`, thread i uses only server i mod n. That exercises both sides of a \
         partition and measures each server's availability; followers that do not forward reject \
         requests. With `\"any\"`, the client chooses the server and may follow the leader, so a \
         lease survives the loss of one server.\n",
    );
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
        "Functions: {}. Checked for: {}.\n",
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
            "Its operations and parameters are those of [{0}](#{0}).",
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

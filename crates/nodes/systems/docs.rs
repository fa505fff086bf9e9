//! Generates `docs/reference/systems.md`: how to define a system, and the built-in systems.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::System;
use crate::etcd::ERRORS;
use crate::folder::DEFINITION_FILE;
use crate::software::VERSION;

/// The systems that have a parameter, by the parameter's name and description.
type ParamOwners = BTreeMap<(String, String), Vec<String>>;

/// Sentences that recur in the descriptions of systems. The page states each once.
const SHARED_NOTES: [&str; 5] = [
    "This client holds one lock at a time, so it cannot run the workload `tablets`, which needs many at once.",
    "The workload's `ttl` is rounded up to whole seconds.",
    "The workload's `ttl` becomes the session timeout, which this server limits to between 1 s and 60 s.",
    "By default schism tests Debian's package of the library; select a version to test a release from PyPI.",
    "schism runs the `postgres` on the PATH, or else the newest version that Debian's packages installed.",
];

const BUILT_IN_INTRODUCTION: &str = "
# The systems that come with schism

Each built-in system is a directory in `systems/` that you can copy. The lock libraries come last, from `client-go` on.
`schism list systems NAME` prints one entry in full. This page is written by `schism docs --write docs`.

- *Packages* are Debian's, for `apt install`. A system that *extends* another also needs its packages, and inherits its parameters.
- *Version* is the default of the parameter `version`; [`schism install NAME@VERSION`](install.md) must have fetched it. An empty value selects the host's programs.
- The parameter `patch` applies `all` or some of the listed [patches](install.md#patches), and none by default.

## Shared notes

| systems | note |
|---|---|
";

const SHARED_PARAMS_HEAD: &str = "
## Shared parameters

The section of each system has its default.

| parameter | systems | meaning |
|---|---|---|
";

/// The page as Markdown.
pub fn markdown() -> String {
    let systems: Vec<_> = crate::names().filter_map(crate::find).collect();
    let mut page = String::from(include_str!("guide.md"));
    page.push_str(BUILT_IN_INTRODUCTION);
    for note in SHARED_NOTES {
        let owners = systems.iter().filter(|it| it.about().contains(note));
        let owners: Vec<String> = owners.map(|it| format!("`{}`", it.name())).collect();
        let _ = writeln!(page, "| {} | {note} |", owners.join(", "));
    }
    page.push_str(SHARED_PARAMS_HEAD);
    let shared = shared_params();
    for ((name, about), owners) in &shared {
        let _ = writeln!(page, "| `{name}` | {} | {about} |", owners.join(", "));
    }
    let mut described_faults = BTreeMap::new();
    for system in &systems {
        write_system_section(&mut page, system, &shared);
        write_faults_and_notes(&mut page, system, &mut described_faults);
    }
    page
}

/// The entry of a built-in system as Markdown, including what the page states once for several.
pub fn entry(name: &str) -> Option<String> {
    let system = crate::find(name)?;
    let mut text = format!("{}\n", system.about());
    if !system.packages().is_empty() {
        let _ = writeln!(text, "\n    apt install {}", system.packages().join(" "));
    }
    if system.is_installable() {
        let _ = writeln!(
            text,
            "\n`schism install {name}@VERSION` installs a version."
        );
    }
    if let Some(base) = system.base() {
        let _ = writeln!(text, "\nIt extends `{base}`, and inherits its parameters.");
    } else if let port @ 1.. = system.port() {
        let _ = writeln!(text, "\nIts client port is {port}.");
    }
    write_params(&mut text, &own_params(&system));
    write_faults_and_notes(&mut text, &system, &mut BTreeMap::new());
    Some(text.trim_end().to_owned())
}

/// The name, default and description of each parameter that a system does not inherit unchanged.
fn own_params(system: &System) -> Vec<(String, String, String)> {
    let base = system.base().and_then(crate::find);
    let mut params = Vec::new();
    for (name, value) in system.defaults().iter() {
        let is_inherited = base
            .as_ref()
            .is_some_and(|base| base.defaults().iter().any(|other| other == (name, value)));
        if !is_inherited {
            let about = system.describe_param(name).unwrap_or_default();
            let about = about.replace('|', "\\|");
            params.push((name.to_owned(), value.to_string(), about));
        }
    }
    params
}

/// The parameters whose description would appear in the sections of several systems.
fn shared_params() -> ParamOwners {
    let mut all = ParamOwners::new();
    for system in crate::names().filter_map(crate::find) {
        for (name, _, about) in own_params(&system) {
            let owners = all.entry((name, about)).or_default();
            owners.push(format!("`{}`", system.name()));
        }
    }
    all.retain(|(name, _), owners| owners.len() > 1 && name != VERSION);
    all
}

fn write_etcd_notes(page: &mut String) {
    page.push_str(ETCD_NOTES);
    for class in ERRORS {
        let (message, code, why) = (class.message, class.code, class.why);
        let kind = if class.definite { "fail" } else { "info" };
        let _ = writeln!(page, "| `{message}` | `{kind}`, `{code}` | {why} |");
    }
}

const ETCD_NOTES: &str = "\n### Notes on etcd\n
The built-in client implements a lock as a key with a lease, and the key's creation revision is the fencing token. etcd rounds a TTL up to whole
seconds, and the client reports the granted TTL.

A member's status has the term of its last applied entry, which the client reports as `applied_term`. Two leaders with the same `applied_term` do
not prove a split brain, because their current terms, which their logs show, may differ.

The client classifies errors on a write as follows. Any other error or unreadable response is `info`. An error on a read is always `fail`.

| etcd error | client result | reason |
|---|---|---|
";

fn write_system_section(page: &mut String, system: &System, shared: &ParamOwners) {
    let mut description = system.about();
    for note in SHARED_NOTES {
        description = description.replace(&format!(" {note}"), "");
    }
    let _ = writeln!(page, "\n## {}\n\n{description}\n", system.name());
    write_requirements(page, system);
    let mut rows = Vec::new();
    let mut defaults = Vec::new();
    for (name, value, about) in own_params(system) {
        if system.describe_patch_param(&name).is_some() {
            // The description ends with the names of the patches.
            let patches = about.rsplit(' ').next().unwrap_or_default();
            let _ = writeln!(page, "Patches: {patches}.");
        } else if shared.contains_key(&(name.clone(), about.clone())) {
            defaults.push(format!("`{name} = {value}`"));
        } else if name != VERSION {
            rows.push((name, value, about));
        }
    }
    if !defaults.is_empty() {
        let list = defaults.join(", ");
        let _ = writeln!(page, "[Shared parameters](#shared-parameters): {list}.");
    }
    write_params(page, &rows);
}

/// Writes a system's base or port, the packages that its base lacks, and its default version.
fn write_requirements(page: &mut String, system: &System) {
    if let Some(base) = system.base() {
        let _ = writeln!(page, "Extends `{base}`.");
    } else if let port @ 1.. = system.port() {
        let _ = writeln!(page, "Client port: {port}.");
    }
    let mut packages = system.packages().to_vec();
    if let Some(base) = system.base().and_then(crate::find) {
        packages.retain(|package| !base.packages().contains(package));
    }
    if !packages.is_empty() {
        let _ = writeln!(page, "Packages: `{}`.", packages.join(" "));
    }
    for (name, value) in system.defaults().iter() {
        if name == VERSION {
            let _ = writeln!(page, "Version: `{value}`.");
        }
    }
}

fn write_params(page: &mut String, rows: &[(String, String, String)]) {
    if !rows.is_empty() {
        page.push_str("\n| parameter | default | meaning |\n|---|---|---|\n");
    }
    for (name, value, about) in rows {
        let _ = writeln!(page, "| `{name}` | `{value}` | {about} |");
    }
}

/// `described` maps each row that the page already has to the system in whose section it is.
fn write_faults_and_notes(
    page: &mut String,
    system: &System,
    described: &mut BTreeMap<String, String>,
) {
    if system.base().is_some() {
        return;
    }
    if system.faults().next().is_some() {
        page.push_str("\n| fault | what it does |\n|---|---|\n");
    }
    for (name, _) in system.faults() {
        let row = format!("| `{name}` | {} |\n", fault_doc_comment(system, name));
        if let Some(first) = described.get(&row) {
            let _ = writeln!(page, "| `{name}` | As in [`{first}`](#{first}). |");
        } else {
            page.push_str(&row);
            described.insert(row, system.name().to_owned());
        }
    }
    if system.membership().is_some() {
        page.push_str("\nThis system supports [membership changes](#membership).\n");
    }
    if system.name() == "etcd" {
        write_etcd_notes(page);
    }
}

/// The comment that follows the header of a fault's table.
fn fault_doc_comment(system: &System, fault: &str) -> String {
    let source = system.folder().text(DEFINITION_FILE).unwrap_or_default();
    let header = format!("[faults.{fault}]");
    let table = source.lines().skip_while(|line| *line != header).skip(1);
    let comment: Vec<&str> = table.map_while(|line| line.strip_prefix("# ")).collect();
    comment.join(" ")
}

impl System {
    /// The comment that follows a parameter's default in `system.toml`.
    pub fn describe_param(&self, name: &str) -> Option<String> {
        if let Some(about) = self.describe_patch_param(name) {
            return Some(about);
        }
        if name == VERSION && self.is_installable() {
            let about = "the version to test, which `schism install` must have fetched; empty for \
                         the programs that the host has";
            return Some(about.to_owned());
        }
        let definition: toml_edit::DocumentMut = self.definition_text().1.parse().ok()?;
        let default = definition.get("params")?.get(name)?.as_value()?;
        let (_, comment) = default.decor().suffix()?.as_str()?.split_once('#')?;
        Some(comment.trim().to_owned())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_shared_note_is_once_on_the_page_and_in_each_entry() {
        let page = super::markdown();
        let entries: String = crate::names().filter_map(super::entry).collect();
        for note in super::SHARED_NOTES {
            assert_eq!(page.matches(note).count(), 1, "{note}");
            assert!(entries.matches(note).count() > 1, "{note}");
        }
    }

    #[test]
    fn every_parameter_of_a_built_in_system_is_described() {
        for system in crate::names().filter_map(crate::find) {
            for (name, _) in system.defaults().iter() {
                assert!(
                    system.describe_param(name).is_some(),
                    "{}: {name}",
                    system.name()
                );
            }
        }
    }
}

//! Generates `docs/reference/systems.md`: how to define a system, and the built-in systems.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::System;
use crate::etcd::ERRORS;
use crate::folder::DEFINITION_FILE;

/// The systems that have a parameter, by the parameter's name and description.
type ParamOwners = BTreeMap<(String, String), Vec<String>>;

/// `schism list systems NAME` finds the section by the text of this link.
const SHARED_LINK: &str = "see [Shared parameters](#shared-parameters)";
/// How many of the systems that share a parameter are named.
const OWNERS_NAMED_MAX: usize = 7;

const BUILT_IN_INTRODUCTION: &str = "
# The systems that come with schism

Each built-in system is a directory in `systems/` that you can copy and adapt. The servers and applications come first, and the lock
libraries follow, from `client-go` on. This page is written by `schism docs --write docs`.

In a section below, `ttl` is the workload parameter that sets the length of a lease. The parameter `patch` selects
[patches](install.md#patches) of a library, with which you can show that a fix removes a finding.

## Shared parameters

These parameters mean the same in several systems. The section of each system has its default.

| parameter | systems | meaning |
|---|---|---|
";

/// The page as Markdown.
pub fn markdown() -> String {
    let mut page = String::from(include_str!("guide.md"));
    let shared = shared_params();
    page.push_str(BUILT_IN_INTRODUCTION);
    for ((name, about), owners) in &shared {
        let _ = writeln!(page, "| `{name}` | {} | {about} |", list_owners(owners));
    }
    for system in crate::names().filter_map(crate::find) {
        write_system_section(&mut page, &system, &shared);
        if system.name() == "etcd" {
            write_etcd_notes(&mut page);
        }
    }
    page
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
    all.retain(|_, owners| owners.len() > 1);
    all
}

fn list_owners(owners: &[String]) -> String {
    if owners.len() <= OWNERS_NAMED_MAX {
        return owners.join(", ");
    }
    format!("{} and {} more", owners[0], owners.len() - 1)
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
The built-in client implements a lock, or leadership, as a key with a lease. The client that created the key holds the lock, and the revision
at which it created the key is the fencing token. `renew` keeps the lease alive, and `release` revokes it.

etcd may grant a longer lease than the workload requested: it counts in whole seconds, so the TTL is rounded up, and it grants no less than
1.5 times `election-timeout`. `acquire` reports the granted TTL as `ttl_ms` if it differs from the request. `renew` always reports it.

An etcd member names its leader by member id, which the client translates into a node name. The client computes the id of an initial member
from its address, and reads the id of a member that was added later from the member list.

The term in an etcd member's status is the term of the last log entry that it applied, so it does not advance during an outage. The client
therefore reports it as `applied_term`, not as `term`. Two leaders with the same `applied_term` do not prove a split brain, because their
current terms may differ. The members' logs show the current terms.

The table shows how the client classifies etcd's errors on a write: `fail` means that the write did not take effect, and `info` that its outcome
is unknown. Any other error, and any response that cannot be parsed, is `info`. An error on a read is always `fail`, since reads have no effect.

| etcd error | client result | reason |
|---|---|---|
";

fn write_system_section(page: &mut String, system: &System, shared: &ParamOwners) {
    let _ = writeln!(page, "\n## {}\n\n{}\n", system.name(), system.about());
    if !system.packages().is_empty() {
        let _ = writeln!(page, "    apt install {}\n", system.packages().join(" "));
    }
    if system.is_installable() {
        let _ = writeln!(
            page,
            "`schism install {}@VERSION` [installs a version](install.md).\n",
            system.name()
        );
    }
    if let Some(base) = system.base() {
        let _ = writeln!(
            page,
            "`{}` extends the system `{base}`, and inherits its parameters.\n",
            system.name()
        );
    }
    for (index, (name, value, about)) in own_params(system).into_iter().enumerate() {
        if index == 0 {
            page.push_str("| parameter | default | meaning |\n|---|---|---|\n");
        }
        let is_shared = shared.contains_key(&(name.clone(), about.clone()));
        let about = if is_shared {
            SHARED_LINK
        } else {
            about.as_str()
        };
        let _ = writeln!(page, "| `{name}` | `{value}` | {about} |");
    }
    if system.base().is_some() {
        return;
    }
    if let port @ 1.. = system.port_of("n1") {
        let _ = writeln!(page, "\nIts client port is {port}.");
    }
    if system.faults().next().is_some() {
        page.push_str("\n| fault | what it does |\n|---|---|\n");
    }
    for (name, _) in system.faults() {
        let _ = writeln!(page, "| `{name}` | {} |", fault_doc_comment(system, name));
    }
    if system.membership().is_some() {
        page.push_str("\nThis system supports [membership changes](#membership).\n");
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
        if name == crate::software::VERSION && self.is_installable() {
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

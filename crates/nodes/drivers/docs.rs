//! Generates `docs/reference/systems.md`: how to define a system, and the built-in systems.

use std::fmt::Write as _;

use crate::System;
use crate::etcd::ERRORS;
use crate::folder::DEFINITION_FILE;

/// The page as Markdown.
pub fn markdown() -> String {
    let mut page = String::from(include_str!("guide.md"));
    page.push_str(
        "\n# The systems that come with schism\n\nEach is a directory in `systems/` that you can \
         copy and adapt. This page is written by `schism docs --write docs`.\n",
    );
    for system in crate::names().filter_map(crate::find) {
        write_system_section(&mut page, &system);
        if system.name() == "etcd" {
            write_etcd_notes(&mut page);
        }
    }
    page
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
A lock or leadership is a leased key, held by its creator; the fencing token is \
the revision at which it was created. `renew` keeps the lease alive, `release` revokes it. The TTL of a \
lease is in whole seconds, rounded up, and no shorter than one and a half election timeouts; if \
that differs from the request, `acquire` returns `ttl_ms`; `renew` always does.

A member's status names the leader by member id, derived from its address or, for a member that \
was added later, read from the member list. Its term is that of \
the last applied entry, so it does not advance during an outage. Observations \
therefore have no `term` but an `applied_term`; two leaders that show the same one prove nothing. Terms can be \
read from the members' logs.

The table classifies errors on writes. Any other error or unparsable response is `info`; an error \
on a read is `fail`, since reads have no effect.

| etcd error | client result | reason |
|---|---|---|
";

fn write_system_section(page: &mut String, system: &System) {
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
    let base = system.base().and_then(crate::find);
    if let Some(name) = system.base() {
        let _ = writeln!(page, "It extends `{name}`, and has its parameters too.\n");
    }
    let is_own = |param: &_| {
        base.as_ref()
            .is_none_or(|base| base.defaults().iter().all(|other| other != *param))
    };
    for (index, (name, value)) in system.defaults().iter().filter(is_own).enumerate() {
        if index == 0 {
            page.push_str("| parameter | default | meaning |\n|---|---|---|\n");
        }
        let about = system
            .describe_param(name)
            .unwrap_or_default()
            .replace('|', "\\|");
        let _ = writeln!(page, "| `{name}` | `{value}` | {about} |");
    }
    if base.is_some() {
        return;
    }
    if system.faults().next().is_some() {
        page.push_str("\n| fault | what it does |\n|---|---|\n");
    }
    for (name, _) in system.faults() {
        let _ = writeln!(page, "| `{name}` | {} |", fault_doc_comment(system, name));
    }
    if system.membership().is_some() {
        page.push_str("\nIt supports [membership changes](#membership).\n");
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
            return Some("the installed version to use; empty for the host's programs".to_owned());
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

//! Refuses the runs in which schism 0.6.0 or earlier stored text of the user's that is withheld today.
//!
//! They cannot be cleaned: their programs may have repeated that text anywhere, and their plans need it.

use std::path::Path;
use std::sync::LazyLock;

use anyhow::anyhow;
use records::result::RunResult;
use regex::Regex;
use systems::System;
use toml::{Table, Value};

use crate::definitions::suite::table_of_plan;
use privacy::arguments::{Arguments, is_harmless_parameter};
use privacy::vocabulary::Vocabulary;
use privacy::withheld::NOTICE;
use support::error::Failure;

const WRITE_AGAIN: &str =
    "If `schism init` wrote that system, write it again, or remove its secrets and its first line";

/// Refuses the run in `dir` if it may have such text.
pub(super) fn check_harmless(dir: &Path, run: &RunResult) -> Result<(), Failure> {
    let plan = table_of_plan(&run.plan).unwrap_or_default();
    let refuse = |what: String, advice: &str| {
        Err(Failure::usage(anyhow!(
            "an earlier release of schism stored {what} in the run {} of {}, and it may be a secret\nhint: {advice}run the test again, and publish the new results",
            run.id,
            run.cell
        )))
    };
    let is_current = run.withholds_values;
    for key in ["system", "resource"] {
        let Some(system) = plan
            .get(key)
            .and_then(|name| stored_system(dir, name.as_str()?))
        else {
            continue;
        };
        if let Some(what) = private_text_of_definition(&system) {
            return refuse(what, &format!("{WRITE_AGAIN}. Then "));
        }
        if !is_current && let Some(name) = private_parameter(&system, &plan, key) {
            return refuse(format!("the value of the parameter `{name}`"), "");
        }
    }
    match private_command(&plan).filter(|_| !is_current) {
        Some(what) => refuse(what, ""),
        None => Ok(()),
    }
}

/// In a published report, a system is two levels above its runs.
fn stored_system(run: &Path, name: &str) -> Option<std::sync::Arc<System>> {
    let places = [run.join(name), run.join("../..").join(name)];
    systems::find(name).or_else(|| places.iter().find_map(|dir| System::load(dir).ok()))
}

/// A generated definition is recognized by its first line.
fn private_text_of_definition(system: &System) -> Option<String> {
    let text = system.definition_text().1;
    let heading = text.lines().next().filter(|_| !text.contains(NOTICE))?;
    if heading == "# Converted from a Compose file." {
        return Some("the text of a Compose file".to_owned());
    }
    if heading.ends_with(": see `schism docs applications`.") {
        return Some("the command of --app".to_owned());
    }
    let product = heading.strip_prefix("# A copy of a deployment of ")?;
    let key = unknown_key_with_number(text, product.trim_end_matches('.'))?;
    Some(format!("the value of `{key}`"))
}

/// A key in the files and commands of a copy that its product does not define, and that has a long number.
fn unknown_key_with_number(definition: &str, product: &str) -> Option<String> {
    static SETTING: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?m)^[\s'"]*([A-Za-z-][\w.-]*)['"]?(?:=|: | )['"]*-?[0-9]{4,}"#)
            .expect("a valid pattern")
    });
    // Patroni's copy also has the settings of its store.
    let products: &[&str] = if product == "patroni" {
        &["patroni", "etcd", "zookeeper"]
    } else {
        &[product]
    };
    let vocabulary = Vocabulary::new(products, "");
    let mut pending = vec![Value::Table(definition.parse().ok()?)];
    while let Some(value) = pending.pop() {
        match value {
            Value::Table(table) => pending.extend(table.into_iter().map(|(_, value)| value)),
            Value::String(text) => {
                let mut keys = SETTING
                    .captures_iter(&text)
                    .map(|found| found.extract::<1>().1[0]);
                if let Some(key) = keys.find(|key| !vocabulary.defines(key)) {
                    return Some(key.to_owned());
                }
            }
            _ => {}
        }
    }
    None
}

/// The file that a value names was on the host of the run, and may not be on this one.
fn without_paths(text: &str) -> String {
    static PATH: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(^|[\s=])(~|\.*)/[\w./@+-]*").expect("a valid pattern"));
    PATH.replace_all(text, "$1").into_owned()
}

fn private_parameter(system: &System, plan: &Table, key: &str) -> Option<String> {
    let faults = plan
        .get("faults")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let name = format!("{key}-params");
    let tables = plan
        .get(&name)
        .into_iter()
        .chain(faults.filter_map(|fault| fault.get(&name)));
    let mut parameters = tables.filter_map(Value::as_table).flatten();
    let is_private = |name: &str, text: &str| {
        !is_harmless_parameter(system, name, text)
            && !is_harmless_parameter(system, name, &without_paths(text))
    };
    let found =
        parameters.find(|(name, value)| value.as_str().is_some_and(|text| is_private(name, text)));
    found.map(|(name, _)| name.clone())
}

fn private_command(plan: &Table) -> Option<String> {
    let text_of =
        |table: &Value, key: &str| table.get(key).and_then(Value::as_str).map(without_paths);
    if let Some(command) = plan.get("command") {
        let dir = command
            .get("dir")
            .and_then(Value::as_str)
            .unwrap_or_default();
        if !Arguments::in_dir(dir.as_ref()).is_harmless_command(&text_of(command, "run")?) {
            return Some("an argument of the cell's command".to_owned());
        }
    }
    for (name, checker) in plan.get("checkers")?.as_table()? {
        let sources = checker
            .get("sources")
            .map(Value::to_string)
            .unwrap_or_default();
        let arguments = Arguments::in_dir(Path::new(".")).with_public([sources.as_bytes()]);
        if !arguments.is_harmless_command(&text_of(checker, "command")?) {
            return Some(format!("an argument of the checker `{name}`"));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_counts_only_under_an_unknown_key() {
        let found = |line: &str| {
            let definition =
                format!("port = 2379\nstart = '''\nexec env \\\n    {line} \\\n    etcd'''");
            unknown_key_with_number(&definition, "etcd")
        };
        assert_eq!(found("'ETCD_HSM_PIN=48291738'").unwrap(), "ETCD_HSM_PIN");
        assert_eq!(found("'ETCD_ELECTION_TIMEOUT=5000'"), None);
    }

    #[test]
    fn a_stored_plan_may_have_paths_of_another_host_but_no_unknown_word() {
        let etcd = systems::find("etcd").unwrap();
        let plan = |text: &str| text.parse::<Table>().unwrap();
        let parameter = |value| {
            private_parameter(
                &etcd,
                &plan(&format!("system-params.bin = '{value}'")),
                "system",
            )
        };
        assert_eq!(parameter("/opt/elsewhere/etcd"), None);
        assert_eq!(parameter("s3cr3t").unwrap(), "bin");
        let command = |text| private_command(&plan(&format!("command.run = '{text}'")));
        assert_eq!(command("pytest ./elsewhere -q"), None);
        assert!(command("pytest --token s3cr3t").is_some());
    }
}

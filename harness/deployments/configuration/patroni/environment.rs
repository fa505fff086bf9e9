//! Reads the variables `PATRONI_*`, which override a member's file.

use super::super::{Setting, unknown};
use super::dcs;

const USERS: &[&str] = &["replication", "superuser", "rewind"];
const OF_POSTGRESQL: &[&str] = &[
    "listen",
    "connect_address",
    "proxy_address",
    "config_dir",
    "data_dir",
    "pgpass",
    "bin_dir",
];

/// The key that a variable sets, if Patroni knows it.
fn key_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix("PATRONI_")?.to_lowercase();
    if matches!(&*name, "name" | "namespace" | "scope") {
        return Some(name);
    }
    let (section, rest) = name.split_once('_')?;
    match section {
        _ if USERS.contains(&section) => {
            Some(format!("postgresql.authentication.{section}.{rest}"))
        }
        "restapi" | "ctl" if matches!(rest, "username" | "password") => {
            Some(format!("{section}.authentication.{rest}"))
        }
        "postgresql" => OF_POSTGRESQL
            .contains(&rest)
            .then(|| format!("{section}.{rest}")),
        _ if dcs::SECTIONS.contains(&section) || matches!(section, "restapi" | "ctl") => {
            Some(format!("{section}.{rest}"))
        }
        _ => None,
    }
}

/// The settings of these variables. One that only the host knows is a name or an address, which the copy has its own of.
pub fn settings(variables: &[Setting]) -> Vec<Setting> {
    let mut settings = Vec::new();
    for variable in variables {
        let value = variable.value.expose();
        let Some(key) =
            key_of(&variable.key).filter(|_| !value.is_empty() && !unknown::is_in(value))
        else {
            continue;
        };
        let new = |key: String, value: &str| Setting {
            key,
            place: variable.place.clone().map(|place| place.derived()),
            ..variable.with_value(value)
        };
        if [".hosts", ".allowlist", ".partner_addrs"]
            .iter()
            .any(|end| key.ends_with(end))
        {
            let items = value
                .split(',')
                .map(|item| item.trim_matches([' ', '\'', '"', '[', ']', '\n']));
            settings.extend(
                items
                    .enumerate()
                    .map(|(index, item)| new(format!("{key}[{index}]"), item)),
            );
        } else {
            settings.push(new(key, value));
        }
    }
    settings
}

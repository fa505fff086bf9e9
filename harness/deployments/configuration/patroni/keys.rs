//! The prefixes of Patroni's settings, and functions that read and build nested keys.

use super::super::nested::{self, Step};
use super::super::{Private, Setting, setting};

/// The dynamic configuration as the DCS has it. It takes the place of [`INITIAL`].
pub const STORED: &str = "dcs";
pub const INITIAL: &str = "bootstrap.dcs";
/// The lines of `pg_hba.conf`.
pub const HBA_FILE: &str = "pg_hba";
/// PostgreSQL's own parameters, which Patroni's override.
pub const BASE_FILE: &str = "base_conf";
/// The parameters of `ALTER SYSTEM`, which override Patroni's.
pub const AUTO_FILE: &str = "auto_conf";
pub const PARAMETERS: &str = "postgresql.parameters";

/// The names in a key, in lower case and without its indexes.
pub fn names(key: &str) -> Vec<String> {
    let name = |step| match step {
        Step::Name(name) => Some(name.to_lowercase()),
        Step::Index(_) => None,
    };
    nested::steps(key).into_iter().filter_map(name).collect()
}

/// The entries of a mapping, with keys that are relative to it.
pub fn section(settings: &[Setting], parent: &str) -> Vec<Setting> {
    let prefix = format!("{parent}.");
    let relative = |it: &Setting| {
        Some(Setting {
            key: it.key.strip_prefix(&prefix)?.to_owned(),
            ..it.clone()
        })
    };
    settings.iter().filter_map(relative).collect()
}

/// The reverse of [`section`].
pub fn nest(settings: Vec<Setting>, parent: &str) -> impl Iterator<Item = Setting> {
    settings.into_iter().map(move |it| Setting {
        key: format!("{parent}.{}", it.key),
        ..it
    })
}

/// The items of a list, or the one value that stands in its place.
pub fn items(settings: &[Setting], key: &str) -> Vec<Setting> {
    let is_item =
        |it: &&Setting| it.is_under(key) && !matches!(it.value.expose(), "" | "[]" | "{}");
    settings.iter().filter(is_item).cloned().collect()
}

/// A setting that stays a string, even if it looks like a number.
pub fn string(key: impl Into<String>, value: impl Into<Private>) -> Setting {
    Setting {
        quoted: true,
        ..Setting::new(key, value)
    }
}

pub fn boolean(value: &str) -> Option<bool> {
    match &*value.to_lowercase() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

pub fn is_on(settings: &[Setting], key: &str) -> bool {
    setting::value(settings, key).and_then(boolean) == Some(true)
}

//! Patroni: the files of one member or of all, and the dynamic configuration in the DCS.
//!
//! A member's settings keep their keys, and their place tells whose they are, so a change applies to
//! all members. The settings of other files have one of the prefixes below.

mod access;
mod copy;
mod dcs;
mod files;
mod member_file;
mod members;
mod remedies;
#[cfg(test)]
mod tests;

use params::SpecError;

use super::nested::{self, Step};
use super::product::{Parsed, Product};
use super::{Change, Layout, Remedy, Setting, Source, Sources, SystemCopy, setting};

/// The dynamic configuration as the DCS has it. It takes the place of [`INITIAL`].
const STORED: &str = "dcs";
const INITIAL: &str = "bootstrap.dcs";
/// The lines of `pg_hba.conf`.
const HBA_FILE: &str = "pg_hba";
/// PostgreSQL's own parameters, which Patroni's override.
const BASE_FILE: &str = "base_conf";
/// The parameters of `ALTER SYSTEM`, which override Patroni's.
const AUTO_FILE: &str = "auto_conf";
const PARAMETERS: &str = "postgresql.parameters";

pub struct Patroni;

impl Product for Patroni {
    fn name(&self) -> &'static str {
        "patroni"
    }

    fn recognizes(&self, source: &Source) -> bool {
        files::is_local(source) || files::is_dynamic(source)
    }

    fn parse(&self, sources: &mut Sources) -> Result<Parsed, SpecError> {
        files::parse(sources)
    }

    fn copy(&self, settings: &[Setting], layout: &Layout) -> Result<SystemCopy, SpecError> {
        copy::build(settings, layout)
    }

    fn remedies(&self, settings: &[Setting], layout: &Layout) -> Vec<Remedy> {
        remedies::all(settings, layout)
    }

    fn is_resettable(&self, setting: &Setting) -> bool {
        let within = |parent| setting.key.strip_prefix(&format!("{parent}."));
        let key = match (
            within(STORED).or(within(INITIAL)),
            within(BASE_FILE).or(within(AUTO_FILE)),
        ) {
            (Some(key), _) => key.to_owned(),
            (_, Some(name)) => format!("{PARAMETERS}.{name}"),
            _ if setting.is_under("tags") || setting.is_under("postgresql") => setting.key.clone(),
            _ => return false,
        };
        member_file::is_tunable(&Setting::new(key, &setting.value))
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        match &names(&setting.key)[..] {
            [_, name] => format!("{name} = '{}'", setting.value.replace('\'', "''")),
            _ => setting.value.clone(),
        }
    }

    fn nested_key(&self, setting: &Setting, _: &Source) -> Option<String> {
        let is_flat = [HBA_FILE, BASE_FILE, AUTO_FILE]
            .iter()
            .any(|file| setting.is_under(file));
        let stored = setting.key.strip_prefix(&format!("{STORED}."));
        (!is_flat).then(|| stored.unwrap_or(&setting.key).to_owned())
    }

    fn secrets(&self, settings: &[Setting]) -> Vec<String> {
        let secrets = settings.iter().filter(|it| {
            it.key.ends_with(".auth")
                || it.key.contains("_extra_headers.")
                || it.key.contains(".auth_data.")
        });
        secrets.map(|it| it.value.clone()).collect()
    }

    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        change.apply(settings);
        for setting in settings.iter_mut().filter(|it| it.key == change.key) {
            setting.value = change.value.clone().unwrap_or_default();
        }
    }
}

/// The names in a key, in lower case and without its indexes.
fn names(key: &str) -> Vec<String> {
    let name = |step| match step {
        Step::Name(name) => Some(name.to_lowercase()),
        Step::Index(_) => None,
    };
    nested::steps(key).into_iter().filter_map(name).collect()
}

/// The entries of a mapping, with keys that are relative to it.
fn section(settings: &[Setting], parent: &str) -> Vec<Setting> {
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
fn nest(settings: Vec<Setting>, parent: &str) -> impl Iterator<Item = Setting> {
    settings.into_iter().map(move |it| Setting {
        key: format!("{parent}.{}", it.key),
        ..it
    })
}

/// The items of a list, or the one value that stands in its place.
fn items(settings: &[Setting], key: &str) -> Vec<Setting> {
    let is_item = |it: &&Setting| it.is_under(key) && !matches!(&*it.value, "" | "[]" | "{}");
    settings.iter().filter(is_item).cloned().collect()
}

/// A setting that stays a string, even if it looks like a number.
fn string(key: impl Into<String>, value: impl Into<String>) -> Setting {
    Setting {
        quoted: true,
        ..Setting::new(key, value)
    }
}

fn boolean(value: &str) -> Option<bool> {
    match &*value.to_lowercase() {
        "on" | "true" | "yes" | "1" => Some(true),
        "off" | "false" | "no" | "0" => Some(false),
        _ => None,
    }
}

fn is_on(settings: &[Setting], key: &str) -> bool {
    setting::value(settings, key).and_then(boolean) == Some(true)
}

/// The dynamic configuration that is in effect.
struct Dynamic {
    /// [`STORED`] or [`INITIAL`]. The keys of `settings` are relative to it.
    parent: &'static str,
    settings: Vec<Setting>,
    ttl_s: u64,
    loop_wait_s: u64,
    retry_timeout_s: u64,
}

impl Dynamic {
    fn of(all: &[Setting]) -> Result<Dynamic, SpecError> {
        let parent = if setting::last(all, STORED).is_some() {
            STORED
        } else {
            INITIAL
        };
        let settings = files::of_first(section(all, parent));
        let seconds = |key: &str, default| {
            let Some(it) = setting::last(&settings, key) else {
                return Ok(default);
            };
            let seconds = it
                .value
                .parse::<f64>()
                .ok()
                .filter(|seconds| (1.0..=3600.0).contains(seconds));
            seconds.map(|seconds| seconds as u64).ok_or_else(|| {
                it.error(format!(
                    "`{key}` must be a number of seconds from 1 to 3600"
                ))
                .help(format!("write it without a unit, as in `{key}: {default}`"))
            })
        };
        Ok(Dynamic {
            parent,
            ttl_s: seconds("ttl", 30)?,
            loop_wait_s: seconds("loop_wait", 10)?,
            retry_timeout_s: seconds("retry_timeout", 10)?,
            settings,
        })
    }

    /// The shortest `ttl` within which a primary that has lost the DCS steps down.
    fn safe_ttl_s(&self) -> u64 {
        self.loop_wait_s + 2 * self.retry_timeout_s
    }

    fn is_synchronous(&self) -> bool {
        is_on(&self.settings, "synchronous_mode")
            || setting::value(&self.settings, "synchronous_mode") == Some("quorum")
    }
}

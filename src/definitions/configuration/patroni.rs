//! Patroni: the files of one member or of all, and the dynamic configuration in the DCS.
//!
//! A member's settings keep their keys, and their place tells whose they are, so a change applies to
//! all members. The settings of other files have one of the prefixes in [`keys`].

mod access;
mod copy;
mod dcs;
mod dynamic;
mod files;
mod keys;
mod member_file;
mod members;
mod remedies;
#[cfg(test)]
mod tests;

use params::SpecError;

use super::product::{Parsed, Product};
use super::{Change, Layout, Remedy, Setting, Source, Sources, SystemCopy};
use dynamic::Dynamic;
use keys::{
    AUTO_FILE, BASE_FILE, HBA_FILE, INITIAL, PARAMETERS, STORED, boolean, is_on, items, names,
    nest, section, string,
};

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

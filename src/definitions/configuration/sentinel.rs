//! Redis with Sentinel: one or several `redis.conf` and `sentinel.conf`, with their includes.

mod copy;
mod directive;
mod parse;
mod remedies;
mod render;
#[cfg(test)]
mod tests;
mod topology;
mod words;

use params::SpecError;

use super::{Change, Layout, Parsed, Product, Remedy, Setting, Source, Sources, SystemCopy};
use directive::{Directive, File, Key};
use topology::Topology;

pub struct Sentinel;

impl Product for Sentinel {
    fn name(&self) -> &'static str {
        "redis-sentinel"
    }

    fn recognizes(&self, source: &Source) -> bool {
        parse::recognizes(source)
    }

    fn parse(&self, sources: &mut Sources) -> Result<Parsed, SpecError> {
        Ok(Parsed {
            settings: parse::settings(sources)?,
            notes: Vec::new(),
        })
    }

    fn copy(&self, settings: &[Setting], layout: &Layout) -> Result<SystemCopy, SpecError> {
        let files = File::all(settings);
        Ok(copy::build(&Topology::new(&files, layout)?, layout))
    }

    fn remedies(&self, settings: &[Setting], layout: &Layout) -> Vec<Remedy> {
        let files = File::all(settings);
        Topology::new(&files, layout)
            .map(|topology| remedies::all(&topology, layout))
            .unwrap_or_default()
    }

    fn is_resettable(&self, setting: &Setting) -> bool {
        render::is_tunable(&Directive::new(setting))
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        format!("{} {}", Key::parse(&setting.key).words, setting.value)
    }

    /// A new line follows the related ones of its server. Otherwise it comes last, where no include
    /// overrides it.
    fn neighbour<'a>(&self, settings: &'a [Setting], new: &Setting) -> Option<&'a Setting> {
        if settings.iter().any(|old| old.key == new.key) {
            // The line is in a shared include, which is edited for the first server.
            return None;
        }
        let key = Key::parse(&new.key);
        let new = Directive::new(new);
        let is_candidate = |old: &&Setting| {
            let old_key = Key::parse(&old.key);
            old.place.is_some()
                && !old_key.in_acl_file
                && (old_key.program, old_key.file) == (key.program, key.file)
        };
        settings.iter().filter(is_candidate).max_by_key(|old| {
            let old = Directive::new(old);
            (
                old.group() == new.group(),
                old.name.get(..6) == new.name.get(..6),
            )
        })
    }

    fn secrets(&self, settings: &[Setting]) -> Vec<String> {
        settings
            .iter()
            .flat_map(|setting| Directive::new(setting).secrets())
            .collect()
    }

    /// A removal, or a key without the number of a file, changes all files of its program.
    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        let key = Key::parse(&change.key);
        let is_for_all = key.file.is_none() || change.value.is_none();
        for file in File::all(settings) {
            if file.program == key.program && (is_for_all || key.file == file.number) {
                let key = Key {
                    file: file.number,
                    ..key
                }
                .to_string();
                Change {
                    key,
                    value: change.value.clone(),
                }
                .apply(settings);
            }
        }
    }
}

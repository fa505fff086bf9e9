//! Redis with Sentinel: one or several `redis.conf` and `sentinel.conf`, with their includes.

mod connection;
mod copy;
mod directive;
mod listed;
mod parse;
mod procedures;
mod remedies;
mod render;
mod running;
#[cfg(test)]
mod tests;
mod topology;
mod users;
mod warnings;
mod words;

use std::sync::LazyLock;

use params::SpecError;

use super::key_table::KeyTable;
use super::member::{Configured, Member};
use super::product::{Collected, Product};
use super::program::Program;
use super::reader::Reader;
use super::{Change, Layout, Private, Remedy, Setting, Source, SystemCopy};
use directive::{Directive, File, Key};
use privacy::vocabulary::Vocabulary;
use topology::Topology;

pub struct Sentinel;

impl Product for Sentinel {
    fn name(&self) -> &'static str {
        "redis-sentinel"
    }

    fn recognizes(&self, source: &Source) -> bool {
        parse::recognizes(source)
    }

    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
        parse::members(collected)
    }

    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        match &reader.member.running {
            Some(server) => running::settings(&**server, reader),
            None => parse::settings(reader),
        }
    }

    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        let files = File::all(members);
        Ok(copy::build(
            &Topology::new(&files, layout)?,
            members.iter().find_map(|member| member.fork),
            layout,
            vocabulary,
        ))
    }

    fn known_words(&self) -> &'static str {
        include_str!("sentinel/words.txt")
    }

    /// A monitored group and the id of a sentinel count as names too.
    fn names(&self, member: &Configured) -> Vec<String> {
        let mut names = Vec::new();
        for file in File::all(std::slice::from_ref(member)) {
            names.extend(file.own_hosts());
            for directive in &file.directives {
                // The file may have the older name of the key.
                names.push(directive.name.replace("replica", "slave"));
                names.extend(directive.address().map(|(host, _)| host));
                names.extend(directive.sentinel_id().map(str::to_owned));
                if directive.name == "sentinel monitor" {
                    names.push(directive.arg(0).to_owned());
                }
            }
        }
        names
    }

    fn shown_key(&self, key: &str) -> String {
        let directive = Directive::new(&Setting::new(key, ""));
        match &*directive.name {
            "client-output-buffer-limit" | "rename-command" => Key::parse(key).words.to_owned(),
            _ => directive.name,
        }
    }

    fn data_dir(&self, member: &Configured) -> Option<Private> {
        let file = File::all(std::slice::from_ref(member)).pop()?;
        (member.program == Program::Redis).then(|| file.value("dir").into())
    }

    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy> {
        let files = File::all(members);
        Topology::new(&files, layout)
            .map(|topology| remedies::all(&topology, layout))
            .unwrap_or_default()
    }

    fn keys(&self) -> &'static KeyTable {
        static KEYS: LazyLock<KeyTable> =
            LazyLock::new(|| KeyTable::parse(include_str!("sentinel/keys.toml")));
        &KEYS
    }

    fn name_in_table(&self, key: &str) -> String {
        Directive::new(&Setting::new(key, "")).name
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        format!(
            "{} {}",
            Key::parse(&setting.key).words,
            setting.value.expose()
        )
    }

    /// A new line follows the related ones of its server. Otherwise it comes last, where no include
    /// overrides it.
    fn neighbour<'a>(&self, settings: &'a [Setting], new: &Setting) -> Option<&'a Setting> {
        let new = Directive::new(new);
        let is_candidate =
            |old: &&Setting| old.place.is_some() && !Key::parse(&old.key).in_acl_file;
        settings.iter().filter(is_candidate).max_by_key(|old| {
            let old = Directive::new(old);
            (
                old.group() == new.group(),
                old.name.get(..6) == new.name.get(..6),
            )
        })
    }

    fn has_password(&self, setting: &Setting) -> bool {
        let directive = Directive::new(setting);
        (0..directive.args.len()).any(|index| directive.is_secret(index))
    }

    /// Only a directive that begins with `sentinel` is set in a sentinel's file.
    fn concerns(&self, change: &Change, member: &Configured, _: &[Configured]) -> bool {
        change.value.is_none()
            || change.key.starts_with("sentinel ") == (member.program == Program::Sentinel)
    }
}

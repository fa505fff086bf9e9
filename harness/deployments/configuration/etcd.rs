//! Copies a deployment of etcd.
//!
//! A key keeps the spelling of its file, and the copy passes it on in the same way, because etcd treats the three
//! ways differently: it refuses an unknown flag, but ignores an unknown variable or YAML key.

mod collected;
mod copy;
mod member;
mod membership;
mod read;
mod remedies;
mod running;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use params::SpecError;

use super::hosts::Address;
use super::key_table::KeyTable;
use super::member::{self as given, Configured, Membership};
use super::product::{Collected, Product};
use super::reader::Reader;
use super::store::{self, Store};
use super::{Change, Layout, Private, Remedy, Setting, Source, SystemCopy, unknown};
use member::{Member, Syntax, flag_name};
use privacy::vocabulary::Vocabulary;

pub struct Etcd;

/// The tuning is in variables, because etcd ignores those that only another version knows.
pub fn as_store(members: &[Configured]) -> Result<Store, SpecError> {
    let members = Member::all(members);
    let mut tuning = Vec::new();
    for setting in members[0]
        .settings
        .iter()
        .filter(|it| Etcd.is_resettable(it))
    {
        let name = flag_name(&setting.key);
        let is_in_effect = members[0].get(&name) == Some(setting);
        if is_in_effect
            && store::is_tuning(&name)
            && !name.starts_with("GO")
            && !setting.key.contains('[')
        {
            unknown::refuse(setting)?;
            tuning.push(Setting {
                key: format!("ETCD_{}", name.to_uppercase().replace('-', "_")),
                ..setting.clone()
            });
        }
    }
    Ok(Store {
        hosts: membership::hosts_of(&members)?,
        tuning,
    })
}

impl Product for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn recognizes(&self, source: &Source) -> bool {
        collected::kind_of(source).is_some()
    }

    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<given::Member>, SpecError> {
        collected::members(collected)
    }

    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        read::settings(reader)
    }

    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        copy::build(&Member::all(members), layout, vocabulary)
    }

    fn membership(&self, configured: &Configured) -> Membership {
        let (member, mut membership) = (Member::of(configured), Membership::default());
        let peers = member
            .value("initial-cluster")
            .unwrap_or_default()
            .split(',');
        for (name, url) in peers.filter_map(|peer| peer.split_once('=')) {
            if let Some(Address {
                host,
                port: Some(port),
                ..
            }) = Address::parse(url.trim())
            {
                membership.tie_to_address(&configured.host, &host, port);
                membership.labels.insert(name.trim().to_owned());
            }
        }
        for (name, usual_port) in [("listen-client-urls", 2379), ("listen-peer-urls", 2380)] {
            let url = member.urls(name).unwrap_or_default().pop();
            let port = url.and_then(|url| url.port).unwrap_or(usual_port);
            membership.labels.insert(port.to_string());
        }
        membership
    }

    fn known_words(&self) -> &'static str {
        include_str!("etcd/words.txt")
    }

    fn names(&self, member: &Configured) -> Vec<String> {
        membership::names_in(&Member::of(member))
    }

    fn data_dir(&self, member: &Configured) -> Option<Private> {
        let member = Member::of(member);
        let default = format!("{}.etcd", member.value("name").unwrap_or("default"));
        Some(member.value("data-dir").unwrap_or(&default).into())
    }

    fn log_dir(&self, member: &Configured) -> Option<Private> {
        Member::of(member).value("wal-dir").map(Private::from)
    }

    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy> {
        remedies::list(&Member::all(members), layout)
    }

    fn keys(&self) -> &'static KeyTable {
        static KEYS: LazyLock<KeyTable> =
            LazyLock::new(|| KeyTable::parse(include_str!("etcd/keys.toml")));
        &KEYS
    }

    fn name_in_table(&self, key: &str) -> String {
        flag_name(key)
    }

    fn line(&self, setting: &Setting, source: &Source) -> String {
        let pair = format!(
            "{}={}",
            setting.key,
            params::shell::quote(setting.value.expose())
        );
        let exports = source
            .lines()
            .any(|(_, line)| line.starts_with("export ETCD_"));
        match (Syntax::of(&setting.key), collected::kind_of(source)) {
            (Syntax::Flag, _) => pair,
            (_, Some(collected::Kind::Unit)) => format!("Environment={pair}"),
            _ if exports => format!("export {pair}"),
            _ => pair,
        }
    }

    fn nested_key(&self, setting: &Setting) -> Option<String> {
        (Syntax::of(&setting.key) == Syntax::Yaml).then(|| setting.key.clone())
    }

    fn neighbour<'a>(&self, settings: &'a [Setting], new: &Setting) -> Option<&'a Setting> {
        settings
            .iter()
            .rfind(|old| Syntax::of(&old.key) == Syntax::of(&new.key))
    }

    /// A flag's bare name stands for all its spellings.
    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        let Some(value) = &change.value else {
            return settings
                .retain(|old| old.key != change.key && flag_name(&old.key) != change.key);
        };
        let mut member = Member {
            settings: std::mem::take(settings),
            ..Member::default()
        };
        member.set(&flag_name(&change.key), value.expose());
        *settings = member.settings;
    }
}

//! Copies a ZooKeeper ensemble.
//!
//! | source | keys of its settings |
//! |---|---|
//! | `zoo.cfg`, its dynamic file and `myid` | as written, and `myid` |
//! | the options of the JVM | `-Djute.maxbuffer`, `-Xmx1g` |
//! | the JAAS file | `JAAS Server` for a login module, `JAAS Server user_a` for its option |

mod copy;
mod ensemble;
mod files;
mod jaas;
mod jvm;
mod properties;
mod remedies;
mod running;
mod server;
#[cfg(test)]
mod tests;
mod warnings;

use std::sync::LazyLock;

use params::SpecError;

use super::key_table::KeyTable;
use super::member::{Configured, Member, Membership};
use super::product::{Collected, Product};
use super::reader::Reader;
use super::store::{self, Store};
use super::{Layout, Private, Remedy, Setting, Source, SystemCopy, setting, unknown};
use privacy::vocabulary::Vocabulary;

pub struct ZooKeeper;

pub fn as_store(members: &[Configured]) -> Result<Store, SpecError> {
    let ensemble = ensemble::Ensemble::new(members)?;
    let mut tuning = Vec::new();
    for setting in &ensemble.views[0].settings {
        let key = setting.key.as_str();
        let has_effect =
            ZooKeeper.is_resettable(setting) || ["initLimit", "syncLimit"].contains(&key);
        if has_effect && !jvm::is_option(key) && store::is_tuning(key) {
            unknown::refuse(setting)?;
            tuning.push(setting.clone());
        }
    }
    let hosts = ensemble
        .members
        .iter()
        .map(|member| member.host().to_owned());
    Ok(Store {
        hosts: hosts.collect(),
        tuning,
    })
}

impl Product for ZooKeeper {
    fn name(&self) -> &'static str {
        "zookeeper"
    }

    fn recognizes(&self, source: &Source) -> bool {
        files::is_main(source) || files::lists_servers(source)
    }

    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
        files::members(collected)
    }

    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        files::read(reader)
    }

    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        copy::build(members, layout, vocabulary)
    }

    fn membership(&self, member: &Configured) -> Membership {
        let mut membership = Membership::default();
        for setting in member
            .settings
            .iter()
            .filter(|it| it.key.starts_with("server."))
        {
            let mut parts = setting.value.expose().split([':', ';', '|']);
            if let Some((host, Ok(port))) = parts.next().zip(parts.next().map(str::parse)) {
                // A server may write its own address as a wildcard.
                if super::hosts::is_wildcard(host) {
                    membership.listen_on(&member.host, port);
                } else {
                    membership.tie_to_address(&member.host, host, port);
                }
            }
        }
        let client_port = super::setting::value(&member.settings, "clientPort");
        membership.labels.extend(client_port.map(str::to_owned));
        membership
    }

    fn known_words(&self) -> &'static str {
        include_str!("zookeeper/words.txt")
    }

    fn names(&self, member: &Configured) -> Vec<String> {
        let settings = &member.settings;
        let mut names = Vec::new();
        for server in files::effective(settings)
            .iter()
            .filter_map(server::Server::parse)
            .flatten()
        {
            names.extend(server.peers.into_iter().map(|peer| peer.host));
        }
        // A key of the JAAS file names an account.
        let accounts = settings
            .iter()
            .filter_map(|setting| setting.key.split_once(" user_"));
        names.extend(accounts.map(|(_, account)| account.to_owned()));
        names
    }

    fn shown_key(&self, key: &str) -> String {
        if jvm::is_option(key) {
            jvm::shown_option(key)
        } else {
            key.to_owned()
        }
    }

    fn data_dir(&self, member: &Configured) -> Option<Private> {
        setting::value(&member.settings, "dataDir").map(Private::from)
    }

    fn log_dir(&self, member: &Configured) -> Option<Private> {
        setting::value(&member.settings, "dataLogDir").map(Private::from)
    }

    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy> {
        remedies::list(members, layout)
    }

    fn keys(&self) -> &'static KeyTable {
        static KEYS: LazyLock<KeyTable> =
            LazyLock::new(|| KeyTable::parse(include_str!("zookeeper/keys.toml")));
        &KEYS
    }

    fn name_in_table(&self, key: &str) -> String {
        key.strip_prefix("-Dzookeeper.").unwrap_or(key).to_owned()
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        match setting.key.as_str() {
            key if jvm::is_option(key) => jvm::word(key, setting.value.expose()),
            key => properties::line(key, setting.value.expose()),
        }
    }

    fn neighbour<'a>(&self, settings: &'a [Setting], new: &Setting) -> Option<&'a Setting> {
        let section = |key: &str| {
            let is_elsewhere =
                jvm::is_option(key) || key.starts_with(jaas::PREFIX) || key == "myid";
            (ensemble::is_membership(key), is_elsewhere)
        };
        settings
            .iter()
            .rfind(|old| old.place.is_some() && section(&old.key) == section(&new.key))
    }

    fn has_password(&self, setting: &Setting) -> bool {
        jaas::is_password(&setting.key)
    }
}

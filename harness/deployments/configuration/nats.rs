//! NATS with JetStream: the file of one server or of each, with includes, an environment file and a
//! systemd unit.

mod access;
mod collected;
mod copy;
mod detect;
mod edit;
mod flags;
mod keys;
mod load;
mod members;
mod remedies;
mod running;
mod server;
mod syntax;
#[cfg(test)]
mod tests;

use params::SpecError;

use super::key_table::{KeyTable, Kind};
use super::member::{Configured, Member};
use super::product::{Collected, Product};
use super::reader::Reader;
use super::{Change, Layout, Private, Remedy, Setting, Source, Sources, SystemCopy, remedy};
use detect::{can_sync, is_configuration};
use privacy::vocabulary::Vocabulary;
use server::Server;

pub struct Nats;

impl Product for Nats {
    fn name(&self) -> &'static str {
        "nats"
    }

    fn recognizes(&self, source: &Source) -> bool {
        is_configuration(source)
    }

    fn members_in(&self, collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
        collected::members(collected)
    }

    fn read(&self, reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
        load::settings(reader)
    }

    fn copy(
        &self,
        members: &[Configured],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        copy::build(&Server::all(members), layout, vocabulary)
    }

    fn known_words(&self) -> &'static str {
        include_str!("nats/words.txt")
    }

    fn names(&self, member: &Configured) -> Vec<String> {
        let server = Server::of(member);
        let mut names = Vec::from_iter(server.value("server_name").map(str::to_owned));
        names.extend(
            server
                .routes()
                .unwrap_or_default()
                .into_iter()
                .map(|route| route.host),
        );
        names
    }

    fn data_dir(&self, member: &Configured) -> Option<Private> {
        let server = Server::of(member);
        server
            .value("jetstream.store_dir")
            .or(server.value("store_dir"))
            .or(server.has_jetstream().then_some("/tmp/nats"))
            .map(Private::from)
    }

    fn remedies(&self, members: &[Configured], layout: &Layout) -> Vec<Remedy> {
        // Files that cannot be copied get their error from `copy`.
        let mut all = remedies::computed(&Server::all(members), layout).unwrap_or_default();
        let settings = Vec::from_iter(members.iter().flat_map(|member| member.settings.clone()));
        all.extend(remedy::listed(
            include_str!("nats/remedies.toml"),
            &settings,
        ));
        all
    }

    fn keys(&self) -> &'static KeyTable {
        &keys::TABLE
    }

    fn name_of_whole_setting(&self, setting: &Setting) -> Option<String> {
        let mut block = keys::parent(&setting.key);
        while !block.is_empty() {
            if matches!(self.keys().kind(block, ""), Kind::LeftOut(_)) {
                return None;
            }
            block = keys::parent(block);
        }
        (!server::is_block(setting)).then(|| setting.key.clone())
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        syntax::label(&setting.key) + &syntax::scalar(setting)
    }

    fn edited_lines<'a>(
        &self,
        sources: &'a Sources,
        before: &[Configured],
        after: &[Configured],
    ) -> Option<Vec<(&'a Source, Vec<String>)>> {
        edit::lines(sources, before, after)
    }

    fn has_password(&self, setting: &Setting) -> bool {
        let is_route_with_login = setting.is_under("cluster.routes") && setting.value.contains("@");
        is_route_with_login || (keys::is_secret(&setting.key) && !server::is_block(setting))
    }

    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        let key = change.key.as_str();
        let mut server = Server {
            settings: std::mem::take(settings),
            ..Server::default()
        };
        match &change.value {
            Some(route) if key.starts_with("cluster.routes[") => {
                server.set(key, &access::with_route_login(&server, route.expose()));
            }
            Some(value) => {
                server.set(key, value.expose());
            }
            None => server.remove(key),
        }
        *settings = server.settings;
    }
}

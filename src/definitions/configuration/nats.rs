//! NATS with JetStream: the file of one server or of each, with includes, an environment file and a
//! systemd unit.

mod access;
mod copy;
mod detect;
mod edit;
mod keys;
mod load;
mod members;
mod remedies;
mod server;
mod syntax;
#[cfg(test)]
mod tests;

use params::SpecError;

use super::product::{Parsed, Product};
use super::vocabulary::Vocabulary;
use super::{Change, Layout, Remedy, Setting, Source, Sources, SystemCopy, remedy};
use detect::{can_sync, is_configuration};
use keys::{ON_SERVER, on_server};
use server::Server;

pub struct Nats;

impl Product for Nats {
    fn name(&self) -> &'static str {
        "nats"
    }

    fn recognizes(&self, source: &Source) -> bool {
        is_configuration(source)
    }

    fn parse(&self, sources: &mut Sources) -> Result<Parsed, SpecError> {
        load::parse(sources)
    }

    fn copy(
        &self,
        settings: &[Setting],
        layout: &Layout,
        vocabulary: &Vocabulary,
    ) -> Result<SystemCopy, SpecError> {
        match &Server::all(settings)[..] {
            [] => Err(
                super::setting::file_error(settings, "no file configures a server")
                    .help("pass the file that `nats-server -c` names"),
            ),
            files => copy::build(files, layout, vocabulary),
        }
    }

    fn known_words(&self) -> &'static str {
        include_str!("nats/words.txt")
    }

    fn names(&self, settings: &[Setting]) -> Vec<String> {
        let mut names = Vec::new();
        for server in Server::all(settings) {
            names.extend(server.value("server_name").map(str::to_owned));
            let routes = server.routes().unwrap_or_default();
            names.extend(routes.into_iter().map(|route| route.host));
        }
        names
    }

    fn shown_key(&self, key: &str) -> String {
        key.to_owned()
    }

    fn remedies(&self, settings: &[Setting], layout: &Layout) -> Vec<Remedy> {
        // Files that cannot be copied get their error from `copy`.
        let mut all = remedies::computed(&Server::all(settings), layout).unwrap_or_default();
        all.extend(remedy::listed(include_str!("nats/remedies.toml"), settings));
        all
    }

    fn is_resettable(&self, setting: &Setting) -> bool {
        let mut enclosing =
            std::iter::successors(Some(&*setting.key), |key| Some(keys::parent(key)))
                .take_while(|key| !key.is_empty());
        !server::is_block(setting)
            && !setting.key.starts_with('$')
            && !keys::is_identity(&setting.key)
            && enclosing.all(|key| copy::reason_to_leave_out(key).is_none())
    }

    fn line(&self, setting: &Setting, _: &Source) -> String {
        syntax::label(&setting.key) + &syntax::scalar(setting)
    }

    fn edited_lines<'a>(
        &self,
        sources: &'a Sources,
        before: &[Setting],
        after: &[Setting],
    ) -> Option<Vec<(&'a Source, Vec<String>)>> {
        edit::lines(sources, before, after)
    }

    fn has_password(&self, setting: &Setting) -> bool {
        let is_route_with_login = setting.is_under("cluster.routes") && setting.value.contains("@");
        is_route_with_login || (keys::is_secret(&setting.key) && !server::is_block(setting))
    }

    fn apply(&self, settings: &mut Vec<Setting>, change: &Change) {
        let key = change.key.split(ON_SERVER).next().unwrap_or_default();
        let servers = Server::all(settings);
        settings.truncate(
            settings
                .iter()
                .take_while(|setting| !setting.key.is_empty())
                .count(),
        );
        for (index, mut server) in servers.into_iter().enumerate() {
            match &change.value {
                _ if change.key != key && change.key != on_server(key, index) => {}
                Some(route) if key.starts_with("cluster.routes[") => {
                    server.set(key, &access::with_route_login(&server, route.expose()));
                }
                Some(value) => {
                    server.set(key, value.expose());
                }
                None => server.remove(key),
            }
            settings.extend(server.settings);
        }
    }
}

//! NATS with JetStream: the file of one server or of each, with includes, an environment file and a
//! systemd unit.

mod access;
mod copy;
mod edit;
mod keys;
mod load;
mod members;
mod remedies;
mod server;
mod syntax;
#[cfg(test)]
mod tests;

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::product::{Parsed, Product};
use super::{Change, Layout, Remedy, Setting, Source, Sources, SystemCopy, remedy, unit};
use server::Server;

const ON_SERVER: &str = " in file ";

pub struct Nats;

/// The key of a change to one server's file. A plain key changes all.
fn on_server(key: &str, file: usize) -> String {
    format!("{key}{ON_SERVER}{}", file + 1)
}

fn is_configuration(source: &Source) -> bool {
    static TYPICAL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(concat!(
            r#"(?im)^(?:[^#\n]*[{,;])?[ \t]*"?(?:(?:jetstream|leafnodes)"?\s*[:=]?\s*\{"#,
            r#"|jetstream"?[ \t:=]+"?(?:enable|disable|true|false|on|yes|\$)"#,
            r#"|routes"?\s*[:=]?\s*\[[^\]]*(?:nats|nats-route|tls)://|server_name"?[ \t]*[:=])"#,
        ))
        .expect("a valid pattern")
    });
    let extent = syntax::extent(&source.text);
    let name = source.name();
    let is_other_format = extent.start == 0
        && ["env", ".yml", ".yaml", ".toml", ".sh"]
            .iter()
            .any(|ending| name.ends_with(ending));
    let is_named_so = name.contains("nats") && name.contains(".conf");
    // An environment file has `SERVER_NAME=`, but no block and no include.
    let has_structure = source.lines().any(|(_, line)| {
        line.replace("${", "").contains(['{', '['])
            || ["include", "jetstream"]
                .iter()
                .any(|word| line.starts_with(word))
    });
    !is_other_format
        && !unit::is_unit(source)
        && (is_named_so || (has_structure && TYPICAL.is_match(&source.text[extent])))
}

/// Whether the server has `sync_interval`, which came with 2.10.
fn can_sync(layout: &Layout) -> bool {
    static INSTALLED: LazyLock<Option<String>> = LazyLock::new(|| {
        #[expect(
            clippy::disallowed_methods,
            reason = "it only prints the version, before there is a node"
        )]
        let output = std::process::Command::new("nats-server")
            .arg("--version")
            .output()
            .ok()?;
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    });
    layout
        .version
        .as_ref()
        .or_else(|| INSTALLED.as_ref())
        .is_none_or(|version| {
            version
                .split(|c: char| !c.is_ascii_digit())
                .flat_map(str::parse::<u32>)
                .ge([2, 10])
        })
}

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

    fn copy(&self, settings: &[Setting], layout: &Layout) -> Result<SystemCopy, SpecError> {
        match &Server::all(settings)[..] {
            [] => Err(
                super::setting::file_error(settings, "no file configures a server")
                    .help("pass the file that `nats-server -c` names"),
            ),
            files => copy::build(files, layout),
        }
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

    fn secrets(&self, settings: &[Setting]) -> Vec<String> {
        settings
            .iter()
            .filter(|setting| keys::is_secret(&setting.key) && !server::is_block(setting))
            .map(|setting| setting.value.clone())
            .collect()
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
                    server.set(key, &access::with_route_login(&server, route));
                }
                Some(value) => {
                    server.set(key, value);
                }
                None => server.remove(key),
            }
            settings.extend(server.settings);
        }
    }
}

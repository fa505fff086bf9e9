//! Applies the flags of `nats-server`, which override its file.

use params::SpecError;

use super::keys;
use super::load::UNKNOWN;
use super::server::Server;
use crate::configuration::reader::Reader;
use crate::configuration::{NoteKind, Setting, unknown};

/// These concern only logs and monitoring, which the copy has its own of.
const WITHOUT_EFFECT: &str =
    "c config m http_port ms https_port l log P pid D debug V trace DV VV DVV T logtime";

/// The flags of `nats-server` that take a value, by the key that they override.
const FLAGS: &[(&str, &str)] = &[
    ("host", "a addr net"),
    ("port", "p port"),
    ("server_name", "n name server_name"),
    ("jetstream.store_dir", "sd store_dir"),
    ("cluster.name", "cluster_name"),
    ("cluster.listen", "cluster cluster_listen"),
    ("cluster.advertise", "cluster_advertise"),
    ("cluster.connect_retries", "connect_retries"),
    ("cluster.routes", "routes"),
    ("authorization.user", "user"),
    ("authorization.password", "pass"),
    ("authorization.token", "auth"),
];

/// A flag without its dashes, and any value after its `=`.
fn split(word: &Setting) -> Option<(&str, Option<&str>)> {
    let flag = word
        .value
        .expose()
        .strip_prefix('-')?
        .trim_start_matches('-');
    Some(
        flag.split_once('=')
            .map_or((flag, None), |(flag, value)| (flag, Some(value))),
    )
}

pub fn configuration_path(arguments: &[Setting]) -> Option<Setting> {
    let at = arguments
        .iter()
        .rposition(|word| matches!(split(word), Some(("c" | "config", _))))?;
    match split(&arguments[at])? {
        (_, Some(path)) => Some(arguments[at].with_value(path)),
        (_, None) => arguments.get(at + 1).cloned(),
    }
}

pub fn apply(reader: &mut Reader<'_>, server: &mut Server) -> Result<(), SpecError> {
    let mut words = reader.member.arguments.iter();
    while let Some(word) = words.next() {
        let Some((flag, attached)) = split(word) else {
            continue;
        };
        let is_among = |names: &str| names.split(' ').any(|name| name == flag);
        if let Some(&(key, _)) = FLAGS.iter().find(|(_, names)| is_among(names)) {
            let value = attached.or_else(|| words.next().map(|next| next.value.expose()));
            let setting = Setting {
                key: key.to_owned(),
                ..word.with_value(value.unwrap_or_default())
            };
            replace(server, &setting)?;
        } else if is_among("js jetstream") {
            set(
                server,
                "jetstream.enabled",
                attached.unwrap_or("true"),
                word,
            );
        } else if is_among("no_advertise") {
            set(
                server,
                "cluster.no_advertise",
                attached.unwrap_or("true"),
                word,
            );
        } else if !is_among(WITHOUT_EFFECT) {
            reader.note(
                NoteKind::Unresolved,
                format!("The copy lacks the flag `-{flag}`. Write it as a setting to test it."),
            );
        }
    }
    Ok(())
}

fn set(server: &mut Server, key: &str, value: &str, word: &Setting) {
    server.set(key, value).place = word.place.clone().map(|place| place.derived());
}

fn replace(server: &mut Server, setting: &Setting) -> Result<(), SpecError> {
    let (key, value) = (setting.key.as_str(), setting.value.expose());
    if !keys::is_replaced(key) {
        unknown::refuse(setting)?;
    }
    server.remove(key);
    if key == "cluster.routes" {
        for (index, route) in value
            .split(',')
            .map(str::trim)
            .filter(|route| !route.is_empty())
            .enumerate()
        {
            set(server, &format!("{key}[{index}]"), route, setting);
        }
        return Ok(());
    }
    if key == "cluster.listen" {
        // The flag replaces the login of the routes too, even if it has none.
        for name in [
            "host",
            "port",
            "authorization.user",
            "authorization.password",
        ] {
            server.remove(&format!("cluster.{name}"));
        }
        let credentials = value
            .split_once("://")
            .and_then(|(_, rest)| rest.rsplit_once('@')?.0.split_once(':'));
        if let Some((user, password)) = credentials {
            server.set("cluster.authorization.user", user);
            server.set("cluster.authorization.password", password);
        }
    }
    set(server, key, &unknown::replace(value, UNKNOWN), setting);
    Ok(())
}

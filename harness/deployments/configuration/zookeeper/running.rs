//! Asks a running ZooKeeper for its version and its timeouts.

use std::sync::LazyLock;

use regex::Regex;

use super::server::Server;
use crate::configuration::reader::Reader;
use crate::configuration::running::{Endpoint, Running};
use crate::configuration::{Change, Setting, setting};

/// The command `conf` reports these as the file has them.
const TIMEOUTS: [&str; 3] = ["tickTime", "initLimit", "syncLimit"];

fn endpoint(settings: &[Setting]) -> Option<Endpoint> {
    if let Some(port) = setting::value(settings, "clientPort") {
        return Some(Endpoint::new(
            setting::value(settings, "clientPortAddress").unwrap_or_default(),
            port.parse().ok()?,
        ));
    }
    let own = setting::last(
        settings,
        &format!("server.{}", setting::value(settings, "myid")?),
    )?;
    let listener = Server::parse(own)?.ok()?.clients.into_iter().next()??;
    Some(Endpoint::new(
        listener.host.as_deref().unwrap_or_default(),
        listener.port,
    ))
}

/// Replaces the timeouts of a file that was edited after the server had started.
pub fn update(settings: &mut Vec<Setting>, server: &dyn Running, reader: &mut Reader<'_>) {
    static VERSION: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"version: ([0-9]+\.[0-9]+\.[0-9]+)").expect("a valid pattern")
    });
    let endpoint = endpoint(settings);
    let ask = |word| {
        let reply = endpoint
            .as_ref()
            .and_then(|endpoint| server.ask(endpoint, word));
        String::from_utf8_lossy(&reply.unwrap_or_default()).into_owned()
    };
    reader.version = VERSION
        .captures(&ask("srvr"))
        .map(|found| found[1].to_owned());
    let reported = ask("conf");
    // With a file of members, the server rewrites zoo.cfg too, so its age says nothing.
    if reported.contains("tickTime=")
        && reader
            .opened
            .iter()
            .any(|path| path.to_string_lossy().contains(".dynamic"))
    {
        reader.loaded_s = None;
    }
    for (key, value) in reported.lines().filter_map(|line| line.split_once('=')) {
        if TIMEOUTS.contains(&key)
            && setting::value(settings, key).is_some_and(|written| written != value)
        {
            reader.note_changed(key);
            Change::set(key, value).apply(settings);
        }
    }
}

//! Asks a running NATS for its version, its peers and its streams.

use serde_json::Value;

use super::server::{self, Server};
use crate::configuration::NoteKind;
use crate::configuration::hosts::Address;
use crate::configuration::reader::Reader;
use crate::configuration::running::{Endpoint, Running};

/// The monitoring port, which a flag or the file names.
fn monitor(server: &Server, reader: &Reader<'_>) -> Option<Endpoint> {
    let is_flag = |word: &str| {
        matches!(word.trim_start_matches('-'), "m" | "http_port") && word.starts_with('-')
    };
    let mut words = reader
        .member
        .arguments
        .iter()
        .flat_map(|word| word.value.expose().split('='));
    let host = server.listener("").ok()?.0;
    if words.any(is_flag) {
        return Some(Endpoint::new(&host, words.next()?.parse().ok()?));
    }
    let keys = ["http", "http_port", "https", "https_port"];
    let (key, setting) = keys
        .into_iter()
        .find_map(|key| Some((key, server.get(key)?)))?;
    let address = server::address(setting).ok()?;
    let endpoint = Endpoint::new(
        if key.ends_with("_port") {
            &host
        } else {
            &address.host
        },
        address.port?,
    );
    Some(if key.starts_with("https") {
        endpoint.with_tls(None, None)
    } else {
        endpoint
    })
}

/// The server greets a client before any login or TLS, and hangs up after an unknown command.
fn version_in_greeting(server: &Server, running: &dyn Running) -> Option<String> {
    let (host, port) = server.listener("").ok()?;
    let reply = running.ask(&Endpoint::new(&host, port.unwrap_or(4222)), "-\r\n")?;
    let line = reply
        .strip_prefix(b"INFO ")?
        .split(|&it| it == b'\n')
        .next()?;
    let info: Value = serde_json::from_slice(line).ok()?;
    Some(info["version"].as_str()?.to_owned())
}

pub fn ask(server: &Server, running: &dyn Running, reader: &mut Reader<'_>) {
    let Some(monitor) = monitor(server, reader).filter(|endpoint| endpoint.port != 0) else {
        reader.version = version_in_greeting(server, running);
        reader.note(NoteKind::Unresolved, "A server has no monitoring port, so the members and the replica counts of its streams are unknown. Set `http_port`, or pass the servers' files instead.");
        return;
    };
    if let Some(general) = running.get(&monitor, "/varz") {
        reader.version = general["version"].as_str().map(str::to_owned);
        let loaded = general["config_load_time"].as_str().unwrap_or_default();
        if let Ok(time) = chrono::DateTime::parse_from_rfc3339(loaded) {
            reader.loaded_s = time.timestamp().try_into().ok();
        }
        note_peers(&general, running.get(&monitor, "/routez"), reader);
    }
    let Some(jetstream) = running.get(&monitor, "/jsz?accounts=true&streams=true&config=true")
    else {
        reader.note_unanswered("its members and streams");
        return;
    };
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let streams = list(&jetstream["account_details"])
        .into_iter()
        .flat_map(|account| list(&account["stream_detail"]));
    let counts = streams.filter_map(|stream| stream["config"]["num_replicas"].as_u64());
    reader.reported.replicas_min = counts.min().map(|count| count as usize);
    let size = jetstream["meta_cluster"]["cluster_size"].as_u64();
    reader.reported.members = reader
        .reported
        .members
        .max(size.map(|count| count as usize));
}

/// A server's cluster consists of those to which it has a route.
fn note_peers(general: &Value, routes: Option<Value>, reader: &mut Reader<'_>) {
    let routes = routes.unwrap_or_default();
    let peers = routes["routes"].as_array().into_iter().flatten();
    let ids = peers
        .map(|route| &route["remote_id"])
        .chain([&general["server_id"]]);
    let membership = &mut reader.reported.membership;
    membership
        .ties
        .extend(ids.filter_map(Value::as_str).map(str::to_owned));
    reader.reported.members = Some(membership.ties.len());
    // Servers that cannot reach each other at the moment still have the same routes.
    let cluster = &general["cluster"];
    let urls = cluster["urls"].as_array().into_iter().flatten();
    for address in urls.filter_map(|url| Address::parse(url.as_str()?)) {
        membership.tie_to_address(
            &reader.member.host,
            &address.host,
            address.port.unwrap_or_default(),
        );
    }
    membership.labels.insert(general["port"].to_string());
    let names = [&cluster["name"], &general["server_name"]].map(Value::as_str);
    membership
        .labels
        .extend(names.into_iter().flatten().map(str::to_owned));
}

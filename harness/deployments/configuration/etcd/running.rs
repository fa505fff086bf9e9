//! Asks a running etcd for its members, which it keeps in its data and not in its settings.

use serde_json::Value;

use super::super::NoteKind;
use super::super::reader::Reader;
use super::super::running::{Endpoint, Running};
use super::member::Member;

fn peer_endpoint(member: &Member) -> Option<Endpoint> {
    let Some(url) = member.urls("listen-peer-urls").ok()?.into_iter().next() else {
        return Some(Endpoint::new("localhost", 2380));
    };
    let endpoint = Endpoint::new(&url.host, url.port?);
    if url.scheme.as_deref() == Some("https") {
        return Some(endpoint.with_tls(
            member.value("peer-cert-file"),
            member.value("peer-key-file"),
        ));
    }
    Some(endpoint)
}

/// The list of members from `etcdctl`, which an image without a shell has.
fn from_etcdctl(member: &Member, server: &dyn Running) -> Option<Value> {
    let url = member.urls("listen-client-urls").ok()?.into_iter().next();
    let url = url.map_or("http://127.0.0.1:2379".to_owned(), |url| {
        url.to_string().replace("0.0.0.0", "127.0.0.1")
    });
    let mut command = vec![
        "etcdctl",
        "member",
        "list",
        "--write-out=json",
        "--endpoints",
        &url,
    ];
    for (option, name) in [
        ("--cacert", "trusted-ca-file"),
        ("--cert", "cert-file"),
        ("--key", "key-file"),
    ] {
        command.extend(
            member
                .value(name)
                .into_iter()
                .flat_map(|path| [option, path]),
        );
    }
    let reply: Value = serde_json::from_slice(&server.output_of(&command)?).ok()?;
    Some(reply["members"].clone())
}

/// Replaces the list with which the member first started by the current one.
pub fn update(member: &mut Member, server: &dyn Running, reader: &mut Reader<'_>) {
    let endpoint = peer_endpoint(member);
    let get = |path| server.get(endpoint.as_ref()?, path);
    if let Some(version) = get("/version") {
        reader.version = version["etcdserver"].as_str().map(str::to_owned);
    }
    let Some(Value::Array(mut all)) = get("/members").or_else(|| from_etcdctl(member, server))
    else {
        reader.note_unanswered("its members");
        return;
    };
    all.sort_by_key(|peer| peer["name"].to_string());
    let mut voters = Vec::new();
    for (number, peer) in (1..).zip(&all) {
        // A member that was added, but has never started, has no name yet. It counts towards the majority all the same.
        let name = peer["name"]
            .as_str()
            .filter(|name| !name.is_empty())
            .map_or(format!("unstarted-{number}"), str::to_owned);
        if peer["isLearner"] == true {
            reader.is_left_out |= member.value("name") == Some(&name);
            reader.note(
                NoteKind::LeftOut,
                format!("The learner {name}, which has no vote."),
            );
            continue;
        }
        let urls = peer["peerURLs"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        voters.extend(urls.map(|url| format!("{name}={url}")));
    }
    member
        .settings
        .retain(|setting| !super::flag_name(&setting.key).starts_with("discovery"));
    member.set("initial-cluster", &voters.join(","));
}

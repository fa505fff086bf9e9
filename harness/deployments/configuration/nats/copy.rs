//! Builds the system directory: each server's file, and the settings of the client.

use params::SpecError;
use serde_json::json;

use super::members::Members;
use super::server::{self, Server};
use super::{Nats, access, can_sync, syntax};
use crate::configuration::definition::Definition;
use crate::configuration::key_table::Kind;
use crate::configuration::product::Product;
use crate::configuration::rewriter::Rewriter;
use crate::configuration::{
    Condition, Layout, NoteKind, SystemCopy, certificates, hosts, setting, template,
};
use privacy::vocabulary::Vocabulary;

const LISTENERS: [&str; 6] = [
    "",
    "cluster.",
    "gateway.",
    "leafnodes.",
    "websocket.",
    "mqtt.",
];
/// The port at which the built-in client reads a replica's state.
const MONITOR_PORT: u16 = 8222;
/// The most replicas that NATS allows a stream.
const REPLICAS_MAX: usize = 5;
/// More than the workload and the probe have open at once.
const CONNECTIONS_NEEDED: u64 = 256;
const STREAM_BYTES: u64 = 32 << 20;

const UNSYNCED_WRITES: &str = r#"
[[documented]]
fingerprint = "lost-writes"
faults = ["power-loss"]
about = "JetStream acknowledges a write before it syncs it, and only NATS 2.10 and later have `sync_interval: always`."
url = "https://docs.nats.io/nats-concepts/jetstream#syncing-data-to-disk"
"#;

const PRINT_SETTINGS: &str = r#"/usr/bin/python3 - <<'END'
import http.client, json
connection = http.client.HTTPConnection("{{ip}}", 8222, timeout=5)
connection.request("GET", "/varz")
reported = json.load(connection.getresponse())
store = reported["jetstream"].get("config", {})
reported["jetstream.max_memory_store"], reported["jetstream.max_file_store"] = store.get("max_memory"), store.get("max_storage")
reported["jetstream.sync_interval"] = store.get("sync_interval")
for name, value in reported.items():
    print(name, f"{value}ns" if name.endswith(("_interval", "_deadline")) else value)
END"#;

pub fn build(
    files: &[Server],
    layout: &Layout,
    vocabulary: &Vocabulary,
) -> Result<SystemCopy, SpecError> {
    let members = Members::of(files, layout)?;
    let mut definition = Definition::extending("nats", layout.version.as_deref(), vocabulary);
    describe_members(&members, &mut definition);
    let mut servers = Vec::from_iter(
        members
            .list
            .iter()
            .map(|member| files[member.file.unwrap_or(0)].clone()),
    );
    let tunings = servers.iter().map(|server| Nats.tuning(&server.settings));
    definition.compare_members(&Vec::from_iter(tunings));
    if members.are_listed() {
        check_names(&servers)?;
    }
    require_jetstream(&mut servers, &mut definition)?;
    check_majority(&servers, &mut definition);
    let account = access::account(&files[0])?;
    let mut rewriter = Rewriter::new(&Nats);
    let mut uses_tls = false;
    let mut entries = Vec::new();
    let mut ports = Vec::new();
    for (node, server) in servers.iter_mut().enumerate() {
        let mut tunable = server.settings.clone();
        tunable.retain(|setting| Nats.is_resettable(setting));
        definition.expect_settings(PRINT_SETTINGS, tunable);
        leave_out(server, &mut rewriter);
        access::replace_passwords(server, &mut rewriter, &mut definition);
        uses_tls |= access::replace_certificates(server);
        let login = access::admit_client(server, account.as_deref(), &mut definition);
        entries.push(json!({ "login": login, "tls": access::client_handshake(server) }));
        set_identity(server, node, &members, &mut definition);
        move_store(server, &mut definition);
        ports.push(i64::from(map_addresses(server, node, &members)?));
    }
    if ports.iter().all(|port| *port == ports[0]) {
        definition.set(&["port"], ports[0])
    } else {
        definition.set(&["port"], ports)
    }
    rewriter.add_notes(&mut definition);
    for member in &members.list {
        definition.allow(&member.name);
    }
    let texts = Vec::from_iter(
        servers
            .iter()
            .map(|server| file_template(server, &mut definition)),
    );
    definition.set(&["files", "nats.conf"], template::per_node(&texts));

    let names = Vec::from_iter(members.list.into_iter().map(|member| member.name));
    let stream = stream(&servers, account.as_deref(), &mut definition);
    definition.environment(
        "deployment-json",
        &json!({ "names": names, "servers": entries, "stream": stream }).to_string(),
    );
    let mut client = "env REPLICAS={{replicas}} /usr/bin/python3 client.py".to_owned();
    if entries.iter().any(|entry| !entry["tls"].is_null()) {
        client = certificates::client(&client);
    }
    definition.set(&["client"], client);
    let mut start = "exec {{schism | quote}} isolate -- {{bin | quote}} -c nats.conf".to_owned();
    if uses_tls {
        certificates::add_to(&mut definition);
        definition.note(
            NoteKind::Replaced,
            "Certificates and their authority are generated.",
        );
        start.insert_str(0, &certificates::write("tls", &[]));
    }
    definition.set(&["start"], start);
    definition.merge("data = 'data'\nprobe = 'write'\nstatus = false\nmembership = false");
    definition.remove_inherited("params", &["bin", "election-timeout"]);
    definition.remove_inherited("ranges", &[]);
    // The command of the built-in switchover can neither log in nor use TLS.
    let is_open = |entry: &serde_json::Value| entry["login"] == json!({}) && entry["tls"].is_null();
    let kept: &[&str] = if entries.iter().all(is_open) {
        &["step-down"]
    } else {
        &[]
    };
    definition.remove_inherited("faults", kept);
    if !can_sync(layout) {
        if let Some(sync) = files
            .iter()
            .find_map(|file| file.get("jetstream.sync_interval"))
        {
            return Err(sync
                .error(
                    "this setting needs NATS 2.10 or later, and the copy would run an older server",
                )
                .help("name the version that you run with `--server-version`"));
        }
        definition.merge(UNSYNCED_WRITES);
        definition.note(NoteKind::Warning, "NATS before 2.10 cannot sync each write to its disk. After `schism install nats@2.15.1`, an assessment also tries that upgrade against its risks.");
    }
    Ok(definition.finish(names))
}

fn file_template(server: &Server, definition: &mut Definition) -> String {
    let mut settings = server.settings[1..].to_vec();
    for setting in &mut settings {
        let value = definition.admit(&setting.key, setting.value.expose(), syntax::escape);
        setting.value = value.into();
    }
    template::literal(&syntax::write(&settings, ""))
}

fn describe_members(members: &Members, definition: &mut Definition) {
    definition.note(NoteKind::Replaced, format!("Addresses are those of the test's nodes, and monitoring uses plain HTTP on port {MONITOR_PORT}."));
    if members.is_count_guessed {
        definition.note(NoteKind::Unmet(Condition::Members), format!("The routes do not list the servers. The copy has {}. Pass `--servers N`, or the file of each.", members.list.len()));
    } else if members.list.iter().any(|member| member.file.is_none()) {
        definition.note(NoteKind::Assumed, format!("There are {} servers, whose files differ only in names and addresses. Otherwise pass `--servers`, or the file of each.", members.list.len()));
    }
    for host in &members.unknown_hosts {
        definition.note(NoteKind::Unresolved, format!("A route leads to {host}, which is none of these servers. Name the hosts of all servers as the routes do, or remove that route."));
    }
    if members.has_service {
        definition.note(
            NoteKind::Assumed,
            "The host of the only route resolves to every server.",
        );
    }
    if members.share_host {
        definition.compare_hosts(&vec![Some(()); members.list.len()]);
    }
}

fn check_majority(servers: &[Server], definition: &mut Definition) {
    let count = servers.iter().filter(|it| it.has_jetstream()).count();
    if count.is_multiple_of(2) {
        let fewer = count - 1;
        definition.note(NoteKind::Warning, format!("{count} servers with JetStream need a larger majority than {fewer}, so they tolerate no further failure. Use an odd number."));
    }
}

/// An input that lists its hosts also has their command lines, so no flag can supply a missing name.
fn check_names(servers: &[Server]) -> Result<(), SpecError> {
    for server in servers {
        if server.has_jetstream() && server.has("cluster") && !server.has("server_name") {
            return Err(setting::file_error(
                &server.settings,
                "a server has no name, so it cannot start in a JetStream cluster",
            )
            .help("give each server `--name` or `server_name`, and the cluster `--cluster_name` or `cluster.name`"));
        }
    }
    Ok(())
}

fn require_jetstream(servers: &mut [Server], definition: &mut Definition) -> Result<(), SpecError> {
    if servers.iter().any(Server::has_jetstream) {
        return Ok(());
    }
    let routes_of =
        |server: &Server| Vec::from_iter(server.children("cluster.routes").into_iter().cloned());
    let routes = servers.iter().map(routes_of).find(|all| !all.is_empty());
    for server in servers {
        if let Some(off) = server.get("jetstream") {
            return Err(off
                .error("JetStream is disabled, so there are no stored messages to test")
                .help("enable it, or pass the file of a server that runs it"));
        }
        server.set("jetstream", "{}");
        if server.has("cluster") && !server.has("cluster.name") && !server.has("gateway.name") {
            server.set("cluster.name", "cluster");
            definition.allow("cluster");
            definition.note(
                NoteKind::Replaced,
                "The cluster has a name, which JetStream needs.",
            );
        }
        if let Some(routes) = routes.as_ref().filter(|_| routes_of(server).is_empty()) {
            for route in routes {
                server.set(&route.key, route.value.expose()).quoted = true;
            }
            definition.note(
                NoteKind::Replaced,
                "The seed server has the routes of another, because JetStream needs some.",
            );
        }
    }
    definition.note(NoteKind::Unmet(Condition::Jetstream), "The servers start with `-js`, because no file enables JetStream. Without it, NATS stores no message. Also pass the unit or the script that starts your servers.");
    Ok(())
}

fn leave_out(server: &mut Server, rewriter: &mut Rewriter) {
    if server.has("operator") {
        // The operator defined the system account, which leaf nodes and gateways need.
        server.set("accounts.SYS", "{}");
        server.set("system_account", "SYS");
    }
    for setting in server.settings.clone() {
        let is_tight = setting.key.ends_with("max_connections")
            && server
                .number(&setting.key)
                .is_some_and(|limit| (1..CONNECTIONS_NEEDED).contains(&limit));
        let reason = match rewriter.kind(&setting) {
            Kind::LeftOut(reason) => reason,
            _ if is_tight => "the test's client connects for each request",
            _ => continue,
        };
        rewriter.leave_out(&setting.key, reason);
        server.remove(&setting.key);
    }
}

fn set_identity(server: &mut Server, node: usize, members: &Members, definition: &mut Definition) {
    let member = &members.list[node];
    if server.has("cluster") && !server.has("server_name") {
        definition.note(NoteKind::Assumed, "Each server gets its name from `--name`, because a JetStream cluster does not start without `server_name`.");
    }
    server.set("server_name", &member.name).quoted = true;
    let Some(prefix) = server.value("jetstream.unique_tag").map(str::to_lowercase) else {
        return;
    };
    for tag in server
        .settings
        .iter_mut()
        .filter(|tag| tag.is_under("server_tags"))
    {
        if tag.value.starts_with(super::load::UNKNOWN)
            || (member.file.is_none() && tag.value.expose().to_lowercase().starts_with(&prefix))
        {
            tag.value = format!("{prefix}-n{}", node + 1).into();
            definition.note(
                NoteKind::Assumed,
                "The servers differ in the tag that `jetstream.unique_tag` names.",
            );
        }
    }
}

fn move_store(server: &mut Server, definition: &mut Definition) {
    server.remove("store_dir");
    server.remove("jetstream.store_dir");
    if !server.has_jetstream() {
        return;
    }
    server.set("jetstream.store_dir", "data");
    definition.note(
        NoteKind::Replaced,
        "`jetstream.store_dir` is the node's directory `data`.",
    );
}

/// The server is not root, and the monitoring port is taken.
fn usable(port: u16) -> u16 {
    if (1..1024).contains(&port) || port == MONITOR_PORT {
        port + 20_000
    } else {
        port
    }
}

/// Returns the port for clients.
fn map_addresses(server: &mut Server, node: usize, members: &Members) -> Result<u16, SpecError> {
    let member = &members.list[node];
    let own_ip = template::variable("ip");
    let routes = members.routes(node, server)?;
    if members.are_listed() {
        server.remove("cluster.routes");
    }
    for (index, (target, mut route)) in routes.into_iter().enumerate() {
        route.host = hosts::node_ip(target);
        route.port = route.port.map(usable);
        server.set(&format!("cluster.routes[{index}]"), &route.to_string());
    }
    let client_port = server
        .listener("")?
        .1
        .filter(|port| *port != 0)
        .unwrap_or(4222);
    server.set("port", &client_port.to_string());
    for block in LISTENERS {
        let is_cluster = block == "cluster.";
        // Peers on other hosts cannot reach a loopback address, and the copy must show that.
        let replace = |host: &str| match host {
            _ if hosts::is_wildcard(host) => "0.0.0.0".to_owned(),
            _ if is_cluster && !members.share_host && hosts::is_loopback(host) => {
                "127.0.0.1".to_owned()
            }
            _ => own_ip.clone(),
        };
        let (host, port) = server.listener(block)?;
        let own_port = member
            .address
            .as_ref()
            .filter(|_| is_cluster && members.share_host)
            .and_then(|address| address.port);
        for name in ["host", "port", "listen"] {
            server.remove(&format!("{block}{name}"));
        }
        if let Some(port) = own_port.or(port) {
            server.set(
                &format!("{block}listen"),
                &format!("{}:{}", replace(&host), usable(port)),
            );
        }
        let key = if block.is_empty() {
            "client_advertise".to_owned()
        } else {
            format!("{block}advertise")
        };
        if let Some(mut address) = server.get(&key).map(server::address).transpose()? {
            let named = members
                .node(&address)
                .filter(|other| is_cluster && member.file.is_some() && *other != node);
            address.host = named.map_or_else(|| replace(&address.host), hosts::node_ip);
            address.port = own_port.or(address.port).map(usable);
            server.set(&key, &address.to_string());
        }
    }
    for key in ["http", "https", "https_port", "http_base_path"] {
        server.remove(key);
    }
    server.set("http_port", &MONITOR_PORT.to_string());
    Ok(usable(client_port))
}

/// The settings of the test's stream: the safest that the files allow.
fn stream(
    servers: &[Server],
    account: Option<&str>,
    definition: &mut Definition,
) -> serde_json::Value {
    let storing = Vec::from_iter(servers.iter().filter(|server| server.has_jetstream()));
    let server = storing[0];
    let limit = |name| format!("{}.jetstream.{name}", account.unwrap_or_default());
    // Each replica needs a tag of its own, and there are seldom more than three zones.
    let replicas = storing.len().min(if server.has("jetstream.unique_tag") {
        3
    } else {
        REPLICAS_MAX
    });
    let reported = servers
        .iter()
        .filter_map(|server| server.replicas_min)
        .min();
    let replicas = replicas.min(reported.unwrap_or(replicas));
    if reported.is_some() {
        definition.note(NoteKind::Replaced, format!("The test's stream has a replica count of {replicas}, like the least replicated of your streams."));
    }
    let disk = ["jetstream.max_file_store", &limit("max_file")]
        .iter()
        .filter_map(|key| server.number(key))
        .min();
    let storage = if disk == Some(0) { "memory" } else { "file" };
    definition.note(
        NoteKind::Assumed,
        "Your streams were created long enough ago to be on disk.",
    );
    definition.note(
        NoteKind::Limit,
        format!(
            "These results hold for streams with {storage} storage, which applications choose."
        ),
    );
    if reported.is_none() && replicas > 1 {
        definition.note(NoteKind::Unmet(Condition::Replicas), format!("The test's stream has {replicas} replicas, but a stream has one by default, and then stops with its server. Pass the smallest count of `nats stream report` as `--system-param replicas=N`."));
    }
    definition.set(&["params", "replicas"], replicas as i64);
    let mut stream = json!({ "storage": storage });
    if server.is_on(&limit("max_bytes_required")) {
        let limits = [
            disk.map(|bytes| bytes / replicas as u64),
            server.number(&limit("disk_max_stream_bytes")),
        ];
        stream["max_bytes"] = limits
            .into_iter()
            .flatten()
            .filter(|bytes| *bytes > 0)
            .fold(STREAM_BYTES, u64::min)
            .into();
    }
    stream
}

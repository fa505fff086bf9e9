//! Writes the system definition of an ensemble's copy.

use std::path::Path;

use params::SpecError;

use super::ensemble::{self, Ensemble, Node, View};
use super::server::{Listener, Server};
use super::{ZooKeeper, jaas, jvm, properties, warnings};
use crate::configuration::certificates::CIPHER_SUITE;
use crate::configuration::definition::Definition;
use crate::configuration::key_table::Kind;
use crate::configuration::member::Configured;
use crate::configuration::product::Product;
use crate::configuration::rewriter::Rewriter;
use crate::configuration::{
    Change, Defect, Layout, NoteKind, Setting, SystemCopy, certificates, hosts, setting, template,
    unknown,
};
use privacy::vocabulary::Vocabulary;

/// The name has no version, which would be ahead of the transactions of a new ensemble.
const DYNAMIC_FILE: &str = "zoo.cfg.dynamic";
const STATUS_PORT: u16 = 21810;
const RECOVERY_MS_DEFAULT: u64 = 60_000;
/// The manifest of Debian's ZooKeeper lacks these parts of Netty.
const START: &str = r#"mkdir -p data/state
cmp -s myid data/state/myid || cp myid data/state/myid
[ -n "$SOFTWARE" ] || export CLASSPATH={{jars | quote}}$(printf :/usr/share/java/netty-%s.jar codec resolver transport-native-unix-common)
exec {{schism | quote}} isolate -- java -XmxHEAPm -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
    -Dorg.slf4j.simpleLogger.showDateTime=true -Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS \
    -Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.NIOServerCnxn=warn \
    -Dorg.slf4j.simpleLogger.log.org.apache.zookeeper.server.NettyServerCnxn=warn \
    -Dzookeeper.admin.enableServer=false"#;

const PRINT_SETTINGS: &str = r"sed -n 's/.* - \([A-Za-z.]*\) set to \([0-9]*\)$/\1 \2/p' ./*.log";

struct Builder {
    definition: Definition,
    rewriter: Rewriter,
    has_certificates: bool,
    heap_megabytes: u64,
}

pub fn build(
    members: &[Configured],
    layout: &Layout,
    vocabulary: &Vocabulary,
) -> Result<SystemCopy, SpecError> {
    let ensemble = Ensemble::new(members)?;
    let settings = &members[0].settings;
    let mut nodes = ensemble.nodes()?;
    check_size(&ensemble, layout)?;
    let mut builder = Builder {
        definition: Definition::extending("zookeeper", layout.version.as_deref(), vocabulary),
        rewriter: Rewriter::new(&ZooKeeper),
        has_certificates: false,
        // A server has its data in the tree, in its cache of recent transactions, and in those that it sends.
        heap_megabytes: 128 + 5 * layout.volume.data_bytes / 1_000_000,
    };
    let names = builder.add_members(&ensemble, members[0].host.is_known());
    builder.compare_members(&ensemble, &nodes);
    builder.add_timeouts(&ensemble);
    builder.add_clients(&mut nodes)?;
    for node in &mut nodes {
        builder
            .definition
            .expect_settings(PRINT_SETTINGS, logged_settings(node));
        node.settings = builder.adapt(&node.settings)?;
    }
    builder.add_files(&nodes);
    builder.add_start(&nodes, settings);
    builder.add_notes();
    for text in warnings::list(&ensemble, settings) {
        builder.definition.note(NoteKind::Warning, text);
    }
    let skips_sync = |view: &View| properties::effective(&view.settings, "forceSync") == Some("no");
    if ensemble.views.iter().any(skips_sync) {
        builder.definition.note(
            NoteKind::Defect(Defect::NoSync),
            "forceSync is off, so a power loss takes acknowledged writes. Remove the setting.",
        );
    }
    if let Some(text) = warnings::data_limit(&ensemble, layout.volume.stated_bits_per_second()) {
        builder.definition.note(NoteKind::Limit, text);
    }
    Ok(builder.definition.finish(names))
}

/// `--servers` describes the files, so a server that a remedy adds does not count.
fn check_size(ensemble: &Ensemble, layout: &Layout) -> Result<(), SpecError> {
    let settings = &ensemble.views[0].settings;
    let is_added = |member: &Server| {
        ensemble.views.iter().all(|view| {
            setting::last(&view.settings, &member.key()).is_some_and(|it| it.place.is_none())
        })
    };
    let listed = ensemble.members.iter().filter(|it| !is_added(it)).count();
    match layout.servers {
        Some(servers) if servers != listed.max(1) => Err(setting::file_error(
            settings,
            format!("the number of `server.N` lines is {listed}, but `--servers` is {servers}"),
        )
        .help(
            "leave out `--servers`, or pass the files that list all servers, observers included",
        )),
        _ => Ok(()),
    }
}

/// The settings that a server logs when it starts.
fn logged_settings(node: &Node) -> Vec<Setting> {
    let logged = [
        "tickTime",
        "initLimit",
        "syncLimit",
        "minSessionTimeout",
        "maxSessionTimeout",
        "autopurge.purgeInterval",
    ];
    let given = |key| setting::last(&node.settings, key).cloned();
    logged.into_iter().filter_map(given).collect()
}

fn is_loopback(listener: &Listener) -> bool {
    listener.host.as_deref().is_some_and(hosts::is_loopback)
}

fn in_node(path: &str) -> String {
    format!("{}/{path}", template::variable("dir"))
}

impl Builder {
    /// Returns their names.
    fn add_members(&mut self, ensemble: &Ensemble, are_hosts_known: bool) -> Vec<String> {
        if ensemble.members.is_empty() {
            return vec!["standalone".to_owned()];
        }
        let mut voters = Vec::new();
        let mut pairs = Vec::new();
        for (index, member) in (1..).zip(&ensemble.members) {
            pairs.push(format!("{} ({}) is n{index}", member.key(), member.host()));
            if ensemble.votes(member) {
                voters.push(format!("n{index}"));
            }
        }
        let weights = ensemble.weights();
        if !weights.is_empty() {
            let text = serde_json::json!(weights).to_string();
            self.definition.environment("zookeeper-weights", &text);
        }
        if !voters.is_empty() && (voters.len() < pairs.len() || !weights.is_empty()) {
            self.definition
                .environment("zookeeper-voters", &voters.join(" "));
        }
        self.definition.note(
            NoteKind::Replaced,
            format!("Addresses: {}.", pairs.join(", ")),
        );
        let (found, listed) = (ensemble.views.len(), ensemble.members.len());
        if found < listed && are_hosts_known {
            self.definition.note(NoteKind::Unresolved, format!("The ensemble has {listed} servers, but only {found} were found. The copy configures the others like the first. Name the hosts of all servers."));
        } else if found < listed {
            self.definition.note(NoteKind::Assumed, "The servers whose zoo.cfg was not given have the same settings, apart from their own id, address, client port and role.");
        }
        if ensemble.views.iter().any(|view| view.is_owner_assumed) {
            self.definition.note(
                NoteKind::Assumed,
                "The files without a myid belong to the servers in the order of their ids.",
            );
        }
        if ensemble.views.len() > 1 {
            self.definition.note(
                NoteKind::Assumed,
                "All servers have the JAAS file of the first, if it has one.",
            );
        }
        ensemble.members.iter().map(Server::key).collect()
    }

    fn compare_members(&mut self, ensemble: &Ensemble, nodes: &[Node]) {
        // Groups and weights make each server's vote a different one.
        let has_hierarchy = ensemble
            .views
            .iter()
            .any(|view| view.hierarchy().next().is_some());
        let mut members = Vec::new();
        for node in nodes {
            let member = ensemble.members.iter().find(|member| member.id == node.id);
            let votes = member.map(|member| ensemble.votes(member));
            let own_vote = has_hierarchy.then_some(node.id);
            members.push((votes, own_vote, ZooKeeper.tuning(&node.settings)));
        }
        self.definition.compare_members(&members);
        // A server's own entry may have a wildcard in place of its host.
        let hosts = ensemble.members.iter().map(Server::host);
        let hosts = hosts.map(|host| (!hosts::is_wildcard(host)).then(|| hosts::canonical(host)));
        self.definition.compare_hosts(&Vec::from_iter(hosts));
    }

    fn add_timeouts(&mut self, ensemble: &Ensemble) {
        let mut election_ms = 0;
        let mut recovery_ms = 0;
        let mut session_ms = 0;
        for view in &ensemble.views {
            let limit = setting::value(&view.settings, "maxSessionTimeout");
            let limit_ms = limit.and_then(|text| text.parse().ok());
            session_ms = session_ms.max(limit_ms.unwrap_or(20 * view.tick_ms));
            election_ms = election_ms.max(view.tick_ms * view.sync_limit.max(1));
            // A server that follows the wrong candidate waits out `initLimit`, and then tries again.
            recovery_ms = recovery_ms.max(
                view.tick_ms
                    .saturating_mul(2 * (view.init_limit + view.sync_limit)),
            );
        }
        self.definition
            .set(&["params", "election-timeout"], format!("{election_ms}ms"));
        // A client leaves a silent server after two thirds of its session timeout.
        self.definition.limit_client_timeout(session_ms / 3 * 2);
        if recovery_ms > RECOVERY_MS_DEFAULT {
            self.definition
                .set(&["params", "recovery-time"], format!("{recovery_ms}ms"));
        }
        self.definition
            .remove_inherited("params", &["jars", "quorum-reads"]);
        self.definition
            .remove_inherited("ranges", &["quorum-reads"]);
        self.definition.remove_inherited("affects", &[]);
    }

    /// Chooses the port of the clients: the plain one if they can use it, because it costs less.
    fn add_clients(&mut self, nodes: &mut [Node]) -> Result<(), SpecError> {
        self.definition
            .environment("zookeeper-share-probe-session", "yes");
        let settings = &nodes[0].settings;
        let schemes = properties::effective(settings, "enforce.auth.schemes")
            .filter(|_| properties::is_true(settings, "enforce.auth.enabled"))
            .unwrap_or_default();
        if schemes.contains("digest") {
            self.definition
                .environment("zookeeper-digest-password", "generated");
        }
        let needs_certificate = schemes.contains("x509");
        for node in &mut *nodes {
            // With port unification, the plain port also accepts TLS.
            if needs_certificate
                && node.secure.is_none()
                && properties::is_true(&node.settings, "client.portUnification")
            {
                node.secure.clone_from(&node.plain);
            }
        }
        let has_tls = nodes.iter().all(|node| node.secure.is_some());
        let uses_tls = has_tls
            && (needs_certificate
                || nodes
                    .iter()
                    .any(|node| node.plain.as_ref().is_none_or(is_loopback)));
        if uses_tls {
            self.has_certificates = true;
            self.use_tls_client();
        } else if has_tls {
            self.definition.note(
                NoteKind::Assumed,
                "Clients use clientPort, and not secureClientPort.",
            );
        }
        // A handshake for each poll of `status` would load the servers more than the workload does.
        if uses_tls && nodes.iter().all(|node| node.plain.is_none()) {
            for node in &mut *nodes {
                Change::set("clientPort", STATUS_PORT.to_string()).apply(&mut node.settings);
                Change::set("clientPortAddress", "127.0.0.1").apply(&mut node.settings);
            }
            self.definition
                .environment("zookeeper-status-port", &STATUS_PORT.to_string());
            self.definition.note(NoteKind::Replaced, "Each server also has a plain clientPort on loopback, where schism asks for its role.");
        } else if let Some(first) = nodes[0].plain.as_ref().filter(|_| uses_tls)
            && nodes.iter().all(|node| {
                node.plain.as_ref().is_some_and(|it| {
                    it.port == first.port && it.host.as_deref().is_none_or(ensemble::is_local)
                })
            })
        {
            self.definition
                .environment("zookeeper-status-port", &first.port.to_string());
        }
        let mut ports = Vec::new();
        for node in nodes {
            let Some(listener) = (if uses_tls { &node.secure } else { &node.plain }) else {
                return Err(setting::file_error(
                    &node.settings,
                    format!("server {} has no port for clients", node.id),
                )
                .help(
                    "set `clientPort`, or end each `server.N` line with its port, as in `;2181`",
                ));
            };
            ports.push(i64::from(listener.port));
            if is_loopback(listener) {
                self.open_to_clients(&mut node.settings);
            }
        }
        self.definition.set(&["extra-ports"], false);
        if ports.iter().all(|port| *port == ports[0]) {
            self.definition.set(&["port"], ports[0])
        } else {
            self.definition.set(&["port"], ports)
        }
        Ok(())
    }

    /// A new `client` drops the inherited keys that describe it, although the program is the same.
    fn use_tls_client(&mut self) {
        let base = systems::find("zookeeper").expect("a built-in system");
        let base: toml::Table = base
            .definition_text()
            .1
            .parse()
            .expect("a built-in definition is valid");
        for key in ["functions", "probe"] {
            self.definition.set(&[key], base[key].clone());
        }
        let client = format!("{} --tls", base["client"].as_str().unwrap_or_default());
        for key in ["client", "status"] {
            self.definition.set(&[key], certificates::client(&client));
        }
        self.definition.set(&["diagnose"], false);
    }

    fn open_to_clients(&mut self, settings: &mut [Setting]) {
        for setting in settings {
            if setting.key.ends_with("lientPortAddress") {
                setting.value = setting
                    .value
                    .expose()
                    .replace("127.0.0.1", "0.0.0.0")
                    .into();
            } else if ensemble::is_membership(&setting.key) {
                setting.value = setting
                    .value
                    .expose()
                    .replace(";127.0.0.1:", ";0.0.0.0:")
                    .into();
            }
        }
        self.definition.note(NoteKind::Replaced, "The client port listens on every address and not only on loopback, because the clients run on other nodes.");
    }

    /// Replaces paths, certificates and passwords, and leaves out what the copy cannot have.
    fn adapt(&mut self, settings: &[Setting]) -> Result<Vec<Setting>, SpecError> {
        let data_dir = setting::value(settings, "dataDir").map(Path::new);
        let mut adapted = Vec::new();
        for setting in settings {
            let key = setting.key.as_str();
            // The server runs in the node's directory, whose path would need quotes in an option.
            let Some(mut copied) = self.rewriter.rewrite(setting, "tls") else {
                continue;
            };
            if !key.starts_with("data") && key != "dynamicConfigFile" {
                unknown::refuse(&copied)?;
            }
            match key {
                "dataLogDir" if data_dir != Some(Path::new(setting.value.expose())) => {
                    copied.value = in_node("data/log").into();
                }
                "dataDir" | "dataLogDir" => copied.value = in_node("data/state").into(),
                "dynamicConfigFile" => copied.value = in_node(DYNAMIC_FILE).into(),
                _ if key.ends_with(".ciphersuites") => {
                    self.definition.note(
                        NoteKind::Replaced,
                        format!("The cipher suites include {CIPHER_SUITE}, which the generated key needs."),
                    );
                    copied.value = format!("{},{CIPHER_SUITE}", setting.value.expose()).into();
                }
                _ => {}
            }
            if let Kind::Certificate(_) = self.rewriter.kind(setting) {
                self.has_certificates = true;
                adapted.push(Setting::new(key.replace(".location", ".type"), "PEM"));
            }
            adapted.push(copied);
        }
        self.add_trust_stores(&mut adapted);
        Ok(adapted)
    }

    /// Without a trust store, ZooKeeper relies on the authorities of the JVM, which lack the generated one.
    fn add_trust_stores(&mut self, settings: &mut Vec<Setting>) {
        for prefix in ["ssl", "ssl.quorum"] {
            let key = format!("{prefix}.trustStore.location");
            if properties::effective(settings, &format!("{prefix}.keyStore.location")).is_none()
                || properties::effective(settings, &key).is_some()
            {
                continue;
            }
            self.definition.note(
                NoteKind::Assumed,
                format!("The JVM trusts the certificates, since {key} is not set."),
            );
            settings.push(Setting::new(format!("{prefix}.trustStore.type"), "PEM"));
            settings.push(Setting::new(key, "tls/ca.pem"));
        }
    }

    fn add_files(&mut self, nodes: &[Node]) {
        let texts = Vec::from_iter(nodes.iter().map(|node| {
            let pointer =
                setting::last(&node.settings, "dynamicConfigFile").and_then(|it| it.place.as_ref());
            let mut main = String::new();
            let mut dynamic = String::new();
            for setting in node.settings.iter().filter(|it| !jvm::is_option(&it.key)) {
                // A setting in the wrong file stays there, because it stops the server.
                let is_dynamic = pointer.is_some_and(|pointer| match &setting.place {
                    Some(place) if !place.is_derived && !pointer.is_derived => {
                        place.file != pointer.file
                    }
                    _ => ensemble::is_membership(&setting.key),
                });
                let text = if is_dynamic { &mut dynamic } else { &mut main };
                let value = self.definition.admit(
                    &setting.key,
                    setting.value.expose(),
                    properties::escape_value,
                );
                *text += &(properties::line(&setting.key, &value) + "\n");
            }
            [main, dynamic, node.id.to_string()]
        }));
        for (index, name) in ["zoo.cfg", DYNAMIC_FILE, "myid"].into_iter().enumerate() {
            let text = template::per_node(&Vec::from_iter(
                texts.iter().map(|it| template::literal(&it[index])),
            ));
            if !text.is_empty() {
                self.definition.set(&["files", name], text);
            }
        }
    }

    fn add_start(&mut self, nodes: &[Node], settings: &[Setting]) {
        let mut common = String::new();
        if self.has_certificates {
            certificates::add_to(&mut self.definition);
            common += &certificates::write("tls", &[]);
        }
        common += &START.replace("HEAP", &self.heap_megabytes.to_string());
        let mut own_options = Vec::new();
        for node in nodes {
            let mut options = String::new();
            for option in node.settings.iter().filter(|it| jvm::is_option(&it.key)) {
                options += " \\\n    ";
                options += &match option.value.expose() {
                    "" => template::word(&option.key),
                    value => self.definition.assignment(&option.key, value),
                };
            }
            own_options.push(options);
        }
        let mut start = common + &template::per_node(&own_options);
        for option in jaas::add_to(&mut self.definition, settings, &mut self.rewriter.passwords) {
            start += &format!(" \\\n    {}", template::word(&option));
        }
        start += " \\\n    org.apache.zookeeper.server.quorum.QuorumPeerMain ./zoo.cfg\n";
        self.definition.set(&["start"], start);
    }

    fn add_notes(&mut self) {
        self.definition.note(NoteKind::Replaced, format!("Each server starts with empty data directories on one disk, a heap of {} MB and no AdminServer.", self.heap_megabytes));
        if self.has_certificates {
            self.definition.note(
                NoteKind::Replaced,
                "The key stores and trust stores are generated PEM files.",
            );
        }
        self.rewriter.add_notes(&mut self.definition);
    }
}

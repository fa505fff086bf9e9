//! Writes the system that runs each member's settings, with its own paths and certificates.

use std::collections::BTreeSet;

use params::SpecError;

use super::super::certificates::CIPHER_SUITE;
use super::super::definition::Definition;
use super::super::hosts::{self, Address};
use super::super::product::Product;
use super::super::rewriter::Rewriter;
use super::super::{Layout, NoteKind, Setting, SystemCopy, certificates, template, unknown};
use super::member::{Member, Syntax, flag_name};
use super::membership::Membership;
use super::{Etcd, remedies};
use privacy::vocabulary::Vocabulary;

const BASE: &str = r#"
data = "data"
version = "etcd --version"
diagnose = false
membership = false
"#;

/// With auto-TLS, etcd uses the certificates that it finds in `fixtures`. The test's clients could
/// not verify those that it makes itself.
const AUTO_TLS: &str = "[ -e tls/peer ] || { ln -s . tls/peer; ln -s . tls/client; }
[ -e data/etcd/fixtures ] || { mkdir -p -m 700 data/etcd; ln -s ../../tls data/etcd/fixtures; }
";

/// etcd 3.4 logs a line for each setting, and later versions one JSON object.
const PRINT_SETTINGS: &str = r#"sed -n 's/.*: heartbeat = /heartbeat-interval /p; s/.*: election = /election-timeout /p; s/.*: snapshot count = /snapshot-count /p' ./*.log
grep -h 'starting an etcd server' ./*.log | tr -d '"}' | tr ,: '\n '"#;

pub fn build(
    members: &[Member],
    layout: &Layout,
    vocabulary: &Vocabulary,
) -> Result<SystemCopy, SpecError> {
    let mut definition = Definition::extending("etcd", layout.version.as_deref(), vocabulary);
    definition.merge(BASE);
    definition.note(NoteKind::Assumed, "No member of the copy is a learner, and users need no password: etcd keeps both in its data, not in its settings.");
    let membership = Membership::of(members, layout.servers, &mut definition)?;
    let names = membership.names();
    for name in &names {
        definition.allow(name);
    }
    let mut rewriter = Rewriter::new(&Etcd);
    let mut starts = Vec::new();
    let mut documents = Vec::new();
    let mut endpoints = Vec::new();
    let mut grpc_ports = Vec::new();
    let mut peer_ports = BTreeSet::new();
    let mut uses_tls = false;
    let mut tunings = Vec::new();
    for node in 0..names.len() {
        let mut member = membership.settings_of(node, &mut definition)?;
        tunings.push(Etcd.tuning(&member.settings));
        definition.expect_settings(PRINT_SETTINGS, logged_settings(&member));
        replace_directories(&mut member, &mut definition);
        admit_clients(&mut member, &mut definition);
        member.settings = kept_settings(&member, &mut rewriter, &mut definition)?;
        endpoints.extend(client_endpoint(&member)?);
        grpc_ports.push(separate_grpc_port(&member)?);
        peer_ports.extend(
            member
                .urls("listen-peer-urls")?
                .iter()
                .filter_map(|url| url.port.map(i64::from)),
        );
        let certificates = certificate_commands(&member, &mut definition);
        uses_tls |= !certificates.is_empty();
        starts.push(certificates + &command(&member, &mut definition));
        member
            .settings
            .retain(|setting| Syntax::of(&setting.key) == Syntax::Yaml);
        documents.push(definition.yaml(&member.settings));
    }
    rewriter.add_notes(&mut definition);
    definition.compare_members(&tunings);
    definition.set(&["start"], template::per_node(&starts));
    if documents.iter().any(|document| !document.is_empty()) {
        definition.set(&["files", "etcd.yml"], template::per_node(&documents));
    }
    if uses_tls {
        certificates::add_to(&mut definition);
        definition.note(
            NoteKind::Replaced,
            "Certificates and keys are generated, and have one authority.",
        );
    }
    if endpoints
        .iter()
        .any(|url| url.scheme != endpoints[0].scheme)
    {
        return Err(members[0]
            .error(
                "listen-client-urls",
                "only some members serve their clients with TLS",
            )
            .help("pass the files of one kind of member"));
    }
    if uses_tls && endpoints[0].scheme.as_deref() == Some("https") {
        definition.set(
            &["client"],
            certificates::client("{{schism | quote}} client etcd"),
        );
        definition.set(&["status"], false);
        definition.set(&["probe"], "write");
    }
    let ports = Vec::from_iter(endpoints.iter().filter_map(|url| url.port.map(i64::from)));
    if ports.iter().all(|port| *port == ports[0]) {
        definition.set(&["port"], ports[0])
    } else {
        definition.set(&["port"], ports)
    }
    definition.set(&["extra-ports"], Vec::from_iter(peer_ports));
    for (number, port) in (1..).zip(grpc_ports) {
        if let Some(port) = port {
            definition.environment(&format!("grpc-port-{number}"), &port.to_string());
        }
    }
    add_procedures(&mut definition, &endpoints[0]);
    let timeout = members
        .iter()
        .map(Member::election_timeout_ms)
        .fold(1, u64::max);
    definition.set(
        &["params", "election-timeout"],
        format!("{}ms", timeout.min(remedies::ELECTION_TIMEOUT_MS_MAX)),
    );
    for table in ["params", "ranges", "affects", "faults", "files"] {
        definition.remove_inherited(table, &[]);
    }
    for warning in remedies::warnings(members, layout) {
        definition.note(NoteKind::Warning, warning);
    }
    for (defect, text) in remedies::defects(members) {
        definition.note(NoteKind::Defect(defect), text);
    }
    Ok(definition.finish(names))
}

fn add_procedures(definition: &mut Definition, endpoint: &Address) {
    let options = if endpoint.scheme.as_deref() == Some("https") {
        "https://${SERVER:-{{ip}}:${GRPC_PORT_{{index}}:-{{port}}}} --cacert tls/ca.pem --cert tls/cert.pem --key tls/key.pem"
    } else {
        "http://${SERVER:-{{ip}}:${GRPC_PORT_{{index}}:-{{port}}}}"
    };
    definition.merge(include_str!("switchover.toml"));
    definition.merge(include_str!("replace.toml"));
    definition.set(
        &["files", "etcdctl.sh"],
        format!("exec etcdctl --endpoints {options} \"$@\"\n"),
    );
}

fn replace_directories(member: &mut Member, definition: &mut Definition) {
    for (name, path) in [("data-dir", "data/etcd"), ("wal-dir", "data/wal")] {
        let key = member.key(name);
        if member.value(name).is_some() || name == "data-dir" {
            member.replace(name, path);
            definition.note(
                NoteKind::Replaced,
                format!("{key} is {path} in the node's directory."),
            );
        }
    }
}

/// Turns on what the test's clients and the generated certificates need.
fn admit_clients(member: &mut Member, definition: &mut Definition) {
    const GATEWAY: &str = "enable-grpc-gateway";
    let key = member.key(GATEWAY);
    // The gateway is on by default, except in a YAML file.
    if !member.is_on(GATEWAY) && (member.get(GATEWAY).is_some() || Syntax::of(&key) == Syntax::Yaml)
    {
        member.set(GATEWAY, "true");
        definition.note_about(
            NoteKind::Replaced,
            vec![key.to_string()],
            format!("{key} is true, because the test's clients use the JSON gateway."),
        );
    }
    if let Some(suites) = member
        .get("cipher-suites")
        .filter(|suites| suites.value != "[]")
        .cloned()
        && !member
            .settings
            .iter()
            .any(|setting| setting.value.contains(CIPHER_SUITE))
    {
        if suites.key.ends_with(']') {
            member.settings.push(Setting::new(
                format!("cipher-suites[{}]", member.settings.len()),
                CIPHER_SUITE,
            ))
        } else {
            member.set(
                "cipher-suites",
                &format!("{},{CIPHER_SUITE}", suites.value.expose()),
            )
        }
        definition.note(
            NoteKind::Replaced,
            format!("The cipher suites include {CIPHER_SUITE}, which the generated key needs."),
        );
    }
}

/// The settings that are in effect, without the user's files and secrets.
fn kept_settings(
    member: &Member,
    rewriter: &mut Rewriter,
    definition: &mut Definition,
) -> Result<Vec<Setting>, SpecError> {
    let mut seen = BTreeSet::new();
    let mut kept = Vec::new();
    for setting in member.settings.iter().rev() {
        let key = setting.key.as_str();
        if !seen.insert(key) || (setting.value.is_empty() && Syntax::of(key) == Syntax::Variable) {
            continue;
        }
        let Some(mut setting) = rewriter.rewrite(setting, "tls") else {
            continue;
        };
        if flag_name(key).ends_with("allowed-hostname")
            && !matches!(setting.value.expose(), "" | "[]" | "localhost")
        {
            setting.value = "localhost".into();
            definition.note_about(
                NoteKind::Replaced,
                vec![key.to_string()],
                format!("{key} has a generated value."),
            );
        }
        unknown::refuse(&setting)?;
        kept.push(setting);
    }
    kept.reverse();
    Ok(kept)
}

/// The settings that a server logs when it starts.
fn logged_settings(member: &Member) -> Vec<Setting> {
    let logged = [
        "heartbeat-interval",
        "election-timeout",
        "initial-election-tick-advance",
        "snapshot-count",
        "max-request-bytes",
        "pre-vote",
    ];
    let given = |name| Some(Setting::new(name, member.value(name)?));
    logged.into_iter().filter_map(given).collect()
}

/// The listener at which the test's clients find the JSON gateway.
fn client_endpoint(member: &Member) -> Result<Option<Address>, SpecError> {
    let urls = [
        member.urls("listen-client-http-urls")?,
        member.urls("listen-client-urls")?,
    ];
    Ok(urls
        .into_iter()
        .flatten()
        .find(|url| !hosts::is_loopback(&url.host)))
}

/// The port that etcdctl and the usual drivers need, if the gateway has another.
fn separate_grpc_port(member: &Member) -> Result<Option<u16>, SpecError> {
    if member.urls("listen-client-http-urls")?.is_empty() {
        return Ok(None);
    }
    let mut urls = member.urls("listen-client-urls")?.into_iter();
    let reachable = urls.find(|url| !hosts::is_loopback(&url.host));
    Ok(reachable.and_then(|url| url.port))
}

/// The commands that write a member's certificates, if it has any.
fn certificate_commands(member: &Member, definition: &mut Definition) -> String {
    let is_automatic = member.is_on("auto-tls") || member.is_on("peer-auto-tls");
    if !is_automatic
        && !member
            .settings
            .iter()
            .any(|setting| setting.value.starts_with("tls/"))
    {
        return String::new();
    }
    let allowed = member
        .value("peer-cert-allowed-cn")
        .or(member.value("peer-allowed-cn"));
    let common_name = allowed.and_then(|names| names.split(',').next());
    let common_name = common_name
        .map(|name| definition.admit("peer-cert-allowed-cn", name, params::shell::quote));
    certificates::write("tls", common_name.as_deref().as_slice())
        + if is_automatic { AUTO_TLS } else { "" }
}

fn command(member: &Member, definition: &mut Definition) -> String {
    let mut words = |syntax| {
        let mut words = String::new();
        for setting in &member.settings {
            if Syntax::of(&setting.key) == syntax {
                words += " \\\n    ";
                words += &definition.assignment(&setting.key, setting.value.expose());
            }
        }
        let state = member.key("initial-cluster-state");
        if Syntax::of(&state) == syntax {
            let assignment = template::word(&format!("{state}=existing"));
            words += &format!(" \\\n    $([ ! -e replaced ] || echo {assignment})");
        }
        words
    };
    let flags = match Syntax::of(&member.key("name")) {
        Syntax::Yaml => " --config-file etcd.yml".to_owned(),
        _ => words(Syntax::Flag),
    };
    format!(
        "echo $$ >pid\nexec {{{{schism | quote}}}} isolate -- env{} etcd{flags}\n",
        words(Syntax::Variable)
    )
}

//! Assembles the system: its services, their files, the client's settings and the time bounds.

use std::collections::{BTreeMap, BTreeSet};

use super::super::definition::Definition;
use super::super::fork::Fork;
use super::super::product::Product;
use super::super::rewriter::Rewriter;
use super::super::{Layout, NoteKind, Setting, SystemCopy, certificates, template};
use super::directive::Program;
use super::render::{Access, Rendered, Renderer};
use super::topology::{Server, Topology};
use super::{Sentinel, procedures, warnings, words};
use crate::volume::Volume;
use privacy::vocabulary::Vocabulary;

const SERVICES: [(Program, &str); 2] = [(Program::Redis, "redis"), (Program::Sentinel, "sentinel")];

pub fn build(
    topology: &Topology<'_>,
    fork: Option<&Fork>,
    layout: &Layout,
    vocabulary: &Vocabulary,
) -> SystemCopy {
    let mut definition =
        Definition::extending("redis-sentinel", layout.version.as_deref(), vocabulary);
    add_services(&mut definition, topology);
    add_ports(&mut definition, topology);
    compare_members(&mut definition, topology);
    definition.compare_hosts(&topology.hosts());
    definition.environment("primary-name", topology.group());
    definition.environment("keep-connections", "yes");

    let down_after_ms = topology.down_after_ms();
    definition.set(
        &["params", "election-timeout"],
        format!("{down_after_ms}ms"),
    );
    // After a failed attempt, a sentinel waits for twice the failover timeout.
    let recovery_ms = 30_000 + down_after_ms + 2 * topology.failover_timeout_ms();
    definition.set(&["params", "recovery-time"], format!("{recovery_ms}ms"));

    if let Some(fork) = fork {
        definition.set(&["params", "bin"], fork.program);
    }
    definition.remove_inherited("params", &["bin", "wait"]);
    for table in ["ranges", "faults", "files"] {
        definition.remove_inherited(table, &[]);
    }
    definition.set(&["diagnose"], false);

    for note in &topology.notes {
        definition.note(note.kind, &note.text);
    }
    if let Some(text) = data_limit(topology, layout.volume) {
        definition.note(NoteKind::Limit, text);
    }
    for text in warnings::list(topology) {
        definition.note(NoteKind::Warning, text);
    }
    let sentinels = topology.servers(Program::Sentinel);
    let borrows_id = |server: &&Server<'_>| {
        !server.owns_file && server.id.is_none() && !server.file.value("sentinel myid").is_empty()
    };
    if let Some(server) = sentinels.iter().find(borrows_id) {
        definition.note(NoteKind::Assumed, format!("{} is the file of one host, so the other sentinels have another `sentinel myid`. Pass their files to check that.", server.file.name()));
    }
    definition.note(
        NoteKind::Assumed,
        "Half of the clients ask a sentinel for the primary before each write. The others keep their connection without a timeout, as redis-py before 8.0 does by default. None uses WAIT.",
    );
    definition.finish(topology.members())
}

fn compare_members(definition: &mut Definition, topology: &Topology<'_>) {
    let tuning = |server: Server<'_>| {
        let lines = server.file.directives.iter();
        Sentinel.tuning(&Vec::from_iter(lines.map(|line| line.setting.clone())))
    };
    let mut members = Vec::new();
    for node in &topology.nodes {
        members.push(SERVICES.map(|(program, _)| node.server(program).map(tuning)));
    }
    definition.compare_members(&members);
}

fn add_services(definition: &mut Definition, topology: &Topology<'_>) {
    let has_tls = SERVICES
        .iter()
        .flat_map(|(program, _)| topology.files(*program))
        .any(|file| file.has_tls_port() || file.is_on("tls-replication"));
    if has_tls {
        certificates::add_to(definition);
        definition.set(
            &["client"],
            certificates::client("/usr/bin/python3 client.py {{wait}}"),
        );
        definition.merge("status = false\nprobe = 'add'");
        let functions = "acquire renew release add final-read replica-state status delete-prefix check-access fill";
        definition.set(&["functions"], Vec::from_iter(functions.split(' ')));
    }
    let mut renderer = Renderer::new(topology, Rewriter::new(&Sentinel));
    let mut access: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for (program, service) in SERVICES {
        let mut scripts = Vec::new();
        let mut configurations = Vec::new();
        let mut acls = Vec::new();
        for (at, node) in topology.nodes.iter().enumerate() {
            let server = node.server(program);
            let rendered = server.map_or_else(Rendered::default, |server| {
                renderer.render(at, server, service, definition)
            });
            configurations.push(template::literal(&rendered.configuration));
            acls.push(template::literal(&rendered.acl));
            if let Some(server) = server {
                let certificates =
                    has_tls.then(|| certificates::write(&format!("{service}-tls"), &[]));
                scripts.push(certificates.unwrap_or_default() + &start_script(server, service));
                access
                    .entry(service)
                    .or_default()
                    .insert(format!("n{}", at + 1), rendered.access);
            } else {
                scripts.push(
                    "exec sleep infinity # This host runs only the other service.\n".to_owned(),
                );
            }
        }
        definition.set(&["services", service], template::per_node(&scripts));
        definition.set(
            &["files", &format!("{service}.conf")],
            template::per_node(&configurations),
        );
        if acls.iter().any(|acl| !acl.is_empty()) {
            definition.set(
                &["files", &format!("{service}.acl")],
                template::per_node(&acls),
            );
        }
    }
    if let Some(sentinels) = access.get("sentinel") {
        procedures::add(definition, sentinels);
    }
    for (at, node) in topology.nodes.iter().enumerate() {
        let mut script = String::new();
        let mut expected = Vec::new();
        for (program, service) in SERVICES {
            if let Some(server) = node.server(program) {
                let access = &access[service][&format!("n{}", at + 1)];
                script += &print_settings(program, access);
                expected.extend(reported_settings(server, topology.group()));
            }
        }
        definition.expect_settings(&script, expected);
    }
    renderer.rewriter.add_notes(definition);
    definition.environment("redis-servers", &serde_json::json!(access).to_string());
    for ((kind, text), names) in renderer.notes {
        let names = Vec::from_iter(names);
        let text = format!("{text}: {}.", names.join(", "));
        definition.note_about(kind, names, text);
    }
}

fn print_settings(program: Program, access: &Access) -> String {
    let request = match program {
        Program::Redis => access.command("redis", "{{ip}}", "CONFIG") + " GET '*'",
        Program::Sentinel => access.sentinel_command("{{ip}}") + " master \"$PRIMARY_NAME\"",
    };
    request + " | paste -d ' ' - -\n"
}

/// The settings by the names under which the server reports them.
fn reported_settings(server: Server<'_>, group: &str) -> Vec<Setting> {
    let mut reported = Vec::new();
    for directive in &server.file.directives {
        let name = directive.name.as_str();
        let is_tunable = Sentinel.is_resettable(&directive.setting);
        let (name, value) = match (server.file.program, &directive.args[..]) {
            // Redis lowers `maxclients` to what the host's limit of open files allows.
            (Program::Redis, [value]) if is_tunable && name != "maxclients" => (name, value),
            (Program::Sentinel, [of, _, _, quorum])
                if of == group && name == "sentinel monitor" =>
            {
                ("quorum", quorum)
            }
            (Program::Sentinel, [of, value]) if of == group && is_tunable => {
                (name.trim_start_matches("sentinel "), value)
            }
            _ => continue,
        };
        reported.push(Setting::new(name, value.as_str()));
    }
    reported
}

/// Both programs keep their state in their configuration file, so it belongs below `data`.
fn start_script(server: Server<'_>, service: &str) -> String {
    let file = format!("data/{service}/{service}.conf");
    let mut first_start = format!("mkdir -p data/{service}; cp {service}.conf {file}");
    let mut flag = "";
    if server.file.program == Program::Sentinel {
        let change = procedures::change_identity(&file, server.file.port_name(), server.port());
        // A sentinel that starts before the replicas have connected finds them only after 10 s.
        first_start = format!("sleep 1; {first_start}; {change}");
        flag = " --sentinel";
    }
    format!(
        "[ -f {file} ] || {{ {first_start}; }}\n\
         echo $$ >{service}.pid\n\
         exec {{{{schism | quote}}}} isolate -- {{{{bin | quote}}}} {file}{flag}\n"
    )
}

/// How much data a replica can receive before the primary's buffer of the writes meanwhile is full.
fn data_limit(topology: &Topology<'_>, volume: Volume) -> Option<String> {
    const WRITTEN_BYTES_PER_SECOND: u64 = 1_000_000;
    let primary = topology.nodes[0].server(Program::Redis)?.file;
    let mut limits = primary.named("client-output-buffer-limit");
    limits.retain(|line| ["replica", "slave"].contains(&&*line.arg(0).to_lowercase()));
    let [hard, soft, soft_s] = match limits.last() {
        Some(line) => [1, 2, 3].map(|index| words::bytes(line.arg(index)).unwrap_or(0)),
        None => [256 << 20, 64 << 20, 60],
    };
    let mut full_after_s = Vec::new();
    if hard > 0 {
        full_after_s.push(hard / WRITTEN_BYTES_PER_SECOND);
    }
    if soft > 0 {
        full_after_s.push(soft_s.saturating_add(soft / WRITTEN_BYTES_PER_SECOND));
    }
    let seconds = full_after_s.into_iter().min()?;
    let megabits = volume.stated_bits_per_second() as f64 / 1e6;
    let megabytes = (seconds as f64 * megabits / 8.0).floor();
    Some(format!(
        "A replica must receive all data before new writes fill its client-output-buffer-limit, which takes {seconds} s at 1 MB/s: at most {megabytes} MB at {megabits} Mbit/s. With more, its synchronization starts again and again."
    ))
}

fn add_ports(definition: &mut Definition, topology: &Topology<'_>) {
    let port = |server: Server<'_>| i64::from(server.port());
    let main = topology.nodes.iter().filter_map(|node| {
        node.server(Program::Redis)
            .or(node.server(Program::Sentinel))
    });
    // A list also fixes the number of servers, as the files do.
    definition.set(&["port"], Vec::from_iter(main.map(port)));
    let extra = BTreeSet::from_iter(topology.servers(Program::Sentinel).into_iter().map(port));
    definition.set(&["extra-ports"], Vec::from_iter(extra));
}

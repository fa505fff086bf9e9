//! Writes `system.toml` and `suite.toml`.

use std::collections::BTreeSet;

use params::Params;
use systems::init::{self, Files, LANGUAGES, Language};
use toml::{Table, Value};

use super::group::{self, ServiceGroup};
use super::hosts::Hosts;
use super::product::KnownProduct;
use super::project::Omissions;
use super::references::VariableReferences;
use super::script::StartScripts;
use super::sentinels;
use super::service::Service;
use super::text::WORD;
use crate::functions::missing_required_functions;
use privacy::withheld;
use privacy::withheld::Withheld;

/// The candidate workloads for the suite; the first that the built-in client supports is used.
const WORKLOADS: &[&str] = &["register", "set", "append", "status"];

pub struct Conversion {
    /// The built-in system that the image was recognized as.
    pub product: Option<&'static str>,
    /// The system's directory. Its `suite.toml` has no name yet.
    pub files: Files,
    /// A list of the nodes, and of everything that was not converted.
    pub summary: String,
    pub withheld: Withheld,
    /// The image of the servers.
    pub image: String,
}

/// The client's settings, parameters and files in a generated system definition.
struct ClientDefinition {
    keys: Table,
    software: Table,
    params: Table,
    files: Files,
    /// The workload that the built-in client supports; `None` for a client scaffold.
    workload: Option<&'static str>,
}

pub(super) fn render_conversion(
    groups: &[ServiceGroup],
    hosts: &Hosts,
    references: &VariableReferences,
    language: Option<&Language>,
    mut omissions: Omissions,
    withheld: Withheld,
) -> Conversion {
    let servers = &groups[0].services;
    let product = groups[0].product;
    let mut client = choose_client(product, language, &mut omissions);
    let keys = &mut client.keys;
    keys.insert("nodes".to_owned(), (servers.len() as i64).into());
    keys.extend(client_port_setting(servers, &mut omissions).map(|port| ("port".to_owned(), port)));
    let stages = group::start_order(groups);
    if !stages.is_empty() {
        keys.insert("start-order".to_owned(), stages.into());
    }
    let mut scripts = StartScripts::new(groups, references, withheld);
    let services = render_services(groups, &mut scripts);
    if scripts.withheld.has_placeholders() {
        keys.insert("withheld".to_owned(), withheld::COMMAND.into());
    }
    if let Some(description) = scripts.withheld.description() {
        omissions.add("values", description);
    }
    let mut system = client.keys.to_string() + &services;
    let hosts = Table::try_from(hosts).expect("lists of strings");
    system += &render_table("hosts", hosts);
    system += &render_table("software", client.software);
    let params = render_table("params", client.params);
    system += &params;
    let election_timeout_ms = match sentinels::of(groups).first() {
        Some(sentinel) => Some(sentinels::down_after_ms(sentinel)),
        None => product.and_then(|product| product.election_timeout_ms(&servers[0])),
    };
    if let Some(ms) = election_timeout_ms {
        if params.is_empty() {
            system += "\n[params]\n";
        }
        system += &format!(
            "election-timeout = \"{ms}ms\"  # sets fault durations only: keep it equal to the servers' setting\n"
        );
    }
    if !scripts.files.is_empty() {
        system += "\n[files]\n";
    }
    for (name, text) in &scripts.files {
        system += &format!("\"{name}\" = {}\n", multiline_string(text));
    }
    let mut files = client.files;
    files.push((
        "suite.toml".to_owned(),
        render_suite(servers, product, client.workload),
    ));
    let tables = render_environment(groups, &scripts.references, references, &mut omissions);
    note_variables_with_static_addresses(groups, &scripts.references, references, &mut omissions);
    let summary = render_summary(groups, &omissions);
    let comment: String = summary
        .lines()
        .flat_map(|line| ["# ", line, "\n"])
        .collect();
    files.push((
        "system.toml".to_owned(),
        withheld::heading("Converted from a Compose file.")
            + &format!("{comment}\n{system}{tables}"),
    ));
    Conversion {
        product: product.map(|product| product.name),
        files,
        summary,
        withheld: scripts.withheld,
        image: servers[0].image.clone(),
    }
}

/// A TOML table with its header; nothing if it is empty.
fn render_table(name: &str, entries: Table) -> String {
    if entries.is_empty() {
        String::new()
    } else {
        format!("\n[{name}]\n{entries}")
    }
}

/// The value of `port`: one client port if all servers share it, or else a list.
fn client_port_setting(servers: &[Service], omissions: &mut Omissions) -> Option<Value> {
    let Some(first) = servers.iter().find_map(|server| server.port) else {
        omissions.add(
            &servers[0].name,
            "no client port is declared: set `port` in system.toml",
        );
        return None;
    };
    let ports: Vec<i64> = servers
        .iter()
        .map(|server| server.port.unwrap_or(first).into())
        .collect();
    Some(if ports.iter().all(|&port| port == i64::from(first)) {
        ports[0].into()
    } else {
        ports.into()
    })
}

/// Renders `start` if there are only servers, or else `[services]` and `[roles]`.
fn render_services(groups: &[ServiceGroup], scripts: &mut StartScripts<'_>) -> String {
    let mut start = |group: &ServiceGroup| {
        format!(
            "start = {}\n",
            multiline_string(&scripts.group_start_script(&group.services))
        )
    };
    if let [servers] = groups {
        return start(servers);
    }
    let mut text = format!("\n[services.server]\n{}", start(&groups[0]));
    let needed = group::mark_groups_needed_by_servers(groups);
    for (group, is_needed) in groups.iter().zip(needed).skip(1) {
        let role = &group.role;
        let mut keys = Table::new();
        keys.insert("nodes".to_owned(), (group.services.len() as i64).into());
        keys.insert("image".to_owned(), group.services[0].image.as_str().into());
        if !is_needed && !sentinels::is_sentinel(&group.services[0]) {
            keys.insert("quorum".to_owned(), 0.into());
        }
        if let Some(port) = group
            .readiness_port()
            .filter(|_| groups.iter().any(|other| other.starts_after(group)))
        {
            keys.insert("ports".to_owned(), vec![i64::from(port)].into());
        }
        text += &render_table(&format!("roles.{role}"), keys);
        text += &format!("\n[services.{role}]\non = \"{role}\"\n{}", start(group));
    }
    text
}

/// The table `[environment]`, with a command for each reference.
fn render_environment(
    groups: &[ServiceGroup],
    used: &BTreeSet<String>,
    references: &VariableReferences,
    omissions: &mut Omissions,
) -> String {
    let mut environment = Table::new();
    for (name, reference) in references.0.iter().filter(|(name, _)| used.contains(*name)) {
        environment.insert(name.to_lowercase(), reference.command.as_str().into());
        omissions.add(&reference.variable, "each run reads the value again");
    }
    let sentinels = sentinels::of(groups);
    if !sentinels.is_empty() {
        let servers = sentinels::servers_for_client(&groups[0].services, &sentinels);
        let command = format!("printf %s {}", params::shell::quote(&servers));
        environment.insert("redis-servers".to_owned(), command.into());
    }
    render_table("environment", environment)
}

/// Lists the references whose values name a node by its static address, which cannot be replaced.
fn note_variables_with_static_addresses(
    groups: &[ServiceGroup],
    used: &BTreeSet<String>,
    references: &VariableReferences,
    omissions: &mut Omissions,
) {
    let services = groups.iter().flat_map(|group| &group.services);
    let addresses: BTreeSet<&str> = services
        .flat_map(|service| &service.addresses)
        .map(String::as_str)
        .collect();
    for reference in used.iter().filter_map(|name| references.0.get(name)) {
        if WORD
            .find_iter(&reference.value)
            .any(|word| addresses.contains(word.as_str()))
        {
            omissions.add(
                &reference.variable,
                "its value has a static address, but nodes get other ones: use a host name",
            );
        }
    }
}

/// Chooses the product's built-in client, or else a client scaffold.
fn choose_client(
    product: Option<&KnownProduct>,
    language: Option<&Language>,
    omissions: &mut Omissions,
) -> ClientDefinition {
    let Some(system) = product
        .filter(|_| language.is_none())
        .and_then(|product| systems::find(product.name))
    else {
        omissions.add(
            "client",
            "it is a scaffold: adapt it to your system's API (see `schism docs systems`), or observe an application with `[events]`",
        );
        let language = language.unwrap_or(&LANGUAGES[0]);
        let mut software = language.software();
        if !software.is_empty() {
            software.insert("client-only".to_owned(), true.into());
        }
        return ClientDefinition {
            keys: Table::from_iter([("client".to_owned(), language.command().into())]),
            software,
            params: Table::new(),
            files: language.files(),
            workload: None,
        };
    };
    let definition = system.folder().text("system.toml");
    let mut keys: Table = definition
        .and_then(|text| text.parse().ok())
        .unwrap_or_default();
    let mut params = keys
        .get("params")
        .and_then(Value::as_table)
        .cloned()
        .unwrap_or_default();
    let command = keys
        .get("client")
        .and_then(Value::as_str)
        .unwrap_or_default();
    params.retain(|name, _| command.contains(&name.replace('-', "_")));
    let is_built = keys
        .get("software")
        .is_some_and(|it| it.get("build").is_some());
    keys.retain(|key, _| {
        matches!(key, "client" | "status" | "bad-log" | "functions" | "probe")
            || (key == "software" && is_built)
    });
    // The servers come from the image.
    let software = match keys.remove("software") {
        Some(Value::Table(mut software)) => {
            software.insert("client-only".to_owned(), true.into());
            software
        }
        _ => Table::new(),
    };
    let packages = system
        .packages()
        .iter()
        .filter(|name| name.starts_with("python3"));
    let packages: Vec<String> = packages.cloned().collect();
    if !packages.is_empty() {
        keys.insert("packages".to_owned(), packages.into());
    }
    let mut files = init::files_of(&system);
    files.retain(|(name, _)| !name.ends_with(".toml"));
    let can = system.functions().unwrap_or_default();
    let is_supported = |name: &&str| {
        workloads::find(name)
            .is_some_and(|workload| missing_required_functions(&can, workload).is_empty())
    };
    let workload = WORKLOADS.iter().copied().find(is_supported);
    ClientDefinition {
        keys,
        software,
        params,
        files,
        workload,
    }
}

fn render_summary(groups: &[ServiceGroup], omissions: &Omissions) -> String {
    let nodes = |group: &ServiceGroup| {
        let nodes = group
            .services
            .iter()
            .map(|service| format!("{} = {}", service.node, service.name));
        nodes.collect::<Vec<_>>().join(", ")
    };
    let mut lines = vec![format!("Nodes: {}", nodes(&groups[0]))];
    for group in &groups[1..] {
        lines.push(format!("Role {}: {}", group.role, nodes(group)));
    }
    if !omissions.0.is_empty() {
        lines.push("Not carried over, or to be reviewed:".to_owned());
    }
    for (what, subjects) in &omissions.0 {
        lines.push(format!("  - {}: {what}", subjects.join(", ")));
    }
    lines
        .iter()
        .map(|line| line.replace(char::is_control, " ") + "\n")
        .collect()
}

/// A TOML string, as a literal block if possible.
fn multiline_string(text: &str) -> String {
    if text.contains("'''") || text.contains(|c: char| c.is_control() && !"\n\t".contains(c)) {
        Value::from(text).to_string()
    } else {
        format!("'''\n{text}'''")
    }
}

/// Renders `suite.toml`. It asserts only safety properties, because the real timeouts may be set
/// inside the image.
fn render_suite(
    servers: &[Service],
    product: Option<&KnownProduct>,
    built_in_workload: Option<&str>,
) -> String {
    let image = Value::from(servers[0].image.as_str());
    let nodes = servers.len();
    let workload = built_in_workload.unwrap_or(WORKLOADS[0]);
    let checkers = workloads::find(workload).and_then(|workload| {
        Some(workload.checkers(&Params::resolve(workload.params(), []).ok()?))
    });
    let asserts: Vec<&str> = ["crash", "log-pattern"]
        .into_iter()
        .chain(checkers.into_iter().flatten().take(1))
        .collect();
    let mut suite = format!(
        r#"name = "compose"
jobs = 1

[defaults]
system = "."
backend = "docker"
image = {image}
workload = "{workload}"
asserts = {}
"#,
        Value::from(asserts)
    );
    if built_in_workload.is_none() {
        suite += "workload-params = { cas-ratio = 0.0 }\n";
    }
    let mut cell = |id: &str, fault: &str| {
        suite += &format!("\n[[cell]]\nid = \"{id}\"\nfaults = [{{ {fault} }}]\n")
    };
    cell("killed", r#"fault = "kill", target = "all""#);
    match product.filter(|_| built_in_workload.is_some()) {
        // Stale reads at a deposed leader are a documented limit of ZooKeeper.
        Some(product) if nodes > 2 && product.name == "zookeeper" => {
            cell("killed-leader", r#"fault = "kill", target = "leader""#)
        }
        product if nodes > 2 && !product.is_some_and(KnownProduct::has_one_primary) => {
            cell("isolated-leader", r#"fault = "cut", target = "isolate""#)
        }
        _ => cell("paused", r#"fault = "freeze", target = "n1""#),
    }
    suite
}

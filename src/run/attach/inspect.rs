//! Read-only checks of the running cluster, before any cell runs.

mod client;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{anyhow, bail};
use cluster::attachment::Inspection;
use cluster::{Cluster, Node};
use futures_util::future::join_all;
use nemeses::{Effect, Routes};
use records::result::Exit;
use systems::scratch::Scratch;

use self::client::{check_access, check_client};
use super::safety::removes_pods;
use crate::definitions::machines::hosts_of;
use crate::definitions::suite::{Cell, Suite};
use crate::run::deploy::{self, Layout};
use support::attached::kubernetes::{LivePods, PodTraits};
use support::attached::script::{COMMAND_WITHIN, run_script};
use support::attached::service::{Service, StatedPort};
use support::attached::target::AttachedCluster;
use support::error::{Failure, error_text};
use support::output;

/// Checks the hosts' markers, the services, the client and the health command.
pub(super) async fn check_cluster_is_attachable(
    suite: &Suite,
    attach: &AttachedCluster,
) -> Result<(), Exit> {
    // The largest cell uses every host that any cell does.
    let Some(cell) = suite.cells.iter().max_by_key(|cell| hosts_of(cell).len()) else {
        return Ok(());
    };
    let cell = &cell.with_fresh_definitions();
    let inspected = async {
        cell.system.ask_secrets().await?;
        let dir = Scratch::new()?;
        let system_dir = deploy::copy_system(&cell.system, &dir.path().join(cell.system_dir()))?;
        let layout = Layout::new(cell);
        let nodes = match attach.pods {
            Some(_) => layout.servers,
            None => layout.node_names(),
        };
        let mut spec = deploy::cluster_spec(nodes, dir.path().join("nodes"), &cell.cluster.backend);
        spec.shared.push(system_dir.clone());
        let (cluster, pods) = attach
            .create_cluster(&spec, &[], &cell.system, cell.cluster.nodes)
            .await?;
        deploy::bind_systems_to_cluster(cell, dir.path(), &cluster);
        let checked = async {
            let has_access_check = check_client(cell, attach, &cluster, &system_dir).await?;
            let inspected =
                check_services_are_targetable(suite, cell, attach, &cluster, pods.as_deref())
                    .await?;
            if has_access_check {
                check_access(cell, attach, &cluster, &system_dir).await?;
            }
            let network = check_network_faults_reach_services(&inspected)
                .and_then(|()| check_no_shared_service_is_used(pods.as_deref(), &inspected));
            let mut faults = suite.cells.iter().flat_map(Cell::possible_faults);
            match &pods {
                Some(pods) => check_pods(suite, cell, attach, &cluster, pods, network.err()).await,
                None if faults.all(|(it, params)| it.effect(&params).hits_programs()) => Ok(()),
                None => network.map_err(Failure::usage),
            }
        };
        let mut checked = checked
            .await
            .and(cluster.destroy().await.map_err(Failure::from));
        if let Some(pods) = pods {
            checked = checked.and(pods.destroy().await.map_err(Failure::from));
        }
        checked?;
        attach.health.check().await.map_err(Failure::from)
    };
    inspected.await.map_err(|failure| {
        output::error(cell.system.secrets().hide(error_text(failure.error)));
        failure.exit
    })
}

/// Checks that deleted pods would be replaced, and records their [`PodTraits`]. `bypass` says which
/// traffic would pass a network fault.
async fn check_pods(
    suite: &Suite,
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &Cluster,
    pods: &LivePods,
    bypass: Option<anyhow::Error>,
) -> Result<(), Failure> {
    let faults = suite.cells.iter().flat_map(Cell::possible_faults);
    let names = Vec::from_iter(faults.map(|(fault, _)| fault.name()));
    if let Some(pod) = pods.unmanaged_pod()
        && let Some(fault) = names.iter().find(|name| removes_pods(name))
    {
        return Err(Failure::usage(anyhow!(
            "no controller would replace the pod {pod}: remove `{fault}`"
        )));
    }
    let nodes = cluster.nodes();
    let routes = survey_routes(cell, cluster).await?;
    let unverifiable = (routes.blocks_datagrams() && !routes.has_connections()).then(|| {
        "the pods reach each other neither on UDP port 7 nor on a port of system.toml: allow one in \
         their network policy"
            .to_owned()
    });
    let netem = join_all(nodes.iter().map(check_netem)).await;
    let at_risk = nodes.iter().filter(|_| !attach.is_deployed());
    let losses = join_all(at_risk.map(|node| pods.restart_losses(node))).await;
    let traits = PodTraits {
        latency_lack: netem.into_iter().find_map(Result::err).map(error_text),
        link_lack: bypass.map(error_text).or(unverifiable),
        blocks_datagrams: routes.blocks_datagrams(),
        restart_losses: losses.concat(),
    };
    if let Some(source) = &attach.pods {
        source.traits.get_or_init(|| traits);
    }
    Ok(())
}

/// Finds out how the network faults of a cell can be verified between pods.
pub async fn survey_routes(cell: &Cell, cluster: &Cluster) -> Result<Routes, cluster::Error> {
    let limited = cell
        .possible_faults()
        .flat_map(|(fault, params)| match fault.effect(&params) {
            Effect::Impaired(policy) => Vec::from_iter(policy.ports.listed()),
            _ => Vec::new(),
        });
    let own = Vec::from_iter(cell.system.ports());
    let limited = Vec::from_iter(limited);
    Routes::survey(cluster.nodes(), &own, &limited).await
}

/// Tries netem in the network of one of schism's own pods.
pub async fn check_netem(node: &Node) -> anyhow::Result<()> {
    let script =
        "for kind in htb netem; do tc qdisc add dev lo root $kind; tc qdisc del dev lo root; done";
    run_script(node, script).await.map(drop)
}

/// Each service with its place, for messages, and its node.
type Inspected<'a> = Vec<(String, &'a Node, Inspection)>;

async fn check_services_are_targetable<'a>(
    suite: &Suite,
    cell: &Cell,
    attach: &AttachedCluster,
    cluster: &'a Cluster,
    pods: Option<&LivePods>,
) -> Result<Inspected<'a>, Failure> {
    let faults = suite.cells.iter().flat_map(Cell::possible_faults);
    let effects = Vec::from_iter(faults.map(|(fault, params)| fault.effect(&params)));
    let stops = effects.iter().any(|effect| {
        matches!(
            effect,
            Effect::Ended { .. } | Effect::Degraded { exits: [_, ..] }
        )
    });
    let mut inspected = Vec::new();
    for (node, host) in cluster.nodes().iter().zip(hosts_of(cell)) {
        let services = &attach.services_of(node.name(), pods);
        if services.is_empty() {
            continue;
        }
        let location = match pods.and_then(|pods| pods.pod_name(node.name())) {
            Some(pod) => format!("{}, on pod {pod}", node.name()),
            None => format!("{}, on {}", node.name(), host.name()),
        };
        let mut owned = BTreeSet::new();
        for service in services {
            let checked = inspect_service(node, service, stops).await;
            let inspection =
                checked.map_err(|it| Failure::new(it.exit, it.error.context(location.clone())))?;
            let location = format!("{location}: {}", service.control().name);
            output::eprintln(format_args!(
                "{location} is process {} ({})",
                inspection.main.pid, inspection.main.command
            ));
            let ports = service_ports(node, service, &inspection).await;
            let ports = ports.map_err(|why| why.context(location.clone()))?;
            // The containers of a selected pod belong to it, and an observed application shows its own work.
            let is_identified = pods.is_some()
                || services.len() == 1
                    && (cell.system.port_of(node.name()) != 0 || cell.is_observed())
                || cell.system.ports().any(|port| ports.contains(&port));
            check_service_belongs(service, &ports, is_identified)
                .map_err(|why| Failure::usage(anyhow!("{location} {why}")))?;
            owned.extend(ports);
            inspected.push((location, node, inspection));
        }
        let port = cell.system.port_of(node.name());
        if port != 0 {
            check_port_ownership(node, port, &owned, &location).await?;
        }
    }
    Ok(inspected)
}

/// Refuses a service that may belong to another cluster. It listens on `ports`, and `is_identified` if other
/// checks show that it is the right one.
fn check_service_belongs(
    service: &Service,
    ports: &BTreeSet<u16>,
    is_identified: bool,
) -> anyhow::Result<()> {
    let name = service.control().name;
    let listed = list_ports(ports);
    match service.port {
        Some(StatedPort::Number(port)) if !ports.contains(&port.get()) => bail!(
            "does not listen on port {port} of the host's address (its ports: {listed}), so faults would hit the wrong process\n\
             hint: name the service that listens there, or correct `port` in `[services.{name}]` of the attach file"
        ),
        None if !is_identified => bail!(
            "listens on no port of system.toml (its ports: {listed}), so it may belong to another cluster\n\
             hint: in `[services.{name}]` of the attach file, set `port` to the one that it has in this cluster. \
             If it has none, check that it is the right process, and set `port = false`"
        ),
        _ => Ok(()),
    }
}

fn list_ports(ports: &BTreeSet<u16>) -> String {
    if ports.is_empty() {
        return "none".to_owned();
    }
    Vec::from_iter(ports.iter().map(u16::to_string)).join(", ")
}

/// The ports on which connections to the node's address reach a service.
async fn service_ports(
    node: &Node,
    service: &Service,
    inspection: &Inspection,
) -> anyhow::Result<BTreeSet<u16>> {
    let addresses = match &service.published_ports {
        _ if inspection.uses_host_network => inspection.listening.clone(),
        Some(script) => published_addresses(&run_script(node, script).await?),
        None => BTreeSet::new(),
    };
    let reachable = addresses
        .iter()
        .filter(|address| address.ip().is_unspecified() || address.ip() == node.addr());
    Ok(reachable.map(SocketAddr::port).collect())
}

/// The host's TCP addresses in the output of `docker port`.
fn published_addresses(output: &str) -> BTreeSet<SocketAddr> {
    let addresses = output
        .lines()
        .filter_map(|line| line.split_once("/tcp -> "));
    // Docker 20 omits the brackets of an IPv6 address.
    let parse = |text: &str| {
        let (ip, port) = text.trim().rsplit_once(':')?;
        Some(SocketAddr::new(
            ip.trim_matches(['[', ']']).parse().ok()?,
            port.parse().ok()?,
        ))
    };
    addresses
        .filter_map(|(_, address)| parse(address))
        .collect()
}

/// Checks that the tested port accepts connections, and belongs to the services that faults would
/// hit.
async fn check_port_ownership(
    node: &Node,
    port: u16,
    owned: &BTreeSet<u16>,
    location: &str,
) -> Result<(), Failure> {
    let address = SocketAddr::new(node.addr(), port);
    node.connect(address, COMMAND_WITHIN)
        .await
        .map_err(|error| {
            let remedy = match node.pod() {
                Some(_) => {
                    "a network policy must admit the agents' pods, which get their `labels` \
                            from `[kubernetes.agents]`; also check"
                }
                None => "check `address` in the machines file and",
            };
            anyhow!("{error}; {remedy} `port` in system.toml")
        })?;
    if owned.contains(&port) {
        return Ok(());
    }
    let ports = list_ports(owned);
    Err(Failure::usage(anyhow!(
        "{location}: {address} belongs to another process than the attached services (their ports: {ports}), so \
             faults would hit the wrong one\nhint: name the service that listens there, or correct `port` in \
             system.toml; if a unit runs a container, use `container`"
    )))
}

async fn inspect_service(
    node: &Node,
    service: &Service,
    will_be_stopped: bool,
) -> Result<Inspection, Failure> {
    let name = service.control().name;
    let inspection = node.inspect(service.control()).await;
    let inspection = inspection.map_err(|error| match error.refusal() {
        Some(refusal) => Failure::from(refusal.clone()),
        None => Failure::from(error),
    })?;
    if let Err(why) = run_script(&node.beside_services(), &service.check_log).await {
        let remedy = match node.pod() {
            Some(_) => "the container runtime must write it to /var/log/pods",
            None => "set `log` to its file",
        };
        let why = anyhow!(
            "cannot read the log of {name}: {}; {remedy}",
            error_text(why)
        );
        return Err(Failure::usage(why));
    }
    if let Some(script) = service.check_stop.as_ref().filter(|_| will_be_stopped) {
        let remedy =
            "remove `kill` and restarts from the suite, or attach with `start`, `stop` and `pid`";
        if let Err(why) = run_script(node, script).await {
            let why = anyhow!("{name} must not be stopped: {}; {remedy}", error_text(why));
            return Err(Failure::usage(why));
        }
    }
    Ok(inspection)
}

/// Network faults are verified between the hosts' test addresses. Traffic that takes another path
/// would be unaffected, and the run would pass without having been tested.
fn check_network_faults_reach_services(
    inspected: &[(String, &Node, Inspection)],
) -> anyhow::Result<()> {
    for (location, _, inspection) in inspected {
        if !inspection.uses_host_network {
            bail!(
                "{location} has its own network namespace, which network faults do not reach: use the host's network, or remove those faults"
            );
        }
        for peer in inspection.peers.difference(&inspection.host_addresses) {
            let bypassed = inspected.iter().find(|(_, node, other)| {
                node.addr() != *peer && other.host_addresses.contains(peer)
            });
            if let Some((_, node, _)) = bypassed {
                let name = node.name();
                let addr = node.addr();
                bail!(
                    "{location} is connected to {name} at {peer}, but network faults apply only to {addr}: set `address` in the machines file, or remove those faults"
                );
            }
        }
    }
    Ok(())
}

/// A pod cannot tell which member such a Service leads it to, so that traffic may pass a partition.
fn check_no_shared_service_is_used(
    pods: Option<&LivePods>,
    inspected: &[(String, &Node, Inspection)],
) -> anyhow::Result<()> {
    for (address, service) in pods.into_iter().flat_map(LivePods::shared_services) {
        if let Some((location, ..)) = inspected.iter().find(|it| it.2.peers.contains(address)) {
            bail!(
                "{location} is connected through the Service {service} ({address}), which may lead to any member: use a headless Service or one for each pod, or remove the network faults"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn published_addresses_are_parsed_from_the_host_side() {
        let output = "2379/tcp -> 0.0.0.0:12379\n2379/tcp -> :::12379\n53/udp -> 0.0.0.0:53\n80/tcp -> [::1]:81\n";
        let addresses = super::published_addresses(output);
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        assert_eq!(addresses, ["0.0.0.0:12379", "[::]:12379", "[::1]:81"]);
    }
}

//! The system under test while faults act on it: restarts and reconfigures its services, and renders
//! its user-defined faults. Membership changes are in `live_system/membership.rs`.

mod member_reads;
mod membership;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use async_trait::async_trait;
use cluster::actions::{Action, Stage, names::Names, script::Script};
use cluster::{Cluster, Node};
use history::Event;
use history::clock::Clock;
use nemeses::{Deployment, PlannedFault, PodRemoval, Restart, TriggerEvent, Until};
use params::Params;
use serde_json::json;
use systems::hooks::Hook;
use systems::{Server, Service, System};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::clients::Launchers;
use super::deploy::{self, Layout, NodeDefinition, Observers};
use super::exits::Exits;
use super::logs::expected::{ExpectedErrors, ExpectedKind};
use super::observations::observer_event;
use super::observe::{self, Observer};
use super::preflight::actions::action_call;
use super::supervisor::Supervisor;
use crate::definitions::services::service_names;
use crate::definitions::suite::Cell;
pub use member_reads::LiveHistory;
use support::attached::kubernetes::LivePods;
use support::error::error_text;

const POLL: Duration = Duration::from_millis(100);
const REPLACEMENT_POLL: Duration = Duration::from_millis(500);
const STATUS_WITHIN: Duration = Duration::from_secs(1);
/// The time limit of one run of an `until` command.
const COMMAND_WITHIN: Duration = Duration::from_secs(10);

type SharedObserver = Arc<tokio::sync::Mutex<Observer>>;

pub struct LiveSystem {
    /// The log ranges in which fatal errors are expected because of a fault.
    pub expected_errors: ExpectedErrors,
    /// The history, for reading members before their removal.
    pub recording: OnceLock<LiveHistory>,
    /// The tested pods, on Kubernetes.
    pub pods: Option<Arc<LivePods>>,
    cell: Cell,
    nodes: BTreeMap<String, Node>,
    executable: String,
    exits: Exits,
    clients: Launchers,
    clock: Clock,
    sink: mpsc::UnboundedSender<Event>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The faults of the run, added once their timing is adjusted to the granted lease.
    plan: Vec<PlannedFault>,
    members: Vec<Server>,
    /// The parameters of each server and spare.
    params: BTreeMap<String, Params>,
    observers: BTreeMap<String, SharedObserver>,
    /// Tasks that record observer events.
    watches: JoinSet<()>,
}

impl LiveSystem {
    /// Takes over a system that is ready, and starts recording what its servers report.
    pub async fn new(
        cell: &Cell,
        cluster: &Cluster,
        observers: &Observers,
        exits: &Exits,
        clients: Launchers,
        clock: Clock,
        sink: mpsc::UnboundedSender<Event>,
    ) -> anyhow::Result<LiveSystem> {
        let layout = Layout::new(cell);
        let members = layout.all_server_template_vars(cluster);
        let params = layout
            .system_nodes()
            .map(|node| (node.clone(), cell.system_params.clone()));
        let system = LiveSystem {
            expected_errors: ExpectedErrors::default(),
            recording: OnceLock::new(),
            pods: None,
            cell: cell.clone(),
            nodes: cluster
                .nodes()
                .iter()
                .map(|node| (node.name().to_owned(), node.clone()))
                .collect(),
            executable: deploy::own_executable_on_nodes(cluster)?,
            exits: exits.clone(),
            clients,
            clock,
            sink,
            state: Mutex::new(State {
                members: members.clone(),
                params: params.collect(),
                ..State::default()
            }),
        };
        for (server, observer) in members.iter().zip(observers) {
            system.start_observing(&server.name, observer.clone()).await;
        }
        system.follow_logs()?;
        for node in layout
            .system_nodes()
            .filter(|_| cell.system.has_assertions())
        {
            let follow = system
                .supervisor()
                .assertions()
                .follow(system.nodes[node].clone(), system.sink.clone());
            system.state().watches.spawn(follow);
        }
        Ok(system)
    }

    /// Makes known the tested pods, and starts recording their unplanned replacements.
    pub fn follow_pods(&mut self, pods: &Arc<LivePods>) {
        let record = record_unplanned_replacements(pods.clone(), self.clock, self.sink.clone());
        self.state().watches.spawn(record);
        self.pods = Some(pods.clone());
    }

    /// The system or resource that runs on a node.
    pub fn system_on_node(&self, node: &str) -> &System {
        self.cell.system_on_node(node)
    }

    /// The current members, each with the client on its node.
    pub fn member_observers(&self) -> Vec<(String, SharedObserver)> {
        let state = self.state();
        let names = state.members.iter().map(|member| &member.name);
        names
            .filter_map(|name| Some((name.clone(), state.observers.get(name)?.clone())))
            .collect()
    }

    pub fn stop_observers(&self) {
        self.state().watches.abort_all();
    }

    /// The first service of a node that has no running process.
    pub async fn exited_service(&self, node: &str) -> Option<String> {
        for service in self.service_names(node) {
            if self.nodes[node]
                .processes(&service)
                .await
                .is_ok_and(|living| living.is_empty())
            {
                return Some(service);
            }
        }
        None
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn start_observing(&self, node: &str, observer: SharedObserver) {
        self.state()
            .observers
            .insert(node.to_owned(), observer.clone());
        if observer.lock().await.supports_status() {
            self.state().watches.spawn(observe::poll_leader(
                observer,
                observe::slow_poll_interval(&self.cell),
                self.clock,
                self.sink.clone(),
            ));
        }
    }

    fn follow_logs(&self) -> anyhow::Result<()> {
        let steps = self.cell.phases.iter();
        let mut texts = BTreeSet::from_iter(steps.filter_map(|step| step.log_pattern()));
        for fault in &self.cell.nemesis.faults {
            let start = match fault.trigger.as_ref().map(|trigger| &trigger.on) {
                Some(TriggerEvent::Log(pattern)) => Some(pattern),
                _ => None,
            };
            let end = match &fault.until {
                Some(Until::Log(pattern)) => Some(pattern),
                _ => None,
            };
            texts.extend(start.into_iter().chain(end));
        }
        let patterns = texts.into_iter().map(|text| text.parse());
        let patterns: Vec<regex::bytes::Regex> = patterns.collect::<Result<_, _>>()?;
        for node in Layout::new(&self.cell)
            .system_nodes()
            .filter(|_| !patterns.is_empty())
        {
            let follow = super::logs::follow::follow(
                self.nodes[node].clone(),
                self.cell.system.clone(),
                patterns.clone(),
                self.sink.clone(),
            );
            // The run reports a lost node.
            self.state().watches.spawn(async { drop(follow.await) });
        }
        Ok(())
    }

    /// Makes known the fault with the next id.
    pub fn add_to_plan(&self, fault: PlannedFault) {
        self.state().plan.push(fault);
    }

    fn planned_fault(&self, id: u64) -> anyhow::Result<PlannedFault> {
        let fault = self.state().plan.get(id as usize - 1).cloned();
        fault.with_context(|| format!("the plan has no fault {id}"))
    }

    fn service_names(&self, node: &str) -> Vec<String> {
        service_names(&self.cell, node)
    }

    pub fn supervisor(&self) -> &Supervisor {
        self.exits.supervisor()
    }

    /// Converts a time of the run to one of `CLOCK_MONOTONIC`.
    fn monotonic_ns(&self, run_ns: u64) -> u64 {
        (cluster::clock::monotonic_ns() + run_ns).saturating_sub(self.clock.now())
    }

    fn node_params(&self, node: &str) -> Params {
        self.state()
            .params
            .get(node)
            .unwrap_or(&self.cell.system_params)
            .clone()
    }

    /// The system's definition on a node, with these parameters and the current members.
    fn node_definition(&self, node: &str, params: Params) -> NodeDefinition {
        let members = self.state().members.clone();
        let (system, executable) = (&self.cell.system, self.executable.clone());
        NodeDefinition::new(&self.nodes[node], system, params, members, executable)
    }

    /// Sets a server's parameters and start scripts, and writes the files that differ from those of
    /// `previous`. The others are left alone, because a server may keep state in them.
    async fn configure_server(
        &self,
        node: &str,
        params: Params,
        previous: &[Service],
    ) -> anyhow::Result<()> {
        let definition = self.node_definition(node, params.clone());
        let services = definition.services()?;
        for file @ (path, content) in services.iter().flat_map(|service| &service.files) {
            if !previous.iter().any(|service| service.files.contains(file)) {
                self.nodes[node]
                    .put_file(path, content.clone(), 0o644)
                    .await?;
            }
        }
        self.supervisor().configure(definition.policies()?);
        self.state().params.insert(node.to_owned(), params);
        Ok(())
    }

    fn render_hook(
        &self,
        hook: &Hook,
        node: &str,
        member: Option<&Server>,
        params: &Params,
    ) -> Result<String, params::SpecError> {
        self.node_definition(node, params.merged(&self.node_params(node)))
            .render_hook(hook, member)
    }

    /// The version that the system reports on a node with these parameters.
    async fn query_version(&self, node: &str, params: &Params) -> Option<String> {
        let script = self
            .cell
            .system
            .version_line(params, &self.executable)
            .ok()??;
        let within = Duration::from_nanos(self.cell.times.start_within);
        systems::look::version_in(&self.run_script(node, script, within).await.ok()?)
    }

    /// Runs a script on a node, and returns its standard output if it succeeds.
    async fn run_script(
        &self,
        node: &str,
        script: String,
        timeout: Duration,
    ) -> anyhow::Result<String> {
        let command = deploy::shell_command(&script, self.cell.system.secrets(), timeout);
        let output = self.nodes[node].run(command).await?;
        if output.succeeded() {
            Ok(output.stdout)
        } else {
            Err(anyhow!("on {node}, it {output}"))
        }
    }
}

/// Records as a host problem the time in which a pod is replaced that no fault removed.
async fn record_unplanned_replacements(
    pods: Arc<LivePods>,
    clock: Clock,
    sink: mpsc::UnboundedSender<Event>,
) {
    loop {
        let from_ns = clock.now();
        tokio::time::sleep(REPLACEMENT_POLL).await;
        for node in pods.unplanned_replacements() {
            let value = json!({ "why": "replaced", "from_ns": from_ns, "until_ns": clock.now() });
            // The recorder is gone when the run is being torn down.
            let _ = sink.send(observer_event("host", &node, value));
        }
    }
}

#[async_trait]
impl Restart for LiveSystem {
    async fn restart(&self, node: &Node, process: &str) -> Result<(), cluster::Error> {
        if let Some(launcher) = self.clients.get(node.name()) {
            let Err(error) = launcher.lock().await.restart(node).await else {
                return Ok(());
            };
            let log = deploy::log_file(process);
            return Err(cluster::Error::Refused {
                peer: node.name().to_owned(),
                refusal: cluster::Refusal {
                    kind: cluster::RefusalKind::Io,
                    message: format!("{error}: see nodes/{}/{log}", node.name()),
                },
            });
        }
        self.supervisor().restart(node.name(), process).await
    }
}

#[async_trait]
impl Deployment for LiveSystem {
    fn data_dir(&self, node: &str) -> Option<String> {
        self.system_on_node(node).data_dir().map(str::to_owned)
    }

    fn script(&self, fault: u64, node: &str) -> Result<Action, String> {
        let planned = self.planned_fault(fault).map_err(error_text)?;
        let mut definition = self.node_definition(node, self.node_params(node));
        definition.params = planned.params.merged(&definition.params);
        let custom = definition
            .system
            .fault(planned.fault.name())
            .ok_or("the system on this node does not define this fault")?;
        let render = |hook| definition.render_hook(hook, None).map_err(error_text);
        Ok(Action::Script(Script {
            inject: render(&custom.inject)?,
            verify: render(&custom.verify)?,
            heal: custom.heal.as_ref().map(render).transpose()?,
            env: definition.system.secrets().env().to_vec(),
            timeout: custom.timeout,
        }))
    }

    async fn run_command(&self, node: &str, command: &str) -> Result<(), String> {
        let output = self.run_script(node, command.to_owned(), COMMAND_WITHIN);
        output.await.map(drop).map_err(error_text)
    }

    async fn expect_errors(&self, fault: u64, node: &str, expected: bool) -> Result<(), String> {
        let planned = self.planned_fault(fault).map_err(error_text)?;
        let excuse = match planned.effect().excuses_crashes() {
            _ if planned.fault.damages_data() => ExpectedKind::MemoryErrors,
            true => ExpectedKind::Panics,
            false => ExpectedKind::FatalErrors,
        };
        self.expected_errors
            .set_expected_errors(
                &self.nodes[node],
                self.cell.system_on_node(node),
                Some(fault),
                expected.then_some(excuse),
            )
            .await
            .map_err(error_text)
    }

    fn roles(&self) -> Vec<(Vec<String>, usize)> {
        self.cell
            .system
            .roles()
            .iter()
            .map(|role| (role.nodes.clone(), role.quorum))
            .collect()
    }

    fn may_exit(&self, node: &str, service: &str) -> bool {
        self.system_on_node(node)
            .services_on(node)
            .any(|(name, definition)| name == service && !definition.expected_exits().is_empty())
    }

    fn is_pod(&self, node: &str) -> bool {
        self.pods.as_ref().is_some_and(|pods| pods.has_node(node))
    }

    async fn remove_pod(&self, node: &str, removal: PodRemoval) -> Result<String, String> {
        let pods = self
            .pods
            .as_ref()
            .ok_or("the servers are not Kubernetes pods")?;
        pods.remove(node, removal).await.map_err(error_text)
    }

    fn check_pods_followed(&self) -> Result<(), String> {
        self.pods
            .as_ref()
            .and_then(|pods| pods.problem())
            .map_or(Ok(()), Err)
    }

    fn link_interruption(&self, node: &str, since_ns: u64) -> Option<String> {
        (self.pods.as_ref()?).link_interruption(self.nodes.get(node)?, self.monotonic_ns(since_ns))
    }

    fn process_interruption(&self, node: &str, since_ns: u64) -> Option<String> {
        (self.pods.as_ref()?).process_interruption(node, self.monotonic_ns(since_ns))
    }

    async fn move_address(&self, node: &str, heir: Option<&str>) -> Result<String, String> {
        let action = Action::Names(Names::Move {
            node: node.to_owned(),
            heir: heir.map(str::to_owned),
        });
        let call = action_call(&action, Stage::Install);
        let reports = futures_util::future::try_join_all(Vec::from_iter(
            self.nodes.values().map(|it| it.act(&call)),
        ));
        Ok(reports.await.map_err(error_text)?.remove(0).summary)
    }

    fn spares(&self) -> Vec<String> {
        Layout::new(&self.cell).spares
    }

    async fn add_member(&self, node: &str) -> Result<(), String> {
        self.join_cluster(node).await.map_err(error_text)
    }

    async fn read_member(&self, node: &str, is_disturbed: &(dyn Fn() -> bool + Sync)) {
        self.read_data_before_removal(node, is_disturbed).await;
    }

    async fn remove_member(&self, node: &str) -> Result<(), String> {
        self.leave_cluster(node).await.map_err(error_text)
    }

    async fn reported_members(&self) -> Result<Vec<String>, String> {
        self.await_expected_members().await.map_err(error_text)
    }

    async fn reconfigure(&self, fault: u64, node: &str) -> Result<(), String> {
        let changes = &self.planned_fault(fault).map_err(error_text)?.system_params;
        let before = self.node_params(node);
        let members = self.member_names();
        let after = before.merged(changes);
        // Starting a program that is not installed would look like a crash.
        if after != before
            && self.query_version(node, &after).await.is_none()
            && self.query_version(node, &before).await.is_some()
        {
            return Err(format!(
                "`version` fails on {node} with the fault's `system-params`: is that version installed?"
            ));
        }
        // A node that joins later must match the upgraded cluster.
        for (name, params) in &mut self.state().params {
            if !members.contains(name) {
                *params = params.merged(changes);
            }
        }
        let previous = self
            .node_definition(node, before)
            .services()
            .map_err(error_text)?;
        self.configure_server(node, after, &previous)
            .await
            .map_err(error_text)
    }

    async fn wait_ready(&self, node: &str) -> Result<String, String> {
        let observer = self
            .state()
            .observers
            .get(node)
            .cloned()
            .ok_or("the node was never started")?;
        let transfer_ns = self.cell.cluster.volume.transfer_ns();
        let within = Duration::from_nanos(self.cell.times.start_within + transfer_ns);
        let deadline = Instant::now() + within;
        loop {
            let Err(error) = observer.lock().await.check_ready(STATUS_WITHIN).await else {
                break;
            };
            if let Some(service) = self.exited_service(node).await {
                return Err(format!(
                    "{service} on {node} exited before it was ready: see nodes/{node}/{}",
                    deploy::log_file(&service)
                ));
            }
            if Instant::now() >= deadline {
                return Err(format!(
                    "{node} was not ready within `start-within` ({within:?}): {error}"
                ));
            }
            tokio::time::sleep(POLL).await;
        }
        let params = self.node_params(node);
        let version = self.query_version(node, &params).await;
        let version = version.or_else(|| self.cell.system.implied_version(&params));
        let version = version.unwrap_or_else(|| "unknown version".to_owned());
        self.cell.system.check_version(&params, &version)?;
        Ok(version)
    }
}

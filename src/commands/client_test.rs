//! `schism client-test`: starts a system and tests every operation of its client, including how it
//! responds when the servers are partitioned or killed during an operation.
//!
//! This tests only the client. It gives no verdict about the system.

mod command;
mod membership;
mod mock_server;
mod replica_state;
mod session;
mod timeouts;
mod user_workload;

use anyhow::bail;
use cluster::{Backend, Cluster, LinkPolicy, NodeEventKind};
use records::result::Exit;
use systems::protocol::Hello;
use systems::scratch::Scratch;
use workloads::Workload;
use workloads::client_checks::ClientChecks;

use self::command::ClientCommand;
use self::session::{CheckResult, CheckSession};
use self::timeouts::{RECONNECT_WITHIN, SHORT_TIMEOUT, SLACK};
use super::{CommandResult, harness_error, usage_error};
use crate::commands::cli::ClientTestArgs;
use crate::definitions::backend;
use crate::definitions::services::CLIENT_SERVICE;
use crate::definitions::services::service_names;
use crate::definitions::suite::{self, Cell, VAULT};
use crate::run::backend::{node_needs, probe_system};
use crate::run::client_session::ClientSession;
use crate::run::deploy::{self, Layout, Observers};
use crate::run::error::{error_in, not_ready, service_error};
use crate::run::own_executable;
use deployments::functions::missing_required_functions;
use support::error::error_text;
use support::{interrupt, output};

/// The pseudo-workload that tests the client of a protected resource.
const RESOURCE: &str = "resource";

/// Tests the client of a system and prints a table of the checks.
pub async fn client_test(mut args: ClientTestArgs) -> CommandResult {
    let requested = find_workloads(&args)?;
    let command = ClientCommand::from_args(&args, &requested)
        .map_err(|error| usage_error(error_text(error)))?;
    if command.is_some() {
        command::REAL_SYSTEM.clone_into(&mut args.system);
    }
    let cell = build_cell(&args)?;
    let tests_membership = cell.system.membership().is_some() && requested.is_empty();
    args.nodes = u8::try_from(cell.cluster.nodes)
        .ok()
        .max(Some(membership::NODES_MIN));
    let with_members = tests_membership.then(|| build_cell(&args)).transpose()?;
    let with_members = with_members.as_ref().map(Cell::with_fresh_definitions);
    let mut interrupt = interrupt::listen();
    let tested = async {
        if let Some(command) = &command {
            return command.run_checks(&cell).await;
        }
        backend::check_images_exist(std::slice::from_ref(&cell)).await?;
        // Probing reports a missing program more clearly than a node that fails to start.
        if !matches!(cell.cluster.backend, Backend::Guests(_)) {
            let params = &cell.system_params;
            let backend = &cell.cluster.backend;
            let exe = own_executable()?;
            probe_system(backend, &cell.system, params, &exe, RECONNECT_WITHIN).await?;
        }
        let mut checks = test_on_cluster(&cell, &requested, None).await?;
        if let Some(cell) = &with_members {
            let cluster = TestCluster::start(cell).await?;
            let result = cluster.check_membership().await;
            checks.extend(cluster.destroy(result).await?);
        }
        Ok(checks)
    };
    let tested: anyhow::Result<Vec<CheckResult>> = tokio::select! {
        tested = tested => tested,
        // Dropping the test destroys its cluster and files.
        _ = interrupt.changed() => return Err(interrupt.borrow().unwrap_or(Exit::Interrupted)),
    };
    let checks = tested.map_err(|error| {
        let is_not_installed = error
            .downcast_ref::<systems::look::LookError>()
            .is_some_and(|error| error.needs_install_command());
        let why = cell.system.secrets().hide(error_text(error));
        if is_not_installed {
            usage_error(format!("{}: {why}", cell.system.name()))
        } else {
            harness_error(why)
        }
    })?;
    if checks.is_empty() {
        output::error(format_args!(
            "the client of {} supports none of the requested workloads",
            cell.system.name()
        ));
        output::eprintln(
            "hint: `schism docs workloads` lists the functions that each workload needs",
        );
        return Err(Exit::Nothing);
    }
    Ok(print_checks(&cell, &checks))
}

fn print_checks(cell: &Cell, checks: &[CheckResult]) -> Exit {
    let failed = checks
        .iter()
        .filter(|check| check.failure.is_some())
        .count();
    let rows = checks.iter().map(|check| {
        let result = match &check.failure {
            None => "ok",
            Some(failure) => &cell.system.secrets().hide(failure.clone()),
        };
        [check.workload, &check.what, result]
            .map(str::to_owned)
            .to_vec()
    });
    super::print_table(&["workload", "check", "result"], rows);
    if failed == 0 {
        output::line(format_args!("all {} checks passed", checks.len()));
        return Exit::Passed;
    }
    output::line(format_args!("{failed} of {} checks failed", checks.len()));
    output::eprintln("hint: `schism docs client-protocol` explains each response type");
    Exit::Violation
}

/// A cell with one client and no faults.
fn build_cell(args: &ClientTestArgs) -> Result<Cell, Exit> {
    let system = super::adhoc::system_key(&args.system).unwrap_or_else(|_| args.system.clone());
    let (name, _) = crate::definitions::suite::split_version_unless_dir("".as_ref(), &system);
    let loaded = systems::find(name).or_else(|| systems::System::load(name.as_ref()).ok());
    let declared = loaded.as_ref().and_then(|loaded| loaded.default_nodes());
    let nodes = args.nodes.map(usize::from).or(declared).unwrap_or(1);
    if loaded.is_some_and(|loaded| loaded.events().is_some()) {
        output::error(format_args!(
            "{system} is observed through `[events]`, and has no client operations to test"
        ));
        output::eprintln(format_args!(
            "hint: try `schism run --system {} --fault kill`",
            systems::quote(&system)
        ));
        return Err(Exit::Usage);
    }
    let mut params = toml::Table::new();
    for param in &args.param {
        let (name, value) = param.split_once('=').unwrap_or((param, "true"));
        let value = value.parse().unwrap_or_else(|_| toml::Value::from(value));
        params.insert(name.to_owned(), value);
    }
    let nodes = nodes as i64;
    let spec = toml::toml! {
        name = "client-test"
        [[cell]]
        id = "client-test"
        workload = "register"
        system = system
        system-params = params
        nodes = nodes
        workload-params = { clients = 1 }
    };
    let suite = suite::parse("client-test", &spec.to_string()).map_err(|error| {
        output::eprintln(suite::render(&error, false));
        Exit::Usage
    })?;
    let mut cell = suite.cells.into_iter().next().expect("it has a cell");
    cell.cluster.backend =
        select_backend(args, &cell).map_err(|error| usage_error(error_text(error)))?;
    Ok(cell)
}

fn select_backend(args: &ClientTestArgs, cell: &Cell) -> anyhow::Result<Backend> {
    let image = args.image.as_deref();
    let Some(name) = args
        .backend
        .as_deref()
        .or(image.map(backend::name_implied_by_image))
    else {
        return Ok(cell.cluster.backend.clone());
    };
    if name == backend::SSH {
        bail!(
            "`client-test` does not run on SSH hosts: use `--backend local`, `docker`, `podman` or `vm`"
        );
    }
    if image.is_some() && !backend::uses_image(name) {
        bail!("the backend {name} cannot run `--image`: use `--backend docker`, `podman` or `vm`");
    }
    backend::by_name(name, image, &cell.system).ok_or_else(|| {
        params::Error::unknown("backend", name, backend::BACKENDS.iter().copied()).into()
    })
}

/// Running servers and a client node.
struct TestCluster<'a> {
    cell: &'a Cell,
    layout: Layout,
    cluster: Cluster,
    observers: Observers,
    exits: crate::run::exits::Exits,
    client: String,
    dir: Scratch,
}

/// Tests the system's own client on a real node, or the shell command `client` in its place.
async fn test_on_cluster(
    cell: &Cell,
    requested: &[&'static dyn Workload],
    client: Option<String>,
) -> anyhow::Result<Vec<CheckResult>> {
    let mut test_cluster = TestCluster::start(cell).await?;
    if let Some(client) = client {
        test_cluster.client = client;
    }
    let result = test_cluster.check_workloads(requested).await;
    test_cluster.destroy(result).await
}

impl TestCluster<'_> {
    async fn destroy<T>(self, result: anyhow::Result<T>) -> anyhow::Result<T> {
        let TestCluster { cluster, dir, .. } = self;
        let destroyed = cluster.destroy().await;
        drop(dir);
        let checks = result?;
        destroyed.map_err(error_in("cluster"))?;
        Ok(checks)
    }

    async fn start(cell: &Cell) -> anyhow::Result<TestCluster<'_>> {
        cell.system.ask_secrets().await?;
        crate::run::mask_hidden_files(cell);
        let dir = Scratch::new()?;
        if crate::run::has_other_users(cell) {
            dir.admit_other_users()?;
        }
        let layout = Layout::new(cell);
        let system_dir = deploy::copy_system(&cell.system, &dir.path().join(cell.system_dir()))?;
        let nodes_dir = dir.path().join("nodes");
        let mut spec = deploy::cluster_spec(layout.node_names(), nodes_dir, &cell.cluster.backend);
        spec.seed = 1;
        spec.shared.push(system_dir.clone());

        let cluster = cluster::create(&spec, &node_needs(cell))
            .await
            .map_err(error_in("cluster"))?;
        deploy::bind_systems_to_cluster(cell, dir.path(), &cluster);
        let client =
            deploy::client_script(&cell.system, &cell.system_params, &system_dir, &cluster)?;
        let exits = crate::run::exits::watch_exits(&cluster);
        let hello = build_hello(cell, &layout, &cluster, "register");
        let within = 2 * RECONNECT_WITHIN;
        let observer = deploy::observer_script(cell, &system_dir, &cluster)?;
        let up = deploy::start(cell, &layout, &cluster, &exits, &observer, &hello, within);
        let observers = up.await?;
        Ok(TestCluster {
            cell,
            layout,
            cluster,
            observers,
            exits,
            client,
            dir,
        })
    }

    async fn check_workloads(
        &mut self,
        requested: &[&'static dyn Workload],
    ) -> anyhow::Result<Vec<CheckResult>> {
        let mut checks = Vec::new();
        let all = suite::driven_workloads_of(&self.cell.system);
        for &workload in if requested.is_empty() {
            &all[..]
        } else {
            requested
        } {
            let client = self.connect(workload.name()).await?;
            let missing = missing_required_functions(&client.hello.can, workload);
            let declared = workload.client_checks();
            if !missing.is_empty() {
                // A system's own workload is meant for its client.
                if declared.is_none() {
                    let failure = Some(format!("the client lacks {}", missing.join(", ")));
                    checks.push(CheckResult::new(workload.name(), "the handshake", failure));
                }
                continue;
            }
            let mut session = CheckSession::new(workload.name(), client, &mut checks);
            session.server = self.pick_leader_or_first_server().await;
            let slack = self.cell.system.lease_slack(&self.cell.system_params);
            session.check_unknown_function().await;
            let dir = self.dir.path().join(self.cell.system_dir());
            let declared = match declared {
                None => session.check_user_workload(self.cell, workload, &dir).await,
                built_in => built_in,
            };
            let Some(declared) = declared else {
                self.check_clean_exit(session).await;
                continue;
            };
            session.run_steps(&declared.steps, slack).await;
            if let Some(other) = declared.resembles.and_then(workloads::find)
                && requested.is_empty()
                && session.has_failed()
                && missing_required_functions(&session.client.hello.can, other).is_empty()
            {
                let name = workload.name();
                let other = other.name();
                output::eprintln(format_args!(
                    "{name} is left out: its functions have the same names as those of {other}, and the client implements them for {other}; `--workload {name}` tests it anyway"
                ));
                checks.retain(|check| check.workload != name);
                continue;
            }
            if !session.has_failed() && declared.fixed_update.is_none() {
                let first_server = &self.layout.servers[0];
                session.check_replica_state(&declared, first_server).await;
            }
            // Faults would only add consequences of the same bug.
            if !session.has_failed() {
                self.check_update_during_partition(&mut session, &declared)
                    .await?;
                self.check_server_kill(&mut session, &declared).await?;
            }
            self.check_clean_exit(session).await;
        }
        if checks.is_empty() && requested.is_empty() {
            self.check_resource_operations(&mut checks).await?;
        }
        Ok(checks)
    }

    /// Tests the operations that holders send to a protected resource, if the client supports
    /// `put`.
    async fn check_resource_operations(&self, checks: &mut Vec<CheckResult>) -> anyhow::Result<()> {
        let client = self.connect(RESOURCE).await?;
        if !client.supports("put") {
            return Ok(());
        }
        output::eprintln(format_args!(
            "testing {} as a protected resource that lock holders write to",
            self.cell.system.name()
        ));
        let mut session = CheckSession::new(RESOURCE, client, checks);
        session.check_unknown_function().await;
        session.check_resource_writes().await;
        self.check_clean_exit(session).await;
        Ok(())
    }

    /// The server to address: the leader, because others may decline requests, or else the first.
    /// `None` if there is only one.
    async fn pick_leader_or_first_server(&self) -> Option<String> {
        self.layout.servers.get(1)?;
        let elected = async {
            while !deploy::has_leader(&self.observers).await {
                tokio::time::sleep(SHORT_TIMEOUT / 10).await;
            }
        };
        // Without a leader, the checks fail and report the reason.
        let _ = tokio::time::timeout(RECONNECT_WITHIN, elected).await;
        for observer in &self.observers {
            let status = observer.lock().await.status(false, SHORT_TIMEOUT).await;
            if let Some(leader) = status.as_ref().ok().and_then(|status| status.leader()) {
                return Some(leader.to_owned());
            }
        }
        self.layout.servers.first().cloned()
    }

    async fn connect(&self, workload: &str) -> anyhow::Result<ClientSession> {
        let node = deploy::find_node(&self.cluster, &self.layout.clients[0])?;
        // A client that was started only for its handshake may still be running.
        let _ = node.stop(CLIENT_SERVICE).await;
        let spec = deploy::shell_service(CLIENT_SERVICE, &self.client, self.cell.system.secrets());
        let hello = build_hello(self.cell, &self.layout, &self.cluster, workload);
        let started = ClientSession::start(node, &spec, &hello, RECONNECT_WITHIN).await;
        deploy::explain_client_start(node, CLIENT_SERVICE, started).await
    }

    /// Partitions the client from the servers during an update.
    async fn check_update_during_partition(
        &self,
        session: &mut CheckSession<'_>,
        checks: &ClientChecks,
    ) -> anyhow::Result<()> {
        let network = self.cluster.network();
        let failed = &error_in("network");
        let healed = network.clear_matrix();
        let mut cut = network.clear_matrix();
        for server in &self.layout.servers {
            cut.set("c1", server, LinkPolicy::CUT).map_err(failed)?;
            cut.set(server, "c1", LinkPolicy::CUT).map_err(failed)?;
        }
        network.apply(&cut).await.map_err(failed)?;
        let response = session.send_update(checks, 97, SHORT_TIMEOUT).await;
        network.apply(&healed).await.map_err(failed)?;
        session.check_update_did_not_succeed("during a partition", &response);
        session
            .check_read_back_and_reconnect(checks, "after a partition", 97, &response)
            .await;
        Ok(())
    }

    /// Kills the servers during an update.
    async fn check_server_kill(
        &self,
        session: &mut CheckSession<'_>,
        checks: &ClientChecks,
    ) -> anyhow::Result<()> {
        let mut services = Vec::new();
        for node in self.layout.server_nodes(&self.cluster) {
            let names = service_names(self.cell, node.name());
            services.extend(names.into_iter().map(|service| (node, service)));
        }
        for (node, service) in &services {
            let failed = service_error(node, service);
            node.freeze(service).await.map_err(failed)?;
        }
        let killed = async {
            tokio::time::sleep(SHORT_TIMEOUT / 2).await;
            for (node, service) in &services {
                let failed = service_error(node, service);
                let signal = nix::libc::SIGKILL;
                node.kill(service, signal).await.map_err(failed)?;
            }
            anyhow::Ok(())
        };
        let (response, killed) =
            tokio::join!(session.send_update(checks, 98, 2 * SHORT_TIMEOUT), killed);
        killed?;
        for (node, service) in &services {
            let failed = service_error(node, service);
            self.exits
                .supervisor()
                .restart(node.name(), service)
                .await
                .map_err(failed)?;
        }
        let ready = async {
            for observer in &self.observers {
                while observer
                    .lock()
                    .await
                    .check_ready(SHORT_TIMEOUT)
                    .await
                    .is_err()
                {
                    tokio::time::sleep(SHORT_TIMEOUT / 10).await;
                }
            }
        };
        let ready = tokio::time::timeout(2 * RECONNECT_WITHIN, ready).await;
        let why = "the server did not recover after it was killed";
        ready.map_err(|_| not_ready(format!("{:?}", 2 * RECONNECT_WITHIN), why))?;
        session.server = self.pick_leader_or_first_server().await;
        session.check_update_did_not_succeed("when the server is killed", &response);
        session
            .check_read_back_and_reconnect(checks, "after a restart", 98, &response)
            .await;
        Ok(())
    }

    /// Closes the client's input, and checks that the client exits.
    async fn check_clean_exit(&self, session: CheckSession<'_>) {
        let mut events = self.cluster.events();
        drop(session.client);
        let ended = async {
            while let Some(event) = events.next().await {
                if let NodeEventKind::ServiceExit { service, exit, .. } = event.kind
                    && service == CLIENT_SERVICE
                {
                    return Some(exit);
                }
            }
            None
        };
        let failure = match tokio::time::timeout(2 * SLACK, ended).await {
            Ok(Some(cluster::Exit::Code(0))) => None,
            Ok(exit) => Some(format!("exited with {exit:?}; expected exit status 0")),
            Err(_) => {
                if let Some(client) = self.cluster.node(&self.layout.clients[0]) {
                    // A client that survives this ends with the cluster.
                    let _ = client.stop(CLIENT_SERVICE).await;
                }
                Some("still running after the end of input".to_owned())
            }
        };
        let check = CheckResult::new(session.workload, "exits at the end of input", failure);
        session.checks.push(check);
    }
}

fn build_hello(cell: &Cell, layout: &Layout, cluster: &Cluster, workload: &str) -> Hello {
    let mut hello = layout.client_hello(cell, cluster);
    let is_resource = workload == RESOURCE;
    if is_resource {
        // In a run, the resource's node has this name.
        for node in &mut hello.nodes {
            node.id = VAULT.to_owned();
        }
    }
    Hello {
        workload: if is_resource { "lock" } else { workload }.to_owned(),
        seed: 1,
        params: suite::workloads_of(&cell.system)
            .find(|one| one.name() == workload)
            .map(|one| deploy::hello_params(&cell.system, &with_defaults(one)))
            .unwrap_or_default(),
        vault: None,
        ..hello
    }
}

fn with_defaults(workload: &'static dyn Workload) -> suite::CellWorkload {
    let params = params::Params::resolve(workload.params(), []).expect("defaults are valid");
    suite::CellWorkload { workload, params }
}

/// The handshake parameters of a run with default settings.
fn default_hello_params(workload: &dyn Workload) -> serde_json::Map<String, serde_json::Value> {
    let defaults = params::Params::resolve(workload.params(), []).expect("defaults are valid");
    workload.header_params(&defaults)
}

fn find_workloads(args: &ClientTestArgs) -> Result<Vec<&'static dyn Workload>, Exit> {
    let is_own = super::is_system_dir(&args.system) && !args.workload.is_empty();
    let driven = if is_own {
        suite::driven_workloads_of(&build_cell(args)?.system)
    } else {
        workloads::driven().collect()
    };
    let find_driven = |name: &String| driven.iter().copied().find(|it| it.name() == name);
    let find = |name: &String| match find_driven(name).or(workloads::find(name)) {
        Some(workload) if find_driven(name).is_some() => Ok(workload),
        Some(_) => {
            output::error(format_args!(
                "the workload `{name}` has no client operations to test"
            ));
            Err(Exit::Nothing)
        }
        None => {
            let known = driven.iter().map(|workload| workload.name());
            Err(usage_error(params::Error::unknown("workload", name, known)))
        }
    };
    args.workload.iter().map(find).collect()
}

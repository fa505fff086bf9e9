//! Starts services, runs their `after-start` hooks, and restarts them after an expected exit.

mod crash_loops;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use checkers::suspicions::{Symptom, Unready};
use cluster::Node;
use systems::System;
use systems::services::ANY_EXIT;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::assertions::AssertionFiles;
use super::deploy::{log_file, shell_command, shell_service};
use super::logs::last_output::LastOutput;
use crash_loops::{ExitLog, Purpose, Uptime};

/// The pause between two attempts of a hook.
pub const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The minimum interval between restarts of a service.
const RESTART_EVERY: Duration = Duration::from_millis(500);
/// The number of expected exits of a service at which the result warns of a restart loop.
const LOOP_EXITS: usize = 3;
/// The time limit of one attempt of `after-start`.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(60);
/// How long a restart waits for `after-start`, which may need another fault to be healed first.
const HOOK_WITHIN: Duration = Duration::from_secs(10);
/// The environment of a service whose output patterns match. Each line must come at once, and plain.
const UNBUFFERED_OUTPUT: [(&str, &str); 5] = [
    (cluster::ServiceSpec::USES_TERMINAL, "1"),
    ("PYTHONUNBUFFERED", "1"),
    ("TERM", "dumb"),
    ("NO_COLOR", "1"),
    ("COLUMNS", "500"),
];

/// How one service on one node is started and restarted.
#[derive(Clone)]
pub struct ServicePolicy {
    pub node: Node,
    pub system: Arc<System>,
    pub name: String,
    pub script: String,
    pub expected_exits: Vec<String>,
    pub after_start: Option<String>,
}

impl ServicePolicy {
    /// A kill is left to the fault that caused it, and otherwise remains a crash.
    fn expects_exit(&self, how: &str) -> bool {
        let mut expected = self.expected_exits.iter();
        expected.any(|exit| exit == how || exit == ANY_EXIT && how != "signal 9")
    }

    fn purpose(&self) -> Purpose {
        let system = &self.system;
        let node = self.node.name();
        let has_clients = system.events().is_none() && system.role_of(node).is_none();
        if has_clients && system.services_on(node).count() == 1 {
            Purpose::Server
        } else {
            Purpose::Unknown
        }
    }
}

/// Supervises the services of a cluster. Clones share their state.
#[derive(Clone, Default)]
pub struct Supervisor(Arc<Mutex<State>>);

/// A node and a service.
type ServiceKey = (String, String);
/// A process id and when it was started.
type LatestStart = Option<(i32, Instant)>;
type KeepsDown = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

#[derive(Default)]
struct State {
    policies: BTreeMap<ServiceKey, ServicePolicy>,
    /// The latest start of each service. An entry is locked while its service starts.
    starts: BTreeMap<ServiceKey, Arc<tokio::sync::Mutex<LatestStart>>>,
    /// The reason why each service is not yet fully started.
    pending: BTreeMap<ServiceKey, (Symptom, String)>,
    expected: ExitLog,
    assertions: AssertionFiles,
    last_output: LastOutput,
    is_set_up: bool,
    keeps_down: Option<KeepsDown>,
    tasks: JoinSet<()>,
}

impl State {
    fn set_pending(&mut self, key: &ServiceKey, symptom: Symptom, why: &str) {
        self.pending.insert(key.clone(), (symptom, why.to_owned()));
    }
}

fn service_key(node: &str, service: &str) -> ServiceKey {
    (node.to_owned(), service.to_owned())
}

impl Supervisor {
    /// Sets how services are started from now on.
    pub fn configure(&self, policies: Vec<ServicePolicy>) {
        let entries = policies
            .into_iter()
            .map(|policy| (service_key(policy.node.name(), &policy.name), policy));
        self.state().policies.extend(entries);
    }

    /// Marks `setup` as complete, which lets `after-start` hooks run.
    pub fn mark_setup_done(&self) {
        self.state().is_set_up = true;
    }

    /// Suspends the restarts of services while the nemesis keeps them down.
    pub fn set_restart_veto(
        &self,
        keeps_down: impl Fn(&str, &str) -> bool + Send + Sync + 'static,
    ) {
        self.state().keeps_down = Some(Arc::new(keeps_down));
    }

    pub fn assertions(&self) -> AssertionFiles {
        self.state().assertions.clone()
    }

    pub fn last_output(&self) -> LastOutput {
        self.state().last_output.clone()
    }

    /// Stops all hooks and restarts.
    pub fn shut_down(&self) {
        let state = std::mem::take(&mut *self.state());
        drop(state);
    }

    /// The services outside the `down` nodes whose start is not complete.
    pub fn unstarted_services(&self, down: &[String]) -> Vec<Unready> {
        let state = self.state();
        let pending = state
            .pending
            .iter()
            .filter(|(key, _)| !down.contains(&key.0));
        let describe = |((node, service), (symptom, why)): (&ServiceKey, &(Symptom, String))| {
            Unready::new(*symptom, Some(node), format!("{service} on {node}: {why}"))
        };
        pending.map(describe).collect()
    }

    /// Notes that the system has started, and the workload begins.
    pub fn mark_workload_start(&self) {
        self.state().expected.workload_start = Some(Instant::now());
    }

    /// Records the time at which a fault first took effect.
    pub fn mark_fault_start(&self, since: Instant) {
        let log = &mut self.state().expected;
        log.first_fault = Some(log.first_fault.map_or(since, |first| first.min(since)));
        log.last_fault = log.last_fault.max(Some(since));
    }

    /// The services outside the `down` nodes that may be in a crash loop.
    pub fn unstable_services(&self, down: &[String]) -> Vec<Unready> {
        let state = self.state();
        let now = Instant::now();
        (state.policies.iter())
            .filter(|(key, policy)| !down.contains(&key.0) && !policy.expected_exits.is_empty())
            .filter_map(|(key, it)| {
                state
                    .expected
                    .instability_reason(key, it.purpose(), down, now)
            })
            .collect()
    }

    /// Whether a service of this node has exited again and again.
    pub fn is_looping(&self, node: &str) -> bool {
        let state = self.state();
        let mut counts = state.expected.exit_counts();
        counts.any(|(key, count)| key.0 == node && count >= LOOP_EXITS)
    }

    pub fn uptime(&self, node: &str, service: &str) -> Uptime {
        let key = service_key(node, service);
        self.state().expected.uptime(&key, Instant::now())
    }

    /// One sentence for each service that may be in a restart loop.
    pub fn restart_loop_notes(&self) -> Vec<String> {
        let state = self.state();
        let looping = (state.expected.exit_counts()).filter(|(_, count)| *count >= LOOP_EXITS);
        looping.map(|((node, service), count)| format!("{service} on {node} exited {count} times, as `restart` allows: see nodes/{node}/{}", log_file(service))).collect()
    }

    /// Starts a service; its hook runs in the background.
    pub async fn start(&self, node: &str, service: &str) -> Result<(), cluster::Error> {
        let key = service_key(node, service);
        self.start_service_under_lock(&key, &mut *self.lock_latest_start(&key).await)
            .await
    }

    /// Starts a service, and waits up to [`HOOK_WITHIN`] for its hook.
    pub async fn restart(&self, node: &str, service: &str) -> Result<(), cluster::Error> {
        self.start(node, service).await?;
        let deadline = Instant::now() + HOOK_WITHIN;
        let key = service_key(node, service);
        while self.state().pending.contains_key(&key) && Instant::now() < deadline {
            sleep(RETRY_AFTER / 4).await;
        }
        Ok(())
    }

    /// Handles an exit. If the service's policy expects it, schedules a restart and returns true.
    pub fn restart_if_expected(&self, node: &str, service: &str, pid: i32, how: &str) -> bool {
        let key = service_key(node, service);
        let mut state = self.state();
        let policy = state.policies.get(&key);
        let Some(policy) = policy.filter(|policy| policy.expects_exit(how)) else {
            return false;
        };
        let node = policy.node.clone();
        state.expected.record_exit(&key, how, Instant::now());
        while state.tasks.try_join_next().is_some() {}
        state
            .tasks
            .spawn(self.clone().restart_after_exit(key, node, pid));
        true
    }

    pub fn note_start_by_kubernetes(&self, node: &str, service: &str) {
        let key = service_key(node, service);
        let mut state = self.state();
        state.pending.remove(&key);
        state.expected.record_start(&key, Instant::now());
    }

    /// Notes that Kubernetes has to restart a service, and its exit status if `restart` lists it.
    pub fn note_exit_in_pod(&self, node: &str, service: &str, expected: Option<&str>) {
        let key = service_key(node, service);
        let mut state = self.state();
        if let Some(how) = expected {
            state.expected.record_exit(&key, how, Instant::now());
        }
        state.set_pending(
            &key,
            Symptom::Unobserved,
            "Kubernetes has not restarted it yet",
        );
    }

    async fn restart_after_exit(self, key: ServiceKey, node: Node, pid: i32) {
        let Some((_, started)) = *self.lock_latest_start(&key).await else {
            return;
        };
        sleep_until(started + RESTART_EVERY).await;
        while self.is_kept_down(&key) {
            sleep(RETRY_AFTER).await;
        }
        let mut latest = self.lock_latest_start(&key).await;
        // A fault may have restarted it.
        if latest.is_some_and(|(current, _)| current == pid) {
            // This fails if the service left no child process behind.
            let _ = node.kill(&key.1, nix::libc::SIGKILL).await;
            if let Err(error) = self.start_service_under_lock(&key, &mut latest).await {
                self.state().set_pending(
                    &key,
                    Symptom::Unobserved,
                    &format!("cannot restart it: {error}"),
                );
            }
        }
    }

    async fn start_service_under_lock(
        &self,
        key: &ServiceKey,
        latest: &mut LatestStart,
    ) -> Result<(), cluster::Error> {
        let policy = self.state().policies.get(key).cloned();
        let policy = policy
            .ok_or_else(|| cluster::Error::Spec(format!("{} has no service `{}`", key.0, key.1)))?;
        let mut spec = shell_service(&policy.name, &policy.script, policy.system.secrets());
        if policy.system.stops_children() {
            spec.env.push((
                cluster::ServiceSpec::STOPS_CHILDREN.to_owned(),
                "1".to_owned(),
            ));
        }
        if policy.system.is_output_matched(&key.0, &key.1) {
            let variables = UNBUFFERED_OUTPUT.map(|(name, value)| (name.into(), value.into()));
            spec.env.extend(variables);
        }
        if policy.system.has_assertions() {
            spec.env
                .extend(self.assertions().create(&policy.node, &policy.name).await?);
        }
        self.last_output().wait_until_read(key).await;
        self.state().expected.record_start(key, Instant::now());
        let pid = policy.node.start(&spec).await?;
        *latest = Some((pid, Instant::now()));
        if let Some(script) = policy.after_start.clone() {
            let mut state = self.state();
            state.set_pending(key, Symptom::NotReady, "`after-start` has not finished");
            state.tasks.spawn(self.clone().retry_after_start_hook(
                key.clone(),
                policy,
                script,
                pid,
            ));
        }
        Ok(())
    }

    /// Retries `after-start` until it succeeds or the service is started again.
    async fn retry_after_start_hook(
        self,
        key: ServiceKey,
        policy: ServicePolicy,
        script: String,
        pid: i32,
    ) {
        while !self.state().is_set_up {
            sleep(RETRY_AFTER / 4).await;
        }
        loop {
            let command = shell_command(&script, policy.system.secrets(), ATTEMPT_WITHIN);
            let result = policy.node.run(command).await;
            if self
                .lock_latest_start(&key)
                .await
                .is_none_or(|(current, _)| current != pid)
            {
                return;
            }
            let why = match result {
                Ok(output) if output.succeeded() => return drop(self.state().pending.remove(&key)),
                Ok(output) => format!("`after-start` {output}"),
                Err(error) => format!("`after-start` failed: {error}"),
            };
            self.state().set_pending(&key, Symptom::NotReady, &why);
            sleep(RETRY_AFTER).await;
        }
    }

    fn is_kept_down(&self, key: &ServiceKey) -> bool {
        let keeps_down = self.state().keeps_down.clone();
        keeps_down.is_some_and(|keeps_down| keeps_down(&key.0, &key.1))
    }

    async fn lock_latest_start(
        &self,
        key: &ServiceKey,
    ) -> tokio::sync::OwnedMutexGuard<LatestStart> {
        let start = self.state().starts.entry(key.clone()).or_default().clone();
        start.lock_owned().await
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

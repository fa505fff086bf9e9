//! The pods of one run, while it lasts. `follow.rs` keeps the agents attached to them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use anyhow::{Context as _, anyhow};
use chrono::{DateTime, SubsecRound, Utc};
use cluster::kubectl::{Kubectl, items, text};
use cluster::{Node, PodAgents, TargetPod};
use nemeses::PodRemoval;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::members::{Members, container_status, name_of, uid_of};
use super::namespace::FreshNamespace;
use super::state::{MemberState, PodState};
use crate::attached::service::Service;

/// The file in a server's directory with the events of its pods.
const EVENTS_FILE: &str = "kubernetes-events.log";

pub struct LivePods {
    pub(super) kubectl: Kubectl,
    pub(super) namespace: String,
    pub(super) members: Members,
    pub(super) state: watch::Sender<PodState>,
    pub(super) agents: OnceLock<PodAgents>,
    /// The Lease through which the pods elect a leader.
    pub lease: Option<String>,
    /// What the network let through before the faults.
    pub routes: OnceLock<nemeses::Routes>,
    started: DateTime<Utc>,
    tasks: Mutex<JoinSet<()>>,
    fresh: Mutex<Option<FreshNamespace>>,
}

pub(super) fn node_name(index: usize) -> String {
    format!("n{}", index + 1)
}

impl LivePods {
    /// Starts to watch the pods of these members.
    pub(super) fn watch(
        kubectl: Kubectl,
        namespace: String,
        members: Members,
        lease: Option<String>,
        fresh: Option<FreshNamespace>,
    ) -> Arc<LivePods> {
        let state = watch::Sender::new(PodState::starting_with(
            members.all.iter().map(|it| &it.pod),
        ));
        let own = (kubectl.clone(), state.clone());
        let selector = members.selector.clone();
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let (kubectl, state) = own;
            let update = |pod, is_deleted| state.send_modify(|it| it.update(pod, is_deleted));
            let why = kubectl
                .watch(&path, ("labelSelector", &selector), update)
                .await;
            state.send_modify(|it| it.fail(why));
        });
        Arc::new(LivePods {
            kubectl,
            namespace,
            members,
            state,
            agents: OnceLock::new(),
            lease,
            routes: OnceLock::new(),
            started: records::results::wall_clock().to_utc().trunc_subsecs(0),
            tasks: Mutex::new(tasks),
            fresh: Mutex::new(fresh),
        })
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        (self.tasks.lock().unwrap_or_else(PoisonError::into_inner)).spawn(task);
    }

    pub(super) fn targets(&self) -> BTreeMap<String, TargetPod> {
        let targets = self.members.all.iter().enumerate().map(|(index, member)| {
            let target = TargetPod {
                host: text(&member.pod["spec"]["nodeName"]).to_owned(),
                uid: uid_of(&member.pod).to_owned(),
                addr: member.addr,
                services: member.containers.keys().cloned().collect(),
                service_addresses: member.service_addresses.clone(),
            };
            (node_name(index), target)
        });
        targets.collect()
    }

    pub(super) fn index_of(&self, node: &str) -> Option<usize> {
        (0..self.members.all.len()).find(|&index| node_name(index) == node)
    }

    pub fn has_node(&self, node: &str) -> bool {
        self.index_of(node).is_some()
    }

    fn read_member<T>(&self, node: &str, read: impl Fn(&MemberState) -> Option<T>) -> Option<T> {
        read(&self.state.borrow().members[self.index_of(node)?])
    }

    /// The name of a server's first pod.
    pub fn pod_name(&self, node: &str) -> Option<&str> {
        Some(name_of(&self.members.all[self.index_of(node)?].pod))
    }

    /// The services in a server's first pod.
    pub fn services(&self, node: &str) -> Vec<Service> {
        let member = self.index_of(node).map(|index| &self.members.all[index]);
        let services = member.into_iter().flat_map(|member| {
            member.containers.iter().map(|(service, container)| {
                let restarts = container_status(&member.pod, container)["restartCount"].as_u64();
                self.service_in(&member.pod, service, container, restarts)
            })
        });
        services.collect()
    }

    pub(super) fn service_in(
        &self,
        pod: &Value,
        service: &str,
        container: &str,
        restarts: Option<u64>,
    ) -> Service {
        let name = name_of(pod);
        let uid = uid_of(pod);
        Service::for_container_of_pod(service, &self.namespace, name, uid, container, restarts)
    }

    /// The image of the first server's first service.
    pub fn image(&self) -> Option<&str> {
        let member = self.members.all.first()?;
        let name = member.containers.values().next()?;
        let container = items(&member.pod["spec"]["containers"]).find(|it| it["name"] == **name)?;
        container["image"].as_str()
    }

    /// The Services that may lead to several members, by their cluster addresses.
    pub fn shared_services(&self) -> &BTreeMap<IpAddr, String> {
        &self.members.shared_services
    }

    /// A pod that nothing would replace.
    pub fn unmanaged_pod(&self) -> Option<&str> {
        let mut pods = self.members.all.iter().map(|member| &member.pod);
        pods.find(|pod| pod["metadata"]["ownerReferences"][0].is_null())
            .map(name_of)
    }

    /// Why the run has to stop.
    pub fn problem(&self) -> Option<String> {
        self.state.borrow().problem.clone()
    }

    pub fn clock_error_ns(&self) -> u64 {
        self.state.borrow().clock_error_ns
    }

    /// The servers whose pod is being replaced although no fault removed it.
    pub fn unplanned_replacements(&self) -> Vec<String> {
        let state = self.state.borrow();
        let is_unplanned = |(_, member): &(usize, &MemberState)| {
            let uid = &member.uids[member.current];
            member.awaited_services > 0
                || state.is_removed(uid) && member.removed_by_fault.as_ref() != Some(uid)
        };
        let members = state.members.iter().enumerate().filter(is_unplanned);
        members.map(|(index, _)| node_name(index)).collect()
    }

    /// Why a server may have been outside its link faults since a time of `CLOCK_MONOTONIC`.
    pub fn link_interruption(&self, node: &Node, since_ns: u64) -> Option<String> {
        let name = node.name();
        // A Deployment starts the replacement while the old pod is still terminating.
        let has_successor = self.read_member(name, |it| Some(it.current + 1 < it.uids.len()))?;
        if node.pod()?.is_gone || has_successor {
            return Some(format!("the pod of {name} is being replaced"));
        }
        self.read_member(name, |member| {
            member.escaped_until_ns.filter(|&ns| ns >= since_ns)
        })?;
        Some(format!(
            "the pod of {name} was replaced, and its server started before the fault was back in place"
        ))
    }

    /// How a service of a server has exited since a time of `CLOCK_MONOTONIC`.
    pub fn process_interruption(&self, node: &str, since_ns: u64) -> Option<String> {
        let (at_ns, how) = self.read_member(node, |member| member.last_exit.clone())?;
        (at_ns >= since_ns).then_some(how)
    }

    /// Deletes or evicts the current pod of a server, and returns its name.
    pub async fn remove(&self, node: &str, removal: PodRemoval) -> anyhow::Result<String> {
        let index = self
            .index_of(node)
            .with_context(|| format!("{node} is not a pod"))?;
        let (mut uid, mut name) = Default::default();
        self.state.send_modify(|state| {
            let member = &mut state.members[index];
            uid = member.uids[member.current].clone();
            member.removed_by_fault = Some(String::clone(&uid));
            name = name_of(state.pod(&uid)).to_owned();
        });
        let path = format!("--raw=/api/v1/namespaces/{}/pods/{name}", self.namespace);
        let options =
            json!({ "apiVersion": "v1", "kind": "DeleteOptions", "preconditions": { "uid": uid } });
        let (verb, path, body) = match removal {
            PodRemoval::Evict => (
                "create",
                path + "/eviction",
                json!({
                    "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name }, "deleteOptions": options,
                }),
            ),
            _ => ("delete", path, options),
        };
        let args = [verb, &path, "--filename=-"];
        let body = body.to_string();
        let Err(why) = self.kubectl.run(&self.namespace, &args, &body).await else {
            return Ok(name);
        };
        (self.state).send_modify(|state| state.members[index].removed_by_fault = None);
        let why = why.split_once("`: ").map_or(why.as_str(), |(_, why)| why);
        Err(anyhow!("Kubernetes did not remove {name}: {why}"))
    }

    /// Passes each version of the Lease to `on_change`, with the node that holds it. Returns only
    /// after a failure, with its reason.
    pub async fn watch_lease(
        &self,
        lease: &str,
        mut on_change: impl FnMut(&Value, anyhow::Result<Option<String>>),
    ) -> String {
        let path = format!(
            "/apis/coordination.k8s.io/v1/namespaces/{}/leases",
            self.namespace
        );
        let changed = |lease: Value, is_deleted: bool| {
            let identity = text(&lease["spec"]["holderIdentity"]);
            let holder = match self.state.borrow().member_named_by(identity) {
                _ if is_deleted || identity.is_empty() => Ok(None),
                Some(index) => Ok(Some(node_name(index))),
                None => Err(anyhow!(
                    "its `holderIdentity`, {identity}, does not begin with the name of a tested pod"
                )),
            };
            on_change(&lease["spec"], holder);
        };
        let selector = format!("metadata.name={lease}");
        self.kubectl
            .watch(&path, ("fieldSelector", &selector), changed)
            .await
    }

    /// Stops following the pods, and writes the events of each server's pods into its directory below `nodes`.
    pub async fn stop_and_save_events(&self, nodes: &Path) -> anyhow::Result<()> {
        (self.tasks.lock().unwrap_or_else(PoisonError::into_inner)).abort_all();
        let events = self.kubectl.get(&self.namespace, &["events"]).await;
        let events = events.map_err(anyhow::Error::msg)?;
        for (index, member) in self.state.borrow().members.iter().enumerate() {
            let own = items(&events["items"]).filter(|event| {
                member
                    .uids
                    .iter()
                    .any(|uid| event["involvedObject"]["uid"] == **uid)
            });
            let mut lines = Vec::from_iter(own.filter_map(|event| self.event_line(event)));
            lines.sort_by_key(|&(time, _)| time);
            let dir = nodes.join(node_name(index));
            let lines = lines.into_iter().map(|(_, line)| line);
            let text = String::from_iter(lines);
            if !text.is_empty() {
                let written = std::fs::create_dir_all(&dir)
                    .and_then(|()| std::fs::write(dir.join(EVENTS_FILE), text));
                written.context(EVENTS_FILE)?;
            }
        }
        Ok(())
    }

    /// The time and the line of an event; `None` if it preceded the run.
    fn event_line(&self, event: &Value) -> Option<(DateTime<Utc>, String)> {
        let time = event["lastTimestamp"]
            .as_str()
            .or(event["eventTime"].as_str())?;
        let at = time.parse().ok().filter(|at| *at >= self.started)?;
        let [kind, reason, message] = ["type", "reason", "message"].map(|key| text(&event[key]));
        let count = event["count"].as_u64().filter(|&count| count > 1);
        let count = count.map_or(String::new(), |count| format!(" ({count} times)"));
        let pod = text(&event["involvedObject"]["name"]);
        Some((
            at,
            format!(
                "{time} {kind} {pod} {reason}: {}{count}\n",
                message.replace('\n', " ")
            ),
        ))
    }

    /// Destroys what `deploy` has created.
    pub async fn destroy(&self) -> anyhow::Result<()> {
        let fresh = (self.fresh.lock().unwrap_or_else(PoisonError::into_inner)).take();
        match fresh {
            Some(namespace) => namespace.destroy().await,
            None => Ok(()),
        }
    }
}

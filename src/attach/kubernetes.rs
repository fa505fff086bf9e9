//! Attaches to the pods of a Kubernetes workload (`docs/kubernetes.md`). This module finds them;
//! the `cluster` crate starts an agent beside each.

mod exits;
mod permissions;

use std::collections::BTreeMap;
use std::net::IpAddr;

use cluster::kubectl::{Kubectl, items, text};
use cluster::{AgentPods, Machine};
use nemeses::Roster;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::OnceCell;

pub use self::exits::ExitCause;
use super::service::{Service, quote};

/// The label by which a namespace opts in.
const OPT_IN_LABEL: &str = "schism-allow-attach";

/// The `[kubernetes]` table of an attach file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct PodSelection {
    context: String,
    namespace: String,
    stateful_set: Option<String>,
    deployment: Option<String>,
    selector: Option<String>,
    container: Option<String>,
    agent_image: String,
    #[serde(default = "default_agent_namespace")]
    agent_namespace: String,
}

fn default_agent_namespace() -> String {
    "schism".to_owned()
}

/// The pod of one server.
struct Member {
    name: String,
    uid: String,
    host: String,
    addr: IpAddr,
    container: String,
    restarts: u64,
    exit_cause: OnceCell<ExitCause>,
}

/// The pods that a suite tests.
pub struct AttachedPods {
    kubectl: Kubectl,
    selection: PodSelection,
    /// In the order of the servers.
    members: Vec<Member>,
    /// The names of the Services that lead to these pods, by their cluster addresses.
    pub(super) services: BTreeMap<IpAddr, String>,
}

/// Whether Kubernetes accepts this as a name, so that it is safe as an argument.
fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

impl PodSelection {
    /// Checks the table without asking the cluster.
    pub fn validate(&self) -> Result<Kubectl, String> {
        let choices = [&self.stateful_set, &self.deployment, &self.selector];
        let chosen = Vec::from_iter(choices.into_iter().flatten());
        if !matches!(chosen[..], [one] if !one.trim().is_empty()) {
            return Err("set one of `stateful-set`, `deployment` and `selector`".to_owned());
        }
        let names = [&self.namespace, &self.agent_namespace].into_iter();
        let mut names = names.chain(&self.stateful_set).chain(&self.deployment);
        if let Some(name) = names.find(|name| !is_name(name)) {
            return Err(format!("`{name}` is not a Kubernetes name"));
        }
        if self.namespace == self.agent_namespace {
            return Err("the agents need a namespace of their own: set `agent-namespace`".into());
        }
        Kubectl::for_context(&self.context)
            .ok_or_else(|| "`context` must name a context; the current one is never used".into())
    }

    /// The resource and name of the selected workload.
    fn workload(&self) -> Option<(&'static str, &String)> {
        let stateful_set = self.stateful_set.as_ref().map(|it| ("statefulsets", it));
        stateful_set.or(self.deployment.as_ref().map(|it| ("deployments", it)))
    }
}

impl AttachedPods {
    /// Finds the pods, which must all be ready, in a namespace that has opted in.
    pub(super) async fn find(kubectl: Kubectl, selection: PodSelection) -> Result<Self, String> {
        permissions::require(&kubectl, &selection).await?;
        let namespace = &selection.namespace;
        let listed = async {
            let selector = label_selector(&kubectl, &selection).await?;
            let args = ["pods", &format!("--selector={selector}")];
            let pods = kubectl.get(namespace, &args).await?;
            match pods["items"][0].is_object() {
                true => Ok(pods),
                false => Err(format!("no pod in `{namespace}` matches `{selector}`")),
            }
        };
        let namespace_args = ["namespace", namespace];
        let (own, pods, services) = tokio::try_join!(
            kubectl.get(namespace, &namespace_args),
            listed,
            kubectl.get(namespace, &["services"]),
        )?;
        if own["metadata"]["labels"][OPT_IN_LABEL] != "true" {
            return Err(format!(
                "the namespace `{namespace}` does not allow `--attach`; if faults are acceptable \
                 there, run: kubectl label namespace {namespace} {OPT_IN_LABEL}=true"
            ));
        }
        let members = items(&pods["items"]).map(|pod| Member::of(pod, &selection));
        let mut members = members.collect::<Result<Vec<_>, _>>()?;
        members.sort_by_key(|member| (member.name.len(), member.name.clone()));
        Ok(AttachedPods {
            services: service_addresses(&services, &pods),
            kubectl,
            selection,
            members,
        })
    }

    /// The name of each server's pod.
    pub(super) fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.members.iter().map(|member| member.name.as_str())
    }

    /// A stand-in host for each node of a cell, so that it is treated as remote.
    pub(super) fn hosts_for(&self, roster: &Roster) -> Vec<Machine> {
        let mut pods = self.names();
        let host = |node: &str| Machine {
            host: format!("pod {}", pods.next().unwrap_or(node)),
            name: None,
            port: None,
            user: None,
            key: None,
            jump: Vec::new(),
            address: None,
            roles: Vec::new(),
        };
        roster.names().map(host).collect()
    }

    /// The service `name` of the server with this index.
    pub(super) fn service(&self, index: usize, name: &str) -> Service {
        let member = &self.members[index];
        let (namespace, container) = (&self.selection.namespace, &member.container);
        let logs = format!("{namespace}_{}_{}/{container}", member.name, member.uid);
        Service::for_pod(name, member.pid_script(), &logs, member.restarts)
    }

    pub fn agent_pods(&self) -> AgentPods {
        let (namespace, image) = (&self.selection.agent_namespace, &self.selection.agent_image);
        let mut agents = AgentPods::new(self.kubectl.clone(), namespace, image);
        for (number, member) in (1..).zip(&self.members) {
            let (node, pid) = (format!("n{number}"), member.pid_script());
            agents.add_target(&node, &member.host, member.addr, &pid);
        }
        agents
    }

    /// Why the server of this node exited without a fault; `None` if the node is not a server.
    pub async fn exit_cause(&self, node: &str) -> Option<&ExitCause> {
        let number: usize = node.strip_prefix('n')?.parse().ok()?;
        let member = self.members.get(number.checked_sub(1)?)?;
        let ask = || exits::find_cause(&self.kubectl, &self.selection.namespace, member);
        Some(member.exit_cause.get_or_init(ask).await)
    }

    /// The objects that an administrator must create before a run.
    pub(super) fn required_manifest(&self) -> String {
        permissions::manifest(&self.selection)
    }
}

impl Member {
    fn of(pod: &Value, selection: &PodSelection) -> Result<Member, String> {
        let (name, spec, status) = (text(&pod["metadata"]["name"]), &pod["spec"], &pod["status"]);
        let is_ready = items(&status["conditions"])
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        let addr = text(&status["podIP"]).parse().ok();
        let Some(addr) =
            addr.filter(|_| is_ready && pod["metadata"]["deletionTimestamp"].is_null())
        else {
            return Err(format!("the pod {name} is not ready: wait until it is"));
        };
        if spec["hostNetwork"] == true {
            return Err(format!(
                "the pod {name} uses its node's network, which schism never changes"
            ));
        }
        let all = Vec::from_iter(items(&status["containerStatuses"]));
        let container = match &selection.container {
            Some(wanted) => all.iter().find(|one| one["name"] == **wanted),
            None => all.first().filter(|_| all.len() == 1),
        };
        let container = container.ok_or_else(|| {
            let names = Vec::from_iter(all.iter().map(|one| text(&one["name"]))).join(", ");
            format!("set `container` to the server's container in the pod {name}, one of: {names}")
        })?;
        Ok(Member {
            name: name.to_owned(),
            uid: text(&pod["metadata"]["uid"]).to_owned(),
            host: text(&spec["nodeName"]).to_owned(),
            addr,
            container: text(&container["name"]).to_owned(),
            restarts: container["restartCount"].as_u64().unwrap_or(0),
            exit_cause: OnceCell::new(),
        })
    }

    /// A script that prints the oldest process of the container. The kubelet mounts a file into
    /// each container whose path names the pod and the container.
    fn pid_script(&self) -> String {
        let mounted = quote(&format!(
            "/pods/{}/containers/{}/",
            self.uid, self.container
        ));
        format!(
            r#"for pid in $(grep -lsF {mounted} /proc/[0-9]*/mountinfo | cut -d / -f 3); do
                echo $(sed 's/.*) //' /proc/$pid/stat 2>/dev/null | cut -d ' ' -f 20) $pid
            done | grep ' ' | sort -n -k 1,1 -k 2,2 | head -n 1 | cut -d ' ' -f 2"#
        )
    }
}

async fn label_selector(kubectl: &Kubectl, selection: &PodSelection) -> Result<String, String> {
    let Some((resource, name)) = selection.workload() else {
        return Ok(selection.selector.clone().unwrap_or_default());
    };
    let workload = kubectl.get(&selection.namespace, &[resource, name]).await?;
    let selector = &workload["spec"]["selector"];
    match selector["matchLabels"].as_object() {
        Some(labels) if selector["matchExpressions"].is_null() && !labels.is_empty() => {
            let labels = labels.iter().map(|(k, v)| format!("{k}={}", text(v)));
            Ok(Vec::from_iter(labels).join(","))
        }
        _ => Err(format!(
            "`{name}` selects its pods with expressions: use `selector` instead"
        )),
    }
}

fn service_addresses(services: &Value, pods: &Value) -> BTreeMap<IpAddr, String> {
    let selects_a_pod = |service: &&Value| {
        // A Service without a selector may lead anywhere.
        let labels = || {
            service["spec"]["selector"]
                .as_object()
                .into_iter()
                .flatten()
        };
        items(&pods["items"]).any(|pod| labels().all(|(k, v)| pod["metadata"]["labels"][k] == *v))
    };
    let addresses = items(&services["items"])
        .filter(selects_a_pod)
        .flat_map(|service| {
            let name = text(&service["metadata"]["name"]);
            let all = items(&service["spec"]["clusterIPs"]);
            all.filter_map(move |ip| Some((text(ip).parse().ok()?, name.to_owned())))
        });
    addresses.collect()
}

//! The Job of each node. Kubernetes deletes it with its pod once the agent has exited, also if the
//! controller is gone.

use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::agent::links::OWNED_TABLE;
use crate::attachment::MARKER;
use crate::backends::machines::new_controller_id;
use crate::backends::machines::remote::HOME;
use crate::kubectl::{Kubectl, items, text};

/// The directory in which each session creates a file that is named after its process id.
pub(super) const SESSIONS: &str = "/run/schism-sessions";
/// The label with the id of a cluster.
const CLUSTER_LABEL: &str = "schism-cluster";
const NODE_LABEL: &str = "schism-node";
/// A Job that no controller has connected to by then is deleted, in seconds.
const STARTUP_DEADLINE_S: u64 = 240;
const POLL: Duration = Duration::from_millis(300);
/// The reasons for which a waiting container will not start by itself.
const FATAL_REASONS: &[&str] = &[
    "ErrImagePull",
    "ErrImageNeverPull",
    "ImagePullBackOff",
    "InvalidImageName",
    "CreateContainerError",
    "CreateContainerConfigError",
];

#[derive(Debug, Clone)]
pub(super) struct Jobs {
    kubectl: Kubectl,
    namespace: String,
    image: String,
    id: String,
}

/// The name of a Job's node and, if it must see the processes of a Kubernetes node, that one's name.
pub(super) type Placement<'a> = (&'a str, Option<&'a str>);

/// The pod's main process. It lives as long as any session, and passes SIGTERM on to the agents,
/// whose parents then restore the targets.
fn main_script() -> String {
    format!(
        r#"mkdir -p {HOME} {SESSIONS} $(dirname {MARKER}); : >{MARKER}; cd {SESSIONS}
        trap 'is_ending=1' TERM
        until set -- *; [ -e "$1" ]; do [ -z "$is_ending" ] || exit 0; sleep 0.2; done
        while set -- *; [ -e "$1" ]; do
            must_tell=$is_ending is_ending=
            for pid; do
                [ -e /proc/$pid/exe ] || {{ rm $pid; continue; }}
                [ -z "$must_tell" ] || kill $(grep -ls "^PPid:.$pid$" /proc/[0-9]*/status | cut -d / -f 3)
            done
            sleep 0.2
        done"#
    )
}

impl Jobs {
    pub fn new(kubectl: &Kubectl, namespace: &str, image: &str) -> Jobs {
        Jobs {
            kubectl: kubectl.clone(),
            namespace: namespace.to_owned(),
            image: image.to_owned(),
            id: format!("{:.10x}", Sha256::digest(new_controller_id())),
        }
    }

    pub fn kubectl_command(&self) -> tokio::process::Command {
        self.kubectl.command(&self.namespace)
    }

    fn name(&self, node: &str) -> String {
        format!("schism-{}-{node}", self.id)
    }

    fn selector(&self) -> String {
        format!("--selector={CLUSTER_LABEL}={}", self.id)
    }

    fn manifest(&self, &(node, host): &Placement<'_>) -> Value {
        let labels = json!({ CLUSTER_LABEL: self.id, NODE_LABEL: node });
        let capabilities = "SYS_ADMIN SYS_CHROOT SYS_PTRACE NET_ADMIN NET_BIND_SERVICE KILL DAC_OVERRIDE CHOWN FOWNER";
        let mut pod = json!({
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // The agent's parent needs this long to remove the run's keys.
            "terminationGracePeriodSeconds": 90,
            "containers": [{
                "name": "agent",
                "image": self.image,
                "imagePullPolicy": "IfNotPresent",
                "command": ["/bin/sh", "-c", main_script().replace('$', "$$")],
                "env": [{ "name": OWNED_TABLE, "value": "1" }],
                "securityContext": {
                    "runAsUser": 0,
                    "appArmorProfile": { "type": "Unconfined" },
                    "seccompProfile": { "type": "Unconfined" },
                    "capabilities": { "drop": ["ALL"], "add": Vec::from_iter(capabilities.split(' ')) },
                },
            }],
        });
        if let Some(host) = host {
            (pod["nodeName"], pod["hostPID"]) = (json!(host), json!(true));
            pod["tolerations"] = json!([{ "operator": "Exists" }]);
        }
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": { "name": self.name(node), "labels": labels },
            "spec": {
                "backoffLimit": 0,
                "ttlSecondsAfterFinished": 0,
                "activeDeadlineSeconds": STARTUP_DEADLINE_S,
                "template": { "metadata": { "labels": labels }, "spec": pod },
            },
        })
    }

    async fn kubectl(&self, args: &[&str], input: &str) -> Result<String, String> {
        self.kubectl.run(&self.namespace, args, input).await
    }

    /// Creates the Jobs, and returns the name and address of each node's pod once all are running.
    pub async fn start(&self, nodes: &[Placement<'_>]) -> Result<Vec<(String, IpAddr)>, String> {
        let jobs = Vec::from_iter(nodes.iter().map(|node| self.manifest(node)));
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": jobs }).to_string();
        let args = ["create", "--validate=false", "--filename=-"];
        self.kubectl(&args, &list).await?;
        let (kubectl, namespace) = (&self.kubectl, &self.namespace);
        let started = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(POLL).await;
            let listed = kubectl.get(namespace, &["pods", &self.selector()]).await?;
            let running = nodes.iter().map(|(node, _)| running_pod(&listed, node));
            if let Some(all) = running.collect::<Result<Option<Vec<_>>, _>>()? {
                return Ok(all);
            }
            let (waited_s, has_pods) =
                (started.elapsed().as_secs(), listed["items"][0].is_object());
            if waited_s > STARTUP_DEADLINE_S / 2 || waited_s > 15 && !has_pods {
                return Err(format!(
                    "not running after {waited_s} s; `kubectl --namespace {namespace} get events` \
                     shows why. The namespace must allow privileged pods"
                ));
            }
        }
    }

    pub async fn remove_startup_deadline(&self, nodes: &[Placement<'_>]) -> Result<(), String> {
        let names = Vec::from_iter(nodes.iter().map(|(node, _)| self.name(node)));
        let patch = r#"--patch={"spec":{"activeDeadlineSeconds":null}}"#;
        let mut args = vec!["patch", "--type=merge", patch, "jobs"];
        args.extend(names.iter().map(String::as_str));
        self.kubectl(&args, "").await.map(drop)
    }

    pub async fn delete(&self) {
        let args = ["delete", "jobs", "--wait=false", &self.selector()];
        // Ignore failure: the Jobs also end by themselves.
        let _ = self.kubectl(&args, "").await;
    }
}

/// The name and address of a node's pod; `None` while it is starting.
fn running_pod(listed: &Value, node: &str) -> Result<Option<(String, IpAddr)>, String> {
    let mut pods = items(&listed["items"]);
    let Some(pod) = pods.find(|pod| pod["metadata"]["labels"][NODE_LABEL] == node) else {
        return Ok(None);
    };
    let (name, status) = (text(&pod["metadata"]["name"]), &pod["status"]);
    let waiting = &status["containerStatuses"][0]["state"]["waiting"];
    if FATAL_REASONS.contains(&text(&waiting["reason"])) {
        return Err(format!(
            "{name}: {}\nhint: check `agent-image`; `schism image build SYSTEM --backend kubernetes` builds it",
            text(&waiting["message"])
        ));
    }
    if status["phase"] == "Failed" {
        return Err(format!("{name} failed: {status}"));
    }
    let addr = text(&status["podIP"]).parse().ok();
    let addr = addr.filter(|_| status["phase"] == "Running");
    Ok(addr.map(|addr| (name.to_owned(), addr)))
}

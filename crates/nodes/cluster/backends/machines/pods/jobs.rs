//! The Job of each node. Kubernetes deletes it with its pod once the agent has exited, also if the
//! controller is gone.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::agent::links::OWNED_TABLE;
use crate::attachment::MARKER;
use crate::backends::machines::new_controller_id;
use crate::backends::machines::remote::HOME;
use crate::kubectl::{Kubectl, KubectlError, items, text};
use crate::stderr;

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
/// A service mesh's proxy would relay the agent's probes, and keep its Job running.
const DEFAULT_ANNOTATIONS: [(&str, &str); 2] = [
    ("sidecar.istio.io/inject", "false"),
    ("linkerd.io/inject", "disabled"),
];
/// Kubernetes' name for the architecture of this executable, which the pods run.
const ARCHITECTURE: &str = if cfg!(target_arch = "x86_64") {
    "amd64"
} else {
    "arm64"
};

/// What a cluster's policies may require of the agents' pods. Values are as in a pod's manifest.
#[derive(Debug, Clone, Default, serde::Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct PodOptions {
    /// The `requests` and `limits` of each pod's container.
    pub resources: BTreeMap<String, BTreeMap<String, Value>>,
    /// The tolerations of the clients' pods. Those of servers tolerate every taint.
    pub tolerations: Vec<BTreeMap<String, Value>>,
    /// The labels of the Kubernetes nodes on which the clients' pods may run.
    pub node_selector: BTreeMap<String, String>,
    /// The names of the Secrets with which the image is pulled.
    pub pull_secrets: Vec<String>,
    /// The annotations of all pods.
    pub annotations: BTreeMap<String, String>,
    /// Further labels of all pods.
    pub labels: BTreeMap<String, String>,
}

/// Why the pods of the Jobs did not start.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    #[error(transparent)]
    Kubectl(#[from] KubectlError),
    #[error("not running after {waited_s} s: {explanation}")]
    Timeout { waited_s: u64, explanation: String },
    #[error(
        "{pod}: {message}\nhint: check `agent-image`; `schism image build SYSTEM --backend kubernetes` builds it. \
         A private registry needs `pull-secrets` in `[kubernetes.agents]`"
    )]
    Image { pod: String, message: String },
    #[error(
        "the pod of {node} is not on an {ARCHITECTURE} node: run a schism and an image that are built for that node"
    )]
    OtherArchitecture { node: String },
    #[error("{pod} failed: {status}")]
    PodFailed { pod: String, status: Value },
}

#[derive(Debug, Clone)]
pub(super) struct Jobs {
    kubectl: Kubectl,
    namespace: String,
    image: String,
    options: PodOptions,
    id: String,
    /// Whether any Jobs were created, so that a failed deletion leaves some behind.
    were_created: Arc<AtomicBool>,
    /// Deletes the Jobs when its input closes, and so at once if the controller is killed. Their
    /// agents would otherwise take that for a lost connection, and keep the faults for a while.
    _deleter: Arc<tokio::process::Child>,
}

/// The name of a Job's node and, if it must see the processes of a Kubernetes node, that one's name.
pub(super) type Placement<'a> = (&'a str, Option<&'a str>);

/// The pod's main process. It lives as long as any session, and passes SIGTERM on to their
/// relays. The agents then exit, and their parents restore the targets.
fn main_script() -> String {
    format!(
        r#"mkdir -p {HOME} {SESSIONS} $(dirname {MARKER}); : >{MARKER}; cd {SESSIONS}
        trap 'is_ending=1' TERM
        until set -- *; [ -e "$1" ]; do [ -z "$is_ending" ] || exit 0; sleep 0.2; done
        while set -- *; [ -e "$1" ]; do
            must_tell=$is_ending is_ending=
            for pid; do
                [ -e /proc/$pid/exe ] || {{ rm $pid; continue; }}
                [ -z "$must_tell" ] || kill $pid
            done
            sleep 0.2
        done"#
    )
}

impl Jobs {
    pub fn new(
        kubectl: &Kubectl,
        namespace: &str,
        image: &str,
        options: &PodOptions,
    ) -> io::Result<Jobs> {
        let id = String::from_iter(
            Sha256::digest(new_controller_id())[..5]
                .iter()
                .map(|byte| format!("{byte:02x}")),
        );
        #[expect(clippy::disallowed_methods, reason = "it runs on the controller")]
        let deleter = tokio::process::Command::new("/bin/sh")
            .args(["-c", r#"cat; exec kubectl "$@""#, "sh"])
            .args(kubectl.command(namespace).as_std().get_args())
            .args(["--request-timeout=20s", "delete", "jobs", "--wait=false"])
            .arg(format!("--selector={CLUSTER_LABEL}={id}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        Ok(Jobs {
            kubectl: kubectl.clone(),
            namespace: namespace.to_owned(),
            image: image.to_owned(),
            options: options.clone(),
            id,
            were_created: Arc::default(),
            _deleter: Arc::new(deleter),
        })
    }

    /// Whether the API server says that a pod no longer runs.
    pub async fn has_ended(&self, pod: &str) -> bool {
        let state =
            "--output=jsonpath={.status.containerStatuses[?(@.name==\"agent\")].state.running}";
        let args = ["get", "pod", pod, "--ignore-not-found", state];
        let running = self.kubectl.run_once(&self.namespace, &args, "").await;
        running.is_ok_and(|state| state.trim().is_empty())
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
        let options = &self.options;
        let mut labels = json!(options.labels);
        (labels[CLUSTER_LABEL], labels[NODE_LABEL]) = (json!(self.id), json!(node));
        let mut annotations = json!(options.annotations);
        for (name, value) in DEFAULT_ANNOTATIONS {
            if annotations[name].is_null() {
                annotations[name] = value.into();
            }
        }
        let pull_secrets = options.pull_secrets.iter().map(|it| json!({ "name": it }));
        let capabilities = "SYS_ADMIN SYS_CHROOT SYS_PTRACE NET_ADMIN NET_BIND_SERVICE KILL DAC_OVERRIDE CHOWN FOWNER";
        let mut pod = json!({
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "imagePullSecrets": Vec::from_iter(pull_secrets),
            "tolerations": options.tolerations,
            "nodeSelector": options.node_selector,
            // The agent's parent needs this long to remove the run's keys.
            "terminationGracePeriodSeconds": 90,
            "containers": [{
                "name": "agent",
                "image": self.image,
                "imagePullPolicy": "IfNotPresent",
                "resources": options.resources,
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
            (pod["tolerations"], pod["nodeSelector"]) =
                (json!([{ "operator": "Exists" }]), json!({}));
        }
        pod["nodeSelector"]["kubernetes.io/arch"] = ARCHITECTURE.into();
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": { "name": self.name(node), "labels": labels },
            "spec": {
                "backoffLimit": 0,
                "ttlSecondsAfterFinished": 0,
                "activeDeadlineSeconds": STARTUP_DEADLINE_S,
                "template": { "metadata": { "labels": labels, "annotations": annotations }, "spec": pod },
            },
        })
    }

    async fn kubectl(&self, args: &[&str], input: &str) -> Result<String, KubectlError> {
        self.kubectl
            .run_with_retries(&self.namespace, args, input)
            .await
    }

    /// Creates the Jobs, and returns the name and address of each node's pod once all are running.
    pub async fn start(
        &self,
        nodes: &[Placement<'_>],
    ) -> Result<Vec<(String, IpAddr)>, StartError> {
        let jobs = Vec::from_iter(nodes.iter().map(|node| self.manifest(node)));
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": jobs }).to_string();
        let args = ["create", "--validate=false", "--filename=-"];
        self.kubectl(&args, &list).await?;
        self.were_created.store(true, Ordering::Relaxed);
        let (kubectl, namespace) = (&self.kubectl, &self.namespace);
        let started = tokio::time::Instant::now();
        loop {
            tokio::time::sleep(POLL).await;
            let listed = kubectl
                .get_json(namespace, &["pods", &self.selector()])
                .await?;
            let running = nodes.iter().map(|(node, _)| running_pod(&listed, node));
            if let Some(all) = running.collect::<Result<Option<Vec<_>>, _>>()? {
                return Ok(all);
            }
            let has_pod = |(node, _): &Placement<'_>| pod_of(&listed, node).is_some();
            let waited_s = started.elapsed().as_secs();
            if waited_s > STARTUP_DEADLINE_S / 2 || waited_s > 15 && !nodes.iter().all(has_pod) {
                let explanation = self.explain_delay(&listed).await;
                return Err(StartError::Timeout {
                    waited_s,
                    explanation,
                });
            }
        }
    }

    pub async fn remove_startup_deadline(
        &self,
        nodes: &[Placement<'_>],
    ) -> Result<(), KubectlError> {
        let names = Vec::from_iter(nodes.iter().map(|(node, _)| self.name(node)));
        let patch = r#"--patch={"spec":{"activeDeadlineSeconds":null}}"#;
        let mut args = vec!["patch", "--type=merge", patch, "jobs"];
        args.extend(names.iter().map(String::as_str));
        self.kubectl(&args, "").await.map(drop)
    }

    /// Why the pods do not run, as far as Kubernetes says.
    async fn explain_delay(&self, pods: &Value) -> String {
        let conditions = items(&pods["items"]).flat_map(|pod| items(&pod["status"]["conditions"]));
        let mut unscheduled = conditions.filter(|it| it["reason"] == "Unschedulable");
        if let Some(condition) = unscheduled.next() {
            return format!(
                "{}\nhint: set `tolerations`, `node-selector` or `resources` in `[kubernetes.agents]`",
                text(&condition["message"])
            );
        }
        self.refusal().await.unwrap_or_else(|| {
            format!(
                "`kubectl --namespace {} get events` shows why. The namespace must allow privileged \
                 pods, and a quota may need `resources` in `[kubernetes.agents]`",
                self.namespace
            )
        })
    }

    /// Why a Job's pod was not admitted; `None` if none was refused, or events may not be read.
    async fn refusal(&self) -> Option<String> {
        let args = ["events", "--field-selector=reason=FailedCreate"];
        let events = self.kubectl.get_json(&self.namespace, &args).await.ok()?;
        let is_ours = |event: &&Value| text(&event["involvedObject"]["name"]).contains(&self.id);
        let message = text(&items(&events["items"]).find(is_ours)?["message"]);
        let remedy = if message.contains("quota") {
            "set `resources` in `[kubernetes.agents]`, or raise the quota"
        } else {
            "the namespace must allow privileged pods"
        };
        Some(format!("{message}\nhint: {remedy}"))
    }

    /// Deletes the Jobs, and warns if some may remain.
    pub async fn delete(&self) {
        let args = ["delete", "jobs", "--wait=false", &self.selector()];
        if let Err(error) = self.kubectl(&args, "").await
            && self.were_created.load(Ordering::Relaxed)
        {
            stderr::log(format_args!(
                "warning: the agents' Jobs may remain in the namespace {} until they end by \
                 themselves: {error}",
                self.namespace
            ));
        }
    }
}

fn pod_of<'a>(listed: &'a Value, node: &str) -> Option<&'a Value> {
    items(&listed["items"]).find(|pod| pod["metadata"]["labels"][NODE_LABEL] == node)
}

/// The name and address of a node's pod; `None` while it is starting.
fn running_pod(listed: &Value, node: &str) -> Result<Option<(String, IpAddr)>, StartError> {
    let Some(pod) = pod_of(listed, node) else {
        return Ok(None);
    };
    let (name, status) = (text(&pod["metadata"]["name"]), &pod["status"]);
    let waiting = &status["containerStatuses"][0]["state"]["waiting"];
    if FATAL_REASONS.contains(&text(&waiting["reason"])) {
        return Err(StartError::Image {
            pod: name.to_owned(),
            message: text(&waiting["message"]).to_owned(),
        });
    }
    if status["reason"] == "NodeAffinity" {
        return Err(StartError::OtherArchitecture {
            node: node.to_owned(),
        });
    }
    if status["phase"] == "Failed" {
        return Err(StartError::PodFailed {
            pod: name.to_owned(),
            status: status.clone(),
        });
    }
    let addr = text(&status["podIP"]).parse().ok();
    let addr = addr.filter(|_| status["phase"] == "Running");
    Ok(addr.map(|addr| (name.to_owned(), addr)))
}

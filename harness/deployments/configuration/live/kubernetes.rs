//! Finds the containers of running pods.

use std::collections::BTreeSet;
use std::path::Path;

use params::SpecError;
use serde_json::Value;

use super::address::Pods;
use super::session::{Target, output_of};
use crate::configuration::containers::manifests::Objects;
use crate::configuration::source::{Source, path_error};
use crate::configuration::sources::Sources;
use crate::configuration::system_copy::{Note, NoteKind};

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

pub fn commands(pods: &Pods) -> String {
    let kubectl = format!(
        "kubectl --namespace {}",
        params::shell::quote(&pods.namespace)
    );
    let mut lines = Vec::new();
    if !pods.selection.contains('=') {
        lines.push(format!(
            "{kubectl} get -o json {}",
            params::shell::quote(&pods.selection)
        ));
    }
    for what in [
        "pods --selector SELECTOR",
        "services",
        "node NODE",
        "configmap NAME",
    ] {
        lines.push(format!("{kubectl} get -o json {what}"));
    }
    lines.push(format!("{kubectl} exec -i POD -c CONTAINER -- sh"));
    lines.push("# In place of the last, for an image without a shell:".to_owned());
    lines.push(format!(
        "{kubectl} exec -i POD -c CONTAINER -- etcdctl member list ...\n"
    ));
    lines.join("\n")
}

struct Cluster<'a> {
    address: &'a str,
    namespace: &'a str,
}

impl Cluster<'_> {
    fn get(&self, what: &[&str]) -> Result<Value, SpecError> {
        let words = [
            &[
                "kubectl",
                "--namespace",
                self.namespace,
                "get",
                "-o",
                "json",
            ],
            what,
        ]
        .concat();
        Ok(serde_json::from_slice(&output_of(self.address, &words)?).unwrap_or_default())
    }

    fn selector(&self, selection: &str) -> Result<String, SpecError> {
        if selection.contains('=') {
            return Ok(selection.to_owned());
        }
        let workload = self.get(&[selection])?;
        let labels = workload["spec"]["selector"]["matchLabels"]
            .as_object()
            .into_iter()
            .flatten();
        let pairs = Vec::from_iter(
            labels.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())),
        );
        if pairs.is_empty() {
            return Err(path_error(
                Path::new(self.address),
                "this object selects no pods by their labels",
            )
            .help("name a StatefulSet, or write k8s://NAMESPACE/LABEL=VALUE"));
        }
        Ok(pairs.join(","))
    }

    /// The ConfigMaps that these pods refer to. Secrets are not fetched.
    fn config_maps(&self, pods: &[Value]) -> Vec<Value> {
        fn collect(value: &Value, names: &mut BTreeSet<String>) {
            for (key, inner) in value.as_object().into_iter().flatten() {
                if key.starts_with("configMap") {
                    names.extend(inner["name"].as_str().map(str::to_owned));
                }
                collect(inner, names);
            }
            value
                .as_array()
                .into_iter()
                .flatten()
                .for_each(|item| collect(item, names));
        }
        let mut names = BTreeSet::new();
        pods.iter()
            .for_each(|pod| collect(&pod["spec"], &mut names));
        names.remove("kube-root-ca.crt");
        // A missing one is reported if a server turns out to need it.
        names
            .iter()
            .filter_map(|name| self.get(&["configmap", name]).ok())
            .collect()
    }
}

fn items(list: Value) -> Vec<Value> {
    list["items"].as_array().cloned().unwrap_or_default()
}

fn objects_in(address: &str, all: &[Value]) -> Result<Objects, SpecError> {
    let list = serde_json::json!({"apiVersion": "v1", "kind": "List", "items": all});
    Objects::read(&[Source::new(address, &format!("{list:#}"))])
}

pub fn targets(
    address: &str,
    selected: &Pods,
    notes: &mut Vec<Note>,
) -> Result<Vec<Target>, SpecError> {
    let cluster = Cluster {
        address,
        namespace: &selected.namespace,
    };
    let pods = items(cluster.get(&[
        "pods",
        "--selector",
        &cluster.selector(&selected.selection)?,
    ])?);
    if pods.is_empty() {
        return Err(path_error(Path::new(address), "no pod matches")
            .help("`kubectl get pods --show-labels` lists them"));
    }
    // Services and nodes only add names and zones, so the user need not be allowed to read them.
    let mut shared = cluster.get(&["services"]).map(items).unwrap_or_default();
    shared.extend(cluster.config_maps(&pods));
    let mut targets = Vec::new();
    for pod in &pods {
        let name = pod["metadata"]["name"].as_str().unwrap_or_default();
        if pod["status"]["phase"] != "Running" {
            notes.push(Note::new(NoteKind::Unresolved, format!("The pod {name} is not running, so it was not read. Assess the cluster once it is whole.")));
            continue;
        }
        let mut host = objects_in(address, &[&shared[..], std::slice::from_ref(pod)].concat())?
            .hosts()
            .pop()
            .unwrap_or_default();
        if !host.is_known() {
            host.names = vec![name.to_owned()];
            host.names
                .extend(pod["status"]["podIP"].as_str().map(str::to_owned));
        }
        let node = pod["spec"]["nodeName"]
            .as_str()
            .and_then(|node| cluster.get(&["node", node]).ok());
        host.zone =
            node.and_then(|node| Some(node["metadata"]["labels"][ZONE_LABEL].as_str()?.to_owned()));
        for container in pod["spec"]["containers"].as_array().into_iter().flatten() {
            let mut alone = pod.clone();
            alone["spec"]["containers"] = Value::Array(vec![container.clone()]);
            let objects = objects_in(address, &[&shared[..], &[alone]].concat())?;
            let container_name = container["name"].as_str().unwrap_or_default();
            let prefix = [
                "kubectl",
                "--namespace",
                cluster.namespace,
                "exec",
                "-i",
                name,
                "-c",
                container_name,
                "--",
            ];
            targets.push(Target {
                address: format!("k8s://{}/{name}", cluster.namespace),
                prefix: prefix.map(str::to_owned).into(),
                host: host.clone(),
                image: Some(container["image"].as_str().unwrap_or_default().into()),
                shares_processes: pod["spec"]["shareProcessNamespace"] == true,
                declared: objects
                    .members(&mut Sources::default(), &mut Vec::new())
                    .ok(),
            });
        }
    }
    Ok(targets)
}

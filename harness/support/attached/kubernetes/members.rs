//! Finds the pods that a run tests, and the Services that lead to them.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context as _, bail};
use cluster::kubectl::{Kubectl, items, text};
use serde_json::Value;

use super::selection::PodSelection;
use crate::error::error_text;

/// The labels that name one member of a StatefulSet, and also its replacements.
const MEMBER_LABELS: [&str; 2] = [
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
];

/// A server, as found at the start of a run.
pub(super) struct Member {
    pub pod: Value,
    pub addr: IpAddr,
    /// The container of each service.
    pub containers: BTreeMap<String, String>,
    /// The TCP addresses of the Services that lead only to this member.
    pub service_addresses: Vec<SocketAddr>,
}

pub(super) struct Members {
    pub selector: String,
    /// In the order of the servers.
    pub all: Vec<Member>,
    /// The names of the other Services that may lead to a member, by their cluster addresses.
    pub shared_services: BTreeMap<IpAddr, String>,
}

/// Why the members cannot be attached.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unusable {
    /// They do not all exist, but may later.
    #[error("{0}")]
    Missing(String),
    /// One exists, and is not ready.
    #[error("{0}")]
    Unready(String),
    #[error("{0}")]
    Refused(String),
}

pub(super) fn name_of(pod: &Value) -> &str {
    text(&pod["metadata"]["name"])
}

pub(super) fn uid_of(pod: &Value) -> &str {
    text(&pod["metadata"]["uid"])
}

/// Whether none of a pod's containers will run again.
pub(super) fn has_ended(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Failed" | "Succeeded")
}

pub(super) fn container_status<'a>(pod: &'a Value, container: &str) -> &'a Value {
    let status = items(&pod["status"]["containerStatuses"]).find(|it| it["name"] == container);
    status.unwrap_or(&Value::Null)
}

impl Members {
    /// Finds the pods, which must all be ready, and the containers of these services.
    pub async fn find(
        kubectl: &Kubectl,
        selection: &PodSelection,
        namespace: &str,
        services: &[String],
    ) -> Result<Members, Unusable> {
        let listed = async {
            let (selector, replicas) = label_selector(kubectl, selection, namespace).await?;
            let args = ["pods", &format!("--selector={selector}")];
            let pods = kubectl.get(namespace, &args).await;
            Ok((pods.map_err(Unusable::Missing)?, selector, replicas))
        };
        let (listed, routes) = tokio::join!(listed, kubectl.get(namespace, &["services"]));
        let (pods, selector, replicas) = listed?;
        let routes = routes.map_err(Unusable::Missing)?;
        let pods = items(&pods["items"]).filter(|pod| !has_ended(pod));
        let all = pods.map(|pod| Member::of(pod, selection, services));
        let mut all = all.collect::<Result<Vec<_>, _>>()?;
        if all.is_empty() || replicas.is_some_and(|count| count != all.len() as u64) {
            return Err(Unusable::Missing(match replicas {
                Some(count @ 1..) => {
                    format!("{} of {count} pods exist: wait for the rollout", all.len())
                }
                _ => format!("no pod in `{namespace}` matches `{selector}`"),
            }));
        }
        all.sort_by_key(|member| (name_of(&member.pod).len(), name_of(&member.pod).to_owned()));
        let mut members = Members {
            selector,
            all,
            shared_services: BTreeMap::new(),
        };
        items(&routes["items"]).for_each(|service| members.add_service(service));
        Ok(members)
    }

    fn add_service(&mut self, service: &Value) {
        let spec = &service["spec"];
        // A Service without a selector may lead anywhere.
        let labels = || spec["selector"].as_object().into_iter().flatten();
        let is_selected =
            |member: &&mut Member| labels().all(|(k, v)| member.pod["metadata"]["labels"][k] == *v);
        let ips = items(&spec["clusterIPs"]).flat_map(|ip| text(ip).parse::<IpAddr>());
        let is_personal = labels().any(|(key, _)| MEMBER_LABELS.contains(&key.as_str()));
        let tcp = || items(&spec["ports"]).filter(|port| port["protocol"] == "TCP");
        let ports = || tcp().filter_map(|port| u16::try_from(port["port"].as_u64()?).ok());
        match &mut Vec::from_iter(self.all.iter_mut().filter(is_selected))[..] {
            [] => {}
            [member] if is_personal && ports().next().is_some() => {
                let addresses =
                    ips.flat_map(|ip| ports().map(move |port| SocketAddr::new(ip, port)));
                member.service_addresses.extend(addresses);
            }
            _ => (self.shared_services).extend(ips.map(|ip| (ip, name_of(service).to_owned()))),
        }
    }
}

impl Member {
    fn of(pod: &Value, selection: &PodSelection, services: &[String]) -> Result<Member, Unusable> {
        let name = name_of(pod);
        let status = &pod["status"];
        if pod["spec"]["hostNetwork"] == true {
            return Err(Unusable::Refused(format!(
                "the pod {name} uses its node's network, which schism never changes"
            )));
        }
        let is_ready = items(&status["conditions"])
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        let addr = text(&status["podIP"]).parse().ok();
        let addr = addr.filter(|_| is_ready && pod["metadata"]["deletionTimestamp"].is_null());
        let not_ready = || Unusable::Unready(format!("the pod {name} is not ready"));
        let container = |service: &String| {
            Ok((
                service.clone(),
                container_of(pod, selection, service, services)?,
            ))
        };
        let containers: anyhow::Result<_> = services.iter().map(container).collect();
        Ok(Member {
            pod: pod.clone(),
            containers: containers.map_err(|why| Unusable::Refused(error_text(why)))?,
            addr: addr.ok_or_else(not_ready)?,
            service_addresses: Vec::new(),
        })
    }
}

/// The container that runs one of a system's services.
fn container_of(
    pod: &Value,
    selection: &PodSelection,
    service: &String,
    services: &[String],
) -> anyhow::Result<String> {
    if let Some(name) = selection
        .containers
        .keys()
        .find(|name| !services.contains(name))
    {
        let error = params::Error::unknown("service", name, services.iter().map(String::as_str));
        return Err(error).context("`containers`");
    }
    if services.len() > 1 && selection.container.is_some() {
        bail!("the system has several services: use `containers` instead of `container`");
    }
    let all = Vec::from_iter(items(&pod["spec"]["containers"]).map(|one| text(&one["name"])));
    let named = selection
        .containers
        .get(service)
        .or(selection.container.as_ref());
    let found = match (named, &all[..]) {
        (None, [only]) if services.len() == 1 => Some(only),
        _ => all.iter().find(|name| **name == named.unwrap_or(service)),
    };
    found.map(|name| (*name).to_owned()).with_context(|| {
        let key = match services.len() {
            1 => "container".to_owned(),
            _ => format!("containers.{service}"),
        };
        let pod = name_of(pod);
        let all = all.join(", ");
        format!("set `{key}` to the container of {service} in the pod {pod}, one of: {all}")
    })
}

/// The selector of the pods and, for a workload, their number.
async fn label_selector(
    kubectl: &Kubectl,
    selection: &PodSelection,
    namespace: &str,
) -> Result<(String, Option<u64>), Unusable> {
    let Some((resource, name)) = selection.workload() else {
        return Ok((selection.selector.clone().unwrap_or_default(), None));
    };
    let workload = kubectl.get(namespace, &[resource, name]).await;
    let spec = &workload.map_err(Unusable::Missing)?["spec"];
    match spec["selector"]["matchLabels"].as_object() {
        Some(labels) if spec["selector"]["matchExpressions"].is_null() && !labels.is_empty() => {
            let labels = labels.iter().map(|(k, v)| format!("{k}={}", text(v)));
            Ok((Vec::from_iter(labels).join(","), spec["replicas"].as_u64()))
        }
        _ => Err(Unusable::Refused(format!(
            "`{name}` selects its pods with expressions: use `selector` instead"
        ))),
    }
}

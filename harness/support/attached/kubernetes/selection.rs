//! The `[kubernetes]` table of an attach file.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow, bail};
use cluster::kubectl::Kubectl;
use serde::Deserialize;

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct PodSelection {
    pub(super) context: String,
    pub(super) namespace: String,
    stateful_set: Option<String>,
    deployment: Option<String>,
    pub(super) selector: Option<String>,
    pub(super) container: Option<String>,
    /// The container of each service.
    #[serde(default)]
    pub(super) containers: BTreeMap<String, String>,
    pub lease: Option<String>,
    pub deploy: Option<String>,
    pub(super) destroy: Option<String>,
    pub(super) agent_image: String,
    #[serde(default = "default_agent_namespace")]
    pub(super) agent_namespace: String,
    #[serde(default)]
    pub(super) agents: cluster::PodOptions,
    /// The `NAME/KEY` in a Secret of each variable for the clients.
    #[serde(default)]
    pub(super) secrets: BTreeMap<String, String>,
}

/// The label by which a namespace opts in.
pub(super) const OPT_IN_LABEL: &str = "schism-allow-attach";
/// The length of the random end of a namespace's name.
pub(super) const ID_CHARS: usize = 16;
/// The length of a namespace's name that leaves room for a run's suffix.
const PREFIX_CHARS_MAX: usize = 63 - 1 - ID_CHARS;

fn default_agent_namespace() -> String {
    "schism".to_owned()
}

/// Whether Kubernetes accepts this as a name, so that it is safe as an argument.
fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

impl PodSelection {
    /// Checks the table without asking the cluster.
    pub fn validate(&self) -> anyhow::Result<Kubectl> {
        let choices = [&self.stateful_set, &self.deployment, &self.selector];
        let chosen = Vec::from_iter(choices.into_iter().flatten());
        let names = [&self.namespace, &self.agent_namespace].into_iter();
        let mut names = names.chain(
            [&self.stateful_set, &self.deployment, &self.lease]
                .into_iter()
                .flatten(),
        );
        if let Some(name) = names.find(|name| !is_name(name)) {
            bail!("`{name}` is not a Kubernetes name");
        }
        let is_key = |text: &str| {
            text.split_once('/')
                .is_some_and(|(name, key)| is_name(name) && !key.is_empty())
        };
        if let Some((variable, _)) = self.secrets.iter().find(|(_, text)| !is_key(text)) {
            bail!(
                "`secrets.{variable}` must name a Secret and one of its keys, such as \"etcd/etcd-root-password\""
            );
        }
        let mut kinds = self.agents.resources.keys();
        let problem = if kinds.any(|kind| kind != "requests" && kind != "limits") {
            "`agents.resources` has only the tables `requests` and `limits`"
        } else if !matches!(chosen[..], [one] if !one.trim().is_empty()) {
            "set one of `stateful-set`, `deployment` and `selector`"
        } else if self.namespace == self.agent_namespace && self.deploy.is_none() {
            "the agents need a namespace of their own: set `agent-namespace`"
        } else if self.container.is_some() && !self.containers.is_empty() {
            "set either `container` or `containers`"
        } else if self.destroy.is_some() && self.deploy.is_none() {
            "`destroy` needs `deploy`: schism removes only what it has deployed"
        } else if self.deploy.is_some() && self.namespace.len() > PREFIX_CHARS_MAX {
            "with `deploy`, each run appends an id to `namespace`: use at most 46 characters"
        } else {
            return Kubectl::for_context(&self.context)
                .context("`context` must name a context; the current one is never used");
        };
        Err(anyhow!(problem))
    }

    /// Each variable of `secrets`, with its Secret and key.
    pub(super) fn secret_keys(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.secrets.iter().filter_map(|(variable, text)| {
            let (name, key) = text.split_once('/')?;
            Some((variable.as_str(), name, key))
        })
    }

    /// The resource and name of the selected workload.
    pub(super) fn workload(&self) -> Option<(&'static str, &String)> {
        let stateful_set = self.stateful_set.as_ref().map(|it| ("statefulsets", it));
        stateful_set.or(self.deployment.as_ref().map(|it| ("deployments", it)))
    }
}

//! Reads and validates the attach file.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::kubectl::Kubectl;
use cluster::{Machine, Role};
use params::shell::quote;
use params::{Params, SpecError};
use serde::Deserialize;
use systems::System;
use systems::secrets::Exposure;
use toml::Spanned;

use crate::definitions::machines::{hosts_of, read_toml_with_source};
use crate::definitions::suite::Cell;
use privacy::arguments::encrypt_parameters;
use support::attached::health::HealthCheck;
use support::attached::kubernetes::{AttachedPods, PodSelection};
use support::attached::service::{RawService, Service};
use support::attached::target::AttachedCluster;
use support::error::error_text;

type RawServices = BTreeMap<Spanned<String>, RawService>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct AttachSettings {
    pub system: String,
    #[serde(default)]
    hosts: Vec<Spanned<String>>,
    kubernetes: Option<Spanned<PodSelection>>,
    health: Option<Spanned<String>>,
    health_every: Option<Spanned<String>>,
    health_timeout: Option<Spanned<String>>,
    key_prefix: Option<Spanned<String>>,
    version: Option<String>,
    #[serde(default)]
    pub allow_faults: Vec<Spanned<String>>,
    #[serde(default)]
    system_params: BTreeMap<Spanned<String>, serde_json::Value>,
    #[serde(default)]
    secrets: BTreeMap<Spanned<String>, String>,
    #[serde(default)]
    environment: BTreeMap<Spanned<String>, String>,
    #[serde(default)]
    services: RawServices,
    #[serde(default)]
    overrides: BTreeMap<Spanned<String>, RawServices>,
}

/// The settings, with their source for error messages.
pub(super) struct AttachFile {
    path: PathBuf,
    source: String,
    pub settings: AttachSettings,
}

impl AttachFile {
    pub(super) fn load(path: &Path) -> Result<AttachFile, SpecError> {
        let (settings, source) = read_toml_with_source(path)?;
        let file = AttachFile {
            path: path.to_owned(),
            source,
            settings,
        };
        match (&file.settings.health, &file.settings.key_prefix) {
            (_, Some(prefix)) if file.deploys() => Err(file.error_at(
                prefix.span(),
                "a deployed cluster needs no key prefix: remove it",
            )),
            (None, _) if !file.deploys() => Err(file.error_at(0..0, "missing field `health`")),
            _ => Ok(file),
        }
    }

    pub(super) fn dir(&self) -> PathBuf {
        Path::new(".").join(self.path.parent().unwrap_or(Path::new("")))
    }

    pub(super) fn kubernetes(&self) -> Option<&PodSelection> {
        self.settings.kubernetes.as_ref().map(Spanned::get_ref)
    }

    /// Whether each run deploys a cluster of its own.
    pub(super) fn deploys(&self) -> bool {
        self.kubernetes()
            .is_some_and(|table| table.deploy.is_some())
    }

    /// The system, with this file's secrets and variables in the environment of its clients.
    pub(super) fn extend_system(&self, system: &Arc<System>) -> Result<Arc<System>, SpecError> {
        let settings = &self.settings;
        let mut system = Arc::clone(system);
        let dir = std::path::absolute(self.dir()).unwrap_or_default();
        let secrets = settings
            .secrets
            .iter()
            .map(|entry| (entry, Exposure::Masked));
        let others = settings
            .environment
            .iter()
            .map(|entry| (entry, Exposure::Shown));
        for ((name, command), exposure) in secrets.chain(others) {
            let command = format!(
                "cd {} || exit; {command}",
                quote(&dir.display().to_string())
            );
            let extended = system.with_variable(name.get_ref(), command, exposure);
            system = extended.map_err(|why| self.error_at(name.span(), why))?;
        }
        Ok(system)
    }

    pub(super) fn error_at(&self, span: Range<usize>, message: impl ToString) -> SpecError {
        SpecError::at(
            &self.path.display().to_string(),
            &self.source,
            span,
            message.to_string(),
        )
    }

    /// The pods that the file selects, and the `kubectl` for them; `None` for SSH hosts.
    pub(super) fn pod_selection(&self) -> Result<Option<(Kubectl, PodSelection)>, SpecError> {
        let settings = &self.settings;
        let Some(table) = &settings.kubernetes else {
            let error = self.error_at(0..0, "missing field `hosts`, or a table `[kubernetes]`");
            return settings.hosts.first().map(|_| None).ok_or(error);
        };
        let mut for_hosts = (settings.hosts.iter())
            .chain(settings.services.keys())
            .chain(settings.overrides.keys());
        if let Some(key) = for_hosts.next() {
            return Err(self.error_at(
                key.span(),
                "this is for SSH hosts: remove it, or `[kubernetes]`",
            ));
        }
        let kubectl = table.get_ref().validate();
        let kubectl = kubectl.map_err(|why| self.error_at(table.span(), error_text(why)))?;
        Ok(Some((kubectl, table.get_ref().clone())))
    }

    /// The entries of the machines file that the attach file's `hosts` names as servers.
    pub(super) fn server_hosts(&self, listed: &[Machine]) -> Result<Vec<Machine>, SpecError> {
        let mut servers: Vec<Machine> = Vec::new();
        for name in &self.settings.hosts {
            let Some(host) = listed.iter().find(|host| host.name() == name.get_ref()) else {
                let known = listed.iter().map(Machine::name);
                let error = params::Error::unknown("host", name.get_ref(), known);
                return Err(self.error_at(name.span(), error));
            };
            if servers.contains(host) {
                return Err(self.error_at(name.span(), "this host is listed twice"));
            }
            if !host.roles.is_empty() && !host.roles.contains(&Role::Server) {
                return Err(self.error_at(
                    name.span(),
                    "this host needs the role `server` in the machines file",
                ));
            }
            servers.push(host.clone());
        }
        let mut overridden = self.settings.overrides.keys();
        match overridden.find(|name| !self.settings.hosts.contains(name)) {
            Some(name) => Err(self.error_at(name.span(), "this host is not in `hosts`")),
            None => Ok(servers),
        }
    }

    /// The system parameters of the running cluster.
    pub(super) fn system_params(&self, system: &System) -> Result<Params, SpecError> {
        let mut given = Vec::new();
        let mut params = system.defaults().clone();
        for (name, value) in &self.settings.system_params {
            given.push((name.get_ref().clone(), value.clone()));
            let plain = system.params(given.clone());
            let plain = plain.map_err(|error| self.error_at(name.span(), error))?;
            params = encrypt_parameters(system, &plain)
                .map_err(|why| self.error_at(name.span(), why))?;
        }
        Ok(params)
    }

    /// The system parameters of the running cluster, as `NAME=VALUE`.
    pub(super) fn system_params_as_flags(&self) -> Vec<String> {
        let flags = self.settings.system_params.iter().map(|(name, value)| {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            format!("{}={text}", name.get_ref())
        });
        flags.collect()
    }

    /// Builds the [`AttachedCluster`] for the system and the servers of this cell.
    pub(super) fn to_attached_cluster(
        &self,
        cell: &Cell,
        pods: Option<Arc<AttachedPods>>,
    ) -> Result<AttachedCluster, SpecError> {
        let settings = &self.settings;
        let mut services = BTreeMap::new();
        let servers = cell.roster().servers.into_iter().zip(hosts_of(cell));
        for (node, host) in servers.filter(|_| pods.is_none()) {
            let own = self.resolve_services(cell, &node, host.name())?;
            services.insert(node, own);
        }
        let health = settings.health.as_ref();
        if let Some(empty) = health.filter(|script| script.get_ref().trim().is_empty()) {
            return Err(self.error_at(
                empty.span(),
                "`health` must be a command that fails when the run has to stop",
            ));
        }
        Ok(AttachedCluster {
            services,
            pods,
            key_prefix: (settings.key_prefix.as_ref())
                .map_or("schism/", |it| it.get_ref())
                .to_owned(),
            version: settings.version.clone(),
            health: HealthCheck {
                script: health.map_or("true", |it| it.get_ref()).to_owned(),
                dir: self.dir(),
                every: self.parse_duration_or_default(settings.health_every.as_ref(), 2)?,
                timeout: self.parse_duration_or_default(settings.health_timeout.as_ref(), 10)?,
            },
            halted: Mutex::default(),
        })
    }

    /// Resolves the services of one node. The file must define all of them, because schism starts
    /// none.
    fn resolve_services(
        &self,
        cell: &Cell,
        node: &str,
        host: &str,
    ) -> Result<Vec<Service>, SpecError> {
        let names: Vec<&str> = cell
            .system
            .services_on(node)
            .map(|(name, _)| name)
            .collect();
        let mut services = BTreeMap::new();
        let overrides = self.settings.overrides.get(host).into_iter().flatten();
        for (key, raw) in self.settings.services.iter().chain(overrides) {
            let name = key.get_ref().as_str();
            if !names.contains(&name) {
                return Err(self.error_at(
                    key.span(),
                    params::Error::unknown("service", name, names.iter().copied()),
                ));
            }
            services.insert(
                name,
                raw.resolve(name)
                    .map_err(|why| self.error_at(key.span(), why))?,
            );
        }
        if let Some(name) = names.iter().find(|name| !services.contains_key(*name)) {
            let message = format!("the service `{name}` is not defined for {host}");
            let help = format!("add `[services.{name}]` with its `unit` or `container`");
            return Err(self.error_at(0..0, message).help(help));
        }
        Ok(services.into_values().collect())
    }

    fn parse_duration_or_default(
        &self,
        text: Option<&Spanned<String>>,
        default_s: u64,
    ) -> Result<Duration, SpecError> {
        let Some(text) = text else {
            return Ok(Duration::from_secs(default_s));
        };
        match params::parse_duration(text.get_ref()) {
            Ok(0) => Err(self.error_at(text.span(), "expected a duration above zero")),
            Ok(ns) => Ok(Duration::from_nanos(ns)),
            Err(error) => Err(self.error_at(text.span(), error)),
        }
    }
}

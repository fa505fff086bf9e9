//! The state of a system that is deployed on one cluster: the addresses of its roles, the path of
//! its directory, and the secrets that its `setup` hook generates.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use minijinja::Value;

use super::Role;
use super::System;
use crate::secrets::{self, SecretError};
use crate::server::Server;
use crate::template::node_variables;

/// The directory path and role nodes of a deployed system.
#[derive(Debug, Clone)]
pub(super) struct Deployment {
    folder: PathBuf,
    pub(super) nodes: Vec<Server>,
}

impl Deployment {
    pub(super) fn nodes_of(&self, role: &Role) -> impl Iterator<Item = Server> {
        let nodes = self.nodes.iter();
        nodes
            .filter(|node| role.nodes.contains(&node.name))
            .cloned()
    }
}

impl System {
    /// Copies the system for one cluster. Copies share `[secrets]`, so that their commands run only
    /// once.
    pub fn instance(&self) -> Arc<System> {
        let mut roles = self.roles.clone();
        for embedded in roles.iter_mut().filter_map(|role| role.embedded.as_mut()) {
            embedded.system = embedded.system.instance();
        }
        Arc::new(System {
            roles,
            deployment: OnceLock::new(),
            generated: OnceLock::new(),
            zones: OnceLock::new(),
            ..self.clone()
        })
    }

    /// Copies the system with one more command in `[secrets]` or `[environment]`, which replaces one
    /// of the same name.
    ///
    /// # Errors
    /// If the name is reserved.
    pub fn with_variable(
        &self,
        name: &str,
        command: String,
        exposure: secrets::Exposure,
    ) -> Result<Arc<System>, String> {
        if secrets::is_reserved_env_name(name) {
            return Err(format!(
                "`{name}` is a reserved environment variable: use another name"
            ));
        }
        let mut system = System {
            secrets: Arc::default(),
            ..self.clone()
        };
        // A secret stays one.
        let was_secret = system.secret_lines.remove(name).is_some();
        system.environment_lines.remove(name);
        let lines = if was_secret || exposure == secrets::Exposure::Masked {
            &mut system.secret_lines
        } else {
            &mut system.environment_lines
        };
        lines.insert(name.to_owned(), command);
        Ok(Arc::new(system))
    }

    /// Sets the path of the system's directory on nodes, and the nodes of its roles. Only the first
    /// call has an effect.
    pub fn locate(&self, folder: PathBuf, nodes: Vec<Server>) {
        let deployment = self.deployment.get_or_init(|| Deployment { folder, nodes });
        for role in &self.roles {
            if let Some(embedded) = &role.embedded {
                let nodes = embedded.rename(deployment.nodes_of(role));
                embedded.locate(&deployment.folder, nodes);
            }
        }
    }

    /// The path of the system's directory on nodes, once it is [located](System::locate).
    pub fn folder_on_nodes(&self) -> Option<&Path> {
        Some(&self.deployment.get()?.folder)
    }

    /// Sets the zone of each node that has one, for the template variable `zone`. Only the first
    /// call has an effect.
    pub fn set_zones(&self, zone_by_node: BTreeMap<String, String>) {
        self.zones.get_or_init(|| zone_by_node);
    }

    pub(super) fn deployment_or_sample(&self) -> Deployment {
        let located = self.deployment.get().cloned();
        located.unwrap_or_else(|| self.sample_deployment())
    }

    /// A placeholder deployment for validating templates, with IP addresses reserved for
    /// documentation.
    pub(super) fn sample_deployment(&self) -> Deployment {
        let node = |(name, last): (&String, u8)| Server {
            name: name.clone(),
            addr: [192, 0, 2, last].into(),
            dir: format!("/nodes/{name}").into(),
        };
        Deployment {
            folder: ".".into(),
            nodes: self.role_nodes().zip(1..=u8::MAX).map(node).collect(),
        }
    }

    /// The template variables `folder`, `role`, `zone`, `roles`, and the first node of each role.
    pub(super) fn deployment_variables(
        &self,
        node: Option<&Server>,
        by_name: bool,
    ) -> BTreeMap<String, Value> {
        let deployment = self.deployment_or_sample();
        let (mut names, mut roles) = (BTreeMap::new(), BTreeMap::new());
        for role in &self.roles {
            let mut nodes = Vec::new();
            for node in deployment.nodes_of(role) {
                let mut variables = node_variables(0, &node, &self.layout.ports, by_name);
                if let Some((system, name)) = self.embedded_on(&node.name) {
                    variables.insert("port".to_owned(), system.port_of(&name).into());
                }
                nodes.push(Value::from_object(variables));
            }
            names.extend(
                nodes
                    .first()
                    .map(|first| (role.name.clone(), first.clone())),
            );
            roles.insert(role.name.clone(), Value::from(nodes));
        }
        names.insert("roles".to_owned(), Value::from_object(roles));
        names.insert(
            "folder".to_owned(),
            deployment.folder.display().to_string().into(),
        );
        if let Some(node) = node {
            names.insert("role".to_owned(), self.role_name(&node.name).into());
            // A parameter or a role may have this name too.
            if self.defaults.iter().all(|(name, _)| name != "zone") {
                let zone = self.zones.get().and_then(|zones| zones.get(&node.name));
                let zone = zone.cloned().unwrap_or_default();
                names.entry("zone".to_owned()).or_insert(zone.into());
            }
        }
        names
    }

    pub(super) fn generated_secret_names(&self) -> impl Iterator<Item = String> {
        self.setup
            .iter()
            .flat_map(|setup| &setup.secrets)
            .map(|name| secrets::env_name(name.get_ref()))
    }

    /// Wraps the rendered `setup` script so that it prints its secrets on exit, each after a NUL
    /// byte.
    pub fn printing_secrets(&self, script: &str) -> String {
        let mut print = "{ set +x; } 2>/dev/null".to_owned();
        for name in self.generated_secret_names() {
            let _ = write!(print, r#"; printf "\000%s" "${name}""#);
        }
        format!("trap '{print}' EXIT; {script}")
    }

    /// Strips the secrets from the output of a [`System::printing_secrets`] script, and returns all
    /// of the system's secrets.
    pub fn split_secrets(&self, output: &mut String) -> secrets::Secrets {
        let names: Vec<String> = self.generated_secret_names().collect();
        let values = names.into_iter().rev().map(|name| {
            let value = output
                .rfind('\0')
                .map(|at| output.split_off(at).split_off(1));
            (name, value.unwrap_or_default())
        });
        self.secrets().clone().with_variables(values)
    }

    /// Adds secrets that only exist once the cluster does, by name. Only the first call of this or
    /// [`System::set_secrets`] has an effect.
    ///
    /// # Errors
    /// If one is too short, or has a reserved name.
    pub fn add_secrets(&self, further: &[(String, String)]) -> Result<(), SecretError> {
        for (name, value) in further {
            if secrets::is_reserved_env_name(name) {
                return Err(SecretError::Line {
                    name: name.clone(),
                    line: secrets::env_name(name),
                    why: "is a reserved environment variable: use another name".to_owned(),
                });
            }
            if value.len() < secrets::LEAST_BYTES {
                return Err(SecretError::Short(name.clone()));
            }
        }
        if !further.is_empty() {
            let further =
                (further.iter()).map(|(name, value)| (secrets::env_name(name), value.clone()));
            let all = self.secrets().clone().with_variables(further);
            self.generated.get_or_init(|| all);
        }
        Ok(())
    }

    /// Sets the secrets of an instance. Only the first call has an effect.
    ///
    /// # Errors
    /// If `setup` left a secret empty or too short.
    pub fn set_secrets(&self, all: secrets::Secrets) -> Result<(), SecretError> {
        if let Some((name, _)) = all
            .masked_variables()
            .find(|(_, value)| value.len() < secrets::LEAST_BYTES)
        {
            return Err(SecretError::Line {
                name: name.clone(),
                line: "setup".to_owned(),
                why: format!(
                    "must assign at least {} characters to the shell variable {name}, and use neither `exec` nor an EXIT trap",
                    secrets::LEAST_BYTES
                ),
            });
        }
        self.generated.get_or_init(|| all);
        Ok(())
    }
}

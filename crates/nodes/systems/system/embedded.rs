//! A role whose nodes run another system, such as a database beside the servers of a lock store.
//!
//! That system knows nothing of its host: its templates see their own nodes as `n1`, `n2` and so on, and
//! its own parameters, ports and secrets.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use params::SpecError;
use toml::Spanned;

use super::hooks::is_plain_relative_path;
use super::services::ErrorAt;
use super::{Embedded, System};
use crate::folder::{DEFINITION_FILE, Folder};
use crate::server::Server;
use crate::template::TemplateContext;

impl Embedded {
    /// Loads the system in a subdirectory, and completes that with what the system inherits, so that a
    /// run's copy needs no base. `path` is that of the host's definition.
    pub(super) fn load(
        dir: &Spanned<String>,
        servers: Option<usize>,
        folder: &mut Folder,
        path: &str,
        at: ErrorAt<'_>,
    ) -> Result<Embedded, SpecError> {
        let span = dir.span();
        let dir = dir.get_ref().trim_start_matches("./").trim_end_matches('/');
        let own = folder.subdirectory(Path::new(dir));
        if !is_plain_relative_path(dir) || own.text(DEFINITION_FILE).is_none() {
            let error = at(span, format!("`{dir}` is no subdirectory with a system"));
            return Err(error.help(
                "create one with a system.toml, which may be as short as `extends = \"postgres\"`",
            ));
        }
        let name = dir.rsplit('/').next().unwrap_or(dir);
        let own_path = Path::new(path).with_file_name(dir).join(DEFINITION_FILE);
        let system = System::new(name, &own_path.display().to_string(), own, false, &[])?;
        let has_own_part = system.roles.iter().any(|role| role.embedded.is_some());
        if has_own_part
            || system.events.is_some()
            || system.generated_secret_names().next().is_some()
        {
            let error = at(span, format!("`{name}` cannot run on a role"));
            return Err(error.help(
                "a system with `[events]`, with secrets from `setup`, or with a role that runs a system must be the one that this system extends",
            ));
        }
        folder.replace_subdirectory(Path::new(dir), &system.folder);
        Ok(Embedded {
            servers: servers.or(system.default_nodes()).unwrap_or(3),
            system: Arc::new(system),
            dir: dir.into(),
        })
    }

    /// What it calls the nodes of the role, in their order.
    pub fn node_names(&self) -> Vec<String> {
        let servers = (1..=self.servers).map(|number| format!("n{number}"));
        servers.chain(self.system.role_nodes().cloned()).collect()
    }

    /// The nodes of the role under those names.
    pub(super) fn rename(&self, nodes: impl Iterator<Item = Server>) -> Vec<Server> {
        let renamed = nodes.zip(self.node_names());
        renamed
            .map(|(node, name)| Server { name, ..node })
            .collect()
    }

    pub(super) fn locate(&self, host_folder: &Path, mut nodes: Vec<Server>) {
        let of_roles = nodes.split_off(self.servers.min(nodes.len()));
        self.system.locate(host_folder.join(&self.dir), of_roles);
    }
}

impl System {
    /// The systems that its roles run.
    pub fn embedded_systems(&self) -> impl Iterator<Item = &Arc<System>> {
        let all = self.roles.iter().filter_map(|role| role.embedded.as_ref());
        all.map(|embedded| &embedded.system)
    }

    /// The system that runs on a node in place of this one, and what it calls the node.
    pub fn embedded_on(&self, node: &str) -> Option<(&Arc<System>, String)> {
        let role = self.role_of(node)?;
        let embedded = role.embedded.as_ref()?;
        let index = role.nodes.iter().position(|name| name == node)?;
        Some((&embedded.system, embedded.node_names().swap_remove(index)))
    }

    /// The servers of that system, under its names for them.
    pub fn embedded_servers(&self, node: &str) -> Vec<Server> {
        let role = self.role_of(node);
        let Some((role, embedded)) = role.and_then(|it| Some((it, it.embedded.as_ref()?))) else {
            return Vec::new();
        };
        let mut nodes = embedded.rename(self.deployment_or_sample().nodes_of(role));
        nodes.truncate(embedded.servers);
        nodes
    }

    /// The rendered `connection` of each embedded system, by its role.
    pub(super) fn embedded_connections(
        &self,
        schism: &str,
    ) -> Result<BTreeMap<String, String>, SpecError> {
        let mut all = BTreeMap::new();
        for role in &self.roles {
            let system = role.embedded.as_ref().map(|embedded| &embedded.system);
            let Some((system, lines)) = system.and_then(|it| Some((it, it.connection.as_ref()?)))
            else {
                continue;
            };
            let servers = self.embedded_servers(&role.nodes[0]);
            let context = TemplateContext {
                server: servers.first(),
                cluster: &servers,
                member: None,
                ports: &system.layout.ports,
                schism,
            };
            let rendered = system.render_template(lines, context, &system.defaults)?;
            all.insert(role.name.clone(), rendered);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn host(role: &str) -> (tempfile::TempDir, Result<Arc<System>, SpecError>) {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("locks")).unwrap();
        fs::write(dir.path().join("locks/system.toml"), "extends = 'etcd'").unwrap();
        let definition = format!("extends = 'redis'\nroles.locks = {role}");
        fs::write(dir.path().join("system.toml"), definition).unwrap();
        let system = System::load(dir.path());
        (dir, system)
    }

    #[test]
    fn a_role_runs_the_services_of_its_system_and_a_copy_is_complete() {
        let (_dir, system) = host("{ system = 'locks' }");
        let system = system.unwrap();
        assert_eq!(system.roles()[0].nodes, ["locks1", "locks2", "locks3"]);
        let (inner, name) = system.embedded_on("locks2").unwrap();
        assert_eq!((inner.port(), name.as_str()), (2379, "n2"));
        let services = Vec::from_iter(system.services_on("locks2").map(|(name, _)| name));
        assert_eq!(services, ["locks"]);
        let stored = system.folder().text("locks/system.toml").unwrap();
        assert!(stored.contains("--initial-cluster") && !stored.contains("extends"));
    }

    #[test]
    fn a_missing_directory_is_an_error_with_a_remedy() {
        for role in ["{ system = 'other' }", "{ system = '../locks' }"] {
            let error = host(role).1.unwrap_err().to_string();
            assert!(error.contains("no subdirectory with a system"), "{error}");
        }
    }
}

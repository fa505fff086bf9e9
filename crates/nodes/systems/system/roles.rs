//! Roles: groups of nodes other than the servers, which run their own services.

use params::{Params, SpecError};
use toml::Spanned;

use super::System;
pub use super::schema::{Placement, SERVERS};
use super::schema::{RawRole, RawRoles, ServiceDefinition};
use super::services::ErrorAt;
use super::shorthand::Shorthand;
pub use super::{Embedded, Role};
use crate::folder::Folder;
use crate::template::BUILT_IN;

const NODES_MAX: usize = 25;
/// Names that nodes, targets and template variables already use, so roles cannot.
const RESERVED: &str = "n c vault server servers client clients spare leader follower followers one minority majority all \
    holder trigger halves isolate bridge partial flapping role roles folder member joins joining";

/// Whether a name is valid for a role, ignoring conflicts with parameters.
pub fn is_role_name(name: &str) -> bool {
    let mut taken = RESERVED.split(' ').chain(BUILT_IN.iter().copied());
    (1..=24).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_lowercase())
        && !taken.any(|other| other == name)
}

/// Validates `[roles]`. Without that table, each role that a service names has one node.
pub(super) fn resolve_roles(
    declared: Option<RawRoles>,
    services: &[(String, ServiceDefinition)],
    params: &Params,
    folder: &mut Folder,
    path: &str,
    at: ErrorAt<'_>,
) -> Result<Vec<Role>, SpecError> {
    let used: RawRoles = services
        .iter()
        .flat_map(|(_, service)| {
            service
                .on
                .roles()
                .iter()
                .map(|role| Spanned::new(service.on.0.span(), role.clone()))
        })
        .filter(|role| role.get_ref() != SERVERS)
        .map(|role| (role, Shorthand::Scalar(1)))
        .collect();
    let role = |(name, role): (Spanned<String>, Shorthand<usize, RawRole>)| {
        let (span, name) = (name.span(), name.into_inner());
        if !is_role_name(&name) || params.iter().any(|(param, _)| param == name) {
            return Err(at(span, format!("`{name}` cannot be a role name")).help(
                "use up to 24 lowercase letters that name no target, parameter or template variable; \
                 n1, n2, ... have the role `servers`, and the suite's `nodes` sets their number",
            ));
        }
        let role = match role {
            Shorthand::Scalar(count) => RawRole {
                nodes: Some(count),
                ..RawRole::default()
            },
            Shorthand::Full(role) => role,
        };
        let load = |dir| Embedded::load(dir, role.nodes, folder, path, at);
        let embedded = role.system.as_ref().map(load).transpose()?;
        let count = match &embedded {
            Some(embedded) => embedded.node_names().len(),
            None => role.nodes.unwrap_or(1),
        };
        let quorum = role.quorum.unwrap_or(count / 2 + 1);
        if !(1..=NODES_MAX).contains(&count) || quorum > count {
            return Err(at(
                span,
                format!(
                    "a role needs 1 to {NODES_MAX} `nodes`, and a `quorum` of at most that many"
                ),
            ));
        }
        let nodes = match count {
            1 => vec![name.clone()],
            _ => (1..=count)
                .map(|number| format!("{name}{number}"))
                .collect(),
        };
        Ok(Role {
            name,
            nodes,
            quorum,
            ports: role.ports,
            image: role.image,
            embedded,
        })
    };
    declared.unwrap_or(used).into_iter().map(role).collect()
}

impl System {
    /// The system's roles other than the servers.
    pub fn roles(&self) -> &[Role] {
        &self.roles
    }

    /// The names of all nodes that are not servers.
    pub fn role_nodes(&self) -> impl Iterator<Item = &String> {
        self.roles.iter().flat_map(|role| &role.nodes)
    }

    /// The role of a node; `None` for a server.
    pub fn role_of(&self, node: &str) -> Option<&Role> {
        self.roles
            .iter()
            .find(|role| role.nodes.iter().any(|name| name == node))
    }

    pub(super) fn role_name(&self, node: &str) -> &str {
        self.role_of(node).map_or(SERVERS, |role| &role.name)
    }

    /// Whether a node has one of the roles in a placement (the `on` key).
    pub fn is_on(&self, on: &Placement, node: &str) -> bool {
        let role = self.role_name(node);
        on.roles().iter().any(|name| name == role)
    }

    pub(super) fn validate_placement(&self) -> Result<(), SpecError> {
        let at = |span, message: String| self.error_at(span, message);
        let known: Vec<&str> = self
            .roles
            .iter()
            .filter(|role| role.embedded.is_none())
            .map(|role| role.name.as_str())
            .chain([SERVERS])
            .collect();
        let services = || self.services.iter().map(|(_, service)| &service.on);
        for on in services()
            .chain(self.setup().map(|setup| &setup.on))
            .chain(self.events().map(|source| &source.on))
        {
            if on.roles().is_empty()
                || on
                    .roles()
                    .iter()
                    .any(|role| !known.contains(&role.as_str()))
            {
                return Err(at(on.0.span(), "unknown role".to_owned())
                    .help(format!("use one of: {}", known.join(", "))));
            }
        }
        match known
            .iter()
            .find(|&&role| !services().any(|on| on.roles().iter().any(|name| name == role)))
        {
            Some(role) => Err(at(
                self.span_of_entry("roles", role),
                format!("no service runs on the role `{role}`"),
            )
            .help(format!("give a service `on = \"{role}\"`"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Server;
    use crate::system::tests::parse_definition;

    const APP: &str = r#"[roles]
db = 1
store = { nodes = 3, quorum = 1 }
[services]
app = { start = "app {{db.ip}} {{roles.store[2].name}} {{role}}", restart = ["exit status 1"] }
agent = { start = "agent {{role}} {{index}}", on = ["db", "store"] }
[events]
on = "db"
follow = "audit.log"
"#;

    #[test]
    fn services_run_on_their_roles_only() {
        let system = parse_definition(APP).unwrap();
        assert!(
            system
                .role_nodes()
                .eq(&["db", "store1", "store2", "store3"])
        );
        let scripts = |name: &str| {
            let node = Server {
                name: name.to_owned(),
                ..Server::placeholder(1)
            };
            let services = system
                .services(&node, &[Server::placeholder(1)], system.defaults(), "s")
                .unwrap();
            services
                .into_iter()
                .map(|service| service.script)
                .collect::<Vec<_>>()
        };
        assert_eq!(scripts("n1"), ["app 192.0.2.1 store3 servers"]);
        assert_eq!(scripts("store2"), ["agent store 2"]);
    }

    #[test]
    fn role_errors_report_their_line() {
        for (from, to, line, message) in [
            ("db = 1", "db = 0", 2, "1 to 25"),
            ("db = 1", "leader = 1", 2, "role name"),
            ("db = 1", "db = 1\nidle = 1", 3, "no service"),
            ("quorum = 1", "quorum = 4", 3, "quorum"),
            ("exit status 1", "1", 5, "not an exit"),
            ("restart =", "restrat =", 5, "unknown field"),
            (
                "restart =",
                "after-setup = true, restart =",
                5,
                "no `setup`",
            ),
            (
                "restart =",
                "after-start = '{{x}}', restart =",
                5,
                "unknown name",
            ),
            ("\"store\"]", "\"stor\"]", 6, "unknown role"),
            ("on = \"db\"", "on = \"n1\"", 8, "unknown role"),
            ("audit.log", "../audit.log", 7, "below the node"),
            ("follow =", "service = 'ap'\nfollow =", 7, "an entry of"),
        ] {
            let error = parse_definition(&APP.replace(from, to)).unwrap_err();
            assert_eq!(error.place().0, line, "{to}: {error}");
            assert!(error.message.contains(message), "{to}: {error}");
        }
    }
}

//! The keys of `system.toml` that lay out a cluster: the number of servers, their ports, the order in
//! which nodes start, and further host names.

use std::collections::BTreeMap;

use params::SpecError;
use toml::Spanned;

use super::System;
use super::schema::{NODES_MAX, Names, RawDefinition, SERVERS};
use super::shorthand::Shorthand;
use crate::server::{client_port_of, server_number};

#[derive(Debug, Clone)]
pub(super) struct Layout {
    /// One client port for all servers, or one per server; never empty.
    pub(super) ports: Vec<u16>,
    nodes: Option<Spanned<usize>>,
    start_order: Vec<Names>,
    hosts: BTreeMap<String, Names>,
}

impl Layout {
    pub(super) fn take_from_definition(raw: &mut RawDefinition) -> Layout {
        let ports = match raw.port.take() {
            Some(Shorthand::Scalar(port)) => vec![port],
            Some(Shorthand::Full(ports)) if !ports.is_empty() => ports,
            _ => vec![0],
        };
        Layout {
            ports,
            nodes: raw.nodes.take(),
            start_order: std::mem::take(&mut raw.start_order),
            hosts: std::mem::take(&mut raw.hosts),
        }
    }
}

fn names_as_slice(names: &Names) -> &[String] {
    names.get_ref().as_slice()
}

impl System {
    /// A server's client port; 0 if the definition declares none.
    pub fn port_of(&self, node: &str) -> u16 {
        client_port_of(&self.layout.ports, node)
    }

    /// The default number of servers, if the system declares one.
    pub fn default_nodes(&self) -> Option<usize> {
        let declared = self.layout.nodes.as_ref().map(|nodes| *nodes.get_ref());
        declared.or(Some(self.layout.ports.len()).filter(|&count| count > 1))
    }

    /// The numbers of servers that a search tries: those in `[ranges]`, or else the number that the
    /// system declares, or else 1, 3 and 5.
    pub fn node_counts(&self) -> Vec<usize> {
        match (self.ranges.nodes.is_empty(), self.default_nodes()) {
            (false, _) => self.ranges.nodes.clone(),
            (true, Some(declared)) => vec![declared],
            (true, None) => vec![1, 3, 5],
        }
    }

    /// The position of a node in `start-order`. Nodes that it does not name come last.
    pub fn start_stage(&self, node: &str) -> usize {
        let stages = &self.layout.start_order;
        let naming = |name: &str| {
            stages
                .iter()
                .position(|stage| names_as_slice(stage).iter().any(|other| other == name))
        };
        let role = self.role_name(node);
        naming(node).or(naming(role)).unwrap_or(stages.len())
    }

    /// The names in `[hosts]` that resolve to a node.
    pub fn host_names_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a str> {
        let hosts = self.layout.hosts.iter();
        let own =
            hosts.filter(move |(_, nodes)| names_as_slice(nodes).iter().any(|other| other == node));
        own.map(|(name, _)| name.as_str())
    }

    pub(super) fn validate_layout(&self) -> Result<(), SpecError> {
        let at = |span, message: String| self.error_at(span, message);
        let Layout {
            nodes,
            start_order,
            hosts,
            ..
        } = &self.layout;
        if let Some(nodes) = nodes
            .as_ref()
            .filter(|nodes| !(1..=NODES_MAX).contains(nodes.get_ref()))
        {
            return Err(at(nodes.span(), format!("expected 1 to {NODES_MAX} nodes")));
        }
        let is_node = |name: &str| server_number(name).is_some() || self.role_of(name).is_some();
        let is_role =
            |name: &str| name == SERVERS || self.roles.iter().any(|role| role.name == name);
        let others = Vec::from_iter(self.role_nodes().map(|node| format!(", {node}"))).concat();
        for stage in start_order {
            if let Some(name) = names_as_slice(stage)
                .iter()
                .find(|name| !is_node(name) && !is_role(name))
            {
                return Err(
                    at(stage.span(), format!("unknown node or role `{name}`")).help(format!(
                        "use `{SERVERS}`, a role, or one of n1, n2, ...{others}"
                    )),
                );
            }
        }
        for (host, nodes) in hosts {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
            if !host.starts_with(|c: char| c.is_ascii_alphanumeric()) || !host.chars().all(is_plain)
            {
                return Err(at(nodes.span(), format!("`{host}` is not a host name")));
            }
            if let Some(name) = names_as_slice(nodes).iter().find(|name| !is_node(name)) {
                return Err(at(nodes.span(), format!("unknown node `{name}`"))
                    .help(format!("use one of n1, n2, ...{others}")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::Server;
    use crate::system::tests::parse_definition;

    const SYSTEM: &str = r#"client = "c"
port = [11, 12]
start-order = ["db", "n2"]
hosts = { "app.lab" = ["n1", "n2"], store = "db" }
services.app = "app {{port}} {% for n in nodes %}{{n.port}},{% endfor %}"
services.db = { start = "db", on = "db" }
"#;

    #[test]
    fn nodes_have_their_own_ports_start_order_and_host_names() {
        let system = parse_definition(SYSTEM).unwrap();
        assert_eq!(system.default_nodes(), Some(2));
        let servers = [1, 2].map(Server::placeholder);
        let services = system
            .services(&servers[1], &servers, system.defaults(), "")
            .unwrap();
        assert_eq!(services[0].script, "app 12 11,12,");
        assert_eq!(
            ["db", "n2", "n1"].map(|node| system.start_stage(node)),
            [0, 1, 2]
        );
        assert!(system.host_names_of("n2").eq(["app.lab"]));
    }

    #[test]
    fn invalid_node_names_and_counts_are_refused() {
        for (from, to, message) in [
            (r#""db", "n2""#, r#""bd""#, "unknown node or role `bd`"),
            (r#"store = "db""#, r#"store = "n0""#, "unknown node `n0`"),
            ("app.lab", "app lab", "not a host name"),
            ("port = [11, 12]", "nodes = 0", "1 to 100"),
        ] {
            let error = parse_definition(&SYSTEM.replace(from, to)).unwrap_err();
            assert!(error.message.contains(message), "{error}");
        }
    }
}

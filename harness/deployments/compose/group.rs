//! Groups of equivalent services: the servers, or a role.

use systems::roles::{SERVERS, is_role_name};

use super::product::KnownProduct;
use super::sentinels;
use super::service::Service;

/// Services that run the same command in the same image.
pub(super) struct ServiceGroup {
    pub(super) role: String,
    pub(super) product: Option<&'static KnownProduct>,
    /// The services, with one copy for each replica. Never empty.
    pub(super) services: Vec<Service>,
}

impl ServiceGroup {
    pub(super) fn new(services: Vec<Service>) -> ServiceGroup {
        ServiceGroup {
            role: SERVERS.to_owned(),
            product: KnownProduct::of_service(&services[0]),
            services,
        }
    }

    fn has_service_related_to(
        &self,
        other: &ServiceGroup,
        is_related: impl Fn(&Service, &Service) -> bool,
    ) -> bool {
        let is_used = |theirs| {
            self.services
                .iter()
                .any(|service| is_related(service, theirs))
        };
        !std::ptr::eq(self, other) && other.services.iter().any(is_used)
    }

    /// Whether a service of this group refers to a service of `other`.
    pub(super) fn refers_to_group(&self, other: &ServiceGroup) -> bool {
        self.has_service_related_to(other, |service, theirs| {
            theirs
                .aliases
                .iter()
                .any(|alias| service.refers_to_host(alias))
        })
    }

    /// Whether `depends_on` makes this group start after `other`.
    pub(super) fn starts_after(&self, other: &ServiceGroup) -> bool {
        self.has_service_related_to(other, |service, theirs| {
            service.depends_on.contains(&theirs.name)
        })
    }

    /// The port to probe for readiness, if it is known and the same on all nodes of the group.
    pub(super) fn readiness_port(&self) -> Option<u16> {
        let port_of = |service: &Service| {
            if sentinels::is_sentinel(service) {
                return Some(sentinels::port(service));
            }
            self.product
                .map(|product| product.client_port(service))
                .or(service.port)
        };
        let first = port_of(&self.services[0]);
        first.filter(|_| {
            self.services
                .iter()
                .all(|service| port_of(service) == first)
        })
    }

    /// The common prefix of the letters in the services' names, or else the letters of the first
    /// name.
    fn common_name_prefix(&self) -> String {
        let letters = |service: &Service| {
            service
                .name
                .to_lowercase()
                .replace(|c: char| !c.is_ascii_lowercase(), "")
        };
        let first = letters(&self.services[0]);
        let is_shared = |&end: &usize| {
            self.services
                .iter()
                .all(|service| letters(service).starts_with(&first[..end]))
        };
        let end = (2..=first.len()).rfind(is_shared).unwrap_or(first.len());
        first[..end.min(16)].to_owned()
    }
}

/// Names the roles and the nodes. The first group is the servers.
pub(super) fn assign_role_and_node_names(groups: &mut [ServiceGroup]) {
    // Parameters of built-in clients are template variables too.
    let mut taken = ["wait", "acks"].map(str::to_owned).to_vec();
    for (at, group) in groups.iter_mut().enumerate() {
        if at > 0 {
            let stem = group.common_name_prefix();
            let suffixes = ["", "node"]
                .map(str::to_owned)
                .into_iter()
                .chain(('a'..='z').map(|c| format!("node{c}")));
            let mut names = suffixes.map(|suffix| format!("{stem}{suffix}"));
            group.role = names
                .find(|name| is_role_name(name) && !taken.contains(name))
                .unwrap_or(stem);
            taken.push(group.role.clone());
        }
        let count = group.services.len();
        for (number, service) in (1..).zip(&mut group.services) {
            service.node = match (at, count) {
                (0, _) => format!("n{number}"),
                (_, 1) => group.role.clone(),
                _ => format!("{}{number}", group.role),
            };
        }
    }
}

/// Whether the servers use each group, directly or through others.
pub(super) fn mark_groups_needed_by_servers(groups: &[ServiceGroup]) -> Vec<bool> {
    let mut needed: Vec<bool> = (0..groups.len()).map(|at| at == 0).collect();
    for _ in groups {
        for (at, group) in groups.iter().enumerate() {
            needed[at] |= groups
                .iter()
                .zip(&needed)
                .any(|(other, &is_needed)| is_needed && other.refers_to_group(group));
        }
    }
    needed
}

/// The roles that must start before others, grouped into stages. All remaining roles, including any
/// in a dependency cycle, start last.
pub(super) fn start_order(groups: &[ServiceGroup]) -> Vec<Vec<&str>> {
    let mut stages = Vec::new();
    let mut waiting = Vec::from_iter(groups);
    loop {
        let is_next = |group: &&ServiceGroup| {
            !waiting.iter().any(|other| group.starts_after(other))
                && waiting.iter().any(|other| other.starts_after(group))
        };
        let (next, rest): (Vec<&ServiceGroup>, Vec<&ServiceGroup>) =
            waiting.iter().copied().partition(is_next);
        if next.is_empty() {
            return stages;
        }
        stages.push(next.iter().map(|group| group.role.as_str()).collect());
        waiting = rest;
    }
}

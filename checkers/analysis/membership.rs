//! Which servers were members of the cluster at each time.
//!
//! The header's nodes are the initial members, except those that the run found unused. A nemesis
//! event with `members` replaces them. The change itself precedes that event, while the nodes that
//! join or leave count as degraded.

use history::{History, MemberRead, ValueRef};

use crate::fields::param_names;
use crate::host_problems;
use crate::spans::{covered_ns, join};

/// The header parameter that lists the system's nodes other than its servers.
pub const ROLE_NODES: &str = "role_nodes";

/// The system's nodes other than its servers.
pub fn role_nodes(history: &History) -> impl Iterator<Item = &str> {
    param_names(&history.header, ROLE_NODES).into_iter()
}

/// The function of the observer event that lists the servers which took no part in a run.
pub const UNUSED_SERVERS: &str = "unused-servers";

/// The servers that neither a client nor another server used.
pub fn unused_servers(history: &History) -> Vec<&str> {
    let mut events = history.harness_events();
    let event = events.rfind(|event| event.is_observer() && event.f() == UNUSED_SERVERS);
    let names = event.and_then(|event| event.value().as_list());
    names
        .into_iter()
        .flatten()
        .filter_map(ValueRef::as_str)
        .collect()
}

/// Every server of the run: the header's nodes, then the spares that joined.
pub fn servers(history: &History) -> Vec<&str> {
    Membership::of(history).servers
}

/// The reads from members about to be removed, unless a fault or host stall delayed replication.
pub fn undisturbed_member_reads(history: &History) -> Vec<MemberRead<'_>> {
    let mut reads = MemberRead::all(history);
    reads.retain(|read| {
        let (begin, end) = (read.begin.time(), read.end.time());
        !read.is_disturbed
            && covered_ns(&host_problems::stalls(history), begin, end)
                <= end.saturating_sub(begin) / 5
    });
    reads
}

/// The successive configurations of a cluster.
pub struct Membership<'h> {
    servers: Vec<&'h str>,
    /// Each configuration with its start time, in order. The first one starts at time zero.
    configurations: Vec<(u64, Vec<&'h str>)>,
}

impl<'h> Membership<'h> {
    /// Reads the configurations from the header and the nemesis events.
    pub fn of(history: &'h History) -> Membership<'h> {
        let mut servers: Vec<&str> = history.header.nodes.iter().map(String::as_str).collect();
        let unused = unused_servers(history);
        let initial = servers.iter().copied().filter(|it| !unused.contains(it));
        let mut configurations = vec![(0, initial.collect())];
        for event in history.harness_events().filter(|event| event.is_nemesis()) {
            let Some(members) = event.value().get("members").and_then(ValueRef::as_list) else {
                continue;
            };
            let members: Vec<&str> = members.filter_map(ValueRef::as_str).collect();
            for member in &members {
                if !servers.contains(member) {
                    servers.push(member);
                }
            }
            configurations.push((event.time(), members));
        }
        Membership {
            servers,
            configurations,
        }
    }

    pub fn members_at(&self, time: u64) -> &[&'h str] {
        let changes = self.configurations[1..].partition_point(|&(from, _)| from <= time);
        &self.configurations[changes].1
    }

    /// When each configuration began.
    pub fn change_times(&self) -> impl Iterator<Item = u64> {
        self.configurations.iter().map(|&(from, _)| from)
    }

    /// The servers that are unused, have left at this time, or have not joined yet.
    pub fn absent_at(&self, time: u64) -> impl Iterator<Item = &'h str> {
        let members = self.members_at(time);
        let candidates = if members.len() < self.servers.len() {
            &self.servers[..]
        } else {
            &[]
        };
        candidates
            .iter()
            .copied()
            .filter(move |server| !members.contains(server))
    }

    /// When this server was not a member: sorted, disjoint periods in nanoseconds.
    pub fn absences(&self, node: &str) -> Vec<(u64, u64)> {
        let starts = self.configurations.iter().map(|&(from, _)| from);
        let spans = starts.clone().zip(starts.skip(1).chain([u64::MAX]));
        join(
            spans
                .filter(|&(from, _)| self.absent_at(from).any(|absent| absent == node))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unused_server_was_never_a_member() {
        let script = "nodes n1 n2 n3\n900 observer unused-servers - [\"n2\",\"n3\"]";
        let history = testing::script::history("register", script);
        let membership = Membership::of(&history);
        assert_eq!(membership.members_at(0), ["n1"]);
        assert_eq!(membership.absences("n2"), [(0, u64::MAX)]);
        assert_eq!(servers(&history), ["n1", "n2", "n3"]);
    }
}

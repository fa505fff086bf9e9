//! When a consensus group has no quorum.

use analysis::groups::{Group, Groups};
use analysis::spans::Spans;
use history::{History, Rule};

use crate::topology::Topology;

pub(crate) trait Quorums<'h> {
    /// A topology whose members are the voters of a group.
    fn voter_topology(&self, name: &str, topology: &Topology<'h>) -> Topology<'h>;
    /// Whether the named group lacks a working quorum; with no name, whether any group does.
    fn any_lacks_quorum(&self, name: Option<&str>, topology: &Topology<'h>) -> bool;
}

fn with_voters<'h>(topology: &Topology<'h>, voters: Vec<&'h str>) -> Topology<'h> {
    if voters.is_empty() {
        topology.clone()
    } else {
        topology.with_members(voters)
    }
}

impl<'h> Quorums<'h> for Groups<'h> {
    fn voter_topology(&self, name: &str, topology: &Topology<'h>) -> Topology<'h> {
        let voters = self.get(Some(name)).map(|group| self.voters_of(group));
        with_voters(topology, voters.unwrap_or_default())
    }

    fn any_lacks_quorum(&self, name: Option<&str>, topology: &Topology<'h>) -> bool {
        let lacks = |group: &Group<'h>| {
            let voters = with_voters(topology, self.voters_of(group));
            let can_lead = |node: &&str| voters.is_up(node) && voters.reaches_quorum(node);
            voters.quorum_needs_damaged_members() || !group.replicas.iter().any(can_lead)
        };
        match name.and_then(|name| self.get(Some(name))) {
            Some(group) => lacks(group),
            None => self.live_groups().any(lacks),
        }
    }
}

/// A period in which no fault starts or ends.
pub(crate) struct Period<'h> {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) topology: Topology<'h>,
    /// The groups at the start of the period.
    pub(crate) groups: Groups<'h>,
}

impl<'h> Period<'h> {
    /// The periods of a timeline of topologies. They cover all time.
    pub(crate) fn from_timeline(
        history: &'h History,
        timeline: &[(u64, Topology<'h>)],
    ) -> Vec<Period<'h>> {
        let starts = || timeline.iter().map(|(from, _)| *from);
        let ends = starts().skip(1).chain([u64::MAX]);
        let groups = if !history.header.follows(Rule::CONSENSUS_GROUPS) {
            vec![Groups::default(); timeline.len()]
        } else {
            Groups::snapshots_at(history, starts())
        };
        let periods = timeline.iter().zip(ends).zip(groups);
        let period =
            |(((from, topology), to), groups): ((&(u64, Topology<'h>), u64), Groups<'h>)| Period {
                from: *from,
                to,
                topology: match groups.single_group_voters() {
                    Some(voters) => topology.with_members(voters.to_vec()),
                    None => topology.clone(),
                },
                groups,
            };
        periods.map(period).collect()
    }

    pub(crate) fn at<'a>(periods: &'a [Period<'h>], time: u64) -> &'a Period<'h> {
        &periods[periods[1..].partition_point(|period| period.from <= time)]
    }

    pub(crate) fn spans_where(
        periods: &[Period<'h>],
        is_wanted: impl Fn(&Period<'h>) -> bool,
    ) -> Spans {
        let wanted = periods.iter().filter(|period| is_wanted(period));
        wanted.map(|period| (period.from, period.to)).collect()
    }
}

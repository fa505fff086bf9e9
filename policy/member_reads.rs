//! Obligation: a server catches up and is read before it is removed from the cluster.

use checkers::Checked;
use history::{History, MemberRead};
use params::format_ns;

use crate::evidence::Evidence;

pub(crate) fn unmet(evidence: &Evidence<'_>) -> Vec<String> {
    let history = evidence.history;
    let missed = missed(history).filter(|read| excuse(history, read).is_none());
    missed
        .map(|read| format!("{}: see its logs, or raise `settle`", describe(&read)))
        .collect()
}

/// Adds the servers that could not be expected to answer as blind spots.
pub(crate) fn with_blind_spots(history: &History, coverage: Checked) -> Checked {
    missed(history).fold(coverage, |coverage, read| match excuse(history, &read) {
        Some(why) => coverage.blind_spot(format!("{}, because {why}", describe(&read))),
        None => coverage,
    })
}

fn missed(history: &History) -> impl Iterator<Item = MemberRead<'_>> {
    let all = MemberRead::all(history).into_iter();
    all.filter(|read| !read.is_complete || read.ops().last().is_none_or(|op| !op.is_ok()))
}

fn excuse(history: &History, read: &MemberRead<'_>) -> Option<&'static str> {
    if read.is_disturbed {
        return Some("another fault was under way");
    }
    let refused = read
        .ops()
        .last()
        .filter(|op| read.is_complete && !op.is_ok())?;
    // Such a system serves only on its leader, which all servers may have been at some time.
    let is_refused_at_the_end = |node: &String| {
        let mut asked = history.ops().filter(|op| op.f() == refused.f());
        let last = asked.rfind(|op| op.node() == Some(node.as_str()));
        last.is_none_or(|op| !op.is_ok())
    };
    let mut servers = history.header.nodes.iter();
    servers
        .any(is_refused_at_the_end)
        .then_some("not every server of this system answers reads")
}

fn describe(read: &MemberRead<'_>) -> String {
    format!(
        "{} was not read up to date before its removal at {}",
        read.node,
        format_ns(read.begin.time())
    )
}

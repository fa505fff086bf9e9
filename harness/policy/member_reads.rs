//! Checks that each server caught up and was read before its removal from the cluster.

use history::{History, MemberRead};
use params::format_ns;

use crate::evidence::Evidence;

pub(crate) fn unmet_obligations(evidence: &Evidence<'_>) -> Vec<String> {
    let history = evidence.history;
    let missed = incomplete_member_reads(history)
        .filter(|read| reason_to_tolerate_incomplete_read(history, read).is_none());
    missed
        .map(|read| {
            format!(
                "{}: see its logs, or raise `settle`",
                describe_incomplete_read(&read)
            )
        })
        .collect()
}

/// Describes each removed server that could not be expected to serve a read.
pub(crate) fn blind_spots(history: &History) -> Vec<String> {
    let tolerated = incomplete_member_reads(history).filter_map(|read| {
        let why = reason_to_tolerate_incomplete_read(history, &read)?;
        Some(format!(
            "{}, because {why}",
            describe_incomplete_read(&read)
        ))
    });
    tolerated.collect()
}

fn incomplete_member_reads(history: &History) -> impl Iterator<Item = MemberRead<'_>> {
    let all = MemberRead::all(history).into_iter();
    all.filter(|read| !read.is_complete || read.ops().last().is_none_or(|op| !op.is_ok()))
}

fn reason_to_tolerate_incomplete_read(
    history: &History,
    read: &MemberRead<'_>,
) -> Option<&'static str> {
    if read.is_disturbed {
        return Some("another fault was under way");
    }
    let refused = read
        .ops()
        .last()
        .filter(|op| read.is_complete && !op.is_ok())?;
    // Some systems serve reads only on the leader. Check each server's last read, because any
    // server may have led earlier.
    let is_refused_at_the_end = |node: &String| {
        let mut reads = history.ops().filter(|op| op.f() == refused.f());
        let last = reads.rfind(|op| op.node() == Some(node.as_str()));
        last.is_none_or(|op| !op.is_ok())
    };
    let mut servers = history.header.nodes.iter();
    servers
        .any(is_refused_at_the_end)
        .then_some("not every server of this system answers reads")
}

fn describe_incomplete_read(read: &MemberRead<'_>) -> String {
    format!(
        "{} was not read up to date before its removal at {}",
        read.node,
        format_ns(read.begin.time())
    )
}

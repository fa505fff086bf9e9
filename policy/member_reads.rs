//! Checks that each server caught up and was read before its removal from the cluster.

use checkers::Checked;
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

/// Notes a coverage blind spot for each removed server that could not be expected to serve a read.
pub(crate) fn add_blind_spots(history: &History, coverage: Checked) -> Checked {
    incomplete_member_reads(history).fold(coverage, |coverage, read| {
        match reason_to_tolerate_incomplete_read(history, &read) {
            Some(why) => coverage.blind_spot(format!(
                "{}, because {why}",
                describe_incomplete_read(&read)
            )),
            None => coverage,
        }
    })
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

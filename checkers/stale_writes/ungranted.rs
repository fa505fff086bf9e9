//! Finds writes by a node that was never granted the lock. Only runs that observe an application
//! mark such writes, because only they know whether every grant is reported.

use history::{History, NONE};

use super::writes::Write;
use crate::words::{self, Story};
use crate::{CheckResult, Reason, Subject, ViolationKind};
use analysis::fields::bool_field;
use analysis::holds::Hold;

const UNGRANTED_WRITE: ViolationKind = ViolationKind::new(
    "write-accepted-without-the-lock",
    "Write accepted without the lock",
);

fn ungranted_writes<'a, 'h>(writes: &'a [Write<'h>]) -> impl Iterator<Item = &'a Write<'h>> {
    writes
        .iter()
        .filter(|write| bool_field(write.op.invoke, "ungranted") == Some(true))
}

/// The `invalid` verdict for the first accepted write without a grant, if there is one.
pub(super) fn check_accepted_writes(
    history: &History,
    writes: &[Write<'_>],
    grants: &[&Hold<'_>],
) -> Option<CheckResult> {
    let (op, proof) = ungranted_writes(writes).find_map(|write| Some((write.op, write.proof?)))?;
    let (who, f) = (words::who(op.invoke), op.f());
    let on = words::on_key(history, op.key_id().unwrap_or(NONE));
    let mut story = Story::default();
    if let Some(hold) = grants
        .iter()
        .rfind(|hold| hold.granted.index() < op.invoke.index())
    {
        story.add(
            hold.granted,
            format!("{} gets the lock", words::who(hold.granted)),
        );
    }
    story.add(op.invoke, format!("{who} invokes {f}{on} without the lock"));
    story.add(proof, format!("that {f} is accepted"));
    let summary = format!("{UNGRANTED_WRITE}: {who} did {f}{on}, and had never been granted it");
    Some(CheckResult::invalid(story.violation(
        UNGRANTED_WRITE,
        Subject::key(history, op.key_id()),
        summary,
    )))
}

/// The `unknown` verdict if a write without a grant may have been accepted.
pub(super) fn check_possibly_accepted_writes(writes: &[Write<'_>]) -> Option<CheckResult> {
    let write = ungranted_writes(writes).find(|write| write.may_be_accepted())?;
    Some(CheckResult::unknown(Reason::Coverage(format!(
        "{} wrote without ever having been granted the lock, and it is unknown whether the write \
         was accepted",
        words::who(write.op.invoke)
    ))))
}

#[cfg(test)]
mod tests {
    use crate::stale_writes::STALE_WRITES;
    use crate::{Budget, Checker, Verdict, script};

    #[test]
    fn a_write_without_a_grant_is_a_violation_once_accepted() {
        let verdict = |outcome: &str| {
            let text = format!(
                r#"0-1 A acquire L null -> {{"token":1}}
                2-3 A put r {{"v":1,"token":1}} -> {{"v":1}}
                4-5 B put r {{"v":2,"ungranted":true}} -> {outcome}"#
            );
            let history = script::history("lock", &text);
            STALE_WRITES.check(&history, &Budget::unlimited()).verdict
        };
        assert_eq!(verdict(r#"{"v":2}"#), Verdict::Invalid);
        assert!(matches!(verdict("info timeout"), Verdict::Unknown(_)));
        assert_eq!(verdict("fail stale-token"), Verdict::Valid);
    }
}

//! Adds the write that a watcher missed to a counterexample.

use history::{History, NONE, Op};

use crate::ident::integer_at;
use crate::{Row, Violation, words};

const WRITES: &[&str] = &[
    "write",
    "put",
    "append",
    "cas",
    "txn",
    "delete",
    super::writes::WRITE_READ_AT,
];

/// Whether a write is `a put` or `a delete`.
pub(super) fn kind_of_write(write: Op<'_>) -> &'static str {
    match write.f() {
        "delete" => "a delete",
        "write" if write.input().is_null() => "a delete",
        "txn" => "a transaction",
        _ => "a put",
    }
}

/// Adds the write that got `revision`, if the history has it. `key` is that of the watcher's
/// stream.
pub(super) fn add_missed_write(
    counterexample: &mut Violation,
    history: &History,
    key: u32,
    revision: i128,
) {
    let has_revision =
        |op: &Op<'_>| op.output().and_then(|out| integer_at(out, "revision")) == Some(revision);
    let writes = history.ops_of(WRITES).filter(has_revision);
    let write = writes.min_by_key(|op| op.key_id() != Some(key));
    let Some((write, response)) = write.and_then(|op| Some((op, op.completion?))) else {
        return;
    };
    let note = format!(
        "the missed write: {}{} by {}, sent at {} and acknowledged at {} with revision {revision}",
        kind_of_write(write),
        words::of_key(history, write.key_id().unwrap_or(NONE)),
        words::who(write.invoke),
        words::at(write.start()),
        words::at(response.time()),
    );
    let rows = &mut counterexample.rows;
    let at = rows.partition_point(|row| row.event < response.index());
    rows.insert(at, Row::context(response.index(), note));
}

#[cfg(test)]
mod tests {
    use crate::watch::WATCH;
    use crate::{Budget, Checker, script};

    /// The context notes of a watch from revision 10 whose poll returns these messages.
    fn context_notes(messages: &str) -> Vec<String> {
        let text = format!(
            r#"1-2 p write a 7 -> {{"revision":10}}
            3-4 q write a null -> {{"revision":11}}
            5-6 p write b 8 -> {{"revision":12}}
            7-8 w watch - {{"from":10}} -> null
            9-10 w poll - null -> {messages}"#
        );
        let checked = WATCH.check(&script::history("watch", &text), &Budget::unlimited());
        let rows = checked.counterexample.expect("a violation").rows;
        assert!(rows.is_sorted_by_key(|row| row.event));
        let notes = rows
            .iter()
            .filter(|row| row.is_context)
            .map(|row| row.note.as_str());
        notes.map(str::to_owned).collect()
    }

    #[test]
    fn every_kind_of_gap_shows_the_first_missed_write() {
        let put = "the missed write: a put of a by p, sent at 0.001 s and acknowledged at 0.002 s \
                   with revision 10";
        let delete = "the missed write: a delete of a by q, sent at 0.003 s and acknowledged at \
                      0.004 s with revision 11";
        for (messages, expected) in [
            (r#"[{"events":[{"revision":12}]}]"#, put),
            (r#"[{"events":[{"revision":10},{"revision":12}]}]"#, delete),
            (r#"[{"events":[{"revision":10}]},{"progress":12}]"#, delete),
        ] {
            assert_eq!(context_notes(messages), [expected], "{messages}");
        }
        let duplicate = r#"[{"events":[{"revision":10},{"revision":10}]}]"#;
        assert!(context_notes(duplicate).is_empty());
    }
}

//! `causal-reverse`: a write is never visible without the writes that precede it in real time.

use history::{EventRef, History, NONE, Op, Outcome, ValueRef};
use rustc_hash::FxHashMap;
use verdict::params;

use crate::ident::Ident;
use crate::registry::property::{Property, metrics};
use crate::ties::{self, Ties};
use crate::words::{self, Story};
use crate::{Budget, CheckResult, Declaration, Evidence, Example, Functions, Law, Reason, Subject};
use analysis::fields::param_names;
use analysis::unknown::not_applicable;

const WRITES: &[&str] = &["write", "insert", "add"];

pub(crate) static CAUSAL_REVERSE: Property = Property {
    name: "causal-reverse",
    aliases: &["comments"],
    promise: "A read of all values that observes a write also observes every write acknowledged before \
     that write was invoked.",
    method: "\
Strict serializability implies this property. Each key is checked separately: `write`, `insert`
and `add` write a value, and `read` returns a list. If a value is written repeatedly, only its
first invocation and acknowledgement count, which may hide a violation.

Sources: Jepsen's causal-reverse test and its comments test for CockroachDB.

### Example

Then C sees 2 without 1, although the write of 1 was acknowledged before the write of 2 began.",
    declaration: Declaration::reading(Functions::Named(&[
        "read",
        "final-read",
        "write",
        "insert",
        "add",
    ])),
    params: &[params::READS, params::FAILS, ties::TIES, ties::CLOCK_ERROR],
    counts: metrics! {
        number "writes": "values that were written, or may have been",
        number "acknowledged": "acknowledged values",
        number "reads": "reads that returned a list",
        number "values_read": "values returned by reads",
        number "unwritten": "values read but never written",
        number "reversed": "reads in which an earlier value is missing",
    },
    evidence: &[
        Evidence::of(&["acknowledged"], 1),
        Evidence::of(&["values_read"], 1),
    ],
    example: Example {
        history: "0-1 A write - 1 -> 1
            2-3 B write - 2 -> 2
            2-5 C read - null -> [1,2]",
        change: ("[1,2]", "[2]"),
    },
    laws: &[Law::Longer, Law::ByKey],
    check,
    violations: None,
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    let header = &history.header;
    let more = param_names(header, params::READS.name);
    let names: Vec<&str> = ["read", "final-read"].into_iter().chain(more).collect();
    let uncertain = params::FAILS.word(header) == "uncertain";
    let written = WriteIndex::of(history, uncertain);
    let mut scan = ReadScan::new(&written);
    let reads = history.ops().filter(|op| names.contains(&op.f()));
    for op in reads {
        let Some(list) = op.output().filter(|output| output.as_list().is_some()) else {
            continue;
        };
        if let Err(limit) = budget.spend(1 + list.as_list().map_or(0, |items| items.len() as u64)) {
            let text = format!("{} reads checked", scan.reads);
            return CheckResult::unknown(Reason::exhausted(limit, text));
        }
        scan.check_read(op, list);
    }
    if scan.reads == 0 || written.values.is_empty() {
        return not_applicable("no read returned a list of written values");
    }
    let result = match scan.first {
        None => CheckResult::valid(),
        Some(reversal) => explain_reversal(history, &reversal),
    };
    let acknowledged = written
        .values
        .iter()
        .filter(|value| value.end.is_some())
        .count();
    result
        .count("writes", written.values.len() as u64)
        .count("acknowledged", acknowledged as u64)
        .count("reads", scan.reads)
        .count("values_read", scan.values)
        .count("unwritten", scan.unwritten)
        .count("reversed", scan.reversed)
}

/// A written value, with its first invocation and its first acknowledgement.
struct WrittenValue<'h> {
    begin: u64,
    invoke: EventRef<'h>,
    end: Option<(u64, EventRef<'h>)>,
}

/// All written values, indexed by key and value.
struct WriteIndex<'h> {
    values: Vec<WrittenValue<'h>>,
    of: FxHashMap<(u32, Ident), u32>,
    /// The acknowledgement time and index of each acknowledged value, by key and sorted by time.
    acknowledged: FxHashMap<u32, Vec<(u64, u32)>>,
}

impl<'h> WriteIndex<'h> {
    fn of(history: &'h History, uncertain: bool) -> WriteIndex<'h> {
        let ties = Ties::of(&history.header);
        let mut written = WriteIndex {
            values: Vec::new(),
            of: FxHashMap::default(),
            acknowledged: FxHashMap::default(),
        };
        for op in history.ops_of(WRITES) {
            if op.outcome() == Outcome::Fail && !uncertain {
                continue;
            }
            let key = op.key_id().unwrap_or(NONE);
            let next = u32::try_from(written.values.len()).unwrap_or(NONE);
            let at = *written
                .of
                .entry((key, Ident::of(op.input())))
                .or_insert(next);
            if at == next {
                written.values.push(WrittenValue {
                    begin: ties.begin(op.invoke),
                    invoke: op.invoke,
                    end: None,
                });
            }
            if let Some(response) = op.completion.filter(|_| op.is_ok()) {
                let end = ties.end(response);
                let known = &mut written.values[at as usize].end;
                if known.is_none_or(|(earlier, _)| end < earlier) {
                    *known = Some((end, response));
                }
            }
        }
        for (&(key, _), &at) in &written.of {
            if let Some((end, _)) = written.values[at as usize].end {
                written.acknowledged.entry(key).or_default().push((end, at));
            }
        }
        for list in written.acknowledged.values_mut() {
            list.sort_unstable();
        }
        written
    }
}

/// A read that returned a value but omitted one that was acknowledged before that value's write
/// began.
struct Reversal<'h> {
    read: EventRef<'h>,
    /// The write invocations of the missing value and of the returned value.
    invoke: [EventRef<'h>; 2],
    acknowledgement: EventRef<'h>,
}

/// Checks reads one at a time, keeping the counts and the first reversal.
struct ReadScan<'w, 'h> {
    written: &'w WriteIndex<'h>,
    /// For each value, the number of the last read that returned it.
    last_read: Vec<u64>,
    reads: u64,
    values: u64,
    unwritten: u64,
    reversed: u64,
    first: Option<Reversal<'h>>,
}

impl<'w, 'h> ReadScan<'w, 'h> {
    fn new(written: &'w WriteIndex<'h>) -> ReadScan<'w, 'h> {
        ReadScan {
            written,
            last_read: vec![0; written.values.len()],
            reads: 0,
            values: 0,
            unwritten: 0,
            reversed: 0,
            first: None,
        }
    }

    fn check_read(&mut self, op: Op<'h>, list: ValueRef<'h>) {
        self.reads += 1;
        let key = op.key_id().unwrap_or(NONE);
        let mut latest: Option<u32> = None;
        let mut ends: Vec<u64> = Vec::new();
        for value in list.as_list().into_iter().flatten() {
            self.values += 1;
            let Some(&at) = self.written.of.get(&(key, Ident::of(value))) else {
                self.unwritten += 1;
                continue;
            };
            if std::mem::replace(&mut self.last_read[at as usize], self.reads) == self.reads {
                continue;
            }
            let value = &self.written.values[at as usize];
            ends.extend(value.end.map(|(end, _)| end));
            let begin = |at: u32| self.written.values[at as usize].begin;
            if latest.is_none_or(|latest| begin(latest) < value.begin) {
                latest = Some(at);
            }
        }
        let Some(latest) = latest else { return };
        let begin = self.written.values[latest as usize].begin;
        let before = self
            .written
            .acknowledged
            .get(&key)
            .map_or(&[][..], Vec::as_slice);
        let before = &before[..before.partition_point(|&(end, _)| end < begin)];
        if ends.iter().filter(|&&end| end < begin).count() == before.len() {
            return;
        }
        self.reversed += 1;
        let missing = before
            .iter()
            .find(|&&(_, at)| self.last_read[at as usize] != self.reads);
        if let (Some(&(_, missing)), None, Some(read)) = (missing, &self.first, op.completion) {
            let value = |at: u32| &self.written.values[at as usize];
            if let Some((_, acknowledgement)) = value(missing).end {
                self.first = Some(Reversal {
                    read,
                    invoke: [value(missing).invoke, value(latest).invoke],
                    acknowledgement,
                });
            }
        }
    }
}

fn explain_reversal(history: &History, reversal: &Reversal<'_>) -> CheckResult {
    let mut story = Story::default();
    let [missing, seen] = reversal.invoke;
    let (reader, writer) = (words::who(reversal.read), words::who(seen));
    let (first, second) = (words::value(missing.value()), words::value(seen.value()));
    story.add(
        missing,
        format!("{} invokes a write of {first}", words::who(missing)),
    );
    story.add(
        reversal.acknowledgement,
        format!("the write of {first} is acknowledged"),
    );
    story.add(seen, format!("{writer} invokes a write of {second}"));
    story.add(
        reversal.read,
        format!("{reader} reads {second} but not {first}"),
    );
    story.add_faults_within(history);
    let kind = story.kind_involving(history, &["read", "write"]);
    let summary = format!(
        "{reader} read {second} but not {first}, whose write was acknowledged before that of {second} \
         began"
    );
    CheckResult::invalid(story.violation(kind, Subject::client(reversal.read), summary))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, script};

    fn check_script(text: &str) -> CheckResult {
        CAUSAL_REVERSE.check(&script::history("set", text), &Budget::unlimited())
    }

    const VALID: &str = r#"
        0-1 A write - 1 -> 1
        2-3 B write - 2 -> 2
        2-5 C read - null -> [1,2]"#;

    #[test]
    fn a_later_value_without_an_earlier_one_is_reported() {
        assert_valid(&check_script(VALID));
        assert_valid(&check_script(&VALID.replace("[1,2]", "[1]")));
        let mutant = check_script(&VALID.replace("[1,2]", "[2]"));
        assert_eq!(
            violation_summary(&mutant),
            "C read 2 but not 1, whose write was acknowledged before that of 2 began"
        );
        assert_eq!(mutant.counterexample.unwrap().rows.len(), 4);
    }

    #[test]
    fn an_unacknowledged_or_concurrent_write_may_be_missing() {
        let mutant = VALID.replace("[1,2]", "[2]");
        assert_valid(&check_script(
            &mutant.replace("0-1 A write - 1 -> 1", "0-1 A write - 1 -> info x"),
        ));
        assert_valid(&check_script(&mutant.replace("0-1 A", "0-4 A")));
        let tied = mutant
            .replace("0-1 A", "0-2 A")
            .replace("2-3 B", "2-6 B")
            .replace("2-5 C", "2-9 C");
        assert_invalid(&check_script(&tied));
        assert_valid(&check_script(&format!("param ties \"concurrent\"\n{tied}")));
    }
}

//! Turns the events of a history into the rows of its conversation, and folds those that repeat.

use std::collections::{BTreeMap, BTreeSet};

use history::{EventRef, FaultEvent, History, Kind, Meaning, Process, ValueRef};

use crate::text::{self, format_duration, format_seconds};

/// A call or a delivery that takes longer than this is slow.
const PROMPT_NS: u64 = 50_000_000;
/// This many messages after the marked one show how the library reacts.
const REACTIONS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Call,
    Fault,
    Wire,
}

/// The order in which rows get a place in a shortened timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Essential,
    Major,
    Minor,
    Routine,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Folding {
    /// The row changes the situation, so no fold extends across it.
    Boundary,
    Never,
    /// The row is folded if it repeats one, or if this many differ from it only in their payloads.
    After(usize),
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub at: u64,
    pub source: Source,
    pub rank: Rank,
    pub who: String,
    pub connection: String,
    pub what: String,
    pub payload: String,
    /// What happened to a message that did not simply arrive.
    pub fate: String,
    /// Whether it is the message that triggered a fault.
    pub is_marked: bool,
    /// How many later rows were folded into this one.
    pub repeats: u64,
    last_at: u64,
    client: String,
    folding: Folding,
}

impl Row {
    fn new(at: u64, source: Source, who: &str, what: String) -> Row {
        Row {
            at,
            source,
            rank: Rank::Major,
            who: who.to_owned(),
            connection: String::new(),
            what,
            payload: String::new(),
            fate: String::new(),
            is_marked: false,
            repeats: 0,
            last_at: at,
            client: who.to_owned(),
            folding: Folding::Boundary,
        }
    }

    pub fn repetitions(&self) -> String {
        match self.repeats {
            0 => String::new(),
            more => format!("(and {more} more until {} s)", format_seconds(self.last_at)),
        }
    }
}

pub(super) fn is_message(event: EventRef<'_>) -> bool {
    event.is_observer() && event.f() == "message"
}

/// The rows in the order of time. The `cited` events are those of counterexamples.
pub(super) fn read(history: &History, cited: &BTreeSet<usize>) -> Vec<Row> {
    let header = &history.header;
    let key = header
        .param_str("holder_key")
        .filter(|_| header.workload == "conversation");
    let mut rows = Vec::new();
    for event in history.events() {
        let is_warm_up = event
            .key()
            .zip(key)
            .is_some_and(|(own, key)| own.as_str() != Some(key));
        if is_message(event) {
            rows.extend(message_rows(event));
        } else if event.is_nemesis() {
            rows.push(fault_row(event));
        } else if !event.is_observer() && !is_warm_up {
            rows.extend(call_row(event, cited));
        }
    }
    rows.sort_by_key(|row| row.at);
    keep_deciding_messages(&mut rows);
    let mut rows = fold(rows);
    promote_messages_of_faulted_client(&mut rows);
    rows
}

/// Its first messages after the fault show how the library reacts, and its last ones before the end of
/// the counterexample often do the damage.
fn promote_messages_of_faulted_client(rows: &mut [Row]) {
    let Some(marked) = rows.iter().position(|row| row.is_marked) else {
        return;
    };
    let last_cited = rows.iter().rposition(|row| row.rank == Rank::Essential);
    let own = Vec::from_iter((marked..rows.len()).filter(|&at| {
        (rows[at].source, rows[at].rank) == (Source::Wire, Rank::Minor)
            && rows[at].client == rows[marked].client
    }));
    let before_end = own.iter().filter(|&&at| Some(at) < last_cited);
    for &at in own.iter().take(REACTIONS).chain(before_end.rev().take(2)) {
        rows[at].rank = Rank::Major;
    }
}

fn fault_row(event: EventRef<'_>) -> Row {
    let mut what = text::describe_operation(event.history(), event);
    if FaultEvent::of(event).is_unverified() {
        what.push_str(", not verified");
    }
    Row::new(event.time(), Source::Fault, "fault", what)
}

fn call_row(event: EventRef<'_>, cited: &BTreeSet<usize>) -> Option<Row> {
    let (history, f) = (event.history(), event.f());
    let meaning = history.header.meaning(f);
    let is_call = event.kind() == Kind::Invoke;
    let reply = if is_call {
        event.partner()
    } else {
        Some(event)
    };
    let is_ok = reply.is_some_and(|it| it.kind() == Kind::Ok);
    let is_prompt = event
        .partner()
        .is_some_and(|it| it.time().abs_diff(event.time()) <= PROMPT_NS);
    let changes_holder = is_ok && matches!(meaning, Meaning::Acquire | Meaning::Release);
    let what = match reply {
        _ if event.is_unasked() => text::describe_operation(history, event),
        _ if is_call && is_prompt && meaning == Meaning::Renew => return None,
        None => format!("calls {f}, which never returns"),
        Some(_) if is_call => format!("calls {f}"),
        Some(_) => format!("{f} {}", text::describe_result(history, event)),
    };
    let client = text::client_node(history, event.process()).unwrap_or("client");
    let mut row = Row::new(event.time(), Source::Call, client, what);
    if let Process::Number(process) = *event.process() {
        let threads = history.header.param_u64("threads").unwrap_or(0);
        row.who = format!(
            "{client} thread {}",
            process.checked_rem(threads).unwrap_or(process)
        );
    }
    // The reply stands for a prompt call that a counterexample cites.
    let is_cited = cited.contains(&event.index())
        || is_prompt
            && event
                .partner()
                .is_some_and(|it| cited.contains(&it.index()));
    row.rank = match () {
        () if is_call && is_prompt => Rank::Minor,
        () if is_cited => Rank::Essential,
        () if is_ok && !changes_holder => Rank::Minor,
        () => Rank::Major,
    };
    row.folding = match () {
        () if meaning == Meaning::Lost || changes_holder && !is_call => Folding::Boundary,
        () if is_cited || changes_holder => Folding::Never,
        () => Folding::After(1),
    };
    Some(row)
}

/// The row of a message and, if it triggered a fault that delayed it, that of its arrival.
fn message_rows(event: EventRef<'_>) -> Vec<Row> {
    let field = |name: &str| event.value().get(name).filter(|it| !it.is_null());
    let word = |name: &str| field(name).and_then(ValueRef::as_str).unwrap_or_default();
    let number = |name: &str| field(name).and_then(ValueRef::as_u64);
    let is_marked = field("fault").is_some();
    if word("step").is_empty() && !is_marked {
        return Vec::new();
    }
    let at = number("at_ns").unwrap_or(event.time());
    let what = format!("{} {}", word("command"), word("direction"))
        .trim()
        .to_owned();
    let mut row = Row::new(at, Source::Wire, event.node().unwrap_or("client"), what);
    let arrow = if word("direction") == "request" {
        '→'
    } else {
        '←'
    };
    let connection = field("connection")
        .map(text::format_value)
        .unwrap_or_default();
    row.connection = format!("#{connection} {arrow} {}", word("server"));
    row.is_marked = is_marked;
    let is_routine =
        field("keep_alive").and_then(ValueRef::as_bool) == Some(true) || word("step") == "renew";
    (row.rank, row.folding) = match word("command") {
        _ if is_marked => (Rank::Essential, Folding::Boundary),
        _ if is_routine => (Rank::Routine, Folding::After(1)),
        // Without a decoder, different commands look alike.
        "" => (Rank::Minor, Folding::After(5)),
        _ => (Rank::Minor, Folding::After(2)),
    };
    let late = number("delivered_ns").filter(|it| it.saturating_sub(at) > PROMPT_NS);
    let arrival = late.filter(|_| is_marked).map(|at| Row {
        at,
        what: format!("the late {} arrives", row.what),
        ..row.clone()
    });
    row.fate = match late {
        _ if number("delivered_ns").is_none() => "LOST".to_owned(),
        Some(delivered) if is_marked => format!("LATE by {}", format_duration(delivered - at)),
        Some(_) => "LATE".to_owned(),
        None if is_marked => "TRIGGERS THE FAULT".to_owned(),
        None => String::new(),
    };
    row.payload = match (word("payload"), word("text")) {
        ("", "") => text::plural(number("bytes").unwrap_or(0), "byte"),
        ("", content) | (content, _) => content.to_owned(),
    };
    [row].into_iter().chain(arrival).collect()
}

/// The last request and reply before a grant or a release look like the polls before them, but
/// have another result.
fn keep_deciding_messages(rows: &mut [Row]) {
    let mut wanted: BTreeMap<String, usize> = BTreeMap::new();
    for row in rows.iter_mut().rev() {
        if row.source == Source::Call && row.folding == Folding::Boundary {
            wanted.insert(row.client.clone(), 2);
        } else if (row.source, row.rank) == (Source::Wire, Rank::Minor)
            && let Some(count @ 1..) = wanted.get_mut(&row.client)
        {
            *count -= 1;
            row.folding = Folding::Never;
        }
    }
}

fn fold(rows: Vec<Row>) -> Vec<Row> {
    let mut kept: Vec<Row> = Vec::new();
    let mut similar: BTreeMap<[String; 4], Vec<usize>> = BTreeMap::new();
    for row in rows {
        match row.folding {
            Folding::Boundary => similar.clear(),
            Folding::Never => {}
            Folding::After(shown) => {
                let earlier = similar
                    .entry([&row.who, &row.connection, &row.what, &row.fate].map(String::clone))
                    .or_default();
                let same = earlier
                    .iter()
                    .find(|&&index| kept[index].payload == row.payload);
                if let Some(&index) = same.or(earlier.last().filter(|_| earlier.len() >= shown)) {
                    kept[index].repeats += 1;
                    kept[index].last_at = row.at;
                    continue;
                }
                earlier.push(kept.len());
            }
        }
        kept.push(row);
    }
    kept
}

//! What an assessment says about an application's effects: the writes at which it aims, what became of each,
//! and the values that show a risk.

use std::collections::BTreeMap;

use checkers::effects::{CHECK, LOAD, PRIVATE_TEXT, label};
use checkers::impact::{ApplicationWork, StaleWrite, Work};
use history::{EventRef, History, Kind, ValueRef};
use policy::HeldWrite;
use report::impact::format_time;
use report::published::document::Fact;

use super::record::{Assessment, EventResult};
use super::wording::fact;
use crate::definitions::events::{Schedule, WriteKind};
use deployments::configuration::Risk;

/// What precedes the user's own values in a quotation. They end it, so that a published report can cut them off.
const VALUES: &str = "  │ ";
/// How many lost units a risk quotes.
const LOST_QUOTED: usize = 3;
const WORK_NAMES_MAX: usize = 2;
const NO_WORK: &str = "no store's account shows its work, so there is no write to hold";
const NO_WRITE: &str = "it makes no write that this could hit";

impl Assessment {
    /// The label of the effects that show the application's work.
    pub fn work_label(&self) -> Option<&String> {
        self.events[0].runs.first()?.observed.work.as_ref()
    }

    /// The writes that the first run has shown, and those of a successor. Only the lease's may come without work.
    fn writes(&self) -> Vec<WriteKind> {
        let first = self.events[0]
            .runs
            .first()
            .filter(|_| self.work_label().is_some());
        let mut writes = first.map_or(Vec::new(), |run| run.observed.writes.clone());
        let takeover = self.lease_event().and_then(|result| result.runs.first());
        if !writes.is_empty() && !self.rhythm().shares_work {
            for write in takeover.into_iter().flat_map(|run| &run.observed.writes) {
                if writes.iter().all(|known| known.form != write.form) {
                    writes.push(write.clone());
                }
            }
        }
        writes
    }

    /// `Its work: INSERT invoices, POST /charges`. A job framework has too many writes of its own to list.
    pub fn describe_work(&self) -> Option<String> {
        let mut names = Vec::new();
        for write in self
            .writes()
            .into_iter()
            .filter(|it| it.is_work && !it.at_takeover)
        {
            if !names.contains(&write.name) && !write.name.starts_with("COMMIT") {
                names.push(write.name);
            }
        }
        if let Some(label) = self.work_label().filter(|_| names.len() > WORK_NAMES_MAX) {
            names = vec![label.clone(), "among other writes".to_owned()];
        }
        (!names.is_empty()).then(|| format!("Its work: {}", names.join(", ")))
    }

    /// Gives the events on writes their targets, once the runs that show those have ended.
    pub fn aim_at_writes(&mut self, can_see_loss: bool) {
        if self.events[0].runs.is_empty() || self.lease_ms().is_none() {
            return;
        }
        let (writes, shares_work) = (self.writes(), self.rhythm().shares_work);
        for EventResult {
            event, obstacle, ..
        } in &mut self.events
        {
            if !event.schedules.is_empty() && event.aims.is_empty() && obstacle.is_none() {
                event.aim_at(&writes, shares_work, can_see_loss);
                let why = if writes.is_empty() { NO_WORK } else { NO_WRITE };
                *obstacle = event.aims.is_empty().then(|| why.to_owned());
            }
        }
    }
}

/// What became of the writes that an event has held, in one line for each outcome.
pub fn details(all: &Assessment, result: &EventResult) -> Vec<String> {
    let mut outcomes: BTreeMap<&str, (bool, HeldWrite, Schedule)> = BTreeMap::new();
    for run in &result.runs {
        if let Some((aim, held)) = result
            .event
            .aims
            .get(run.target())
            .zip(run.observed.held_write)
        {
            let signs = all.targets.signs(&result.event, run);
            let is_harmful = signs.keys().any(|&risk| risk != Risk::NoService);
            let worst = outcomes
                .entry(&aim.write.name)
                .or_insert((is_harmful, held, aim.schedule));
            if (is_harmful, held) > (worst.0, worst.1) {
                *worst = (is_harmful, held, aim.schedule);
            }
        }
    }
    let mut by_text: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, (is_harmful, held, schedule)) in outcomes {
        let text = match held {
            _ if is_harmful => "harmful",
            HeldWrite::Blocked if schedule.pauses() => "its frozen sender blocks the others",
            HeldWrite::Blocked => "no other copy took over within two minutes",
            HeldWrite::WithoutEffect if schedule.pauses() => "refused, or changed nothing",
            HeldWrite::WithoutEffect | HeldWrite::Accepted => "did no harm",
            HeldWrite::Unnamed
            | HeldWrite::OnlyLease
            | HeldWrite::NoTakeover
            | HeldWrite::Missed => "undecided",
        };
        by_text.entry(text).or_default().push(name);
    }
    let lines = by_text.into_iter();
    Vec::from_iter(lines.map(|(text, names)| format!("{text}: {}", names.join(", "))))
}

/// The names of `--harmless` that no run has seen, which are probably misspelt.
pub fn unused_harmless(all: &Assessment) -> Option<Fact> {
    let mut runs = all.samples().filter(|run| run.has_verdict());
    let mut names = runs.next()?.observed.unused_harmless.clone();
    for run in runs {
        names.retain(|name| run.observed.unused_harmless.contains(name));
    }
    let text = format!(
        "--harmless {} had no effect, because nothing of that name was written. Use the name that a risk shows",
        names.join(",")
    );
    (!names.is_empty()).then(|| fact("warning", text))
}

fn private_text(event: EventRef<'_>) -> String {
    let text = event.value().get(PRIVATE_TEXT).and_then(ValueRef::as_str);
    let text = text.filter(|text| !text.is_empty());
    String::from_iter(text.map(|text| format!("{VALUES}{}", text.replace('\n', " "))))
}

/// `UPDATE prices  │ [7] amount 120 → 125`.
pub fn text_of(change: EventRef<'_>) -> String {
    label(change) + &private_text(change)
}

/// A quotation without the user's values.
pub fn without_values(line: &str) -> &str {
    line.split_once(VALUES).map_or(line, |(public, _)| public)
}

/// The first stale write, after the one whose value it replaced.
pub fn quotes_of_stale_write(
    work: &ApplicationWork<'_>,
    quote: impl Fn(Work<'_>) -> String,
) -> Option<Vec<String>> {
    let StaleWrite {
        newer,
        stale,
        known_ns,
        repaired_ns,
    } = *work.overwrites.first()?;
    let time = |ns: u64| format_time(ns / params::MS);
    let fate = match repaired_ns {
        Some(ns) => format!("stood for {}", time(ns - stale.event.time())),
        None => "stood until the end".to_owned(),
    };
    let why = format!(
        "{} decided on it with what it knew at {}. Its value {fate}.",
        stale.node,
        time(known_ns)
    );
    Some(vec![quote(newer), quote(stale), why])
}

/// The first units that were lost, or else what the team's check has printed.
pub fn quotes_of_load_and_check(history: &History) -> Option<Vec<String>> {
    let of = |function: &'static str| {
        let events = history.events();
        events.filter(move |event| event.f() == function && matches!(event.kind(), Kind::Fail))
    };
    let lost = of(LOAD).take(LOST_QUOTED).map(|event| {
        let time = format_time(event.time() / params::MS);
        format!("load  {time:>6}  not done{}", private_text(event))
    });
    let mut lines = Vec::from_iter(lost);
    lines.extend(of(CHECK).map(|event| format!("your check failed{}", private_text(event))));
    (!lines.is_empty()).then_some(lines)
}

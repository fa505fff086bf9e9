//! What an assessment of an application has of its own: the lease that times its events, the lines that
//! show a risk, and the usual fixes.

use std::collections::BTreeSet;
use std::ops::Range;

use checkers::impact::{ApplicationWork, Work};
use history::{History, ValueRef};
use report::impact::format_time;
use report::published::document::{Block, Fact, Span, line};
use systems::secrets::excerpt;

use super::effects;
use super::observed::first_fault_ns;
use super::record::{Assessment, EventResult};
use super::rhythm::{ASSUMED_LEASE_MS, Rhythm};
use super::risks::Status;
use super::sample::Sample;
use super::wording::fact;
use crate::definitions::suite::FaultEntry;
use deployments::configuration::{Condition, Note, NoteKind, Risk};
use policy::SharedWork;
use support::sharing::logs::LAST_LINE;

const QUOTE_CHARS: usize = 200;
/// What stands in place of the time in the quotation of a last line, which no pattern matched.
const LAST: &str = "    last  ";

const FENCING: &str = "Make the store check a fencing token: schism docs fencing";
const IDEMPOTENCE: &str =
    "Make the work idempotent, or record it in the same transaction that does it";
const ELECTION: &str = "Check that all copies compete for the same lock, and that the group of --works never repeats \
    for different work. If both copies print one log file, give each its own, such as $SCHISM_COPY.log";
const RECONNECT: &str = "Give each request to a store a timeout. After any error or lost lease, reconnect and go on, or \
    else exit, so that the copy is restarted";
const LOST_SCHEDULE: &str = "If Redis forgot the jobs or their schedule, turn on appendonly";
const LATE_ACKNOWLEDGEMENT: &str = "Remove a job from its queue only after it is done, and give a claim a time limit, after which \
    another copy takes the job";
const RELEASE: &str = "Give each lock and each claim of a job a time limit, after which another copy takes it. A lock of a \
    session lasts until the store gives up that session";
const IDLE_COPY: &str = "Look at that copy's log. If it only waits for a lease of more than a minute, state that, as in \
    --system-param lease=5m";
const DURABILITY: &str = "If the store forgot what it had acknowledged, make it durable, as with Redis's appendonly. \
    Otherwise make the work idempotent";
const SHORTER_LEASE: &str = "Shorten the lease, and release it in a graceful stop. `--margins` shows what a short lease survives";
const LONGER_LEASE: &str = "Lengthen the lease, and retry a failed renewal until it ends, so that the leader outlasts \
    the cluster's own election";

const SHARED_WORK: &str = "The copies share the work, so two leaders were not looked for, only repeated units. If only \
    one may work, give --leads the line that a copy prints when it is elected";
const UNNAMED_SHARED_WORK: &str = "The copies work side by side even without a failure, and their units have no names, so \
    no harm could show. Give --works a group that names the unit, or give --leads the line that a copy prints when it is elected.";
const CLAIMED_SHARED_WORK: &str = "Several copies say that they lead, and work side by side even without a failure. Give \
    --leads that line, to check that only one does.";

impl Assessment {
    /// The event whose takeover measures the lease, unless it cannot be tried.
    pub fn lease_event(&self) -> Option<&EventResult> {
        let mut events = self.events.iter();
        events.find(|result| result.event.measures_lease && result.obstacle.is_none())
    }

    /// Removes the quotations that no pattern matched, and the values of rows, for a report without the logs.
    pub fn remove_unmatched_lines(&mut self) {
        for run in self.samples_mut() {
            let has_failed = run.failed_start.is_some();
            run.logged
                .retain(|line| !has_failed && !line.contains(LAST));
            for line in run.logged.iter_mut().chain(&mut run.observed.early_lines) {
                line.truncate(effects::without_values(line).len());
            }
        }
    }

    /// What its runs have shown so far.
    pub fn rhythm(&self) -> Rhythm {
        let first = self.events[0].runs.first();
        Rhythm {
            lease_ms: self.lease_ms(),
            interval_ms: first.and_then(|run| run.observed.work_interval_ms),
            shares_work: self.shared_work().is_some(),
        }
    }

    /// How the copies share the work, as far as the runs that time the others have shown. A slow job may
    /// not change hands in one of them.
    fn shared_work(&self) -> Option<SharedWork> {
        let events = [&self.events[0]].into_iter().chain(self.lease_event());
        let runs = events.flat_map(|result| &result.runs);
        runs.filter_map(|run| run.observed.shared_work).max()
    }

    /// Whether an application fails without any fault, which the event's runs would only repeat.
    pub fn is_overshadowed(&self, result: &EventResult) -> bool {
        let start = &self.events[0];
        self.application.is_some()
            && !result.event.faults.is_empty()
            && !result.runs.is_empty()
            && matches!(
                self.targets.status(&start.event, &start.runs),
                Status::AtRisk(_)
            )
    }

    /// A run with harm from before its first fault.
    pub fn run_with_early_harm(&self) -> Option<&Sample> {
        self.samples().find(|run| !run.observed.early.is_empty())
    }

    /// The length of the first takeover, in whole seconds. `None` until its event has run.
    pub fn lease_ms(&self) -> Option<u64> {
        let Some(result) = self.lease_event() else {
            return Some(ASSUMED_LEASE_MS);
        };
        let run = result.runs.first()?;
        let has_failover = !run
            .impact
            .as_ref()
            .is_some_and(super::sample::has_awaited_repair);
        let takeover_ms = run.application().and_then(|figures| figures.takeover_ms);
        Some(
            takeover_ms
                .filter(|_| has_failover)
                .map_or(ASSUMED_LEASE_MS, |ms| ms.max(1).next_multiple_of(1000)),
        )
    }
}

/// Why two leaders were not measured, if they were not.
pub fn blind_spot(all: &Assessment) -> Option<Fact> {
    let mut notes = all.notes.iter();
    let has_condition = notes.any(|note| note.kind == NoteKind::Unmet(Condition::SharedWork));
    (all.hides_two_leaders() && !has_condition).then(|| fact("shared work", SHARED_WORK))
}

/// The condition of copies that work side by side, unless a run would show the harm of that.
pub fn condition_of(run: &Sample) -> Option<Note> {
    let text = match run.observed.shared_work? {
        SharedWork::Named => return None,
        SharedWork::Unnamed => UNNAMED_SHARED_WORK,
        SharedWork::Claimed => CLAIMED_SHARED_WORK,
    };
    Some(Note::new(NoteKind::Unmet(Condition::SharedWork), text))
}

/// The program's lines that show harm before the first fault.
pub fn early_quotes(history: &History) -> Vec<String> {
    let work = first_fault_ns(history).zip(ApplicationWork::of(history));
    let harm = work.and_then(|(fault_ns, work)| quotes_of_harm(&work, 0..fault_ns));
    harm.unwrap_or_default()
}

fn quote(unit: Work<'_>, work: &ApplicationWork<'_>) -> String {
    let time = format_time(unit.event.time() / params::MS);
    format!("{}  {time:>6}  {}", unit.node, text_of(unit, &work.all))
}

/// One entry for each unit of work. A named unit has both a write and a run.
fn units<'h>(work: &ApplicationWork<'h>) -> Vec<Work<'h>> {
    let mut writes = work.all.clone();
    writes.retain(|unit| unit.event.f() != "run");
    if writes.is_empty() {
        work.all.clone()
    } else {
        writes
    }
}

/// The lines of the first repeated unit within these times, or else of the first stale work.
fn quotes_of_harm(work: &ApplicationWork<'_>, times: Range<u64>) -> Option<Vec<String>> {
    let mut pairs = work.repeated.iter().flatten().copied();
    let is_within =
        |pair: &[Work<'_>; 2]| times.contains(&pair[0].event.time().max(pair[1].event.time()));
    if let Some(mut pair) = pairs.find(is_within) {
        pair.sort_by_key(|unit| unit.event.time());
        return Some(pair.map(|unit| quote(unit, work)).to_vec());
    }
    let stale = work.stale.iter().flatten();
    let &time = stale.filter(|time| times.contains(time)).min()?;
    let units = units(work);
    let index = units.partition_point(|unit| unit.event.time() < time);
    let around = around_stale_work(&units, index).into_iter();
    Some(around.map(|unit| quote(unit, work)).collect())
}

/// The program's lines that show the worst of a run: a stale write, repeated work, two leaders, lost work, or else the longest stop.
pub fn quotes(history: &History, run: &Sample) -> Vec<String> {
    let Some(work) = ApplicationWork::of(history) else {
        return Vec::new();
    };
    let harm = effects::quotes_of_stale_write(&work, |unit| quote(unit, &work))
        .or_else(|| quotes_of_harm(&work, first_fault_ns(history).unwrap_or(0)..u64::MAX))
        .or_else(|| effects::quotes_of_load_and_check(history));
    if let Some(lines) = harm {
        return lines;
    }
    let mut quotes = Vec::new();
    let idle_copy = run.observed.idle_copy.as_deref();
    let begin_ms = run.outage().and_then(|outage| outage.begin_ms);
    if let Some(begin_ms) = begin_ms.filter(|_| idle_copy.is_none()) {
        let units = units(&work);
        let next = units.partition_point(|unit| unit.event.time() / params::MS <= begin_ms);
        let around = units.iter().skip(next.saturating_sub(1)).take(2);
        quotes.extend(around.map(|&unit| quote(unit, &work)));
    }
    for event in history.events() {
        if event.is_observer()
            && event.f() == LAST_LINE
            && (run.never_resumed() || idle_copy.is_some() && event.node() == idle_copy)
        {
            let [node, text] =
                [event.node(), event.value().as_str()].map(Option::unwrap_or_default);
            quotes.push(format!("{node}{LAST}{text}"));
        }
    }
    quotes
}

/// The line that reported a unit of work, or else its operation. The line is the value of its write.
fn text_of(unit: Work<'_>, all: &[Work<'_>]) -> String {
    if unit.event.f() == checkers::effects::CHANGE {
        return effects::text_of(unit.event);
    }
    let value = unit.event.value();
    let line_of = |work: &Work<'_>| {
        work.event
            .value()
            .get("v")
            .and_then(ValueRef::as_str)
            .map(str::to_owned)
    };
    let is_its_write = |other: &&Work<'_>| {
        let name = value.as_str().unwrap_or_default();
        // A name with a masked part has a suffix, which its line lacks.
        let name = name
            .rsplit_once('#')
            .filter(|_| name.contains('*'))
            .map_or(name, |(name, _)| name);
        let has_name = |line: String| name.split(' ').all(|word| line.contains(word));
        (other.node, other.event.time()) == (unit.node, unit.event.time())
            && line_of(other).is_some_and(has_name)
    };
    let line = line_of(&unit).or_else(|| line_of(all.iter().find(is_its_write)?));
    let text = line.unwrap_or_else(|| format!("{} {}", unit.event.f(), value.to_json()));
    excerpt(&text, QUOTE_CHARS)
}

/// The stale work at `index`, between the nearest work of another copy before and after it.
fn around_stale_work<'h>(units: &[Work<'h>], index: usize) -> Vec<Work<'h>> {
    let Some(&stale) = units.get(index) else {
        return Vec::new();
    };
    let is_other = |unit: &&Work<'_>| unit.node != stale.node;
    let before = units[..index].iter().rfind(is_other);
    let after = units[index..].iter().find(is_other);
    before
        .into_iter()
        .chain([&stale])
        .chain(after)
        .copied()
        .collect()
}

pub fn needs_fencing(all: &Assessment, result: &EventResult) -> bool {
    all.application.is_some()
        && fixes(all, result)
            .iter()
            .any(|(_, fix)| fix.contains("fencing token"))
}

/// The section to which the usual fix for two leaders refers.
pub fn about_fencing() -> [Block; 4] {
    let explanation = "A fencing token is a number that grows with each grant of the lock, such as the revision of its \
        key. The leader sends it with every write, and the store refuses a write whose token is older than one that it \
        has seen. The reason is explained in";
    let article = "https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html";
    [
        Block::Section("Fencing tokens".to_owned()),
        Block::Text(vec![
            Span::Text(explanation.to_owned()),
            Span::Link(
                "How to do distributed locking.".to_owned(),
                article.to_owned(),
            ),
        ]),
        Block::Text(line(
            "schism's examples/prices/prices.py does that with --fenced. This prints a guide:",
        )),
        Block::Code("schism docs fencing".to_owned()),
    ]
}

fn may_lose_data(fault: &FaultEntry) -> bool {
    ["kill", "power-loss", "wipe"].contains(&fault.fault.as_str())
}

/// The usual fix for each risk of an event. None is confirmed, because schism cannot edit a program.
pub fn fixes(all: &Assessment, result: &EventResult) -> Vec<Fact> {
    let risks = all.risks(result);
    let event = &result.event;
    let mut figures = result.runs.iter().filter_map(Sample::application);
    let hit_leader = figures.any(|figures| figures.hit_leader);
    let mut fixes = Vec::new();
    let mut of_writes = Vec::new();
    let mut objects = BTreeSet::new();
    let harm = result.runs.iter().flat_map(|run| &run.observed.harm);
    for harm in harm.filter(|harm| risks.contains(&harm.risk)) {
        if objects.insert(harm.object()) {
            of_writes.push(fact("usual fix", harm.fix(all.rhythm().shares_work)));
        }
    }
    if !objects.is_empty() {
        let names = Vec::from_iter(objects.into_iter().map(params::shell::quote)).join(",");
        of_writes.push(fact(
            "if that does no harm",
            format!("Pass --harmless {names}"),
        ));
    } else if risks.contains(&Risk::TwoLeaders) || risks.contains(&Risk::DoneTwice) {
        fixes.push(match &event.fix {
            Some(fix) => fix.as_str(),
            None if event.faults.is_empty() => ELECTION,
            None if risks.contains(&Risk::TwoLeaders) => FENCING,
            None if event.store.is_some() && event.faults.iter().any(may_lose_data) => DURABILITY,
            None => IDEMPOTENCE,
        });
    }
    if risks.contains(&Risk::LostWork) {
        let forgets =
            event.store.as_deref() == Some("redis") && event.faults.iter().any(may_lose_data);
        fixes.push(if forgets {
            LOST_SCHEDULE
        } else {
            LATE_ACKNOWLEDGEMENT
        });
    }
    let is_on_holder = event.faults.first().and_then(|it| it.target.as_deref()) == Some("holder");
    let has_idle_copy = result
        .runs
        .iter()
        .any(|run| run.observed.idle_copy.is_some());
    if event.faults.is_empty() && has_idle_copy {
        fixes.push(IDLE_COPY);
    } else if risks.contains(&Risk::NoService) || risks.contains(&Risk::NoRecovery) {
        let is_locked = is_on_holder && !has_idle_copy;
        fixes.push(if is_locked { RELEASE } else { RECONNECT });
        let is_on_redis = event.store.as_deref() == Some("redis");
        if !has_idle_copy && is_on_redis && event.faults.iter().any(may_lose_data) {
            fixes.push(LOST_SCHEDULE);
        }
    } else if risks.contains(&Risk::LongOutage) {
        fixes.push(if hit_leader {
            SHORTER_LEASE
        } else {
            LONGER_LEASE
        });
    }
    let general = fixes
        .into_iter()
        .map(|fix| fact("usual fix", fix.trim_end_matches('.')));
    of_writes.into_iter().chain(general).collect()
}

//! What an assessment of an application has of its own: the lease that times its events, the lines that
//! show a risk, and the usual fixes.

use checkers::impact::{ApplicationWork, Work};
use history::{History, ValueRef};
use report::impact::format_time;
use report::published::document::{Block, Fact, Span, line};
use systems::secrets::excerpt;

use super::record::{Assessment, EventResult};
use super::sample::Sample;
use super::wording::fact;
use crate::base::sharing::logs::LAST_LINE;
use deployments::configuration::{NoteKind, Risk};

/// The lease by which faults are timed if no takeover shows the real one.
pub const ASSUMED_LEASE_MS: u64 = 10_000;
const QUOTE_CHARS: usize = 200;
/// What stands in place of the time in the quotation of a last line, which no pattern matched.
const LAST: &str = "    last  ";

const FENCING: &str = "Make the store check a fencing token: schism docs fencing";
const IDEMPOTENCE: &str =
    "Make the work idempotent, or record it in the same transaction that does it";
const ELECTION: &str = "Check that all copies compete for the same lock, and that the group of --works never repeats \
    for different work. If both copies print one log file, give each its own, such as $SCHISM_COPY.log";
const CAMPAIGN: &str = "Give each request to the cluster a timeout, try its other servers, and campaign again after \
    any error or lost lease, or else exit";
const SHORTER_LEASE: &str = "Shorten the lease, and release it in a graceful stop. `--margins` shows what a short lease survives";
const LONGER_LEASE: &str = "Lengthen the lease, and retry a failed renewal until it ends, so that the leader outlasts \
    the cluster's own election";

const SHARED_WORK: &str = "Both copies work even without a failure, so two leaders cannot be measured. If only one \
    may work, its election is broken. To check that, give --leads a line that a copy prints once when it is elected";

impl Assessment {
    /// The event whose takeover measures the lease, unless it cannot be tried.
    pub fn lease_event(&self) -> Option<&EventResult> {
        let mut events = self.events.iter();
        events.find(|result| result.event.measures_lease && result.obstacle.is_none())
    }

    /// Removes the quotations that no pattern matched, for a report without the logs.
    pub fn remove_unmatched_lines(&mut self) {
        for run in self.samples_mut() {
            let has_failed = run.failed_start.is_some();
            run.logged
                .retain(|line| !has_failed && !line.contains(LAST));
        }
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
    all.hides_two_leaders()
        .then(|| fact(NoteKind::Warning, SHARED_WORK))
}

/// The program's lines that show the worst of a run: repeated work, or else two leaders, or else the longest stop.
pub fn quotes(history: &History, run: &Sample) -> Vec<String> {
    let Some(work) = ApplicationWork::of(history) else {
        return Vec::new();
    };
    let quote = |unit: Work<'_>| {
        let time = format_time(unit.event.time() / params::MS);
        format!("{}  {time:>6}  {}", unit.node, text_of(unit, &work.all))
    };
    if let Some(mut pair) = work.repeated.iter().flatten().next().copied() {
        pair.sort_by_key(|unit| unit.event.time());
        return pair.map(quote).to_vec();
    }
    // A named unit has both a write and a run.
    let writes = Vec::from_iter(
        work.all
            .iter()
            .copied()
            .filter(|unit| unit.event.f() != "run"),
    );
    let units = if writes.is_empty() {
        &work.all
    } else {
        &writes
    };
    if let Some(&time) = work.stale.iter().flatten().min() {
        let index = units.partition_point(|unit| unit.event.time() < time);
        return around_stale_work(units, index)
            .into_iter()
            .map(quote)
            .collect();
    }
    let Some(begin_ms) = run.outage().and_then(|outage| outage.begin_ms) else {
        return Vec::new();
    };
    let next = units.partition_point(|unit| unit.event.time() / params::MS <= begin_ms);
    let around = units.iter().skip(next.saturating_sub(1)).take(2);
    let mut quotes = Vec::from_iter(around.copied().map(quote));
    if run.never_resumed() {
        for event in history
            .events()
            .filter(|event| event.is_observer() && event.f() == LAST_LINE)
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
            "schism's examples/leader-service/numberer.py does that with --fenced. This prints a guide:",
        )),
        Block::Code("schism docs fencing".to_owned()),
    ]
}

/// The usual fix for each risk of an event. None is confirmed, because schism cannot edit a program.
pub fn fixes(all: &Assessment, result: &EventResult) -> Vec<Fact> {
    let risks = all.risks(result);
    let event = &result.event;
    let mut figures = result.runs.iter().filter_map(Sample::application);
    let hit_leader = figures.any(|figures| figures.hit_leader);
    let mut fixes = Vec::new();
    if risks.contains(&Risk::TwoLeaders) || risks.contains(&Risk::DoneTwice) {
        fixes.push(match &event.fix {
            Some(fix) => fix.as_str(),
            None if event.faults.is_empty() => ELECTION,
            None if risks.contains(&Risk::TwoLeaders) => FENCING,
            None => IDEMPOTENCE,
        });
    }
    if risks.contains(&Risk::NoService) || risks.contains(&Risk::NoRecovery) {
        fixes.push(CAMPAIGN);
    } else if risks.contains(&Risk::LongOutage) {
        fixes.push(if hit_leader {
            SHORTER_LEASE
        } else {
            LONGER_LEASE
        });
    }
    Vec::from_iter(
        fixes
            .into_iter()
            .map(|fix| fact("usual fix", fix.trim_end_matches('.'))),
    )
}

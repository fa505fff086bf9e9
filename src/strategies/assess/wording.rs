//! What the terminal and the pages say about an assessment, as plain text.

use std::collections::BTreeSet;

use checkers::impact::Resumed;
use records::result::Exit;
use report::impact::{NOT_MEASURED, format_time, outage_text};
use report::plural;
use report::published::document::Fact;

use super::drivers::{self, Wait};
use super::figures::{self, awaited_repair, loss, outage};
use super::record::{Application, Assessment, EventResult, Margin};
use super::risks::Status;
use super::sample::{Sample, has_awaited_repair};
use crate::definitions::events::{Each, Writes};
use deployments::configuration::{NoteKind, Risk};

/// The sign of an event that meets the targets, but has a cost that its team must know.
pub const WARNING: &str = "!";

/// The titles of the table.
pub fn columns(all: &Assessment) -> Vec<&'static str> {
    match all.application {
        Some(_) => vec!["if", "work stops", "two leaders", "done twice"],
        None if shows_waits(all) => vec!["event", "writes stop", "lost", "clients wait", "change"],
        None => vec!["event", "writes stop", "lost", "change"],
    }
}

/// Whether the table has a column for the waits of clients.
pub fn shows_waits(all: &Assessment) -> bool {
    let mut events = all.events.iter();
    all.targets.client.is_some() || events.any(|it| figures::client_wait(all, it).is_some())
}

pub fn describe_risks(all: &Assessment, risks: &BTreeSet<Risk>) -> String {
    let is_application = all.application.is_some();
    let describe = |risk: &Risk| match risk {
        Risk::TwoLeaders if is_application => "two copies work as leaders",
        Risk::NoRecovery if is_application => "the service does not recover after the repair",
        Risk::NoService if is_application => "work stops until the repair",
        Risk::LongOutage if is_application => "work stops for longer than the target",
        Risk::NoStart if is_application => "the service does not work",
        Risk::Violation if is_application => "the cluster breaks a guarantee",
        Risk::DoneTwice => "work is done twice",
        Risk::StaleWrite => "a stale write replaces its successor's value",
        Risk::LostWork => "work is lost",
        Risk::FailedCheck => "your check fails",
        Risk::LostWrites => "acknowledged writes are lost",
        Risk::TwoLeaders => "two leaders accept writes",
        Risk::NoRecovery => "the cluster does not fully recover in time",
        Risk::NoService => "writes stop until the repair",
        Risk::LongOutage => "writes stop for longer than the target",
        Risk::ClientTimeout => "clients wait for longer than the target",
        Risk::NoStart => "the cluster does not start",
        Risk::Violation => "the software breaks a guarantee",
    };
    Vec::from_iter(risks.iter().map(describe)).join(", and ")
}

/// Whether a run lost writes, stopped them until the repair, or left a server down without a known procedure.
fn deserves_warning(all: &Assessment, result: &EventResult) -> bool {
    let mut refusals = result.runs.iter().filter_map(|run| run.refusal.as_ref());
    // No application can work without its cluster.
    let is_expected =
        result.event.writes == Writes::Stop && result.runs.iter().any(|run| run.is_of_application);
    awaited_repair(result) && !is_expected
        || figures::client_wait(all, result) == Some(Wait::UntilRepair)
        || figures::has_lost(result)
        || refusals.any(|refusal| refusal.procedure.is_none())
}

/// The events with a warning, and the warnings about the files.
pub fn count_warnings(all: &Assessment) -> usize {
    let events = all.events.iter().filter(|it| sign(all, it)[0] == WARNING);
    let notes = all.notes.iter().filter(|it| it.kind == NoteKind::Warning);
    events.count() + notes.count()
}

/// The sign of an event, and its CSS class.
pub fn sign(all: &Assessment, result: &EventResult) -> [&'static str; 2] {
    match all.status(result) {
        Status::Met if deserves_warning(all, result) => [WARNING, "warn"],
        Status::Met if awaited_repair(result) => ["✓", "expected"],
        Status::Met => ["✓", "good"],
        Status::AtRisk(_)
            if all.unexplained_start().is_some() && result.event.faults.is_empty() =>
        {
            ["?", "warn"]
        }
        Status::AtRisk(_) if all.has_new_risk(result) => ["✗", "bad"],
        Status::AtRisk(_) => ["~", "expected"],
        Status::Undecided => ["?", "warn"],
        Status::NotTried => ["·", "dull"],
    }
}

/// What stands in place of a figure for two leaders, if the copies work side by side anyway.
pub const SHARED_WORK: &str = "shared work";

/// For how long an application had two leaders, and how much of its work was done twice.
fn harm_to_application(all: &Assessment, result: &EventResult) -> [String; 2] {
    let figures = || result.runs.iter().filter_map(Sample::application);
    let two_leaders = match figures().filter_map(|it| it.two_leaders_ms).max() {
        _ if all.risks(result).contains(&Risk::StaleWrite) => "stale write".to_owned(),
        // An overlap of two grants has no work that would give it a length.
        None | Some(0) if all.risks(result).contains(&Risk::TwoLeaders) => "yes".to_owned(),
        None if result
            .runs
            .iter()
            .any(|run| run.observed.shared_work.is_some()) =>
        {
            SHARED_WORK.to_owned()
        }
        None => NOT_MEASURED.to_owned(),
        Some(0) => "no".to_owned(),
        Some(ms) => format_time(ms),
    };
    let done_twice = figures().filter_map(|it| it.done_twice).max();
    [
        two_leaders,
        done_twice.map_or(NOT_MEASURED.to_owned(), |units| units.to_string()),
    ]
}

/// The texts of the [`columns`]; the first begins with the sign.
pub fn row(all: &Assessment, result: &EventResult) -> Vec<String> {
    let change = match all.status(result) {
        Status::AtRisk(risks) if risks == [Risk::ClientTimeout].into() => {
            "the clients' timeout".to_owned()
        }
        Status::AtRisk(_) => match all.change_set_of(result) {
            Some(set) => set.describe_changes_for(all, result),
            None => String::new(),
        },
        Status::Met if result.runs.iter().any(|it| it.documented_loss().is_some()) => {
            "none: the loss is documented".to_owned()
        }
        _ => String::new(),
    };
    let title = format!("{} {}", sign(all, result)[0], result.event.title);
    let mut cells = vec![title];
    if result.runs.is_empty() {
        cells.push("not tried".to_owned());
    } else if !result.event.faults.is_empty() {
        cells.push(outage(result));
        if all.application.is_some() {
            cells.extend(harm_to_application(all, result));
        } else {
            cells.push(loss(&result.runs));
            cells.extend(shows_waits(all).then(|| figures::wait(all, result)));
        }
    }
    let count = columns(all).len();
    cells.resize(count, String::new());
    if all.application.is_none() {
        cells[count - 1] = change;
    }
    cells
}

/// The same with the numbers of the changes, for a report that states each change once.
pub fn row_with_numbers(all: &Assessment, result: &EventResult) -> Vec<String> {
    let mut row = row(all, result);
    if let Some(set) = all.change_set_of(result)
        && all
            .risks(result)
            .iter()
            .any(|&risk| risk != Risk::ClientTimeout)
    {
        row.pop();
        row.push(set.number_changes_for(all, result));
    }
    row
}

/// The conditions that bear on an event: `unmet: version; waived: members`.
fn describe_conditions(all: &Assessment, result: &EventResult) -> Option<String> {
    let mut parts = Vec::new();
    for (is_waived, label) in [(false, "unmet"), (true, "waived")] {
        let mut conditions = all.conditions(result);
        conditions.retain(|(note, _)| all.waiver(note).is_some() == is_waived);
        let names = BTreeSet::from_iter(conditions.iter().map(|(_, it)| it.name()));
        if !names.is_empty() {
            parts.push(format!("{label}: {}", Vec::from_iter(names).join(", ")));
        }
    }
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// For how long the faults on an application waited in vain, because all that the runs show is that nothing took over so soon.
fn describe_missing_takeover(result: &EventResult) -> Option<String> {
    let impacts = result.runs.iter().filter_map(|run| run.impact.as_ref());
    let unresolved = impacts.filter(|impact| {
        let outage = impact.worst_outage();
        outage.is_some_and(|outage| {
            outage.resumed >= Resumed::AfterRepair && outage.repaired.is_none()
        })
    });
    let waits_ms = unresolved.filter_map(|impact| impact.end_ms?.checked_sub(impact.begin_ms));
    let event = &result.event;
    let ms = waits_ms
        .max()
        .filter(|_| event.of_application && event.writes.must_resume())?;
    Some(format!(
        "no other copy took over within {}",
        format_time(ms)
    ))
}

/// How soon an application that had to wait for the repair worked again.
pub fn describe_resumption(result: &EventResult) -> Option<String> {
    let impacts = result.runs.iter().filter_map(|run| run.impact.as_ref());
    let delays_ms = impacts
        .filter(|impact| has_awaited_repair(impact))
        .filter_map(|impact| {
            let outage = impact.outage.as_ref()?;
            (outage.begin_ms? + outage.ms).checked_sub(impact.end_ms?)
        });
    let has_resumed = awaited_repair(result) && !result.runs.iter().any(Sample::never_resumed);
    let ms = delays_ms.max().filter(|_| has_resumed)?;
    Some(format!("work resumed {} after the repair", format_time(ms)))
}

/// What the columns of an event's row do not show.
pub fn details(all: &Assessment, result: &EventResult) -> Vec<String> {
    let mut details = Vec::from_iter(describe_conditions(all, result));
    if !all.defects(result).is_empty() {
        details.push("your files show this risk".to_owned());
    }
    let is_harsher = |other: &&EventResult| other.event.refines.as_ref() == Some(&result.event.id);
    for other in all.events.iter().filter(is_harsher) {
        if all.risks(result).is_empty() && !all.risks(other).is_empty() {
            details.push(format!(
                "but at the worst moment it is a risk: see \"{}\"",
                other.event.title
            ));
        }
    }
    if all.risks(result).contains(&Risk::LostWork) {
        details.push("units of the load were not done within two minutes of the repair".to_owned());
    }
    if result.runs.iter().any(|run| run.observed.has_failed_copy) {
        details.push("a copy exited with an error, and was restarted".to_owned());
    }
    if !result.event.aims.is_empty() {
        details.extend(super::effects::details(all, result));
        return details;
    }
    details.extend(figures::outage_by_role(result));
    if result.runs.iter().any(|run| run.is_of_application) {
        let mut figures = result.runs.iter().filter_map(Sample::application);
        // Nothing is needless where the cluster was gone.
        if figures.any(|it| !it.hit_leader && it.elections > Some(0))
            && result.event.writes != Writes::Stop
            && !awaited_repair(result)
        {
            details.push("a needless failover: your leader was healthy".to_owned());
        }
        let idle = result
            .runs
            .iter()
            .filter_map(|run| run.observed.idle_copy.as_ref());
        for copy in BTreeSet::from_iter(idle) {
            details.push(format!(
                "{copy} does no work, even with the other copies stopped"
            ));
        }
        details.extend(describe_missing_takeover(result));
        details.extend(describe_resumption(result));
        return details;
    }
    let impacts = || result.runs.iter().filter_map(|run| run.impact.as_ref());
    // A supporting service may run on the leader's host.
    let spares_leader =
        result.event.each == Some(Each::Role) && result.event.writes != Writes::Stop;
    let with_healthy_leader = || {
        impacts().filter(|impact| {
            spares_leader || impact.faults.iter().all(|fault| fault.leader.is_none())
        })
    };
    if with_healthy_leader().any(|impact| impact.new_leader_ms.is_some()) {
        details.push("a healthy leader was replaced".to_owned());
    } else if with_healthy_leader().any(|impact| impact.elections > Some(0)) {
        details.push("a healthy leader was deposed, and elected again".to_owned());
    }
    let waits = impacts().filter_map(|impact| impact.worst_clients.as_ref());
    let at_one_server = waits.filter_map(|wait| Some((wait.server.as_ref()?, wait)));
    if let Some((server, wait)) = at_one_server.max_by_key(|(_, wait)| wait.ms) {
        let time = match wait.resumed {
            // The workload may end before that server serves again.
            Resumed::Never => format!("at least {}", format_time(wait.ms)),
            _ => outage_text(wait),
        };
        details.push(format!(
            "a client that knows only {server} waited for {time}"
        ));
    }
    if let Some(slowdown) = impacts()
        .filter_map(|it| it.slowdown)
        .max_by_key(|it| it.ms)
    {
        let [slow, usual] = [slowdown.ms, slowdown.usual_ms].map(format_time);
        details.push(format!("writes took {slow} instead of {usual}"));
    }
    if result.runs.iter().any(|run| run.refusal.is_some()) {
        details.push("the server refused to run until its data was put back".to_owned());
    }
    if result.event.varies() && !result.runs.is_empty() {
        details.push("the result can vary from run to run".to_owned());
    }
    details
}

/// Whether the table has a row for the event. The run without faults has one only if it went wrong.
pub fn is_shown(all: &Assessment, result: &EventResult) -> bool {
    match all.status(result) {
        Status::NotTried => false,
        Status::Met => !result.event.faults.is_empty(),
        Status::AtRisk(_) => true,
        Status::Undecided => !result.runs.is_empty() || result.obstacle.is_some(),
    }
}

/// `If the leader crashes, acknowledged writes are lost`. It names only the event's worst risk.
pub fn title_of_risk(all: &Assessment, result: &EventResult) -> String {
    let risks = all.risks(result).into_iter().take(1).collect();
    let risks = describe_risks(all, &risks);
    if result.event.faults.is_empty() {
        let idle = result
            .runs
            .iter()
            .find_map(|run| run.observed.idle_copy.as_ref());
        if let Some(copy) = idle {
            return format!("Without any failure, {copy} does no work");
        }
        return format!("Without any failure, {risks}");
    }
    format!("If {}, {risks}", result.event.title)
}

/// The run that shows the event's risk, or else its last.
pub fn evidence<'a>(all: &'a Assessment, result: &'a EventResult) -> Option<&'a Sample> {
    let is_met = all.targets.status(&result.event, &result.runs) == Status::Met;
    if let Some(run) = all
        .run_with_early_harm()
        .filter(|_| result.event.faults.is_empty() && is_met)
    {
        return Some(run);
    }
    let risks = all.risks(result);
    // The first risk is the one that the sentence above the evidence names.
    let shown = |run: &&Sample| {
        let shows = |risk: &&Risk| all.targets.shows(&result.event, run, **risk);
        (
            risks.first().iter().any(shows),
            risks.iter().filter(shows).count(),
        )
    };
    if result.event.aims.is_empty() {
        result.runs.iter().max_by_key(shown)
    } else {
        // A plain late write comes first, and is easier to follow than a race with the successor.
        result.runs.iter().rev().max_by_key(shown)
    }
}

pub fn fact(label: impl ToString, text: impl ToString) -> Fact {
    (label.to_string(), text.to_string())
}

pub fn margins(all: &Assessment) -> Vec<Fact> {
    let is_application = all.application.is_some();
    let describe = |margin: &Margin| match margin.bounds_ms().map(|it| it.map(format_time)) {
        [Some(quiet), Some(elected)] if is_application => {
            format!("your leader survives {quiet}, but not {elected}")
        }
        [Some(quiet), None] if is_application => format!("your leader survives at least {quiet}"),
        [None, Some(elected)] if is_application => {
            format!("your leader does not survive {elected}")
        }
        [Some(quiet), Some(elected)] => format!("no election at {quiet}, and one at {elected}"),
        [Some(quiet), None] => format!("no election up to {quiet}"),
        [None, Some(elected)] => format!("an election already at {elected}"),
        [None, None] => {
            let why = margin
                .obstacle
                .iter()
                .chain(margin.runs.last().map(|(_, run)| &run.sentence));
            format!("{NOT_MEASURED}: {}", String::from_iter(why.cloned()))
        }
    };
    let mut facts = Vec::from_iter(
        all.margins
            .iter()
            .map(|it| fact(it.delay.title(), describe(it))),
    );
    if facts.is_empty() {
        return facts;
    }
    let crash = all.event("leader-crash");
    if let Some(application) = &all.application {
        facts.extend(
            all.lease_event()
                .map(|it| fact("failover of your service", outage(it))),
        );
        let impacts = crash
            .into_iter()
            .flat_map(|it| &it.runs)
            .flat_map(|run| &run.impact);
        let election_ms = impacts.filter_map(|impact| impact.new_leader_ms).max();
        facts.extend(election_ms.map(|ms| {
            fact(
                format!("election of {}", application.cluster),
                format_time(ms),
            )
        }));
    } else {
        facts.extend(crash.map(|it| fact("failover after a crash", outage(it))));
    }
    facts
}

/// What qualifies the table: events without a verdict, and violations that are no risk.
pub fn remarks(all: &Assessment) -> Vec<Fact> {
    let mut facts = Vec::from_iter(all.unfinished.iter().map(|it| fact("unfinished", it)));
    for result in all.events.iter().filter(|it| !it.is_elsewhere) {
        let runs = || result.runs.iter();
        let documented = runs()
            .flat_map(|it| &it.violations)
            .find_map(|it| it.documented.as_deref());
        let unpassed = runs().find(|it| it.outcome != policy::Outcome::Passed);
        let aim = unpassed.and_then(|run| result.event.aims.get(run.target()));
        let write = String::from_iter(aim.map(|aim| format!(" ({})", aim.write.name)));
        let unpassed = unpassed.map(|it| it.sentence.as_str());
        let (label, why) = match all.status_of_copy(result) {
            _ if all.is_overshadowed(result) => ("undecided", Some("the service fails even without it")),
            // The note of its condition says why.
            Status::NotTried if !all.conditions(result).is_empty() && result.runs.is_empty() => continue,
            Status::NotTried => ("not tried", result.obstacle.as_deref().or(unpassed)),
            Status::Undecided if !result.runs.is_empty() => {
                ("undecided", unpassed.or(Some("its runs could not measure the targets well enough; a busy host may be the cause")))
            }
            Status::Met if documented.is_some() => ("documented", documented),
            Status::Met => ("one run", unpassed),
            _ => continue,
        };
        facts.extend(why.map(|why| fact(label, format!("{}{write}: {why}", result.event.title))));
    }
    facts.extend(super::effects::unused_harmless(all));
    let runs = all.events.iter().flat_map(|result| &result.runs);
    let procedures = runs.filter_map(|run| run.refusal.as_ref()?.procedure.as_ref());
    for procedure in BTreeSet::from_iter(procedures) {
        facts.push(fact("documented refusal", procedure));
    }
    let impacts = Vec::from_iter(
        all.events
            .iter()
            .flat_map(|it| &it.runs)
            .flat_map(|it| &it.impact),
    );
    let busy = impacts.iter().filter(|it| it.busy_host).count();
    if busy > 0 {
        let runs = plural(impacts.len() as u64, "run");
        facts.push(fact("busy host", format!("{busy} of {runs} had to wait for this host, which may lengthen outages; --jobs 1 loads it least")));
    }
    let mut events = all.events.iter();
    if events.any(|result| figures::client_wait(all, result).is_some()) {
        facts.push(fact("clients", describe_clients(all)));
    }
    if all.exit() == Exit::Passed || all.is_published {
        facts.push(fact("not tested", untested(all)));
    }
    facts
}

/// Whose waits the rows show, and what shortens them.
fn describe_clients(all: &Assessment) -> String {
    let driver = drivers::of_product(&all.product);
    let stated = all.targets.client.filter(|client| client.is_stated);
    let whose = match (stated.and_then(|client| client.timeout_ms), driver) {
        (Some(ms), _) => format!("The waits follow from a timeout of {}", format_time(ms)),
        (None, Some(driver)) => format!("The waits follow from the defaults of {}", driver.name),
        (None, None) => "The waits are those of the system's own client".to_owned(),
    };
    let setting = driver.map_or("Shorten the clients' timeout", |driver| &driver.setting);
    match stated {
        Some(_) => format!("{whose}. {setting}"),
        None => format!(
            "{whose}. {setting}. With --client-timeout, state how long your own clients wait for a reply"
        ),
    }
}

pub fn untested(all: &Assessment) -> String {
    if all.work_label().is_some() {
        let has_load = all
            .options
            .iter()
            .any(|option| option.starts_with("--load"));
        let lost = if has_load { "" } else { ", lost work (--load)" };
        return format!(
            "high load{lost}, and writes that are rarer than its work, or that reach no store's account"
        );
    } else if all.application.is_some() {
        return "load, and what the log does not show, such as a lost job or a single stale write"
            .to_owned();
    }
    let has_data = all
        .options
        .iter()
        .any(|option| option.starts_with("--data"));
    let data = if has_data {
        ""
    } else {
        "large data (--data), "
    };
    format!("load, limits on memory, {data}and your own clients")
}

/// `etcd 3.4.23, 3 servers`, or `invoicer.py, 2 copies on etcd 3.4.23`.
pub fn subject(all: &Assessment) -> String {
    if let Some(Application {
        name,
        copies,
        cluster,
        further_stores,
    }) = &all.application
    {
        let version = all.version.trim_start_matches("unknown");
        let mut stores = vec![format!("{cluster} {version}").trim_end().to_owned()];
        stores.extend_from_slice(further_stores);
        let noun = if *copies == 1 { "copy" } else { "copies" };
        return format!("{name}, {copies} {noun} on {}", stores.join(", "));
    }
    let name = format!("{} {}", all.system, all.version);
    format!(
        "{}, {}",
        name.trim_end(),
        plural(all.members.len() as u64, "server")
    )
}

/// `2 risks in 14 events`.
pub fn totals(all: &Assessment) -> String {
    if all.unexplained_start().is_some() && all.application.is_some() {
        return "the service did not work, so nothing was tried".to_owned();
    } else if all.unexplained_start().is_some() {
        return "the cluster did not start, so nothing was tried".to_owned();
    } else if all.risks(&all.events[0]).contains(&Risk::NoStart) {
        return "the cluster does not start".to_owned();
    }
    let count = |wanted| {
        all.events
            .iter()
            .filter(|it| !it.is_elsewhere && sign(all, it)[0] == wanted)
            .count()
    };
    let tried = all.events[1..].iter().filter(|it| is_shown(all, it));
    let mut text = format!(
        "{} in {}",
        plural(count("✗") as u64, "risk"),
        plural(tried.count() as u64, "event")
    );
    let warnings = count_warnings(all);
    if warnings > 0 {
        text += &format!(", {}", plural(warnings as u64, "warning"));
    }
    for (sign, what) in [("~", "known"), ("?", "undecided"), ("·", "not tried")] {
        if count(sign) > 0 {
            text += &format!(", {} {what}", count(sign));
        }
    }
    let notes = all.notes.iter();
    let waived = BTreeSet::from_iter(notes.filter_map(|it| Some(&all.waiver(it)?.fingerprint)));
    if !waived.is_empty() {
        text += &format!("; {} waived", plural(waived.len() as u64, "condition"));
    }
    if all.unfinished.is_some() {
        text += "; unfinished";
    }
    text.extend(all.shard.map(|it| format!("; this is only shard {it}")));
    text
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A run whose faults last 6 s, and whose writes resume after a repair.
    fn run(ms: u64, repaired: Value) -> Sample {
        let outage = json!({"resumed": "after-repair", "ms": ms, "repaired": repaired});
        let sample = json!({
            "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
            "has_failed_recovery": false, "outcome": "passed", "violations": [],
            "impact": {"begin_ms": 2000, "end_ms": 8000, "outage": outage},
        });
        serde_json::from_value(sample).unwrap()
    }

    #[test]
    fn a_loss_or_a_stop_until_the_repair_is_never_a_plain_tick() {
        let quiet = || run(700, json!({"fault": "kill", "target": "n1"}));
        let mut lossy = quiet();
        lossy.impact.as_mut().unwrap().lost_writes = Some(3);
        let mut all = Assessment::default();
        all.targets.lost_writes_max = Some(10);
        for mut sample in [quiet(), quiet(), lossy, run(4500, Value::Null)] {
            sample.impact.as_mut().unwrap().lost_writes.get_or_insert(0);
            all.events.push(EventResult {
                event: crate::definitions::events::Event {
                    faults: vec![Default::default()],
                    ..Default::default()
                },
                runs: vec![sample],
                ..EventResult::default()
            });
        }
        let signs =
            |all: &Assessment| String::from_iter(all.events.iter().map(|it| sign(all, it)[0]));
        assert_eq!(signs(&all), "✓✓!!");
        assert_eq!(totals(&all), "0 risks in 3 events, 2 warnings");
        assert_eq!(remarks(&all).last().unwrap().0, "not tested");
        all.unfinished = Some("it was stopped".to_owned());
        assert!(totals(&all).ends_with("2 warnings; unfinished"));
    }

    #[test]
    fn writes_that_resume_while_a_fault_remains_get_a_time() {
        let restart = || json!({"fault": "kill", "target": "n1"});
        let outage = |runs: &[Sample]| {
            outage(&EventResult {
                runs: runs.to_vec(),
                ..EventResult::default()
            })
        };
        assert_eq!(outage(&[run(1500, restart())]), "1.5 s");
        let both = [run(700, restart()), run(1500, restart())];
        assert_eq!(outage(&both), "0.7 to 1.5 s");
        let one_waits = [run(700, restart()), run(4500, Value::Null)];
        assert_eq!(outage(&one_waits), "until repair");
        let mut brief = EventResult::default();
        brief.event.is_brief = true;
        brief.runs.push(run(4500, Value::Null));
        assert_eq!(figures::outage(&brief), "4.5 s");
    }
}

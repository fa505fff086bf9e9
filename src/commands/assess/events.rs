//! Chooses the events of an assessment, fits them to the original, and finds out which cannot be tried.

use deployments::configuration::{Condition, Note, NoteKind};
use records::result::Exit;

use super::input::Input;
use crate::commands::cli::AssessArgs;
use crate::commands::explore::probe;
use crate::commands::{harness_error, usage_error};
use crate::definitions::events::{Event, Topology, events};
use crate::definitions::suite::Suite;
use crate::run::preflight;
use crate::strategies::assess::record::{Application, EventResult};
use crate::strategies::assess::risks::RUNS;
use crate::strategies::assess::subject::{Modification, Subject};
use support::error::error_text;

const ATTACHED_LOSS: &str = "With `--attach`, a lost server or zone is only a killed process, which resets its \
    connections. A host that fails is silent, and may take as long to replace as a frozen leader. Assess a copy of the \
    cluster for that.";

const NO_FILE_ACCOUNT: &str = "This host allows no seccomp listener, as under WSL, so a late or repeated write to a file \
    would not show. Use another host, unless the program's work changes no file.";

/// A longer table takes longer, and is not read.
const APPLICATION_EVENTS_MAX: usize = 26;

fn unmet(condition: Condition, text: String, events: Vec<String>) -> Note {
    Note {
        events,
        ..Note::new(NoteKind::Unmet(condition), text)
    }
}

fn is_selected(args: &AssessArgs, event: &Event) -> bool {
    // The other events of an application are timed by its lease.
    let mut names = [&event.id].into_iter().chain(&event.refines);
    args.event.is_empty() || names.any(|name| args.event.contains(name)) || event.measures_lease
}

/// The events that the arguments select, after one without faults.
pub fn select_events(
    args: &AssessArgs,
    subject: &Subject,
    input: &mut Input,
    application: Option<&Application>,
) -> Result<Vec<Event>, Exit> {
    let base = &subject.base;
    // With `--rtt` alone, each server is a zone of its own.
    let zones = base
        .cluster
        .zones
        .nodes
        .iter()
        .filter(|_| args.rtt.is_none() || !subject.zones.is_empty());
    let topology = Topology {
        members: input.members.clone(),
        // An application may depend on the first server of its list, so each is hit by name.
        kinds: if application.is_some() {
            Vec::new()
        } else {
            input.kinds.clone()
        },
        hosts: input.original.hosts.clone(),
        zones: zones
            .map(|(name, nodes)| (name.clone(), nodes.clone()))
            .collect(),
        shares_events: args.event.is_empty(),
        upgrade: args
            .upgrade
            .as_ref()
            .map(|it| format!("{}@{it}", base.system.name())),
        colocated: input.colocated.clone(),
        transfer_ns: base.cluster.volume.transfer_ns(),
        cluster: application.map(|it| it.cluster.clone()).unwrap_or_default(),
    };
    let mut all = events(&base.system, &topology);
    if let Some(id) = args
        .event
        .iter()
        .find(|&id| all.iter().all(|it| it.id != *id))
    {
        let with_data = Topology {
            transfer_ns: params::SECOND,
            ..topology
        };
        if events(&base.system, &with_data)
            .iter()
            .any(|it| it.id == *id)
        {
            return Err(usage_error(format_args!(
                "--event: `{id}` needs the size of your data, such as `--data 500MB`"
            )));
        }
        let ids = Vec::from_iter(all.into_iter().map(|it| it.id)).join(", ");
        return Err(usage_error(format_args!(
            "--event: there is no `{id}`; choose from {ids}"
        )));
    }
    let shows_defect = |event: &Event| {
        let mut kinds = input.notes.iter().map(|note| note.kind);
        kinds.any(|kind| matches!(kind, NoteKind::Defect(defect) if defect.harm().0 == event.id))
    };
    all.retain(|event| is_selected(args, event) || shows_defect(event));
    if application.is_some() {
        if args.event.is_empty() {
            let left_out = shorten_table(&mut all, shows_defect);
            input.notes.extend(left_out);
        }
        name_events_of_stores(&mut input.notes, &all);
    }
    let is_all_in_memory = |note: &Note| {
        matches!(
            note.kind.condition(),
            Some(Condition::TemporaryData {
                on_all_servers: true,
                ..
            })
        )
    };
    if input.notes.iter().any(is_all_in_memory) {
        all.iter_mut().for_each(Event::empty_data_in_power_loss);
    }
    all.insert(
        0,
        Event {
            id: "start".to_owned(),
            title: "without any failure".to_owned(),
            // The first run learns an application's rhythm, and the second shows that each copy can work.
            runs_min: subject.can_learn_rhythm().then_some(2),
            ..Event::default()
        },
    );
    if args.attach.is_some() {
        let mut changed = Vec::new();
        for event in &mut all {
            if event.remove_silence() {
                changed.push(event.id.clone());
            }
        }
        if !changed.is_empty() {
            input.notes.push(unmet(
                Condition::HostLoss,
                ATTACHED_LOSS.to_owned(),
                changed,
            ));
        }
    }
    Ok(all)
}

/// Keeps the table of an application short, however many stores it has. Its own events come first in the
/// catalogue, then those of every store, and last those of the first store's servers.
fn shorten_table(all: &mut Vec<Event>, is_needed: impl Fn(&Event) -> bool) -> Option<Note> {
    let start = all.len().min(APPLICATION_EVENTS_MAX);
    let left_out = Vec::from_iter(all.extract_if(start.., |it| !is_needed(it)).map(|it| it.id));
    let text = format!(
        "These events run only if --event names them: {}.",
        left_out.join(", ")
    );
    (!left_out.is_empty()).then(|| Note::new(NoteKind::Limit, text))
}

/// Replaces the name of a store in a note about its version by the events on that store.
fn name_events_of_stores(notes: &mut [Note], all: &[Event]) {
    let of_store =
        |note: &Note| note.kind == NoteKind::Unmet(Condition::Version) && !note.events.is_empty();
    for note in notes.iter_mut().filter(|note| of_store(note)) {
        let store = note.events.pop();
        let events = all.iter().filter(|event| event.store == store);
        note.events = events.map(|event| event.id.clone()).collect();
        if note.events.is_empty() {
            note.kind = NoteKind::Assumed;
        }
    }
}

/// The runs that every event gets.
fn runs_min(args: &AssessArgs) -> Option<usize> {
    let requested = args.repeat.map(usize::from);
    if args.fail_on_regression && args.shards.shard.is_some() {
        // A shard has no earlier results that would tell which of its events to repeat.
        return requested.max(Some(RUNS));
    }
    requested
}

/// The events, each with the reason why it cannot be tried, if there is one. Adds a note if that is the host.
pub async fn plan_events(
    args: &AssessArgs,
    subject: &Subject,
    all: Vec<Event>,
    notes: &mut Vec<Note>,
) -> Result<Vec<EventResult>, Exit> {
    let base = &subject.base;
    let mut suite = Suite::default();
    let mut results = Vec::new();
    for (index, mut event) in all.into_iter().enumerate() {
        // The first event has no fault, and so no figure.
        if index > 0 {
            event.runs_min = runs_min(args);
        }
        let cell = if index == 0 || is_selected(args, &event) {
            subject.cell(&event, &Modification::default())
        } else {
            Err(anyhow::anyhow!("`--event` leaves it out"))
        };
        // The version of an upgrade must be installed.
        for (_, params) in cell
            .iter()
            .flat_map(preflight::system_configurations)
            .skip(1)
            .filter(|_| args.upgrade.is_some())
        {
            probe(base, &params).await?;
        }
        let is_in_every_shard = index == 0 || event.measures_lease;
        results.push(EventResult {
            event,
            obstacle: cell.map(|it| suite.cells.push(it)).err().map(error_text),
            is_elsewhere: !is_in_every_shard
                && args.shards.shard.is_some_and(|it| !it.has(index - 1)),
            ..EventResult::default()
        });
    }
    // Actions are probed only once no capability is missing.
    while let refusals @ [_, ..] = &preflight::unsupported_faults(&suite).await[..] {
        for refusal in refusals {
            let result = results
                .iter_mut()
                .find(|it| refusal.cell.as_ref() == Some(&it.event.id));
            let result = result.ok_or_else(|| harness_error(refusal))?;
            result.obstacle = Some(refusal.message.clone());
            suite.cells.retain(|it| it.id != result.event.id);
            if !result.is_elsewhere {
                let (title, why) = (&result.event.title, refusal.message.trim_end_matches('.'));
                let text = format!("The event in which {title} was not tried: {why}.");
                notes.push(unmet(
                    Condition::Faults,
                    text,
                    vec![result.event.id.clone()],
                ));
            }
        }
    }
    if base.system.reads_accounts() && !cluster::seccomp::can_listen() {
        let events = results.iter().map(|result| &result.event);
        let aimed = events.filter(|event| !event.schedules.is_empty());
        let mut ids = Vec::from_iter(aimed.map(|event| event.id.clone()));
        ids.retain(|id| suite.cells.iter().any(|cell| cell.id == *id));
        if !ids.is_empty() {
            notes.push(unmet(Condition::Faults, NO_FILE_ACCOUNT.to_owned(), ids));
        }
    }
    // An event that cannot be tried at all has no condition.
    for note in notes
        .iter_mut()
        .filter(|it| it.kind.condition() == Some(Condition::HostLoss))
    {
        note.events
            .retain(|id| suite.cells.iter().any(|cell| cell.id == *id));
    }
    Ok(results)
}

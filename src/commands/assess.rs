//! `schism assess`: from a team's configuration to what it must change.

pub(super) mod input;
mod patch;
mod program;

use std::path::Path;

use records::result::Exit;
use records::results::{short_id, wall_clock};
use report::regressions;
use systems::System;

use self::input::Input;
use super::cli::AssessArgs;
use super::explore::probe;
use super::{
    CommandResult, harness_error, load_known, parse_time_limit, spec_error, usage_error,
    written_flags,
};
use crate::base::error::{Failure, error_text};
use crate::base::{interrupt, output};
use crate::definitions::application::Program;
use crate::definitions::events::{Event, Topology, events, replicas};
use crate::definitions::suite::Suite;
use crate::run::{environment, preflight};
use crate::runner::progress::{display_path, say};
use crate::runner::store::Record;
use crate::runner::{self, Parallelism, Runner};
use crate::strategies::assess::record::{Application, Assessment, EventResult};
use crate::strategies::assess::risks::RUNS;
use crate::strategies::assess::scheduler::{self, Extras};
use crate::strategies::assess::subject::{Modification, Subject};
use crate::strategies::assess::terminal;
use crate::strategies::summary;
use deployments::configuration::patch::check_destination;
use deployments::configuration::{Note, NoteKind, commands_that_read};
use privacy::arguments::encrypt_settings;

const ATTACHED_LOSS: &str = "A lost server or zone was only a killed process, which resets its connections. \
    A host that fails is silent, and may take as long to replace as a frozen leader.";

pub async fn assess(args: AssessArgs) -> CommandResult {
    let within = args
        .within
        .as_ref()
        .map(|it| parse_time_limit("--within", it))
        .transpose()?;
    if let Some(path) = &args.patch {
        check_destination(path)
            .map_err(|error| usage_error(format_args!("--patch: {}", error_text(error))))?;
    }
    if args.dry_run {
        output::print(commands_that_read(&args.system).map_err(spec_error)?);
        return Ok(Exit::Passed);
    }
    let interrupt = interrupt::listen();
    let (subject, mut input) = input::prepare(&args).await?;
    let application = application_of(&subject, &input);
    let events = select_events(&args, &subject, &mut input, application.as_ref())?;
    let system = &subject.base.system;
    let mut definition = format!("{} {}", system.folder().digest(), input.installed_version);
    definition.extend(
        input
            .program
            .as_ref()
            .map(|program| format!(" {}", program.digest_of_files())),
    );
    definition.extend(
        input
            .withheld_digest
            .iter()
            .map(|digest| format!(" {digest}")),
    );
    definition += &params::encrypted::values(system.definition_text().1);
    let new = Assessment {
        schema: Assessment::SCHEMA,
        id: short_id(),
        system: input
            .program
            .as_ref()
            .map_or(system.name().to_owned(), Program::system_name),
        events: plan_events(&args, &subject, events).await?,
        members: input.members,
        options: flags(&args, system, input.program.as_ref()),
        definition,
        application,
        version: input.installed_version,
        run_id: args.shards.run_id.clone(),
        shard: args.shards.shard,
        started: wall_clock(),
        host: describe_host(),
        targets: subject.targets,
        known: load_known(args.known.as_deref(), &subject.base)?,
        notes: input.notes,
        withholds_values: true,
        unfinished: Some("no run has finished".to_owned()),
        ..Assessment::default()
    };
    let (mut assessment, dir, _lock) = args
        .shards
        .open(&args.results, &new)
        .map_err(Failure::print)?;
    if args.fail_on_regression {
        regressions::Record::enable_failing(&dir).map_err(harness_error)?;
    }
    assessment.known = new.known;
    say(&format!(
        "assessing {}, results in {}",
        new.system,
        display_path(&dir)
    ));
    // The user may prefer to correct these before the runs take their time.
    for note in new
        .notes
        .iter()
        .filter(|note| matches!(note.kind, NoteKind::Warning | NoteKind::Unresolved))
    {
        say(&note.to_string());
    }
    let parallelism = Parallelism::Measuring.or_fixed(
        args.jobs.map(usize::from),
        std::slice::from_ref(&subject.base),
    );
    let runner = Runner::new(parallelism, within, &interrupt);
    let extras = Extras {
        // schism cannot change a program, or the settings of services that it did not start.
        tries_remedies: !args.no_remedies && args.attach.is_none() && new.application.is_none(),
        finds_margins: args.margins && args.shards.shard.is_none_or(|it| it.has(0)),
    };
    let (changes, result) = scheduler::run(&subject, &mut assessment, &dir, extras, &runner).await;
    terminal::print(&dir, &assessment);
    let mut errors = Vec::from_iter(result.err());
    if let Some(path) = &args.patch {
        errors.extend(patch::write(path, &subject, &assessment, &changes).err());
    }
    let failures = errors.into_iter().map(|error| Failure::from(error).print());
    let exit = Exit::worst(failures.chain([assessment.exit()]));
    Ok(summary::conclude(
        &dir,
        &assessment,
        runner::exit_code(exit, &interrupt),
    ))
}

fn describe_host() -> String {
    let mut facts = environment::describe();
    let shown = ["processors", "memory", "os"].map(|name| facts.remove(name));
    Vec::from_iter(shown.into_iter().flatten()).join("; ")
}

fn application_of(subject: &Subject, input: &Input) -> Option<Application> {
    let system = &subject.base.system;
    system.events()?;
    let base = system.base().and_then(|base| Path::new(base).file_name());
    let cluster = match (&input.cluster, base) {
        (Some(name), _) => name.clone(),
        (None, Some(base)) => base.display().to_string(),
        _ => "the cluster".to_owned(),
    };
    Some(Application {
        name: input
            .program
            .as_ref()
            .map_or(system.name().to_owned(), Program::name),
        copies: replicas(system, subject.base.cluster.nodes).len(),
        cluster: cluster
            .split('@')
            .next()
            .unwrap_or_default()
            .trim_end_matches("-lease")
            .to_owned(),
    })
}

/// The events that the arguments select, after one without faults.
fn select_events(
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
    // The other events of an application are timed by its lease.
    all.retain(|it| args.event.is_empty() || args.event.contains(&it.id) || it.measures_lease);
    all.insert(
        0,
        Event {
            id: "start".to_owned(),
            title: "without any failure".to_owned(),
            ..Event::default()
        },
    );
    if args.attach.is_some() {
        let mut has_changed = false;
        for event in &mut all {
            has_changed |= event.remove_silence();
        }
        if has_changed {
            input.notes.push(Note::new(NoteKind::Limit, ATTACHED_LOSS));
        }
    }
    Ok(all)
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

/// The events, each with the reason why it cannot be tried, if there is one.
async fn plan_events(
    args: &AssessArgs,
    subject: &Subject,
    all: Vec<Event>,
) -> Result<Vec<EventResult>, Exit> {
    let base = &subject.base;
    let mut suite = Suite::default();
    let mut results = Vec::new();
    for (index, mut event) in all.into_iter().enumerate() {
        // The first event has no fault, and so no figure.
        if index > 0 {
            event.runs_min = runs_min(args);
        }
        let cell = subject.cell(&event, &Modification::default());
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
        }
    }
    Ok(results)
}

/// The arguments that change what is assessed. Shards may have the files in different directories.
fn flags(args: &AssessArgs, system: &System, program: Option<&Program>) -> Vec<String> {
    let name = |it| {
        Path::new(it)
            .file_name()
            .unwrap_or_default()
            .display()
            .to_string()
    };
    let zones = args
        .zones
        .iter()
        .map(u8::to_string)
        .reduce(|all, next| format!("{all},{next}"));
    let flags = [
        args.system.iter().map(name).collect(),
        written_flags("app", program.map(|program| &program.stored_command)),
        written_flags("leads", &args.program.leads),
        written_flags("works", &args.program.works),
        written_flags("servers", args.nodes),
        written_flags("zones", zones),
        written_flags("rtt", &args.rtt),
        written_flags("data", &args.data),
        written_flags("bandwidth", &args.bandwidth),
        written_flags("max-outage", &args.max_outage),
        written_flags("max-loss", &args.max_loss),
        written_flags("event", &args.event),
        written_flags("repeat", args.repeat),
        written_flags("server-version", &args.server_version),
        written_flags("upgrade", &args.upgrade),
        written_flags("system-param", encrypt_settings(system, &args.system_param)),
        written_flags("backend", &args.backend.backend),
        written_flags("image", &args.backend.image),
        written_flags("attach", args.attach.iter().map(|it| it.display())),
    ];
    flags.concat()
}

//! `schism assess`: from a team's configuration to what it must change.

mod events;
pub(super) mod input;
mod patch;
mod program;

use std::collections::BTreeSet;
use std::path::Path;

use records::result::Exit;
use records::results::{digest_of, short_id, wall_clock};
use report::regressions;
use systems::System;

use self::events::{plan_events, select_events};
use self::input::Input;
use super::cli::AssessArgs;
use super::{
    CommandResult, harness_error, load_known, parse_time_limit, spec_error, usage_error,
    written_flags,
};
use crate::definitions::application::Program;
use crate::definitions::events::{further_stores, replicas};
use crate::definitions::suite::split_version_unless_dir;
use crate::run::environment;
use crate::runner::progress::{display_path, say};
use crate::runner::store::Record;
use crate::runner::{self, Parallelism, Runner};
use crate::strategies::assess::record::{Application, Assessment};
use crate::strategies::assess::scheduler::{self, Extras};
use crate::strategies::assess::subject::Subject;
use crate::strategies::assess::terminal;
use crate::strategies::summary;
use deployments::configuration::patch::check_destination;
use deployments::configuration::{Configuration, NoteKind, commands_that_read, is_address};
use privacy::arguments::encrypt_settings;
use support::error::{Failure, error_text};
use support::{interrupt, output};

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
    program::check_observed_role(&subject.base.system)?;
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
        product: input.original.product,
        cluster: Some(identify_cluster(&args, &subject)),
        events: plan_events(&args, &subject, events, &mut input.notes).await?,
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
        .rev()
        .filter(|note| note.kind >= NoteKind::Warning && assessment.waiver(note).is_none())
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
        further_stores: (further_stores(system).into_iter())
            .map(|(_, _, name)| name)
            .collect(),
        cluster: cluster
            .split('@')
            .next()
            .unwrap_or_default()
            .trim_end_matches("-lease")
            .to_owned(),
    })
}

/// What tells this cluster from the others whose assessments share a directory: the files or addresses as the user
/// names them every night, and the hosts and members in them.
fn identify_cluster(args: &AssessArgs, subject: &Subject) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let mut names = BTreeSet::new();
    for argument in &args.system {
        let (name, _) = split_version_unless_dir(Path::new(""), argument);
        let path = std::path::absolute(name).unwrap_or_default();
        // A directory outside the project may be a new temporary one each night.
        let name = match path.strip_prefix(&here) {
            _ if is_address(argument) => argument.clone(),
            Ok(relative) => relative.display().to_string(),
            Err(_) => path.file_name().unwrap_or_default().display().to_string(),
        };
        names.insert(name);
    }
    names.extend(subject.configuration.iter().flat_map(Configuration::names));
    digest_of(Vec::from_iter(names).join("\n").as_bytes())[..12].to_owned()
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
        written_flags(
            "app",
            program
                .filter(|_| args.program.app.is_some())
                .map(|it| &it.stored_command),
        ),
        program.map_or(Vec::new(), |program| program.stored_options.clone()),
        written_flags("copies", args.program.copies),
        written_flags("service", &args.service),
        written_flags("leads", &args.program.leads),
        written_flags("works", &args.program.works),
        written_flags("harmless", &args.program.harmless),
        written_flags("servers", args.nodes),
        written_flags("zones", zones),
        written_flags("rtt", &args.rtt),
        written_flags("data", &args.data),
        written_flags("bandwidth", &args.bandwidth),
        written_flags("max-outage", &args.max_outage),
        written_flags("client-timeout", &args.client_timeout),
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

//! Puts the program of `--app` beside the stores that the other arguments name.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use deployments::compose;
use deployments::configuration::{ComposeStack, ComposeStore, Condition, Layout, Note, NoteKind};
use records::result::Exit;
use systems::System;
use systems::roles::Role;

use super::input::{Input, read_cluster};
use crate::commands::adhoc::suite_for_cluster;
use crate::commands::cli::AssessArgs;
use crate::commands::explore::probe;
use crate::commands::stack::Stack;
use crate::commands::{harness_error, load_system, parse_params, spec_error, usage_error};
use crate::definitions::application::{self, DIRECTORY_LINK, Program, Store};
use crate::runner::progress::say;
use crate::strategies::assess::subject::{SUITE, write_system};

const UNNAMED_UNITS: &str = "`--works` has no group that names the unit of work. Work that is done twice cannot show, \
    nor can a single stale write after a pause.";

/// Refuses the arguments that have no meaning for a program.
pub fn check_arguments(args: &AssessArgs) -> Result<(), Exit> {
    let backend = &args.backend;
    let is_elsewhere = args.attach.is_some()
        || backend.machines.is_some()
        || backend.image.is_some()
        || backend.backend.as_ref().is_some_and(|name| name != "local");
    if is_elsewhere {
        return Err(usage_error(
            "--app is isolated only on the local backend: remove `--backend`, `--image`, `--machines` and `--attach`. To run the images of a Compose file with `--backend docker`, remove `--app`",
        ));
    }
    for (flag, is_given) in [
        ("--patch", args.patch.is_some()),
        ("--max-loss", args.max_loss.is_some()),
        ("--client-timeout", args.client_timeout.is_some()),
    ] {
        if is_given {
            return Err(usage_error(format_args!(
                "{flag} is about the cluster itself: remove it, or assess the cluster without --app"
            )));
        }
    }
    Ok(())
}

/// Refuses a system whose patterns match the log of a mock, which every event would then hit in place of the service.
pub fn check_observed_role(system: &System) -> Result<(), Exit> {
    let observed = system
        .application_role()
        .filter(|_| system.matched_log().is_some());
    let roles = system.roles().iter().filter(|role| role.embedded.is_none());
    let Some(observed) = roles.clone().find(|role| Some(&*role.name) == observed) else {
        return Ok(());
    };
    let mut others = roles.filter(|role| role.name != observed.name && observed.name != "app");
    let is_service =
        |role: &&Role| role.name == "app" || observed.nodes.len() == 1 && role.nodes.len() > 1;
    match others.find(is_service) {
        Some(service) => Err(usage_error(format_args!(
            "`works` matches the log of `{}`, so the events would hit that, and not `{}`\nhint: set `on = \"{1}\"` in `[events]`, or turn the lines into events with `run`, whose `by` names the copy: see `schism docs events`",
            observed.name, service.name
        ))),
        None => Ok(()),
    }
}

/// The input whose system runs the program. It describes the first store.
pub async fn read(
    args: &AssessArgs,
    mut program: Program,
    layout: &Layout,
    scratch: &Path,
) -> Result<Input, Exit> {
    let stack = Stack::read(&args.system, args.service.as_deref(), &mut program)?;
    program.copies = args.program.copies(stack.compose.replicas);
    let mut clusters = Vec::new();
    for files in &stack.clusters {
        // The options about servers apply to the first cluster.
        let own_layout = if clusters.is_empty() {
            layout.clone()
        } else {
            Layout::default()
        };
        clusters.push(read_cluster(args, files, &own_layout, scratch)?);
    }
    let mut copies = Vec::new();
    for cluster in &clusters {
        if cluster.image.is_some() {
            return Err(usage_error(
                "--app needs stores that run on this host. To run the images of this file, remove `--app`, and add `--backend docker`",
            ));
        }
        let store = Store::new(load_system(&cluster.system)?, cluster.system.clone());
        copies.push((store, &cluster.members[..]));
    }
    let mut stores = stack.ordered_stores(copies);
    let mut clusters = clusters.into_iter();
    let mut input = match clusters.next() {
        Some(first) => first,
        None => Input::of_system(&mut stores[0], layout)?,
    };
    for other in clusters {
        input.notes.extend(other.notes);
        input.withheld_digest = (input.withheld_digest.into_iter())
            .chain(other.withheld_digest)
            .reduce(|all, next| all + &next);
    }
    input.system_params = distribute_params(&args.system_param, &mut stores)?;
    // An installed version belongs to the name of its system.
    let dir = scratch.join("program").join(stores[0].name());
    std::fs::create_dir_all(&dir).map_err(harness_error)?;
    let written = application::write(&program, &stores, &dir).map_err(usage_error)?;
    let here = std::env::current_dir().map_err(harness_error)?;
    symlink(here, dir.join(DIRECTORY_LINK)).map_err(harness_error)?;
    let of_compose = (stack.compose.service.iter()).map(|name| format!(", and those of {name}"));
    say(&format!(
        "{} gets these variables: {}{}",
        program.name(),
        written.variables.join(", "),
        String::from_iter(of_compose)
    ));
    input.notes.extend(stack.compose.notes.iter().cloned());
    let dirs = written.store_dirs.iter().map(|own| dir.join(own));
    for (store, dir) in stores.iter().zip([dir.clone()].into_iter().chain(dirs)) {
        // This also reports a server that is not installed.
        let suite = suite_for_cluster(SUITE, &dir.display().to_string(), None, &[]);
        let cell = suite.map_err(spec_error)?.cells.remove(0);
        let (_, version) = probe(&cell, &cell.system_params).await?;
        let mut described = stack.compose.stores.iter();
        let described = described.find(|it| store.service.as_ref() == Some(&it.name));
        if let Some(described) = described {
            input.notes.extend(differences(described, &version));
        }
    }
    let reads_accounts =
        program.has_mocks() || (stores.iter()).any(|store| store.system.account_hook().is_some());
    if program.has_unnamed_units() && !reads_accounts {
        input.notes.push(Note::new(NoteKind::Limit, UNNAMED_UNITS));
    }
    input.system = dir.display().to_string();
    input.cluster = Some(stores[0].name().to_owned());
    input.program = Some(program);
    Ok(input)
}

/// The input whose system runs the images of a Compose file.
pub fn read_images(args: &AssessArgs, scratch: &Path) -> Result<Input, Exit> {
    let paths = Vec::from_iter(args.system.iter().map(PathBuf::from));
    let read = match &paths[..] {
        [path] if path.is_file() => ComposeStack::read(&paths, args.service.as_deref()),
        _ => Ok(None),
    };
    let stack = read.map_err(spec_error)?.ok_or_else(|| {
        usage_error("--works needs --app, or one Compose file whose images run in place of it")
    })?;
    let service = stack.service.as_deref().ok_or_else(|| {
        usage_error("which service of the file does the work? Name it, as in `--service NAME`")
    })?;
    let mut program = args.program.with_command(service).map_err(usage_error)?;
    program.copies = args.program.copies(stack.replicas);
    let mut converted =
        compose::convert(&paths[0], &[service.to_owned()], None).map_err(spec_error)?;
    converted.files.retain(|(name, _)| name == "system.toml");
    let (_, definition) = &mut converted.files[0];
    *definition = application::observe(definition, &program).map_err(usage_error)?;
    let name = program.system_name();
    let system = write_system(scratch, &name, &converted.files, &converted.withheld)
        .map_err(harness_error)?;
    let loaded = load_system(&system)?;
    let stores = loaded.roles().iter().filter(|role| role.quorum > 0);
    let stores = Vec::from_iter(stores.map(|role| role.name.as_str()));
    // The conversion expects a client, which an observed application does not need.
    let lines = converted.summary.lines();
    let lines = lines.filter(|line| !line.contains("client"));
    let mut notes = Vec::from_iter(lines.map(|line| Note::new(NoteKind::Assumed, line)));
    notes.extend(
        program
            .has_unnamed_units()
            .then(|| Note::new(NoteKind::Limit, UNNAMED_UNITS)),
    );
    Ok(Input {
        system,
        image: Some(converted.image),
        notes,
        withheld_digest: converted.withheld.encrypted_digest(),
        cluster: Some(stores.join(" with ")),
        system_params: args.system_param.clone(),
        program: Some(program),
        ..Input::default()
    })
}

/// Gives each further store the values of `--system-param` that it has a parameter for, and returns
/// those for the first.
fn distribute_params(given: &[String], stores: &mut [Store]) -> Result<Vec<String>, Exit> {
    let mut of_first = Vec::new();
    for setting in given {
        let name = setting.split('=').next().unwrap_or_default();
        let value = parse_params(std::slice::from_ref(setting), "--system-param")?;
        let mut is_taken = false;
        for store in stores[1..].iter_mut().filter(|it| it.has_parameter(name)) {
            store.params = store.params.merged(&value);
            is_taken = true;
        }
        if !is_taken || stores[0].has_parameter(name) {
            of_first.push(setting.clone());
        }
    }
    Ok(of_first)
}

/// How a built-in store of this version differs from the one in a Compose file.
fn differences(store: &ComposeStore, version: &str) -> Vec<Note> {
    let name = &store.name;
    let mut notes = Vec::new();
    if !store.unknown.is_empty() {
        let text = format!(
            "The store that stands in for {name} lacks these settings: {}. To test them, run the file's images: remove --app, and add --backend docker.",
            store.unknown.join(", ")
        );
        notes.push(Note::new(NoteKind::Unresolved, text));
    }
    let major = |version: &str| version.split('.').next().unwrap_or_default().to_owned();
    let wanted = store.version.as_deref().unwrap_or_default();
    if store.other_product.is_some() || !wanted.is_empty() && major(wanted) != major(version) {
        let product = store.other_product.as_deref().unwrap_or(store.system);
        let installed = store.system.replace("mysql", "mariadb");
        let remedy = if store.other_product.is_none() && store.system != "mysql" {
            format!("run `schism install {product}@{wanted}`")
        } else {
            "remove --app, and add --backend docker".to_owned()
        };
        let text = format!(
            "{name} runs {}, and this host has {installed} {version}. To test yours, {remedy}.",
            format!("{product} {wanted}").trim_end()
        );
        notes.push(Note {
            // The events are chosen later, and this is replaced by those on that store.
            events: vec![store.system.to_owned()],
            ..Note::new(NoteKind::Unmet(Condition::Version), text)
        });
    }
    notes
}

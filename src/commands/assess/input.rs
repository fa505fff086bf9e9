//! Turns the arguments of `schism assess` into the cluster that it tests.

use std::path::{Path, PathBuf};

use params::Params;
use records::result::Exit;
use systems::System;
use systems::protocol::FILL;
use systems::scratch::Scratch;
use toml::Table;

use super::program;
use crate::commands::adhoc::suite_for_cluster;
use crate::commands::cli::AssessArgs;
use crate::commands::explore::probe;
use crate::commands::prepare::{SuiteSelection, assign_and_check_backends};
use crate::commands::{
    harness_error, parse_duration_flag, parse_system_params, spec_error, usage_error,
};
use crate::definitions::application::{Program, Store};
use crate::definitions::events::{SupportingService, measuring_settings, server_names};
use crate::definitions::suite::{Volume, parse_size, parse_speed};
use crate::definitions::{machines, suite};
use crate::run::attach;
use crate::runner::progress::say;
use crate::strategies::assess::drivers::Client;
use crate::strategies::assess::record::Targets;
use crate::strategies::assess::subject::{SUITE, Subject, fit_zones, write_system, zones_table};
use crate::strategies::placement::Hosts;
use deployments::compose;
use deployments::configuration::{
    Condition, Configuration, ExpectedSettings, Layout, Note, NoteKind, Original, Saved, is_address,
};

/// What the arguments name, as a system.
#[derive(Default)]
pub struct Input {
    /// A built-in name or a directory, with any version.
    pub(super) system: String,
    pub(super) image: Option<String>,
    pub(super) configuration: Option<Configuration>,
    pub(super) expected: ExpectedSettings,
    pub members: Vec<String>,
    pub kinds: Vec<usize>,
    pub colocated: Option<SupportingService>,
    pub original: Original,
    pub notes: Vec<Note>,
    pub installed_version: String,
    /// Changes with the values that the system's files withhold.
    pub withheld_digest: Option<String>,
    pub program: Option<Program>,
    /// The name of the system beside which that program runs.
    pub cluster: Option<String>,
    /// The values of `--system-param` that are for its system, and not for a further store.
    pub(super) system_params: Vec<String>,
}

impl Input {
    /// For the first store of a program, if that is no copy of files.
    pub(super) fn of_system(store: &mut Store, layout: &Layout) -> Result<Input, Exit> {
        if let Some(version) = &layout.version {
            store.select_version(version);
        }
        let saved = store.system.directory().map(|dir| Saved::read(&dir));
        let saved = saved.transpose().map_err(spec_error)?.unwrap_or_default();
        Ok(Input {
            original: saved.original,
            notes: saved.notes,
            ..Input::default()
        })
    }
}

/// Whether the arguments name a system, and not the files or the address of a deployment.
pub fn names_system(arguments: &[String]) -> bool {
    let [argument] = arguments else {
        return false;
    };
    let (name, _) = suite::split_version_unless_dir(Path::new(""), argument);
    // A directory such as `etcd` is more likely to hold the user's files than to mean the built-in system.
    let is_name = !Path::new(name).exists() && !name.contains(['.', '/']);
    is_name || Path::new(name).join("system.toml").is_file()
}

/// Reads the arguments that name one cluster.
pub(super) fn read_cluster(
    args: &AssessArgs,
    arguments: &[String],
    layout: &Layout,
    scratch: &Path,
) -> Result<Input, Exit> {
    let paths = Vec::from_iter(arguments.iter().map(PathBuf::from));
    if names_system(arguments) {
        let (name, _) = suite::split_version_unless_dir(Path::new(""), &arguments[0]);
        let version = layout.version.iter().map(|it| format!("@{it}"));
        let saved = Saved::read(Path::new(name)).map_err(spec_error)?;
        return Ok(Input {
            system: arguments[0].clone() + &String::from_iter(version),
            original: saved.original,
            notes: saved.notes,
            ..Input::default()
        });
    }
    if let [_, _, ..] = arguments
        && let Some(name) = arguments
            .iter()
            .find(|it| systems::find(it).is_some() && !Path::new(it).exists())
    {
        return Err(usage_error(format_args!(
            "`{name}` is a system of its own: assess one at a time, or name your service with --app to run it on several stores"
        )));
    }
    let is_elsewhere = args.attach.is_some()
        || args.backend.machines.is_some()
        || args.backend.image.is_some()
        || args
            .backend
            .backend
            .as_ref()
            .is_some_and(|it| it != "local");
    let is_running = arguments.iter().any(|text| is_address(text));
    if is_running && (is_elsewhere || args.patch.is_some()) {
        return Err(usage_error(
            "a running cluster is only read, and its copy runs on this host: remove `--attach`, `--backend`, `--image`, `--machines` and `--patch`",
        ));
    }
    let runs_images = matches!(&paths[..], [path] if compose::runs_images(path, is_elsewhere));
    let configuration = if runs_images {
        None
    } else {
        Configuration::read(&paths).map_err(spec_error)?
    };
    if let Some(mut configuration) = configuration {
        if is_elsewhere {
            return Err(usage_error(
                "a copy of configuration files is isolated only on the local backend: remove `--backend`, `--image`, `--machines` and `--attach`",
            ));
        }
        if is_running {
            say(
                "Your cluster was only read. The faults hit an isolated copy on this host, never the original.",
            );
        }
        configuration.use_available_version();
        let copy = configuration.copy(layout, &[]).map_err(spec_error)?;
        return Ok(Input {
            system: write_system(
                scratch,
                configuration.product(),
                &copy.files,
                &copy.withheld,
            )
            .map_err(harness_error)?,
            configuration: Some(configuration),
            members: copy.members,
            kinds: copy.kinds,
            colocated: copy.colocated,
            original: copy.original,
            notes: copy.notes,
            expected: copy.expected,
            withheld_digest: copy.withheld.encrypted_digest(),
            ..Input::default()
        });
    }
    if paths.len() > 1
        || paths[0]
            .extension()
            .is_none_or(|it| it != "yml" && it != "yaml")
    {
        let names = arguments.join(", ");
        return Err(usage_error(format_args!(
            "{names}: expected the configuration of etcd, ZooKeeper, Patroni, Redis with Sentinel or NATS, a Compose file, Kubernetes manifests, the address of a running cluster such as ssh://HOST, or a system"
        )));
    }
    let converted = compose::convert(&paths[0], &[], None).map_err(spec_error)?;
    let product = converted.product.ok_or_else(|| usage_error("schism has no client for these services: write one with `schism init --from`, and assess its directory"))?;
    if !is_elsewhere {
        say(&format!(
            "Docker runs the images of this file, because its servers are {product}. Only etcd, ZooKeeper, Patroni, NATS, and Redis whose sentinels the file starts are copied without it."
        ));
    }
    let system = write_system(scratch, product, &converted.files, &converted.withheld)
        .map_err(harness_error)?;
    let cell = suite::load(&Path::new(&system).join("suite.toml"))
        .map_err(spec_error)?
        .cells
        .remove(0);
    let notes = converted
        .summary
        .lines()
        .map(|it| Note::new(NoteKind::Assumed, it));
    Ok(Input {
        system,
        image: cell.cluster.image,
        members: server_names(cell.cluster.nodes),
        notes: notes.collect(),
        withheld_digest: converted.withheld.encrypted_digest(),
        ..Input::default()
    })
}

fn layout_of(args: &AssessArgs, zones: &[usize]) -> Result<Layout, Exit> {
    let in_zones = Some(zones.iter().sum()).filter(|&it| it > 0);
    let servers = args.nodes.map(|it| it as usize).or(in_zones);
    if zones.len() == 1 || in_zones.is_some_and(|it| it > 25 || servers != in_zones) {
        return Err(usage_error(
            "--zones: give the number of servers in each zone, such as `2,1`; together they are all servers, and at most 25",
        ));
    }
    let round_trip = parse_duration_flag("--rtt", args.rtt.as_deref())?.unwrap_or_default();
    if round_trip.as_millis() > 1000 {
        return Err(usage_error("--rtt: expected at most 1s"));
    }
    Ok(Layout {
        servers,
        version: args.server_version.clone(),
        round_trip,
        volume: volume_of(args)?,
    })
}

fn volume_of(args: &AssessArgs) -> Result<Volume, Exit> {
    let data = args.data.as_deref().map(parse_size).transpose();
    let speed = args.bandwidth.as_deref().map(parse_speed).transpose();
    Ok(Volume {
        data_bytes: data
            .map_err(|error| usage_error(format_args!("--data: {error}")))?
            .unwrap_or(0),
        bits_per_second: speed
            .map_err(|error| usage_error(format_args!("--bandwidth: {error}")))?,
    })
}

fn targets_of(args: &AssessArgs) -> Result<Targets, Exit> {
    let outage_max = parse_duration_flag("--max-outage", args.max_outage.as_deref())?;
    let loss = args.max_loss.as_deref();
    let lost_writes_max = loss.and_then(|text| text.parse().ok());
    let loss_max = parse_duration_flag("--max-loss", loss.filter(|_| lost_writes_max.is_none()))?;
    Ok(Targets {
        outage_ms_max: outage_max.map(|it| it.as_millis() as u64),
        lost_writes_max,
        lost_ms_max: loss_max.map(|it| it.as_millis() as u64),
        client: None,
    })
}

/// The built-in system that a system is or extends, if any.
fn product_of(system: &System) -> String {
    let name = system.base().unwrap_or(system.name());
    name.split('@').next().unwrap_or_default().to_owned()
}

/// Whether an option states what the note says is unknown.
fn is_settled(note: &Note, args: &AssessArgs, layout: &Layout) -> bool {
    match note.kind.condition() {
        Some(Condition::Members) => layout.servers.is_some(),
        Some(Condition::Replicas) => {
            (args.system_param.iter()).any(|it| it.starts_with("replicas="))
        }
        // Sizes are rounded, and a data directory also has logs.
        Some(Condition::DataSize { megabytes }) => {
            2 * layout.volume.data_bytes >= megabytes * 1_000_000
        }
        _ => false,
    }
}

pub async fn prepare(args: &AssessArgs) -> Result<(Subject, Input), Exit> {
    let backend = args.backend.backend.as_deref();
    let runs_images = args.program.app.is_none()
        && args.program.works.is_some()
        && matches!(backend, Some("docker" | "podman"));
    let program = if runs_images {
        None
    } else {
        args.program.program().map_err(usage_error)?
    };
    if program.is_some() {
        program::check_arguments(args)?;
    }
    let mut targets = targets_of(args)?;
    let client_timeout = parse_duration_flag("--client-timeout", args.client_timeout.as_deref())?;
    if client_timeout.is_some_and(|timeout| timeout.as_millis() == 0) {
        return Err(usage_error(
            "--client-timeout: a client waits at least 1ms; for one that never gives up, try `--client-timeout=1h`",
        ));
    }
    let mut zones = Vec::from_iter(args.zones.iter().copied().map(usize::from));
    let layout = layout_of(args, &zones)?;
    let scratch = Scratch::new().map_err(harness_error)?;
    let mut input = match program {
        Some(program) => program::read(args, program, &layout, scratch.path()).await?,
        None if runs_images => program::read_images(args, scratch.path())?,
        None => Input {
            system_params: args.system_param.clone(),
            ..read_cluster(args, &args.system, &layout, scratch.path())?
        },
    };
    if args.patch.is_some() && input.configuration.is_none() {
        return Err(usage_error(
            "--patch edits the configuration files of servers: name those files, or remove `--patch`",
        ));
    }
    // Zones take the servers in their order, so only equal servers can be placed by their labels.
    if let Some(configuration) = &input.configuration
        && zones.is_empty()
        && input.kinds.iter().all(|&kind| kind == 0)
    {
        zones = configuration.zone_sizes(input.members.len());
    }
    let nodes = Some(input.members.len())
        .filter(|&it| it > 0)
        .or(layout.servers);
    if let Some(count) = nodes.filter(|_| layout.servers.is_some() && layout.servers != nodes) {
        return Err(usage_error(format_args!(
            "the files have {count} servers: correct `--servers` or `--zones`"
        )));
    }
    let mut suite = suite_for_cluster(
        SUITE,
        &input.system,
        nodes.map(|it| it as u32),
        &input.system_params,
    )
    .map_err(spec_error)?;
    let mut selection = SuiteSelection::from_backend_args(&args.backend);
    selection.image = selection.image.or(input.image.as_deref());
    assign_and_check_backends(&mut suite, &selection).await?;
    let plain = &suite.cells[0];
    let (functions, version) = probe(plain, &plain.system_params).await?;
    let count = plain.cluster.nodes;
    let params = args.attach.as_ref().map_or(Ok(Params::default()), |it| {
        attach::stated_params(it, &plain.system)
    })?;
    let params = params.merged(&parse_system_params(
        &plain.system,
        &input.system_params,
        "--system-param",
    )?);
    input.notes.retain(|note| !is_settled(note, args, &layout));
    if input.original.product.is_empty() {
        input.original.product =
            (input.cluster.clone()).unwrap_or_else(|| product_of(&plain.system));
    }
    if plain.system.events().is_none() {
        targets.client = Client::of(
            &input.original.product,
            client_timeout.map(|timeout| timeout.as_millis() as u64),
            input.original.client_timeout_ms_max,
        );
    }
    let mut settings = measuring_settings(&plain.system, &functions);
    settings.system_params = Table::try_from(params).map_err(usage_error)?;
    settings.nodes = Some(count);
    settings.volume = layout.volume;
    if layout.volume.data_bytes > 0 && !functions.iter().any(|function| function == FILL) {
        return Err(usage_error(format_args!(
            "--data needs a client with the function `{FILL}`: see `schism docs client-protocol`"
        )));
    }
    if !zones.is_empty() || !layout.round_trip.is_zero() {
        settings.zones = Some(zones_table(&fit_zones(&zones, count), layout.round_trip));
    }
    suite.cells[0] = settings
        .resolve(SUITE, SUITE, &plain.system)
        .map_err(usage_error)?;
    assign_and_check_backends(&mut suite, &selection).await?;
    let attacher = match &args.attach {
        Some(path) => Some(attach::retarget_suite(&mut suite, path, selection.machines).await?),
        None => None,
    };
    let machines = match selection.machines {
        Some(path) => machines::load(path).map_err(spec_error)?,
        None => Vec::new(),
    };
    let subject = Subject {
        base: suite.cells.remove(0),
        hosts: Hosts { machines, attacher },
        configuration: input.configuration.take(),
        expected: std::mem::take(&mut input.expected),
        targets,
        version: version.clone(),
        settings,
        layout,
        zones,
        scratch,
    };
    subject.listed_remedies().map_err(spec_error)?;
    input
        .members
        .extend(server_names(count).drain(input.members.len()..));
    if args.server_version.is_none() {
        input.notes.extend(input.original.note_on_version(&version));
    }
    subject.find_corrections(&mut input.notes);
    input.installed_version = version;
    Ok((subject, input))
}

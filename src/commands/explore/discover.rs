//! Finds out what a search can vary on this host, and applies the options that select or fix
//! something. Every option must have an effect.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::Backend;
use nemeses::Fault;
use params::Params;
use records::result::Exit;
use systems::ValueRange;
use workloads::Workload;

use crate::commands::adhoc::{parse_setting, suite_for_cluster, suite_for_run, system_key};
use crate::commands::cli::{CellArgs, ExploreArgs};
use crate::commands::prepare::{HINT, SuiteSelection, assign_and_check_backends};
use crate::commands::{harness_error, load_known, parse_system_params, spec_error, usage_error};
use crate::definitions::machines;
use crate::definitions::services::STATUS;
use crate::definitions::suite::settings::{SYSTEM_PARAMS, WORKLOAD_PARAMS};
use crate::definitions::suite::{
    self, Cell, CellSpec, NemesisPlan, Suite, set_param, uses_disk_layer,
};
use crate::run::backend::probe_system;
use crate::run::{self, attach, preflight};
use crate::strategies::explore::space::Space;
use crate::strategies::placement::Hosts;
use crate::strategies::set_aside::check_documented;
use crate::strategies::workload_choice::WorkloadChoice;
use deployments::functions::find_param_avoiding_missing_functions;
use deployments::functions::missing_workload_functions;
use support::error::error_text;
use support::output;

const ALL: &str = "all";
const NONE: &str = "none";

/// The space of a search, and a sentence for each thing that it leaves out unasked.
pub(super) async fn discover(args: &ExploreArgs) -> Result<(Space, Vec<String>), Exit> {
    let (mut space, mut left_out) = discover_workloads(args).await?;
    left_out.extend(choose_faults(args, &mut space).await?);
    Ok((space, left_out))
}

/// Like [`discover`], but the space has no faults.
pub(in crate::commands) async fn discover_workloads(
    args: &ExploreArgs,
) -> Result<(Space, Vec<String>), Exit> {
    let cluster = |nodes, params: &[String]| {
        suite_for_cluster("explore", &args.system, nodes, params).map_err(spec_error)
    };
    let mut suite = cluster(args.nodes.first().copied(), &args.system_param)?;
    let mut with_file_params;
    let mut args = args;
    if let Some(path) = &args.attach {
        // `deploy` decides the servers' settings, so none is varied.
        let params = attach::params_for_search(path, &suite.cells[0].system)?;
        with_file_params = args.clone();
        let settings = params.iter().map(|(name, value)| format!("{name}={value}"));
        with_file_params.system_param = settings.collect();
        args = &with_file_params;
        suite = cluster(args.nodes.first().copied(), &args.system_param)?;
    }
    for &nodes in args.nodes.iter().skip(1) {
        cluster(Some(nodes), &args.system_param)?;
    }
    assign_and_check_backends(
        &mut suite,
        &SuiteSelection::from_backend_args(&args.backend),
    )
    .await?;
    let attacher = match &args.attach {
        Some(path) => Some(attach::retarget_suite(&mut suite, path, None).await?),
        None => None,
    };
    let mut base = suite.cells.remove(0);
    "explore".clone_into(&mut base.suite);
    if let Some(within) =
        crate::commands::parse_duration_flag("--start-within", args.start_within.as_deref())?
    {
        if !(1..=3600).contains(&within.as_secs()) {
            return Err(usage_error(
                "--start-within: expected a duration from 1s to 1h",
            ));
        }
        base.times.start_within = within.as_nanos() as u64;
    }
    base.checks.known = load_known(args.known.as_deref(), &base)?;
    let control = parse_control(&args.control, &base.system)?;
    check_documented(&base.system).map_err(spec_error)?;
    if !args.control.is_empty() {
        probe(&base, &control_cell(&base, &args.control)?.system_params).await?;
    }
    let keys = |table: &str, given: &[String]| -> Vec<String> {
        let names = given.iter().filter_map(|text| text.split_once('='));
        names.map(|(name, _)| format!("{table}.{name}")).collect()
    };
    let nodes: BTreeSet<usize> = match args.nodes[..] {
        [] if attacher.is_some() => BTreeSet::from([base.cluster.nodes]),
        [] => {
            let mut counts = BTreeSet::from_iter(base.system.node_counts());
            // An application cannot fail over with one replica.
            if base.is_observed() && counts.len() > 1 {
                counts.remove(&1);
            }
            counts
        }
        _ => args.nodes.iter().map(|&nodes| nodes as usize).collect(),
    };
    let hosts = args.backend.machines.as_deref().map(machines::load);
    let (functions, version) = probe(&base, &base.system_params).await?;
    let mut space = Space {
        system: system_key(&args.system).map_err(usage_error)?,
        hosts: Hosts {
            machines: hosts.transpose().map_err(spec_error)?.unwrap_or_default(),
            attacher,
        },
        functions,
        version,
        workloads: Vec::new(),
        faults: Vec::new(),
        scenarios: Vec::new(),
        opening: Vec::new(),
        function_groups: None,
        affected: crate::strategies::affects::of_system(&base.system).map_err(spec_error)?,
        nodes: nodes.into_iter().collect(),
        has_leader: true,
        has_independent_servers: false,
        lacks_syncs: false,
        startup_ns: 0,
        refused_faults: Vec::new(),
        has_disk_layer: false,
        pinned: [
            keys(SYSTEM_PARAMS, &args.system_param),
            keys(WORKLOAD_PARAMS, &args.workload_param),
        ]
        .concat(),
        control,
        base,
    };
    space.workloads = choose_workloads(args, &space)?;
    let mut left_out = Vec::new();
    for choice in std::mem::take(&mut space.workloads) {
        let name = choice.workload.name();
        match suite::check_model_functions(&space.base.system, name) {
            Ok(()) => space.workloads.push(choice),
            Err(error) if args.workload.is_empty() => {
                left_out.push(format!("the workload {name}: {}", error.message))
            }
            Err(error) => return Err(spec_error(error)),
        }
    }
    if space.workloads.is_empty() {
        return Err(usage_error(left_out.join("; ")));
    }
    let skipped = space.base.system.skipped_workloads().join(", ");
    if args.workload.is_empty() && !skipped.is_empty() {
        left_out.push(format!("the workloads {skipped}, which system.toml skips"));
    }
    Ok((space, left_out))
}

/// Sets the scenarios of the space, and returns those that do not apply, each with the reason.
pub(super) fn choose_scenarios(
    args: &ExploreArgs,
    space: &mut Space,
) -> Result<Vec<(String, String)>, Exit> {
    let system = &space.base.system;
    let named = &args.scenario;
    let mut all = suite::scenarios::of_system(system).map_err(spec_error)?;
    let names = || all.iter().map(|it| it.name.as_str());
    if let Some(name) = named
        .iter()
        .find(|&name| name != NONE && names().all(|it| it != name))
    {
        return Err(usage_error(params::Error::unknown(
            "scenario",
            name,
            names(),
        )));
    }
    all.retain(|it| named.is_empty() || named.contains(&it.name));
    let own = suite::scenarios::defined_by(system).map_err(spec_error)?;
    if space.is_library() {
        all.sort_by_key(|it| !it.is_about_clients() && own.iter().all(|own| own.name != it.name));
    }
    space.scenarios = all;
    let removed = space.remove_inapplicable_scenarios();
    for (name, why) in &removed {
        let message = format!("the scenario `{name}` does not apply: {why}");
        let is_own = own.iter().any(|it| it.name == *name);
        let lists = [
            &args.fault,
            &args.skip_fault,
            &args.workload,
            &args.skip_workload,
        ];
        let is_narrowed = lists.iter().any(|it| !it.is_empty())
            || !args.nodes.is_empty()
            || args.attach.is_some();
        if named.contains(name) || is_own && !is_narrowed {
            return Err(usage_error(message));
        } else if is_own {
            output::eprintln(report::printable(&format!("warning: {message}")));
        }
    }
    let is_unused = |name: &&String| {
        space.base.aimed_faults().any(|it| it.name() == *name)
            && space.faults.iter().all(|it| it.name() != *name)
    };
    if let Some(name) = args.fault.iter().find(is_unused) {
        return Err(usage_error(format_args!(
            "only scenarios use `{name}`, and none of them applies with these options: select one with `--scenario` instead"
        )));
    }
    for scenario in &own {
        space.check_scenario(scenario).map_err(|why| {
            usage_error(format_args!(
                "system.toml of {}, scenario `{}`: {}",
                space.base.system.name(),
                scenario.name,
                error_text(why)
            ))
        })?;
    }
    Ok(removed)
}

/// The cell with the settings of `--control`. It is not checked that their software is installed.
pub(in crate::commands) fn control_cell(base: &Cell, control: &[String]) -> Result<Cell, Exit> {
    let settings = parse_control(control, &base.system)?;
    let given = settings
        .iter()
        .map(|(name, value)| (name.to_owned(), value.clone()));
    base.system
        .params(given)
        .map_err(|error| usage_error(format_args!("--control: {error}")))?;
    let system_params = base.system_params.merged(&settings);
    base.system
        .installation(&system_params)
        .map_err(spec_error)?;
    Ok(Cell {
        system_params,
        ..base.clone()
    })
}

/// Parses the values of `--control`: `NAME=VALUE` or `SYSTEM@VERSION`.
fn parse_control(given: &[String], system: &systems::System) -> Result<Params, Exit> {
    let is_release = |text: &String| text.contains('@') && !text.contains('=');
    let (releases, settings): (Vec<_>, Vec<_>) = given.iter().cloned().partition(is_release);
    let settings = parse_system_params(system, &settings, "--control")?;
    releases.iter().try_fold(settings, |all, text| {
        let release = system.params_for_release(text);
        Ok(all.merged(&release.map_err(|why| usage_error(format_args!("--control: {why}")))?))
    })
}

/// Checks that the system is installed, and returns its client's functions and its version.
pub(in crate::commands) async fn probe(
    cell: &Cell,
    params: &Params,
) -> Result<(Vec<String>, String), Exit> {
    let system = &cell.system;
    let exe = run::own_executable().map_err(harness_error)?;
    let within = Duration::from_nanos(cell.times.start_within);
    let is_remote = matches!(
        cell.cluster.backend,
        Backend::Machines(_) | Backend::Guests(_)
    );
    let probed = match system.functions() {
        Some(declared) if is_remote => return Ok((declared, String::new())),
        None if is_remote => {
            let hello = system.probe_without_secrets(params, &exe, within).await;
            hello.map(|hello| (hello, String::new()))
        }
        _ => {
            let info = probe_system(&cell.cluster.backend, system, params, &exe, within).await;
            info.map(|info| (info.client, info.version))
        }
    };
    let (hello, version) = probed.map_err(|error| {
        let why = system.secrets().hide(error.to_string());
        output::error(format_args!("{}: {why}", system.name()));
        output::eprintln(if is_remote {
            "hint: list the client's `functions` in system.toml"
        } else {
            HINT
        });
        Exit::Usage
    })?;
    system.check_functions(&hello).map_err(spec_error)?;
    if !is_remote {
        system
            .check_version(params, &version)
            .map_err(usage_error)?;
    }
    Ok((hello.can, version))
}

fn choose_workloads(args: &ExploreArgs, space: &Space) -> Result<Vec<WorkloadChoice>, Exit> {
    let mut supported: Vec<WorkloadChoice> = if space.base.is_observed() {
        Vec::from_iter(with_safe_settings(space, space.base.workload))
    } else {
        let all = crate::definitions::suite::driven_workloads_of(&space.base.system).into_iter();
        Vec::from_iter(all.filter_map(|one| with_safe_settings(space, one)))
    };
    if supported.is_empty() && space.functions.iter().any(|name| name == STATUS) {
        let status = workloads::find(workloads::STATUS);
        supported.extend(status.and_then(|status| with_safe_settings(space, status)));
    }
    let names = Vec::from_iter(supported.iter().map(|choice| choice.workload.name()));
    let system = space.base.system.name();
    if names.is_empty() {
        return Err(usage_error(format_args!(
            "the client of {system} supports no workload: `schism client-test` lists what each needs"
        )));
    }
    let all =
        crate::definitions::suite::workloads_of(&space.base.system).map(|workload| workload.name());
    let is_unknown = |name: &String| all.clone().all(|known| known != name);
    for name in args.workload.iter().chain(&args.skip_workload) {
        if is_unknown(name) {
            return Err(usage_error(params::Error::unknown(
                "workload",
                name,
                all.clone(),
            )));
        } else if args.workload.contains(name) && !names.contains(&name.as_str()) {
            return Err(usage_error(format_args!(
                "the client of {system} does not support the workload {name}: choose from {}",
                names.join(", ")
            )));
        }
    }
    let skipped = space.base.system.skipped_workloads();
    if let Some(name) = skipped.iter().find(|name| is_unknown(name)) {
        let error = params::Error::unknown("workload", name, names);
        return Err(usage_error(format_args!(
            "system.toml of {system}, `skip-workloads`: {error}"
        )));
    }
    supported.retain(|choice| {
        let name = choice.workload.name().to_owned();
        ((args.workload.is_empty() && !skipped.contains(&name)) || args.workload.contains(&name))
            && !args.skip_workload.contains(&name)
    });
    if supported.is_empty() {
        output::error("every workload is skipped: name one with `--workload`");
        return Err(Exit::Nothing);
    }
    let system_params =
        parse_system_params(&space.base.system, &args.system_param, "--system-param")?;
    for choice in &mut supported {
        for (name, value) in system_params.iter() {
            set_param(&mut choice.fixed.system_params, name, value);
        }
    }
    pin_params(args, space, &mut supported)?;
    Ok(supported)
}

/// A workload with the settings under which a correct system passes; `None` if the client does not
/// support it.
fn with_safe_settings(space: &Space, workload: &'static dyn Workload) -> Option<WorkloadChoice> {
    let defaults = Params::resolve(workload.params(), []).ok()?;
    let declaration = workload.declaration(&defaults).unwrap_or_default();
    let mut settings = declaration.safe;
    let named = settings.iter().map(|(k, v)| ((*k).to_owned(), v.clone()));
    let params = defaults.merged(&named.collect());
    if !missing_workload_functions(&space.functions, workload, &params).is_empty() {
        let avoiding = find_param_avoiding_missing_functions(&space.functions, workload, &params);
        settings.push(avoiding.filter(|(name, _)| declaration.tunable.contains(name))?);
    }
    let mut fixed = CellSpec::of_workload(workload.name());
    for (name, value) in settings {
        set_param(&mut fixed.workload_params, name, value);
    }
    for (name, range) in space.base.system.ranges() {
        if let ValueRange::Fixed(value) = range {
            set_param(&mut fixed.system_params, name, value);
        }
    }
    Some(WorkloadChoice { workload, fixed })
}

/// Sets each `--workload-param` and `--checker-param` for the workloads that accept it. One that
/// none accepts is an error.
fn pin_params(
    args: &ExploreArgs,
    space: &Space,
    choices: &mut [WorkloadChoice],
) -> Result<(), Exit> {
    let of_workloads = args.workload_param.iter().map(|text| (true, text));
    let of_checkers = args.checker_param.iter().map(|text| (false, text));
    for (is_of_workload, text) in of_workloads.chain(of_checkers) {
        let given_if = |wanted: bool| Vec::from_iter(wanted.then(|| text.clone()));
        let (name, value) = parse_setting(text).map_err(usage_error)?;
        let mut is_used = false;
        let mut errors = Vec::new();
        for choice in &mut *choices {
            let cell = CellArgs {
                workload: Some(choice.workload.name().to_owned()),
                nodes: Some(space.base.cluster.nodes as u32),
                system_param: args.system_param.clone(),
                workload_param: given_if(is_of_workload),
                checker_param: given_if(!is_of_workload),
                ..CellArgs::default()
            };
            let mut declared = choice.workload.params().iter();
            let has_it = is_of_workload && declared.any(|param| param.name == name);
            match suite_for_run(&args.system, &cell) {
                Ok(_) => {
                    let params = if is_of_workload {
                        &mut choice.fixed.workload_params
                    } else {
                        &mut choice.fixed.checker_params
                    };
                    set_param(params, name, &value);
                    is_used = true;
                }
                Err(error) if has_it => return Err(spec_error(error)),
                Err(error) => errors.push(error),
            }
        }
        if let Some(error) = errors.into_iter().next().filter(|_| !is_used) {
            return Err(spec_error(error));
        }
    }
    for choice in choices {
        let missing = choice.missing_functions(&choice.fixed, &space.functions);
        if let Some(missing) = missing.filter(|missing| !missing.is_empty()) {
            return Err(usage_error(format_args!(
                "--workload-param: with it, {} needs {}, which the client does not support",
                choice.workload.name(),
                missing.join(", ")
            )));
        }
    }
    Ok(())
}

/// Sets the faults of the space, and returns why some are left out.
async fn choose_faults(args: &ExploreArgs, space: &mut Space) -> Result<Vec<String>, Exit> {
    let possible = possible_faults(space).map_err(|error| usage_error(error_text(error)))?;
    let find = |names: &[String]| -> Result<Vec<&'static str>, Exit> {
        let names = names
            .iter()
            .filter(|name| ![ALL, NONE].contains(&name.as_str()));
        let find = |name: &String| {
            let own = space.base.system.faults().map(|(name, _)| name);
            let all = own.chain(nemeses::FAULTS.iter().map(|fault| fault.name()));
            let found = space.base.find_fault(name).map(Fault::name);
            found.ok_or_else(|| usage_error(params::Error::unknown("fault", name, all)))
        };
        names.map(find).collect()
    };
    let named = find(&args.fault)?;
    let skipped = find(&args.skip_fault)?;
    let has = |names: &[String], word: &str| names.iter().any(|name| name == word);
    let takes_all = (args.fault.is_empty() || has(&args.fault, ALL)) && !has(&args.skip_fault, ALL);
    let mut refusals = refusals_by_fault(space, &possible).await?;
    let mut left_out = Vec::new();
    for (fault, cell) in &possible {
        let name = fault.name();
        let refusal = refusals.remove(0);
        space.has_disk_layer |= refusal.is_none() && uses_disk_layer(fault);
        let is_named = named.contains(&name);
        match refusal {
            _ if skipped.contains(&name) || !(is_named || takes_all) => {}
            _ if fault.damages_data() && !is_named => {}
            Some(why) if is_named => return Err(usage_error(why)),
            Some(_) if suite::needs_own_host(fault) || suite::needs_pods(fault) => {}
            Some(_)
                if space.hosts.attacher.is_some() && !attach::is_supported_on_pods(cell, name) => {}
            Some(why) => {
                space.refused_faults.push(name.to_owned());
                left_out.push(why);
            }
            None => space.faults.push(*fault),
        }
    }
    let is_possible = |name: &&&str| possible.iter().any(|(fault, _)| fault.name() == **name);
    if let Some(name) = named.iter().find(|name| !is_possible(name)) {
        let names = Vec::from_iter(possible.iter().map(|(fault, _)| fault.name()));
        return Err(usage_error(format_args!(
            "`{name}` does not apply to {} with these workloads and numbers of servers: choose from {}",
            space.base.system.name(),
            names.join(", ")
        )));
    }
    if space.hosts.attacher.is_some() {
        left_out.push(
            "other server settings, and the faults that do not work on Kubernetes".to_owned(),
        );
    } else if takes_all && space.base.system.data_dir().is_none() {
        left_out.push("disk faults, because system.toml declares no `data` directory".to_owned());
    }
    Ok(left_out)
}

/// The faults that some trial can draw, each with the cell of such a trial.
fn possible_faults(space: &Space) -> anyhow::Result<Vec<(&'static Fault, Cell)>> {
    let mut possible: Vec<(&'static Fault, Cell)> = Vec::new();
    let mut errors = Vec::new();
    for cell in space.plain_cells() {
        match cell {
            Ok(cell) => {
                for fault in cell
                    .drawable_faults()
                    .into_iter()
                    .chain(cell.aimed_faults())
                {
                    let needs = |requirement| fault.requirements().contains(&requirement);
                    let refuses_names = !cell.uses_names()
                        && space
                            .pinned
                            .contains(&format!("{SYSTEM_PARAMS}.{}", systems::host_names::BY_NAME));
                    // Only a sweep knows the steps of a client.
                    if !(needs(nemeses::Requirement::Step)
                        || needs(nemeses::Requirement::Names) && refuses_names)
                        && possible
                            .iter()
                            .all(|(other, _)| other.name() != fault.name())
                    {
                        possible.push((fault, cell.clone()));
                    }
                }
            }
            Err(why) => errors.push(why),
        }
    }
    if errors.len() == space.nodes.len() * space.workloads.len() {
        Err(errors.remove(0))
    } else {
        Ok(possible)
    }
}

/// For each fault, why the backend cannot inject it.
async fn refusals_by_fault(
    space: &Space,
    faults: &[(&'static Fault, Cell)],
) -> Result<Vec<Option<String>>, Exit> {
    let id = |fault: &Fault| format!("fault/{}", fault.name());
    let cells = faults.iter().map(|(fault, cell)| Cell {
        id: id(fault),
        nemesis: NemesisPlan {
            random_faults: vec![fault.name().to_owned()],
            ..cell.nemesis.clone()
        },
        ..cell.clone()
    });
    let mut suite = Suite {
        name: space.base.suite.clone(),
        cells: cells.collect(),
        ..Suite::default()
    };
    if let Some(attacher) = &space.hosts.attacher {
        let refusal = |cell| {
            Ok(attacher
                .assign(cell)
                .map_err(spec_error)?
                .into_iter()
                .next())
        };
        return suite.cells.iter_mut().map(refusal).collect();
    }
    let mut reasons = vec![None; faults.len()];
    // Actions are probed only once no capability is missing.
    loop {
        let refusals = preflight::unsupported_faults(&suite).await;
        if refusals.is_empty() {
            return Ok(reasons);
        }
        for refusal in refusals {
            let index = faults.iter().position(|it| refusal.cell == Some(id(it.0)));
            let index = index.ok_or_else(|| harness_error(&refusal))?;
            reasons[index] = Some(refusal.message);
            suite.cells.retain(|cell| cell.id != id(faults[index].0));
        }
    }
}

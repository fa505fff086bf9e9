//! `schism install`: installs versions of systems, by name or for a suite.

use std::path::Path;
use std::sync::Arc;

use params::Params;
use records::result::Exit;
use systems::System;
use systems::software::Installation;

use super::{CommandResult, load_system, parse_params, read_suite, spec_error, usage_error};
use crate::commands::cli::InstallArgs;
use crate::definitions::install::{self, InstallError};
use crate::run::preflight;
use support::output;

/// Installs everything that the arguments name, and prints the directories. Nothing is downloaded
/// before all arguments have been checked.
pub fn install(args: &InstallArgs) -> CommandResult {
    let is_suite = |name: &String| name.ends_with(".toml");
    if !args.cell.is_empty() && !args.systems.iter().any(is_suite) {
        return Err(usage_error(
            "--cell selects cells of a suite: name its `.toml` file",
        ));
    }
    if !args.system_param.is_empty() && args.systems.iter().any(is_suite) {
        return Err(usage_error(
            "--system-param does not apply to a suite: set `system-params` in its cells",
        ));
    }
    let given = parse_params(&args.system_param, "--system-param")?;
    let mut wanted: Vec<(Arc<System>, Installation)> = Vec::new();
    for name in &args.systems {
        let configurations = if is_suite(name) {
            configurations_of_suite(Path::new(name), &args.cell)?
        } else {
            vec![configuration_of_system(name, &given)?]
        };
        for (system, params) in configurations {
            if let Some(installation) = system.installation(&params).map_err(spec_error)?
                && wanted.iter().all(|(_, other)| *other != installation)
            {
                wanted.push((system, installation));
            }
        }
    }
    if wanted.is_empty() {
        output::eprintln("nothing to install: no cell selects a version");
    }
    let mut exit = Exit::Passed;
    for (system, installation) in &wanted {
        match install_or_report(system, installation) {
            Ok(()) => output::line(installation.dir().display()),
            Err(failure) => exit = failure,
        }
    }
    Ok(exit)
}

fn configuration_of_system(name: &str, given: &Params) -> Result<(Arc<System>, Params), Exit> {
    let system = load_system(name)?;
    let params = system
        .params(
            given
                .iter()
                .map(|(name, value)| (name.to_owned(), value.clone())),
        )
        .map_err(|error| usage_error(format_args!("--system-param for {name}: {error}")))?;
    if system.selected_version(&params).is_some() {
        return Ok((system, params));
    } else if system.selected_version(system.defaults()).is_some() {
        return Err(usage_error(format_args!(
            "with these parameters, {name} uses the host's programs: there is nothing to install"
        )));
    }
    output::error(if system.is_installable() {
        format!("{name} has no default version: write {name}@VERSION")
    } else {
        format!("{name} has nothing to install: its system.toml lacks `[software]`")
    });
    if !system.install().is_empty() {
        output::eprintln(format_args!(
            "hint: to use the host's programs: {}",
            system.install()
        ));
    }
    Err(Exit::Usage)
}

fn configurations_of_suite(
    path: &Path,
    cells: &[String],
) -> Result<Vec<(Arc<System>, Params)>, Exit> {
    let mut suite =
        read_suite(&crate::publish::evidence::resolve(path.to_owned()).map_err(usage_error)?)?;
    super::prepare::select_cells(&mut suite, cells)?;
    let all = suite
        .cells
        .iter()
        .flat_map(preflight::system_configurations);
    Ok(all
        .map(|(system, params)| (system.clone(), params))
        .collect())
}

/// Installs one version, and prints why that failed.
pub(super) fn install_or_report(system: &System, installation: &Installation) -> Result<(), Exit> {
    let Err(errors) = install::install(system, installation) else {
        return Ok(());
    };
    for error in &errors {
        output::error(format_args!("{}: {error}", installation.label));
    }
    let is_download = |error: &InstallError| matches!(error, InstallError::Step { .. });
    let is_cause = |error: &InstallError| matches!(error, InstallError::OldGo { .. });
    if errors.iter().any(is_download) && !errors.iter().any(is_cause) {
        output::eprintln(
            "hint: check that the version exists, and that the package manager reaches its registry",
        );
        if installation.sources.iter().any(|it| it.archive.is_some()) {
            output::eprintln(
                "hint: only conda takes a series such as 3.6; a release's archive needs all its numbers",
            );
        }
    }
    Err(
        if errors
            .iter()
            .any(|error| matches!(error, InstallError::Io(..)))
        {
            Exit::Harness
        } else {
            Exit::Usage
        },
    )
}

//! `schism doctor`: reports which backends work on this host, which faults they support, and the
//! commands that install or enable what is missing.

mod backends;
mod exact;
mod kubernetes;

use std::path::Path;
use std::time::Duration;

use cluster::Remedy;
use futures_util::future::join_all;
use records::result::Exit;
use serde_json::json;
use systems::look::{LookError, here};

use self::backends::BackendStatus;
use super::{CommandResult, harness_error};
use crate::commands::cli::DoctorArgs;
use crate::definitions::{backend, machines, suite};
use crate::run::own_executable;
use support::{interrupt, output};

/// The time limit for a system to print its version.
const WITHIN: Duration = Duration::from_secs(30);

/// Probes the host and prints a report. Exits with 4 if no backend works.
pub async fn doctor(args: DoctorArgs) -> CommandResult {
    let interrupt = interrupt::listen();
    if let Some(file) = &args.machines {
        return report_ssh_hosts(file, args.json).await;
    }
    if let Some(file) = &args.attach {
        return kubernetes::report(file, args.json).await;
    }
    if args.exact {
        return exact::test_determinism(args.json, &interrupt);
    }
    let capabilities = cluster::capabilities(None).await;
    let (statuses, systems) = match &capabilities {
        Ok(local) => tokio::join!(
            backends::probe_all_backends(local),
            probe_installed_systems()
        ),
        Err(_) => Default::default(),
    };
    // The probes have cleaned up by now.
    if let Some(exit) = *interrupt.borrow() {
        return Err(exit);
    }
    let capabilities = capabilities.map_err(harness_error)?;
    let usable = statuses.iter().find(|status| status.works == Some(true));
    if args.json {
        let systems = systems.iter().map(|(name, version)| match version {
            Ok(version) => json!({ "name": name, "version": version }),
            Err(error) => json!({ "name": name, "missing": error.to_string() }),
        });
        let all = json!({
            "usable": usable.is_some(),
            "backends": statuses.iter().map(BackendStatus::to_json).collect::<Vec<_>>(),
            "capabilities": capabilities,
            "exact": exact::prerequisites_as_json(),
            "systems": systems.collect::<Vec<_>>(),
        });
        output::line(format_args!("{all:#}"));
    } else {
        output::line(match usable {
            Some(status) if status.name == backend::LOCAL => "A cluster can run here.".to_owned(),
            Some(status) => format!("A cluster can run here with `--backend {}`.", status.name),
            None => "No cluster can run here yet.".to_owned(),
        });
        print_statuses("--backend", &statuses);
        exact::print_prerequisites();
        print_systems(&systems);
    }
    usable.map(|_| Exit::Passed).ok_or(Exit::Harness)
}

/// A system, and its version if it is installed.
type SystemVersion = (&'static str, Result<String, LookError>);

async fn probe_installed_systems() -> Vec<SystemVersion> {
    let exe = own_executable().unwrap_or_default();
    let systems = systems::names().filter_map(|name| Some((name, systems::find(name)?)));
    let systems = systems.map(async |(name, system)| {
        let info = system.look(system.defaults(), &exe, WITHIN, &here).await;
        (name, info.map(|info| info.version))
    });
    join_all(systems).await
}

/// Prints the capabilities of each SSH host, and remedies for missing ones. Exits with 4 if a host
/// is unusable.
async fn report_ssh_hosts(file: &Path, as_json: bool) -> CommandResult {
    let machines = machines::load(file).map_err(suite::print_error)?;
    let probes = cluster::look(&machines).await.map_err(harness_error)?;
    let mut statuses = Vec::new();
    for (host, look) in machines.iter().zip(&probes) {
        let alone = cluster::Backend::Machines(vec![host.clone()]);
        statuses.push(match look {
            Ok(tried) => {
                BackendStatus::from_probes(host.name(), tried)
                    .probe_fault_actions(&alone)
                    .await
            }
            Err(error) => BackendStatus::unusable(host.name(), error.to_string()),
        });
    }
    let usable = statuses.iter().all(|status| status.works == Some(true));
    if as_json {
        let machines: Vec<_> = statuses.iter().map(BackendStatus::to_json).collect();
        let all = json!({ "backend": backend::SSH, "usable": usable, "machines": machines });
        output::line(format_args!("{all:#}"));
    } else {
        print_statuses("host", &statuses);
    }
    Ok(if usable { Exit::Passed } else { Exit::Harness })
}

/// Prints a table of backends or hosts, followed by each remedy once, with its command unwrapped.
fn print_statuses(head: &str, statuses: &[BackendStatus]) {
    let rows = statuses.iter().map(|status| {
        let works = match status.works {
            Some(true) => "yes",
            Some(false) => "no",
            None => "?",
        };
        let faults = match status.works {
            Some(true) => summarize_faults(status),
            _ => String::new(),
        };
        let found = status.found.trim().to_owned();
        vec![status.name.clone(), works.to_owned(), faults, found]
    });
    super::print_table(&[head, "works", "faults", "details"], rows);
    // Remedies follow the order of the table, in which the default backend is first.
    let mut remedies: Vec<(Remedy, Vec<String>)> = Vec::new();
    let mut add = |remedy: Remedy, needed_by: String| match remedies
        .iter_mut()
        .find(|(known, _)| *known == remedy)
    {
        Some((_, all)) => all.push(needed_by),
        None => remedies.push((remedy, vec![needed_by])),
    };
    for status in statuses {
        for remedy in &status.remedies {
            add(remedy.clone(), status.name.clone());
        }
        for (fault, lack) in status
            .fault_support()
            .filter(|_| status.works == Some(true))
        {
            if let Some(remedy) = lack.and_then(|lack| lack.change) {
                add(remedy, format!("{} on {}", fault.name(), status.name));
            }
        }
    }
    for (Remedy { how, command }, needed_by) in remedies {
        output::line(format_args!("for {}: {how}", needed_by.join(", ")));
        if let Some(command) = command {
            output::line(format_args!("    {command}"));
        }
    }
}

/// Summarizes the supported faults: "all", or the exceptions.
fn summarize_faults(status: &BackendStatus) -> String {
    let lacking: Vec<String> = status
        .fault_support()
        .filter_map(|(fault, lack)| Some(format!("{}: {}", fault.name(), lack?.reason)))
        .collect();
    match lacking.as_slice() {
        [] => "all".to_owned(),
        lacking => format!("all but\n{}", lacking.join("\n")),
    }
}

/// Prints one line per system, ending in the install command if it is missing.
fn print_systems(systems: &[SystemVersion]) {
    output::line("\nbuilt-in systems:");
    let longest = systems.iter().map(|(name, _)| name.len()).max();
    let width = longest.unwrap_or(0);
    for (name, version) in systems {
        let here = match version {
            Ok(version) => version.clone(),
            Err(LookError::Version { install, .. }) if !install.is_empty() => {
                format!("not installed: {install}")
            }
            Err(error) => error.to_string().replace('\n', " "),
        };
        output::line(format_args!("    {name:width$}  {here}"));
    }
}

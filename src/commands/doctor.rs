//! `schism doctor`: reports which backends work on this host, which faults they support, and the
//! commands that install or enable what is missing.

mod places;

use std::path::Path;
use std::time::Duration;

use cluster::Remedy;
use futures_util::future::join_all;
use report::result::Exit;
use serde_json::json;
use systems::look::{LookError, here};

use self::places::BackendStatus;
use crate::cli::DoctorArgs;
use crate::run::own_executable;
use crate::{backend, interrupt, machines, output, suite};

/// How long a system may take to say its version.
const WITHIN: Duration = Duration::from_secs(30);

/// Looks around and prints. Exits with 4 if no cluster can run here at all.
pub async fn doctor(args: DoctorArgs) -> Exit {
    let interrupt = interrupt::listen();
    if let Some(file) = &args.machines {
        return look_at_machines(file, args.json).await;
    }
    let looked = look_here().await;
    // What was tried has been cleared away by now.
    if let Some(exit) = *interrupt.borrow() {
        return exit;
    }
    let HostReport {
        capabilities,
        places,
        systems,
    } = match looked {
        Ok(here) => here,
        Err(error) => {
            output::error(error);
            return Exit::Harness;
        }
    };
    let usable = places.iter().find(|place| place.works == Some(true));
    if args.json {
        let systems = systems.iter().map(|(name, version)| match version {
            Ok(version) => json!({ "name": name, "version": version }),
            Err(error) => json!({ "name": name, "missing": error.to_string() }),
        });
        let all = json!({
            "usable": usable.is_some(),
            "backends": places.iter().map(BackendStatus::json).collect::<Vec<_>>(),
            "capabilities": capabilities,
            "systems": systems.collect::<Vec<_>>(),
        });
        output::line(format_args!("{all:#}"));
    } else {
        output::line(match usable {
            Some(place) if place.name == backend::LOCAL => "A cluster can run here.".to_owned(),
            Some(place) => format!("A cluster can run here with `--backend {}`.", place.name),
            None => "No cluster can run here yet.".to_owned(),
        });
        print_places("--backend", &places);
        print_systems(&systems);
    }
    usable.map_or(Exit::Harness, |_| Exit::Passed)
}

/// The capabilities, backends and installed systems of this host.
struct HostReport {
    capabilities: Vec<cluster::Capability>,
    places: Vec<BackendStatus>,
    systems: Vec<SystemVersion>,
}

/// A system, and its version if it is installed.
type SystemVersion = (&'static str, Result<String, LookError>);

async fn look_here() -> Result<HostReport, cluster::Error> {
    let capabilities = cluster::capabilities(None).await?;
    let exe = own_executable().unwrap_or_default();
    let systems = systems::SYSTEMS.iter().map(async |system| {
        let seen = system.look(system.defaults(), &exe, WITHIN, &here).await;
        (system.name(), seen.map(|seen| seen.version))
    });
    let (places, systems) = tokio::join!(places::find(&capabilities), join_all(systems));
    Ok(HostReport {
        capabilities,
        places,
        systems,
    })
}

/// Says of each machine what it can do, and what is missing. Exits with 4 if one cannot be used.
async fn look_at_machines(file: &Path, as_json: bool) -> Exit {
    let machines = match machines::load(file) {
        Ok(machines) => machines,
        Err(error) => {
            suite::print_error(&error);
            return Exit::Usage;
        }
    };
    let looks = match cluster::look(&machines).await {
        Ok(looks) => looks,
        Err(error) => {
            output::error(error);
            return Exit::Harness;
        }
    };
    let mut places = Vec::new();
    for (host, look) in machines.iter().zip(&looks) {
        let alone = cluster::Backend::Machines(vec![host.clone()]);
        places.push(match look {
            Ok(tried) => {
                BackendStatus::tried(host.name(), tried)
                    .with_actions(&alone)
                    .await
            }
            Err(error) => BackendStatus::unusable(host.name(), error.to_string()),
        });
    }
    let usable = places.iter().all(|place| place.works == Some(true));
    if as_json {
        let machines: Vec<_> = places.iter().map(BackendStatus::json).collect();
        let all = json!({ "backend": backend::SSH, "usable": usable, "machines": machines });
        output::line(format_args!("{all:#}"));
    } else {
        print_places("host", &places);
    }
    if usable { Exit::Passed } else { Exit::Harness }
}

/// A table of places, and below it what to type, each command once and as it is.
fn print_places(head: &str, places: &[BackendStatus]) {
    let rows = places.iter().map(|place| {
        let works = match place.works {
            Some(true) => "yes",
            Some(false) => "no",
            None => "?",
        };
        let faults = match place.works {
            Some(true) => faults(place),
            _ => String::new(),
        };
        let found = place.found.trim().to_owned();
        vec![place.name.clone(), works.to_owned(), faults, found]
    });
    super::print_table(&[head, "works", "faults", "details"], rows);
    // In the order of the table: what runs without being asked for comes first.
    let mut remedies: Vec<(Remedy, Vec<String>)> = Vec::new();
    let mut add = |remedy: Remedy, whom: String| match remedies
        .iter_mut()
        .find(|(known, _)| *known == remedy)
    {
        Some((_, all)) => all.push(whom),
        None => remedies.push((remedy, vec![whom])),
    };
    for place in places {
        for remedy in &place.remedies {
            add(remedy.clone(), place.name.clone());
        }
        for (fault, lack) in place.faults().filter(|_| place.works == Some(true)) {
            if let Some(remedy) = lack.and_then(|lack| lack.change) {
                add(remedy, format!("{} on {}", fault.name(), place.name));
            }
        }
    }
    for (Remedy { how, command }, whom) in remedies {
        output::line(format_args!("for {}: {how}", whom.join(", ")));
        if let Some(command) = command {
            output::line(format_args!("    {command}"));
        }
    }
}

/// Which faults can be done, in as few words as there are.
fn faults(place: &BackendStatus) -> String {
    let lacking: Vec<String> = place
        .faults()
        .filter_map(|(fault, lack)| Some(format!("{}: {}", fault.name(), lack?.reason)))
        .collect();
    match lacking.as_slice() {
        [] => "all".to_owned(),
        lacking => format!("all but\n{}", lacking.join("\n")),
    }
}

/// One line for each system. What is to be typed stands at its end, whole.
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

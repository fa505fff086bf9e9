//! Queries a system's version and client on its backend, and decides whether the client runs with
//! the programs of a container image or with those of the host.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::{Backend, Cluster, ContainerLauncher, Engine};
use params::Params;
use systems::System;
use systems::look::{LookError, SystemInfo, add_functions, here};
use systems::secrets::Secrets;
use systems::transport::TransportError;

/// The pairs of image name and system digest for which the client does not start in the image.
fn clients_needing_host_programs() -> MutexGuard<'static, BTreeSet<(String, String)>> {
    static RESULTS: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());
    RESULTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether [`probe_system`] found that a system's client needs the host's programs in this cluster.
pub fn client_uses_host_programs(system: &System, cluster: &Cluster) -> bool {
    cluster
        .image()
        .is_some_and(|image| needs_host_programs(system, &image.name))
}

/// Whether a system's client does not start in this image, and so needs the host's programs.
pub(super) fn needs_host_programs(system: &System, image: &str) -> bool {
    clients_needing_host_programs().contains(&(image.to_owned(), system.folder().digest()))
}

/// Wraps a client command to run with the host's programs, if the cluster's image lacks them.
pub fn wrap_client_command(system: &System, cluster: &Cluster, line: String) -> String {
    if client_uses_host_programs(system, cluster) {
        wrap_in_host_shell(&line)
    } else {
        line
    }
}

fn wrap_in_host_shell(line: &str) -> String {
    format!(
        "exec {} {}",
        ContainerLauncher::HOST_SHELL.join(" "),
        systems::quote(line)
    )
}

/// Finds a system's version and its client's capabilities. `exe` is the running executable.
pub async fn probe_system(
    backend: &Backend,
    system: &System,
    params: &Params,
    exe: &str,
    within: Duration,
) -> Result<SystemInfo, LookError> {
    let Backend::Containers(engine) = backend else {
        return system.look(params, exe, within, &here).await;
    };
    let version_line = system.version_line(params, ContainerLauncher::SCHISM)?;
    let client_line = system.client_line(params, ContainerLauncher::SCHISM)?;
    let status_line = system.status_line(params, ContainerLauncher::SCHISM)?;
    if version_line
        .iter()
        .chain(&status_line)
        .chain([&client_line])
        .all(|line| is_plain_schism_command(line))
    {
        return system.look(params, exe, within, &here).await;
    }
    let launcher = ContainerLauncher::new(engine, None).await;
    let launcher = launcher.map_err(|error| client_error(error.to_string()))?;
    let shell_with = |privileges| {
        let launcher = launcher.clone().with_privileges(privileges);
        move |dir: &Path, secrets: &Secrets| {
            launcher.shell(
                dir,
                within,
                secrets.env().iter().map(|(name, _)| name.as_str()),
            )
        }
    };
    let mut privileges = super::needs::privileges_of(system);
    let shell = shell_with(privileges);
    let (version, client) = tokio::join!(
        system.probe_version(version_line, within, &shell),
        system.probe_client(&client_line, within, &shell),
    );
    let version = version.map_err(|error| with_image_hint(error, engine))?;
    let version = system.implied_version(params).unwrap_or(version);
    let in_image = match client {
        Err(LookError::Client { error, .. }) => error.to_string(),
        // The host may have the installation that the image lacks.
        Err(LookError::Version { said, .. }) => said,
        client => {
            let mut client = client?;
            if let Some(line) = &status_line {
                add_functions(
                    &mut client,
                    system.probe_client(line, within, &shell).await?,
                );
            }
            return Ok(SystemInfo { version, client });
        }
    };
    // A slow host must not change which client library is tested.
    if in_image.contains(&TransportError::HandshakeTimeout(within).to_string()) {
        return Err(client_error(format!(
            "in the image {}: {in_image}",
            engine.image
        )));
    }
    privileges.host_view = true;
    let mut client = match system
        .probe_client(
            &wrap_in_host_shell(&client_line),
            within,
            &shell_with(privileges),
        )
        .await
    {
        Err(LookError::Client { error: on_host, .. }) => {
            return Err(client_error(format!(
                "it starts neither in the image {} nor with this host's programs; add what it needs to either\n\
                 in the image: {in_image}\non this host: {on_host}",
                engine.image
            )));
        }
        client => client?,
    };
    if let Some(line) = &status_line {
        let line = wrap_in_host_shell(line);
        let shell = shell_with(privileges);
        add_functions(
            &mut client,
            system.probe_client(&line, within, &shell).await?,
        );
    }
    clients_needing_host_programs().insert((engine.image.clone(), system.folder().digest()));
    Ok(SystemInfo { version, client })
}

/// Whether a command runs only schism itself. Its output is the same in every image, so it needs no
/// container.
fn is_plain_schism_command(line: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || " -".contains(c);
    line.strip_prefix(ContainerLauncher::SCHISM)
        .is_some_and(|args| args.chars().all(is_plain))
}

fn client_error(message: String) -> LookError {
    LookError::Client {
        error: systems::Error::Client(message),
        install: String::new(),
    }
}

/// Replaces an error's advice to install packages on this host with advice about the image.
fn with_image_hint(error: LookError, engine: &Engine) -> LookError {
    let LookError::Version { line, said, .. } = error else {
        return error;
    };
    LookError::Version {
        line,
        said: format!(
            "{said}\n  it ran in the image {}: choose another with `--image`, correct the program's path \
             in the system's parameters or definition, or run `schism image build`",
            engine.image
        ),
        install: String::new(),
    }
}

//! Installs one version of a system's software into the user's cache.
//!
//! conda environments cannot be moved, so an installation is made in place, under a lock, and is
//! complete once its list of digests exists. Anything else in its place is what an interrupted
//! attempt left, and is removed by the next.

mod archive;
mod debian;
mod diff;
mod digests;
mod error;
mod go_version;
mod patches;
mod registries;
mod tools;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use systems::System;
use systems::software::patches::{Patch, SUFFIX, VARIABLE};
use systems::software::{DIGESTS, ENVIRONMENT, Installation, Source};

use digests::{Digests, sha256};
pub use error::InstallError;
use error::io_error_at;
use support::{cleanup, output};
use tools::Workspace;

/// Installs a version, unless it is there. The error has the failure of each source.
pub fn install(system: &System, installation: &Installation) -> Result<(), Vec<InstallError>> {
    if installation.is_installed() {
        return Ok(());
    }
    let lock = lock(installation).map_err(|error| vec![error])?;
    if installation.is_installed() {
        return Ok(());
    }
    let client = system.client_line(system.defaults(), "schism");
    let client = client.unwrap_or_default();
    let mut errors = Vec::new();
    for source in &installation.sources {
        let workspace = Workspace {
            label: &installation.label,
            dir: installation.dir(),
            lock: &lock,
            python: python_in(&client),
        };
        match install_from(source, &installation.patches, system, &workspace) {
            Ok(()) => return Ok(()),
            Err(error) => errors.push(error),
        }
        errors.extend(go_version::too_old(
            &workspace.dir.join("build"),
            &source.go,
        ));
        cleanup::remove_dir(&workspace.dir).unwrap_or_else(output::warning);
    }
    Err(errors)
}

/// Unpacks Debian packages into `dir/debian`. The package manager keeps `lock` while it lives.
pub fn unpack_debian(
    label: &str,
    dir: &Path,
    lock: &File,
    packages: &[String],
) -> Result<(), InstallError> {
    fs::create_dir_all(dir.join("bin")).map_err(io_error_at(dir))?;
    let workspace = Workspace {
        label,
        dir: dir.to_owned(),
        lock,
        python: None,
    };
    debian::unpack(&workspace, packages).map(drop)
}

/// The absolute path of a Python interpreter in a shell command.
fn python_in(command: &str) -> Option<&str> {
    command.split_whitespace().find(|word| {
        let name = word.rsplit('/').next().unwrap_or_default();
        word.starts_with('/') && name.starts_with("python")
    })
}

/// Waits until no other process installs this version.
fn lock(installation: &Installation) -> Result<File, InstallError> {
    let mut path = installation.dir();
    path.as_mut_os_string().push(".lock");
    let acquire = || {
        fs::create_dir_all(path.parent().unwrap_or(&path))?;
        let file = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(&path)?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => {
                let label = &installation.label;
                output::eprintln(format_args!(
                    "{label}: waiting for another `schism install`"
                ));
                file.lock()?;
            }
            locked => locked?,
        }
        Ok(file)
    };
    acquire().map_err(io_error_at(&path))
}

fn install_from(
    source: &Source,
    selected: &[Patch],
    system: &System,
    workspace: &Workspace,
) -> Result<(), InstallError> {
    let diffs = if source.applies_patches_itself() {
        Vec::new()
    } else {
        patches::parse(selected)?
    };
    let dir = &workspace.dir;
    if dir.exists() {
        fs::remove_dir_all(dir).map_err(io_error_at(dir))?;
    }
    fs::create_dir_all(dir.join("bin")).map_err(io_error_at(dir))?;
    let build = dir.join("build");
    let hidden = (source.build.is_some() || !source.go.is_empty())
        .then(|| system.folder().write_for_build(&build))
        .transpose()
        .map_err(|error| InstallError::Io(build.clone(), io::Error::other(error)))?;
    for name in hidden.iter().flat_map(|hidden| &hidden.too_large) {
        output::eprintln(format_args!(
            "warning: {} is too large to be copied for the build",
            name.display()
        ));
    }
    type Registry = fn(&Workspace, &[String]) -> Result<Digests, InstallError>;
    let registries: [(&[String], Registry); 6] = [
        (&source.maven, registries::maven),
        (&source.conda, registries::conda),
        (&source.pypi, registries::pypi),
        (&source.npm, registries::npm),
        (&source.debian, debian::unpack),
        (&source.go, registries::go),
    ];
    let mut digests = Digests::new();
    for (packages, fetch) in registries {
        if !packages.is_empty() {
            digests.extend(fetch(workspace, packages)?);
        }
    }
    if let Some(url) = &source.archive {
        let checksums = source.checksums.as_deref();
        digests.extend(archive::unpack(workspace, url, checksums, &source.sha256)?);
    }
    let is_absent = |pinned: &&String| !digests.values().any(|it| it.eq_ignore_ascii_case(pinned));
    if let Some(pinned) = source.sha256.iter().find(is_absent) {
        return Err(InstallError::Digest(pinned.clone()));
    }
    patches::apply(workspace, source, &diffs)?;
    for Patch { name, text } in selected {
        digests.insert(format!("{name}{SUFFIX}"), sha256(text.as_bytes()));
    }
    if let Some(script) = &source.build {
        // A script that creates the module itself would fail if it found one.
        if registries::has_go_package(workspace) && !script.contains("go mod init") {
            registries::prepare_go_module(workspace)?;
        }
        let mut shell = tools::find(&["sh"], "install a POSIX shell")?;
        let patch_file = source
            .applies_patches_itself()
            .then(|| patches::PatchFile::write(dir, selected))
            .transpose()?;
        shell.envs(patch_file.iter().map(|it| (VARIABLE, &it.path)));
        shell.args(["-ec", &format!("{ENVIRONMENT}; {script}")]);
        workspace
            .run("`build`", shell.current_dir(&build).env("SOFTWARE", dir))
            .map_err(|error| match error {
                InstallError::Step { .. } => InstallError::Build(error.into()),
                other => other,
            })?;
        patch_file.map_or(Ok(()), |it| it.check_read(selected))?;
    }
    if let Some(hidden) = hidden {
        hidden.remove_unchanged().map_err(io_error_at(&build))?;
    }
    let list = digests
        .iter()
        .map(|(name, digest)| format!("{digest}  {name}\n"));
    let path = dir.join(DIGESTS);
    records::results::write_whole(&path, list.collect::<String>().as_bytes())
        .map_err(|error| InstallError::Io(path, io::Error::other(error)))
}

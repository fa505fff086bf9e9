//! Installs schism, a shell, utilities and `entrypoint` in a container. The host's programs run
//! through the host's dynamic loader, so they need no library of the image.
//!
//! ```text
//! /.schism/host/          the host view
//! /.schism/bin/NAME       a script that runs a host program; last in PATH
//! /.schism/loader/NAME    a link to the loader, which gives the process its name
//! /.schism/programs/NAME  a link to the program, which gives it its argv[0]
//! /.schism/entry/         `entrypoint`; first in PATH
//! ```

use params::shell;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Once;

use super::super::engine::Image;
use super::super::host::HostFiles;
use super::config::Config;

/// Whether this executable is statically linked.
pub(crate) const IS_STATIC: bool = cfg!(target_feature = "crt-static");
pub(crate) const EXECUTABLE: &str = "/.schism/schism";
pub(crate) const SCHISM: &str = "/.schism/bin/schism";
pub(crate) const ENTRYPOINT_MARKER: &str = "/.schism/state/entrypoint";
pub(super) const HOST_VIEW: &str = "/.schism/host";
const BIN: &str = "/.schism/bin";
const LOADER: &str = "/.schism/loader";
const PROGRAMS: &str = "/.schism/programs";
const ENTRY: &str = "/.schism/entry";
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A link to the directory of the host's C library.
const LIB: &str = "/.schism/lib";
/// The interpreter of the scripts. Starting the host's shell takes three arguments, and a `#!` line
/// has room for one. This file contains `#!LOADER --library-path`; the kernel appends the file's own
/// path, which the loader reads as a list that starts with [`LIB`].
const INTERPRETER: &str = "/.schism/lib:/.load";

/// Translates a host path to its location inside a container.
pub(crate) fn host_path_in_container(path: &Path) -> PathBuf {
    Path::new(HOST_VIEW).join(path.strip_prefix("/").unwrap_or(path))
}

/// The loader's search path for the host's programs.
pub(crate) fn library_path(host: &HostFiles) -> String {
    let dirs = host
        .libraries
        .iter()
        .map(|dir| host_path_in_container(dir).display().to_string());
    dirs.collect::<Vec<_>>().join(":")
}

pub(crate) fn search_path(image: &Image) -> String {
    let own = image.env.iter().rfind(|(name, _)| name == "PATH");
    format!(
        "{ENTRY}:{}:{BIN}",
        own.map_or(DEFAULT_PATH, |(_, path)| path)
    )
}

pub(super) fn install_shell_and_utilities(Config { host, image, .. }: &Config) -> io::Result<()> {
    for dir in [BIN, LOADER, PROGRAMS] {
        fs::create_dir_all(dir)?;
    }
    symlink(host_path_in_container(&host.libraries[0]), LIB)?;
    write_executable(INTERPRETER, &format!("#!{LOADER}/sh --library-path\n"))?;
    for (name, path) in &host.tools {
        install_program(host, name, &host_path_in_container(path))?;
    }
    if IS_STATIC {
        symlink(EXECUTABLE, SCHISM)?;
    } else {
        install_program(host, "schism", Path::new(EXECUTABLE))?;
    }
    link_tool_if_missing("sh", "/bin/sh")?;
    fs::create_dir_all(&image.workdir)?;
    let state = Path::new(ENTRYPOINT_MARKER).with_file_name("");
    fs::create_dir_all(&state)?;
    fs::set_permissions(state, Permissions::from_mode(0o777))?;
    // The image's own shell, if it has one, is compatible with its LD_PRELOAD.
    write_executable(
        &format!("{ENTRY}/entrypoint"),
        &format!("#!/bin/sh\n{}", entrypoint_script(image)),
    )
}

pub(super) fn install_python(host: &HostFiles) -> io::Result<()> {
    static INSTALL: Once = Once::new();
    let mut result = Ok(());
    if let Some(python) = &host.python {
        INSTALL.call_once(|| {
            result = install_program(host, "python3", &host_path_in_container(python))
                .and_then(|()| link_tool_if_missing("python3", "/usr/bin/python3"));
        });
    }
    result
}

fn install_program(host: &HostFiles, name: &str, program: &Path) -> io::Result<()> {
    symlink(
        host_path_in_container(&host.loader),
        format!("{LOADER}/{name}"),
    )?;
    symlink(program, format!("{PROGRAMS}/{name}"))?;
    let libraries = shell::quote(&library_path(host));
    let script = format!(
        "#!{INTERPRETER} {PROGRAMS}/sh\n\
         exec {LOADER}/{name} --library-path {libraries} {PROGRAMS}/{name} \"$@\"\n"
    );
    write_executable(&format!("{BIN}/{name}"), &script)
}

/// A script that combines `ENTRYPOINT`, `CMD` and its arguments as the engine's `run` does.
fn entrypoint_script(image: &Image) -> String {
    let mut env: Vec<String> = image
        .non_shell_env()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    if !env.is_empty() {
        env.insert(0, "env".to_owned());
    }
    format!(
        r#"[ $# -gt 0 ] || set -- {cmd}
set -- {entrypoint} "$@"
[ $# -gt 0 ] || {{ echo 'entrypoint: the image has no ENTRYPOINT or CMD: name the program to run' >&2; exit 127; }}
[ -e {ENTRYPOINT_MARKER} ] || : >{ENTRYPOINT_MARKER}
case $PATH in *{ENTRY}:*) PATH=${{PATH%%{ENTRY}:*}}${{PATH#*{ENTRY}:}} ;; esac
cd {workdir} && exec {env} "$@"
"#,
        cmd = shell::join(&image.cmd),
        entrypoint = shell::join(&image.entrypoint),
        workdir = shell::quote(&image.workdir),
        env = shell::join(&env),
    )
}

fn link_tool_if_missing(name: &str, path: &str) -> io::Result<()> {
    let path = Path::new(path);
    if path.exists() {
        return Ok(());
    }
    if path.is_symlink() {
        // The image was stripped of the link's target.
        fs::remove_file(path)?;
    }
    create_parent(path)?;
    symlink(format!("{BIN}/{name}"), path)
}

fn write_executable(path: &str, content: &str) -> io::Result<()> {
    create_parent(Path::new(path))?;
    fs::write(path, content)?;
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

pub(super) fn create_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)
}

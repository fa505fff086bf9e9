//! `schism isolate`: executes a server so that its configuration cannot make it harm the host.
//!
//! An operator's files name production directories, scripts, sockets and hosts, under keys that no
//! importer can all know. The server therefore sees only what [`visible`] lists. The program
//! replaces this process, so faults treat it like any other service.

mod node;
mod privileges;
mod root;
mod visible;
mod workspace;

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};

use super::file_account::Connection;
use support::error::error_text;
use support::output;
use visible::Visible;
use workspace::Workspace;

const HOME: &str = "/tmp";

/// Executes `command` as `user`, who may also read the paths `read`. It returns only to refuse.
///
/// `shared` is empty for a server. For a user's program, it has the program's directory, and the scratch
/// directory that takes its place. `hosts` has further host names, each as `NAME=ADDRESS`.
pub fn exec(
    user: &str,
    read: &[PathBuf],
    shared: &[PathBuf],
    hosts: &[String],
    command: &[OsString],
) -> Result<Infallible> {
    let (program, args) = command.split_first().context("name a program after `--`")?;
    let program = Path::new(program);
    let home = isolate(user, read, shared, hosts, command)
        .with_context(|| format!("refusing to start `{}`", program.display()))?;
    #[expect(clippy::disallowed_methods, reason = "it replaces this process")]
    let error = Command::new(program)
        .args(args)
        .envs([("USER", user), ("LOGNAME", user)])
        .env("HOME", home)
        .env("TMPDIR", HOME)
        .exec();
    Err(anyhow!(
        "cannot execute `{}`: {error}; install it, or pass the directory of its installation with `--read`",
        program.display()
    ))
}

/// Returns the home directory.
fn isolate(
    user: &str,
    read: &[PathBuf],
    shared: &[PathBuf],
    hosts: &[String],
    command: &[OsString],
) -> Result<PathBuf> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_-.".contains(it);
    ensure!(
        !user.is_empty() && user.chars().all(is_allowed),
        "`--user` is {user:?}; use letters, digits, `_`, `-` and `.`"
    );
    let dir = std::env::current_dir().context("cannot read the working directory")?;
    node::require(&dir)?;
    let mut visible = Visible::find(command, read)?;
    let mut account = None;
    if let [original, scratch] = shared {
        let workspace = Workspace::open(original, scratch)?;
        account = Connection::open(&workspace.original, &workspace.scratch);
        visible.add_for_program(command, workspace);
    }
    visible.add_hosts(hosts);
    enter(user, &visible, &dir).map_err(|error| {
        anyhow!(
            "{}; use the local backend on Linux 5.12 or later, with user namespaces and overlayfs enabled",
            error_text(error)
        )
    })?;
    // An assessment gives no tick that depends on the account of files if the host cannot keep one.
    match account {
        Some(account) if cluster::seccomp::can_listen() => {
            account.submit().context("cannot watch its files")?;
        }
        Some(_) => output::warning(
            "this host allows no seccomp listener, so no account shows this program's files",
        ),
        None => {}
    }
    Ok(visible.home.unwrap_or_else(|| HOME.into()))
}

fn enter(user: &str, visible: &Visible, dir: &Path) -> Result<()> {
    // The new root's `/proc` is read-only, so the user is mapped through this one.
    let process = File::open("/proc/self").context("cannot open /proc/self")?;
    let namespaces = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC;
    // Root changes its user last, because it may need its capabilities to reach the paths.
    match unshare(namespaces) {
        Err(Errno::EPERM) => {
            privileges::change_user(&process)?;
            unshare(namespaces).context("cannot create a mount namespace")?;
            root::enter(user, visible, dir)?;
        }
        created => {
            created.context("cannot create a mount namespace")?;
            root::enter(user, visible, dir)?;
            privileges::change_user(&process)?;
        }
    }
    privileges::release_descriptors().context("cannot close the inherited descriptors")?;
    privileges::drop_all().context("cannot drop the privileges")
}

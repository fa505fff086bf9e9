//! The command line of a container engine.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::time::ClockId;
use nix::unistd::Pid;
use tokio::process::{Child, Command};

use super::engine::{is_podman, require_local_engine};
use crate::agent::machine::boot_id;
use crate::clock::read_ns;
use crate::error::Error;
use datapath::tree::start_time;

/// The labels of a container: its controller's process, the boot and the namespaces in which that
/// identifies a process, and the time of creation in seconds.
const LABELS: [&str; 4] = [
    "schism.controller",
    "schism.boot",
    "schism.namespaces",
    "schism.created",
];
/// The age at which a container that was created but never started counts as abandoned.
const ABANDONED_AFTER_S: i64 = 3600;

/// Identifies the process and cluster that own a set of containers.
#[derive(Debug)]
pub(super) struct ContainerOwner {
    /// The controller's process id and start time.
    process: String,
    cluster: u64,
}

impl ContainerOwner {
    pub(super) fn for_new_cluster() -> ContainerOwner {
        static CLUSTERS: AtomicU64 = AtomicU64::new(0);
        let pid = std::process::id();
        ContainerOwner {
            process: format!("{pid}.{}", start_time(pid as i32).unwrap_or_default()),
            cluster: CLUSTERS.fetch_add(1, Ordering::Relaxed),
        }
    }

    pub(super) fn container_name(&self, node: &str) -> String {
        format!("schism-{}-{}-{node}", self.process, self.cluster)
    }

    /// The `run` arguments of every container, which is removed when its first process exits.
    pub(super) fn run_args(&self, node: &str) -> Vec<String> {
        let fixed = [
            "run",
            "--rm",
            "--interactive",
            "--log-driver=none",
            "--network=none",
        ];
        let mut args = fixed.map(str::to_owned).to_vec();
        args.push(format!("--name={}", self.container_name(node)));
        args.push(format!("--hostname={node}"));
        let values = [
            self.process.clone(),
            boot_id(),
            namespace_ids(),
            now_s().to_string(),
        ];
        args.extend(
            LABELS
                .iter()
                .zip(values)
                .map(|(label, value)| format!("--label={label}={value}")),
        );
        args
    }
}

/// The ids of this process's pid and time namespaces, in which pids and start times are meaningful.
fn namespace_ids() -> String {
    let inode =
        |kind| std::fs::metadata(format!("/proc/self/ns/{kind}")).map_or(0, |file| file.ino());
    format!("{}.{}", inode("pid"), inode("time"))
}

fn now_s() -> i64 {
    read_ns(ClockId::CLOCK_REALTIME) / 1_000_000_000
}

/// The option that mounts a path of this host. Unlike `--volume`, it never creates the source.
pub(super) fn bind_mount(source: &Path, target: &Path) -> String {
    let csv_field = |key: &str, path: &Path| {
        let field = format!("{key}={}", path.display());
        if field.contains([',', '"', '\n']) {
            format!("\"{}\"", field.replace('"', "\"\""))
        } else {
            field
        }
    };
    format!(
        "--mount=type=bind,{},{}",
        csv_field("source", source),
        csv_field("target", target)
    )
}

/// Removes containers whose controller is known to be gone, and returns their ids.
///
/// # Errors
/// [`Error::Engine`] if the engine is down or remote, or cannot remove one.
pub async fn sweep(engine: &str) -> Result<Vec<String>, Error> {
    require_local_engine(engine).await?;
    remove_orphans(engine).await
}

pub(super) async fn remove_orphans(engine: &str) -> Result<Vec<String>, Error> {
    let label = |name: &str| {
        if is_podman(engine) {
            format!("|{{{{index .Labels \"{name}\"}}}}")
        } else {
            format!("|{{{{.Label \"{name}\"}}}}")
        }
    };
    let format = format!(
        "{{{{.ID}}}}|{{{{.Names}}}}|{{{{.Status}}}}{}",
        LABELS.map(label).concat()
    );
    let filter = format!("label={}", LABELS[0]);
    let listed = run_for_stdout(
        engine,
        &["ps", "--all", "--filter", &filter, "--format", &format],
    )
    .await?;
    let mut removed = Vec::new();
    for id in listed.lines().filter_map(parse_orphaned_container_id) {
        match run_for_stdout(engine, &["rm", "--force", "--volumes", id]).await {
            Ok(_) => removed.push(id.to_owned()),
            Err(error) => {
                // The engine or another controller may be removing it too.
                let state =
                    run_for_stdout(engine, &["inspect", "--format", "{{.State.Status}}", id]).await;
                if state.is_ok_and(|state| state.trim() != "removing") {
                    return Err(error);
                }
            }
        }
    }
    Ok(removed)
}

/// Parses a line of `ps` output, and returns the container's id if it is orphaned.
fn parse_orphaned_container_id(line: &str) -> Option<&str> {
    let fields: Vec<&str> = line.split('|').collect();
    let [id, name, status, process, its_boot, its_namespaces, created] = fields[..] else {
        return None;
    };
    // A container of an image that was committed from a node inherits the labels, but not the name.
    let (cluster, _node) = name
        .strip_prefix(&format!("schism-{process}-"))?
        .split_once('-')?;
    cluster.parse::<u64>().ok()?;
    if its_boot != boot_id() || its_namespaces != namespace_ids() {
        // Its controller cannot be seen from here.
        let is_old = created
            .parse()
            .is_ok_and(|created: i64| created < now_s() - ABANDONED_AFTER_S);
        return (status.starts_with("Exited") || (status == "Created" && is_old)).then_some(id);
    }
    let (pid, recorded_start) = process.split_once('.')?;
    let pid = pid.parse().ok()?;
    let is_gone = match start_time(pid) {
        Some(start) => start.to_string() != recorded_start,
        // /proc may hide the processes of other users.
        None => kill(Pid::from_raw(pid), None) == Err(Errno::ESRCH),
    };
    is_gone.then_some(id)
}

/// The engine's images whose names start with `prefix`.
///
/// # Errors
/// [`Error::Engine`] if the engine is down or remote.
pub async fn images(engine: &str, prefix: &str) -> Result<Vec<String>, Error> {
    require_local_engine(engine).await?;
    let listed =
        run_for_stdout(engine, &["images", "--format", "{{.Repository}}:{{.Tag}}"]).await?;
    // Podman prefixes local images with `localhost/`.
    let names = listed
        .lines()
        .filter(|line| !line.ends_with(":<none>"))
        .map(|line| {
            line.trim_start_matches("localhost/")
                .trim_end_matches(":latest")
        });
    let names = names.filter(|name| name.starts_with(prefix));
    Ok(names.map(str::to_owned).collect())
}

/// Runs an engine command and returns its standard output.
pub(super) async fn run_for_stdout(engine: &str, args: &[&str]) -> Result<String, Error> {
    let failed = |why: String| Error::Engine {
        command: format!("{engine} {}", args.first().unwrap_or(&"")),
        why,
    };
    #[expect(
        clippy::disallowed_methods,
        reason = "the engine runs on the controller"
    )]
    let output = Command::new(engine)
        .args(args)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .map_err(|error| failed(error.to_string()))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(failed(
        String::from_utf8_lossy(&output.stderr).trim().to_owned(),
    ))
}

/// Spawns a program with a socket as its standard input and output, and returns the other end.
pub(super) fn spawn_with_channel(
    program: &str,
    args: &[String],
    log: &Path,
) -> Result<(Child, StdUnixStream), Error> {
    let failed = || Error::io(format!("run {program}"));
    let (ours, theirs) = StdUnixStream::pair().map_err(failed())?;
    let duplicate = theirs.try_clone().map_err(failed())?;
    #[expect(
        clippy::disallowed_methods,
        reason = "it exits with its container when its channel closes"
    )]
    let mut command = Command::new(program);
    command
        .args(args)
        .stdin(OwnedFd::from(theirs))
        .stdout(OwnedFd::from(duplicate))
        .stderr(File::create(log).map_err(failed())?)
        // Ctrl-C must reach only the controller, which heals faults before it exits.
        .process_group(0);
    let child = command.spawn().map_err(failed())?;
    Ok((child, ours))
}

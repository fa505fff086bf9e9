//! `schism guest`, the init process of a virtual machine. It sets up the node and executes the
//! agent. The virtual machine stops when the agent exits.

use std::convert::Infallible;
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use nix::mount::{MsFlags, mount};
use nix::sys::resource::{Resource, setrlimit};
use nix::unistd::{dup2_stdin, dup2_stdout, execve, sethostname};

use super::config_drive::{CONFIG, GuestConfig, MOUNT_POINT, PROGRAM, SHARED};
use crate::agent::{self, Machine};
use crate::emulation::addresses::node_addr;
use crate::emulation::step::{StepError, StepResult, step};
use crate::emulation::{hosts_file_content, join_network};

/// The hidden subcommand that sets up a node in a virtual machine.
pub(crate) const SUBCOMMAND: &str = "guest";

/// The kernel modules for the guest's network and its channel to the controller.
const MODULES: [&str; 3] = ["virtio_pci", "virtio_net", "virtio_console"];
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The interval and number of polls for the channel's device.
const POLL_PERIOD: Duration = Duration::from_millis(10);
const POLLS: usize = 3000;
/// The limit on open files: systemd's hard limit for services.
const FILES_MAX: u64 = 524_288;

/// The shell command that a guest runs instead of `init`.
pub(super) fn init_command(index: usize) -> String {
    format!(
        "mount -o ro /dev/nvme0n2 {MOUNT_POINT} && exec {MOUNT_POINT}/{PROGRAM} {SUBCOMMAND} {index}"
    )
}

/// Sets this guest up as the node whose index is the argument, and executes the agent.
pub(crate) fn main() -> ExitCode {
    let index = std::env::args().nth(2).and_then(|index| index.parse().ok());
    let Some(index) = index.filter(|_| std::process::id() == 1) else {
        eprintln!("schism guest is an internal command that only schism runs");
        return ExitCode::from(2);
    };
    let Err(failure) = exec_agent(index);
    eprintln!("{failure}");
    ExitCode::FAILURE
}

fn exec_agent(index: usize) -> StepResult<Infallible> {
    let config_drive = Path::new(MOUNT_POINT);
    let config = fs::read(config_drive.join(CONFIG));
    let config: GuestConfig = step(
        "read the node's configuration",
        config.and_then(|json| Ok(serde_json::from_slice(&json)?)),
    )?;
    let (name, dir) = &config.nodes[index];
    step("set up the guest", mount_kernel_filesystems())?;
    load_modules()?;
    step("set the host name", sethostname(name))?;
    let names = config.nodes.iter().map(|(name, _)| name.as_str());
    step(
        "write the nodes' hosts file",
        fs::write("/etc/hosts", hosts_file_content(names)),
    )?;
    join_network(index, config.nodes.len())?;
    let program = config_drive.join(PROGRAM);
    step(
        "bind-mount the schism executable",
        bind_mount(&program, &config.program),
    )?;
    let shared = File::open(config_drive.join(SHARED));
    let unpacked = shared.and_then(|shared| tar::Archive::new(shared).unpack("/"));
    step("extract the shared files", unpacked)?;
    step("create the node's directory", fs::create_dir_all(dir))?;
    step("enter the node's directory", std::env::set_current_dir(dir))?;
    let channel = step("open the channel", open_channel())?;
    step("pass the channel", dup2_stdin(&channel))?;
    step("pass the channel", dup2_stdout(channel))?;

    let machine = Machine::Own {
        controllers_boot: config.controllers_boot,
    };
    let addr = IpAddr::V4(node_addr(index));
    let args = agent::agent_args(name, addr, agent::STDIO, dir, &machine);
    let argv = agent::to_exec_argv(args)?;
    let env = [format!("PATH={PATH}"), "HOME=/root".to_owned()];
    let env: Result<Vec<_>, _> = env.into_iter().map(CString::new).collect();
    let env = step("build the agent's environment", env)?;
    step("execute the agent", execve(c"/proc/self/exe", &argv, &env))
}

/// Mounts the file systems that programs expect, other than `/dev`, and raises the limit on open files.
///
/// # Errors
/// If a mount fails, with its path.
pub fn mount_kernel_filesystems() -> io::Result<()> {
    let kinds = ["proc", "sysfs", "tmpfs", "devpts", "tmpfs"];
    for (kind, at) in kinds
        .into_iter()
        .zip(["/proc", "/sys", "/run", "/dev/pts", "/dev/shm"])
    {
        fs::create_dir_all(at)?;
        let mounted = mount(Some(kind), at, Some(kind), MsFlags::empty(), None::<&str>);
        mounted.map_err(|error| io::Error::other(format!("mount {at}: {error}")))?;
    }
    Ok(setrlimit(Resource::RLIMIT_NOFILE, FILES_MAX, FILES_MAX)?)
}

fn load_modules() -> StepResult<()> {
    #[expect(clippy::disallowed_methods, reason = "there is no agent yet")]
    let mut modprobe = Command::new("/sbin/modprobe");
    let loaded = modprobe.arg("-a").args(MODULES).env("PATH", PATH).status();
    if step("run modprobe", loaded)?.success() {
        Ok(())
    } else {
        Err(StepError::Check("cannot load kernel modules".to_owned()))
    }
}

/// Bind-mounts a file, and creates the mount point if necessary.
fn bind_mount(file: &Path, at: &Path) -> io::Result<()> {
    if let Some(dir) = at.parent() {
        fs::create_dir_all(dir)?;
    }
    File::options().create(true).append(true).open(at)?;
    let none: Option<&str> = None;
    Ok(mount(Some(file), at, none, MsFlags::MS_BIND, none)?)
}

/// Opens the channel, which appears some time after its module was loaded.
fn open_channel() -> io::Result<File> {
    let find = || -> io::Result<Option<PathBuf>> {
        for entry in fs::read_dir("/dev")? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("vport") {
                return Ok(Some(entry.path()));
            }
        }
        Ok(None)
    };
    for _ in 0..POLLS {
        if let Some(port) = find()? {
            return File::options().read(true).write(true).open(port);
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "there is no runtime here, and nothing else to do"
        )]
        std::thread::sleep(POLL_PERIOD);
    }
    Err(io::Error::new(
        io::ErrorKind::NotFound,
        "timed out waiting for the device",
    ))
}

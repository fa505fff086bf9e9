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

use super::config_drive::{GuestConfig, MOUNTED, PROGRAM, SHARED, TICKET};
use crate::agent::{self, Machine};
use crate::emulation::addresses::node_addr;
use crate::emulation::step::{Step, StepError, step};
use crate::emulation::{hosts, join_network};

/// The hidden subcommand by which a program makes a node of a virtual machine.
pub(crate) const SUBCOMMAND: &str = "guest";

/// What a guest needs of its kernel beside its disk: its network, and the channel to the
/// controller.
const MODULES: [&str; 3] = ["virtio_pci", "virtio_net", "virtio_console"];
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// How often it is looked whether the channel is there, and how many times.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
const LOOKS: usize = 3000;
/// How many files a program may have open, as a service of systemd.
const FILES_MAX: u64 = 524_288;

/// What the shell of a guest executes in place of an `init`.
pub(super) fn first_command(index: usize) -> String {
    format!("mount -o ro /dev/nvme0n2 {MOUNTED} && exec {MOUNTED}/{PROGRAM} {SUBCOMMAND} {index}")
}

/// Makes this machine the node with the given place.
#[must_use]
pub(crate) fn main() -> ExitCode {
    let index = std::env::args().nth(2).and_then(|index| index.parse().ok());
    let Some(index) = index.filter(|_| std::process::id() == 1) else {
        eprintln!("schism guest is an internal command that only schism runs");
        return ExitCode::from(2);
    };
    let Err(failure) = become_node(index);
    eprintln!("{failure}");
    ExitCode::FAILURE
}

fn become_node(index: usize) -> Step<Infallible> {
    let luggage = Path::new(MOUNTED);
    let ticket = fs::read(luggage.join(TICKET));
    let ticket: GuestConfig = step(
        "read the node's configuration",
        ticket.and_then(|json| Ok(serde_json::from_slice(&json)?)),
    )?;
    let (name, dir) = &ticket.nodes[index];
    for (kind, at) in [("proc", "/proc"), ("sysfs", "/sys"), ("tmpfs", "/run")] {
        put(kind, at)?;
    }
    for (kind, at) in [("devpts", "/dev/pts"), ("tmpfs", "/dev/shm")] {
        step("create a directory", fs::create_dir_all(at))?;
        put(kind, at)?;
    }
    load_modules()?;
    step("set the host name", sethostname(name))?;
    let names = ticket.nodes.iter().map(|(name, _)| name.as_str());
    step(
        "write the nodes' hosts file",
        fs::write("/etc/hosts", hosts(names)),
    )?;
    join_network(index, ticket.nodes.len())?;
    let program = luggage.join(PROGRAM);
    step(
        "bind-mount the schism executable",
        bind(&program, &ticket.program),
    )?;
    let shared = File::open(luggage.join(SHARED));
    let unpacked = shared.and_then(|shared| tar::Archive::new(shared).unpack("/"));
    step("extract the shared files", unpacked)?;
    step("create the node's directory", fs::create_dir_all(dir))?;
    step("enter the node's directory", std::env::set_current_dir(dir))?;
    step(
        "raise the open file limit",
        setrlimit(Resource::RLIMIT_NOFILE, FILES_MAX, FILES_MAX),
    )?;
    let channel = step("open the channel", open_channel())?;
    step(
        "pass the channel",
        channel.try_clone().and_then(|copy| Ok(dup2_stdin(copy)?)),
    )?;
    step("pass the channel", dup2_stdout(channel))?;

    let machine = Machine::Own {
        controllers_boot: ticket.controllers_boot,
    };
    let addr = IpAddr::V4(node_addr(index));
    let args = agent::args(name, addr, agent::STDIO, dir, &machine);
    let argv = agent::argv(args)?;
    let env = [format!("PATH={PATH}"), "HOME=/root".to_owned()];
    let env: Result<Vec<_>, _> = env.into_iter().map(CString::new).collect();
    let env = step("build the agent's environment", env)?;
    step("execute the agent", execve(c"/proc/self/exe", &argv, &env))
}

fn put(kind: &str, at: &str) -> Step<()> {
    let none: Option<&str> = None;
    let mounted = mount(Some(kind), at, Some(kind), MsFlags::empty(), none);
    step(&format!("mount {at}"), mounted)
}

fn load_modules() -> Step<()> {
    #[expect(clippy::disallowed_methods, reason = "there is no agent yet")]
    let mut modprobe = Command::new("/sbin/modprobe");
    let loaded = modprobe.arg("-a").args(MODULES).env("PATH", PATH).status();
    match step("run modprobe", loaded)?.success() {
        true => Ok(()),
        false => Err(StepError::Seen("cannot load kernel modules".to_owned())),
    }
}

/// Lets a file be seen at another path.
fn bind(file: &Path, at: &Path) -> io::Result<()> {
    if let Some(folder) = at.parent() {
        fs::create_dir_all(folder)?;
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
    for _ in 0..LOOKS {
        if let Some(port) = find()? {
            return File::options().read(true).write(true).open(port);
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "there is no runtime here, and nothing else to do"
        )]
        std::thread::sleep(LOOK_AGAIN);
    }
    Err(io::Error::new(
        io::ErrorKind::NotFound,
        "timed out waiting for the device",
    ))
}

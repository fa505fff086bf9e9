//! The first process of a container. It adds what the image lacks, runs the agent or a shell, and
//! finally returns the mounted files to their owner.

mod host_view;
mod ownership;
pub(super) mod tools;
mod user;

use std::io::{self, Write};
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::wait;
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

pub(super) use self::host_view::mounts_below;
use self::ownership::Owner;
pub(crate) use self::user::Identity;
use self::user::User;
use super::engine::Image;
use super::host::HostFiles;
use crate::clock::monotonic_ns;
use crate::emulation::step::{Step, StepError, step};

/// The hidden subcommand for a node; it takes the agent's arguments.
pub(crate) const NODE: &str = "container-node";
/// The hidden subcommand for a one-off container; it takes a time limit in milliseconds and a
/// shell's arguments.
pub(crate) const SHELL: &str = "container-shell";
/// The hidden subcommand that runs a script in the host view.
pub(crate) const HOST_SHELL: &str = "container-host-shell";

pub(super) const CONFIG_VARIABLE: &str = "SCHISM_CONTAINER";
const CONFIG_FILE: &str = "/.schism/config.json";
/// Bounds the life of a container whose engine does not close its input.
const NETWORK_WITHIN_NS: u64 = 120_000_000_000;

/// What the controller tells a container.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Config {
    pub image: Image,
    pub host: HostFiles,
    pub dir: PathBuf,
    pub shared: Vec<PathBuf>,
    /// Whether the container may mount the host view.
    pub has_host_view: bool,
}

impl Config {
    /// The host's directories that are mounted writable, under their own paths.
    pub(super) fn writable(&self) -> impl Iterator<Item = &Path> {
        self.shared.iter().chain([&self.dir]).map(PathBuf::as_path)
    }
}

/// The container that this process is the first process of.
pub(crate) struct Container {
    config: Config,
    user: User,
    owner: Owner,
}

static CURRENT: OnceLock<Container> = OnceLock::new();

impl Container {
    /// `None` on other backends.
    pub(crate) fn current() -> Option<&'static Container> {
        CURRENT.get()
    }

    /// The environment that the engine would give the image's program; later entries win.
    pub(crate) fn env(&self) -> Vec<(&str, String)> {
        let image = &self.config.image;
        let mut env = vec![("HOME", self.user.home.clone())];
        env.extend(std::env::var("HOSTNAME").map(|name| ("HOSTNAME", name)));
        env.extend(
            image
                .env
                .iter()
                .map(|(name, value)| (name.as_str(), value.clone())),
        );
        env.push(("PATH", tools::search_path(image)));
        env
    }

    /// The identity of services and hooks. Their user gets the files that schism has created.
    pub(crate) fn prepare_service(&self) -> io::Result<Identity<'_>> {
        ownership::lend(&self.config, self.owner, &self.user)?;
        Ok(Identity::Service(&self.user))
    }

    /// Supplies the host's Python to a hook that calls it. This is not done at startup, where the
    /// image's own programs would find it.
    pub(crate) fn prepare_hook(&self, script: &str) -> io::Result<()> {
        if script.contains("python3") {
            tools::install_python(&self.config.host)?;
        }
        Ok(())
    }

    fn set_up() -> Step<&'static Container> {
        let (1, Ok(json)) = (std::process::id(), std::env::var(CONFIG_VARIABLE)) else {
            return Err(StepError::Seen(
                "this is an internal command that only schism runs".to_owned(),
            ));
        };
        let config: Config = step("read the configuration", serde_json::from_str(&json))?;
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let user = User::resolve(
            &config.image.user,
            &read("/etc/passwd"),
            &read("/etc/group"),
        );
        let user = step("resolve the image's USER", user)?;
        let owner = step("read the node's directory", Owner::of(&config.dir))?;
        step("store the configuration", std::fs::write(CONFIG_FILE, json))?;
        step("install a shell and utilities", tools::install(&config))?;
        step("mount the host view", host_view::complete(&config))?;
        step(
            "make the node's directory reachable",
            ownership::open_parents(&config),
        )?;
        Ok(CURRENT.get_or_init(|| Container {
            config,
            user,
            owner,
        }))
    }

    /// Sets the container up, does its work and cleans up.
    fn run(work: fn(&Container) -> Step<ExitCode>) -> Step<ExitCode> {
        let container = Container::set_up()?;
        let exit = work(container);
        // As pid 1, this reaches exactly the container's processes. It fails if there are none.
        let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
        let detached = host_view::unmount_below(&container.config.dir);
        while wait() != Err(Errno::ECHILD) {}
        let restored = ownership::restore(&container.config, container.owner);
        step(
            "return the node's files to their owner",
            detached.and(restored),
        )?;
        exit
    }
}

/// Runs one of the hidden subcommands.
pub(crate) fn main(subcommand: &str) -> ExitCode {
    let result = match subcommand {
        NODE => Container::run(|_| node()),
        SHELL => Container::run(shell),
        _ => host_shell(),
    };
    result.unwrap_or_else(|error| {
        eprintln!("{subcommand}: {error}");
        ExitCode::FAILURE
    })
}

/// Tells the controller that the container runs, waits for the switch and becomes the agent.
fn node() -> Step<ExitCode> {
    step("write to the controller", io::stdout().write_all(b"\n"))?;
    let addr = std::env::args().nth(3).unwrap_or_default();
    let (input, deadline_ns) = (io::stdin(), monotonic_ns() + NETWORK_WITHIN_NS);
    // Without any route, the kernel lets a socket bind to any address, but not connect.
    let reach = || {
        UdpSocket::bind((addr.as_str(), 0)).and_then(|socket| socket.connect(socket.local_addr()?))
    };
    while reach().is_err() {
        // The controller sends nothing before the agent is ready, so any event is the end of input.
        let closed = poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], 10_u8) == Ok(1);
        if closed || monotonic_ns() > deadline_ns {
            return Err(StepError::Seen(
                "the controller did not connect the network".to_owned(),
            ));
        }
    }
    Ok(crate::agent::main())
}

#[expect(
    clippy::disallowed_methods,
    reason = "the shell ends with its container"
)]
fn sh() -> Command {
    Command::new("/bin/sh")
}

fn shell(container: &Container) -> Step<ExitCode> {
    let mut command = sh();
    command
        .args(std::env::args_os().skip(3))
        .env_remove(CONFIG_VARIABLE);
    let is_unset = |name: &str| std::env::var_os(name).is_none_or(|value| value.is_empty());
    command.envs(
        container
            .env()
            .into_iter()
            .filter(|(name, _)| is_unset(name)),
    );
    // SAFETY: `assume` makes only system calls.
    unsafe { command.pre_exec(|| Ok(Identity::Harness.assume()?)) };
    let limit_ms = step(
        "read the time limit",
        std::env::args().nth(2).unwrap_or_default().parse(),
    )?;
    let (sender, exited) = mpsc::channel();
    std::thread::spawn(move || sender.send(command.status()));
    let status = step(
        "wait for /bin/sh",
        exited.recv_timeout(Duration::from_millis(limit_ms)),
    )?;
    let status = step("run /bin/sh", status)?;
    Ok(ExitCode::from(status.code().unwrap_or(1) as u8))
}

fn host_shell() -> Step<ExitCode> {
    let json = step("read the configuration", std::fs::read(CONFIG_FILE))?;
    let config: Config = step("read the configuration", serde_json::from_slice(&json))?;
    let mut command = sh();
    // Variables such as JAVA_HOME describe the image. One with another value is a secret.
    for (name, value) in &config.image.env {
        if std::env::var(name).as_ref() == Ok(value) {
            command.env_remove(name);
        }
    }
    command.envs(crate::agent::shim::FIXED.iter().copied());
    command
        .env("PATH", &config.host.search_path)
        .env("HOME", &config.host.home);
    step("enter the host view", host_view::enter())?;
    step(
        "run the host's /bin/sh",
        Err(command.arg("-c").args(std::env::args_os().skip(2)).exec()),
    )
}

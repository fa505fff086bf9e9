//! The first process of a container. It adds what the image lacks, runs the agent or a shell, and
//! finally returns the mounted files to their owner.

pub(super) mod config;
pub(crate) mod container;
mod host_view;
mod ownership;
pub(super) mod tools;
pub(crate) mod user;

use std::io::{self, Write};
use std::net::UdpSocket;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, poll};

use self::config::{CONFIG_FILE, CONFIG_VARIABLE, Config};
use self::container::Container;
use self::user::Identity;
use crate::clock::monotonic_ns;
use crate::emulation::step::{StepError, StepResult, step};

/// The hidden subcommand for a node; it takes the agent's arguments.
pub(crate) const NODE: &str = "container-node";
/// The hidden subcommand for a one-off container; it takes a time limit in milliseconds and a
/// shell's arguments.
pub(crate) const SHELL: &str = "container-shell";
/// The hidden subcommand that runs a script in a chroot with the host's programs.
pub(crate) const HOST_SHELL: &str = "container-host-shell";

/// The timeout for the network to appear. It ends a container whose engine never closes its input.
const NETWORK_WITHIN_NS: u64 = 120_000_000_000;

pub(crate) fn main(subcommand: &str) -> ExitCode {
    let result = match subcommand {
        NODE => Container::set_up_and_run(|_| run_node()),
        SHELL => Container::set_up_and_run(run_shell),
        _ => run_host_shell(),
    };
    result.unwrap_or_else(|error| {
        eprintln!("{subcommand}: {error}");
        ExitCode::FAILURE
    })
}

/// Signals the controller that the container is running, waits for the network, and runs the agent.
fn run_node() -> StepResult<ExitCode> {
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
            return Err(StepError::Check(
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
fn shell_command() -> Command {
    Command::new("/bin/sh")
}

fn run_shell(container: &Container) -> StepResult<ExitCode> {
    let mut command = shell_command();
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

fn run_host_shell() -> StepResult<ExitCode> {
    let json = step("read the configuration", std::fs::read(CONFIG_FILE))?;
    let config: Config = step("read the configuration", serde_json::from_slice(&json))?;
    let mut command = shell_command();
    // Variables such as JAVA_HOME describe the image. One with another value is a secret.
    for (name, value) in &config.image.env {
        if std::env::var(name).as_ref() == Ok(value) {
            command.env_remove(name);
        }
    }
    command.envs(crate::agent::shim::FIXED_ENV.iter().copied());
    command
        .env("PATH", &config.host.search_path)
        .env("HOME", &config.host.home);
    step("enter the host view", host_view::chroot_into_host_view())?;
    step(
        "run the host's /bin/sh",
        Err(command.arg("-c").args(std::env::args_os().skip(2)).exec()),
    )
}

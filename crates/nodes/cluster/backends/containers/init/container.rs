//! The container that this process runs in: setup, cleanup, and the identity of its services.

use std::io;
use std::process::ExitCode;
use std::sync::OnceLock;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::wait;
use nix::unistd::Pid;

use super::config::{CONFIG_FILE, CONFIG_VARIABLE, Config};
use super::ownership::{self, FileOwner};
use super::user::{Identity, User};
use super::{host_view, tools};
use crate::emulation::step::{StepError, StepResult, step};

/// The container in which this process is pid 1.
pub(crate) struct Container {
    config: Config,
    user: User,
    owner: FileOwner,
}

static CURRENT: OnceLock<Container> = OnceLock::new();

impl Container {
    /// The current container; `None` on other backends.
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

    /// Gives schism's files to the image's user, and returns the identity for services and hooks.
    pub(crate) fn prepare_service_identity(&self) -> io::Result<Identity<'_>> {
        ownership::chown_to_image_user(&self.config, self.owner, &self.user)?;
        Ok(Identity::Service(&self.user))
    }

    /// Installs the host's Python if a hook script mentions it. Doing so at startup would expose it
    /// to the image's own programs.
    pub(crate) fn install_python_if_used(&self, script: &str) -> io::Result<()> {
        if script.contains("python3") {
            tools::install_python(&self.config.host)?;
        }
        Ok(())
    }

    fn set_up() -> StepResult<&'static Container> {
        let (1, Ok(json)) = (std::process::id(), std::env::var(CONFIG_VARIABLE)) else {
            return Err(StepError::Check(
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
        let owner = step("read the node's directory", FileOwner::of(&config.dir))?;
        step("store the configuration", std::fs::write(CONFIG_FILE, json))?;
        step(
            "install a shell and utilities",
            tools::install_shell_and_utilities(&config),
        )?;
        step("mount the host view", host_view::mount_node_files(&config))?;
        step(
            "make the node's directory reachable",
            ownership::make_parents_searchable(&config),
        )?;
        Ok(CURRENT.get_or_init(|| Container {
            config,
            user,
            owner,
        }))
    }

    /// Sets the container up, runs `work` and cleans up.
    pub(super) fn set_up_and_run(
        work: fn(&Container) -> StepResult<ExitCode>,
    ) -> StepResult<ExitCode> {
        let container = Container::set_up()?;
        let exit = work(container);
        // As pid 1, this reaches exactly the container's processes. It fails if there are none.
        let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
        let detached = host_view::unmount_below(&container.config.dir);
        while wait() != Err(Errno::ECHILD) {}
        let restored = ownership::restore_ownership(&container.config, container.owner);
        step(
            "return the node's files to their owner",
            detached.and(restored),
        )?;
        exit
    }
}

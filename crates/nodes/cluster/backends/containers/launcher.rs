//! Builds the `run` command lines for nodes, one-off shells and the switch.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::command::{ContainerOwner, bind_mount};
use super::engine::Image;
use super::host::HostFiles;
use super::init::config::{CONFIG_VARIABLE, Config};
use super::init::{self, tools};
use super::privileges::Privileges;
use crate::backends::files::own_program;
use crate::emulation::attach;
use crate::error::Error;
use crate::spec::Engine;

/// Starts containers in which schism and shell scripts work, whatever the image contains.
#[derive(Debug, Clone)]
pub struct ContainerLauncher {
    pub(super) engine: String,
    pub(super) image: Image,
    pub(super) exe: PathBuf,
    host: HostFiles,
    pub(super) privileges: Privileges,
}

impl ContainerLauncher {
    /// The path of schism in a container.
    pub const SCHISM: &str = tools::SCHISM;
    /// The command that runs a script, given as its argument, with the host's programs.
    pub const HOST_SHELL: [&str; 2] = [Self::SCHISM, init::HOST_SHELL];
    /// The file that exists once `entrypoint` has run in a container.
    pub const ENTRYPOINT_MARKER: &str = tools::ENTRYPOINT_MARKER;

    /// Resolves the image. `exe` is as in [`ClusterSpec`](crate::ClusterSpec).
    ///
    /// # Errors
    /// As [`Engine::inspect`].
    pub async fn new(engine: &Engine, exe: Option<PathBuf>) -> Result<Self, Error> {
        let (image, host) = tokio::try_join!(engine.inspect(), HostFiles::find())?;
        let exe = exe.map_or_else(own_program, Ok);
        Ok(Self {
            engine: engine.command.clone(),
            image,
            exe: exe.map_err(Error::io("find the schism executable"))?,
            host,
            privileges: Privileges::UNCONFINED,
        })
    }

    /// Limits containers to these privileges, plus any that the image and the host require.
    #[must_use]
    pub fn with_privileges(mut self, mut privileges: Privileges) -> Self {
        // Without it, root cannot inspect the processes of other users.
        privileges.tracing |= !self.image.runs_as_root();
        // Only the container itself can make these read-only.
        privileges.host_view |= self.host.has_writable_submounts();
        self.privileges = privileges;
        self
    }

    /// A launcher with the same settings for another image.
    pub(super) async fn with_image(mut self, image: &str) -> Result<Self, Error> {
        let (command, image) = (self.engine.clone(), image.to_owned());
        self.image = Engine { command, image }.inspect().await?;
        let privileges = self.privileges;
        Ok(self.with_privileges(privileges))
    }

    /// The command line that runs a shell in a new container, in `dir` and with the named
    /// environment variables passed through. Append the shell's arguments. The container exits
    /// after `within` at the latest, even if the caller has died.
    pub fn shell<'a>(
        &self,
        dir: &Path,
        within: Duration,
        variables: impl Iterator<Item = &'a str>,
    ) -> Vec<String> {
        let mut args = vec![self.engine.clone()];
        args.extend(ContainerOwner::for_new_cluster().run_args("shell"));
        args.extend(self.init_container_options(dir, &[]));
        args.extend(variables.map(|name| format!("--env={name}")));
        args.extend(self.subcommand_args(init::SHELL));
        args.push(within.as_millis().to_string());
        args
    }

    /// The options of a container whose first process is [`init`].
    pub(super) fn init_container_options(&self, dir: &Path, shared: &[PathBuf]) -> Vec<String> {
        let config = Config {
            image: self.image.clone(),
            host: self.host.clone(),
            dir: dir.to_owned(),
            shared: shared.to_vec(),
            has_host_view: self.privileges.host_view,
        };
        let json = serde_json::to_string(&config).unwrap_or_default();
        let mut args: Vec<String> = config
            .writable_dirs()
            .map(|path| bind_mount(path, path))
            .collect();
        args.extend([
            format!("--workdir={}", dir.display()),
            format!("--env={}={json}", CONFIG_VARIABLE),
            format!("--env=PATH={}", tools::search_path(&self.image)),
            "--init=false".to_owned(),
        ]);
        args.extend(
            self.privileges
                .engine_options()
                .into_iter()
                .map(str::to_owned),
        );
        args
    }

    /// The engine's arguments for a switch in a container.
    pub(super) fn switch_container_args(&self, controller: &ContainerOwner) -> Vec<String> {
        let mut args = controller.run_args("switch");
        let options = [
            "--pid=host",
            "--cap-add=NET_ADMIN",
            "--cap-add=NET_RAW",
            "--cap-add=SYS_NICE",
            // It disables IPv6 on its devices through /proc/sys.
            "--security-opt=systempaths=unconfined",
        ];
        // It enters the network namespaces of the nodes, and runs none of the image's programs.
        let options = options
            .into_iter()
            .chain(Privileges::UNCONFINED.engine_options());
        args.extend(options.map(str::to_owned));
        args.extend(self.subcommand_args(attach::SUBCOMMAND));
        args
    }

    /// The trailing `run` arguments that execute a schism subcommand as root.
    pub(super) fn subcommand_args(&self, subcommand: &str) -> Vec<String> {
        let options = [
            "--user=0:0",
            "--no-healthcheck",
            // Creating files in the image's layer is slow with some storage drivers.
            "--tmpfs=/.schism:exec,mode=755",
            // The image's libraries may not fit the host's C library. Services get the value back.
            "--env=LD_PRELOAD=",
        ];
        let mut args = options.map(str::to_owned).to_vec();
        let mounts = self
            .host
            .mounts
            .iter()
            .map(|path| bind_mount(path, &tools::host_path_in_container(path)));
        let exe = bind_mount(&self.exe, Path::new(tools::EXECUTABLE));
        args.extend(mounts.chain([exe]).map(|mount| mount + ",readonly"));
        let mut command = vec![tools::EXECUTABLE.to_owned(), subcommand.to_owned()];
        if !tools::IS_STATIC {
            let loader = tools::host_path_in_container(&self.host.loader)
                .display()
                .to_string();
            let libraries = tools::library_path(&self.host);
            command.splice(..0, [loader, "--library-path".to_owned(), libraries]);
        }
        args.push(format!("--entrypoint={}", command.remove(0)));
        // A tag may move to another image while the nodes start.
        args.push(self.image.id.clone());
        args.extend(command);
        args
    }
}

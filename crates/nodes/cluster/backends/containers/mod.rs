//! The container backend: each node is a Docker or Podman container, created through the engine's
//! CLI. Its first process (`init/`) prepares it and becomes the agent, whose standard input and
//! output are the channel.
//!
//! Containers start without a network. The switch then adds a device to each (see
//! `../../emulation/attach.rs`), so network faults need no tools, privileges or rules in the image.
//!
//! When the controller dies, the engine closes the agents' input. They kill their processes and
//! exit, and the engine removes the containers. Any leftover container carries the controller's
//! label, and [`sweep`] removes it.

mod command;
mod engine;
mod host;
pub(crate) mod init;
mod launcher;
pub(crate) mod privileges;

use std::collections::BTreeMap;
use std::net::{IpAddr, Shutdown};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nix::unistd::geteuid;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::Child;

use self::command::{ContainerOwner, remove_orphans, run_for_stdout, spawn_with_channel};
pub use self::command::{images, sweep};
pub use self::engine::Image;
pub use self::launcher::ContainerLauncher;
pub use self::privileges::Privileges;
use super::emulated::Emulated;
use super::files::log_tail;
use super::local::into_async_socket;
use crate::agent::{self, Machine};
use crate::backend::DESTROY_LIMIT;
use crate::backend::{Fabric, Nodes};
use crate::channel::{Peer, PeerEvent};
use crate::cluster::Cluster;
use crate::emulation::addresses::node_addr;
use crate::emulation::attach;
use crate::emulation::protocol::{Attach, AttachNode};
use crate::error::Error;
use crate::node::{CreatedNode, Node};
use crate::spec::{ClusterSpec, Engine, NodeNeeds};
use crate::stderr;

pub(crate) async fn create(
    spec: &ClusterSpec,
    engine: &Engine,
    needs: &NodeNeeds,
) -> Result<Cluster, Error> {
    let launcher = ContainerLauncher::new(engine, spec.exe.clone()).await?;
    let launcher = launcher.with_privileges(needs.privileges.with_actions(&needs.actions));
    let mut other_images = BTreeMap::new();
    for (node, image) in &needs.images {
        other_images.insert(node.clone(), launcher.clone().with_image(image).await?);
    }
    let mut containers = Containers {
        launcher,
        other_images,
        controller: ContainerOwner::for_new_cluster(),
        names: Vec::new(),
        switch: None,
        channels: Vec::new(),
        children: Vec::new(),
    };
    // A leftover that cannot be removed does not affect this cluster; `schism clean` reports it.
    let (started, _) = tokio::join!(
        containers.start(spec, needs),
        remove_orphans(&engine.command)
    );
    match started {
        Ok(made) => Cluster::assemble(Box::new(containers), made).await,
        Err(error) => {
            if let Err(cleanup) = containers.destroy().await {
                stderr::log(format_args!(
                    "warning: containers may remain; `schism clean` removes them: {cleanup}"
                ));
            }
            Err(error)
        }
    }
}

fn startup_exit_error(name: String, log: &Path) -> Error {
    Error::Container {
        name,
        why: format!("exited during startup{}", log_tail(log)),
    }
}

#[derive(Debug)]
struct Containers {
    launcher: ContainerLauncher,
    /// The launchers of nodes that use a different image.
    other_images: BTreeMap<String, ContainerLauncher>,
    controller: ContainerOwner,
    names: Vec<String>,
    switch: Option<Arc<Emulated>>,
    /// Duplicates of the controller's channel ends, shut down to stop the agents and the switch.
    channels: Vec<StdUnixStream>,
    /// The switch, and the engine's CLI processes, each of which runs as long as its container.
    children: Vec<Child>,
}

impl Containers {
    fn launcher_of(&self, node: &str) -> &ContainerLauncher {
        self.other_images.get(node).unwrap_or(&self.launcher)
    }

    async fn start(
        &mut self,
        spec: &ClusterSpec,
        needs: &NodeNeeds,
    ) -> Result<Vec<CreatedNode>, Error> {
        let dir = std::fs::create_dir_all(&spec.dir).and_then(|()| spec.dir.canonicalize());
        let dir = dir.map_err(Error::io("create the cluster's directory"))?;
        let engine = self.launcher.engine.clone();
        let log_of = |node: &str| dir.join(format!("{node}.agent.log"));
        let mut made = Vec::new();
        for (index, node) in spec.nodes.iter().enumerate() {
            let (node_dir, addr) = (dir.join(node), IpAddr::V4(node_addr(index)));
            std::fs::create_dir_all(&node_dir).map_err(Error::io("create a node's directory"))?;
            let mut args = self.controller.run_args(node);
            for (index, other) in spec.nodes.iter().enumerate() {
                let aliases = needs.host_names.get(other).into_iter().flatten();
                let names = std::iter::once(other).chain(aliases);
                args.extend(names.map(|name| format!("--add-host={name}:{}", node_addr(index))));
            }
            let launcher = self.launcher_of(node);
            args.extend(launcher.init_container_options(&node_dir, &spec.shared));
            args.extend(launcher.subcommand_args(init::NODE));
            let agent_args = agent::agent_args(
                node,
                addr,
                agent::STDIO,
                &node_dir.to_string_lossy(),
                &Machine::Shared,
            );
            args.extend(agent_args.into_iter().skip(1));
            self.names.push(self.controller.container_name(node));
            made.push(CreatedNode {
                name: node.clone(),
                addr,
                dir: node_dir,
                copies: None,
                channel: self.spawn(&engine, &args, &log_of(node))?,
            });
        }
        let switch_log = dir.join("switch.log");
        let switch = self.spawn_switch(&switch_log)?;
        for node in &mut made {
            // A container writes one byte when it runs.
            let running = node.channel.read_u8().await;
            running.map_err(|_| startup_exit_error(node.name.clone(), &log_of(&node.name)))?;
        }
        let pids = self.container_pids(made.len()).await?;
        self.attach_to_switch(spec, pids, switch, &switch_log)
            .await?;
        Ok(made)
    }

    fn spawn(&mut self, program: &str, args: &[String], log: &Path) -> Result<UnixStream, Error> {
        let (child, channel) = spawn_with_channel(program, args, log)?;
        let ours = channel.try_clone();
        self.children.push(child);
        self.channels.push(channel);
        into_async_socket(ours.map_err(Error::io("duplicate a channel"))?)
    }

    /// Starts the network switch with root privileges: directly, in rootless Podman's user
    /// namespace, or in a container.
    fn spawn_switch(&mut self, log: &Path) -> Result<UnixStream, Error> {
        let engine = self.launcher.engine.clone();
        let exe = self.launcher.exe.display().to_string();
        if geteuid().is_root() {
            self.spawn(&exe, &[attach::SUBCOMMAND.to_owned()], log)
        } else if engine::is_podman(&engine) {
            self.spawn(
                &engine,
                &["unshare", &exe, attach::SUBCOMMAND].map(str::to_owned),
                log,
            )
        } else {
            self.names.push(self.controller.container_name("switch"));
            self.spawn(
                &engine,
                &self.launcher.switch_container_args(&self.controller),
                log,
            )
        }
    }

    /// The host pid of the first process in each node's container.
    async fn container_pids(&self, nodes: usize) -> Result<Vec<i32>, Error> {
        let (engine, names) = (&self.launcher.engine, &self.names[..nodes]);
        let mut args = vec!["container", "inspect", "--format", "{{.State.Pid}}"];
        args.extend(names.iter().map(String::as_str));
        let output = run_for_stdout(engine, &args).await?;
        let mut lines = output.lines();
        let mut pids = Vec::new();
        for name in names {
            let pid = lines
                .next()
                .and_then(|line| line.trim().parse::<i32>().ok());
            let pid = pid.filter(|&pid| pid > 0).ok_or_else(|| Error::Container {
                name: name.clone(),
                why: "exited during startup".to_owned(),
            })?;
            // Root's switch runs here, and must not add a device to an unrelated process.
            let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline"));
            if geteuid().is_root() && !command.is_ok_and(|command| command.contains(init::NODE)) {
                return Err(engine::remote_engine_error(
                    engine,
                    "its processes are not visible to schism",
                ));
            }
            pids.push(pid);
        }
        Ok(pids)
    }

    async fn attach_to_switch(
        &mut self,
        spec: &ClusterSpec,
        pids: Vec<i32>,
        switch: UnixStream,
        log: &Path,
    ) -> Result<(), Error> {
        let peer = Peer::connect("switch", switch, |_: PeerEvent| {});
        let nodes = spec.nodes.iter().zip(pids);
        let request = Attach {
            seed: spec.seed,
            nodes: nodes
                .map(|(name, pid)| AttachNode {
                    name: name.clone(),
                    pid,
                })
                .collect(),
        };
        let attached = peer.call::<_, ()>(request, Bytes::new()).await;
        attached.map_err(|error| match error {
            Error::Closed(name) => startup_exit_error(name, log),
            other => other,
        })?;
        self.switch = Some(Arc::new(Emulated { peer }));
        Ok(())
    }

    fn close(&self) {
        for channel in &self.channels {
            // Its output stays open: on a broken pipe the engine's client exits, and the container
            // would be removed before it has returned its files. The other end may be closed already.
            let _ = channel.shutdown(Shutdown::Write);
        }
    }
}

#[async_trait]
impl Nodes for Containers {
    fn fabric(&self, _: &[Node]) -> Arc<dyn Fabric> {
        let switch = self.switch.clone();
        switch.expect("the switch is connected before the cluster is assembled")
    }

    fn seen(&self, path: &Path) -> PathBuf {
        if path == self.launcher.exe {
            ContainerLauncher::SCHISM.into()
        } else {
            path.to_owned()
        }
    }

    fn image(&self) -> Option<&Image> {
        Some(&self.launcher.image)
    }

    fn container(&self, node: &str) -> Option<(&Image, Vec<&'static str>)> {
        let launcher = self.launcher_of(node);
        Some((&launcher.image, launcher.privileges.engine_options()))
    }

    async fn destroy(&mut self) -> Result<(), Error> {
        self.close();
        let children = &mut self.children;
        let all_gone = async {
            for child in children {
                // The exit status is irrelevant during shutdown.
                let _ = child.wait().await;
            }
        };
        let in_time = tokio::time::timeout(DESTROY_LIMIT, all_gone).await;
        let mut args = vec!["rm", "--force", "--volumes"];
        args.extend(self.names.iter().map(String::as_str));
        // Containers that are already gone are not an error.
        let removed = run_for_stdout(&self.launcher.engine, &args).await;
        match (in_time, removed) {
            (Err(_), Err(error)) => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for Containers {
    fn drop(&mut self) {
        self.close();
    }
}

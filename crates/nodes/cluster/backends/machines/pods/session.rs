//! Starts an agent in one of schism's pods with `kubectl exec`. A pod may run several. If the
//! connection is lost, the session goes on over a new one (`relay.rs`).

use std::fs::File;
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::Child;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::jobs::Jobs;
use super::relay::{Message, Relay, in_pod, send_all};
use crate::Interruptions;
use crate::backends::files::log_tail;
use crate::backends::local::into_async_socket;
use crate::backends::machines::host::SchismExecutable;
use crate::backends::machines::overlay::{Endpoint, Overlay};
use crate::backends::machines::remote::{NODE, NodeConfig, SUBCOMMAND};
use crate::backends::machines::{Channels, agent_log_path};
use crate::error::Error;
use crate::kubectl::{RECONNECT_PAUSE, RECONNECT_WITHIN};
use crate::lock::lock;
use crate::node::CreatedNode;

/// How long a scheduled pod may take to get its network.
const NETWORK_WITHIN: Duration = Duration::from_secs(180);

#[derive(Debug, Clone)]
pub(super) struct Sessions {
    pub jobs: Jobs,
    pub program: Arc<SchismExecutable>,
    pub controller: String,
    pub dir: PathBuf,
    /// The name and address of each node.
    pub hosts: Vec<(String, IpAddr)>,
    pub channels: Channels,
    pub interruptions: Interruptions,
}

/// The name of the session in a node's tested pod. `generation` tells the node's pods apart.
pub(super) fn inner_name(node: &str, generation: u64) -> String {
    format!("{node}-pod{generation}")
}

pub(super) fn pods_error(why: impl ToString) -> Error {
    let at = "the agents' pods".to_owned();
    Error::Machine {
        at,
        why: why.to_string(),
    }
}

/// A script that waits for the network of the pod with this uid, prints its addresses, and sets the
/// arguments to a command that enters it. The container runtime's processes may be in the pod's
/// cgroup and still in the host's network.
fn script_entering_pod(uid: &str) -> String {
    let pattern = String::from_iter(
        uid.chars()
            .map(|c| if c.is_ascii_hexdigit() { c } else { '.' }),
    );
    format!(
        r#"set -- nsenter --net=/proc/self/fd/9
        until [ -n "$addresses" ]; do
            for file in $(grep -ls 'pod{pattern}' /proc/[0-9]*/cgroup); do
                command exec 9<"${{file%cgroup}}ns/net" || continue
                [ "$(readlink /proc/self/fd/9)" != "$host" ] || continue
                addresses=$("$@" hostname -I)
                break
            done
            [ -n "$addresses" ] || sleep 0.03
        done"#
    )
}

impl Sessions {
    /// Starts the agent of a node, at the address of schism's own pod.
    pub async fn open_node(
        &self,
        pod: &str,
        node: &str,
        addr: IpAddr,
        is_server: bool,
        archive: &[u8],
    ) -> Result<CreatedNode, Error> {
        let (mut channel, _) = self.exec(pod, node, "").await?;
        let config = self.config(node, addr, is_server, archive);
        let sent = channel
            .write_all(&[&config.to_bytes(), archive].concat())
            .await;
        sent.map_err(|_| Error::Closed(node.to_owned()))?;
        Ok(self.created_node(node, addr, channel))
    }

    /// Starts an agent in the network of a node's tested pod, as soon as that has an address of the
    /// same family as `like`.
    pub async fn open_inside(
        &self,
        pod: &str,
        (node, generation): (&str, u64),
        uid: &str,
        like: IpAddr,
    ) -> Result<CreatedNode, Error> {
        let name = inner_name(node, generation);
        let script = script_entering_pod(uid);
        let entered = timeout(NETWORK_WITHIN, self.exec(pod, &name, &script)).await;
        let late = |_| {
            pods_error(format!(
                "the pod of {node} has no network after {NETWORK_WITHIN:?}"
            ))
        };
        let (mut channel, addresses) = entered.map_err(late)?.map_err(|it| self.explain(it))?;
        let mut parsed = addresses.split_whitespace().flat_map(str::parse::<IpAddr>);
        let addr = (parsed.clone().find(|addr| *addr == like))
            .or_else(|| parsed.find(|addr| addr.is_ipv4() == like.is_ipv4()))
            .ok_or_else(|| pods_error(format!("the pod of {node} has no address like {like}")))?;
        let config = NodeConfig {
            is_in_pod: true,
            ..self.config(&name, addr, true, &[])
        };
        let sent = channel.write_all(&config.to_bytes()).await;
        sent.map_err(|_| self.explain(Error::Closed(name)))?;
        Ok(self.created_node(node, addr, channel))
    }

    /// Adds the end of its log to the loss of an agent.
    pub fn explain(&self, error: Error) -> Error {
        let Error::Closed(name) = error else {
            return error;
        };
        let log = log_tail(&agent_log_path(&self.dir, &name));
        pods_error(format!("the agent of {name} exited during startup{log}"))
    }

    fn created_node(&self, node: &str, addr: IpAddr, channel: UnixStream) -> CreatedNode {
        CreatedNode {
            name: node.to_owned(),
            addr,
            dir: NODE.into(),
            copies: Some(self.dir.join(node)),
            channel,
        }
    }

    fn config(&self, name: &str, addr: IpAddr, is_attached: bool, archive: &[u8]) -> NodeConfig {
        let endpoint = Endpoint {
            host: addr,
            is_isolated: false,
        };
        NodeConfig {
            node: name.to_owned(),
            addr,
            index: 0,
            overlay: Overlay::new(vec![endpoint], &self.controller),
            hosts: self.hosts.clone(),
            controller: self.controller.clone(),
            // No node may set the clock of its host.
            controllers_boot: String::new(),
            archive_bytes: archive.len(),
            attached: Vec::from_iter(is_attached.then(|| name.to_owned())),
            is_in_pod: false,
        }
    }

    /// The script that asks for the executable if the pod lacks it, runs `enter`, prints a line with
    /// its `addresses`, and starts `schism machine` behind a relay.
    fn script(&self, name: &str, bytes: u64, enter: &str) -> String {
        let (path, relay) = (&self.program.path, in_pod::SUBCOMMAND);
        format!(
            r#"if [ ! -x {path} ] && mkdir /run/schism-copy 2>/dev/null; then
                printf n; mkdir -p $(dirname {path})
                head -c {bytes} >{path}.new; chmod 755 {path}.new; mv {path}.new {path}
            else printf y; fi
            until [ -x {path} ]; do sleep 0.1; done
            host=$(readlink /proc/1/ns/net)
            {enter}
            echo "$addresses"
            exec {path} {relay} {name} "$@" {path} {SUBCOMMAND}"#
        )
    }

    /// Starts a session, and returns its channel and the line that it printed. It ends when either
    /// end of the channel closes.
    async fn exec(
        &self,
        pod: &str,
        name: &str,
        enter: &str,
    ) -> Result<(UnixStream, String), Error> {
        let spawn = || -> io::Result<_> {
            let script = self.script(name, self.program.source.metadata()?.len(), enter);
            let log = File::create(agent_log_path(&self.dir, name))?;
            let exec = self.spawn_kubectl(pod, &["/bin/sh", "-ec", &script], &log)?;
            let (ours, theirs) = StdUnixStream::pair()?;
            Ok((exec, log, ours.try_clone()?, ours, theirs))
        };
        let ((mut connection, child), log, duplicate, ours, theirs) =
            spawn().map_err(Error::io("run kubectl exec"))?;
        let line = self.await_script(&mut connection).await;
        let line = line.map_err(|_| Error::Closed(name.to_owned()))?;
        let (end, ended) = oneshot::channel();
        let (sessions, pod, name) = (self.clone(), pod.to_owned(), name.to_owned());
        let local = into_async_socket(theirs)?;
        tokio::spawn(async move {
            let session = (pod.as_str(), name.as_str());
            (sessions.relay_until_end(session, local, (connection, child), &log)).await;
            let _ = end.send(());
        });
        lock(&self.channels).push((duplicate, ended));
        Ok((into_async_socket(ours)?, line))
    }

    /// Runs a command in a pod, and returns the socket that is its standard input and output.
    fn spawn_kubectl(
        &self,
        pod: &str,
        argv: &[&str],
        log: &File,
    ) -> io::Result<(UnixStream, Child)> {
        let (ours, theirs) = StdUnixStream::pair()?;
        let mut command = self.jobs.kubectl_command();
        command.args(["exec", "--stdin", "--container=agent", pod, "--"]);
        command.args(argv).stdin(OwnedFd::from(theirs.try_clone()?));
        command.stdout(OwnedFd::from(theirs)).kill_on_drop(true);
        let child = command.stderr(log.try_clone()?).spawn()?;
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?, child))
    }

    /// Connects `local` to a session until that ends, or cannot be reached any more.
    async fn relay_until_end(
        &self,
        session: (&str, &str),
        local: UnixStream,
        first: (UnixStream, Child),
        mut log: &File,
    ) {
        let (relay, sender, mut receiver) = Relay::new();
        let (read, mut write) = local.into_split();
        let send = async {
            send_all(read, Message::Data, &sender).await;
            let _ = sender.send(Message::End);
            std::future::pending().await
        };
        let connections = self.keep_connected(session, relay, first, log);
        // This ends when the relay is dropped, after the messages that it has received.
        let receive = async {
            loop {
                // Ignore failures: the controller may have closed the channel first.
                let _ = match receiver.recv().await {
                    Some(Message::Data(bytes)) => write.write_all(&bytes).await,
                    Some(Message::Log(bytes)) => log.write_all(&bytes),
                    Some(Message::End) | None => return,
                };
            }
        };
        let connected = async {
            connections.await;
            std::future::pending().await
        };
        tokio::select! {
            () = receive => {}
            () = send => {}
            () = connected => {}
        }
    }

    /// Replaces lost connections. Returns when the session is gone, or has been away for too long.
    async fn keep_connected(
        &self,
        (pod, name): (&str, &str),
        mut relay: Relay,
        (mut connection, mut child): (UnixStream, Child),
        log: &File,
    ) {
        let contact = self.interruptions.add_channel();
        let mut heard = Instant::now();
        loop {
            let on_input = || {
                contact.record_input();
                heard = Instant::now();
            };
            relay.exchange(connection, on_input).await;
            let status = timeout(RECONNECT_PAUSE, child.wait()).await;
            let code = status.ok().and_then(|status| status.ok()?.code());
            let _ = child.start_kill();
            if code == Some(in_pod::NO_SESSION.into())
                || heard.elapsed() > RECONNECT_WITHIN
                || heard.elapsed() > RECONNECT_PAUSE && self.jobs.has_ended(pod).await
            {
                return;
            }
            // Many sessions would otherwise keep the controller's processors busy.
            sleep(heard.elapsed().min(2 * RECONNECT_PAUSE)).await;
            let argv = [self.program.path.as_str(), in_pod::SUBCOMMAND, name];
            let Ok(next) = self.spawn_kubectl(pod, &argv, log) else {
                return;
            };
            (connection, child) = next;
        }
    }

    async fn await_script(&self, channel: &mut UnixStream) -> io::Result<String> {
        if channel.read_u8().await? == b'n' {
            let mut file = tokio::fs::File::open(&self.program.source).await?;
            tokio::io::copy(&mut file, channel).await?;
        }
        let mut line = String::new();
        loop {
            match channel.read_u8().await? {
                b'\n' => return Ok(line),
                byte => line.push(char::from(byte)),
            }
        }
    }
}

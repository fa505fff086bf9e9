//! Keeps each server attached while Kubernetes restarts its containers and replaces its pod, and
//! reports why its services exit.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use cluster::attachment::{Attachment, UNKNOWN_EXIT};
use cluster::clock::monotonic_ns;
use cluster::kubectl::text;
use cluster::{Cluster, Events, Node, NodeEventKind, Pipe, PipeWriter, PodAgents, ServiceSpec};
use futures_util::future::try_join_all;
use params::shell::quote;
use systems::System;
use tokio::time::{sleep, timeout};

use super::exits::{self, ExitCause};
use super::live::{LivePods, node_name};
use super::members::container_status;
use super::state::PodState;
use crate::attached::service::Service;
use crate::error::error_text;

const POLL: Duration = Duration::from_millis(150);
/// The kubelet reports an exit within a few seconds.
const STATUS_WITHIN: Duration = Duration::from_secs(20);

/// A change of a service in a pod.
pub enum ServiceChange {
    Started,
    /// It exited with this status.
    Exited(String, ExitCause),
}

/// Receives the node, the service and its change.
pub type OnChange = Arc<dyn Fn(&str, &str, ServiceChange) + Send + Sync>;

/// One service of one server, across restarts and pods.
struct Follower {
    pods: Arc<LivePods>,
    index: usize,
    node: Node,
    name: String,
    container: String,
    allowed_exits: Vec<String>,
    on_change: OnChange,
    events: Events,
    /// Appends to the service's log on the node.
    log: Arc<PipeWriter>,
    /// The name of the main process.
    program: String,
    /// The pod, and the service in it.
    uid: String,
    service: Service,
    /// The number of the container's run in that pod.
    run: u64,
    is_attached: bool,
    is_running: bool,
    /// Whether it waits for the replacement of a pod that no fault removed.
    is_awaited: bool,
}

fn shell(name: String, script: String) -> ServiceSpec {
    ServiceSpec {
        log: "kubernetes.err".to_owned(),
        name,
        argv: vec!["/bin/sh".to_owned(), "-c".to_owned(), script],
        env: Vec::new(),
    }
}

impl LivePods {
    /// Attaches to the services of all servers, and follows them from now on.
    pub async fn follow(
        self: &Arc<Self>,
        cluster: &Cluster,
        system: &System,
        on_change: OnChange,
    ) -> anyhow::Result<()> {
        let members = (0..self.members.all.len()).map(async |index| {
            let node = cluster
                .node(&node_name(index))
                .context("a server has no node")?;
            let mut followers = Vec::new();
            for service in self.services(node.name()) {
                let follower =
                    Follower::attach(self, cluster, index, node, system, service, &on_change);
                followers.push(follower.await.with_context(|| node.name().to_owned())?);
            }
            let pods = Arc::clone(self);
            let node = node.clone();
            self.spawn(async move {
                let why = loop {
                    if let Err(why) = pods.follow_one_pod(index, &node, &mut followers).await {
                        break error_text(why.context(node.name().to_owned()));
                    }
                };
                pods.state.send_modify(|state| state.fail(why));
            });
            Ok(())
        });
        try_join_all(members).await.map(drop)
    }

    async fn wait_for<T>(&self, mut find: impl FnMut(&PodState) -> Option<T>) -> T {
        let mut changes = self.state.subscribe();
        loop {
            if let Some(found) = find(&changes.borrow_and_update()) {
                return found;
            }
            // This cannot fail while `self` has the sender.
            let _ = changes.changed().await;
        }
    }

    /// Follows a server's services until its pod is removed, and moves them to the replacement.
    async fn follow_one_pod(
        &self,
        index: usize,
        node: &Node,
        followers: &mut [Follower],
    ) -> anyhow::Result<()> {
        let agents = self.agents.get().context("it has no agent")?;
        let unreported =
            try_join_all(followers.iter_mut().map(Follower::follow_until_removal)).await?;
        let followers_now = &*followers;
        let exited = followers_now
            .iter()
            .zip(unreported)
            .filter(|(_, has_exited)| *has_exited);
        let reports =
            futures_util::future::join_all(exited.map(|(one, _)| one.report_exit_at_removal()));
        let (entered, _) = tokio::join!(
            self.enter_replacement(agents, index, node, followers_now),
            reports
        );
        let uid = entered?;
        try_join_all(followers.iter_mut().map(|one| one.move_to(&uid)))
            .await
            .map(drop)
    }

    /// Puts an agent into the next pod of a server, and returns its uid.
    async fn enter_replacement(
        &self,
        agents: &PodAgents,
        index: usize,
        node: &Node,
        followers: &[Follower],
    ) -> anyhow::Result<String> {
        let failed = "cannot follow its pod";
        agents.leave(node).await.context(failed)?;
        let (at, uid) = loop {
            let scheduled = self.wait_for(|state| {
                let uids = &state.members[index].uids;
                let uid = uids.last().filter(|uid| !state.is_removed(uid))?;
                let host = state.pod(uid)["spec"]["nodeName"].as_str()?;
                Some((uids.len() - 1, uid.clone(), host.to_owned()))
            });
            let (at, uid, host) = scheduled.await;
            tokio::select! {
                entered = agents.enter(node, &host, &uid) => break entered.map(|()| (at, uid)).context(failed)?,
                () = self.wait_for(|state| state.is_removed(&uid).then_some(())) => {}
            }
        };
        // A server that is not running yet cannot have sent anything past the link faults.
        let applied_ns = monotonic_ns();
        let mut has_escaped = false;
        for follower in followers {
            let service = follower.service_in(&uid);
            has_escaped |= node.inspect(service.control()).await.is_ok();
            let state = self.state.borrow();
            has_escaped |=
                exits::first_termination_from(state.pod(&uid), &follower.container, 0).is_some();
        }
        self.state.send_modify(|state| {
            let member = &mut state.members[index];
            member.current = at;
            member.escaped_until_ns = has_escaped
                .then_some(applied_ns)
                .or(member.escaped_until_ns);
        });
        agents.mark_present(node).await.context(failed)?;
        let error_ns = clock_difference_ns(node, &node.beside_services())
            .await
            .context(failed)?;
        (self.state).send_modify(|state| state.clock_error_ns = state.clock_error_ns.max(error_ns));
        Ok(uid)
    }
}

/// An upper bound on the difference between the wall clocks of two agents.
async fn clock_difference_ns(one: &Node, other: &Node) -> Result<u64, cluster::Error> {
    let mut least_ns = u64::MAX;
    for _ in 0..3 {
        let before = one.wall_clock_ns().await?;
        let between = other.wall_clock_ns().await?;
        let after = one.wall_clock_ns().await?;
        least_ns = least_ns.min(between.abs_diff(before).max(between.abs_diff(after)));
    }
    Ok(least_ns)
}

impl Follower {
    async fn attach(
        pods: &Arc<LivePods>,
        cluster: &Cluster,
        index: usize,
        node: &Node,
        system: &System,
        service: Service,
        on_change: &OnChange,
    ) -> Result<Follower, cluster::Error> {
        let name = service.control().name;
        let member = &pods.members.all[index];
        let container = member.containers[&name].clone();
        let writer = shell(
            format!("log writer of {name}"),
            format!("exec cat >>{}", quote(&format!("{name}.log"))),
        );
        let own = system
            .services_on(node.name())
            .filter(|(other, _)| *other == name);
        let uid = pods.state.borrow().members[index].uids[0].clone();
        let mut follower = Follower {
            pods: Arc::clone(pods),
            index,
            node: node.clone(),
            allowed_exits: Vec::from_iter(
                own.flat_map(|(_, definition)| definition.expected_exits().to_vec()),
            ),
            on_change: Arc::clone(on_change),
            events: cluster.events(),
            log: Arc::new(node.spawn(&writer).await?.stdin),
            program: node.inspect(service.control()).await?.main.command,
            uid,
            run: container_status(&member.pod, &container)["restartCount"]
                .as_u64()
                .unwrap_or(0),
            is_attached: false,
            is_running: false,
            is_awaited: false,
            name,
            container,
            service,
        };
        follower.relay_log().await?;
        follower.adopt().await?;
        Ok(follower)
    }

    fn service_in(&self, uid: &str) -> Service {
        let state = self.pods.state.borrow();
        (self.pods).service_in(state.pod(uid), &self.name, &self.container, None)
    }

    async fn move_to(&mut self, uid: &str) -> anyhow::Result<()> {
        self.service = self.service_in(uid);
        self.uid = uid.to_owned();
        self.run = 0;
        self.is_attached = false;
        Ok(self.relay_log().await?)
    }

    async fn relay_log(&self) -> Result<(), cluster::Error> {
        let reader = shell(
            format!("log follower of {}", self.name),
            self.service.follow_log.clone(),
        );
        let Pipe { mut stdout, .. } = self.node.beside_services().spawn(&reader).await?;
        let log = Arc::clone(&self.log);
        self.pods.spawn(async move {
            while let Some(bytes) = stdout.read().await
                && log.write(bytes).await.is_ok()
            {}
        });
        Ok(())
    }

    /// Makes the agent track the container's running process.
    async fn adopt(&mut self) -> Result<(), cluster::Error> {
        if self.is_attached {
            self.node
                .start(&shell(self.name.clone(), String::new()))
                .await?;
        } else {
            let attachment = Attachment::without_cleanup(vec![self.service.control()]);
            self.node.beside_services().attach(attachment).await?;
        }
        self.is_attached = true;
        self.is_running = true;
        self.set_awaited(false);
        (self.on_change)(self.node.name(), &self.name, ServiceChange::Started);
        Ok(())
    }

    fn set_awaited(&mut self, is_awaited: bool) {
        if std::mem::replace(&mut self.is_awaited, is_awaited) != is_awaited {
            self.pods.state.send_modify(|state| {
                if is_awaited {
                    state.members[self.index].awaited_services += 1
                } else {
                    state.members[self.index].awaited_services -= 1
                }
            });
        }
    }

    fn is_removal_planned(&self) -> bool {
        self.pods.state.borrow().members[self.index]
            .removed_by_fault
            .as_ref()
            == Some(&self.uid)
    }

    /// Follows the runs of the container until its pod is removed. Returns whether the last exit is
    /// still to be reported.
    async fn follow_until_removal(&mut self) -> anyhow::Result<bool> {
        let has_exited = loop {
            if !self.is_running && !self.wait_for_next_run().await? {
                break false;
            }
            let is_killed = self.is_running && self.wait_for_exit().await?;
            self.is_running = false;
            self.note_exit("exited");
            if is_killed {
                self.report("signal 9".to_owned(), ExitCause::FaultOrCrash);
            } else if !self.report_exit_unless_removed().await? {
                break true;
            }
            self.run += 1;
        };
        self.set_awaited(!self.is_removal_planned());
        Ok(has_exited)
    }

    /// Waits until the container runs, or has already ended again. False if the pod is removed first.
    async fn wait_for_next_run(&mut self) -> anyhow::Result<bool> {
        loop {
            let (is_removed, has_ended, is_up) = {
                let state = self.pods.state.borrow();
                let pod = state.pod(&self.uid);
                let run = self.run;
                let status = container_status(pod, &self.container);
                let is_up = status["restartCount"] == run && status["state"]["running"].is_object();
                (
                    state.is_removed(&self.uid),
                    exits::first_termination_from(pod, &self.container, run).is_some(),
                    is_up,
                )
            };
            if is_removed || has_ended {
                return Ok(!is_removed);
            }
            let adopted = match self.node.inspect(self.service.control()).await {
                Ok(found) if !found.uses_host_network && is_up => {
                    bail!("its pod got a new network");
                }
                // The runtime's own program and start scripts come first.
                Ok(found) if found.main.command == self.program || is_up => self.adopt().await,
                other => other.map(drop),
            };
            match adopted {
                Err(error) if error.refusal().is_none() => return Err(error.into()),
                _ if self.is_running => return Ok(true),
                _ => sleep(POLL).await,
            }
        }
    }

    /// Waits until the main process exits, and returns whether a fault killed it.
    async fn wait_for_exit(&mut self) -> anyhow::Result<bool> {
        while let Some(event) = self.events.next().await {
            if let NodeEventKind::ServiceExit { service, exit, .. } = event.kind
                && (event.node.as_str(), &service) == (self.node.name(), &self.name)
            {
                return Ok(exit != UNKNOWN_EXIT);
            }
        }
        Err(anyhow!("its agent is gone"))
    }

    /// Reports an exit with the cause that Kubernetes gives. False if that is the pod's removal.
    async fn report_exit_unless_removed(&self) -> anyhow::Result<bool> {
        let ended = self.pods.wait_for(|state| {
            if state.is_removed(&self.uid) {
                Some(None)
            } else {
                exits::first_termination_from(state.pod(&self.uid), &self.container, self.run)
                    .map(|(run, record)| Some((run, record.clone())))
            }
        });
        let unreported = |_| anyhow!("{} exited, and Kubernetes reports no exit", self.name);
        let Some((run, termination)) = timeout(STATUS_WITHIN, ended).await.map_err(unreported)?
        else {
            return Ok(false);
        };
        let args = [
            "events",
            &format!("--field-selector=involvedObject.uid={}", self.uid),
        ];
        let events = self.pods.kubectl.get(&self.pods.namespace, &args).await;
        let events = events.map_err(anyhow::Error::msg)?;
        let cause = exits::classify(&termination, &self.container, &events, &self.allowed_exits);
        let cause = cause.map_err(|why| anyhow!("{why}; this is not counted as a crash"))?;
        let how = exits::describe(&termination);
        let is_crash = cause == ExitCause::FaultOrCrash;
        // A later exit that is excused says nothing about this one.
        if run != self.run && !is_crash {
            bail!(
                "{} exited, and Kubernetes no longer has its status",
                self.name
            );
        }
        self.report(how.clone(), cause);
        if is_crash {
            Err(anyhow!("{} crashed with {how}", self.name))
        } else {
            Ok(true)
        }
    }

    async fn report_exit_at_removal(&self) {
        let status = self.pods.wait_for(|state| {
            let ended = exits::termination(state.pod(&self.uid), &self.container, self.run);
            // A pod may be deleted before the kubelet has reported its exit.
            let ended = ended.filter(|ended| text(&ended["reason"]) != "ContainerStatusUnknown");
            (ended.is_some() || state.is_deleted(&self.uid)).then(|| ended.map(exits::describe))
        });
        let how = timeout(STATUS_WITHIN, status).await.ok().flatten();
        let cause = if self.is_removal_planned() {
            ExitCause::FaultOrCrash
        } else {
            ExitCause::Kubernetes("a removal of its pod that no fault asked for".to_owned())
        };
        self.report(how.unwrap_or_else(|| "signal 15".to_owned()), cause);
    }

    fn note_exit(&self, what: &str) {
        let exit = (
            monotonic_ns(),
            format!("{} on {} {what}", self.name, self.node.name()),
        );
        (self.pods.state).send_modify(|state| state.members[self.index].last_exit = Some(exit));
    }

    fn report(&self, how: String, cause: ExitCause) {
        if let ExitCause::Kubernetes(why) = &cause {
            self.note_exit(&format!("was ended by {why}"));
        }
        (self.on_change)(
            self.node.name(),
            &self.name,
            ServiceChange::Exited(how, cause),
        );
    }
}

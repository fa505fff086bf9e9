//! Adds and removes members through the system's hooks.
//!
//! Systems refuse a change while the previous one settles or a leader is elected, and any member
//! may be under another fault. So hooks are tried on each member in turn until their timeout.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use nemeses::Deployment;
use params::Params;
use systems::System;
use systems::hooks::{Hook, Membership};
use tokio::time::Instant;

use super::LiveSystem;
use crate::run::clients::HELLO_WITHIN;
use crate::run::deploy;
use crate::run::logs::expected::ExpectedKind;
use crate::run::preflight::actions::prepare_node;
use support::error::error_text;

const RETRY_AFTER: Duration = Duration::from_millis(300);

impl LiveSystem {
    pub(super) async fn join_cluster(&self, name: &str) -> anyhow::Result<()> {
        // The node is still a member after a failed removal.
        if self.member_names().iter().any(|member| member == name) {
            return Ok(());
        }
        let node = &self.nodes[name];
        let hooks = self.membership_hooks()?;
        // The directory itself may be a mount point.
        let data = systems::quote(&format!(
            "./{}",
            self.cell
                .system
                .data_dir()
                .context("the system declares no `data`")?
        ));
        self.run_script(
            name,
            format!("[ ! -d {data} ] || find {data} -mindepth 1 -delete"),
            hooks.timeout,
        )
        .await?;
        if let Some(add) = &hooks.add {
            // A server that the cluster does not expect may exit, which would look like a crash.
            self.change_membership("add", add, name, |members| {
                members.contains(&name.to_owned())
            })
            .await?;
        }
        self.state()
            .members
            .push(deploy::server_template_vars(node));
        self.configure_server(
            name,
            System::params_after_join(&self.node_params(name)),
            &[],
        )
        .await?;
        self.set_node_removed(name, false).await?;
        for service in self.service_names(name) {
            self.supervisor().restart(name, &service).await?;
        }
        let observers = self.state().observers.clone();
        if let Some(first) = observers
            .values()
            .next()
            .filter(|_| !observers.contains_key(name))
        {
            let starting = first
                .lock()
                .await
                .start_on_spare_node(node.clone(), HELLO_WITHIN);
            self.start_observing(name, Arc::new(starting.await?.into()))
                .await;
        }
        self.wait_ready(name).await.map_err(anyhow::Error::msg)?;
        let actions = self.cell.needed_actions().into_iter();
        for action in actions.filter_map(|(_, action)| action.at_readiness()) {
            prepare_node(node, &action, self.cell.system.data_dir()).await?;
        }
        Ok(())
    }

    pub(super) async fn leave_cluster(&self, name: &str) -> anyhow::Result<()> {
        let remove = &self.membership_hooks()?.remove;
        self.set_node_removed(name, true).await?;
        let removed = self.change_membership("remove", remove, name, |members| {
            !members.contains(&name.to_owned())
        });
        if let Err(error) = removed.await {
            return self.set_node_removed(name, false).await.and(Err(error));
        }
        self.state().members.retain(|member| member.name != name);
        for service in self.service_names(name) {
            // A spare that failed to join was never started.
            if let Err(error) = self.nodes[name].stop(&service).await
                && error
                    .refusal()
                    .is_none_or(|refusal| refusal.kind != cluster::RefusalKind::NoSuchService)
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Runs a membership hook for `node` until the members that `list` reports satisfy `is_done`.
    async fn change_membership(
        &self,
        name: &str,
        hook: &Hook,
        node: &str,
        is_done: impl Fn(Vec<String>) -> bool + Copy,
    ) -> anyhow::Result<()> {
        self.retry_on_members(node, |via| async move {
            if is_done(self.list_members(&via).await?) {
                return Ok(());
            }
            self.run_hook(name, hook, &via, Some(node)).await?;
            match self.list_members(&via).await.map(is_done) {
                Ok(true) => Ok(()),
                Ok(false) => Err(anyhow!(
                    "`{name}` succeeded for {node}, but `list` does not show the change"
                )),
                // The enlarged cluster may have no quorum until the new member starts.
                Err(_) if name == "add" => Ok(()),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Waits until the `list` hook reports the expected members, and returns them.
    pub(super) async fn await_expected_members(&self) -> anyhow::Result<Vec<String>> {
        let expected = self.member_names();
        let expected = &expected;
        self.retry_on_members("", |via| async move {
            match self.list_members(&via).await? {
                listed if listed == *expected => Ok(listed),
                listed => Err(anyhow!(
                    "`list` reports [{}], not [{}]",
                    listed.join(", "),
                    expected.join(", ")
                )),
            }
        })
        .await
    }

    fn membership_hooks(&self) -> anyhow::Result<&Membership> {
        self.cell
            .system
            .membership()
            .context("the system has no membership hooks")
    }

    pub(super) fn member_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self
            .state()
            .members
            .iter()
            .map(|member| member.name.clone())
            .collect();
        names.sort();
        names
    }

    /// Marks a server as removed or not. A removed server may exit with a fatal error, but must not
    /// crash.
    async fn set_node_removed(&self, node: &str, removed: bool) -> anyhow::Result<()> {
        self.exits.set_node_removed(node, removed);
        self.expected_errors
            .set_expected_errors(
                &self.nodes[node],
                &self.cell.system,
                None,
                removed.then_some(ExpectedKind::FatalErrors),
            )
            .await?;
        Ok(())
    }

    /// Runs `attempt` on each member other than `except` in turn, until it succeeds or the hook
    /// timeout passes.
    async fn retry_on_members<T, F: Future<Output = anyhow::Result<T>>>(
        &self,
        except: &str,
        attempt: impl Fn(String) -> F,
    ) -> anyhow::Result<T> {
        let timeout = self.membership_hooks()?.timeout;
        let deadline = Instant::now() + timeout;
        let mut members = self.member_names();
        members.retain(|member| member != except);
        for via in members.into_iter().cycle() {
            match attempt(via).await {
                Ok(done) => return Ok(done),
                Err(error) if Instant::now() >= deadline => {
                    bail!("{} (tried for {timeout:?})", error_text(error));
                }
                Err(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
        Err(anyhow!("no other member is left"))
    }

    async fn run_hook(
        &self,
        name: &str,
        hook: &Hook,
        via: &str,
        member: Option<&str>,
    ) -> anyhow::Result<String> {
        let member = member.map(|member| deploy::server_template_vars(&self.nodes[member]));
        let script = self.render_hook(hook, via, member.as_ref(), &Params::default())?;
        self.run_script(via, script, self.membership_hooks()?.timeout)
            .await
            .with_context(|| format!("`{name}`"))
    }

    /// The sorted names of the nodes that `list` mentions by name or address.
    async fn list_members(&self, via: &str) -> anyhow::Result<Vec<String>> {
        let printed = self
            .run_hook("list", &self.membership_hooks()?.list, via, None)
            .await?;
        let words: Vec<&str> = printed
            .split(|c: char| !c.is_alphanumeric() && c != '.')
            .collect();
        let mut servers = self.cell.roster_with_spares().servers;
        servers.retain(|name| {
            words.contains(&name.as_str())
                || words.contains(&systems::host_names::host_name(name).as_str())
                || words.contains(&self.nodes[name].addr().to_string().as_str())
        });
        servers.sort();
        if servers.is_empty() {
            Err(anyhow!("`list` on {via} printed no node's name or address"))
        } else {
            Ok(servers)
        }
    }
}

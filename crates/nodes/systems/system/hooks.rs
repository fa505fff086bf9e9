//! The hooks of `system.toml`: `setup`, `diagnose`, `settings`, `[events]`, `[faults.NAME]` and `[membership]`.

use std::path::{Component, Path};

use params::{Params, SpecError};
use toml::Spanned;

use super::System;
use super::schema::Placement;
pub use super::schema::{CustomFault, DeclaredEffect, EventSource, Hook, Membership, Setup};
pub use super::time_zone::TimeZone;
use crate::server::Server;
use crate::template::{BUILT_IN, TemplateContext, variable_name_of};

/// The node and cluster for which a hook is rendered.
#[derive(Debug, Clone, Copy)]
pub struct HookContext<'a> {
    /// The node that runs the hook.
    pub server: &'a Server,
    /// The current members.
    pub members: &'a [Server],
    /// The node that is added or removed.
    pub member: Option<&'a Server>,
    /// The schism executable, as the node sees it.
    pub schism: &'a str,
}

impl<'a> HookContext<'a> {
    /// A context for validating templates before there is a cluster.
    pub(super) fn placeholder(server: &'a Server, members: &'a [Server]) -> HookContext<'a> {
        HookContext {
            server,
            members,
            member: None,
            schism: "schism",
        }
    }
}

impl System {
    /// The system's data directory, relative to a node's directory.
    pub fn data_dir(&self) -> Option<&str> {
        self.data
            .as_ref()
            .map(|dir| dir.get_ref().trim_start_matches("./").trim_end_matches('/'))
    }

    /// The user-defined faults, by name.
    pub fn faults(&self) -> impl Iterator<Item = (&str, &CustomFault)> {
        self.faults
            .iter()
            .map(|(name, fault)| (name.get_ref().as_str(), fault))
    }

    /// The user-defined fault with this name, which may be that of an embedded system.
    pub fn fault(&self, name: &str) -> Option<&CustomFault> {
        let of_embedded = || self.embedded_systems().find_map(|other| other.fault(name));
        self.faults.get(name).or_else(of_embedded)
    }

    /// The `setup` hook, if any.
    pub fn setup(&self) -> Option<&Setup> {
        self.setup.as_ref()
    }

    /// The hook that describes a node after a run that did not pass, if any.
    pub fn diagnose(&self) -> Option<&Hook> {
        self.diagnose.as_ref()
    }

    /// The hook that prints a server's effective settings, if any.
    pub fn settings_hook(&self) -> Option<&Hook> {
        self.settings.as_ref()
    }

    /// The hook that prints each change that a server makes for an application, if any.
    pub fn account_hook(&self) -> Option<&Hook> {
        self.account.as_ref()
    }

    /// Whether an observed application is judged by the accounts of its stores.
    pub fn reads_accounts(&self) -> bool {
        self.events().is_some_and(|source| source.accounts)
    }

    /// The source of observed operations, if any.
    pub fn events(&self) -> Option<&EventSource> {
        self.events.as_ref().map(Spanned::get_ref)
    }

    /// The source of observed operations, if it is a log that patterns match, or that accompanies accounts.
    pub fn matched_log(&self) -> Option<&EventSource> {
        self.events().filter(|source| source.infers_work())
    }

    /// Whether that log, or the list of the units that must be done, is the output of this service on this node.
    pub fn is_output_matched(&self, node: &str, service: &str) -> bool {
        self.matched_log().is_some_and(|source| {
            let followed = source.follow.as_deref().unwrap_or_default();
            self.is_on(&source.on, node) && followed.strip_suffix(".log") == Some(service)
                || source.load.as_deref() == Some(service)
        })
    }

    /// The role whose nodes run the observed application. Without a client, no status tells the servers
    /// apart from it, so they are its replicas.
    pub fn application_role(&self) -> Option<&str> {
        let source = self.events()?;
        if !source.infers_work() && self.client.get_ref() == super::schema::NO_CLIENT {
            return Some(super::roles::SERVERS);
        }
        source.on.roles().first().map(String::as_str)
    }

    /// The hooks that run in every test, each with its nodes.
    pub(super) fn lifecycle_hooks(&self) -> impl Iterator<Item = (&Hook, &Placement)> {
        let after_start = self
            .services
            .iter()
            .filter_map(|(_, service)| Some((service.after_start.as_ref()?, &service.on)));
        after_start
            .chain(self.setup().map(|setup| (&setup.run, &setup.on)))
            .chain(self.events().into_iter().flat_map(|source| {
                let hooks = source.run.iter().chain(&source.setup).chain(&source.check);
                hooks.map(|hook| (hook, &source.on))
            }))
    }

    pub(super) fn hooks_for_node(&self, node: &str) -> impl Iterator<Item = &Hook> {
        self.lifecycle_hooks()
            .filter(move |(_, on)| self.is_on(on, node))
            .map(|(hook, _)| hook)
            .chain(&self.diagnose)
            .chain(&self.settings)
            .chain(&self.account)
    }

    /// The membership hooks, if any.
    pub fn membership(&self) -> Option<&Membership> {
        self.membership.as_ref()
    }

    /// Renders a hook's script.
    ///
    /// # Errors
    /// The template cannot be rendered.
    pub fn render(
        &self,
        hook: &Hook,
        context: HookContext<'_>,
        params: &Params,
    ) -> Result<String, SpecError> {
        let context = TemplateContext {
            server: Some(context.server),
            cluster: context.members,
            member: context.member,
            ports: &self.layout.ports,
            schism: context.schism,
        };
        self.with_software_on_server(self.render_template(&hook.0, context, params)?, params)
    }

    /// Renders the commands of a user-defined fault for sample nodes.
    ///
    /// # Errors
    /// A template is invalid or rejects its parameters.
    pub fn validate_fault(
        &self,
        fault: &CustomFault,
        nodes: usize,
        params: &Params,
    ) -> Result<(), SpecError> {
        // An embedded system has checked its faults with its own parameters.
        if !self.faults.values().any(|own| std::ptr::eq(own, fault)) {
            return Ok(());
        }
        let members: Vec<Server> = (1..=nodes.max(1)).map(Server::placeholder).collect();
        let context = HookContext::placeholder(&members[0], &members);
        fault
            .hooks()
            .try_for_each(|hook| self.render(hook, context, params).map(drop))
    }

    pub(super) fn hook_templates(&self) -> impl Iterator<Item = &str> {
        let membership = self
            .membership
            .iter()
            .flat_map(|hooks| [&hooks.remove, &hooks.list].into_iter().chain(&hooks.add));
        let faults = self.faults.values().flat_map(CustomFault::hooks);
        faults
            .chain(membership)
            .chain(&self.diagnose)
            .chain(&self.settings)
            .chain(&self.account)
            .chain(self.lifecycle_hooks().map(|(hook, _)| hook))
            .map(|hook| hook.0.get_ref().as_str())
    }

    fn validate_lifecycle_hooks(&self) -> Result<(), SpecError> {
        for secret in self.setup.iter().flat_map(|setup| &setup.secrets) {
            let name = secret.get_ref();
            let is_word = name.starts_with(|c: char| c.is_ascii_alphabetic())
                && name
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
            if !is_word
                || crate::secrets::is_reserved_env_name(name)
                || self.secret_lines.contains_key(name)
            {
                return Err(self.error_at(
                    secret.span(),
                    "a secret needs an unused name of letters, digits, `-` and `_`",
                ));
            }
        }
        let Some(source) = &self.events else {
            return Ok(());
        };
        if let Some(service) = &source.get_ref().service
            && !self.services.iter().any(|(name, _)| name == service)
        {
            return Err(self.error_at(
                source.span(),
                "`service` must name an entry of `[services]`",
            ));
        }
        let events = source.get_ref();
        for (key, is_set) in [
            ("leads", events.leads.is_some()),
            ("setup", events.setup.is_some()),
            ("load", events.load.is_some()),
            ("check", events.check.is_some()),
        ] {
            if is_set && !events.infers_work() {
                return Err(self.error_at(
                    source.span(),
                    format!("`{key}` needs `works` or `accounts`"),
                ));
            }
        }
        if let Some(load) = &events.load
            && !(self.roles.iter()).any(|role| role.name == *load && role.nodes.len() == 1)
        {
            let message = "`load` must name a role of one node, whose service has the same name";
            return Err(self.error_at(source.span(), message));
        }
        if events.infers_work() && (events.follow.is_none() || events.run.is_some()) {
            let error = self.error_at(source.span(), "`works` matches the lines of `follow`");
            return Err(error.help("set `follow`, such as to \"app.log\", and remove `run`"));
        }
        match &source.get_ref().follow {
            None if source.get_ref().run.is_none() => {
                Err(self.error_at(source.span(), "`[events]` needs `follow`, `run` or both"))
            }
            Some(file) if !is_plain_relative_path(file) => Err(self.error_at(
                source.span(),
                "`follow` must be a plain path below the node's directory, such as \"app.log\"",
            )),
            _ => Ok(()),
        }
    }

    pub(super) fn validate_hooks(&self) -> Result<(), SpecError> {
        let at = |span, message: String| self.error_at(span, message);
        if let Some((written, dir)) = self.data.as_ref().zip(self.data_dir())
            && !is_plain_relative_path(dir)
        {
            let message = "`data` must be a subdirectory of the node's directory, such as \"data\"";
            return Err(at(written.span(), message.to_owned()));
        }
        self.validate_lifecycle_hooks()?;
        for (name, fault) in &self.faults {
            for (param, default) in fault.params.iter() {
                let others = self.defaults.iter().map(|(other, _)| other);
                let mut taken = others
                    .chain(BUILT_IN.iter().copied())
                    .chain(RESERVED_PARAMS);
                if taken.any(|other| variable_name_of(other) == variable_name_of(param)) {
                    return Err(at(
                        name.span(),
                        format!("the parameter name `{param}` is taken: rename it"),
                    ));
                }
                if !(default.is_string() || default.is_u64() || default.is_boolean()) {
                    return Err(at(
                        name.span(),
                        format!(
                            "the parameter `{param}` must be a string, a boolean or a non-negative integer"
                        ),
                    ));
                }
            }
            self.validate_fault(fault, 3, &self.defaults.merged(&fault.params))?;
        }
        let Some(hooks) = &self.membership else {
            return Ok(());
        };
        if self.data.is_none() {
            let error = at(
                hooks.remove.0.span(),
                "`[membership]` needs `data`, because a node joins with an empty data directory"
                    .to_owned(),
            );
            return Err(error.help("add `data = \"DIRECTORY\"` at the top of the file"));
        }
        let members: Vec<Server> = (1..=3).map(Server::placeholder).collect();
        let mut context = HookContext::placeholder(&members[0], &members);
        self.render(&hooks.list, context, &self.defaults)?;
        context.member = members.last();
        hooks
            .add
            .iter()
            .chain([&hooks.remove])
            .try_for_each(|hook| self.render(hook, context, &self.defaults).map(drop))
    }
}

pub(super) fn is_plain_relative_path(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    !path.is_empty()
        && !path.contains("{{")
        && parts.all(|part| matches!(part, Component::Normal(_)))
}

/// The parameter names that the nemesis reads for every fault.
const RESERVED_PARAMS: [&str; 5] = ["wait", "process", "command", "down", "up"];

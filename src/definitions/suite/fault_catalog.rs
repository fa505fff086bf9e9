//! The faults that a cell can use, built in or defined by its system, and what they need.

use anyhow::bail;
use cluster::actions::Action;
use cluster::actions::disk::Disk;
use nemeses::{
    ANY_EXIT, Effect, Fault, PlannedFault, Requirement, Roster, ScriptedFault, TriggerEvent,
};
use params::Params;
use systems::System;
use systems::hooks::DeclaredEffect;

use super::{Cell, NemesisPlan, VAULT};

pub fn default_params(fault: &Fault) -> Params {
    Params::resolve(&nemeses::declared(fault), []).unwrap_or_default()
}

impl Cell {
    /// Refuses a fault that applies only to servers, or to services, if its target has others.
    pub(super) fn check_target_kind(
        &self,
        planned: &PlannedFault,
        roster: &Roster,
    ) -> anyhow::Result<()> {
        let fault = planned.fault;
        let needs = |requirement| fault.requirements().contains(&requirement);
        // The holder of an observed application is a server.
        let on_clients =
            planned.is_aimed_at_clients(roster) && !(needs_pods(fault) && self.is_observed());
        let is_scripted = self.system.fault(fault.name()).is_some();
        if (needs(Requirement::Servers) && (on_clients && !is_scripted || planned.may_target(VAULT, roster)))
            || (needs(Requirement::DataDir) && on_clients)
            // A command is not a service, so the fault would miss it.
            || (self.command.is_some() && on_clients)
        {
            bail!("`{}` cannot target `{}`", fault.name(), planned.target());
        }
        Ok(())
    }

    /// Whether a fault may change a wall clock.
    pub fn moves_clocks(&self) -> bool {
        let mut faults = self.possible_faults();
        faults.any(|(fault, params)| moves_clock(fault, &params))
    }

    /// Rejects faults that cannot target a role's nodes, or that would corrupt the events of an
    /// observed application.
    pub(super) fn reject_unsuitable_role_faults(&self) -> Result<(), (String, &'static str)> {
        if self.system.events().is_none() && self.system.roles().is_empty() {
            return Ok(());
        }
        let roster = self.roster();
        let sources = self
            .system
            .events()
            .map(|source| self.nodes_for_placement(&source.on))
            .unwrap_or_default();
        let on_servers = sources.iter().any(|node| roster.servers.contains(node));
        for (fault, params) in self.possible_faults() {
            let name = fault.name();
            let targets = |node: &String| {
                self.nemesis.faults.iter().any(|planned| {
                    planned.fault.name() == name && planned.may_target(node, &roster)
                })
            };
            let changes_members = fault.requirements().contains(&Requirement::Membership);
            if (changes_members || name == "rolling-restart")
                && self.system.role_nodes().any(targets)
            {
                return Err((
                    format!("`{name}` cannot target a role"),
                    "target servers, such as `one` or `n1`",
                ));
            }
            // The lines that patterns match are timed by the controller.
            let moves_clock = moves_clock(fault, &params) && self.system.matched_log().is_none();
            if (moves_clock && (on_servers || sources.len() > 1 || sources.iter().any(targets)))
                || (changes_members && on_servers)
            {
                return Err((
                    format!(
                        "`{name}` may affect a node that reports `[events]`, which would falsify the history"
                    ),
                    "observe the application at its resource, on a role that this fault does not target",
                ));
            }
        }
        Ok(())
    }

    /// The fault with this name. The system's own come first, so that a new built-in fault does not
    /// change an existing suite.
    pub fn find_fault(&self, name: &str) -> Option<&'static Fault> {
        let Some(custom) = self.system.fault(name) else {
            return nemeses::find(name);
        };
        let fault = ScriptedFault {
            name: name.to_owned(),
            target: custom.target.clone().unwrap_or_else(|| "leader".to_owned()),
            effect: match custom.effect {
                DeclaredEffect::None => Effect::Transparent,
                DeclaredEffect::Degraded => Effect::Degraded { exits: &[] },
                DeclaredEffect::Exit => Effect::Degraded { exits: &[ANY_EXIT] },
                DeclaredEffect::Outage => Effect::Outage,
            },
            defaults: custom.params.clone(),
        };
        Some(fault.intern())
    }

    /// The built-in and user-defined faults that a random plan can inject into this cell's cluster.
    pub fn drawable_faults(&self) -> Vec<&'static Fault> {
        let built_in = nemeses::FAULTS.iter().map(|fault| fault.name());
        let built_in = built_in.filter(|name| self.system.fault(name).is_none());
        let names = built_in.chain(self.system.faults().map(|(name, _)| name));
        let faults = names.filter_map(|name| self.find_fault(name));
        faults.filter(|&fault| self.can_draw(fault)).collect()
    }

    /// The built-in faults that apply to the system, but that a scenario or a trigger must aim.
    pub fn aimed_faults(&self) -> impl Iterator<Item = &'static Fault> {
        nemeses::FAULTS.iter().copied().filter(|&it| {
            it.random_targets().is_empty()
                && self.system.fault(it.name()).is_none()
                && unmet_requirement(it, &self.system).is_none()
        })
    }

    pub fn has_fault_that_needs(&self, requirement: Requirement) -> bool {
        self.possible_faults()
            .any(|(fault, _)| fault.requirements().contains(&requirement))
    }

    pub fn uses_names(&self) -> bool {
        systems::host_names::is_set(&self.system_params, systems::host_names::BY_NAME)
    }

    pub fn has_function_trigger(&self) -> bool {
        let mut triggers = self
            .nemesis
            .faults
            .iter()
            .filter_map(|it| it.trigger.as_ref());
        triggers.any(|it| matches!(it.on, TriggerEvent::Function(_)))
    }

    /// Whether a random plan can inject this fault into the cell's cluster.
    pub fn can_draw(&self, fault: &'static Fault) -> bool {
        let defaults = Params::resolve(&nemeses::declared(fault), []).unwrap_or_default();
        let renders = self.system.fault(fault.name()).is_none_or(|custom| {
            let params = defaults.merged(&self.system_params);
            let rendered = self
                .system
                .validate_fault(custom, self.cluster.nodes, &params);
            rendered.is_ok()
        });
        // A smaller cluster has no majority without the server that these faults remove or damage.
        let needs_three =
            fault.damages_data() || fault.requirements().contains(&Requirement::Membership);
        let mut alone = Cell {
            nemesis: NemesisPlan {
                faults: Vec::new(),
                random_faults: vec![fault.name().to_owned()],
                ..self.nemesis.clone()
            },
            ..self.clone()
        };
        alone.prepare_for_dense_plan();
        renders
            && !fault.random_targets().is_empty()
            && (self.cluster.nodes >= 3 || !needs_three)
            && unmet_requirement(fault, &self.system).is_none()
            && alone.reject_unsuitable_role_faults().is_ok()
            && alone.with_drawn_plan(0).is_ok()
    }

    /// Every fault that a run may inject, with each set of parameters that it may have.
    pub fn possible_faults(&self) -> impl Iterator<Item = (&'static Fault, Params)> {
        let written = self
            .nemesis
            .faults
            .iter()
            .map(|planned| (planned.fault, planned.params.clone()));
        let random = self
            .nemesis
            .random_faults
            .iter()
            .filter_map(|name| self.find_fault(name));
        written.chain(random.flat_map(|fault| {
            let variants = ["{}"].iter().chain(fault.random_params());
            variants.filter_map(move |json| {
                let given: serde_json::Map<_, _> = serde_json::from_str(json).ok()?;
                Some((
                    fault,
                    Params::resolve(&nemeses::declared(fault), given).ok()?,
                ))
            })
        }))
    }

    /// The node actions that the cell's faults need, each with its fault's name.
    pub fn needed_actions(&self) -> Vec<(&'static str, Action)> {
        let mut actions = Vec::new();
        for (fault, params) in self.possible_faults() {
            let action = fault.action(&params).map(|action| (fault.name(), action));
            actions.extend(action.filter(|action| !actions.contains(action)));
        }
        if self.has_function_trigger() || self.schedule.profiling.is_some() {
            actions.push(("on.function", Action::Park));
        }
        if self.has_file_trigger() {
            actions.push(("on.file", Action::Disk(Disk::Mount)));
        }
        actions
    }

    /// Whether a fault waits for a call on the data directory, which needs the disk layer.
    pub fn has_file_trigger(&self) -> bool {
        let mut triggers = self
            .nemesis
            .faults
            .iter()
            .filter_map(|fault| fault.trigger.as_ref());
        triggers.any(|trigger| matches!(trigger.on, TriggerEvent::File(_)))
    }

    /// The clients whose messages the switch follows: those of step triggers, and a script's subject.
    pub fn tapped_clients(&self) -> Vec<String> {
        let faults = self.nemesis.faults.iter();
        let named = Vec::from_iter(
            faults.filter_map(|fault| match &fault.trigger.as_ref()?.on {
                TriggerEvent::Step(step) => Some(step.client.as_ref()),
                _ => None,
            }),
        );
        let is_scripted = self.is_scripted();
        if named.is_empty() && !is_scripted {
            return Vec::new();
        }
        let is_named = |client: &String| named.iter().any(|it| it.is_none_or(|it| it == client));
        let clients = self.roster().clients.into_iter().enumerate();
        clients
            .filter(|(at, client)| *at == 0 && is_scripted || is_named(client))
            .map(|it| it.1)
            .collect()
    }

    /// The number of spare nodes that the cell's faults can use at once.
    pub(super) fn spares_needed(&self) -> usize {
        let adds = |fault: &Fault| fault.requirements().contains(&Requirement::Spare);
        let written = self
            .nemesis
            .faults
            .iter()
            .filter(|planned| adds(planned.fault));
        let written = written.map(|planned| match planned.target().as_str() {
            "all" => self.cluster.nodes,
            "minority" | "majority" => self.cluster.nodes / 2 + 1,
            names => names.split(',').count(),
        });
        let mut random = self
            .nemesis
            .random_faults
            .iter()
            .filter_map(|name| self.find_fault(name));
        // A slow change may still be using its spare when the next is due.
        (written.sum::<usize>() + 2 * usize::from(random.any(adds))).min(self.cluster.nodes + 2)
    }
}

fn moves_clock(fault: &Fault, params: &Params) -> bool {
    matches!(
        fault.effect(params),
        Effect::ClockMoved { .. } | Effect::MachineClockMoved { .. }
    )
}

/// Whether a fault affects a node's whole host, and so needs a host for each node.
pub fn needs_own_host(fault: &Fault) -> bool {
    let defaults = Params::resolve(&nemeses::declared(fault), []).unwrap_or_default();
    fault.stops_agent() || matches!(fault.effect(&defaults), Effect::MachineClockMoved { .. })
}

/// Whether a fault works only on Kubernetes.
pub fn needs_pods(fault: &Fault) -> bool {
    fault.requirements().contains(&Requirement::Pods)
}

/// The error and remedy if a system's definition lacks a requirement of a fault.
pub fn unmet_requirement(fault: &Fault, system: &System) -> Option<(String, &'static str)> {
    let (what, remedy) = fault
        .requirements()
        .iter()
        .find_map(|requirement| match requirement {
            Requirement::DataDir if system.data_dir().is_none() => Some((
                "a data directory",
                "add `data = \"DIRECTORY\"` to its system.toml, relative to the node's directory",
            )),
            Requirement::Names if !system.can_use_names() => Some(("the use of host names", "add the parameter `by-name = false` to its system.toml, and write `host` for `ip`; see `schism docs names`")),
Requirement::Membership if system.membership().is_none() => Some((
                "membership hooks",
                "add `[membership]` to its system.toml; see `schism docs systems`",
            )),
            _ => None,
        })?;
    Some((
        format!(
            "`{}` needs {what}, which {} does not declare",
            fault.name(),
            system.name()
        ),
        remedy,
    ))
}

//! Resolves a parsed cell: looks up names, validates parameters against the declarations of the
//! workload, system and faults, and fills in defaults.

use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use cluster::Backend;
use params::{Params, SpecError};
use systems::System;
use toml::Spanned;

use super::context::SuiteResolver;
use super::raw::RawCell;
use super::schedule::Schedule;
use super::usage::SettingUsage;
use super::workloads::split_params;
use super::{Cell, Checks, ClusterSetup, NemesisPlan, Suite, Times, VAULT, fields};
use crate::definitions::backend;
use privacy::arguments::encrypt_parameters;
use support::check::Limits;
use support::error::error_text;

impl SuiteResolver<'_> {
    /// Looks up a system by its name or by its directory relative to the spec, and applies `@VERSION`.
    fn resolve_system(&self, written: &Spanned<String>) -> Result<Arc<System>, SpecError> {
        let mut loaded = self.systems.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(system) = loaded.get(written.get_ref()) {
            return Ok(system.clone());
        }
        let here = Path::new(self.path).parent().unwrap_or(Path::new(""));
        let (name, version) = super::split_version_unless_dir(here, written.get_ref());
        let system = self.find_system(here, &Spanned::new(written.span(), name.to_owned()))?;
        let system = match version {
            Some(version) => system
                .at_version(version)
                .map_err(|why| self.error_at(written.span(), why))?,
            None => system,
        };
        loaded.insert(written.get_ref().clone(), system.clone());
        Ok(system)
    }

    fn find_system(&self, here: &Path, name: &Spanned<String>) -> Result<Arc<System>, SpecError> {
        let text = name.get_ref();
        if text == "." || text.contains('/') {
            let dir = here.join(text);
            if !dir.is_dir() {
                let error = self.error_at(name.span(), format!("no such directory `{text}`"));
                return Err(error.help(
                    "paths are relative to this file; `schism init` creates a system directory",
                ));
            }
            return System::load(&dir);
        }
        let known = systems::names();
        self.ok_or_unknown_name_error("system", name, systems::find(text), known)
    }

    /// Resolves the protected resource. Unless `resource-params` says otherwise, the built-in
    /// resource checks tokens for fenced holders only.
    fn resolve_resource(
        &self,
        raw: &RawCell,
        vault: Option<workloads::Vault>,
        usage: &mut SettingUsage,
    ) -> Result<(Arc<System>, Params), SpecError> {
        const NO_LOCKS: &str = "this workload has no protected resource: it has no locks";
        if let (Some(name), None) = (&raw.resource, vault) {
            return Err(self.error_at(name.span(), NO_LOCKS));
        }
        let mut given = raw.resource_params.clone();
        let resource = match raw.resource.as_ref().filter(|name| name.get_ref() != VAULT) {
            Some(name) => self.resolve_system(name)?,
            None => systems::VAULT.clone(),
        };
        if let Some(name) = &raw.resource
            && (resource.events().is_some() || !resource.roles().is_empty())
        {
            return Err(self.error_at(
                name.span(),
                "a protected resource has one node and a client: remove its roles and `[events]`",
            ));
        }
        let is_default = Arc::ptr_eq(&resource, &systems::VAULT);
        given.retain(|name, _| {
            let mut declared = resource.defaults().iter();
            let is_declared = !is_default || declared.any(|(other, _)| other == name.get_ref());
            usage.record_use(
                name.span(),
                vault.is_some() && is_declared,
                || match vault {
                    Some(_) => format!("the built-in resource takes `fencing`, not `{name}`"),
                    None => NO_LOCKS.to_owned(),
                },
            )
        });
        if is_default {
            let fencing = vault.is_some_and(|vault| vault.fencing);
            let name = Spanned::new(0..0, "fencing".to_owned());
            given
                .entry(name)
                .or_insert(Spanned::new(0..0, fencing.into()));
        }
        let params = self.system_params(&resource, &given)?;
        Ok((resource, params))
    }

    /// Resolves one cell, and returns it with its warnings.
    pub(super) fn resolve_cell(
        &self,
        suite: &Suite,
        raw: RawCell,
        span: Range<usize>,
        usage: &mut SettingUsage,
    ) -> Result<(Cell, Vec<String>), SpecError> {
        let Some(scenarios) = &raw.scenario else {
            return self.resolve_settings(suite, raw, span, usage);
        };
        // The faults of a scenario depend on the rest of the cell.
        let plain = RawCell {
            faults: None,
            phases: None,
            ..raw.clone()
        };
        let (plain, _) =
            self.resolve_settings(suite, plain, span.clone(), &mut SettingUsage::default())?;
        let raw = self.with_scenarios(&raw, scenarios, &plain)?;
        self.resolve_settings(suite, raw, span, usage)
    }

    fn resolve_settings(
        &self,
        suite: &Suite,
        mut raw: RawCell,
        span: Range<usize>,
        usage: &mut SettingUsage,
    ) -> Result<(Cell, Vec<String>), SpecError> {
        let system =
            self.resolve_system(self.require_key("system", raw.system.as_ref(), &span)?)?;
        let mut further = self.resolve_workloads(&raw, &system)?;
        let workload = further.remove(0);
        let names = Vec::from_iter(further.iter().map(|workload| workload.name()));
        let (own_params, mut further_params) = split_params(&raw.workload_params, &names);
        raw.workload_params = own_params;
        let raw = &raw;
        let id = self.require_key("id", raw.id.as_ref(), &span)?;
        let zones = self.resolve_zones(raw, &system)?;
        let workload_params = self.resolve_params(workload.params(), &raw.workload_params)?;
        let declared_nodes = zones.zones.server_count().or(system.default_nodes());
        let nodes = match (&raw.nodes, declared_nodes) {
            (None, Some(declared)) => declared,
            (given, _) => self.parse_count(given.as_ref(), &fields::NODES)?,
        };
        let system_params = self.system_params(&system, &raw.system_params)?;
        let system_params = super::overrides::apply(&system, system_params, &self.overrides)?;
        let undecryptable = |why| self.error_at(span.clone(), error_text(why));
        let system_params = encrypt_parameters(&system, &system_params).map_err(undecryptable)?;
        let misconfigured = |error: SpecError| {
            self.error_at(span.clone(), error.message)
                .help(format!("see {}", error.path))
        };
        let mut warnings = self
            .validate_system(&system, nodes, &system_params)
            .map_err(misconfigured)?;
        // The default stays, because released suites may name the other servers.
        if raw.nodes.is_none() && declared_nodes.is_none() && system.node_counts() == [1] {
            warnings.push(format!(
                "the system is a single server, but a cell starts {nodes} by default, and a fault \
                 on an unused server tests nothing: set `nodes = 1`, or pass `--nodes 1`"
            ));
        }
        let (resource, resource_params) =
            self.resolve_resource(raw, workload.vault(&workload_params), usage)?;
        let resource_params =
            encrypt_parameters(&resource, &resource_params).map_err(undecryptable)?;
        warnings.extend(
            self.validate_system(&resource, 1, &resource_params)
                .map_err(misconfigured)?,
        );
        let max_harmed = raw.max_harmed.as_ref();
        let max_harmed = max_harmed.map(|max| self.parse_count(Some(max), &fields::MAX_HARMED));
        let coverage = raw.coverage.clone().unwrap_or_default();
        let declared_min_ok = workload
            .declaration(&workload_params)
            .and_then(|declared| declared.min_ok);
        let limits = self.resolve_limits(raw)?;
        let backend = self.resolve_backend(raw, &system)?;
        let mut cell = Cell {
            suite: suite.name.clone(),
            id: id.get_ref().clone(),
            workload,
            workload_params,
            further_workloads: Vec::new(),
            command: None,
            phases: Vec::new(),
            sends_bursts: raw.bursts.unwrap_or(false),
            sends_probes: false,
            compresses_history: raw.compress_history.unwrap_or(false),
            if_installed: raw.if_installed.unwrap_or(false),
            system,
            system_params,
            resource,
            resource_params,
            seed: raw.seed.as_ref().map(|seed| *seed.get_ref()),
            schedule: Schedule::default(),
            cluster: ClusterSetup {
                backend,
                image: raw.image.clone().map(Spanned::into_inner),
                attach: None,
                zones: zones.zones.clone(),
                volume: self.resolve_volume(raw)?,
                nodes,
                spares: 0,
            },
            times: Times {
                start_within: self
                    .parse_duration(raw.start_within.as_ref(), &fields::START_WITHIN)?,
                time_limit: self.parse_duration(raw.time_limit.as_ref(), &fields::TIME_LIMIT)?,
                op_timeout: self.parse_duration(raw.op_timeout.as_ref(), &fields::OP_TIMEOUT)?,
                settle: self.parse_duration(raw.settle.as_ref(), &fields::SETTLE)?,
            },
            nemesis: NemesisPlan {
                faults: Vec::new(),
                random_faults: Vec::new(),
                max_harmed: max_harmed.transpose()?,
            },
            checks: Checks {
                limits,
                expect: None,
                fixed_in: None,
                known: Vec::new(),
                asserts: Vec::new(),
                asserts_all: raw.asserts.is_none(),
                min_ok: coverage.min_ok.or(declared_min_ok).unwrap_or(20),
                required: coverage.required.map(|names| {
                    names
                        .iter()
                        .map(|name| nemeses::canonical_name(name).to_owned())
                        .collect()
                }),
                checker_params: serde_json::Map::new(),
                custom_checkers: self.custom_checkers(&raw.checkers, limits)?,
            },
        };
        for workload in further {
            let raw = RawCell {
                workload_params: further_params.remove(workload.name()).unwrap_or_default(),
                ..raw.clone()
            };
            let resolved = self.resolve_further_workload(&cell, workload, &raw)?;
            cell.further_workloads.push(resolved);
        }
        cell.command = self.resolve_command(raw, &cell)?;
        cell.add_model_checkers()?;
        self.resolve_assertions(raw, &mut cell, usage)?;
        cell.derive_defaults(raw);
        for (workload, params) in cell.workloads_with_params() {
            let valid = workload.validate(params);
            valid.map_err(|error| self.error_at(span.clone(), error.to_string()))?;
        }
        zones.check(&cell)?;
        cell.phases = self.resolve_phases(raw, &cell)?;
        self.resolve_faults(raw, &mut cell, usage)?;
        cell.sends_probes = self.resolve_probe(raw, &cell)?;
        cell.reject_unsuitable_role_faults()
            .map_err(|(message, remedy)| self.error_at(span, message).help(remedy))?;
        warnings.extend(cell.warnings());
        warnings.extend(cell.zone_latency_warning());
        warnings.extend(cell.budget_warning());
        Ok((cell, warnings))
    }

    fn resolve_limits(&self, raw: &RawCell) -> Result<Limits, SpecError> {
        let ns = self.parse_duration(raw.check_time_limit.as_ref(), &fields::CHECK_TIME_LIMIT)?;
        let mib = self.parse_count(raw.check_memory.as_ref(), &fields::CHECK_MEMORY)?;
        Ok(Limits {
            time: Duration::from_nanos(ns),
            bytes: (mib as u64) << 20,
        })
    }

    /// Resolves the backend. An `image` without a `backend` selects one that can run it.
    fn resolve_backend(&self, raw: &RawCell, system: &System) -> Result<Backend, SpecError> {
        let image = raw.image.as_ref().map(|image| image.get_ref().as_str());
        let implied = Spanned::new(
            0..0,
            image
                .map_or(backend::LOCAL, backend::name_implied_by_image)
                .to_owned(),
        );
        let name = raw.backend.as_ref().unwrap_or(&implied);
        let found = backend::by_name(name.get_ref(), image, system);
        self.ok_or_unknown_name_error("backend", name, found, backend::BACKENDS.iter().copied())
    }
}

//! Resolves the `faults` and `random-faults` of a cell.

use std::collections::BTreeSet;
use std::ops::Range;

use nemeses::{Fault, Plan, PlannedFault, RawFault as NemesisFault, Requirement, Roster};
use params::{Params, SpecError, did_you_mean};
use toml::Spanned;

use super::context::{SuiteResolver, toml_to_json};
use super::dense::DENSE;
use super::fault_catalog::{needs_own_host, needs_pods, unmet_requirement};
use super::raw::{RawCell, RawFault, RawFaultNames, RawRandom};
use super::schedule::DerivedTimes;
use super::usage::SettingUsage;
use super::{Cell, VAULT, fields};
use crate::definitions::services::CLIENT_SERVICE;
use crate::definitions::services::service_names;
use privacy::arguments::encrypt_parameters;
use support::error::error_text;

impl SuiteResolver<'_> {
    /// Resolves and validates each fault, with errors at its entry, and then the plan as a whole.
    pub(super) fn resolve_faults(
        &self,
        raw: &RawCell,
        cell: &mut Cell,
        usage: &mut SettingUsage,
    ) -> Result<(), SpecError> {
        let timing = cell.effective_timing();
        let mut entries = raw.faults.clone().unwrap_or_default();
        let mut scaled = Vec::new();
        for entry in &mut entries {
            scaled.push(self.resolve_scaled_times(entry.get_mut(), &timing)?);
        }
        cell.nemesis.faults.reserve_exact(entries.len());
        let roster = cell.roster();
        let mut written = Vec::with_capacity(entries.len());
        // The entry of each fault of the cell, which has one fault for each repetition of a trigger.
        let mut origins = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            let raw = entry.get_ref();
            let mut planned = self.resolve_fault(entry, cell, usage)?;
            planned.name = raw.name.clone().map(Spanned::into_inner);
            planned.trigger = self.resolve_trigger(raw, index, cell)?;
            self.aim_call_trigger(entry, &mut planned, cell, &roster)?;
            planned.every = self.resolve_every(raw, &planned)?;
            planned.until = self.resolve_until(raw, &planned, cell)?;
            planned.optional = raw.optional;
            planned.system_params = self.resolve_restart_params(entry, &planned, cell)?;
            self.check_fault_support(entry, &planned, cell, &roster)?;
            self.check_target_process(entry, &planned, cell)?;
            let starts = self.bind_fault_to_phases(entry, index, &mut planned, cell)?;
            planned.awaits_failover = self.resolve_failover_wait(raw, &planned, cell, &roster)?;
            let repeat = raw.repeat.as_ref().filter(|_| raw.on.is_some());
            for _ in 0..starts.unwrap_or(self.parse_count(repeat, &fields::REPEAT)?) {
                cell.nemesis.faults.push(planned.clone());
                cell.schedule.faults.push(DerivedTimes {
                    start: raw.at.is_none() && planned.trigger.is_none(),
                    duration: raw.r#for.is_none(),
                    scaled: scaled[index],
                });
                origins.push(entry);
            }
            written.push(planned);
        }
        self.check_triggers(&entries, &written, cell)?;
        if cell.has_fault_that_needs(Requirement::Names) && !cell.uses_names() {
            if let Some(given) = raw
                .system_params
                .keys()
                .find(|it| it.get_ref().replace('_', "-") == systems::host_names::BY_NAME)
            {
                return Err(self
                    .error_at(given.span(), "a fault of this cell needs host names")
                    .help("remove this parameter, or set it to true"));
            }
            cell.system_params = systems::host_names::switched_on(&cell.system_params);
        }
        cell.schedule.jitter_ns =
            self.parse_duration(raw.fault_jitter.as_ref(), &fields::FAULT_JITTER)?;
        if let Some(jitter) = &raw.fault_jitter {
            usage.record_use(jitter.span(), !entries.is_empty(), || {
                "`fault-jitter` needs `faults`".to_owned()
            });
        }
        if raw.random_faults.is_none() && cell.is_driven_by_phases() {
            cell.end_with_phases();
        }
        cell.derive_fault_times_and_limit();
        if raw.op_timeout.is_none() {
            cell.extend_op_timeout_for_resource_pause();
        }
        let spans = || entries.iter().map(Spanned::span);
        let all = spans().map(|it| it.start).min().unwrap_or(0)
            ..spans().map(|it| it.end).max().unwrap_or(0);
        Plan::new(
            roster.clone(),
            0,
            cell.nemesis.faults.clone(),
            cell.nemesis.max_harmed,
        )
        .map_err(|error| self.nemesis_error(&error, all))?;
        for (entry, planned) in origins.into_iter().zip(&cell.nemesis.faults) {
            self.check_injectable(entry, planned, cell, &roster)?;
        }
        if let Some(random) = &raw.random_faults {
            self.resolve_random_faults(random, cell)?;
        }
        cell.cluster.spares = cell.spares_needed();
        if let Some(spares) = &raw.spares {
            let count = self.parse_count(Some(spares), &fields::SPARES)?;
            let unused = || "`spares` needs an `add-member` or `replace-member` fault".to_owned();
            if usage.record_use(spares.span(), cell.cluster.spares > 0, unused) {
                cell.cluster.spares = count;
            }
        }
        Ok(())
    }

    fn find_fault(&self, name: &Spanned<String>, cell: &Cell) -> Result<&'static Fault, SpecError> {
        let custom = Vec::from_iter(cell.system.faults().map(|(name, _)| name));
        let known = custom
            .into_iter()
            .chain(nemeses::FAULTS.iter().map(|fault| fault.name()))
            .chain(nemeses::ALIASES.iter().map(|(alias, _)| *alias));
        self.ok_or_unknown_name_error("fault", name, cell.find_fault(name.get_ref()), known)
    }

    /// The `system-params` of a fault.
    fn resolve_restart_params(
        &self,
        entry: &Spanned<RawFault>,
        planned: &PlannedFault,
        cell: &Cell,
    ) -> Result<Params, SpecError> {
        let given = &entry.get_ref().system_params;
        let is_restart = planned.fault.name() == "rolling-restart";
        let release = match entry.get_ref().params.get("to").filter(|_| is_restart) {
            Some(to) if !planned.params.text("to").is_empty() => {
                let params = cell.system.params_for_release(planned.params.text("to"));
                params.map_err(|why| self.error_at(to.span(), why))?
            }
            _ => Params::default(),
        };
        let Some(first) = given.keys().next() else {
            return Ok(release);
        };
        if !is_restart {
            return Err(self.error_at(first.span(), "only `rolling-restart` takes `system-params`"));
        }
        let all = self.system_params(&cell.system, given)?;
        let all = encrypt_parameters(&cell.system, &all)
            .map_err(|why| self.error_at(entry.span(), why.to_string()))?;
        let is_given = |name: &str| {
            given
                .keys()
                .any(|key| key.get_ref().replace('_', "-") == name.replace('_', "-"))
        };
        let changed = all.iter().filter(|(name, _)| is_given(name));
        let changed = changed
            .map(|(name, value)| (name.to_owned(), value.clone()))
            .collect();
        let changed = release.merged(&changed);
        if changed.merged(&release) != changed {
            return Err(self.error_at(first.span(), "`to` and `version` disagree: remove one"));
        }
        let valid = cell
            .system
            .validate(cell.cluster.nodes, &cell.system_params.merged(&changed));
        valid.map_err(|error| self.error_at(first.span(), error.message))?;
        Ok(changed)
    }

    /// Refuses a fault that the system or the target cannot support.
    fn check_fault_support(
        &self,
        entry: &Spanned<RawFault>,
        planned: &PlannedFault,
        cell: &Cell,
        roster: &Roster,
    ) -> Result<(), SpecError> {
        let fault = planned.fault;
        let target = planned.target();
        let needs = |requirement| fault.requirements().contains(&requirement);
        cell.check_target_kind(planned, roster).map_err(|why| {
            let error = self.error_at(entry.span(), error_text(why));
            error.help("target servers, such as `leader` or `n1`")
        })?;
        let system = if planned.may_target(VAULT, roster) {
            &cell.resource
        } else {
            &cell.system
        };
        if let Some((message, remedy)) = unmet_requirement(fault, system) {
            return Err(self.error_at(entry.span(), message).help(remedy));
        }
        let removes = needs(Requirement::Membership) && fault.name() != "add-member";
        if removes && (target == "all" || target.split(',').count() >= cell.cluster.nodes) {
            return Err(self.error_at(
                entry.span(),
                "cannot remove every member: target fewer servers, or raise `nodes`",
            ));
        }
        let Some(custom) = system.fault(fault.name()) else {
            return Ok(());
        };
        let valid = system.validate_fault(
            custom,
            cell.cluster.nodes,
            &planned.params.merged(&cell.system_params),
        );
        valid.map_err(|error| {
            self.error_at(entry.span(), error.message)
                .help(format!("see {}", error.path))
        })
    }

    /// Refuses a `process` that does not run where the fault may be injected.
    fn check_target_process(
        &self,
        entry: &Spanned<RawFault>,
        planned: &PlannedFault,
        cell: &Cell,
    ) -> Result<(), SpecError> {
        let given = entry.get_ref().params.get("process");
        let Some((span, wanted)) = given
            .and_then(|value| Some((value.span(), value.get_ref().as_str()?)))
            .filter(|(_, wanted)| !wanted.is_empty())
        else {
            return Ok(());
        };
        let roster = cell.roster();
        let all = roster
            .servers
            .iter()
            .chain(&roster.clients)
            .chain(&roster.others);
        let named = all.clone().filter(|node| planned.may_target(node, &roster));
        // The process must run on some node of each group.
        let mut groups: Vec<Vec<&String>> = named.map(|node| vec![node]).collect();
        let on_clients = planned.is_aimed_at_clients(&roster);
        if groups.is_empty() {
            groups.push(if on_clients && !roster.clients.is_empty() {
                roster.clients.iter().collect()
            } else if on_clients || planned.needs_trigger(&roster) || cell.is_observed() {
                all.collect()
            } else {
                roster.servers.iter().collect()
            });
        }
        for nodes in groups {
            let names = nodes.iter().flat_map(|node| {
                if roster.clients.contains(node) {
                    vec![CLIENT_SERVICE.to_owned()]
                } else {
                    service_names(cell, node)
                }
            });
            let names: BTreeSet<String> = names.collect();
            if names.contains(wanted) {
                continue;
            }
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            let subject = match nodes[..] {
                [node] => node.clone(),
                _ => format!("the target `{}`", planned.target()),
            };
            let help = did_you_mean(wanted, names.iter().copied())
                .unwrap_or_else(|| format!("set `process` to one of: {}", names.join(", ")));
            return Err(self
                .error_at(span, format!("{subject} has no process `{wanted}`"))
                .help(help));
        }
        Ok(())
    }

    fn resolve_fault(
        &self,
        entry: &Spanned<RawFault>,
        cell: &Cell,
        usage: &mut SettingUsage,
    ) -> Result<PlannedFault, SpecError> {
        let raw = entry.get_ref();
        let fault = self.find_fault(&raw.fault, cell)?;
        if !raw.params.is_empty() {
            self.resolve_params(&nemeses::declared(fault), &raw.params)?;
        }
        let at_ns = self.parse_duration(raw.at.as_ref(), &fields::AT)?;
        if let Some(lasts) = raw.r#for.as_ref().filter(|lasts| lasts.get_ref() != "end") {
            self.parse_duration(Some(lasts), &fields::FOR)?;
        }
        // An application's replicas need not talk to each other, so a partition among them may do nothing.
        let is_about_holder = ["freeze", "kill", "restart", "cut"].contains(&fault.name());
        let implied = (cell.is_observed() && is_about_holder).then(|| "holder".to_owned());
        let plain = NemesisFault {
            at: params::exact_ns(at_ns),
            fault: raw.fault.get_ref().clone(),
            target: raw
                .target
                .as_ref()
                .map(|target| target.get_ref().clone())
                .or(implied),
            lasts: raw.r#for.as_ref().map(|lasts| lasts.get_ref().clone()),
            params: raw
                .params
                .iter()
                .map(|(name, value)| (name.get_ref().clone(), toml_to_json(value.get_ref())))
                .collect(),
        };
        if let (Some(hit), None) = (&raw.hit, &raw.target) {
            let message = "`hit` only records the resolved target of an earlier run; set `target`";
            return Err(self.error_at(hit.span(), message));
        }
        let planned = cell.plan_fault(fault, plain).map_err(|error| {
            // A contradiction can involve any of the fault's keys.
            let is_contradiction = matches!(error, nemeses::Error::Contradiction { .. });
            let target = raw.target.as_ref().filter(|_| !is_contradiction);
            self.nemesis_error(&error, target.map_or(entry.span(), Spanned::span))
        })?;
        for param in fault
            .params()
            .iter()
            .filter(|param| matches!(param.name, "down" | "up"))
        {
            if let Some(value) = raw.params.get(param.name) {
                // The plan of a run has whatever a random plan drew.
                let is_used = planned.is_flapping()
                    || raw.hit.is_some()
                    || toml_to_json(value.get_ref()) == param.default();
                usage.record_use(value.span(), is_used, || {
                    format!(
                        "`{}` needs a flapping target, such as \"flapping {}\"",
                        param.name,
                        planned.target()
                    )
                });
            }
        }
        Ok(planned)
    }

    /// Refuses a fault that starts after the time limit, or needs a holder in a workload without
    /// one.
    fn check_injectable(
        &self,
        entry: &Spanned<RawFault>,
        planned: &PlannedFault,
        cell: &Cell,
        roster: &Roster,
    ) -> Result<(), SpecError> {
        let raw = entry.get_ref();
        if planned.at_ns >= cell.times.time_limit {
            let limit = params::format_ns(cell.times.time_limit);
            let message = format!("the run ends after {limit}, before this fault is injected");
            let error = self.error_at(raw.at.as_ref().map_or(entry.span(), Spanned::span), message);
            return Err(error.help("lower `at`, or raise `time-limit`"));
        }
        if planned.needs_holder(roster) && !cell.has_holders() {
            let span = raw.target.as_ref().map_or(entry.span(), Spanned::span);
            let error = self.error_at(span, "this workload has no lock holders");
            let with_holders = workloads::WORKLOADS.iter().filter(|workload| {
                let params = Params::resolve(workload.params(), []);
                params.is_ok_and(|params| workload.vault(&params).is_some())
            });
            let names: Vec<&str> = with_holders.map(|workload| workload.name()).collect();
            let names = names.join(", ");
            let help = format!("target `clients`, or use a workload with holders: {names}");
            return Err(error.help(help));
        }
        Ok(())
    }

    fn nemesis_error(&self, error: &nemeses::Error, span: Range<usize>) -> SpecError {
        let mut shown = self.error_at(span, error.to_string());
        shown.selects_nothing = matches!(error, nemeses::Error::MatchesNothing { .. });
        shown
    }

    fn resolve_random_faults(
        &self,
        raw: &Spanned<RawRandom>,
        cell: &mut Cell,
    ) -> Result<(), SpecError> {
        let version = &raw.get_ref().version;
        let rate = &raw.get_ref().rate;
        let (listed, is_all) = match &raw.get_ref().faults {
            RawFaultNames::Listed(names) => (&names[..], false),
            RawFaultNames::All => (&[][..], true),
        };
        if is_all {
            cell.schedule.draws_all_faults = true;
            let mut all = cell.drawable_faults();
            all.retain(|&fault| {
                !fault.damages_data() && !needs_own_host(fault) && !needs_pods(fault)
            });
            cell.nemesis.random_faults = all.iter().map(|fault| fault.name().to_owned()).collect();
            cell.schedule.generator = rate.is_none().then_some(DENSE);
        }
        for name in listed {
            let fault = self.find_fault(name, cell)?;
            if let Some((message, remedy)) = unmet_requirement(fault, &cell.system) {
                return Err(self.error_at(name.span(), message).help(remedy));
            }
            if fault.random_targets().is_empty() {
                let error = self.error_at(name.span(), "a random plan cannot aim this fault");
                return Err(error.help(
                    "list the fault in `faults`, or use `schism explore` or `schism sweep`",
                ));
            }
            cell.nemesis.random_faults.push(fault.name().to_owned());
        }
        if let Some(version) = version {
            let parsed = self.parse_count(Some(version), &fields::VERSION);
            let remedy = "remove `version`; to repeat an earlier run, use its plan.toml";
            cell.schedule.generator = Some(parsed.map_err(|error| error.help(remedy))?);
        }
        if rate.is_some() {
            cell.schedule.rate = Some(self.parse_count(rate.as_ref(), &fields::RATE)? as u64);
        }
        if let Some(version @ DENSE..) = cell.schedule.generator {
            if let Some(rate) = rate {
                let error = self.error_at(
                    rate.span(),
                    format!("version {version} of the generator has no `rate`"),
                );
                return Err(error.help("remove `rate` or `version`"));
            }
            cell.prepare_for_dense_plan();
        }
        match cell.with_drawn_plan(cell.seed.unwrap_or_default()) {
            Ok(_) => Ok(()),
            Err(error) => Err(self
                .nemesis_error(&error, raw.span())
                .help("raise or remove `time-limit`, or choose other faults")),
        }
    }
}

//! Resolves what a cell checks: `asserts`, `expect`, `known` and `checker-params`.

use std::sync::LazyLock;

use checkers::{Scope, Situation, log_pattern};
use deployments::configuration::Condition;
use history::Header;
use params::{SpecError, did_you_mean};
use policy::Known;
use systems::protocol::REPLICA_STATE;
use toml::Spanned;

use super::context::{SuiteResolver, toml_to_json};
use super::raw::{RawCell, RawKnown, RawKnowns, RawParams};
use super::usage::SettingUsage;
use super::{Cell, Expect};

/// The checkers that run in this scope.
fn checkers_in_scope(scope: Scope) -> impl Iterator<Item = &'static str> {
    static SCOPES: LazyLock<Vec<(&str, Scope)>> = LazyLock::new(|| {
        let all = checkers::CHECKERS.iter();
        Vec::from_iter(all.filter_map(|it| Some((it.name(), it.declaration()?.scope))))
    });
    SCOPES.iter().filter(move |it| it.1 == scope).map(|it| it.0)
}

impl Cell {
    /// The checkers that run: the workload's, those of every run, and those that the cell asserts
    /// or configures.
    pub fn checkers(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (workload, params) in self.workloads_with_params() {
            let mut own = workload.checkers(params);
            own.retain(|name| !names.contains(name));
            names.extend(own);
        }
        let sends_requests = !self.workload_declaration().operations.functions.is_empty();
        for name in checkers_in_scope(Scope::Clients) {
            let applies = if checkers::needs(name, Situation::ReplicaStates) {
                self.may_have_replica_states() && (sends_requests || self.command.is_some())
            } else {
                sends_requests || self.has_failover_without_requests()
            };
            if applies && !names.contains(&name) {
                names.push(name);
            }
        }
        names.extend(checkers_in_scope(Scope::Always));
        names.extend(self.system.has_assertions().then_some("assertions"));
        for checker in self
            .checks
            .asserts
            .iter()
            .filter_map(|name| checkers::find(name))
        {
            if !names.contains(&checker.name()) {
                names.push(checker.name());
            }
        }
        // Where claims are the evidence, a library must also signal a lost lock in time.
        let evidence = self.checks.checker_params.get("evidence");
        if evidence.is_some_and(|it| it == "claims")
            && self.has_holders()
            && !names.contains(&"loss-notice")
        {
            names.push("loss-notice");
        }
        for param in self.checks.checker_params.keys() {
            if !names
                .iter()
                .any(|name| self.checker_reads_param(name, param))
            {
                let mut general =
                    checkers_in_scope(Scope::Configured).chain(checkers_in_scope(Scope::Clients));
                names.extend(general.find(|name| self.checker_reads_param(name, param)));
            }
        }
        names
    }

    /// The checkers that run although no workload lists them. They see the first workload.
    pub fn checkers_of_no_workload(&self) -> Vec<&'static str> {
        let mut names = self.checkers();
        for (workload, params) in self.workloads_with_params() {
            let listed = workload.checkers(params);
            names.retain(|name| !listed.contains(name));
        }
        names
    }

    /// Whether there are several servers, and a client that is not known to lack `replica-state`.
    fn may_have_replica_states(&self) -> bool {
        let has_function = |can: Vec<String>| can.iter().any(|f| f == REPLICA_STATE);
        self.cluster.nodes > 1 && self.system.functions().is_none_or(has_function)
    }

    /// The canonical name of a built-in or custom checker.
    fn canonical_checker_name<'a>(&self, name: &'a str) -> Option<&'a str> {
        let custom = self
            .checks
            .custom_checkers
            .contains_key(name)
            .then_some(name);
        custom.or_else(|| Some(checkers::find(name)?.name()))
    }

    pub fn is_asserted(&self, property: &str) -> bool {
        self.checks.asserts.iter().any(|name| name == property)
    }

    /// Whether this version of the system has the fix for the expected violation.
    pub fn is_bug_fixed_in(&self, version: &str) -> bool {
        self.checks
            .fixed_in
            .as_ref()
            .is_some_and(|fixed| version_numbers(version) >= version_numbers(fixed))
    }

    /// Removes `expect`, and asserts again what was left out because of it.
    pub fn drop_expectation(&mut self) {
        self.checks.expect = None;
        for name in self.checkers() {
            if self.checks.asserts_all
                && checkers::needs(name, Situation::ReplicaStates)
                && !self.is_asserted(name)
            {
                self.checks.asserts.push(name.to_owned());
            }
        }
    }

    /// Whether `checker-params` has a parameter of this checker.
    pub(super) fn sets_checker_params(&self, checker: &str) -> bool {
        self.checks
            .checker_params
            .keys()
            .any(|param| self.checker_reads_param(checker, param))
    }

    /// The names of a checker's threshold parameters, if the cell sets none and the checker
    /// therefore cannot fail.
    fn missing_threshold_params(&self, checker: &str) -> Option<&'static [&'static str]> {
        let limits = checkers::declaration(checker)?.limits;
        (!limits.is_empty() && !self.sets_checker_params(checker)).then_some(limits)
    }

    fn checker_reads_param(&self, checker: &str, param: &str) -> bool {
        self.workloads_with_params().any(|(workload, params)| {
            let mut header = Header::new(workload.name(), &[]);
            header.params = workload.header_params(params);
            header.params.extend(self.checks.checker_params.clone());
            let params = checkers::find(checker).map(|checker| checker.params_of(&header));
            params.into_iter().flatten().any(|it| it.name == param)
        })
    }
}

impl SuiteResolver<'_> {
    /// Resolves the cell's `asserts`, `expect`, `known` and `checker-params`.
    pub(super) fn resolve_assertions(
        &self,
        raw: &RawCell,
        cell: &mut Cell,
        usage: &mut SettingUsage,
    ) -> Result<(), SpecError> {
        self.check_log_patterns(&raw.checker_params)?;
        cell.checks.checker_params = self.checker_params(&raw.checker_params)?;
        if let Some(asserts) = &raw.asserts {
            cell.checks.asserts = self.canonical_checker_names(asserts, cell)?;
            let mut names = cell.checks.asserts.iter();
            let unlimited =
                names.find_map(|name| Some((name, cell.missing_threshold_params(name)?)));
            usage.record_use(asserts.span(), unlimited.is_none(), || {
                let message = unlimited.map(|(name, limits)| {
                    let limits = limits.join("` or `");
                    format!("`{name}` cannot fail without `{limits}` in `checker-params`")
                });
                message.unwrap_or_default()
            });
        } else {
            let mut names = cell.checkers();
            names.retain(|&name| {
                name != "coverage" && cell.missing_threshold_params(name).is_none()
            });
            cell.checks.asserts = names.into_iter().map(str::to_owned).collect();
            cell.checks
                .asserts
                .extend(cell.checks.custom_checkers.keys().cloned());
        }
        cell.checks.expect = self.resolve_expected_verdict(raw.expect.as_ref(), cell)?;
        // Many bugs also leave the replicas different, which must not contradict `expect`.
        if let (None, Some(Expect::Invalid(expected))) = (&raw.asserts, &cell.checks.expect) {
            cell.checks.asserts.retain(|name| {
                expected.contains(name) || !checkers::needs(name, Situation::ReplicaStates)
            });
        }
        if let (Some(text), Some(expect)) = (&raw.expect, &cell.checks.expect)
            && let Some(name) = expect
                .violations()
                .iter()
                .find(|name| !cell.is_asserted(name))
        {
            let message = format!(
                "`{name}` is expected to be violated, but cell `{}` does not assert it",
                cell.id
            );
            let help = format!(
                "add it to `asserts`, or expect one of: {}",
                cell.checks.asserts.join(", ")
            );
            return Err(self.error_at(text.span(), message).help(help));
        }
        if let Some(version) = &raw.fixed_in {
            if version_numbers(version.get_ref()).is_empty() {
                return Err(self.error_at(version.span(), "expected a version such as \"2.9.21\""));
            }
            let is_used = matches!(cell.checks.expect, Some(Expect::Invalid(_)));
            usage.record_use(version.span(), is_used, || {
                "`fixed-in` needs an expected violation in `expect`".to_owned()
            });
            cell.checks.fixed_in = is_used.then(|| version.get_ref().clone());
        }
        cell.checks.known = self.resolve_known_violations(raw.known.as_ref(), cell)?;
        drop_unused_params(raw, cell, usage);
        Ok(())
    }

    fn resolve_expected_verdict(
        &self,
        raw: Option<&Spanned<String>>,
        cell: &Cell,
    ) -> Result<Option<Expect>, SpecError> {
        let Some(text) = raw else { return Ok(None) };
        Expect::parse(text.get_ref(), cell.checks.custom_checkers.keys())
            .map(Some)
            .map_err(|error| {
                self.error_at(text.span(), error.to_string())
                    .help("use \"valid\", or \"invalid:\" followed by property names")
            })
    }

    pub(super) fn resolve_known_violations(
        &self,
        raw: Option<&RawKnowns>,
        cell: &Cell,
    ) -> Result<Vec<Known>, SpecError> {
        let entries = raw.into_iter().flat_map(|RawKnowns(entries)| entries);
        let known = |raw: &RawKnown| {
            let fingerprint = raw.fingerprint.get_ref();
            let name = fingerprint.split(':').next().unwrap_or_default();
            let span = || raw.fingerprint.span();
            // An assessment names its risks and conditions, which are no properties.
            let risk =
                (matches!(name, "risk" | "condition") && cell.suite == "assess").then_some(name);
            if let Some(condition) = fingerprint.strip_prefix("condition:")
                && !Condition::NAMES.contains(&condition)
            {
                let error = params::Error::unknown("condition", condition, Condition::NAMES);
                return Err(self.error_at(span(), error.to_string()));
            }
            let Some(canonical) = cell.canonical_checker_name(name).or(risk) else {
                let message = format!("`{fingerprint}` does not begin with a property");
                let error = self.error_at(span(), message);
                return Err(error.help("copy the fingerprint from the report of a run"));
            };
            let fingerprint = fingerprint.replacen(name, canonical, 1);
            let name = canonical;
            if matches!(&cell.checks.expect, Some(Expect::Invalid(names)) if names.iter().any(|other| other == name))
            {
                let message = format!("`{name}` cannot appear in both `expect` and `known`");
                return Err(self.error_at(span(), message));
            }
            if !raw.issue.get_ref().starts_with("http") {
                let message = "expected an issue URL: https://...";
                return Err(self.error_at(raw.issue.span(), message));
            }
            let expires = toml_to_json(raw.expires.get_ref());
            let expires = expires.as_str().and_then(|day| day.parse().ok());
            Ok(Known {
                fingerprint,
                issue: raw.issue.get_ref().clone(),
                owner: raw.owner.clone(),
                expires: expires.ok_or_else(|| {
                    self.error_at(raw.expires.span(), "expected a date such as 2026-12-31")
                })?,
            })
        };
        entries.map(known).collect()
    }

    /// Validates the log patterns now, because logs are scanned only at the end of a run.
    fn check_log_patterns(&self, params: &RawParams) -> Result<(), SpecError> {
        let is_pattern = |name: &str| matches!(name, log_pattern::MUST | log_pattern::MUST_NOT);
        for (name, value) in params.iter().filter(|(name, _)| is_pattern(name.get_ref())) {
            let patterns = value.get_ref().as_array();
            let texts = patterns.and_then(|all| all.iter().map(toml::Value::as_str).collect());
            let texts: Vec<&str> = texts.ok_or_else(|| {
                let message = format!("`{}` takes a list of regular expressions", name.get_ref());
                self.error_at(value.span(), message)
            })?;
            for text in texts {
                regex::Regex::new(text)
                    .map_err(|error| self.error_at(value.span(), error.to_string()))?;
            }
        }
        Ok(())
    }

    /// The canonical names of checkers.
    fn canonical_checker_names(
        &self,
        names: &Spanned<Vec<String>>,
        cell: &Cell,
    ) -> Result<Vec<String>, SpecError> {
        let canonical = |name: &String| {
            let found = cell.canonical_checker_name(name).map(str::to_owned);
            found.ok_or_else(|| {
                let known = checkers::CHECKERS.iter().map(|checker| checker.name());
                let mut error = self.error_at(names.span(), format!("unknown property `{name}`"));
                error.help = did_you_mean(
                    name,
                    known.chain(cell.checks.custom_checkers.keys().map(String::as_str)),
                );
                error
            })
        };
        names.get_ref().iter().map(canonical).collect()
    }
}

/// Removes the parameters that none of the cell's checkers reads.
fn drop_unused_params(raw: &RawCell, cell: &mut Cell, usage: &mut SettingUsage) {
    if raw.checker_params.is_empty() && !raw.workload_params.contains_key("notice-bound") {
        return;
    }
    let checked = cell.checkers();
    for name in raw.checker_params.keys() {
        let is_read = checked
            .iter()
            .any(|checker| cell.checker_reads_param(checker, name.get_ref()));
        let why_not = || {
            format!(
                "no checker of cell `{}` reads `{name}`; it runs {}",
                cell.id,
                checked.join(", ")
            )
        };
        if !usage.record_use(name.span(), is_read, why_not) {
            cell.checks.checker_params.remove(name.get_ref());
        }
    }
    let mut declared = cell.workload.params().iter();
    if let Some(param) = declared.find(|param| param.name == "notice-bound")
        && let Some(value) = raw.workload_params.get(param.name)
    {
        let is_read =
            checked.contains(&"loss-notice") || toml_to_json(value.get_ref()) == param.default();
        let why_not = || {
            "`notice-bound` needs `holder = \"deadline\"`, or `loss-notice` in `asserts`".to_owned()
        };
        if !usage.record_use(value.span(), is_read, why_not) {
            cell.set_workload_param(param.name, param.default());
        }
    }
}

/// The leading numbers of a version: `[2, 9, 21]` for `v2.9.21-beta`.
fn version_numbers(version: &str) -> Vec<u64> {
    let parts = version.trim_start_matches('v').split(['.', '-', '+']);
    parts.map_while(|part| part.parse().ok()).collect()
}

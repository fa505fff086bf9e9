//! The parameters of a system: those that the harness reads itself, and warnings about those
//! that may not have the intended effect.

use std::collections::BTreeMap;
use std::ops::Range;

use params::{Params, SpecError};
use serde_json::Value;
use toml::Spanned;

use super::System;
use super::hooks::HookContext;
use crate::host_names;
use crate::server::{Server, Service};
use crate::template::{self, variable_name_of};

// Spelled as in templates; `system.toml` may use hyphens or underscores.
const ELECTION_TIMEOUT: &str = "election_timeout";
const RECOVERY_TIME: &str = "recovery_time";
const EXCLUSIVE_LEADER: &str = "exclusive_leader";
const LEASE: &str = "lease";
const WORK_INTERVAL: &str = "work_interval";
const SHARED_WORK: &str = "shared_work";
const WORK: &str = "work";
const HOLD: &str = "hold";
const HARMLESS: &str = "harmless";
const LOCK_DELAY: &str = "lock_delay";
const EXPIRY_FACTOR: &str = "lease_expiry_factor";

/// The maximum lease expiry factor, which keeps derived fault durations and bounds in range.
const EXPIRY_FACTOR_MAX: f64 = 100.0;

/// A system's failure detection times, if it declares them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Timing {
    /// The maximum time without a leader before a follower starts an election, in ns.
    pub election_timeout: Option<u64>,
    /// The minimum time without a leader before a follower starts an election, in ns.
    pub election_timeout_min: Option<u64>,
}

/// How long an abandoned lock may stay unavailable: `ttl * expiry_factor + lock_delay_ns`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LeaseSlack {
    /// A lease that is not renewed expires after at most this many TTLs; at least 1.
    pub expiry_factor: f64,
    /// How long the lock is withheld after its lease expired, in ns.
    pub lock_delay_ns: u64,
}

impl Default for LeaseSlack {
    fn default() -> LeaseSlack {
        LeaseSlack {
            expiry_factor: 1.0,
            lock_delay_ns: 0,
        }
    }
}

/// Why a system's parameter is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum ParamError {
    #[error("a parameter must be a string, a number or a boolean")]
    NotScalar,
    #[error("`{name}` and `{other}` are the same parameter: remove one")]
    Duplicate { name: String, other: String },
    #[error("`{name}` must be a duration above zero, such as \"1s\", not {value}")]
    NotPositiveDuration { name: String, value: Value },
    #[error("`{name}` must be a duration, such as \"15s\", not {value}")]
    NotDuration { name: String, value: Value },
    #[error("`{name}` must be a number from 1 to {max}, not {value}", max = EXPIRY_FACTOR_MAX)]
    FactorOutOfRange { name: String, value: Value },
}

/// Parses the table `params`. An error includes its byte range in the file.
pub(super) fn parse_defaults(
    table: &BTreeMap<Spanned<String>, Spanned<toml::Value>>,
) -> Result<Params, (Range<usize>, ParamError)> {
    let mut defaults: Vec<(String, Value)> = Vec::new();
    for (key, value) in table {
        let name = key.get_ref();
        let mut plain = serde_json::to_value(value.get_ref()).unwrap_or_default();
        if plain.is_object() || plain.is_array() || plain.is_null() {
            return Err((value.span(), ParamError::NotScalar));
        }
        validate_harness_param(name, &plain).map_err(|error| (value.span(), error))?;
        let mut others = defaults.iter().map(|(other, _)| other);
        if let Some(other) = others.find(|other| variable_name_of(other) == variable_name_of(name))
        {
            let (name, other) = (name.clone(), other.clone());
            return Err((key.span(), ParamError::Duplicate { name, other }));
        }
        if variable_name_of(name) == EXPIRY_FACTOR {
            // A default of 2 must not restrict suites to integers.
            plain = plain.as_f64().into();
        }
        defaults.push((name.clone(), plain));
    }
    Ok(defaults.into_iter().collect())
}

/// Validates the value of a parameter that the harness itself reads.
fn validate_harness_param(name: &str, value: &Value) -> Result<(), ParamError> {
    let is_factor = |factor| (1.0..=EXPIRY_FACTOR_MAX).contains(&factor);
    let (name, value) = (name.to_owned(), value.clone());
    match variable_name_of(&name).as_str() {
        ELECTION_TIMEOUT | RECOVERY_TIME if duration_ns(&value).is_none_or(|ns| ns == 0) => {
            Err(ParamError::NotPositiveDuration { name, value })
        }
        LOCK_DELAY if duration_ns(&value).is_none() => Err(ParamError::NotDuration { name, value }),
        EXPIRY_FACTOR if !value.as_f64().is_some_and(is_factor) => {
            Err(ParamError::FactorOutOfRange { name, value })
        }
        _ => Ok(()),
    }
}

fn duration_ns(value: &Value) -> Option<u64> {
    params::parse_duration(value.as_str()?).ok()
}

fn find_param<'a>(params: &'a Params, variable_name: &str) -> Option<&'a Value> {
    let found = params.iter().find(|(name, _)| {
        name.len() == variable_name.len() && variable_name_of(name) == variable_name
    });
    found.map(|(_, value)| value)
}

impl System {
    /// The election timeouts, from the parameter `election-timeout`. A Raft follower waits up to
    /// twice the configured time.
    pub fn timing(&self, params: &Params) -> Timing {
        let least = find_param(params, ELECTION_TIMEOUT).and_then(duration_ns);
        Timing {
            election_timeout: least.map(|least| least.saturating_mul(2)),
            election_timeout_min: least,
        }
    }

    /// How long the system may take to recover, from the parameter `recovery-time`, in nanoseconds.
    pub fn recovery_time_ns(&self, params: &Params) -> Option<u64> {
        find_param(params, RECOVERY_TIME).and_then(duration_ns)
    }

    /// How long two servers may both claim to lead, in nanoseconds: one `election-timeout`, if the
    /// parameter `exclusive-leader` is true.
    pub fn leader_overlap_ns_max(&self, params: &Params) -> Option<u64> {
        find_param(params, EXCLUSIVE_LEADER).filter(|value| **value == true)?;
        self.timing(params).election_timeout_min
    }

    /// The lease of an observed application, from the parameter `lease`, in nanoseconds.
    pub fn lease_ns(&self, params: &Params) -> Option<u64> {
        find_param(params, LEASE).and_then(duration_ns)
    }

    /// The longest time between two units of an observed application's work, from the parameter
    /// `work-interval`, in nanoseconds; `None` if a run must learn it.
    pub fn work_interval_ns(&self, params: &Params) -> Option<u64> {
        let declared = find_param(params, WORK_INTERVAL).and_then(duration_ns);
        declared.filter(|&ns| ns > 0 && self.matched_log().is_some())
    }

    /// Whether the definition leaves `work-interval` to be learned. Its value decides that, and not the templates,
    /// because a store's template that loops over `params` reads every parameter.
    pub fn learns_work_interval(&self) -> bool {
        let default_ns = find_param(&self.defaults, WORK_INTERVAL).and_then(duration_ns);
        default_ns == Some(0) && self.matched_log().is_some()
    }

    /// Whether the parameter `shared-work` says that the replicas of an application take turns.
    pub fn shares_work(&self, params: &Params) -> bool {
        find_param(params, SHARED_WORK) == Some(&Value::Bool(true))
    }

    /// The label of the effects that show an application's work, from the parameter `work`; `None` if a run must learn it.
    pub fn work_label(&self, params: &Params) -> Option<String> {
        self.text_for_accounts(params, WORK).map(str::to_owned)
    }

    /// The write that a run holds, from the parameter `hold`.
    pub fn held_write<'p>(&self, params: &'p Params) -> Option<&'p str> {
        self.text_for_accounts(params, HOLD)
    }

    /// The tables, keys and routes whose effects are not judged, from the parameter `harmless`.
    pub fn harmless_objects(&self, params: &Params) -> Vec<String> {
        let names = self.text_for_accounts(params, HARMLESS).unwrap_or_default();
        names.split_terminator(',').map(str::to_owned).collect()
    }

    /// Whether it is one of those three. They have only the names that a history has too.
    pub fn is_parameter_of_accounts(&self, name: &str) -> bool {
        self.reads_accounts() && [WORK, HOLD, HARMLESS].contains(&name)
    }

    fn text_for_accounts<'p>(&self, params: &'p Params, name: &str) -> Option<&'p str> {
        let text = find_param(params, name)?.as_str()?;
        (self.reads_accounts() && !text.is_empty()).then_some(text)
    }

    /// How long an abandoned lock may outlast its TTL, from the parameters `lease-expiry-factor`
    /// and `lock-delay`.
    pub fn lease_slack(&self, params: &Params) -> LeaseSlack {
        let none = LeaseSlack::default();
        let factor = find_param(params, EXPIRY_FACTOR).and_then(Value::as_f64);
        let delay = find_param(params, LOCK_DELAY).and_then(duration_ns);
        LeaseSlack {
            expiry_factor: factor.unwrap_or(none.expiry_factor),
            lock_delay_ns: delay.unwrap_or(none.lock_delay_ns),
        }
    }

    /// Renders the services of `nodes` sample nodes, and all other commands that a run starts.
    fn render_all_templates(
        &self,
        nodes: usize,
        params: &Params,
    ) -> Result<(Vec<Service>, Vec<String>), SpecError> {
        let cluster: Vec<Server> = (1..=nodes).map(Server::placeholder).collect();
        let mut services = Vec::new();
        let mut lines = Vec::from_iter(self.version_line(params, "schism")?);
        for server in cluster.iter().chain(&self.sample_deployment().nodes) {
            services.extend(self.services(server, &cluster, params, "schism")?);
            let context = HookContext::placeholder(server, &cluster);
            for hook in self.hooks_for_node(&server.name) {
                lines.push(self.render(hook, context, params)?);
            }
        }
        lines.push(self.client_line(params, "schism")?);
        lines.extend(self.status_line(params, "schism")?);
        Ok((services, lines))
    }

    /// Whether the parameter `by-name` makes a start script, a file or the clients use host names.
    pub fn can_use_names(&self) -> bool {
        let (params, cluster) = (
            host_names::switched_on(&self.defaults),
            [1, 2].map(Server::placeholder),
        );
        let domain = host_names::host_name("");
        let has_name = |it: &Service| {
            it.script.contains(&domain)
                || it
                    .files
                    .iter()
                    .any(|file| String::from_utf8_lossy(&file.1).contains(&domain))
        };
        host_names::is_set(&params, host_names::BY_NAME)
            && (host_names::is_set(&params, host_names::CLIENTS_BY_NAME)
                || self
                    .services(&cluster[1], &cluster, &params, "schism")
                    .is_ok_and(|all| all.iter().any(has_name)))
    }

    /// Checks that all templates render for this number of nodes and these parameters.
    ///
    /// # Errors
    /// A template or parameter is invalid, or a template rejects its parameters.
    pub fn validate(&self, nodes: usize, params: &Params) -> Result<(), SpecError> {
        self.render_all_templates(nodes, params)?;
        let error = |name: &str, message: String| {
            let variable = variable_name_of(name);
            // A value that a suite or a flag has set is on no line of the definition.
            let is_default = find_param(params, &variable) == find_param(&self.defaults, &variable);
            let span = if is_default {
                self.span_of_entry("params", name)
            } else {
                0..0
            };
            self.error_at(span, message)
        };
        if self.events.is_some()
            && find_param(params, LEASE).is_some()
            && self.lease_ns(params).is_none()
        {
            return Err(error(
                LEASE,
                "`lease` must be a duration, such as \"15s\"".to_owned(),
            ));
        }
        for (name, value) in params.iter() {
            validate_harness_param(name, value).map_err(|why| error(name, why.to_string()))?;
        }
        Ok(())
    }

    /// Warnings about parameters that may not have the intended effect. An unused parameter is not
    /// an error, because it still labels the result.
    pub fn warnings(&self, nodes: usize, params: &Params) -> Vec<String> {
        let mut warnings = Vec::new();
        for (name, value) in params.iter() {
            let variable = variable_name_of(name);
            if self.is_expanded_by_shell(nodes, params, name, &template::decrypted(value)) {
                warnings.push(format!(
                    "parameter `{name}` has shell metacharacters and is not quoted in {}: write \
                     `{{{{{variable} | quote}}}}` to pass it as text",
                    self.path
                ));
            }
            if find_param(&self.defaults, &variable) == Some(value) {
                continue;
            }
            if variable == ELECTION_TIMEOUT
                && !self.servers_use(&variable)
                && !self.commands_use(&variable)
            {
                warnings.push(format!(
                    "parameter `{name}` changes only bounds and fault lengths, because no template \
                     passes it to the servers: keep it equal to their real timeout"
                ));
            }
            if self.uses_parameter(&variable) {
                continue;
            }
            // The search for names misses some uses, such as a parameter `name` in `client`.
            let others = params.iter().filter(|(other, _)| *other != name);
            let others = others.map(|(name, value)| (name.to_owned(), value.clone()));
            let without = self.render_all_templates(nodes, &others.collect());
            if without.is_ok_and(|without| {
                self.render_all_templates(nodes, params)
                    .is_ok_and(|with| with == without)
            }) {
                let why = if template::BUILT_IN.contains(&variable.as_str()) {
                    "templates have a built-in variable of that name; rename it".to_owned()
                } else {
                    format!("no template uses `{{{{{variable}}}}}`; use it or remove it")
                };
                warnings.push(format!("parameter `{name}` has no effect: {why}"));
            }
        }
        warnings
    }

    /// Whether a value with shell metacharacters reaches a script without a quoting filter.
    fn is_expanded_by_shell(
        &self,
        nodes: usize,
        params: &Params,
        name: &str,
        value: &Value,
    ) -> bool {
        // Quoting splits this marker, so it survives only where the value is not quoted.
        const MARKER: &str = "schism'unquoted";
        let is_special = |c| "$`\\\"';&|<>()*?[#\n".contains(c);
        let Some(text) = value.as_str().filter(|text| text.contains(is_special)) else {
            return false;
        };
        let marked = params.iter().map(|(other, value)| {
            if other == name {
                (other.to_owned(), format!("{text}{MARKER}").into())
            } else {
                (other.to_owned(), value.clone())
            }
        });
        self.render_all_templates(nodes, &marked.collect())
            .is_ok_and(|(services, lines)| {
                services
                    .iter()
                    .map(|service| &service.script)
                    .chain(&lines)
                    .any(|script| script.contains(MARKER))
            })
    }

    /// The parameters that no server or client receives: those that only schism's bounds use, and those
    /// that nothing uses. Attached servers get none of the definition's start scripts and files.
    pub fn declared_and_unused_parameters(&self, is_attached: bool) -> (Vec<&str>, Vec<&str>) {
        let is_received = |variable: &str| {
            self.commands_use(variable) || !is_attached && self.servers_use(variable)
        };
        let names = self.defaults.iter().map(|(name, _)| name);
        names
            .filter(|name| !is_received(&variable_name_of(name)))
            .partition(|name| self.bounds_use(&variable_name_of(name)))
    }

    /// Whether the harness or any branch of a template reads a parameter.
    fn uses_parameter(&self, variable: &str) -> bool {
        self.bounds_use(variable) || self.servers_use(variable) || self.commands_use(variable)
    }

    fn bounds_use(&self, variable: &str) -> bool {
        [ELECTION_TIMEOUT, RECOVERY_TIME, LOCK_DELAY, EXPIRY_FACTOR].contains(&variable)
            || (variable == EXCLUSIVE_LEADER
                && find_param(&self.defaults, variable).is_some_and(Value::is_boolean)
                && find_param(&self.defaults, ELECTION_TIMEOUT).is_some())
            || (variable == LEASE && self.events.is_some())
            || ([WORK_INTERVAL, SHARED_WORK].contains(&variable) && self.matched_log().is_some())
            || self.is_parameter_of_accounts(variable)
    }

    fn servers_use(&self, variable: &str) -> bool {
        let scripts = self.services.iter().map(|(_, service)| &service.start);
        scripts
            .chain(self.files.values())
            .any(|text| template::reads_parameter(text.get_ref(), variable))
    }

    /// Whether a parameter reaches a client or a hook, or selects their software or addresses.
    fn commands_use(&self, variable: &str) -> bool {
        let texts = self
            .version
            .iter()
            .chain(&self.status)
            .chain([&self.client]);
        let mut texts = texts
            .map(|text| text.get_ref().as_str())
            .chain(self.hook_templates());
        texts.any(|text| template::reads_parameter(text, variable))
            || (variable == super::software::VERSION && self.is_installable())
            || (variable == super::software::patches::PATCH && !self.patches.is_empty())
            || [host_names::BY_NAME, host_names::CLIENTS_BY_NAME]
                .map(variable_name_of)
                .iter()
                .any(|it| it == variable)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::parse_definition;
    use super::*;

    fn system_with_params(lines: &str) -> Result<System, SpecError> {
        let start = "db {{port}} {% if index > 5 %}{{rare}}{% endif %}";
        parse_definition(&format!(
            "client = 'c'\nstart = '{start}'\n[params]\n{lines}"
        ))
    }

    fn set_param_and_validate(system: &System, name: &str, value: Value) -> Result<Params, String> {
        let params = system.params([(name.to_owned(), value)]).unwrap();
        system.validate(3, &params).map_err(|error| error.message)?;
        system.warnings(3, &params).pop().map_or(Ok(params), Err)
    }

    #[test]
    fn parameters_that_reach_no_server_are_declared_or_unused() {
        let system =
            system_with_params("rare = 1\npre-vote = false\nelection-timeout = '1s'").unwrap();
        assert_eq!(
            system.declared_and_unused_parameters(false),
            (vec!["election-timeout"], vec!["pre-vote"])
        );
        assert_eq!(
            system.declared_and_unused_parameters(true).1,
            ["pre-vote", "rare"]
        );
    }

    #[test]
    fn lease_expiry_factor_and_lock_delay_come_from_parameters() {
        let slack = |system: &System, params: &Params| {
            let slack = system.lease_slack(params);
            (slack.expiry_factor, slack.lock_delay_ns)
        };
        let plain = system_with_params("").unwrap();
        assert_eq!(slack(&plain, plain.defaults()), (1.0, 0));
        let system = system_with_params("lock_delay = '15s'\nlease-expiry-factor = 2").unwrap();
        let params = set_param_and_validate(&system, "lease-expiry-factor", json!(1.5)).unwrap();
        assert_eq!(slack(&system, &params), (1.5, 15_000_000_000));
        assert!(set_param_and_validate(&system, "lease-expiry-factor", json!(0.5)).is_err());
        let consul = crate::find("consul").unwrap();
        assert_eq!(slack(&consul, consul.defaults()), (2.0, 1_000_000));
    }

    #[test]
    fn unusable_defaults_are_refused_with_their_line() {
        for (lines, line, expected) in [
            ("recovery-time = 90", 4, "a duration"),
            ("lock-delay = 15", 4, "a duration"),
            ("election-timeout = '1000'", 4, "a duration"),
            ("election-timeout = '0s'", 4, "above zero"),
            ("lease-expiry-factor = 0.9", 4, "from 1 to 100"),
            ("lease-expiry-factor = '2'", 4, "from 1 to 100"),
            ("a-b = 1\na_b = 2", 5, "the same parameter"),
        ] {
            let error = system_with_params(lines).unwrap_err();
            assert_eq!(error.place().0, line, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
    }

    #[test]
    fn changing_a_parameter_that_nothing_reads_gets_a_warning() {
        let system = system_with_params("unused = 1\nport = 1\nrare = 1").unwrap();
        assert!(set_param_and_validate(&system, "unused", json!(1)).is_ok());
        assert!(set_param_and_validate(&system, "rare", json!(2)).is_ok());
        for (name, expected) in [("unused", "`{{unused}}`"), ("port", "built-in")] {
            let error = set_param_and_validate(&system, name, json!(2)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let system =
            parse_definition("client = 'c {{name}}'\nstart = 'db'\nparams.name = 'a'").unwrap();
        assert!(set_param_and_validate(&system, "name", json!("b")).is_ok());
    }

    #[test]
    fn changing_an_election_timeout_that_no_server_receives_gets_a_warning() {
        let set = |system, value: &str| {
            let system = crate::find(system).unwrap();
            set_param_and_validate(&system, "election-timeout", json!(value))
        };
        assert!(set("etcd", "2s").is_ok());
        for system in ["nats", "nats-streams"] {
            assert!(set(system, "4500ms").is_ok());
            assert!(set(system, "2s").unwrap_err().contains("only bounds"));
        }
    }

    /// Without an election timeout, an outage of any length during a fault passes.
    #[test]
    fn shipped_replicated_systems_have_a_bound_and_a_failover_test() {
        // The replicas of `kubernetes-lease` are lock holders, whose `lease` sets the times.
        let one_server = [
            "redis",
            "mysql",
            "postgres",
            "postgres-lease",
            "kubernetes-lease",
        ];
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let suite = std::fs::read_to_string(root.join("tests/failover/suite.toml")).unwrap();
        for system in crate::SYSTEMS.iter() {
            let name = system.name();
            if !one_server.contains(&name) {
                let timeout = system.timing(system.defaults()).election_timeout;
                assert!(timeout.is_some(), "{name} declares no `election-timeout`");
                let is_tested = suite.contains(&format!("\"./{name}\""));
                assert!(is_tested, "{name} is missing from tests/failover");
            }
        }
    }

    #[test]
    fn shipped_systems_use_all_their_parameters() {
        for system in crate::SYSTEMS.iter() {
            for (name, _) in system.defaults().iter() {
                assert!(
                    system.uses_parameter(&variable_name_of(name)),
                    "{}: {name}",
                    system.name()
                );
            }
        }
    }

    #[test]
    fn shipped_systems_refuse_values_that_their_servers_cannot_honour() {
        for (system, name, value) in [
            ("consul", "election-timeout", json!("1500ms")),
            ("consul", "election-timeout", json!("11s")),
            ("consul", "lock-delay", json!("61s")),
            ("patroni", "election-timeout", json!("20500ms")),
            ("redis", "appendfsync", json!("everysec")),
            ("redis-sentinel", "wait", json!(3)),
            ("zookeeper", "election-timeout", json!("400ms")),
        ] {
            let error =
                set_param_and_validate(&crate::find(system).unwrap(), name, value).unwrap_err();
            assert!(error.contains(name), "{system}: {error}");
        }
    }
}

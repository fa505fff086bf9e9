//! The types that `system.toml` is deserialized into. [`super::load`] validates them.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::time::Duration;

use params::Params;
use regex::Regex;
use regex::bytes::RegexSet;
use serde::{Deserialize, Deserializer, de};
use toml::Spanned;

use super::shorthand::Shorthand;
use super::time_zone::TimeZone;

/// The client command of a system without a client. It supports no function.
pub(super) const NO_CLIENT: &str = "{{schism | quote}} client none";

/// The maximum number of servers.
pub(super) const NODES_MAX: usize = 100;

/// The top-level keys of `system.toml`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct RawDefinition {
    pub(super) client: Option<Spanned<String>>,
    pub(super) status: Option<Spanned<String>>,
    pub(super) functions: Option<Spanned<Vec<String>>>,
    pub(super) probe: Option<ProbeFunction>,
    pub(super) software: Option<Spanned<RawSoftware>>,
    pub(super) logs: Option<Vec<Spanned<String>>>,
    pub(super) start: Option<Spanned<String>>,
    pub(super) restart: Option<Spanned<Vec<String>>>,
    pub(super) after_start: Option<Hook>,
    pub(super) diagnose: Option<Hook>,
    pub(super) settings: Option<Hook>,
    pub(super) account: Option<Hook>,
    pub(super) setup: Option<Spanned<Shorthand<String, Setup>>>,
    pub(super) events: Option<Spanned<EventSource>>,
    pub(super) roles: Option<RawRoles>,
    #[serde(default)]
    pub(super) services: BTreeMap<String, Spanned<Shorthand<String, ServiceDefinition>>>,
    pub(super) port: Option<Shorthand<u16, Vec<u16>>>,
    pub(super) nodes: Option<Spanned<usize>>,
    #[serde(default)]
    pub(super) start_order: Vec<Names>,
    #[serde(default)]
    pub(super) hosts: BTreeMap<String, Names>,
    pub(super) confined: Option<bool>,
    #[serde(default)]
    pub(super) assertions: bool,
    #[serde(default)]
    pub(super) stops_children: bool,
    #[serde(default)]
    pub(super) record_payloads: bool,
    #[serde(default)]
    pub(super) extra_ports: Vec<NonZeroU16>,
    #[serde(default)]
    pub(super) files: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    pub(super) params: BTreeMap<Spanned<String>, Spanned<toml::Value>>,
    #[serde(default)]
    pub(super) ranges: BTreeMap<Spanned<String>, Spanned<toml::Value>>,
    #[serde(default)]
    pub(super) packages: Vec<String>,
    pub(super) from: Option<String>,
    pub(super) version: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) bad_log: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) stuck_log: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) cause_log: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) milestones: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    pub(super) secrets: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    pub(super) environment: BTreeMap<String, Spanned<String>>,
    pub(super) withheld: Option<String>,
    pub(super) connection: Option<Spanned<String>>,
    pub(super) data: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) faults: BTreeMap<Spanned<String>, CustomFault>,
    pub(super) membership: Option<Membership>,
    #[serde(default)]
    pub(super) documented: Vec<Documented>,
    /// Merging removes this key. It is declared for the suggestion of a misspelt one.
    #[serde(default, rename = "extends")]
    _extends: de::IgnoredAny,
    /// The controller reads these keys from [`super::System::definition_text`].
    #[serde(default, rename = "scenarios")]
    _scenarios: de::IgnoredAny,
    #[serde(default, rename = "workloads")]
    _workloads: de::IgnoredAny,
    #[serde(default, rename = "primary")]
    _primary: Option<String>,
    #[serde(default, rename = "zones")]
    _zones: de::IgnoredAny,
    #[serde(default, rename = "affects")]
    _affects: de::IgnoredAny,
    #[serde(default, rename = "remedies")]
    _remedies: de::IgnoredAny,
}

/// The values of the key `probe`.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ProbeFunction {
    Write,
    Add,
}

/// The table `[software]`. Each of its `alternatives` is a further source.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct RawSoftware {
    pub(super) version: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) replaced_by: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) client_only: bool,
    #[serde(default)]
    pub(super) maven: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) conda: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) pypi: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) npm: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) debian: Vec<Spanned<String>>,
    #[serde(default)]
    pub(super) go: Vec<Spanned<String>>,
    pub(super) archive: Option<Spanned<String>>,
    pub(super) checksums: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) sha256: Vec<String>,
    pub(super) build: Option<Spanned<String>>,
    #[serde(default)]
    pub(super) alternatives: Vec<Spanned<RawSoftware>>,
}

/// One of the tables `[[documented]]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Documented {
    pub(super) fingerprint: Spanned<String>,
    #[serde(default)]
    pub(super) faults: Vec<Spanned<String>>,
    pub(super) params: Option<Spanned<Params>>,
    #[serde(rename = "max-loss")]
    pub(super) loss_max: Option<Spanned<String>>,
    pub(super) about: Spanned<String>,
    pub(super) url: Spanned<String>,
}

/// Names of nodes or roles: one, or a list.
pub(super) type Names = Spanned<Shorthand<String, Vec<String>>>;

/// One entry of `[services]`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct ServiceDefinition {
    pub(super) start: Spanned<String>,
    #[serde(default)]
    pub(super) on: Placement,
    pub(super) restart: Option<Spanned<Vec<String>>>,
    /// Runs after each start, until it succeeds.
    pub after_start: Option<Hook>,
    /// Whether the service's first start waits for the `setup` hook.
    #[serde(default)]
    pub after_setup: bool,
}

impl ServiceDefinition {
    pub(super) fn from_script(start: Spanned<String>) -> ServiceDefinition {
        ServiceDefinition {
            start,
            on: Placement::default(),
            restart: None,
            after_start: None,
            after_setup: false,
        }
    }

    /// The exits after which the service is restarted, such as `exit status 1` or `signal 15`.
    pub fn expected_exits(&self) -> &[String] {
        self.restart.as_ref().map_or(&[], |exits| exits.get_ref())
    }

    /// Whether the service is restarted however it exits.
    pub fn may_always_exit(&self) -> bool {
        self.expected_exits().iter().any(|exit| exit == ANY_EXIT)
    }
}

/// The entry of `restart` for every exit that no SIGKILL caused.
pub const ANY_EXIT: &str = "any";

/// The role name of the server nodes `n1`, `n2`, ...
pub const SERVERS: &str = "servers";

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawRole {
    pub(super) nodes: Option<usize>,
    pub(super) quorum: Option<usize>,
    #[serde(default)]
    pub(super) ports: Vec<u16>,
    pub(super) image: Option<String>,
    pub(super) system: Option<Spanned<String>>,
}

pub(super) type RawRoles = BTreeMap<Spanned<String>, Shorthand<usize, RawRole>>;

/// The value of an `on` key: one role or several; by default the servers.
#[derive(Debug, Clone, Deserialize)]
#[serde(transparent)]
pub struct Placement(pub(super) Names);

impl Default for Placement {
    fn default() -> Placement {
        Placement(Spanned::new(0..0, Shorthand::Scalar(SERVERS.to_owned())))
    }
}

impl Placement {
    pub(super) fn roles(&self) -> &[String] {
        self.0.get_ref().as_slice()
    }
}

/// The hook that runs once, when the services of a new cluster have been started.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setup {
    /// The script, which is retried until it succeeds.
    pub run: Hook,
    /// The script runs on the first of these nodes.
    #[serde(default)]
    pub on: Placement,
    /// The names of the secrets that the script generates.
    #[serde(default)]
    pub(super) secrets: Vec<Spanned<String>>,
}

impl Setup {
    pub(super) fn from_script(script: Spanned<String>) -> Setup {
        Setup {
            run: Hook(script),
            on: Placement::default(),
            secrets: Vec::new(),
        }
    }
}

/// Where the operations of an unmodified application are observed: as JSON lines, or as the lines of
/// its log that match patterns.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventSource {
    /// A log file in the node's directory. It is piped to `run` if that is set, and otherwise
    /// contains the events.
    pub follow: Option<String>,
    /// A command that prints the events.
    pub run: Option<Hook>,
    /// Runs once on the first replica, after the servers are ready and before the replicas start.
    pub setup: Option<Hook>,
    /// The nodes to collect events from.
    #[serde(default)]
    pub on: Placement,
    /// The service that holds the lock, if the nodes run several.
    pub service: Option<String>,
    /// The time zone of timestamps without an offset.
    #[serde(rename = "time-zone")]
    pub time_zone: Option<TimeZone>,
    /// Matches the lines that are not events.
    #[serde(default, deserialize_with = "deserialize_patterns")]
    pub ignore: RegexSet,
    /// Matches the line of one unit of work. Its groups name the unit.
    #[serde(default, deserialize_with = "deserialize_pattern")]
    pub works: Option<Regex>,
    /// Matches the line with which a replica says that it has become the leader.
    #[serde(default, deserialize_with = "deserialize_pattern")]
    pub leads: Option<Regex>,
    /// Whether the application is judged by the accounts of its stores.
    #[serde(default)]
    pub accounts: bool,
    /// The role and service that feed the application, and print the name of each unit that must be done.
    pub load: Option<String>,
    /// Runs on the first replica at the end of a run, and prints what breaks the team's own invariant.
    pub check: Option<Hook>,
}

impl EventSource {
    /// Whether schism itself tells the work of the replicas, from patterns or accounts.
    pub fn infers_work(&self) -> bool {
        self.works.is_some() || self.accounts
    }
}

fn deserialize_pattern<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Regex>, D::Error> {
    let pattern = Regex::new(&String::deserialize(deserializer)?).map_err(de::Error::custom)?;
    Ok(Some(pattern))
}

fn deserialize_patterns<'de, D: Deserializer<'de>>(deserializer: D) -> Result<RegexSet, D::Error> {
    let patterns = Shorthand::<String, Vec<String>>::deserialize(deserializer)?;
    RegexSet::new(patterns.as_slice()).map_err(de::Error::custom)
}

/// A user-defined fault.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CustomFault {
    /// The script that injects the fault.
    pub inject: Hook,
    /// The script that succeeds if the fault took effect.
    pub verify: Hook,
    /// The script that heals the fault; `None` for an instantaneous fault.
    pub heal: Option<Hook>,
    /// The effect that the fault may have on its targets.
    pub effect: DeclaredEffect,
    /// The default target.
    pub target: Option<String>,
    /// The fault's parameters with their default values.
    #[serde(default)]
    pub params: Params,
    /// The time limit of each command.
    #[serde(default = "default_timeout", deserialize_with = "deserialize_timeout")]
    pub timeout: Duration,
}

/// What a user-defined fault may do to the servers that it targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeclaredEffect {
    /// The servers must keep serving.
    None,
    /// The servers may be slow or unavailable.
    Degraded,
    /// The servers may also exit.
    Exit,
    /// The whole cluster may be unavailable.
    Outage,
}

/// The commands that change and list the members of a cluster.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Membership {
    /// Registers the new member with the cluster before it starts; `None` if nodes join by
    /// themselves.
    pub add: Option<Hook>,
    /// Removes a member from the cluster.
    pub remove: Hook,
    /// Prints the names or addresses of the members.
    pub list: Hook,
    /// How long a change may take, retries included.
    #[serde(default = "default_timeout", deserialize_with = "deserialize_timeout")]
    pub timeout: Duration,
}

/// The template of a shell script.
#[derive(Debug, Clone, Deserialize)]
#[serde(transparent)]
pub struct Hook(pub(super) Spanned<String>);

fn default_timeout() -> Duration {
    Duration::from_secs(30)
}

fn deserialize_timeout<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    match params::parse_duration(&String::deserialize(deserializer)?).map_err(de::Error::custom)? {
        0 => Err(de::Error::custom("`timeout` must be above zero")),
        ns => Ok(Duration::from_nanos(ns)),
    }
}

impl CustomFault {
    pub(super) fn hooks(&self) -> impl Iterator<Item = &Hook> {
        [&self.inject, &self.verify].into_iter().chain(&self.heal)
    }
}

//! Derives the defaults that depend on the rest of a cell, so that a short suite is a strong test.
//! Fault times and the time limit are derived in `schedule.rs`.

use checkers::Situation;
use nemeses::Effect;
use params::{Params, exact_ns};
use serde_json::Value;

use super::raw::RawCell;
use super::{Cell, Expect, VAULT};

/// The maximum derived number of client nodes.
const CLIENTS_MAX: u64 = 24;
/// The maximum time limit, in seconds, that is derived from a low request rate.
const LOW_RATE_SECONDS_MAX: u64 = 120;

/// The shortest derived `op-timeout`. The next constant applies if faults slow the system down.
const OP_TIMEOUT_MIN_NS: u64 = 500_000_000;
const SLOW_OP_TIMEOUT_MIN_NS: u64 = 2_000_000_000;

impl Cell {
    pub(super) fn derive_defaults(&mut self, raw: &RawCell) {
        let is_default = |name: &str| !raw.workload_params.contains_key(name);
        if self.has_resource() {
            if is_default("drift") {
                let ns = |name| self.workload_params.duration_ns(name);
                self.set_workload_param("drift", exact_ns(ns("drift").min(ns("ttl") / 4)));
            }
            if self.needs_lock_contention() {
                self.schedule.derives_handovers =
                    is_default("writes-per-hold") && is_default("handovers");
                let has_groups = self.workload_param("keys").is_some() || self.has_fixed_route();
                if is_default("clients") && has_groups {
                    self.add_competing_clients();
                }
            }
        } else if self.has_fixed_route()
            && let Some(name) = ["processes", "clients"]
                .into_iter()
                .find(|name| is_default(name))
        {
            self.add_threads_per_server(name);
        }
        if self.is_scripted() {
            self.derive_script_times(raw);
        }
        if raw.settle.is_none() {
            let timing = self.timing();
            let election_ns = timing.election_timeout_ns.unwrap_or(0);
            let lease_ns = timing.ttl_ns.filter(|_| self.is_observed()).unwrap_or(0);
            self.times.settle = self.times.settle.max(4 * election_ns).max(2 * lease_ns);
            let declared_ns = self.declared_recovery_ns().unwrap_or(0);
            self.times.settle = self.times.settle.max(declared_ns);
        }
        self.schedule.derives_settle = raw.settle.is_none();
        self.schedule.derives_op_timeout = raw.op_timeout.is_none() && !self.is_scripted();
        self.schedule.derives_time_limit = raw.time_limit.is_none();
        if raw.time_limit.is_none() {
            self.times.time_limit = self.times.time_limit.max(self.time_for_min_ok_ns());
        }
    }

    /// A script ends by itself, and a client module's timeout would hide the library's own answer, so
    /// both limits are far away.
    fn derive_script_times(&mut self, raw: &RawCell) {
        const HOUR: u64 = 3_600_000_000_000;
        let expiry_ns = self.effective_timing().ttl_ns.unwrap_or(0).min(HOUR);
        if !raw.workload_params.contains_key("expiry") {
            self.set_workload_param("expiry", exact_ns(expiry_ns));
        }
        let far_ns = (20 * expiry_ns).clamp(HOUR / 60, HOUR);
        if raw.op_timeout.is_none() {
            self.times.op_timeout = far_ns;
        }
        if raw.time_limit.is_none() {
            self.times.time_limit = 2 * far_ns;
        }
    }

    /// The time that every workload needs to reach `min-ok` at its request rate.
    pub(super) fn time_for_min_ok_ns(&self) -> u64 {
        // Followers may refuse their share of the requests.
        let requests = self
            .checks
            .min_ok
            .saturating_mul(2 * self.cluster.nodes as u64);
        let seconds = self
            .request_rates()
            .filter_map(|rate| requests.checked_div(rate));
        let seconds = seconds.max();
        seconds.unwrap_or(0).min(LOW_RATE_SECONDS_MAX) * 1_000_000_000
    }

    /// Shortens the default `op-timeout`, so that requests blocked by a pause or partition time out
    /// early enough for new ones to be sent after the failover.
    pub(super) fn shorten_op_timeout(&mut self) {
        let Some(election_ns) = self.timing().election_timeout_ns else {
            return;
        };
        let blocking = self
            .nemesis
            .faults
            .iter()
            .filter(|fault| matches!(fault.effect(), Effect::Frozen | Effect::Cut));
        let longest_ns = blocking.map(|fault| fault.for_ns.unwrap_or(u64::MAX)).max();
        let is_slowed = self.nemesis.faults.iter().any(|fault| {
            matches!(
                fault.effect(),
                Effect::Impaired(_) | Effect::Degraded { .. }
            )
        });
        let least_ns = if is_slowed {
            SLOW_OP_TIMEOUT_MIN_NS
        } else {
            OP_TIMEOUT_MIN_NS
        };
        if let Some(longest_ns) = longest_ns.filter(|&ns| ns > election_ns)
            && self.schedule.derives_op_timeout
            && self.cluster.nodes > 1
        {
            let third_ns = longest_ns.min(self.default_fault_duration_ns()) / 3;
            let fitted_ns = third_ns.next_multiple_of(100_000_000).max(least_ns);
            let wanted_ns = match self.workload_declaration().op_timeout_min_ns {
                ns if ns >= longest_ns && self.may_block_all_lock_clients() => 0,
                ns => ns,
            };
            self.times.op_timeout = self.times.op_timeout.min(fitted_ns.max(wanted_ns));
        }
    }

    /// Whether a burst may leave every lock client waiting for a server in each of the faults.
    fn may_block_all_lock_clients(&self) -> bool {
        let roster = self.roster();
        self.sends_bursts
            && self.has_holders()
            && self.nemesis.faults.iter().all(|fault| {
                matches!(fault.effect(), Effect::Frozen | Effect::Cut)
                    && !fault.needs_holder(&roster)
            })
    }

    /// Extends `op-timeout` by the longest pause of the protected resource, because only its
    /// replies show which writes it accepted.
    pub(super) fn extend_op_timeout_for_resource_pause(&mut self) {
        let pauses = self
            .nemesis
            .faults
            .iter()
            .filter(|fault| fault.effect() == Effect::Frozen && fault.target().contains(VAULT));
        let longest = pauses
            .map(|fault| fault.for_ns.unwrap_or(self.times.time_limit))
            .max();
        self.times.op_timeout =
            (self.times.op_timeout + longest.unwrap_or(0)).min(3_600_000_000_000);
    }

    /// Whether the cell's properties need clients that compete for a lock.
    pub(super) fn needs_lock_contention(&self) -> bool {
        let subject = match &self.checks.expect {
            Some(Expect::Invalid(names)) if self.checks.fixed_in.is_none() => names,
            _ => &self.checks.asserts,
        };
        self.has_holders()
            && subject
                .iter()
                .any(|name| checkers::needs(name, Situation::Contention))
    }

    fn add_competing_clients(&mut self) {
        let int = |name| {
            self.workload_param(name)
                .and_then(Value::as_u64)
                .unwrap_or(1)
        };
        // With a fixed route, only the threads of the leader may be served.
        let servers = if self.has_fixed_route() {
            self.cluster.nodes as u64
        } else {
            1
        };
        let groups = int("keys") * servers;
        let least = (2 * groups).div_ceil(int("processes")).max(int("clients"));
        // Threads i and i + groups are rivals, and must not be paused together.
        if let Some(clients) =
            (least..=CLIENTS_MAX).find(|&clients| !groups.is_multiple_of(clients))
        {
            self.set_workload_param("clients", clients);
        }
    }

    /// Raises `processes` or `clients` until each server has two writers and, if the workload
    /// reads, one reader.
    fn add_threads_per_server(&mut self, name: &str) {
        let wanted =
            self.cluster.nodes as u64 * (2 + u64::from(self.workload_declaration().reads_servers));
        let current = self.workload_params.int(name);
        let threads_each =
            self.workload.placement(&self.workload_params).threads() as u64 / current;
        let needed = wanted.div_ceil(threads_each);
        let most = if name == "clients" {
            CLIENTS_MAX
        } else {
            needed
        };
        self.set_workload_param(name, needed.min(most).max(current));
    }

    pub(super) fn has_fixed_route(&self) -> bool {
        self.workload_param("route")
            .is_some_and(|route| route == "fixed")
    }

    pub(super) fn workload_param(&self, name: &str) -> Option<&Value> {
        self.workload_params
            .iter()
            .find_map(|(other, value)| (other == name).then_some(value))
    }

    /// The workload's parameters with one value replaced.
    pub fn workload_params_with(&self, name: &str, value: Value) -> Result<Params, params::Error> {
        let declared = self.workload.params();
        let own = declared.iter().find(|param| param.name == name);
        let declared = own.map_or(declared, std::slice::from_ref);
        let changed = Params::resolve(declared, [(name.to_owned(), value)])?;
        Ok(self.workload_params.merged(&changed))
    }

    pub(super) fn set_workload_param(&mut self, name: &str, value: impl Into<Value>) {
        let value = value.into();
        if self.workload_param(name) == Some(&value) {
            return;
        }
        let params = self.workload_params_with(name, value);
        self.workload_params = params.expect("derived values are within their bounds");
    }
}

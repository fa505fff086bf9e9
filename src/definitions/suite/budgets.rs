//! Estimates the size of a cell's history, to condense a long one and to warn about its budgets.

use checkers::linearizable::models;
use history::{Header, Meaning};
use params::SECOND;
use params::format_ns;
use serde_json::Value;

use super::Cell;
use support::check::parts::sees_all_workloads;

/// The operations per second that are assumed for `rate = 0`.
const UNLIMITED_RATE: u64 = 20_000;
/// The memory that a built-in checker needs for each operation, approximately.
const CHECKER_BYTES_PER_OP: u64 = 115;
/// The operations that a model program checks in a second, at least.
const MODEL_OPS_PER_SECOND: u64 = 10_000;
/// A history is condensed if it would need more than this share of `check-memory`.
const CONDENSE_FROM_SHARE: u64 = 8;
/// How many operations a condensed history keeps in each sampling period, approximately.
const KEPT_PER_PERIOD: u64 = 30;

impl Cell {
    /// The operations per second of all workloads that have a rate.
    fn expected_rate(&self) -> u64 {
        let rates = self.request_rates();
        let rates = rates.map(|rate| if rate == 0 { UNLIMITED_RATE } else { rate });
        rates.sum()
    }

    /// The longest time without a sample of each kind of operation, in nanoseconds, if the history
    /// is condensed. It is far below any bound on availability.
    pub fn sampling_period_ns(&self) -> Option<u64> {
        let bytes = self.expected_rate() * (self.times.time_limit / SECOND) * CHECKER_BYTES_PER_OP;
        if bytes <= self.checks.limits.bytes / CONDENSE_FROM_SHARE || !self.checks_only_registers()
        {
            return None;
        }
        let bounds = self.checks.checker_params.iter();
        let bounds = bounds.filter(|(name, _)| name.ends_with("bound_ms"));
        let bounds_ns = bounds.filter_map(|(_, ms)| Some((Value::as_f64(ms)? * 1e6) as u64));
        let default_ns = self.timing().election_timeout_ns.map(|ns| 2 * ns);
        Some(bounds_ns.chain(default_ns).fold(4 * SECOND, u64::min) / 8)
    }

    /// Whether only `linearizable`, with its default register model, needs every operation.
    fn checks_only_registers(&self) -> bool {
        let mut header = Header::new(self.workload.name(), &[]);
        header.params = self.workload.header_params(&self.workload_params);
        let mut checkers = self.checkers();
        checkers.retain(|name| !sees_all_workloads(name));
        let functions = self.workload.functions(&self.workload_params);
        checkers == ["linearizable"]
            && models::of_header(&header).name == "register"
            && functions.contains(&("write", Meaning::Write))
            && self.further_workloads.is_empty()
            && self.checks.custom_checkers.is_empty()
            // Distinct values cannot be added up.
            && !self.checks.checker_params.contains_key("min_values_read")
            && !self.sets_checker_params("linearizable")
    }

    /// A warning if the checkers will probably exceed their budgets.
    pub(super) fn budget_warning(&self) -> Option<String> {
        let kept_rate =
            (self.sampling_period_ns()).map_or(u64::MAX, |ns| KEPT_PER_PERIOD * SECOND / ns.max(1));
        let ops = self.expected_rate().min(kept_rate) * (self.times.time_limit / SECOND);
        let about = || format!("about {} operations", report::format_thousands(ops));
        let mib = (ops * CHECKER_BYTES_PER_OP) >> 20;
        if mib > self.checks.limits.bytes >> 20 {
            return Some(format!(
                "checking {} needs about {mib} MiB, and `check-memory` is {}: raise it, or \
                 lower `rate` or `time-limit`",
                about(),
                self.checks.limits.bytes >> 20
            ));
        }
        let needed_ns = ops / MODEL_OPS_PER_SECOND * SECOND;
        let mut models = self
            .checks
            .custom_checkers
            .iter()
            .filter(|(_, it)| it.model);
        let limit_ns = |text: &str| params::parse_duration(text).unwrap_or(0);
        let (name, model) = models.find(|(_, model)| limit_ns(&model.timeout) < needed_ns)?;
        Some(format!(
            "the model `{name}` may need {} for {}, and has {}: raise `check-time-limit`, \
             or lower `rate` or `time-limit`",
            format_ns(needed_ns),
            about(),
            model.timeout
        ))
    }
}

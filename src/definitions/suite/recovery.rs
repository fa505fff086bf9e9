//! How long a cell's system may take to recover after its faults are healed.

use checkers::suspicions::Bounds;
use nemeses::Effect;
use params::SECOND;

use super::Cell;

/// How long a replica, lock or consumer may be stuck in a system without a `recovery-time`. It
/// outlasts the usual retry backoffs and session timeouts.
const STUCK_NS: u64 = 30 * SECOND;
/// How long a write may be missing from servers that all have later ones: the `settle` of a fast system.
const SKIPPED_NS: u64 = 10 * SECOND;
/// How long a server without a `recovery-time` may take to become ready again: a minute, or a multiple of its first start.
const RESTART_NS: u64 = 60 * SECOND;
const RESTART_FACTOR: u64 = 3;
/// The longest `settle`.
const RECOVERY_MAX_NS: u64 = 3600 * SECOND;
/// TCP's longest retransmission timeout on Linux.
const RETRANSMIT_TIMEOUT_MAX_NS: u64 = 120 * SECOND;

impl Cell {
    /// The system's parameter `recovery-time`, and the time to transfer the cell's `data`.
    pub fn declared_recovery_ns(&self) -> Option<u64> {
        let mut declared_ns = self.system.recovery_time_ns(&self.system_params);
        if let transfer_ns @ 1.. = self.cluster.volume.transfer_ns() {
            declared_ns = Some(
                declared_ns
                    .unwrap_or(RESTART_NS)
                    .saturating_add(transfer_ns),
            );
        }
        declared_ns.map(|ns| ns.min(RECOVERY_MAX_NS))
    }

    /// How long a healthy cluster may refuse requests after healing: it must recover, and an
    /// abandoned lease must expire. A short `settle` must not turn a slow restart into a violation.
    pub fn progress_timeout_ns(&self) -> u64 {
        let declared_ns = self.declared_recovery_ns().unwrap_or(0);
        self.times.settle.max(10 * SECOND).max(declared_ns)
            + self.effective_timing().ttl_ns.unwrap_or(0)
    }

    /// How long a run that only measures an outage waits for clients to find a new leader that serves
    /// its probes. Other runs wait for the bound of `availability`, because they judge it.
    pub(crate) fn stuck_clients_ns(&self) -> Option<u64> {
        self.schedule.tail_ns?;
        Some(STUCK_NS + self.times.op_timeout)
    }

    pub fn recovery_bounds(&self) -> Bounds {
        let declared_ns = self.declared_recovery_ns();
        let mut bounds = Bounds::default();
        let lease_ns = self.effective_timing().ttl_ns.unwrap_or(0);
        // An abandoned lease must expire, or an unacknowledged message be delivered again.
        let timer_ns = lease_ns.max(self.workload_declaration().op_timeout_min_ns);
        // A scheduled job may miss a turn meanwhile.
        let interval_ns = self.system.work_interval_ns(&self.system_params);
        let timer_ns = timer_ns + 2 * interval_ns.unwrap_or(0);
        bounds.settle_ns = self.times.settle.max(declared_ns.unwrap_or(0));
        // Long election timeouts make the default long, but they delay no write that the servers have passed over.
        let transfer_ns = self.cluster.volume.transfer_ns();
        bounds.skipped_ns = Some(SKIPPED_NS + transfer_ns)
            .filter(|&ns| self.schedule.derives_settle && ns < bounds.settle_ns);
        let stuck_ns = self.times.settle.max(declared_ns.unwrap_or(STUCK_NS));
        bounds.stuck_ns = stuck_ns.max(self.retransmission_ns()) + timer_ns;
        bounds.spread_ns = Some(bounds.stuck_ns);
        bounds.start_ns = bounds.stuck_ns.max(
            declared_ns.unwrap_or(RESTART_NS.max(RESTART_FACTOR * self.schedule.first_start_ns)),
        );
        // Such a server has reached the others, so it waits for no election or connection. A manager may
        // still repair it in one of its next loops, which are shorter than the election timeout.
        if self.schedule.derives_settle && !self.system.stuck_log().is_empty() {
            let election_ns = self.system_timing().election_timeout.unwrap_or(0);
            bounds.logged_ns = Some(STUCK_NS + election_ns / 2 + transfer_ns);
        }
        bounds
    }

    /// How long a connection may stay silent after the plan's partitions. TCP doubles its
    /// retransmission timeout, so that is as long again as they lasted.
    pub(super) fn retransmission_ns(&self) -> u64 {
        let partitions = self.nemesis.faults.iter().filter(|one| {
            // The other faults of the switch drop packets too, such as attempts to connect.
            one.effect() == Effect::Cut
                || one
                    .fault
                    .requirements()
                    .contains(&nemeses::Requirement::Switch)
        });
        let rest = |at_ns| self.times.time_limit.saturating_sub(at_ns);
        match partitions
            .map(|one| one.for_ns.unwrap_or(rest(one.at_ns)))
            .sum::<u64>()
        {
            0 => 0,
            cut_ns => cut_ns.min(RETRANSMIT_TIMEOUT_MAX_NS) + self.effective_timing().longest_ns(),
        }
    }
}

//! Resolves the two settings that let a bound on outages decide: `probe` and `awaits-failover`.

use nemeses::{PlannedFault, Roster};
use params::SpecError;

use super::Cell;
use super::context::SuiteResolver;
use super::fault_catalog::needs_pods;
use super::raw::{RawCell, RawFault};

const AVAILABILITY_BOUND: &str = "availability_bound_ms";
const OUTAGE_BOUND: &str = "outage_bound_ms";

impl SuiteResolver<'_> {
    /// Whether a cell sends probe writes. A stored plan says so itself, or else ran without them.
    pub(super) fn resolve_probe(&self, raw: &RawCell, cell: &Cell) -> Result<bool, SpecError> {
        match &raw.probe {
            Some(given) => match cell.probe_obstacle().filter(|_| *given.get_ref()) {
                Some((why, remedy)) => Err(self.error_at(given.span(), why).help(remedy)),
                None => Ok(*given.get_ref()),
            },
            None => Ok(
                (cell.sets_bound(AVAILABILITY_BOUND) || cell.sets_bound(OUTAGE_BOUND))
                    && !raw.is_stored_plan()
                    && cell.probe_obstacle().is_none(),
            ),
        }
    }

    /// Whether a fault stays in place until a failover. By default, one without `for` does.
    pub(super) fn resolve_failover_wait(
        &self,
        raw: &RawFault,
        planned: &PlannedFault,
        cell: &Cell,
        roster: &Roster,
    ) -> Result<bool, SpecError> {
        let holds_write = cell.system.reads_accounts() && planned.needs_holder(roster);
        let is_suitable = (planned.effect().stops() || holds_write)
            && planned.for_ns.is_some()
            && planned.until.is_none()
            && planned.every.is_none()
            && !planned.is_flapping()
            && !needs_pods(planned.fault);
        match &raw.awaits_failover {
            Some(given) if *given.get_ref() && !is_suitable => Err(self
                .error_at(given.span(), "this fault cannot wait for a failover")
                .help("use a kill, pause or partition that has no `until`, `every` or `for = \"end\"`")),
            Some(given) => Ok(*given.get_ref()),
            None => Ok(is_suitable
                && raw.r#for.is_none()
                && cell.should_fail_over()
                && !planned.needs_holder(roster)
                && !planned.is_aimed_at_clients(roster)),
        }
    }
}

impl Cell {
    fn sets_bound(&self, name: &str) -> bool {
        self.checks.checker_params.contains_key(name)
    }

    fn should_fail_over(&self) -> bool {
        self.cluster.nodes > 1
            && !self.is_scripted()
            && (self.system_timing().election_timeout.is_some()
                || self.sets_bound(AVAILABILITY_BOUND))
    }

    /// Whether only the servers' statuses show a failover, as in a system that has no data.
    pub(super) fn has_failover_without_requests(&self) -> bool {
        self.workload.name() == workloads::STATUS && self.should_fail_over()
    }

    /// Whether the cell sends no probe writes, but would accept `probe = true`.
    pub fn has_unused_probe(&self) -> bool {
        !self.sends_probes && self.probe_obstacle().is_none()
    }

    /// Why the cell cannot send probe writes, with the remedy.
    fn probe_obstacle(&self) -> Option<(&'static str, &'static str)> {
        if self.is_observed() {
            Some((
                "an observed application has no client that could send probe writes",
                "remove `probe`",
            ))
        } else if self.command.is_some() {
            Some((
                "a cell with a `command` has no client that could send probe writes",
                "remove `probe`",
            ))
        } else if self.system.probe_function().is_none() {
            Some((
                "this system does not say how to probe it",
                "if its client keeps keys apart, add `probe = \"write\"` or `probe = \"add\"` to system.toml",
            ))
        } else if !self.has_writes() || self.is_scripted() {
            Some((
                "a probe needs a workload that writes",
                "use one such as `set` or `register`",
            ))
        } else if !self.tapped_clients().is_empty() {
            Some((
                "a fault of this cell counts a client's messages, and would count the probe's too",
                "remove `probe`",
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::super::settings_tests::parse_cell;

    #[test]
    fn a_probe_is_offered_exactly_where_it_is_accepted() {
        let application = concat!(env!("CARGO_MANIFEST_DIR"), "/systems/locked-job");
        for (keys, refusal) in [
            ("system = 'conclave'\nworkload = 'set'".to_owned(), None),
            ("system = 'conclave'".to_owned(), Some("use one such as")),
            (
                "system = 'conclave'\ncommand = 'true'".to_owned(),
                Some("remove `probe`"),
            ),
            (
                "system = 'kafka'\nworkload = 'message-log'".to_owned(),
                Some("to system.toml"),
            ),
            (format!("system = '{application}'"), Some("remove `probe`")),
        ] {
            let text = format!("name = 's'\n[[cell]]\nid = 'c'\n{keys}");
            let plain = parse("s.toml", &text).unwrap();
            assert_eq!(
                plain.cells[0].has_unused_probe(),
                refusal.is_none(),
                "{keys}"
            );
            match parse("s.toml", &format!("{text}\nprobe = true")) {
                Ok(probed) => assert!(refusal.is_none() && !probed.cells[0].has_unused_probe()),
                Err(error) => assert!(error.help.unwrap().contains(refusal.unwrap()), "{keys}"),
            }
        }
    }

    #[test]
    fn only_a_fault_of_the_default_length_awaits_a_failover() {
        for (fault, awaits) in [
            ("fault = 'kill', target = 'leader'", true),
            ("fault = 'partition'", true),
            ("fault = 'kill', target = 'leader', for = '2s'", false),
            ("fault = 'pause', target = 'c1'", false),
            ("fault = 'latency'", false),
        ] {
            let cell = parse_cell("register", &format!("faults = [{{ {fault} }}]"));
            let stored = parse("plan.toml", &cell.to_toml(1, &[])).unwrap();
            let both = [&cell, &stored.cells[0]].map(|it| it.nemesis.faults[0].awaits_failover);
            assert_eq!(both, [awaits; 2], "{fault}");
        }
    }

    #[test]
    fn a_bound_adds_a_probe_but_not_to_a_stored_plan() {
        let bound = "checker-params.outage-bound = '2s'";
        for (settings, probes) in [
            ("", false),
            (bound, true),
            (&format!("probe = false\n{bound}"), false),
        ] {
            let cell = parse_cell("set", settings);
            let stored = parse("copy.toml", &cell.to_toml(1, &[])).unwrap();
            assert_eq!(
                [cell.sends_probes, stored.cells[0].sends_probes],
                [probes; 2],
                "{settings}"
            );
        }
    }
}

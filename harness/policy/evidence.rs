//! Reads a run's obligations, and the recorded facts that must satisfy them, from its history.

use analysis::faults::Fault;
use checkers::account::{KeptMajority, kept_majority};
use history::{
    EventRef, FaultEvent, History, Kind, Meaning, Process, Programs, RecordedFault, ValueRef,
};

use crate::faults::optional::OptionalFaults;
use crate::{Exposure, FaultObligation, MissedFault, Obligations, Observation, Recovery};

/// The recorded facts of one run.
pub(crate) struct Evidence<'h> {
    pub(crate) history: &'h History,
    pub(crate) obligations: Obligations,
    /// `None` in runs whose scenarios follow from the plan alone.
    pub(crate) exposure: Option<Exposure>,
    pub(crate) missed: Vec<MissedFault>,
    /// The ids of the faults that need not take effect.
    pub(crate) optional: Vec<u64>,
    pub(crate) recovery: Option<Recovery>,
    /// When the workload stopped, in ns since the run began.
    pub(crate) stopped_ns: u64,
    pub(crate) faults: Vec<RecordedFault<'h>>,
    pub(crate) kept_majority: KeptMajority,
}

/// A fault as the nemesis recorded it.
pub(crate) struct Injection<'h> {
    /// The targets of a fault on nodes.
    pub(crate) nodes: Vec<&'h str>,
    /// The targets of a fault on links, each as sender and receiver.
    pub(crate) links: Vec<(String, String)>,
    pub(crate) begin_ns: u64,
    /// Since when its planned duration counted. That is later than `begin_ns` if the end of the workload
    /// healed a fault whose processes were slow to stop.
    pub(crate) held_from_ns: u64,
    pub(crate) end_ns: u64,
    /// Whether the fault was verified both after injection and before healing.
    pub(crate) verified: bool,
    /// Whether its `until` condition or a kill ended the fault, or Kubernetes did before it could have
    /// its planned effect, so that it has no planned duration.
    pub(crate) is_ended_by_event: bool,
    /// How long its targets were down, if Kubernetes restarted them. A deleted pod goes on working
    /// during its grace period.
    pub(crate) downtime_ns: Option<u64>,
    /// Whether a majority of the servers stayed connected.
    pub(crate) has_majority: bool,
    /// For the pause of a holder that needs it, whether it fell between a lease check and a write.
    pub(crate) is_at_barrier: Option<bool>,
}

impl Injection<'_> {
    /// Whether the fault is on the link between two nodes, in both directions.
    pub(crate) fn separates(&self, a: &str, b: &str) -> bool {
        let has = |a, b| self.links.iter().any(|(from, to)| from == a && to == b);
        has(a, b) && has(b, a)
    }

    /// Whether the fault is on a node, or on its links to most servers.
    pub(crate) fn silences(&self, node: &str, servers: &[&str]) -> bool {
        let lost = servers.iter().filter(|server| self.separates(node, server));
        self.nodes.contains(&node) || lost.count() >= quorum::majority(servers.len())
    }

    /// Whether the fault is on this node alone, or only on links of this node.
    pub(crate) fn is_only_on(&self, node: &str) -> bool {
        self.nodes.iter().all(|it| *it == node)
            && self
                .links
                .iter()
                .all(|(from, to)| from == node || to == node)
    }
}

impl<'h> Evidence<'h> {
    /// Reads the evidence; `None` for a history without obligations, such as an imported one or one
    /// from an earlier release.
    pub(crate) fn read(history: &'h History) -> Result<Option<Evidence<'h>>, serde_json::Error> {
        let Some(obligations) = Obligations::read(history)?.pop() else {
            return Ok(None);
        };
        let asked = history
            .harness_events()
            .rfind(|event| event.is_observer() && event.f() == "asked");
        Ok(Some(Evidence {
            history,
            obligations,
            exposure: Exposure::read(history)?.pop(),
            missed: MissedFault::read(history)?,
            optional: OptionalFaults::read(history)?.pop().unwrap_or_default().ids,
            recovery: Recovery::read(history)?.pop(),
            stopped_ns: asked
                .and_then(|event| u64_field(event, "until_ns"))
                .unwrap_or(0),
            faults: history.faults(),
            kept_majority: kept_majority(history),
        }))
    }

    /// The recorded injections of a planned fault. Only a periodic fault has several.
    pub(crate) fn occurrences(
        &self,
        fault: &FaultObligation,
    ) -> impl Iterator<Item = &RecordedFault<'h>> {
        let id = Some(fault.id);
        self.faults
            .iter()
            .filter(move |recorded| recorded.id() == id)
    }

    /// The recorded injections of a planned fault, interpreted.
    pub(crate) fn injections(
        &self,
        fault: &FaultObligation,
    ) -> impl Iterator<Item = Injection<'h>> {
        self.occurrences(fault).filter_map(move |recorded| {
            let is_killed = FaultEvent::end(recorded).is_some_and(FaultEvent::was_ended_by_kill);
            let downtime_ns = self.downtime_ns(recorded);
            let is_undone = downtime_ns.is_some_and(|ns| ns < fault.effective_ns);
            recorded.text("target")?;
            let effects = Fault::of(*recorded).effects().into_iter();
            let links = Vec::from_iter(effects.flat_map(|effect| effect.links));
            let counts_from_last_exit = FaultEvent::begin(recorded).programs()
                == Some(Programs::Ended)
                && recorded.end_time() >= self.stopped_ns;
            Some(Injection {
                nodes: if links.is_empty() {
                    recorded.targets()
                } else {
                    Vec::new()
                },
                links,
                begin_ns: recorded.begin_time(),
                held_from_ns: if counts_from_last_exit {
                    recorded.begin.time()
                } else {
                    recorded.begin_time()
                },
                end_ns: recorded.end_time().min(self.history.end()),
                verified: recorded.held(),
                downtime_ns,
                has_majority: (self.kept_majority)(recorded),
                is_at_barrier: recorded
                    .begin
                    .value()
                    .get("barrier")
                    .and_then(ValueRef::as_bool),
                is_ended_by_event: is_killed
                    || is_undone
                    || was_condition_met(recorded) == Some(true),
            })
        })
    }

    /// How long a fault's target was down, if Kubernetes restarted it while the workload ran.
    pub(crate) fn downtime_ns(&self, recorded: &RecordedFault<'_>) -> Option<u64> {
        let downtime_ns = FaultEvent::end(recorded)?.downtime_ns()?;
        (recorded.end_time() <= self.stopped_ns).then_some(downtime_ns)
    }

    /// The first verified injection of a planned fault, or else its first; `None` if it never began.
    pub(crate) fn injection(&self, fault: &FaultObligation) -> Option<Injection<'h>> {
        self.injections(fault)
            .min_by_key(|injection| !injection.verified)
    }

    pub(crate) fn thread_of(&self, event: EventRef<'_>) -> Option<u64> {
        match event.process() {
            Process::Number(process) => {
                process.checked_rem(self.history.header.param_u64("threads")?)
            }
            Process::Name(_) => None,
        }
    }

    pub(crate) fn client_of(&self, event: EventRef<'_>) -> Option<&'h str> {
        self.client_node(self.thread_of(event)?)
    }

    pub(crate) fn client_node(&self, thread: u64) -> Option<&'h str> {
        let clients = self.history.header.params.get("clients")?;
        clients.get(thread.to_string())?.as_str()
    }
}

/// Whether a fault's `until` condition was met; `None` if it has none.
pub(crate) fn was_condition_met(fault: &RecordedFault<'_>) -> Option<bool> {
    FaultEvent::end(fault)?.was_until_met()
}

fn u64_field(event: EventRef<'_>, field: &str) -> Option<u64> {
    event.value().get(field)?.as_u64()
}

pub(crate) fn is_grant(event: EventRef<'_>) -> bool {
    event.kind() == Kind::Ok
        && event.meaning() == Meaning::Acquire
        && history::is_grant(event.value())
}

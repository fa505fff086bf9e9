//! The cluster capabilities that faults require. An unsupported fault is rejected before the run,
//! with the reason; it is never silently skipped.

use std::collections::BTreeMap;
use std::fmt;

use cluster::Remedy;
use params::Params;

use crate::effect::Effect;
use crate::fault::Fault;

/// A fault injection feature that a cluster may support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Capability {
    /// Freeze and thaw a service's processes.
    Freeze,
    /// Kill a service's processes.
    Kill,
    /// Start a killed service again.
    Restart,
    /// Skew the wall clock of processes.
    Clock,
    /// Set a node's host clock.
    MachineClock,
    /// Cut directed links, and probe them.
    Cut,
    /// Drop a fraction of the frames on links.
    Lose,
    /// Delay the frames on links.
    Delay,
    /// Duplicate or reorder frames, limit bandwidth, or delay only some ports.
    Shape,
}

impl Capability {
    /// The capabilities that a fault with these parameters requires.
    pub fn needed_by(fault: &Fault, params: &Params) -> Vec<Capability> {
        let mut needed = Capability::needed_for(fault.effect(params));
        if fault.silences_nodes(params) {
            needed.push(Capability::Cut);
        }
        needed
    }

    /// The capabilities that an effect requires.
    pub fn needed_for(effect: Effect) -> Vec<Capability> {
        match effect {
            Effect::Frozen => vec![Capability::Freeze],
            Effect::Ended {
                restarted: true, ..
            } => vec![Capability::Kill, Capability::Restart],
            Effect::Ended { .. } => vec![Capability::Kill],
            Effect::ClockMoved { .. } => vec![Capability::Clock],
            Effect::MachineClockMoved { .. } => vec![Capability::MachineClock],
            Effect::Degraded { .. } | Effect::Outage | Effect::Transparent => Vec::new(),
            Effect::Cut => vec![Capability::Cut],
            Effect::Impaired(policy) if policy.needs_switch() => vec![Capability::Shape],
            Effect::Impaired(policy) if policy.drop => vec![Capability::Cut],
            Effect::Impaired(policy) => {
                let loses = (policy.loss > 0.0).then_some(Capability::Lose);
                let delays = !policy.delay.max(policy.jitter).is_zero();
                loses
                    .into_iter()
                    .chain(delays.then_some(Capability::Delay))
                    .collect()
            }
        }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Capability::Freeze => "pause processes",
            Capability::Kill => "kill processes",
            Capability::Restart => "restart services",
            Capability::Clock => "skew wall clocks",
            Capability::MachineClock => "set host clocks",
            Capability::Cut => "cut links",
            Capability::Lose => "inject packet loss",
            Capability::Delay => "inject latency",
            Capability::Shape => "shape traffic",
        })
    }
}

/// Why a cluster lacks a capability.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lack {
    /// The missing prerequisite.
    pub reason: String,
    /// How the user can provide the prerequisite, if known.
    pub change: Option<Remedy>,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        match &self.change {
            Some(change) => write!(f, "; {change}"),
            None => Ok(()),
        }
    }
}

/// The capabilities of a cluster, with a reason for each missing one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capabilities(BTreeMap<Capability, Lack>);

impl Capabilities {
    /// Every capability, as on the local backend.
    pub fn all() -> Capabilities {
        Capabilities::default()
    }

    /// Marks a capability as missing, with the reason and an optional remedy.
    #[must_use]
    pub fn without(
        mut self,
        capability: Capability,
        reason: impl Into<String>,
        change: Option<Remedy>,
    ) -> Capabilities {
        self.0.insert(
            capability,
            Lack {
                reason: reason.into(),
                change,
            },
        );
        self
    }

    /// Why the cluster lacks a capability; `None` if it has it.
    pub fn lack(&self, capability: Capability) -> Option<&Lack> {
        self.0.get(&capability)
    }
}

/// A fault requires a capability that the cluster lacks.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the fault `{fault}` cannot {capability} here: {lack}")]
pub struct UnsupportedFaultError {
    /// The fault's name.
    pub fault: &'static str,
    /// The required capability.
    pub capability: Capability,
    /// Why the capability is missing, and the remedy.
    pub lack: Lack,
}

/// One error for each capability that a fault with these parameters requires and the cluster lacks.
pub fn refuse(
    fault: &Fault,
    params: &Params,
    capabilities: &Capabilities,
) -> Vec<UnsupportedFaultError> {
    let refused = |capability| {
        let lack = capabilities.lack(capability)?.clone();
        let fault = fault.name();
        Some(UnsupportedFaultError {
            fault,
            capability,
            lack,
        })
    };
    let needed = Capability::needed_by(fault, params);
    needed.into_iter().filter_map(refused).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{declared, find};

    #[test]
    fn an_unsupported_fault_is_rejected_with_a_remedy() {
        let lacking = Capabilities::all().without(
            Capability::Delay,
            "this kernel has no netem",
            Some(Remedy::command("as root", "modprobe sch_netem")),
        );
        let refused = |name, capabilities: &Capabilities| {
            let fault = find(name).unwrap();
            let params = Params::resolve(&declared(fault), []).unwrap();
            refuse(fault, &params, capabilities)
        };
        assert_eq!(refused("cut", &lacking), []);
        assert_eq!(refused("slow", &Capabilities::all()), []);
        let slow = refused("slow", &lacking);
        assert_eq!(
            slow[0].to_string(),
            "the fault `slow` cannot inject latency here: this kernel has no netem; \
             as root: `modprobe sch_netem`"
        );
    }
}

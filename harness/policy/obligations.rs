//! The requirements for a run to pass, and the observer events that record them in the history.

use history::{Event, History, Kind, Process};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The election timeout assumed for a system that declares none.
pub const ASSUMED_ELECTION_NS: u64 = params::SECOND;

/// A value that is stored as an observer event.
pub trait Observation: Serialize + DeserializeOwned {
    /// The function name (`f`) of the observer event.
    const FUNCTION: &'static str;

    /// Converts the value to an observer event, whose time the history recorder sets.
    fn to_event(&self) -> Event {
        Event::new(
            0,
            Process::observer(),
            Kind::Info,
            Self::FUNCTION,
            json!(self),
        )
    }

    /// All values of this type in a history.
    ///
    /// # Errors
    /// If an event has a malformed value.
    fn read(history: &History) -> Result<Vec<Self>, serde_json::Error> {
        let events = history.harness_events();
        events
            .filter(|event| event.is_observer() && event.f() == Self::FUNCTION)
            .map(|event| serde_json::from_value(event.value().to_json()))
            .collect()
    }
}

/// The requirements for a run to pass, in addition to its asserted properties.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obligations {
    /// How long the workload must run.
    pub workload_ns: u64,
    /// Every planned fault.
    pub faults: Vec<FaultObligation>,
    /// Whether a lock must pass from one holder to another.
    pub handover: bool,
    /// The longest election timeout, if the system declares one.
    pub election_ns: Option<u64>,
    /// The properties asserted by default, which are reported as unchecked if they do not apply to
    /// the system.
    pub optional: Vec<String>,
}

impl Observation for Obligations {
    const FUNCTION: &'static str = "plan";
}

/// One planned fault.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultObligation {
    /// The fault's id in its nemesis events.
    pub id: u64,
    /// The description for messages: `freeze holder at 3s`.
    pub label: String,
    /// The planned duration; `None` if the fault lasts until the workload stops.
    pub for_ns: Option<u64>,
    /// The minimum duration for the fault to count as effective if the workload stops during it.
    pub effective_ns: u64,
    /// Whether the fault's targets stay down for the rest of the run.
    pub permanent: bool,
    /// The scenario that the fault is meant to create.
    pub scenario: Option<Scenario>,
}

/// A scenario that must occur for a violation to be detectable. At least one of the faults intended
/// to create it must do so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    /// Another client acquires and uses the targeted holder's lock during the fault.
    Takeover,
    /// The isolated server is read after the other servers have had time to make progress.
    IsolatedRead,
}

/// What a fault needs in order to owe a [`Scenario`] that its plan did not foresee.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exposure {
    /// The ids of the faults that pause, kill or partition their targets without a break.
    pub silencing: Vec<u64>,
    /// How long an abandoned lock may stay held, if takeovers are checked.
    pub lease_ns: Option<u64>,
    /// The workloads whose reads are checked for staleness.
    pub reading: Vec<String>,
}

impl Observation for Exposure {
    const FUNCTION: &'static str = "exposure";
}

/// Why a planned fault was not injected, or did not hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedFault {
    /// The fault's number in the plan.
    pub id: u64,
    /// The error that the nemesis reported.
    pub reason: String,
}

impl Observation for MissedFault {
    const FUNCTION: &'static str = "missed-fault";
}

/// The state of the cluster after all faults were healed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "state", content = "reason")]
pub enum Recovery {
    /// Every server that should be up is ready.
    Ready,
    /// The plan leaves no majority running, so no recovery is expected.
    NoQuorum,
    /// The cluster was not ready in time.
    Failed(String),
}

impl Observation for Recovery {
    const FUNCTION: &'static str = "recovery";
}

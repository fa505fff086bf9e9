//! The figures of an impact, as `result.json` and `summary.json` store them.

use serde::{Deserialize, Serialize};

/// What one fault, or one set of overlapping faults, cost the clients. Times are in milliseconds. A
/// figure that the run cannot show is `None`, which means "not measured".
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Impact {
    /// The faults, in the order in which they began.
    pub faults: Vec<Cause>,
    /// When the first fault began, since the start of the run.
    pub begin_ms: u64,
    /// When the last fault was healed; `None` if it never was.
    pub end_ms: Option<u64>,
    /// The longest time without a write anywhere in the system.
    pub outage: Option<Outage>,
    /// The longest time without a write in one consensus group, if the system has several.
    pub worst_group: Option<Outage>,
    /// The longest time without a write for one client, or for the clients of one healthy server, if
    /// that was much longer than `outage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worst_clients: Option<Outage>,
    /// The latency of writes, if the faults raised it a lot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slowdown: Option<Slowdown>,
    /// Whether another server took over during the fault; `None` unless the fault removed a leader and
    /// left a quorum.
    pub failover: Option<bool>,
    /// The time until another server led; `None` if none did.
    pub new_leader_ms: Option<u64>,
    /// How often a leader was elected.
    pub elections: Option<u64>,
    /// The acknowledged writes that were lost.
    pub lost_writes: Option<u64>,
    /// The length of the time in which the lost writes were acknowledged, if it is known which they were.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_ms: Option<u64>,
    /// When the first of them was acknowledged, since the start of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_lost_ms: Option<u64>,
    /// Whether the loss reaches back to the run's first write. `lost_ms` is then only the age of the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost_all: bool,
    /// How many acknowledged writes of the whole run were checked for loss.
    pub checked_writes: Option<u64>,
    /// The time during which two servers accepted writes as leaders.
    pub two_leaders_ms: Option<u64>,
    /// The writes of deposed lock holders that the protected resource accepted.
    pub stale_writes: Option<u64>,
    /// Whether the host was starved or stalled, which may have lengthened the times noticeably.
    pub busy_host: bool,
    /// For how much of the outage it was, if at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_delay_ms: Option<u64>,
    /// What the faults did to an observed application. The figures about leaders above are the servers'.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationImpact>,
}

/// The figures about the replicas of an observed application.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationImpact {
    /// Whether a fault hit the replica that was working.
    pub hit_leader: bool,
    /// The time until another replica worked; `None` if none did.
    pub takeover_ms: Option<u64>,
    /// How often a replica began to lead; `None` if the replicas share the work anyway.
    pub elections: Option<u64>,
    /// For how long a former leader worked beside its successor.
    pub two_leaders_ms: Option<u64>,
    /// The units of work that were done again.
    pub done_twice: Option<u64>,
}

/// One fault of an [`Impact`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cause {
    /// The fault's number in the plan; `None` in a history of another tool.
    pub id: Option<u64>,
    /// The fault's name in the history, such as `kill`.
    pub fault: String,
    /// The nodes or links that it hit, such as `n2`.
    pub target: String,
    /// The leader that it stopped, cut off or impaired, if any.
    pub leader: Option<String>,
}

/// The median latency of the acknowledged writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Slowdown {
    /// Before the first fault of the run.
    pub usual_ms: u64,
    /// While the faults were in place.
    pub ms: u64,
}

/// The time between two consecutive writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outage {
    /// The consensus group; `None` for the whole system.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The server whose clients waited, if the outage is theirs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Its length. If writes never resumed, this is the time until the clients stopped.
    pub ms: u64,
    /// By how much the system's real outage may have been shorter, because no fresh write was sent.
    pub precision_ms: u64,
    /// When it began, since the start of the run; `None` if writes continued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begin_ms: Option<u64>,
    /// Whether probe writes measured it.
    pub probed: bool,
    /// When writes resumed.
    pub resumed: Resumed,
    /// The fault after whose repair writes resumed, if another one was still in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repaired: Option<Cause>,
}

/// When writes resumed, from the best case to the worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Resumed {
    /// The time is only the usual pause between two writes.
    #[default]
    Uninterrupted,
    /// Writes were served while the fault was still in place.
    DuringFault,
    /// Writes stopped until a fault was healed.
    AfterRepair,
    /// No write was served again.
    Never,
}

impl Impact {
    /// The outage of the system or of its worst group, whichever was worse.
    pub fn worst_outage(&self) -> Option<&Outage> {
        let both = self.worst_group.iter().chain(&self.outage);
        both.max_by_key(|it| (it.resumed, it.ms))
    }
}

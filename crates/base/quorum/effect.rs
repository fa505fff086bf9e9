//! What a fault does, as the `effects` of its events record it.

use serde::{Deserialize, Serialize};

/// What happens to the nodes or links of an [`Effect`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Processes are paused.
    Paused,
    /// Processes are not running.
    Killed,
    /// Processes run again, but are not ready yet.
    Starting,
    /// Processes may respond late, with errors or not at all.
    Degraded,
    /// A server joins, leaves or is restarted in turn. It is degraded, and enlarges the quorum.
    Changing,
    /// Nodes lost synced data. This outlasts the fault.
    Damaged,
    /// Processes read a skewed clock.
    Clock,
    /// Links drop all packets.
    Cut,
    /// Links delay, lose or limit packets.
    Impaired,
    /// The whole cluster may be unavailable.
    #[default]
    Outage,
}

/// One effect of a fault. Times are in nanoseconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Effect {
    /// What happens.
    pub kind: Kind,
    /// The affected nodes, of any role.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The affected links, each as sender and receiver.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<(String, String)>,
    /// The affected ports; empty for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// The period with which the links fail and recover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flap_ns: Option<u64>,
    /// The longest delay of a packet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay_ns: Option<u64>,
    /// The probability that a packet is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<f64>,
    /// The bandwidth limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bits_per_second: Option<u64>,
    /// The clock's offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ahead_ns: Option<i64>,
    /// When the effect began, if later than its fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_ns: Option<u64>,
    /// When the effect ended, if earlier than its fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_ns: Option<u64>,
}

impl Effect {
    /// An effect on these nodes.
    pub fn on<'n>(kind: Kind, nodes: impl IntoIterator<Item = &'n str>) -> Effect {
        let mut nodes = Vec::from_iter(nodes.into_iter().map(str::to_owned));
        nodes.dedup();
        Effect {
            kind,
            nodes,
            ..Effect::default()
        }
    }

    /// Whether the effect is on this node or on one of its links.
    pub fn involves(&self, node: &str) -> bool {
        self.nodes.iter().any(|it| it == node)
            || self
                .links
                .iter()
                .any(|(from, to)| from == node || to == node)
    }

    /// Whether the effect is on one of these nodes, or on a link between two of them.
    pub fn is_among(&self, nodes: &[&str]) -> bool {
        let has = |node: &String| nodes.contains(&node.as_str());
        self.nodes.iter().any(has) || self.links.iter().any(|(from, to)| has(from) && has(to))
    }
}

//! A node's response to the function `status`.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A node's response to `status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Status {
    /// Whether the node can serve clients; true if absent.
    pub ready: Option<bool>,
    /// The leader's node name; null if the node knows none, and absent in leaderless systems.
    #[serde(default, deserialize_with = "deserialize_nullable_as_some")]
    pub leader: Option<Option<String>>,
    /// The leader's term, if the node reports a reliable one.
    pub term: Option<u64>,
    /// The term of the last applied entry, for nodes that report no other. It lags behind the
    /// leader's term, so two leaders with the same value are no violation.
    pub applied_term: Option<u64>,
    /// The followers whose acknowledgement a leader waits for, if others cannot take their place at once.
    #[serde(default)]
    pub synchronous: Vec<String>,
    /// The sets of a hierarchical quorum, each with the weights of its voters.
    #[serde(default)]
    pub weights: Vec<BTreeMap<String, u64>>,
}

/// Deserializes a present field, so that null differs from absent.
fn deserialize_nullable_as_some<'de, D: Deserializer<'de>>(
    field: D,
) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

impl Status {
    /// The value of the observer's `leader` event.
    pub fn to_value(&self) -> Value {
        let leader = self.leader.as_ref().and_then(Option::as_ref);
        let mut value = serde_json::json!({ "leader": leader, "term": self.term });
        if !self.synchronous.is_empty() {
            value["synchronous"] = self.synchronous.clone().into();
        }
        if !self.weights.is_empty() {
            value["weights"] = serde_json::json!(self.weights);
        }
        if let Some(term) = self.applied_term {
            value["applied_term"] = Value::from(term);
        }
        value
    }
}

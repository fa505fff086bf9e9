//! What a finding is about.

use serde::{Deserialize, Serialize};

/// The part of a run that a violation, a suspicion or a blind spot concerns.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// The system as a whole, or several of its parts.
    #[default]
    System,
    /// A key, lock or job, as reports print it.
    Key(String),
    /// A node, by name.
    Node(String),
    /// A service on one node.
    Service {
        /// The service's name.
        name: String,
        /// The node's name.
        node: String,
    },
    /// A consensus group or shard.
    Group(String),
    /// A client function.
    Function(String),
    /// A client, as reports name it.
    Client(String),
    /// An element, message or id, as reports print it.
    Value(String),
    /// A fault, by its number in the plan.
    Fault(u64),
    /// A property, by name.
    Property(String),
}

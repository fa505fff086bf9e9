//! What a finding is about.

use history::{EventRef, History, NONE};

use crate::words;

/// The part of a run that a violation, a suspicion or a blind spot concerns.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The system as a whole, or several of its parts.
    System,
    /// A key, lock or job, as reports print it.
    Key(String),
    /// A node, by name.
    Node(String),
    /// A consensus group or shard.
    Group(String),
    /// A client function.
    Function(String),
    /// A client, as [`words::who`] names it.
    Client(String),
    /// An element, message or id, as reports print it.
    Value(String),
    /// A fault, by its number in the plan.
    Fault(u64),
    /// A property, by name.
    Property(String),
}

impl Subject {
    /// The key with this id, or the system if there is none.
    pub fn key(history: &History, id: impl Into<Option<u32>>) -> Subject {
        match id.into() {
            None | Some(NONE) => Subject::System,
            Some(id) => Subject::Key(words::value(history.key_value(id))),
        }
    }

    /// The node with this name, or the system if there is none.
    pub fn node<'n>(name: impl Into<Option<&'n str>>) -> Subject {
        let name = name.into();
        name.map_or(Subject::System, |name| Subject::Node(name.to_owned()))
    }

    /// The client of an event.
    pub fn client(event: EventRef<'_>) -> Subject {
        Subject::Client(words::who(event))
    }
}

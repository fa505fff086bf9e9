//! The copy of a deployment, the layout that it is made for, and its notes.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use systems::init::Files;

use super::condition::{Condition, Defect};
use super::effective::ExpectedSettings;
use crate::volume::Volume;
use privacy::withheld::Withheld;

/// What the user said about the deployment, beyond its files.
#[derive(Debug, Clone, Default)]
pub struct Layout {
    pub servers: Option<usize>,
    pub version: Option<String>,
    pub round_trip: Duration,
    pub volume: Volume,
}

/// A system directory that runs the user's configuration.
#[derive(Debug, Clone)]
pub struct SystemCopy {
    pub files: Files,
    /// The user's names of `n1`, `n2` and so on.
    pub members: Vec<String>,
    /// For each member, the index of the first one with the same settings and duties.
    pub kinds: Vec<usize>,
    /// A supporting service that runs on the members' hosts.
    pub colocated: Option<SupportingService>,
    pub original: Original,
    pub notes: Vec<Note>,
    pub expected: ExpectedSettings,
    pub withheld: Withheld,
}

/// The facts about a deployment that its copy's definition does not have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Original {
    /// The built-in system that the copy extends.
    pub product: String,
    /// The versions that its servers or images have, as `schism install` takes them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<String>,
    /// For each member, the index of the first one on the same host; empty if each has its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<usize>,
    /// The longest timeout that the servers allow a client, if they limit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_timeout_ms_max: Option<u64>,
}

/// A difference between the deployment and its copy, or a doubt about the deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub kind: NoteKind,
    pub text: String,
    /// The settings that the copy lacks or has changed, and that its servers therefore need not report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    /// The ids of the only events on which it bears, unless its kind decides that.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
    /// The instruction of the change that corrects a defect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correction: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    Replaced,
    LeftOut,
    Assumed,
    /// What the settings allow, where no run reaches it.
    Limit,
    /// Advice. Whatever could make a tick wrong has one of the kinds below.
    Warning,
    /// Something that a server may read, and the copy lacks: [`Condition::Settings`].
    Unresolved,
    Unmet(Condition),
    Defect(Defect),
}

impl NoteKind {
    pub fn condition(self) -> Option<Condition> {
        match self {
            NoteKind::Unresolved => Some(Condition::Settings),
            NoteKind::Unmet(condition) => Some(condition),
            _ => None,
        }
    }
}

impl Note {
    pub fn new(kind: NoteKind, text: impl Into<String>) -> Note {
        Note {
            kind,
            text: text.into(),
            keys: Vec::new(),
            events: Vec::new(),
            correction: None,
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.text)
    }
}

impl fmt::Display for NoteKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            NoteKind::Replaced => "Replaced",
            NoteKind::LeftOut => "Left out",
            NoteKind::Assumed => "Assumed",
            NoteKind::Limit => "Limit",
            NoteKind::Warning => "Warning",
            NoteKind::Unresolved | NoteKind::Unmet(_) => "Warning, no pass",
            NoteKind::Defect(_) => "Risk",
        })
    }
}

/// A service on which the servers depend, such as the store of Patroni.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupportingService {
    pub name: String,
    pub nodes: Vec<String>,
    /// Its ports, if it shares hosts with the servers. Faults then hit only its processes and its traffic.
    pub shared_ports: Vec<u16>,
}

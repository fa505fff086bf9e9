//! The copy of a deployment, the layout that it is made for, and its notes.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use systems::init::Files;

use super::effective::ExpectedSettings;
use crate::volume::Volume;
use privacy::withheld::Withheld;

pub const UNRESOLVED_FILE: &str = "unresolved.txt";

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
    pub notes: Vec<Note>,
    pub expected: ExpectedSettings,
    pub withheld: Withheld,
}

/// A difference between the deployment and its copy, or a doubt about the deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub kind: NoteKind,
    pub text: String,
    /// The settings that the copy lacks or has changed, and that its servers therefore need not report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    Replaced,
    LeftOut,
    Assumed,
    /// What the settings allow, where no run reaches it.
    Limit,
    Warning,
    /// Something that a server may read, and the copy lacks. An assessment then cannot pass.
    Unresolved,
}

impl Note {
    pub fn new(kind: NoteKind, text: impl Into<String>) -> Note {
        Note {
            kind,
            text: text.into(),
            keys: Vec::new(),
        }
    }
}

/// The file that keeps a saved copy from passing an assessment, if one of its notes does.
pub fn unresolved_file(notes: &[Note]) -> Option<(String, String)> {
    let mut text = String::new();
    for note in notes
        .iter()
        .filter(|note| note.kind == NoteKind::Unresolved)
    {
        text += &(note.text.replace('\n', " ") + "\n");
    }
    (!text.is_empty()).then(|| (UNRESOLVED_FILE.to_owned(), text))
}

/// The reverse of [`unresolved_file`], for the saved copy in `dir`.
pub fn unresolved_in(dir: &Path) -> Vec<Note> {
    let text = std::fs::read_to_string(dir.join(UNRESOLVED_FILE)).unwrap_or_default();
    let note = |line| {
        Note::new(
            NoteKind::Unresolved,
            format!(
                "{line} Or add what is missing to this copy, and delete its {UNRESOLVED_FILE}."
            ),
        )
    };
    text.lines().map(note).collect()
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
            NoteKind::Unresolved => "Warning, no pass",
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

//! A violation as data: its kind, which identifies it across runs, and its subject.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Subject;

/// One way to violate a property. It is displayed as its title, and stored as its id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ViolationKind {
    id: Cow<'static, str>,
    #[serde(skip)]
    title: &'static str,
}

impl ViolationKind {
    /// A kind whose summaries begin with `title`. Users' `known` entries contain `id`, so it must
    /// never change.
    pub const fn new(id: &'static str, title: &'static str) -> ViolationKind {
        let id = Cow::Borrowed(id);
        ViolationKind { id, title }
    }

    /// An untitled kind with an established name, such as `G-single`.
    pub fn named(name: impl fmt::Display) -> ViolationKind {
        let id = slug(&name.to_string()).into();
        ViolationKind { id, title: "" }
    }

    /// An untitled kind that is identified by the client functions involved: `read+write`.
    pub fn involving<'f>(functions: impl IntoIterator<Item = &'f str>) -> ViolationKind {
        let sorted = Vec::from_iter(BTreeSet::from_iter(functions));
        let id = sorted.join("+").into();
        ViolationKind { id, title: "" }
    }

    /// Narrows the kind by something that is the same in every run, such as a service or a pattern.
    #[must_use]
    pub fn of(self, qualifier: &str) -> ViolationKind {
        let id = slug(&format!("{} {qualifier}", self.id)).into();
        ViolationKind { id, ..self }
    }

    /// The fingerprint of this kind of violation of `property`: `lost-writes:lost-write`.
    pub fn fingerprint(&self, property: &str) -> String {
        match self.id() {
            "" => property.to_owned(),
            id => format!("{property}:{id}"),
        }
    }

    /// The part of a fingerprint that names the kind.
    pub fn id(&self) -> &str {
        &self.id
    }
}

impl fmt::Display for ViolationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.title)
    }
}

/// The evidence that a property does not hold; see `Story::violation`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// One sentence that describes the violation.
    pub summary: String,
    /// The events that show it, in history order. At most ten are no [context](Row::is_context).
    pub rows: Vec<Row>,
    /// `None` if a program of the user's gave only a summary.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub kind: Option<ViolationKind>,
    /// What the violation is about. It is never part of a fingerprint.
    #[serde(default)]
    pub subject: Subject,
    /// What distinguishes bugs of one kind, as the last part of a fingerprint: `signal-11`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub detail: Option<String>,
    /// The summary without its circumstances, such as an account of the faults or a quoted log, if it has any.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub gist: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub anomaly: Option<TransactionAnomaly>,
}

impl Violation {
    /// A violation without a kind.
    pub fn new(summary: impl Into<String>, rows: Vec<Row>) -> Violation {
        Violation {
            summary: summary.into(),
            rows,
            ..Violation::default()
        }
    }

    /// Sets the [`detail`](Self::detail).
    #[must_use]
    pub fn with_detail(mut self, detail: String) -> Violation {
        self.detail = Some(detail);
        self
    }

    /// Sets the [`gist`](Self::gist).
    #[must_use]
    pub fn with_gist(mut self, gist: String) -> Violation {
        self.gist = Some(gist);
        self
    }
}

/// One event of a violation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Index of the event in the history.
    pub event: usize,
    /// The event's role in the violation.
    pub note: String,
    /// Whether it only shows an event to which other rows refer, and is no part of the proof.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_context: bool,
    /// The name of the event's transaction in the summary and the notes: `T1`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub transaction: Option<String>,
}

impl Row {
    pub fn new(event: usize, note: impl Into<String>) -> Row {
        Row {
            event,
            note: note.into(),
            is_context: false,
            transaction: None,
        }
    }

    /// A row that is only [context](Row::is_context).
    pub fn context(event: usize, note: impl Into<String>) -> Row {
        Row {
            is_context: true,
            ..Row::new(event, note)
        }
    }
}

/// A violation of an isolation level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionAnomaly {
    /// Its established name: `G-single`.
    pub name: String,
    /// Each vertex, such as `T1` or `T1's reads`, with the edge that leaves it. Empty if it is no cycle.
    pub cycle: Vec<(String, EdgeKind)>,
}

/// Why one transaction precedes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EdgeKind {
    Ww,
    Wr,
    Rw,
    Session,
    Realtime,
    Visible,
    /// From the reads of a transaction to its own writes.
    Then,
}

impl EdgeKind {
    pub fn label(self) -> &'static str {
        match self {
            EdgeKind::Ww => "ww",
            EdgeKind::Wr => "wr",
            EdgeKind::Rw => "rw",
            EdgeKind::Session => "session",
            EdgeKind::Realtime => "realtime",
            EdgeKind::Visible => "visible",
            EdgeKind::Then => "then",
        }
    }
}

/// Converts text to lowercase words joined by single dashes.
pub fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words: Vec<String> = words
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect();
    words.join("-")
}

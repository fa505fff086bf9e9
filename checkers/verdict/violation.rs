//! A violation as data: its kind, which identifies it across runs, and its subject.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use crate::{CheckResult, Counterexample, Row, Subject};

/// The result of one checker, with the kind and subject of its violation.
pub type Findings = CheckResult<Violation>;

/// One way to violate a property. It is displayed as its title.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ViolationKind {
    id: Cow<'static, str>,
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

/// A counterexample with its kind and subject; see `Story::violation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The kind; `None` if the checker gave only a [`Counterexample`].
    pub kind: Option<ViolationKind>,
    /// What the violation is about. It is never part of a fingerprint.
    pub subject: Subject,
    /// What distinguishes bugs of one kind, as the last part of a fingerprint: `signal-11`.
    pub detail: Option<String>,
    /// One sentence that describes the violation.
    pub summary: String,
    /// The events, in history order.
    pub rows: Vec<Row>,
}

impl Violation {
    /// Sets the [`detail`](Self::detail).
    #[must_use]
    pub fn with_detail(mut self, detail: String) -> Violation {
        self.detail = Some(detail);
        self
    }
}

impl From<Counterexample> for Violation {
    fn from(Counterexample { summary, rows }: Counterexample) -> Violation {
        Violation {
            kind: None,
            subject: Subject::System,
            detail: None,
            summary,
            rows,
        }
    }
}

impl From<Violation> for Counterexample {
    fn from(Violation { summary, rows, .. }: Violation) -> Counterexample {
        Counterexample { summary, rows }
    }
}

/// A [`Violation`] or a [`Counterexample`], for code that handles both.
pub trait Witness: Into<Counterexample> + Into<Violation> {
    /// The events that show the violation.
    fn rows_mut(&mut self) -> &mut Vec<Row>;

    /// The sentence that describes the violation.
    fn summary(&self) -> &str;
}

impl Witness for Violation {
    fn rows_mut(&mut self) -> &mut Vec<Row> {
        &mut self.rows
    }

    fn summary(&self) -> &str {
        &self.summary
    }
}

impl Witness for Counterexample {
    fn rows_mut(&mut self) -> &mut Vec<Row> {
        &mut self.rows
    }

    fn summary(&self) -> &str {
        &self.summary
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

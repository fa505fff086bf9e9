//! The metrics that a checker declares, and the counts that it reports for them.

use serde::{Deserialize, Serialize};

/// The unit of a count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// A plain number.
    Number,
    /// Milliseconds.
    Ms,
    /// A percentage.
    Percent,
}

/// The declaration of a count that a checker reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Metric {
    /// The metric's name, such as `longest_gap`. A duration `x` may have a companion count
    /// `x_episodes`.
    pub name: &'static str,
    /// The unit of the number.
    pub unit: Unit,
    /// The kind of subject that is counted separately, such as `node` or `function`; `None` for one
    /// count over the whole history.
    pub each: Option<&'static str>,
    /// A description of the metric.
    pub about: &'static str,
}

impl Metric {
    /// A metric that is a plain number.
    pub const fn number(name: &'static str, about: &'static str) -> Metric {
        let (unit, each) = (Unit::Number, None);
        Metric {
            name,
            unit,
            each,
            about,
        }
    }

    /// A metric in milliseconds.
    pub const fn ms(name: &'static str, about: &'static str) -> Metric {
        let unit = Unit::Ms;
        Metric {
            unit,
            ..Metric::number(name, about)
        }
    }

    /// A metric in percent.
    pub const fn percent(name: &'static str, about: &'static str) -> Metric {
        let unit = Unit::Percent;
        Metric {
            unit,
            ..Metric::number(name, about)
        }
    }

    /// Makes the metric a separate count for each subject of this kind, such as `node` or
    /// `function`.
    #[must_use]
    pub const fn each(self, what: &'static str) -> Metric {
        Metric {
            each: Some(what),
            ..self
        }
    }

    /// Whether `count` is a value of this metric.
    pub fn is_of(&self, count: &Count) -> bool {
        self.name == count.name
            && self.unit == count.unit
            && self.each.is_some() == count.of.is_some()
    }
}

/// The value of a metric in one history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// The metric's name; see [`Metric::name`].
    pub name: String,
    /// The node or function that the count is for; `None` for the whole history.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub of: Option<String>,
    /// The unit of the number.
    pub unit: Unit,
    /// The value.
    pub number: u64,
}

impl Count {
    /// A count that is a plain number.
    pub fn number(name: &str, number: u64) -> Count {
        Count {
            name: name.to_owned(),
            of: None,
            unit: Unit::Number,
            number,
        }
    }

    /// A duration in milliseconds.
    pub fn ms(name: &str, ms: u64) -> Count {
        Count {
            unit: Unit::Ms,
            ..Count::number(name, ms)
        }
    }

    /// `part` as a percentage of `total`, rounded down.
    pub fn percent(name: &str, part: u64, total: u64) -> Count {
        let percent = (part * 100).checked_div(total).unwrap_or(0);
        Count {
            unit: Unit::Percent,
            ..Count::number(name, percent)
        }
    }

    /// Attributes the count to one subject, such as a node or a function.
    #[must_use]
    pub fn of(self, subject: &str) -> Count {
        Count {
            of: Some(subject.to_owned()),
            ..self
        }
    }
}

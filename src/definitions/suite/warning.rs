//! The warnings that are shown before a suite runs.

/// A warning or a refusal that concerns a suite, or one of its cells.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    /// The id of the cell.
    pub cell: Option<String>,
    pub message: String,
}

impl Warning {
    pub fn new(cell: Option<&String>, message: impl ToString) -> Warning {
        Warning {
            cell: cell.cloned(),
            message: message.to_string(),
        }
    }
}

impl std::fmt::Display for Warning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cell {
            Some(id) => write!(f, "{id}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

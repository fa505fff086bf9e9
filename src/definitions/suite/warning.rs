//! The warnings that are shown before a suite runs.

/// A warning about a suite, or about one of its cells.
#[derive(Debug, PartialEq)]
pub struct Warning {
    /// The id of the cell.
    pub cell: Option<String>,
    pub message: String,
}

impl std::fmt::Display for Warning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.cell {
            Some(id) => write!(f, "{id}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

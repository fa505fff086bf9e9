//! The result type of the defect matrix, whose errors are only printed.

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

//! The error of a conversion.

/// The advice for Compose features that span several files.
pub(super) const FLATTEN: &str =
    "convert the output of `docker compose config --no-interpolate --no-env-resolution` instead";

/// An error on a line of the Compose file; line 0 is the whole file.
#[derive(Debug)]
pub struct ComposeError {
    pub line: usize,
    pub message: String,
}

impl ComposeError {
    pub fn new(line: usize, message: impl Into<String>) -> ComposeError {
        ComposeError {
            line,
            message: message.into(),
        }
    }
}

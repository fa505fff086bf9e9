//! Turns an error into the text that users see.
//!
//! A module with a few definite causes has its own error type, and an error that is only shown is
//! an [`anyhow::Error`]. Formatting the latter with `{}` drops its causes, so use [`error_text`].

use records::result::Exit;

use super::output;

/// An error that ends a command. It is a harness failure, unless it says otherwise.
#[derive(Debug)]
pub struct Failure {
    pub exit: Exit,
    pub error: anyhow::Error,
}

impl Failure {
    pub fn new(exit: Exit, error: impl Into<anyhow::Error>) -> Failure {
        let error = error.into();
        Failure { exit, error }
    }

    pub fn usage(error: impl Into<anyhow::Error>) -> Failure {
        Failure::new(Exit::Usage, error)
    }

    /// Prints the error, and returns its exit code.
    pub fn print(self) -> Exit {
        output::error(error_text(self.error));
        self.exit
    }
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::new(Exit::Harness, error)
    }
}

/// The exit code of `exec` and `replay` when schism itself fails, as with `env` and `docker run`.
pub const FAILED: u8 = 125;

pub use params::error_text;

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::anyhow;

    use super::error_text;

    #[test]
    fn each_cause_is_shown_once() {
        let error = anyhow!("timed out").context("`list`").context("n1");
        assert_eq!(error_text(error), "n1: `list`: timed out");

        let quoting = history::Error::Io {
            path: "history.jsonl".to_owned(),
            source: io::Error::other("disk full"),
        };
        let error = anyhow!(quoting).context("n1");
        assert_eq!(error_text(error), "n1: history.jsonl: disk full");
    }

    #[test]
    fn a_cluster_error_names_its_cause() {
        let error = cluster::Error::Io {
            what: "copy a log".to_owned(),
            source: io::Error::other("disk full"),
        };
        assert_eq!(error.to_string(), "cannot copy a log: disk full");
        assert_eq!(error_text(error), "cannot copy a log: disk full");
    }
}

//! Turns an error into the text that users see.
//!
//! A module with a few definite causes has its own error type, and an error that is only shown is
//! an [`anyhow::Error`]. Formatting the latter with `{}` drops its causes, so use [`error_text`].

/// The message of an error, followed by its causes, which are separated by colons.
///
/// Unlike `{:#}`, this does not repeat a cause that the message already ends with. A
/// [`cluster::Error`] ends the chain, so that it reads as it does inside other error types.
pub fn error_text(error: impl Into<anyhow::Error>) -> String {
    let (error, mut text) = (error.into(), String::new());
    for cause in error.chain() {
        let message = cause.to_string();
        if text.is_empty() {
            text = message;
        } else if text != message && !text.ends_with(&format!(": {message}")) {
            text = format!("{text}: {message}");
        }
        if cause.is::<cluster::Error>() {
            break;
        }
    }
    text
}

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
    fn a_cluster_error_keeps_its_message() {
        let error = cluster::Error::Io {
            what: "copy a log".to_owned(),
            source: io::Error::other("disk full"),
        };
        let expected = error.to_string();
        assert_eq!(error_text(error), expected);
    }
}

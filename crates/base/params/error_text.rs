//! The text of an error for a user.

/// The message of an error, followed by its causes, which are separated by colons.
///
/// Unlike `{:#}`, this does not repeat a cause that the message already ends with.
pub fn error_text(error: impl Into<anyhow::Error>) -> String {
    let error = error.into();
    let mut text = String::new();
    for cause in error.chain() {
        let message = cause.to_string();
        if text.is_empty() {
            text = message;
        } else if text != message && !text.ends_with(&format!(": {message}")) {
            text = format!("{text}: {message}");
        }
    }
    text
}

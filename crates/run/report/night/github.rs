//! Formats GitHub Actions annotations: `::error title=...::...`.

/// Formats the error annotation for a failed cell.
pub fn error(cell: &str, message: &str) -> String {
    let title = escape(cell).replace(':', "%3A").replace(',', "%2C");
    format!("::error title={title}::{}", escape(message))
}

/// Escapes `%` and line breaks, which would end the workflow command, and other control characters.
fn escape(text: &str) -> String {
    let text = text.replace('%', "%25");
    crate::printable(&text.replace('\r', "%0D")).replace('\n', "%0A")
}

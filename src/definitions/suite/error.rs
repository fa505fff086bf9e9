//! Renders a spec error with the offending source line.

use std::io::IsTerminal;

use annotate_snippets::{AnnotationKind, Level, Renderer, Snippet};
use params::SpecError;
use records::result::Exit;

/// Renders the error with its source line; as plain text if `styled` is false.
pub fn render(error: &SpecError, styled: bool) -> String {
    let end = error.span.end.clamp(error.span.start, error.source.len());
    let start = error.span.start.min(end);
    // An error about the whole file would otherwise underline its first line.
    let mut group = if error.source.is_empty() || error.span == (0..0) {
        let message = report::printable(&error.in_words()).into_owned();
        annotate_snippets::Group::with_title(Level::ERROR.primary_title(message))
    } else {
        let snippet = Snippet::source(&error.source)
            .path(report::printable(&error.path))
            .annotation(AnnotationKind::Primary.span(start..end));
        Level::ERROR
            .primary_title(error.message.as_str())
            .element(snippet)
    };
    if let Some(help) = &error.help {
        group = group.element(Level::HELP.message(help.as_str()));
    }
    let renderer = if styled {
        Renderer::styled()
    } else {
        Renderer::plain()
    };
    renderer.render(&[group]).to_string()
}

/// Prints the error to standard error, styled on a terminal, and returns the usage exit code.
pub fn print_error(error: SpecError) -> Exit {
    support::output::eprintln(render(&error, std::io::stderr().is_terminal()));
    Exit::Usage
}

//! A whole page, and the findings on it.

use maud::{Html, html};

use super::{Block, Line, Span, file_link, html_line, markdown_line, render_html, render_markdown};
use crate::{markdown, printable, terminal};
use records::result::Exit;

/// Text for a terminal is wrapped at this width, which leaves room to indent it.
const WIDTH: usize = 118;

/// A label and its text.
pub type Fact = (String, String);

/// A page with a banner.
#[derive(Default)]
pub struct Document {
    /// The CSS class of the banner: see [`style_of`].
    pub style: &'static str,
    pub headline: &'static str,
    /// What was tested: `sweep of redsync`.
    pub subject: String,
    /// What follows the subject in the banner, such as its version.
    pub about: String,
    pub sentence: String,
    pub blind_spots: Vec<String>,
    pub blocks: Vec<Block>,
    /// What was set aside or left out.
    pub remarks: Vec<Fact>,
    /// The long parts, which come last.
    pub appendix: Vec<Block>,
    /// The command and the time.
    pub settings: String,
    pub footer: Line,
}

pub fn style_of(exit: Exit) -> &'static str {
    match exit {
        Exit::Violation => "bad",
        Exit::Passed => "good",
        Exit::Inconclusive => "warn",
        _ => "dull",
    }
}

impl Document {
    pub fn as_html(&self) -> String {
        let body = html! {
            header class=(self.style) { div {
                h1 { (self.headline) }
                span.what { (self.subject) " " (self.about) }
                p { (self.sentence) }
                @for spot in &self.blind_spots { p.more { "blind spot: " (spot) } }
            } }
            main {
                (render_html(&self.blocks))
                @if !self.remarks.is_empty() { h2 { "Set aside and left out" } (html_facts(&self.remarks)) }
                (render_html(&self.appendix))
                footer { (self.settings) " " (html_line(&self.footer)) }
            }
        };
        let title = join(&[self.headline, &self.subject, "schism"], " · ");
        crate::html::document(&title, &body).into_string()
    }

    pub fn as_markdown(&self) -> String {
        let subject = format!("{} {}", self.subject, self.about);
        let title = join(&[self.headline, &subject], ": ");
        let parts: [&str; _] = [
            &format!("# {}", markdown::text(&title)),
            &markdown_facts(&self.qualifications()),
            &format!("**{}**", markdown::text(&self.sentence)),
            &markdown::text(&self.settings),
            &render_markdown(&self.blocks),
            &render_markdown(&self.appendix),
            &markdown_line(&self.footer),
        ];
        join(&parts, "\n\n") + "\n"
    }

    /// The remarks and the blind spots.
    pub fn qualifications(&self) -> Vec<Fact> {
        let spots = self.blind_spots.iter();
        let spots = spots.map(|it| ("blind spot".to_owned(), it.clone()));
        self.remarks.iter().cloned().chain(spots).collect()
    }
}

/// A finding of any strategy.
pub struct FindingCard {
    pub number: u64,
    pub fingerprint: String,
    /// Why it does not fail the command: `known` or `set aside`.
    pub excuse: Option<&'static str>,
    pub summary: String,
    pub facts: Vec<Fact>,
    /// The path of its run's report.
    pub report: Option<String>,
    /// The command that repeats it.
    pub command: Option<String>,
    /// A terminal shows only the figures among these.
    pub details: Vec<Block>,
}

impl FindingCard {
    fn name(&self) -> [Span; 2] {
        let style = self.excuse.map_or("bad", |_| "expected");
        let label = Span::Verdict(style, self.excuse.unwrap_or("new").to_owned());
        [Span::Code(self.fingerprint.clone()), label]
    }

    fn report_link(&self) -> Line {
        Vec::from_iter(self.report.iter().map(|it| file_link("Report", it)))
    }

    pub(super) fn as_html(&self) -> Html {
        html! {
            h2 id={ "finding-" (self.number) } { "Finding " (self.number) ": " (html_line(&self.name())) }
            section.story {
                p { (self.summary) " " (html_line(&self.report_link())) }
                (html_facts(&self.facts))
                @if let Some(command) = &self.command { p { code data-copy { (command) } " in the directory of this page repeats it." } }
                (render_html(&self.details))
            }
        }
    }

    pub(super) fn as_markdown(&self) -> String {
        let name = markdown_line(&self.name());
        let parts: [&str; _] = [
            &format!("## Finding {}", self.number),
            &format!("{name}: {}", markdown::text(&self.summary)),
            &markdown_facts(&self.facts),
            // A list would take in an indented figure that follows it.
            "<!-- -->",
            &render_markdown(&self.details),
            &markdown_line(&self.report_link()),
            &String::from_iter(self.command.as_deref().map(markdown::code_block)),
        ];
        join(&parts, "\n\n") + "\n"
    }

    /// The finding for a terminal. Paths and commands are not wrapped, so that they can be copied.
    pub fn as_text(&self) -> String {
        let mut text = wrap(&self.summary) + &labelled_lines(&self.facts);
        for block in &self.details {
            if let Block::Figure(_, figure) = block {
                text += &format!("\n{figure}\n");
            }
        }
        text.extend(self.report.iter().map(|it| format!("report: {it}\n")));
        text.extend(self.command.iter().map(|it| format!("repeat: {it}\n")));
        let text = textwrap::indent(&text, "  ");
        let excuse = String::from_iter(self.excuse.map(|it| format!(" ({it})")));
        let name = &self.fingerprint;
        format!("finding {}: {name}{excuse}\n{text}", self.number)
    }
}

/// Joins the parts that are not blank.
fn join(parts: &[&str], separator: &str) -> String {
    let parts = parts.iter().map(|it| it.trim_end());
    Vec::from_iter(parts.filter(|it| !it.is_empty())).join(separator)
}

fn html_facts(facts: &[Fact]) -> Html {
    html! { table { tbody { @for (label, fact) in facts { tr { th scope="row" { (label) } td.any { (fact) } } } } } }
}

fn markdown_facts(facts: &[Fact]) -> String {
    let item = |it: &Fact| format!("- {}: {}\n", markdown::text(&it.0), markdown::text(&it.1));
    facts.iter().map(item).collect()
}

/// Facts for a terminal.
pub fn labelled_lines(facts: &[Fact]) -> String {
    String::from_iter(facts.iter().map(|it| wrap(&format!("{}: {}", it.0, it.1))))
}

fn wrap(text: &str) -> String {
    terminal::wrap_hanging(&printable(text), WIDTH)
}

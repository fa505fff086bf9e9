//! A small document model that renders as both HTML and Markdown.

mod page;

use maud::{Html, html};

pub use self::page::{Document, Fact, FindingCard, labelled_lines, style_of};
use crate::{link, markdown, printable};

/// An inline element of a document, such as text, code or a link.
#[derive(Debug, Clone)]
pub enum Span {
    Text(String),
    /// Small text on a line of its own.
    Below(String),
    Code(String),
    /// A verbatim quotation.
    Quote(String),
    /// A link's text and target: a URL, or `#` and the id of a [`Block::Fold`].
    Link(String, String),
    /// A verdict label: its CSS class, and its symbol and text.
    Verdict(&'static str, String),
    /// A label like [`Span::Verdict`] that is a link.
    LinkedVerdict(&'static str, String, String),
    /// The target of links to `#` and this id.
    Anchor(String),
    Break,
}

pub type Line = Vec<Span>;

pub fn line(text: impl Into<String>) -> Line {
    vec![Span::Text(text.into())]
}

/// A link to a file in the page's directory. No path can make it lead to another host.
pub fn file_link(text: impl Into<String>, path: &str) -> Span {
    Span::Link(text.into(), file_target(path))
}

/// The target of such a link.
pub fn file_target(path: &str) -> String {
    format!("./{}", link::to_path(path))
}

pub fn column_titles(titles: &[&str]) -> Vec<String> {
    titles.iter().map(|&title| title.to_owned()).collect()
}

pub(super) fn pass_span(words: impl Into<String>) -> Span {
    Span::Verdict("good", format!("✓ {}", words.into()))
}

/// A pass, which is not green if it has a [`stoppage`](crate::impact::stoppage).
pub(super) fn passed_span(stoppage: Option<&str>) -> Span {
    match stoppage {
        Some(stoppage) => Span::Verdict("warn", format!("✓ passed, but {stoppage}")),
        None => pass_span("passed"),
    }
}

pub(super) fn failure_span(words: impl Into<String>) -> Span {
    Span::Verdict("bad", format!("✗ {}", words.into()))
}

pub(super) fn warning_span(words: impl Into<String>) -> Span {
    Span::Verdict("warn", format!("? {}", words.into()))
}

pub enum Block {
    /// A collapsed section with an id that links can target.
    Fold {
        title: String,
        id: String,
        blocks: Vec<Block>,
    },
    /// The heading of a section.
    Section(String),
    /// A heading within a section.
    Heading(String),
    Text(Line),
    List(Vec<Line>),
    /// Column titles and rows. The first cell of each row is its header.
    Table(Vec<String>, Vec<Vec<Line>>),
    /// Like a table, but each title may have the target of a link.
    LinkedTable(Vec<(String, Option<String>)>, Vec<Vec<Line>>),
    /// Like a table, but for numbers or signs. On a narrow screen, it scrolls.
    Grid(Vec<String>, Vec<Vec<Line>>),
    /// A drawing or other content with its own layout, and the fixed-width text that Markdown has in
    /// its place, which may be empty.
    Figure(Html, String),
    Finding(FindingCard),
    /// Code for the reader to copy.
    Code(String),
    /// Lines of fixed width that are only read, such as the events of a counterexample.
    Listing(Vec<String>),
}

pub fn collapsible_section(
    title: impl Into<String>,
    id: impl Into<String>,
    blocks: Vec<Block>,
) -> Block {
    Block::Fold {
        title: title.into(),
        id: id.into(),
        blocks,
    }
}

/// Changes the target of every link. A link that gets none becomes text.
pub(super) fn rewrite_links(blocks: &mut [Block], change: &dyn Fn(&str) -> Option<String>) {
    let rewrite = |span: &mut Span| {
        if let Span::Link(text, target) = span {
            let text = std::mem::take(text);
            *span = match change(target) {
                Some(target) => Span::Link(text, target),
                None => Span::Code(text),
            };
        }
    };
    for block in blocks {
        match block {
            Block::Fold { blocks, .. } => rewrite_links(blocks, change),
            Block::Text(line) => line.iter_mut().for_each(rewrite),
            Block::List(lines) => lines.iter_mut().flatten().for_each(rewrite),
            Block::Finding(card) => rewrite_links(&mut card.details, change),
            Block::Table(_, rows) | Block::LinkedTable(_, rows) | Block::Grid(_, rows) => {
                rows.iter_mut().flatten().flatten().for_each(rewrite)
            }
            Block::Section(_) | Block::Figure(..) => {}
            Block::Heading(_) | Block::Code(_) | Block::Listing(_) => {}
        }
    }
}

/// The titles of a table, some of which are links.
fn title_spans(head: &[(String, Option<String>)]) -> Vec<Span> {
    let span = |(title, target): &(String, Option<String>)| match target {
        Some(target) => Span::Link(title.clone(), target.clone()),
        None => Span::Text(title.clone()),
    };
    head.iter().map(span).collect()
}

fn without_links(head: &[String]) -> Vec<(String, Option<String>)> {
    head.iter().map(|title| (title.clone(), None)).collect()
}

fn html_table(head: &[(String, Option<String>)], rows: &[Vec<Line>]) -> Html {
    html! { table.wide.told {
        @if head.iter().any(|(title, _)| !title.is_empty()) {
            thead { tr { @for title in title_spans(head) { th scope="col" { (html_line(&[title])) } } } }
        }
        tbody { @for row in rows { tr { @for (index, ((title, _), cell)) in head.iter().zip(row).enumerate() {
            @if index == 0 { th scope="row" { (html_line(cell)) } }
            @else { td data-title=(title) { (html_line(cell)) } }
        } } } }
    } }
}

fn markdown_table(head: &[(String, Option<String>)], rows: &[Vec<Line>]) -> String {
    let row = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
    let titles = title_spans(head).into_iter();
    let mut out = row(titles.map(|title| markdown_line(&[title])).collect());
    out.push_str(&format!("|{}\n", "---|".repeat(head.len())));
    for cells in rows {
        out.push_str(&row(cells.iter().map(|cell| markdown_line(cell)).collect()));
    }
    out
}

pub(super) fn render_html(blocks: &[Block]) -> Html {
    html! { @for block in blocks { (html_block(block)) } }
}

fn html_block(block: &Block) -> Html {
    html! { @match block {
        Block::Section(title) => h2 { (title) },
        Block::Heading(title) => h3 { (title) },
        Block::Text(line) => p { (html_line(line)) },
        Block::List(items) => ul { @for item in items { li { (html_line(item)) } } },
        Block::Code(text) => pre { code data-copy { (text) } },
        Block::Listing(lines) => pre { (lines.join("\n")) },
        // Browsers expand it when a link targets its content.
        Block::Fold { title, id, blocks } => details.part {
            summary { (title) }
            div id=(id) { (render_html(blocks)) }
        },
        // On a narrow screen, the cells are stacked under their column titles.
        Block::Table(head, rows) => (html_table(&without_links(head), rows)),
        Block::LinkedTable(head, rows) => (html_table(head, rows)),
        Block::Grid(head, rows) => div.scroll { table {
            thead { tr { @for (index, title) in head.iter().enumerate() { th.n[index > 0] scope="col" { (title) } } } }
            tbody { @for row in rows { tr { @for (index, cell) in row.iter().enumerate() {
                @if index == 0 { th scope="row" { (html_line(cell)) } } @else { td.n { (html_line(cell)) } }
            } } } }
        } },
        Block::Figure(markup, _) => (markup),
        Block::Finding(card) => (card.as_html()),
    } }
}

fn html_line(line: &[Span]) -> Html {
    html! { @for (index, span) in line.iter().enumerate() {
        @if index > 0 { " " }
        @match span {
            Span::Text(text) => (text),
            Span::Below(text) => { @if index > 0 { br; } small { (text) } },
            Span::Code(text) => code { (text) },
            Span::Quote(text) => q { (text) },
            Span::Link(text, address) => a href=(address) { (text) },
            Span::Verdict(style, words) => span.v.(style) { (words) },
            Span::LinkedVerdict(style, words, address) => a href=(address) { span.v.(style) { (words) } },
            Span::Anchor(id) => span id=(id) {},
            Span::Break => { br; },
        }
    } }
}

pub(super) fn render_markdown(blocks: &[Block]) -> String {
    let shown = blocks.iter().map(markdown_block);
    String::from_iter(shown.map(|it| it + "\n"))
}

fn markdown_block(block: &Block) -> String {
    match block {
        Block::Section(title) => format!("## {}\n", markdown::text(title)),
        Block::Figure(_, text) => textwrap::indent(&printable(text), "    "),
        Block::Finding(card) => card.as_markdown(),
        Block::Heading(title) => format!("### {}\n", markdown::text(title)),
        Block::Text(line) => format!("{}\n", markdown_line(line)),
        Block::List(items) => {
            let items = items
                .iter()
                .map(|item| format!("- {}\n", markdown_line(item)));
            items.collect()
        }
        Block::Code(text) => format!("{}\n", markdown::code_block(text)),
        Block::Listing(lines) => format!("{}\n", markdown::code_block(&lines.join("\n"))),
        Block::Fold { title, id, blocks } => format!(
            "<details>{}\n\n{}</details>\n",
            html! { summary { (title) } a id=(id) {} }
                .into_string()
                .replace('\n', " "),
            render_markdown(blocks)
        ),
        Block::Table(head, rows) | Block::Grid(head, rows) => {
            markdown_table(&without_links(head), rows)
        }
        Block::LinkedTable(head, rows) => markdown_table(head, rows),
    }
}

fn markdown_line(line: &[Span]) -> String {
    let mut out = String::new();
    for (index, span) in line.iter().enumerate() {
        if index > 0 {
            out.push_str(if matches!(span, Span::Below(_)) {
                "<br>"
            } else {
                " "
            });
        }
        out.push_str(&match span {
            Span::Text(text) | Span::Below(text) => markdown::text(text),
            Span::Code(text) => format!("<code>{}</code>", markdown::text(text)),
            Span::Quote(text) => format!("“{}”", markdown::text(text)),
            Span::Link(text, address) => format!("[{}](<{address}>)", markdown::text(text)),
            Span::Verdict(_, words) => format!("**{}**", markdown::text(words)),
            Span::LinkedVerdict(_, words, address) => {
                format!("[**{}**](<{address}>)", markdown::text(words))
            }
            Span::Anchor(id) => html! { a id=(id) {} }.into_string(),
            Span::Break => "<br>".to_owned(),
        });
    }
    out
}

//! Converts the Markdown of the generated reference pages to text for a terminal.

use std::sync::LazyLock;

use regex::Regex;
use report::terminal;

/// Wraps paragraphs and list items to `width`, draws tables and indents code blocks.
pub(super) fn render(markdown: &str, width: usize) -> String {
    let is_prose = |line: &&str| {
        let starts = ["|", "#", "```", "- "];
        !line.is_empty() && !starts.iter().any(|start| line.starts_with(start))
    };
    let mut text = String::new();
    let mut lines = markdown.lines().peekable();
    while let Some(line) = lines.next() {
        if line.starts_with("```") {
            for code in lines.by_ref().take_while(|line| !line.starts_with("```")) {
                text += &format!("    {code}\n");
            }
        } else if line.is_empty() || line.starts_with("    ") {
            text += &format!("{line}\n");
        } else if line.starts_with('#') {
            text += &format!("{}:\n", line.trim_start_matches(['#', ' ']));
        } else if line.starts_with('|') {
            let head = table_cells(line);
            let head: Vec<&str> = head.iter().map(String::as_str).collect();
            let rows = std::iter::from_fn(|| lines.next_if(|line| line.starts_with('|')));
            // The first row is the rule below the head.
            let rows = rows.skip(1).map(|row| {
                let mut cells = table_cells(row);
                cells.resize(head.len(), String::new());
                cells
            });
            text += &terminal::table(&head, rows, width);
        } else {
            let mut paragraph = line.to_owned();
            while let Some(next) = lines.next_if(is_prose) {
                paragraph += &format!(" {next}");
            }
            text += &wrap(&strip_inline_markup(&paragraph), width);
        }
    }
    text
}

/// Splits a table row into cells. A cell that is a single code span loses its backticks.
fn table_cells(row: &str) -> Vec<String> {
    let row = row.replace("\\|", "\0");
    let cells = row[1..].split_terminator('|').map(|cell| {
        let cell = cell.trim().replace('\0', "|");
        match cell.split('`').collect::<Vec<_>>()[..] {
            ["", code, ""] => code.to_owned(),
            _ => strip_inline_markup(&cell),
        }
    });
    cells.collect()
}

/// Removes emphasis and link syntax outside code spans. Only web links keep their targets.
fn strip_inline_markup(text: &str) -> String {
    static MARKUP: LazyLock<Regex> = LazyLock::new(|| {
        let web_link = r"\[(?<title>[^\[\]]+)\](?<url>\(https?://[^)]+\))";
        let local_link = r"\[(?<text>[^\[\]]+)\]\([^) ]+\)";
        let bold = r"\*\*(?<bold>[^*]+)\*\*";
        Regex::new(&format!("(?<code>`[^`]*`)|{web_link}|{local_link}|{bold}"))
            .expect("the pattern is a constant")
    });
    let plain = MARKUP.replace_all(text, |found: &regex::Captures<'_>| {
        let parts = found.iter().skip(1).flatten().map(|part| part.as_str());
        parts.collect::<Vec<_>>().join(" ")
    });
    plain.into_owned()
}

/// Wraps a paragraph or list item at spaces.
fn wrap(paragraph: &str, width: usize) -> String {
    let indent = if paragraph.starts_with("- ") {
        "  "
    } else {
        ""
    };
    let options = textwrap::Options::new(width)
        .subsequent_indent(indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(
        &Vec::from_iter(paragraph.split_whitespace()).join(" "),
        options,
    ) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prose_is_wrapped_and_code_is_kept() {
        let markdown = "### Notes\n\nSee **all**\n[faults](faults.md), `[a](b)` and [x](https://x.org).\n\n\
            - one two three four five six\n- seven\n\n```text\n| a\n\n# b\n```\n";
        let expected = "Notes:\n\nSee all faults, `[a](b)`\nand x (https://x.org).\n\n\
            - one two three four\n  five six\n- seven\n\n    | a\n    \n    # b\n";
        assert_eq!(render(markdown, 24), expected);
    }

    #[test]
    fn tables_are_drawn_without_markdown_syntax() {
        let text = render("| name | |\n|---|---|\n| `a` | b\\|c |\n| d |\nafter", 40);
        assert!(text.contains("│ a    │ b|c │"), "{text}");
        assert!(
            !text.contains("---") && text.ends_with("╯\nafter\n"),
            "{text}"
        );
    }
}

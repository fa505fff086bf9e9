//! The report section with the stacks, thread states and hook output of the suspect processes.

use maud::{Html, html};

use super::Page;
use crate::diagnostics::stacks::{self, Stack};
use crate::diagnostics::{Content, DIRECTORY, DiagnosticFile};
use crate::{link, text};

const FILES_MAX: usize = 48;
/// How many blocked stacks of a process are shown without a click.
const BLOCKED_MAX: usize = 4;
const STACKS_MAX: usize = 20;
const FRAMES_MAX: usize = 8;
const LINES_MAX: usize = 60;
const LINE_CHARS_MAX: usize = 240;

/// The part of a file that the page shows.
struct Excerpt<'a> {
    file: &'a DiagnosticFile,
    stacks: Vec<(Stack, usize)>,
    head: String,
}

impl Page<'_> {
    pub(super) fn diagnostics_section(&self) -> Html {
        let Some(dir) = self.dir.filter(|_| !self.diagnostics.is_empty()) else {
            return html! {};
        };
        let excerpts = Vec::from_iter(self.diagnostics.iter().take(FILES_MAX).map(|file| {
            let text = file.read(dir);
            let stacks = match file.content {
                Content::Stacks => stacks::summarize(&text),
                _ => Vec::new(),
            };
            Excerpt {
                file,
                stacks,
                head: first_lines(text.lines(), LINES_MAX),
            }
        }));
        let (threads, others): (Vec<_>, Vec<_>) = excerpts
            .iter()
            .partition(|it| it.file.content == Content::Threads);
        html! {
            h2 id="processes" { "Processes" small { "what they were doing at the end of the run" } }
            @for excerpt in &excerpts { (excerpt.blocked_stacks()) }
            @for excerpt in others { (excerpt.details()) }
            details.part {
                summary { "Thread states" }
                @for excerpt in threads { (excerpt.details()) }
            }
            @if self.diagnostics.len() > FILES_MAX { p.muted { "There are more in " (DIRECTORY) "/." } }
        }
    }
}

impl Excerpt<'_> {
    fn blocked_stacks(&self) -> Html {
        let blocked = self.stacks.partition_point(|(stack, _)| stack.is_blocked);
        html! {
            @if blocked > 0 {
                h3 { "Blocked on " a href=(link::to_path(&self.file.path)) { (self.file.title) } }
                (stack_list(&self.stacks[..blocked], BLOCKED_MAX))
            }
        }
    }

    fn details(&self) -> Html {
        let file = self.file;
        html! {
            details {
                summary { (file.title) @if file.content == Content::Stacks { ", all stacks" } }
                @if self.stacks.is_empty() { pre { (self.head) } }
                (stack_list(&self.stacks, STACKS_MAX))
                a href=(link::to_path(&file.path)) { (file.path) }
            }
        }
    }
}

fn stack_list(stacks: &[(Stack, usize)], limit: usize) -> Html {
    html! {
        @for (stack, count) in stacks.iter().take(limit) {
            pre {
                b { (text::plural(*count as u64, "thread")) ": " (first_lines(stack.state.lines(), 1)) } "\n"
                (first_lines(stack.frames.iter().map(String::as_str), FRAMES_MAX))
            }
        }
        @if stacks.len() > limit { p.muted { (stacks.len() - limit) " more in the file." } }
    }
}

fn first_lines<'a>(mut lines: impl Iterator<Item = &'a str>, limit: usize) -> String {
    let shorten = |line: &str| match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    };
    let mut shown = Vec::from_iter(lines.by_ref().take(limit).map(shorten));
    shown.extend(lines.next().map(|_| "…".to_owned()));
    shown.join("\n")
}

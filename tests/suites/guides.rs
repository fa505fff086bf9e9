//! Runs the commands of the manual's guides, and compares their output with what the pages show.
//!
//! Every command in an `sh` block must exit with 0, or with the code of its comment `# exits N`. The
//! lines of an `output` block must have been printed by the preceding `sh` block, in that order.
//! Numbers, run ids and plurals may differ, and `…` stands for any text.

use std::fs;
use std::path::Path;

use libtest_mimic::Failed;
use regex::Regex;

use crate::ROOT;
use crate::support::{program_command, run_to_exit};

/// The guides that need no other page.
pub const GUIDES: [&str; 3] = [
    "guides/fencing",
    "guides/lock-library",
    "guides/inconclusive",
];

/// Separates the output of one block of commands from that of the next.
const SEPARATOR: &str = "=== end of a block ===";

/// A block of commands, and the lines of their output that the page shows.
struct Step {
    commands: String,
    shown: Vec<String>,
}

fn read_page(name: &str) -> Result<String, Failed> {
    Ok(fs::read_to_string(format!("{ROOT}/docs/{name}.md"))?)
}

pub fn run_guide(name: &str) -> Result<(), Failed> {
    run_steps(tempfile::tempdir()?.path(), &steps(&read_page(name)?))
}

/// Runs the chapters in the order of their table of contents. They must build the example project.
pub fn run_tutorial() -> Result<(), Failed> {
    let contents = read_page("start/tutorial")?;
    let chapter = Regex::new(r"(?m)^\| \[.*?\]\(\.\./(tutorial/\w+)\.md\)")?;
    let mut text = String::new();
    for link in chapter.captures_iter(&contents) {
        text += &read_page(&link[1])?;
    }
    let dir = tempfile::tempdir()?;
    run_steps(dir.path(), &steps(&text))?;
    for file in ["system.toml", "client.py"] {
        let example = fs::read_to_string(format!("{ROOT}/examples/pysyncobj/{file}"))?;
        assert_eq!(
            fs::read_to_string(dir.path().join("kv").join(file))?,
            example
        );
    }
    Ok(())
}

fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in page.split("\n```").skip(1).step_by(2) {
        match block.split_once('\n') {
            Some(("sh", commands)) => steps.push(Step {
                commands: commands.to_owned(),
                shown: Vec::new(),
            }),
            Some(("output", lines)) => {
                let step = steps.last_mut().expect("commands precede their output");
                step.shown.extend(lines.lines().map(str::to_owned));
            }
            _ => {}
        }
    }
    assert!(!steps.is_empty(), "the page has no commands");
    steps
}

fn run_steps(dir: &Path, steps: &[Step]) -> Result<(), Failed> {
    let failing = Regex::new(r"(?m)^(.*\S) +# exits (\d+)$")?;
    let mut script = "exec 2>&1\nschism() { \"$0\" \"$@\"; }\n".to_owned();
    for step in steps {
        script += &failing.replace_all(&step.commands, "code=0; $1 || code=$$?; [ $$code = $2 ]");
        script += &format!("\necho '{SEPARATOR}'\n");
    }
    let args = ["-ec", &script, env!("CARGO_BIN_EXE_schism")];
    let out = run_to_exit(program_command(dir, "bash", &args).env("CLONE", ROOT));
    assert_eq!(out.code, 0, "unexpected exit code after:\n{}", out.stdout);
    let outputs = steps.iter().zip(out.stdout.split(SEPARATOR));
    let stale: String = outputs
        .filter_map(|(step, printed)| {
            let line = first_missing(&step.shown, printed)?;
            Some(format!(
                "not printed: {line}
{}
{printed}
",
                step.commands
            ))
        })
        .collect();
    if stale.is_empty() {
        Ok(())
    } else {
        Err(stale.into())
    }
}

/// The first shown line that does not follow the earlier ones in the output.
fn first_missing<'a>(shown: &'a [String], printed: &str) -> Option<&'a String> {
    let printed = normalize(printed);
    let mut rest = printed.as_str();
    shown.iter().find(|line| {
        let pattern = regex::escape(&normalize(line)).replace('…', ".*?");
        let found = Regex::new(&pattern).unwrap().find(rest);
        rest = &rest[found.map_or(0, |it| it.end())..];
        found.is_none()
    })
}

/// Removes what differs between runs, and the wrapping of lines.
fn normalize(text: &str) -> String {
    let rules = [
        (r"\s+", " "),
        (r"(\d{8}T\d{6}Z|trial-\d+)-\w+", "ID"),
        (r"\d+([.,]\d+)*( ?m?s\b)?", "N"),
        (r"\Bs\b", ""),
    ];
    rules
        .iter()
        .fold(text.trim().to_owned(), |text, (from, to)| {
            Regex::new(from)
                .unwrap()
                .replace_all(&text, *to)
                .into_owned()
        })
}

pub fn stale_output_is_detected() -> Result<(), Failed> {
    let printed = "a: passed in 9.1 s: 2 leader\n  changes\nPASSED (9s)";
    let is_current = |shown: &[&str]| {
        first_missing(
            &Vec::from_iter(shown.iter().map(|it| it.to_string())),
            printed,
        )
        .is_none()
    };
    assert!(is_current(&[
        "a: passed in 950 ms: 1 leader change",
        "P…D (1s)"
    ]));
    assert!(!is_current(&["a: failed in 9.1 s"]));
    assert!(!is_current(&["PASSED", "a: passed"]));
    let dir = tempfile::tempdir()?;
    let page = "\n```sh\necho one\n```\n\n```sh\necho two\n```\n\n```output\none\n```\n";
    assert!(run_steps(dir.path(), &steps(page)).is_err());
    Ok(())
}

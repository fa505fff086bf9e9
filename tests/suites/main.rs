//! The shipped suites and the guides. Each line of `cells.txt` is a test.

#[path = "../cli/support.rs"]
mod support;

use std::fs;
use std::path::Path;

use libtest_mimic::{Arguments, Failed, Trial};
use support::{ProcessOutput, program_command, schism, suite_run_dir};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const GUIDES: [&str; 5] = [
    "start/tutorial",
    "guides/raft-service",
    "guides/lock-library",
    "guides/diagnose",
    "guides/inconclusive",
];

fn main() {
    let lines = include_str!("cells.txt").lines();
    let cells = lines.filter(|line| !line.starts_with('#'));
    let cells = cells.filter_map(|line| line.split_once(' '));
    let trials = cells
        .map(|(suite, cell)| (suite, cell.trim()))
        .map(|(suite, cell)| Trial::test(format!("{suite}::{cell}"), move || run_cell(suite, cell)))
        .chain(GUIDES.map(|page| Trial::test(page, move || run_guide(page))))
        // They need the packages that `./test all` installs.
        .map(|trial| trial.with_ignored_flag(true));
    libtest_mimic::run(&Arguments::from_args(), trials.collect()).exit();
}

/// Runs one cell of a shipped suite, and asserts that it has the expected outcome.
fn run_cell(suite: &str, cell: &str) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let path = format!("{ROOT}/suites/{suite}.toml");
    for command in ["install", "run"] {
        let out = schism(dir.path(), &[command, &path, "--cell", cell]);
        assert_eq!(out.code, 0, "{}{}", out.stdout, out.stderr);
    }
    let result = suite_run_dir(dir.path(), suite)
        .join(cell)
        .join("result.json");
    assert!(result.is_file(), "`{cell}` is not a whole cell id");
    Ok(())
}

/// Runs the `sh` blocks of a guide, and compares schism's exit codes with those that it states. Each
/// line of its `output` blocks must have been printed, with any text in place of `…`.
fn run_guide(name: &str) -> Result<(), Failed> {
    let dir = tempfile::tempdir()?;
    let page = fs::read_to_string(Path::new(ROOT).join(format!("docs/{name}.md")))?;
    let blocks = page.split("```sh\n").skip(1);
    let commands: String = blocks.flat_map(|rest| rest.split("```").next()).collect();
    let script =
        format!("schism() {{ \"$0\" \"$@\" && echo 0 >>codes || echo $? >>codes; }}\n{commands}");
    let args = ["-ec", &script, env!("CARGO_BIN_EXE_schism")];
    let out = ProcessOutput::from_output(
        &program_command(dir.path(), "bash", &args)
            .env("CLONE", ROOT)
            .output()?,
    );
    let codes = fs::read_to_string(dir.path().join("codes"))?;
    let calls = commands.lines().filter(|line| line.starts_with("schism "));
    let stated: String = calls
        .flat_map(|line| [line.split_once("# exits ").map_or("0", |it| it.1), "\n"])
        .collect();
    let actual = (out.code, codes.as_str());
    let printed = format!("{}{}", out.stdout, out.stderr);
    assert_eq!(actual, (0, &*stated), "{printed}");
    let blocks = page.split("```output\n").skip(1);
    let blocks = blocks.flat_map(|rest| rest.split("```").next());
    for shown in blocks.flat_map(str::lines) {
        let pattern = regex::Regex::new(&regex::escape(shown).replace('…', ".*"))?;
        assert!(
            pattern.is_match(&printed),
            "not printed: {shown}\n{printed}"
        );
    }
    Ok(())
}

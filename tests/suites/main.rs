//! The shipped suites and the guides. Each line of `cells.txt` is a test.

mod guides;
#[path = "../cli/support.rs"]
mod support;

use libtest_mimic::{Arguments, Failed, Trial};
use support::{schism, suite_run_dir};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

fn main() {
    let lines = include_str!("cells.txt").lines();
    let cells = lines.filter(|line| !line.starts_with('#'));
    let cells = cells.filter_map(|line| line.split_once(' '));
    let trials = cells
        .map(|(suite, cell)| (suite, cell.trim()))
        .map(|(suite, cell)| Trial::test(format!("{suite}::{cell}"), move || run_cell(suite, cell)))
        .chain(guides::GUIDES.map(|page| Trial::test(page, move || guides::run_guide(page))))
        .chain([
            Trial::test("tutorial", guides::run_tutorial),
            Trial::test("stale_output_is_detected", guides::stale_output_is_detected),
        ])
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

//! `schism trends` shows the results of a suite, a search or a sweep over time. `schism compare` compares
//! two of them, or two single runs.

use std::path::Path;

use records::night::Night;
use records::result::Exit;
use report::regressions::{ImpactTrends, terminal};
use report::trends::signs;
use report::{compare, printable};

use crate::commands::cli::{CompareArgs, TrendsArgs};
use crate::runner::progress::display_path;
use crate::strategies::kinds;
use support::output;

/// Prints each cell's outcome in each suite run, and each violation with its first occurrence.
pub fn trends(args: &TrendsArgs) -> Exit {
    if let Some(series) = super::result_dirs::series_meant_by(&args.suite) {
        output::error(format_args!(
            "{} is not the directory of one suite, or of one system's searches, sweeps or assessments",
            args.suite.display()
        ));
        let example = printable(&display_path(&series)).into_owned();
        output::eprintln(format_args!("hint: pass a directory such as {example}"));
        return Exit::Nothing;
    }
    let trends = kinds::trends(&args.suite, args.last);
    for why in &trends.skipped {
        output::eprintln(printable(&format!("skipped: {why}")));
    }
    let (Some(first), Some(last)) = (trends.nights.first(), trends.nights.last()) else {
        output::error(format_args!(
            "no suite results found in {}",
            args.suite.display()
        ));
        output::eprintln(
            "hint: pass results/<suite>, results/explore-<system>, results/sweep-<system> or results/assess-<system>",
        );
        return Exit::Nothing;
    };
    let title = format!("{} to {}", start_date(first), start_date(last));
    let rows = trends.cells().into_iter();
    let rows = rows.map(|cell| vec![printable(cell).into_owned(), signs(&trends, cell)]);
    super::print_table(&["cell", &title], rows);
    output::line("✓ passed  ✗ violation  ~ known  ? inconclusive  ! harness failed  · not run");
    // Print fingerprints outside the table, which would wrap them, so that they can be copied.
    for violation in trends.seen() {
        let cell = violation.cell;
        let fingerprint = violation.fingerprint;
        let night = violation.first.night;
        let entry = format!(
            "\n{cell}: {fingerprint}\n    first seen in {night}; changes in that run: {}\n    in {} since",
            violation.change(),
            violation.rate
        );
        output::line(printable(&entry));
    }
    print_impact(args)
}

fn print_impact(args: &TrendsArgs) -> Exit {
    let mut impact = ImpactTrends::measure(&args.suite, args.last, kinds::read_any);
    let accepted = args.accept.then(|| impact.accept());
    for line in terminal::lines(&impact) {
        output::line(printable(&line));
    }
    for warning in impact.latest().warnings {
        output::eprintln(printable(&format!("warning: {warning}")));
    }
    match accepted {
        None | Some(Ok(true)) => Exit::Passed,
        Some(Ok(false)) => {
            output::error("the latest suite run has no regression to accept");
            Exit::Nothing
        }
        Some(Err(error)) => super::harness_error(error),
    }
}

fn start_date(night: &Night) -> String {
    night.planned.started.format("%Y-%m-%d").to_string()
}

/// Prints the differences between two suite runs or two single runs.
pub fn compare(args: &CompareArgs) -> Exit {
    let read = |dir: &Path| {
        kinds::read(dir, Night::read_or_run)
            .map(|night| night.with_impact(dir))
            .map_err(|why| output::error(format_args!("{}: {why}", dir.display())))
    };
    let (Ok(a), Ok(b)) = (read(&args.a), read(&args.b)) else {
        return Exit::Usage;
    };
    for why in a.skipped.iter().chain(&b.skipped) {
        output::eprintln(printable(&format!("skipped: {why}")));
    }
    let head = [
        "cell",
        &*printable(&a.name),
        &*printable(&b.name),
        "differences",
    ];
    super::print_table(&head, compare::cells(&a, &b, Some([&args.a, &args.b])));
    let impact = compare::impact(&a, &b);
    if !impact.is_empty() {
        super::print_table(&["fault", "median and range", "first", "second"], impact);
    }
    for change in compare::shared_changes(&a, &b, [&args.a, &args.b]) {
        output::line(printable(&format!("changed: {change}")));
    }
    // Counts fit side by side only for a single cell.
    if let ([a], [b]) = (a.runs.as_slice(), b.runs.as_slice()) {
        let counts = compare::counts(&a.result, &b.result);
        if !counts.is_empty() {
            super::print_table(&["count", "first run", "second run"], counts);
        }
    }
    Exit::Passed
}

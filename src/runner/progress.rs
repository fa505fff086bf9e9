//! Shows progress on stderr: progress bars on a terminal, otherwise one line per step.
//! The results table goes to stdout.

use report::RunLines as _;
use std::collections::{BTreeMap, HashMap};
use std::io::IsTerminal;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};
use records::night::Night;
use records::result::{Exit, RunResult};
use report::regressions::Record;
use report::{Label, plural, terminal};

use crate::run::events::{CellEvent, Event, Reporter};
use support::output;

/// The progress bars, if stderr is a terminal.
static BARS: LazyLock<Option<MultiProgress>> =
    LazyLock::new(|| std::io::stderr().is_terminal().then(MultiProgress::new));

/// Prints a line above the progress bars.
pub fn say(text: &str) {
    let print = || output::eprintln(report::printable(&text.replace('\t', "    ")));
    BARS.as_ref().map_or_else(print, |bars| bars.suspend(print));
}

/// The status of a strategy, which a terminal updates in place.
#[derive(Default)]
pub(super) struct StatusLine {
    bar: Option<ProgressBar>,
    shown: Duration,
}

impl StatusLine {
    pub fn update(&mut self, now: Duration, status: impl FnOnce() -> Option<String>) {
        let every = Duration::from_millis(if BARS.is_some() { 200 } else { 20_000 });
        if now >= self.shown + every
            && let Some(text) = status()
        {
            self.shown = now;
            self.bar = self.bar.take().or_else(|| add_progress_bar(""));
            match &self.bar {
                Some(bar) => bar.set_message(text),
                None => say(&text),
            }
        }
    }
}

/// Formats a time as `45s` or `12m05s`.
pub fn format_minutes(ms: u64) -> String {
    match ((ms + 500) / 60_000, (ms + 500) / 1000 % 60) {
        (0, seconds) => format!("{seconds}s"),
        (minutes, 0) => format!("{minutes}m"),
        (minutes, seconds) => format!("{minutes}m{seconds:02}s"),
    }
}

/// The reporter that shows progress on the terminal.
pub struct Progress {
    /// The running cells. Events of other cells are not shown.
    running: HashMap<Arc<str>, CellProgress>,
    prints_summary: bool,
}

struct CellProgress {
    /// The progress bar, on a terminal.
    bar: Option<ProgressBar>,
    /// The duration of the workload, in nanoseconds.
    time_limit: u64,
    /// The active faults, by number.
    faults: BTreeMap<u64, String>,
}

impl CellProgress {
    /// The status text during the workload: `12/26 s · freeze c1 · 118 ok`.
    fn workload_status(&self, elapsed: u64, ok: u64) -> String {
        use params::SECOND;
        let seconds = format!(
            "{}/{} s",
            elapsed / SECOND,
            self.time_limit.div_ceil(SECOND)
        );
        let faults = self.faults.values().cloned();
        let parts = std::iter::once(seconds)
            .chain(faults)
            .chain([format!("{ok} ok")]);
        parts.collect::<Vec<_>>().join(" · ")
    }
}

impl Reporter for Progress {
    fn on_event(&mut self, event: &Event) {
        match event {
            Event::SuiteBegan {
                name,
                about,
                cells,
                jobs,
                dir,
                warnings,
            } => {
                let about = if about.is_empty() {
                    String::new()
                } else {
                    format!(", {about}")
                };
                let cells = plural(*cells as u64, "cell");
                say(&format!(
                    "suite {name}{about}: {cells}, {jobs} at once, results in {}",
                    display_path(dir)
                ));
                for warning in warnings {
                    say(&format!("warning: {warning}"));
                }
            }
            Event::Cell { id, what } => self.on_cell_event(id, what),
            Event::SuiteEnded(ended) => {
                self.running.clear();
                if self.prints_summary {
                    print_suite_results(
                        &ended.dir,
                        &ended.night,
                        &ended.impact.latest(),
                        ended.exit,
                    );
                }
            }
        }
    }
}

impl Progress {
    /// Uses progress bars if stderr is a terminal, and plain lines otherwise.
    pub fn new() -> Progress {
        Progress {
            running: HashMap::new(),
            prints_summary: true,
        }
    }

    /// Omits the final table and verdict, for a command that prints its own.
    pub fn without_summary() -> Progress {
        Progress {
            prints_summary: false,
            ..Progress::new()
        }
    }

    fn on_cell_event(&mut self, id: &Arc<str>, what: &CellEvent) {
        match what {
            CellEvent::Began { time_limit } => {
                let cell = CellProgress {
                    bar: add_progress_bar(id),
                    time_limit: *time_limit,
                    faults: BTreeMap::new(),
                };
                self.running.insert(id.clone(), cell);
            }
            CellEvent::TimeLimit(time_limit) => {
                if let Some(cell) = self.running.get_mut(id) {
                    cell.time_limit = *time_limit;
                }
            }
            CellEvent::Warning(text) => say(&format!("warning: {id}: {text}")),
            CellEvent::Stage(stage) => match self.running.get(id).map(|cell| &cell.bar) {
                Some(Some(bar)) => bar.set_message(*stage),
                // Print a line only for the slow stages.
                Some(None) => match *stage {
                    "cluster" => say(&format!("{id}: starting")),
                    "drive" => say(&format!("{id}: running workload")),
                    _ => {}
                },
                None => {}
            },
            CellEvent::Driving { elapsed, ok } => {
                if let Some(cell) = self.running.get(id)
                    && let Some(bar) = &cell.bar
                {
                    let status = cell.workload_status(*elapsed, *ok);
                    bar.set_message(report::printable(&status).into_owned());
                }
            }
            CellEvent::Fault { id: fault, what } => {
                if let Some(cell) = self.running.get_mut(id) {
                    match what {
                        Some(what) => drop(cell.faults.insert(*fault, what.clone())),
                        None => drop(cell.faults.remove(fault)),
                    }
                }
            }
            CellEvent::Diagnosed(dir) => {
                let dir = dir.display();
                say(&format!(
                    "{id}: thread states and stacks are in report.html and {dir}"
                ));
            }
            CellEvent::Finished(result) => {
                self.running.remove(id);
                say(&verdict_line(id, result));
                for line in error_lines_after_first(result) {
                    say(&format!("    {line}"));
                }
            }
            CellEvent::NoResult(why) => {
                self.running.remove(id);
                say(&format!("{id}: {why}"));
            }
        }
    }
}

/// A bar that disappears when it is dropped; `None` without a terminal.
fn add_progress_bar(id: &str) -> Option<ProgressBar> {
    let bar = BARS
        .as_ref()?
        .add(ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear));
    let style = ProgressStyle::with_template("{spinner} {prefix}  {wide_msg}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    bar.set_prefix(id.to_owned());
    bar.enable_steady_tick(Duration::from_millis(200));
    Some(bar)
}

/// The lines of stage errors after the first, which the result's sentence omits.
fn error_lines_after_first(result: &RunResult) -> impl Iterator<Item = &str> {
    let errors = result
        .harness
        .iter()
        .filter_map(|stage| stage.error.as_deref());
    errors.flat_map(|error| error.trim().lines().skip(1))
}

fn verdict_line(id: &str, result: &RunResult) -> String {
    let label = Label::of(result);
    format!(
        "{id}: {} in {:.1} s{}: {}",
        label.words,
        result.duration_ms as f64 / 1e3,
        label.caveat(),
        result.sentence
    )
}

/// Prints the results table of a suite run, a one-line summary and the path of the report.
pub fn print_suite_results(dir: &Path, night: &Night, record: &Record, exit: Exit) {
    let runs = night.runs.iter();
    let dirs: Vec<String> = runs.map(|run| display_path(&dir.join(&run.dir))).collect();
    let runs = night.runs.iter().map(|run| &run.result);
    let cells: Vec<report::Cell<'_>> = runs
        .zip(&dirs)
        .map(|(run, dir)| report::Cell { run, dir })
        .collect();
    output::print(if output::is_verbose() {
        terminal::suite(&cells, terminal::width())
    } else {
        terminal::brief_suite(&cells, terminal::width())
    });
    let hint_of = |cell: &report::Cell<'_>| cell.run.precision_hint(&cell.run.impact.clone()?);
    if let Some(hint) = cells.iter().find_map(hint_of) {
        output::line(format_args!("hint: {hint}"));
    }
    // Outside the table, so that a fingerprint can be copied.
    for cell in &cells {
        for warning in cell.run.warnings() {
            output::eprintln(report::printable(&format!("{}: {warning}", cell.run.cell)));
        }
    }
    for shown in report::night::rates::shown(night) {
        let line = format!("{}: {shown}", shown.cell);
        output::line(report::printable(&line));
    }
    print_medians_and_regressions(dir, night, record);
    let absent = night.absent();
    let (short, unrun): (Vec<&str>, Vec<&str>) = absent
        .iter()
        .partition(|cell| night.attempts_of(cell).next().is_some());
    for cell in short {
        output::line(report::printable(&format!(
            "{cell}: {}",
            night.why_absent(cell)
        )));
    }
    if !unrun.is_empty() {
        output::line(format_args!("never ran: {}", unrun.join(", ")));
    }
    let runs: Vec<&RunResult> = night.runs.iter().map(|run| &run.result).collect();
    output::line(terminal::summary(&runs, absent.len(), exit));
    output::line(display_path(&dir.join("index.html")));
}

fn print_medians_and_regressions(dir: &Path, night: &Night, record: &Record) {
    for (heading, figures) in report::cell_impact::describe_repeated(night) {
        output::line(report::printable(&format!(
            "{heading}\n    {}",
            figures.join("\n    ")
        )));
    }
    for finding in record.findings() {
        output::line(report::printable(&finding.to_string()));
    }
    for warning in &record.warnings {
        output::eprintln(report::printable(&format!("warning: {warning}")));
    }
    if record.exit(night) == Exit::Violation && night.exit() != Exit::Violation {
        let suite = params::shell::quote(&display_path(dir.parent().unwrap_or(dir)));
        output::eprintln(format_args!(
            "hint: if the change is intended, run `schism trends {suite} --accept`"
        ));
    }
}

/// Formats a path relative to the current directory, if it is inside it.
pub fn display_path(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(here)
        .unwrap_or(path)
        .display()
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_a_finished_cell_are_ignored() {
        let mut progress = Progress::new();
        let mut on = |what| {
            let id = "group/cell".into();
            progress.on_event(&Event::Cell { id, what });
            progress.running.len()
        };
        assert_eq!(on(CellEvent::Began { time_limit: 1 }), 1);
        assert_eq!(on(CellEvent::Stage("drive")), 1);
        assert_eq!(on(CellEvent::NoResult("no folder".to_owned())), 0);
        assert_eq!(on(CellEvent::Stage("teardown")), 0);
        assert_eq!(on(CellEvent::Driving { elapsed: 5, ok: 1 }), 0);
    }

    #[test]
    fn status_shows_elapsed_time_active_faults_and_successes() {
        use params::SECOND;
        let mut cell = CellProgress {
            bar: None,
            time_limit: 26 * SECOND,
            faults: BTreeMap::new(),
        };
        assert_eq!(cell.workload_status(SECOND / 2, 0), "0/26 s · 0 ok");
        cell.faults.insert(1, "freeze c1".to_owned());
        let line = cell.workload_status(12 * SECOND, 118);
        assert_eq!(line, "12/26 s · freeze c1 · 118 ok");
    }
}

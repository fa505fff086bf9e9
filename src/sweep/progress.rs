//! Shows a sweep's progress on stderr: a status line, and each kind of violation when it first occurs.

use history::clock::Clock;
use indicatif::ProgressBar;
use report::{plural, printable};

use super::record::Status;
use crate::output;

/// Without a terminal, the status is printed this often.
const STATUS_EVERY_S: u64 = 15;

pub(super) struct Progress {
    pub clock: Clock,
    bar: ProgressBar,
    printed_s: u64,
    runs: u64,
    announced: Vec<String>,
}

impl Progress {
    pub fn start() -> Progress {
        let bar = ProgressBar::new_spinner().with_finish(indicatif::ProgressFinish::AndClear);
        Progress {
            clock: Clock::start(),
            bar,
            printed_s: 0,
            runs: 0,
            announced: Vec::new(),
        }
    }

    pub fn print(&self, text: &str) {
        self.bar.suspend(|| output::eprintln(printable(text)));
    }

    pub fn count(&mut self, status: &Status, remaining: usize) {
        self.runs += 1;
        if let Status::Violated(it) = status
            && it.documented.is_none()
            && !self.announced.contains(&it.fingerprint)
        {
            self.announced.push(it.fingerprint.clone());
            self.print(&format!("flagged: {}", it.summary));
        }
        let seconds = self.clock.now() / 1_000_000_000;
        let line = format!(
            "{seconds} s · {} done, {remaining} to go",
            plural(self.runs, "run")
        );
        if self.bar.is_hidden() && seconds >= self.printed_s + STATUS_EVERY_S {
            self.printed_s = seconds;
            self.print(&line);
        }
        self.bar.set_message(line);
        self.bar.tick();
    }
}

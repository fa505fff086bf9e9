//! Where the reports of a sweep find its runs.

use std::path::Path;

use params::shell;
use records::results;
use report::conversation::Conversation;
use report::published;

use crate::strategies::sweep::record::CaseRun;

#[derive(Clone, Copy)]
pub enum Runs<'a> {
    /// In the sweep's directory, so that its pages can link to them.
    Beside(&'a Path),
    /// In the archive of a published sweep, whose content is in this directory.
    Archived(&'a Path),
}

impl<'a> Runs<'a> {
    pub fn root(self) -> &'a Path {
        let (Runs::Beside(root) | Runs::Archived(root)) = self;
        root
    }

    /// The run's report, relative to the sweep. A pass has none, and neither has an archive.
    pub fn report(self, run: &CaseRun) -> Option<String> {
        let report = format!("{}/report.html", run.dir);
        matches!(self, Runs::Beside(root) if !run.status.is_pass() && root.join(&report).is_file())
            .then_some(report)
    }

    /// The run's timeline; `None` if it is unreadable or has no wire messages.
    pub fn conversation(self, run: &CaseRun) -> Option<Conversation> {
        let dir = self.root().join(&run.dir);
        let history = history::read_path(&published::history_of(&dir)?)
            .ok()?
            .history;
        Conversation::of(&results::read_result(&dir).ok()??, &history, Some(&dir))
    }
}

/// The command that repeats a run of the sweep in `dir`.
pub fn replay_command(dir: &Path, run: &CaseRun) -> String {
    let plan = crate::runner::progress::display_path(&dir.join(&run.dir).join("plan.toml"));
    format!("schism run {}", shell::quote(&plan))
}

//! The strategies that store a record. Commands on stored results know only this list, and suite runs.

use std::path::{Path, PathBuf};

use records::night::{Night, why_unreadable};
use records::result::Exit;
use records::results::is_night;
use report::trends::Trends;

use super::assess::record::Assessment;
use super::explore::record::Search;
use super::rows::{Summarized, summarize};
use super::servers::record::ServerSweep;
use super::summary;
use super::sweep::record::Sweep;
use crate::runner::store::{self, Head};
use support::error::{Failure, error_text};

pub const KINDS: &[Kind] = &[
    Kind::new::<Search>(),
    Kind::new::<Sweep>(),
    Kind::new::<Assessment>(),
    Kind::new::<ServerSweep>(),
];

type Merge = fn(&[PathBuf], &Path, Option<&str>) -> Result<Exit, Failure>;

/// A [`Summarized`] record, without its type.
pub struct Kind {
    pub command: &'static str,
    pub noun: &'static str,
    pub files: &'static [&'static str],
    pub may_accompany: bool,
    pub find: fn(&[PathBuf]) -> Vec<PathBuf>,
    pub head: fn(&Path) -> Option<Head>,
    pub merge: Merge,
    read: fn(&Path) -> anyhow::Result<Night>,
}

impl Kind {
    const fn new<R: Summarized>() -> Kind {
        Kind {
            command: R::COMMAND,
            noun: R::NOUN,
            files: R::FILES,
            may_accompany: R::MAY_ACCOMPANY,
            find: store::find::<R>,
            head: |dir| Some(store::read_own_file::<R>(dir).ok()?.head()),
            merge: |dirs, results, run_id| {
                let (dir, merged) = R::merge(dirs, results, run_id)?;
                Ok(summary::conclude(&dir, &merged, merged.verdict().0))
            },
            read: |dir| store::read::<R>(dir).map(|it| summarize(dir, &it, it.verdict().0)),
        }
    }

    /// Whether some kind gives its directories such a name.
    pub fn is_own_name(name: &str) -> bool {
        name.split_once('-')
            .is_some_and(|(noun, rest)| KINDS.iter().any(|it| it.noun == noun) && is_night(rest))
    }

    /// The kind of the record in a directory. Its files must be regular: a link may lead out of the
    /// results, and reading a pipe could block forever.
    pub fn of(dir: &Path) -> Option<&'static Kind> {
        KINDS.iter().find(|kind| {
            let files = kind
                .files
                .iter()
                .flat_map(|it| dir.join(it).symlink_metadata());
            files.map(|it| it.is_file()).min() == Some(true)
        })
    }
}

/// The summary of a record, or else of what `read_suite_run` finds.
pub fn read(dir: &Path, read_suite_run: fn(&Path) -> Option<Night>) -> Result<Night, String> {
    match Kind::of(dir) {
        Some(kind) => (kind.read)(dir).map_err(error_text),
        None => read_suite_run(dir).ok_or_else(|| why_unreadable(dir)),
    }
}

/// The summary of a record or a suite run, if it can be read.
pub fn read_any(dir: &Path) -> Option<Night> {
    read(dir, Night::read).ok()
}

/// The latest summaries below a directory, without unmerged shards.
pub fn trends(parent: &Path, nights_max: usize) -> Trends {
    let is_whole = |it: &Night| it.planned.shard.is_none();
    Trends::read_with(parent, nights_max, |dir| read(dir, Night::read), is_whole)
}

//! Stores and reads what the processes of a run were doing when it ended:
//! `diagnostics/<node>/<source>.<content>.txt`.

pub(crate) mod stacks;

use std::fs;
use std::path::Path;

use records::inventory::files_below;
use records::night::{folders, read_file};
use records::results::{Error, write_whole};

/// The directory of the diagnostics, in that of a run.
pub const DIRECTORY: &str = "diagnostics";

/// What a file contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// A stack dump, as a language runtime printed it.
    Stacks,
    /// The output of the system's `diagnose` hook.
    HookOutput,
    /// The kernel's state of each thread of a process.
    Threads,
}

impl Content {
    const ALL: [Content; 3] = [Content::Stacks, Content::HookOutput, Content::Threads];

    fn suffix(self) -> &'static str {
        match self {
            Content::Stacks => ".stacks.txt",
            Content::HookOutput => ".output.txt",
            Content::Threads => ".threads.txt",
        }
    }
}

/// Stores a file in the directory of a run. `source` names the process or the hook.
///
/// # Errors
/// If the file cannot be written.
pub fn write(
    run: &Path,
    node: &str,
    source: &str,
    content: Content,
    text: &str,
) -> Result<(), Error> {
    let dir = run.join(DIRECTORY).join(node);
    fs::create_dir_all(&dir).map_err(Error::io_at(&dir))?;
    let name = source.replace(|c: char| !c.is_ascii_alphanumeric(), "-") + content.suffix();
    write_whole(&dir.join(name), text.as_bytes())
}

pub(crate) struct DiagnosticFile {
    /// Relative to the run's directory.
    pub path: String,
    /// The node and the source.
    pub title: String,
    pub content: Content,
}

impl DiagnosticFile {
    /// The files of a run, ordered by content and node. Links are not followed.
    pub fn list(run: &Path) -> Vec<DiagnosticFile> {
        if !folders(run).iter().any(|name| name == DIRECTORY) {
            return Vec::new();
        }
        let paths = files_below(&run.join(DIRECTORY)).unwrap_or_default();
        let with_content = |content: Content| {
            paths.iter().filter_map(move |path| {
                let path = path.to_str()?;
                Some(DiagnosticFile {
                    title: path.strip_suffix(content.suffix())?.replace('/', ": "),
                    path: format!("{DIRECTORY}/{path}"),
                    content,
                })
            })
        };
        Content::ALL.into_iter().flat_map(with_content).collect()
    }

    /// The file's text; empty if it is unreadable.
    pub fn read(&self, run: &Path) -> String {
        let bytes = read_file(&run.join(&self.path)).ok().flatten();
        String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
    }
}

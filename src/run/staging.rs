//! Keeps the files of a run outside the results until they are masked, because CI may upload the results
//! of a killed command.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use records::night::unfinished::STAGED;
use records::results::wall_clock;
use systems::scratch::Scratch;
use tokio::task::JoinSet;

const NOTE: &str = "This run has private values. Its files arrive here when it has ended, and they are masked.\n\
    If it is killed, the next schism command deletes them. Until then, they are in:\n";
/// `schism serve` takes a run for dead if none of its files changes for some minutes.
const TOUCH_EVERY: Duration = Duration::from_secs(60);

pub(super) struct Staging {
    pub scratch: Scratch,
    /// The run's directory meanwhile. Its path ends like that in the results, which tells runs apart in a list of processes.
    pub dir: PathBuf,
    /// The run's directory in the results.
    pub destination: PathBuf,
    _heartbeat: JoinSet<()>,
}

impl Staging {
    pub fn begin(destination: &Path) -> io::Result<Staging> {
        let scratch = Scratch::on_disk()?;
        let mut dir = scratch.path().to_owned();
        dir.extend(destination.parent().and_then(Path::file_name));
        dir.extend(destination.file_name());
        fs::create_dir_all(&dir)?;
        let path = destination.join(STAGED);
        fs::write(&path, format!("{NOTE}{}\n", dir.display()))?;
        let note = File::open(path)?;
        let mut heartbeat = JoinSet::new();
        heartbeat.spawn(async move {
            while note.set_modified(wall_clock().into()).is_ok() {
                tokio::time::sleep(TOUCH_EVERY).await;
            }
        });
        Ok(Staging {
            scratch,
            dir,
            destination: destination.to_owned(),
            _heartbeat: heartbeat,
        })
    }

    /// Moves these entries to the results, and deletes all others.
    pub fn finish(self, is_masked: impl Fn(&Path) -> bool) -> io::Result<()> {
        fs::remove_file(self.destination.join(STAGED))?;
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            entries.push(entry?);
        }
        // If the disk fills, the history matters more than the nodes' directories.
        entries.sort_by_key(|entry| entry.path().is_dir());
        for entry in entries.iter().filter(|entry| is_masked(&entry.path())) {
            move_entry(&entry.path(), &self.destination.join(entry.file_name()))?;
        }
        Ok(())
    }
}

/// Moves a file, a link or a directory, also to another file system or into an existing directory.
fn move_entry(from: &Path, to: &Path) -> io::Result<()> {
    if fs::rename(from, to).is_ok() {
        return Ok(());
    }
    copy_entry(from, to)
}

/// A socket or a FIFO has no content, and is left out.
fn copy_entry(from: &Path, to: &Path) -> io::Result<()> {
    let kind = from.symlink_metadata()?.file_type();
    if kind.is_dir() {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            move_entry(&from.join(&name), &to.join(&name))?;
        }
    } else if kind.is_symlink() {
        symlink(from.read_link()?, to)?;
    } else if kind.is_file() {
        fs::copy(from, to)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use records::inventory::files_below;

    use super::*;

    #[tokio::test]
    async fn only_masked_entries_arrive_and_only_at_the_end() {
        let results = tempfile::tempdir().unwrap();
        let results = results.path();
        fs::create_dir_all(results.join("nodes/n0")).unwrap();
        let staging = Staging::begin(results).unwrap();
        let dir = staging.dir.to_owned();
        fs::create_dir_all(dir.join("nodes/n1")).unwrap();
        for name in ["history.jsonl", "nodes/n1/db.log", "unmasked"] {
            fs::write(dir.join(name), "text").unwrap();
        }
        assert_eq!(files_below(results).unwrap(), [Path::new(STAGED)]);
        staging.finish(|path| !path.ends_with("unmasked")).unwrap();
        let expected = ["history.jsonl", "nodes/n1/db.log"].map(Path::new);
        assert_eq!(files_below(results).unwrap(), expected);
        assert!(!dir.exists());
    }

    #[test]
    fn a_copy_follows_no_link() {
        let dir = tempfile::tempdir().unwrap();
        let [link, copy] = ["link", "copy"].map(|name| dir.path().join(name));
        symlink("/etc/passwd", &link).unwrap();
        copy_entry(&link, &copy).unwrap();
        assert!(copy.is_symlink());
    }
}

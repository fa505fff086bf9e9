//! Follows a log file across rotation, truncation and changes of a symbolic link.
//!
//! Each file that has had the name, and each content between two truncations, is a *generation*.
//! Earlier generations stay open, because a process may still write to them.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;

const CHUNK_BYTES: usize = 1 << 20;
/// How many of the last bytes read are kept to detect truncation.
const MARK_BYTES: usize = 512;
/// How many fully read generations of a log stay open.
const OPEN_MAX: usize = 4;
const COMPRESSED: &[&str] = &["gz", "xz", "zst", "bz2", "zip"];
const POLL: Duration = Duration::from_millis(40);
const POLLS: usize = 6;

pub(super) type Followers = Mutex<BTreeMap<PathBuf, LogFollower>>;

/// Polls a file here, which costs far less than a request from the controller for each poll. Returns whether
/// it has unread bytes, and for how long it had none.
#[expect(
    clippy::disallowed_methods,
    reason = "this runs on a blocking thread of the agent, which has no clock of a run"
)]
pub(super) fn await_bytes(followers: &Followers, path: &Path) -> io::Result<(bool, Duration)> {
    let (start, mut quiet) = (Instant::now(), Duration::ZERO);
    for _ in 0..POLLS {
        std::thread::sleep(POLL);
        let elapsed = start.elapsed();
        let mut followers = crate::lock::lock(followers);
        let follower = followers.entry(path.to_owned()).or_default();
        if follower.has_unread_bytes(path)? {
            return Ok((true, quiet));
        }
        quiet = elapsed;
    }
    Ok((false, quiet))
}

/// Follows one log path across rotations, like `tail -F`.
#[derive(Debug, Default)]
pub(super) struct LogFollower {
    /// The open generations, oldest first.
    open: VecDeque<LogGeneration>,
    count: u64,
}

#[derive(Debug)]
struct LogGeneration {
    number: u64,
    file: File,
    offset: u64,
    /// The last bytes that were read.
    mark: Vec<u8>,
}

impl LogFollower {
    /// The generation number and the next unread bytes, which are empty if there is no new data.
    pub(super) fn read(&mut self, path: &Path) -> io::Result<(u64, Bytes)> {
        self.open_new_generations(path)?;
        self.reread_if_truncated(path)?;
        for generation in &mut self.open {
            let bytes = generation.read()?;
            if !bytes.is_empty() {
                return Ok((generation.number, bytes));
            }
        }
        self.open.drain(..self.open.len().saturating_sub(OPEN_MAX));
        Ok((self.count, Bytes::new()))
    }

    fn has_unread_bytes(&mut self, path: &Path) -> io::Result<bool> {
        self.open_new_generations(path)?;
        self.reread_if_truncated(path)?;
        for generation in &self.open {
            if generation.file.metadata()?.len() > generation.offset {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn push_generation(&mut self, file: File) {
        self.count += 1;
        self.open.push_back(LogGeneration {
            number: self.count,
            file,
            offset: 0,
            mark: Vec::new(),
        });
    }

    fn has_file_open(&self, file: &Metadata) -> bool {
        let mut open = self
            .open
            .iter()
            .filter_map(|generation| generation.file.metadata().ok());
        open.any(|other| (other.dev(), other.ino()) == (file.dev(), file.ino()))
    }

    /// Opens the file currently at `path`, preceded by any files rotated since the last read.
    fn open_new_generations(&mut self, path: &Path) -> io::Result<()> {
        let file = match open_regular_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?,
        };
        let current = file.metadata()?;
        if self.has_file_open(&current) {
            return Ok(());
        }
        let since = match self.open.back() {
            Some(previous) => Some(previous.file.metadata()?.modified()?),
            None => None,
        };
        for rotated in rotated_files(path) {
            let metadata = rotated.metadata()?;
            let is_missed = Some(metadata.modified()?) >= since && metadata.ino() != current.ino();
            if is_missed && !self.has_file_open(&metadata) {
                self.push_generation(rotated);
            }
        }
        self.push_generation(file);
        Ok(())
    }

    /// Rereads a truncated file from its start, after the rest of its rotated copy if one exists.
    fn reread_if_truncated(&mut self, path: &Path) -> io::Result<()> {
        let is_truncated =
            |generation: &LogGeneration| !generation.has_same_tail_as(&generation.file);
        let Some(at) = self.open.iter().position(is_truncated) else {
            return Ok(());
        };
        let generation = &mut self.open[at];
        let file = generation.file.try_clone()?;
        match rotated_files(path)
            .into_iter()
            .rfind(|copy| generation.has_same_tail_as(copy))
        {
            Some(copy) => generation.file = copy,
            None => drop(self.open.remove(at)),
        }
        self.push_generation(file);
        Ok(())
    }
}

impl LogGeneration {
    /// Whether `file` contains the most recently read bytes at the same offset.
    fn has_same_tail_as(&self, file: &File) -> bool {
        let mut found = vec![0; self.mark.len()];
        let read = file.read_exact_at(&mut found, self.offset - self.mark.len() as u64);
        read.is_ok() && found == self.mark
    }

    fn read(&mut self) -> io::Result<Bytes> {
        let unread = self.file.metadata()?.len().saturating_sub(self.offset);
        let mut bytes = vec![0; unread.min(CHUNK_BYTES as u64) as usize];
        let count = self.file.read_at(&mut bytes, self.offset)?;
        // The file may have been truncated meanwhile; the next read handles that.
        bytes.truncate(if self.has_same_tail_as(&self.file) {
            count
        } else {
            0
        });
        self.offset += bytes.len() as u64;
        self.mark
            .extend(&bytes[bytes.len().saturating_sub(MARK_BYTES)..]);
        self.mark
            .drain(..self.mark.len().saturating_sub(MARK_BYTES));
        Ok(bytes.into())
    }
}

fn open_regular_file(path: &Path) -> io::Result<File> {
    // Opening a named pipe would block.
    let file = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other("not a regular file"))
    }
}

/// Files such as `app.log.1` and `app.log-20260101` beside `app.log`, oldest first.
fn rotated_files(path: &Path) -> Vec<File> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_rotated = |other: &PathBuf| {
        let other_name = other.file_name().unwrap_or_default().to_string_lossy();
        let suffix = other_name
            .strip_prefix(&*name)
            .and_then(|rest| rest.strip_prefix(['.', '-', '_']));
        suffix.is_some_and(|suffix| suffix.starts_with(|c: char| c.is_ascii_digit()))
            && !other
                .extension()
                .is_some_and(|end| COMPRESSED.iter().any(|known| end == *known))
    };
    let entries = path.parent().into_iter().flat_map(fs::read_dir).flatten();
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(is_rotated);
    // Within one tick of the clock, `app.log.2` is older than `app.log.1`.
    paths.sort_by(|one, other| other.cmp(one));
    let mut files: Vec<File> = paths
        .iter()
        .flat_map(|path| open_regular_file(path))
        .collect();
    files.sort_by_cached_key(|file| file.metadata().and_then(|file| file.modified()).ok());
    files
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    struct Log {
        dir: tempfile::TempDir,
        follower: LogFollower,
    }

    impl Log {
        fn new() -> Log {
            let (dir, follower) = (tempfile::tempdir().unwrap(), LogFollower::default());
            Log { dir, follower }
        }

        fn path(&self, suffix: &str) -> PathBuf {
            self.dir.path().join(format!("app.log{suffix}"))
        }

        fn append(&self, suffix: &str, text: &str) {
            let file = File::options()
                .append(true)
                .create(true)
                .open(self.path(suffix));
            file.unwrap().write_all(text.as_bytes()).unwrap();
        }

        fn rename(&self, from: &str, to: &str) {
            fs::rename(self.path(from), self.path(to)).unwrap();
        }

        /// The unread content, with `|` between generations.
        fn read(&mut self) -> String {
            let path = self.path("");
            let pieces = std::iter::repeat_with(|| self.follower.read(&path).unwrap().1);
            let pieces = pieces.take_while(|bytes| !bytes.is_empty());
            pieces
                .map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
                .collect::<Vec<_>>()
                .join("|")
        }
    }

    #[test]
    fn a_wait_sees_unread_bytes_and_leaves_them_unread() {
        let log = Log::new();
        let (followers, path) = (Followers::default(), log.path(""));
        let read = || {
            let mut followers = followers.lock().unwrap();
            followers.get_mut(&path).unwrap().read(&path).unwrap().1
        };
        let (has_bytes, quiet) = await_bytes(&followers, &path).unwrap();
        assert!(!has_bytes && quiet >= POLL);
        log.append("", "one");
        let found = await_bytes(&followers, &path).unwrap();
        assert_eq!(found, (true, Duration::ZERO));
        assert_eq!(read(), "one");
        fs::write(&path, "two").unwrap();
        assert!(await_bytes(&followers, &path).unwrap().0);
        assert_eq!(read(), "two");
    }

    #[test]
    fn nothing_is_lost_or_repeated_when_files_are_renamed() {
        let mut log = Log::new();
        assert_eq!(log.read(), "");
        log.append("", "a");
        assert_eq!(log.read(), "a");
        log.append("", "b");
        log.rename("", ".2");
        log.append("", "c");
        log.rename("", ".1");
        log.append("", "d");
        assert_eq!(log.read(), "b|c|d");
        log.append(".2", "late");
        assert_eq!(log.read(), "late");
    }

    #[test]
    fn a_truncated_file_is_read_again_after_the_rest_of_its_copy() {
        let mut log = Log::new();
        log.append("", "a");
        assert_eq!(log.read(), "a");
        fs::write(log.path(""), "longer").unwrap();
        assert_eq!(log.read(), "longer");
        log.append("", "b");
        fs::copy(log.path(""), log.path(".1")).unwrap();
        fs::write(log.path(""), "c").unwrap();
        assert_eq!(log.read(), "b|c");
    }

    #[test]
    fn a_retargeted_symlink_is_followed() {
        let mut log = Log::new();
        for name in ["-a", "-b"] {
            log.append(name, name);
            std::os::unix::fs::symlink(log.path(name), log.path(".new")).unwrap();
            log.rename(".new", "");
            assert_eq!(log.read(), name);
        }
    }
}

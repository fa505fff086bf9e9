//! What a node keeps on disk.
//!
//! | file | content |
//! |---|---|
//! | `log` | frames ([`crate::frames`]) of records: where the log starts, entries, hard state |
//! | `snapshot` | one frame: the state machine at a log index |
//! | `lock` | held by the process that uses the directory |
//!
//! The log file is appended to and synced before any message that depends on it is sent. A periodic
//! snapshot replaces most of it. The snapshot is renamed into place first, then the shorter log, so
//! a crash in between only leaves a longer log than needed. All entries in the file are also in
//! memory ([`Log`]); compaction bounds both.

use crate::error::Error;
use crate::faults::Switches;
use crate::frames::{FrameFile, Sync, lock_directory, read_single, replace};
use crate::raft::{Entry, HardState, Log, Position, Snapshot};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// How many entries below a snapshot stay in the log, for followers that lag a little.
pub const ENTRIES_KEPT: u64 = 2_000;

const ENTRY: u8 = 1;
const HARD_STATE: u8 = 2;
const START: u8 = 3;

/// The data directory of a node.
#[derive(Debug)]
pub struct Disk {
    directory: PathBuf,
    file: FrameFile,
    sync: Sync,
    /// Index of the newest snapshot; 0 when there is none.
    snapshot: u64,
    buffer: Vec<u8>,
    _lock: File,
}

/// The state that [`Disk::open`] recovered.
#[derive(Debug)]
pub struct RecoveredState {
    /// The opened data directory.
    pub disk: Disk,
    /// The log.
    pub log: Log,
    /// Term, vote and commit index.
    pub hard: HardState,
    /// The newest snapshot, if there is one.
    pub snapshot: Option<Snapshot>,
    /// The number of bytes truncated from a torn tail.
    pub torn: u64,
}

impl Disk {
    /// Opens or creates a node's data directory, and recovers its state.
    ///
    /// # Errors
    /// Another process has it open; a file cannot be read, or was damaged.
    pub fn open(directory: &Path, switches: Switches) -> Result<RecoveredState, Error> {
        let lock = lock_directory(directory)?;
        let sync = if switches.no_fsync {
            Sync::Never
        } else {
            Sync::Always
        };
        remove_temporary_files(directory)?;
        let snapshot: Option<Snapshot> = read_snapshot(&directory.join("snapshot"))?;
        let path = directory.join("log");
        let mut records = ReplayedLog::default();
        if !path.exists() {
            let mut file = FrameFile::create(&directory.join("log.new"), sync)?;
            file.append(&encode_record(START, &Position::default()))?;
            replace(file, &path)?;
        }
        let (file, torn) =
            FrameFile::open(&path, sync, |frame| records.replay_frame(frame, &path))?;
        let ReplayedLog { mut log, mut hard } = records;
        if let Some(snapshot) = &snapshot {
            log = reconcile_with_snapshot(log, snapshot.last, &path)?;
            hard.commit = hard.commit.max(snapshot.last.index);
        }
        if switches.forget_vote {
            // Seeded bug: term and vote are not restored, so a restarted node may vote twice in a
            // term.
            hard.term = 0;
            hard.vote = None;
        }
        let disk = Disk {
            directory: directory.to_owned(),
            file,
            sync,
            snapshot: snapshot.as_ref().map_or(0, |snapshot| snapshot.last.index),
            buffer: Vec::new(),
            _lock: lock,
        };
        Ok(RecoveredState {
            disk,
            log,
            hard,
            snapshot,
            torn,
        })
    }

    /// Appends entries (replacing those from the first one's index on) and the hard state, and
    /// syncs them.
    pub fn append(&mut self, entries: &[Entry], hard: Option<&HardState>) -> Result<(), Error> {
        self.buffer.clear();
        for entry in entries {
            push_record(&mut self.buffer, ENTRY, entry);
        }
        if let Some(hard) = hard {
            push_record(&mut self.buffer, HARD_STATE, hard);
        }
        self.file.append(&self.buffer)
    }

    /// Stores a snapshot from the leader and discards the log.
    pub fn install(&mut self, snapshot: &Snapshot, hard: &HardState) -> Result<(), Error> {
        let staged = stage_snapshot(&self.directory, snapshot, self.sync)?;
        replace(staged, &self.directory.join("snapshot"))?;
        self.snapshot = snapshot.last.index;
        self.rewrite(&Log::after(snapshot.last), hard)
    }

    /// Renames a snapshot from [`stage_snapshot`] into place, or discards it if it is not newer
    /// than the current one. Returns true in the first case, after which [`Disk::rewrite`] can
    /// shorten the log.
    pub fn adopt(&mut self, index: u64, staged: FrameFile) -> Result<bool, Error> {
        if index <= self.snapshot {
            staged.discard()?;
            return Ok(false);
        }
        replace(staged, &self.directory.join("snapshot"))?;
        self.snapshot = index;
        Ok(true)
    }

    /// Atomically replaces the log file with `log` and `hard`.
    pub fn rewrite(&mut self, log: &Log, hard: &HardState) -> Result<(), Error> {
        let mut file = FrameFile::create(&self.directory.join("log.new"), self.sync)?;
        self.buffer = encode_record(START, &log.start());
        push_record(&mut self.buffer, HARD_STATE, hard);
        for entry in log.entries() {
            push_record(&mut self.buffer, ENTRY, entry);
        }
        file.append(&self.buffer)?;
        self.file = replace(file, &self.directory.join("log"))?;
        Ok(())
    }

    /// The newest snapshot, if there is one.
    pub fn read_snapshot(&self) -> Result<Option<Snapshot>, Error> {
        read_snapshot(&self.directory.join("snapshot"))
    }

    /// Index of the newest snapshot; 0 when there is none.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot
    }

    /// The data directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Whether this log is synced.
    pub fn sync(&self) -> Sync {
        self.sync
    }
}

/// Reconciles the recovered log with the snapshot, because a crash may have separated their
/// renames.
fn reconcile_with_snapshot(log: Log, snapshot: Position, path: &Path) -> Result<Log, Error> {
    if log.last().index < snapshot.index {
        return Ok(Log::after(snapshot));
    }
    if log.start().index > snapshot.index {
        let (start, of) = (log.start().index, snapshot.index);
        return Err(Error::damaged_file(
            path,
            format!("the log starts after entry {start}, but the snapshot ends at entry {of}"),
        ));
    }
    Ok(log)
}

/// Writes and syncs a snapshot under a temporary name; [`Disk::adopt`] renames it into place.
pub fn stage_snapshot(
    directory: &Path,
    snapshot: &Snapshot,
    sync: Sync,
) -> Result<FrameFile, Error> {
    let name = format!("snapshot.{}", snapshot.last.index);
    let mut file = FrameFile::create(&directory.join(name), sync)?;
    let mut bytes = Vec::new();
    serialize_into(&mut bytes, snapshot);
    file.append(&bytes)?;
    Ok(file)
}

fn read_snapshot(path: &Path) -> Result<Option<Snapshot>, Error> {
    let parsed = read_single(path)?.map(|bytes| postcard::from_bytes(&bytes));
    parsed
        .transpose()
        .map_err(|error| Error::damaged_file(path, error))
}

/// Removes the temporary files that a crash left behind.
fn remove_temporary_files(directory: &Path) -> Result<(), Error> {
    for file in fs::read_dir(directory).map_err(Error::file_error_mapper("read", directory))? {
        let path = file
            .map_err(Error::file_error_mapper("read", directory))?
            .path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name == "log.new" || name.starts_with("snapshot.") {
            fs::remove_file(&path).map_err(Error::file_error_mapper("remove", &path))?;
        }
    }
    Ok(())
}

fn serialize_into(buffer: &mut Vec<u8>, value: &impl Serialize) {
    // Postcard fails only for sequences of unknown length.
    postcard::to_extend(value, buffer).expect("records have a known length");
}

/// Appends a record: its kind, its length, and a value.
fn push_record(buffer: &mut Vec<u8>, kind: u8, value: &impl Serialize) {
    buffer.push(kind);
    let length_at = buffer.len();
    buffer.extend_from_slice(&[0; 4]);
    serialize_into(buffer, value);
    let length = (buffer.len() - length_at - 4) as u32;
    buffer[length_at..length_at + 4].copy_from_slice(&length.to_le_bytes());
}

fn encode_record(kind: u8, value: &impl Serialize) -> Vec<u8> {
    let mut buffer = Vec::new();
    push_record(&mut buffer, kind, value);
    buffer
}

/// The state rebuilt by replaying a log file's records.
#[derive(Default)]
struct ReplayedLog {
    log: Log,
    hard: HardState,
}

impl ReplayedLog {
    fn replay_frame(&mut self, mut frame: &[u8], path: &Path) -> Result<(), Error> {
        while let Some((head, rest)) = frame.split_at_checked(5) {
            let length = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
            let (body, rest) = rest
                .split_at_checked(length)
                .ok_or_else(|| corruption_error(path, "a truncated record"))?;
            frame = rest;
            match head[0] {
                START => self.log = Log::after(decode_record(body, path, "an unreadable start")?),
                HARD_STATE => self.hard = decode_record(body, path, "an unreadable hard state")?,
                ENTRY => {
                    let entry: Entry = decode_record(body, path, "an unreadable entry")?;
                    let next = self.log.last().index + 1;
                    if entry.index <= self.log.start().index || entry.index > next {
                        return Err(corruption_error(path, "an entry out of order"));
                    }
                    self.log.put(entry);
                }
                _ => return Err(corruption_error(path, "a record of an unknown kind")),
            }
        }
        Ok(())
    }
}

fn decode_record<T: DeserializeOwned>(body: &[u8], path: &Path, what: &str) -> Result<T, Error> {
    postcard::from_bytes(body).map_err(|_| corruption_error(path, what))
}

fn corruption_error(path: &Path, what: &str) -> Error {
    Error::damaged_file(path, format!("a frame with a valid checksum holds {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(index: u64, term: u64) -> Entry {
        let data = format!("{index} at {term}").into();
        Entry { index, term, data }
    }

    fn hard_state(term: u64, vote: u64, commit: u64) -> HardState {
        let vote = Some(vote).filter(|vote| *vote > 0);
        HardState { term, vote, commit }
    }

    fn snapshot(index: u64, term: u64) -> Snapshot {
        let data = "state".into();
        let last = Position { term, index };
        Snapshot { last, data }
    }

    fn open_disk(directory: &Path) -> RecoveredState {
        Disk::open(directory, Switches::default()).unwrap()
    }

    fn indexes_and_terms(log: &Log) -> Vec<(u64, u64)> {
        log.entries()
            .map(|entry| (entry.index, entry.term))
            .collect()
    }

    impl RecoveredState {
        /// Appends in memory and on disk.
        fn append(&mut self, entries: &[Entry], hard: Option<HardState>) {
            self.disk.append(entries, hard.as_ref()).unwrap();
            entries
                .iter()
                .cloned()
                .for_each(|entry| self.log.put(entry));
            self.hard = hard.unwrap_or(self.hard);
        }
    }

    /// Copies a data directory and truncates the file `name` to `length` bytes, as a crash might.
    fn copy_truncated(from: &Path, name: &str, length: usize) -> tempfile::TempDir {
        let copy = tempfile::tempdir().unwrap();
        for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
            let mut bytes = fs::read(file.path()).unwrap();
            if file.file_name() == name {
                bytes.truncate(length);
            }
            fs::write(copy.path().join(file.file_name()), bytes).unwrap();
        }
        copy
    }

    #[derive(Clone, Debug)]
    enum Step {
        /// Appends `count` entries starting `back` before the last index, in a new term if `newer`.
        Append {
            back: u64,
            count: u64,
            newer: bool,
        },
        Vote,
    }

    fn any_step() -> impl Strategy<Value = Step> {
        prop_oneof![
            3 => (0..3u64, 1..4u64, any::<bool>())
                .prop_map(|(back, count, newer)| Step::Append { back, count, newer }),
            1 => Just(Step::Vote),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(6))]

        #[test]
        fn a_torn_log_recovers_to_the_last_complete_append(
            steps in prop::collection::vec(any_step(), 1..5),
        ) {
            let directory = tempfile::tempdir().unwrap();
            let mut opened = open_disk(directory.path());
            let path = directory.path().join("log");
            let length = || fs::metadata(&path).unwrap().len() as usize;
            let mut states = vec![(length(), indexes_and_terms(&opened.log), opened.hard)];
            let mut term = 1;
            for step in steps {
                match step {
                    Step::Append { back, count, newer } => {
                        term += u64::from(newer);
                        let first = opened.log.last().index.saturating_sub(back).max(1);
                        let entries: Vec<_> = (first..first + count).map(|i| entry(i, term)).collect();
                        opened.append(&entries, Some(hard_state(term, 0, 0)));
                    }
                    Step::Vote => {
                        term += 1;
                        opened.append(&[], Some(hard_state(term, 2, 0)));
                    }
                }
                states.push((length(), indexes_and_terms(&opened.log), opened.hard));
            }
            for cut in states[0].0..=length() {
                let copy = copy_truncated(directory.path(), "log", cut);
                let found = open_disk(copy.path());
                let (_, entries, hard) = states.iter().rfind(|(end, ..)| *end <= cut).unwrap();
                prop_assert_eq!(&indexes_and_terms(&found.log), entries);
                prop_assert_eq!(&found.hard, hard);
            }
        }
    }

    /// Writes 5,000 entries and takes a snapshot at 4,500. Returns the log file before compaction,
    /// and the state after it.
    fn write_and_compact_log(directory: &Path) -> (Vec<u8>, RecoveredState) {
        let mut opened = open_disk(directory);
        let entries: Vec<_> = (1..=5000).map(|index| entry(index, 1)).collect();
        opened.append(&entries, Some(hard_state(1, 3, 4800)));
        let before = fs::read(directory.join("log")).unwrap();
        let staged = stage_snapshot(directory, &snapshot(4500, 1), Sync::Always).unwrap();
        assert!(opened.disk.adopt(4500, staged).unwrap());
        opened.log.compact(2500);
        opened.disk.rewrite(&opened.log, &opened.hard).unwrap();
        (before, opened)
    }

    #[test]
    fn compaction_keeps_a_tail_and_survives_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let (before, mut opened) = write_and_compact_log(directory.path());
        assert!(fs::metadata(directory.path().join("log")).unwrap().len() < before.len() as u64);
        opened.append(&[entry(5001, 2)], None);
        let expected = (opened.log.clone(), opened.hard);
        drop(opened);
        let opened = open_disk(directory.path());
        assert_eq!((opened.log.clone(), opened.hard), expected);
        assert_eq!(opened.log.start().index, 2500);
        assert_eq!(opened.snapshot.unwrap().last.index, 4500);
    }

    #[test]
    fn a_crash_between_snapshot_and_log_rename_loses_no_entry() {
        let directory = tempfile::tempdir().unwrap();
        let (before, opened) = write_and_compact_log(directory.path());
        drop(opened);
        // Simulate a crash after the snapshot's rename but before the log's.
        fs::write(directory.path().join("log"), before).unwrap();
        fs::write(directory.path().join("log.new"), "half of a lo").unwrap();
        fs::write(directory.path().join("snapshot.4700"), "half of a snaps").unwrap();
        let opened = open_disk(directory.path());
        assert_eq!(opened.log.last().index, 5000);
        assert_eq!(opened.hard, hard_state(1, 3, 4800));
        assert_eq!(opened.disk.snapshot_index(), 4500);
        assert!(!directory.path().join("log.new").exists());
        assert!(!directory.path().join("snapshot.4700").exists());
    }

    #[test]
    fn an_installed_snapshot_replaces_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let mut opened = open_disk(directory.path());
        opened.append(&[entry(1, 1), entry(2, 1)], Some(hard_state(1, 0, 1)));
        let before = fs::read(directory.path().join("log")).unwrap();
        let from_leader = snapshot(50, 3);
        opened
            .disk
            .install(&from_leader, &hard_state(3, 0, 50))
            .unwrap();
        opened.disk.append(&[entry(51, 3)], None).unwrap();
        drop(opened);
        let opened = open_disk(directory.path());
        assert_eq!(
            (indexes_and_terms(&opened.log), opened.hard),
            (vec![(51, 3)], hard_state(3, 0, 50))
        );
        drop(opened);
        // Simulate a crash before the log was replaced; the snapshot covers the old log.
        fs::write(directory.path().join("log"), before).unwrap();
        let opened = open_disk(directory.path());
        assert_eq!(
            (indexes_and_terms(&opened.log), opened.hard),
            (vec![], hard_state(1, 0, 50))
        );
        assert_eq!(opened.log.last(), from_leader.last);
    }

    #[test]
    fn a_damaged_snapshot_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        drop(write_and_compact_log(directory.path()));
        let path = directory.path().join("snapshot");
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&path, bytes).unwrap();
        let refused = Disk::open(directory.path(), Switches::default());
        assert!(matches!(refused, Err(Error::Damaged { .. })), "{refused:?}");
    }

    #[test]
    fn a_locked_directory_cannot_be_opened() {
        let directory = tempfile::tempdir().unwrap();
        let _first = open_disk(directory.path());
        let second = Disk::open(directory.path(), Switches::default());
        assert!(matches!(second, Err(Error::InUse(_))), "{second:?}");
    }

    #[test]
    fn bug_flags_drop_the_vote_and_disable_syncs() {
        let directory = tempfile::tempdir().unwrap();
        open_disk(directory.path()).append(&[entry(1, 7)], Some(hard_state(7, 2, 1)));
        let switches = Switches {
            forget_vote: true,
            no_fsync: true,
            ..Switches::default()
        };
        let opened = Disk::open(directory.path(), switches).unwrap();
        assert_eq!(
            (indexes_and_terms(&opened.log), opened.hard),
            (vec![(1, 7)], hard_state(0, 0, 1))
        );
        assert_eq!(opened.disk.sync(), Sync::Never);
        drop(opened);
        assert_eq!(open_disk(directory.path()).hard, hard_state(7, 2, 1));
    }
}

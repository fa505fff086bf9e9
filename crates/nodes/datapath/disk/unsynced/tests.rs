//! Tests of a file's content after a power loss.

use proptest::prelude::*;
use random::Seed;
use tempfile::NamedTempFile;

use super::*;

const PAGE: usize = BLOCK as usize;

struct LoggedFile {
    file: NamedTempFile,
    log: UndoLog,
    now_ns: u64,
}

impl LoggedFile {
    fn new(synced: &[u8]) -> LoggedFile {
        let file = NamedTempFile::new().unwrap();
        file.as_file().write_all_at(synced, 0).unwrap();
        LoggedFile {
            file,
            log: UndoLog::default(),
            now_ns: 0,
        }
    }

    fn advance_time(&mut self, ms: u64) {
        self.now_ns += ms * 1_000_000;
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Range<u64> {
        let (file, range) = (self.file.as_file(), offset..offset + data.len() as u64);
        self.log
            .save_for_undo(file, range.clone(), self.now_ns)
            .unwrap();
        file.write_all_at(data, offset).unwrap();
        range
    }

    fn write_synchronously(&mut self, offset: u64, data: &[u8]) {
        let range = self.write(offset, data);
        self.log.sync_range(&range, self.content().len() as u64);
    }

    fn set_len(&mut self, len: u64) {
        let file = self.file.as_file();
        self.log.save_for_undo(file, 0..0, self.now_ns).unwrap();
        file.set_len(len).unwrap();
        self.log.resize(len);
    }

    fn replace_by_rename(&mut self, content: &[u8]) {
        let (file, len) = (self.file.as_file(), content.len() as u64);
        self.log = self
            .log
            .undo_log_for_replacement(file, len, self.now_ns)
            .unwrap();
        self.file = LoggedFile::new(content).file;
    }

    fn content(&self) -> Vec<u8> {
        std::fs::read(&self.file).unwrap()
    }

    fn content_after_power_loss(mut self, from: u64) -> Vec<u8> {
        self.log.expire_old_changes(self.now_ns);
        let log = std::mem::take(&mut self.log);
        log.undo(self.file.as_file(), from).unwrap();
        self.content()
    }
}

proptest! {
    #[test]
    fn undo_leaves_new_data_before_the_tear_and_synced_data_after_it(
        len in 0..20_000_usize,
        changes in prop::collection::vec(
            (0..25_000_u64, prop::option::of(1..9000_usize), 0..2000_u64),
            0..8,
        ),
        from in prop_oneof![Just(0), 0..30_000_usize],
    ) {
        let mut synced: Vec<u8> = (0..len).map(|at| (at % 199) as u8).collect();
        let mut file = LoggedFile::new(&synced);
        for (byte, (offset, written, ms)) in (200..).zip(changes) {
            file.advance_time(ms);
            if let Some(count) = written {
                file.write(offset, &vec![byte; count]);
            } else {
                file.set_len(offset);
                synced.truncate(offset as usize);
            }
        }
        let mut expected = file.content();
        expected.truncate(from);
        expected.extend(synced.iter().skip(from));
        prop_assert!(file.content_after_power_loss(from as u64) == expected);
    }
}

#[test]
fn only_writes_of_the_last_thirty_seconds_are_lost() {
    let mut file = LoggedFile::new(b"");
    for second in 0..40 {
        file.write(0, &[second]);
        file.write(1 + u64::from(second), &[second]);
        file.advance_time(1000);
    }
    let kept: Vec<u8> = [10].into_iter().chain(0..=10).collect();
    assert_eq!(file.content_after_power_loss(0), kept);
}

#[test]
fn a_synchronous_write_syncs_only_its_pages() {
    let mut file = LoggedFile::new(&[1; 2 * PAGE]);
    file.write(BLOCK, &[2; 2 * PAGE]);
    file.advance_time(1500);
    file.write_synchronously(0, &[3; PAGE]);
    assert!(file.content_after_power_loss(0) == [[3; PAGE], [1; PAGE]].concat());
}

#[test]
fn synchronous_append_leaves_a_hole_where_unsynced_writes_were() {
    let mut file = LoggedFile::new(b"");
    file.write(0, &[1; PAGE]);
    file.write_synchronously(BLOCK, &[2; PAGE]);
    file.write(2 * BLOCK, &[3; PAGE]);
    assert!(file.content_after_power_loss(0) == [[0; PAGE], [2; PAGE]].concat());
}

#[test]
fn synchronous_write_makes_preallocated_length_durable() {
    let mut file = LoggedFile::new(b"");
    file.set_len(2 * BLOCK);
    file.write_synchronously(0, &[1; PAGE]);
    assert!(file.content_after_power_loss(0) == [[1; PAGE], [0; PAGE]].concat());
}

#[test]
fn page_of_a_failed_fsync_is_lost_unless_rewritten() {
    let mut file = LoggedFile::new(&[1; PAGE]);
    file.write(0, &[2; 3 * PAGE]);
    file.log.discard_unsynced(None);
    file.write(2 * BLOCK, &[2]);
    file.log.sync();
    file.advance_time(60_000);
    assert!(file.content_after_power_loss(0) == [[1; PAGE], [0; PAGE], [2; PAGE]].concat());
}

#[test]
fn unsynced_rename_over_a_file_is_undone_atomically() {
    let replaced = || {
        let mut file = LoggedFile::new(b"first");
        file.replace_by_rename(b"2nd");
        file.advance_time(10_000);
        file.replace_by_rename(&[3; 2 * PAGE]);
        file
    };
    assert_eq!(
        replaced()
            .log
            .random_tear_offset(&mut Seed::new(1).stream()),
        0
    );
    assert_eq!(replaced().content_after_power_loss(0), b"first");
    let mut aged = replaced();
    aged.advance_time(25_000);
    assert_eq!(aged.content_after_power_loss(0), b"2nd");
    let mut committed = replaced();
    committed.log.commit_rename();
    assert!(committed.content_after_power_loss(0) == [3; 2 * PAGE]);
}

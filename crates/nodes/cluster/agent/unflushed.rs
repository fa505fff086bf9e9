//! Reads what processes have written to a file through glibc's stdio, but have not flushed. It only
//! reads their memory, and does not stop them.
//!
//! stdio would flush each line to a terminal, but a terminal cannot stand in for the file: older
//! Antithesis SDKs for Go emit nothing if they cannot truncate their output.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use elf::endian::NativeEndian;
use elf::{ElfBytes, abi};

use super::blocking::run_blocking;
use super::tree;
use crate::error::Refusal;
use crate::lock::lock;

/// The variable in which glibc keeps its list of open streams.
const STREAMS: &str = "_IO_list_all";
/// The offsets of fields in a 64-bit `FILE`, which are part of glibc's ABI.
const WRITE_BASE: u64 = 32;
const WRITE_POINTER: u64 = 40;
const CHAIN: u64 = 104;
const DESCRIPTOR: u64 = 112;
const STREAMS_MAX: usize = 4096;
const BUFFER_BYTES_MAX: u64 = 1 << 20;
/// After the first reads, further writers are looked for only once in this many.
const READS_PER_SEARCH: u64 = 32;
/// The memory of a process that waits for a stalled disk may be locked, which must not block a kill.
const SAVE_WITHIN: Duration = Duration::from_millis(500);

/// The length of the file when a buffer was read, and the content of that buffer.
type Buffer = (u64, Vec<u8>);

/// The files whose buffers the controller has asked for.
#[derive(Default, Clone)]
pub(super) struct UnflushedFiles(Arc<Mutex<BTreeMap<PathBuf, Writers>>>);

#[derive(Default)]
struct Writers {
    reads: u64,
    /// By pid and start time; `None` for a process that does not use glibc.
    processes: BTreeMap<(i32, u64), Option<Stdio>>,
    /// By pid and stream. The last content of a buffer outlives its process.
    buffers: BTreeMap<(i32, u64), Buffer>,
    reported: BTreeSet<Buffer>,
}

impl UnflushedFiles {
    /// The distinct buffers of a file, if they have changed since the last call.
    pub(super) async fn read(
        &self,
        path: PathBuf,
        is_last: bool,
    ) -> Result<Option<BTreeSet<Buffer>>, Refusal> {
        let files = self.0.clone();
        run_blocking(move || {
            let path = path.canonicalize().unwrap_or(path);
            let mut files = lock(&files);
            let writers = files.entry(path.clone()).or_default();
            writers.reads += 1;
            if is_last
                || writers.reads.is_power_of_two()
                || writers.reads.is_multiple_of(READS_PER_SEARCH)
            {
                writers.search(&path);
            }
            writers.read(&path);
            let buffers = BTreeSet::from_iter(writers.buffers.values().cloned());
            let before = std::mem::replace(&mut writers.reported, buffers.clone());
            if is_last {
                files.remove(&path);
            }
            Ok((buffers != before).then_some(buffers))
        })
        .await
    }

    /// Reads all buffers, before a signal destroys them.
    pub(super) async fn save(&self) {
        if self.0.try_lock().is_ok_and(|it| it.is_empty()) {
            return;
        }
        let files = self.0.clone();
        let save = tokio::task::spawn_blocking(move || {
            for (path, writers) in lock(&files).iter_mut() {
                writers.search(path);
                writers.read(path);
            }
        });
        // After a timeout, the content from the previous read remains.
        let _ = tokio::time::timeout(SAVE_WITHIN, save).await;
    }
}

impl Writers {
    fn search(&mut self, path: &Path) {
        // A process that has executed another program has new memory.
        self.processes
            .retain(|_, it| it.as_ref().is_none_or(|it| it.word(it.streams).is_some()));
        for process in tree::descendants(std::process::id().cast_signed()).unwrap_or_default() {
            let id = (process.pid, process.start_time);
            if !self.processes.contains_key(&id)
                && tree::open_files(process.pid).any(|it| it == path)
            {
                self.processes.insert(id, Stdio::of(process.pid));
            }
        }
    }

    /// Changes nothing if a process flushes meanwhile, because a buffer's place is then unknown.
    fn read(&mut self, path: &Path) -> Option<()> {
        let file = File::open(path).ok()?;
        let length = file.metadata().ok()?.len();
        let mut found = Vec::new();
        for stdio in self.processes.values().flatten() {
            for stream in stdio.streams_to(path) {
                let mut bytes = stdio.buffer(stream)?;
                // stdio empties a buffer only after it has written it.
                let mut end = vec![0; bytes.len()];
                let start = length.saturating_sub(bytes.len() as u64);
                if file.read_exact_at(&mut end, start).is_ok() && end == bytes {
                    bytes.clear();
                }
                found.push(((stdio.pid, stream), (length, bytes)));
            }
        }
        (file.metadata().ok()?.len() == length).then(|| self.buffers.extend(found))
    }
}

/// The streams of one process.
struct Stdio {
    pid: i32,
    memory: File,
    /// The address of [`STREAMS`].
    streams: u64,
}

impl Stdio {
    fn of(pid: i32) -> Option<Stdio> {
        let memory = File::open(format!("/proc/{pid}/mem")).ok()?;
        let maps = fs::read_to_string(format!("/proc/{pid}/maps")).ok()?;
        let mut mapped = maps
            .lines()
            .filter_map(|line| Some((line.split_once('-')?.0, &line[line.find('/')?..])));
        let library = mapped
            .clone()
            .find(|it| it.1.contains("/libc.so") || it.1.contains("/libc-2."));
        // A static program has its own copy of the library.
        let program = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
        let (start, path) = library.or_else(|| mapped.find(|it| Path::new(it.1) == program))?;
        let offset = offset_of_streams(&fs::read(format!("/proc/{pid}/root{path}")).ok()?)?;
        let streams = u64::from_str_radix(start, 16).ok()?.checked_add(offset)?;
        Some(Stdio {
            pid,
            memory,
            streams,
        })
    }

    fn word(&self, address: u64) -> Option<u64> {
        let mut word = [0; 8];
        self.memory.read_exact_at(&mut word, address).ok()?;
        Some(u64::from_le_bytes(word))
    }

    fn field(&self, stream: u64, offset: u64) -> Option<u64> {
        self.word(stream.checked_add(offset)?)
    }

    fn streams_to(&self, path: &Path) -> impl Iterator<Item = u64> {
        let file_of = |stream| {
            let descriptor = self.field(stream, DESCRIPTOR)? as u32;
            fs::read_link(format!("/proc/{}/fd/{descriptor}", self.pid)).ok()
        };
        std::iter::successors(self.word(self.streams), |&it| self.field(it, CHAIN))
            .take(STREAMS_MAX)
            .filter(move |&stream| file_of(stream).is_some_and(|it| it == path))
    }

    fn buffer(&self, stream: u64) -> Option<Vec<u8>> {
        let start = self.field(stream, WRITE_BASE)?;
        let end = self.field(stream, WRITE_POINTER)?;
        let mut bytes = vec![
            0;
            end.checked_sub(start)
                .filter(|&it| it <= BUFFER_BYTES_MAX)? as usize
        ];
        self.memory.read_exact_at(&mut bytes, start).ok()?;
        (self.field(stream, WRITE_POINTER)? >= end).then_some(bytes)
    }
}

/// The distance of [`STREAMS`] from the lowest address of a library or program.
fn offset_of_streams(bytes: &[u8]) -> Option<u64> {
    let file = ElfBytes::<NativeEndian>::minimal_parse(bytes).ok()?;
    let first = file
        .segments()?
        .iter()
        .find(|it| it.p_type == abi::PT_LOAD)?;
    let tables = [file.dynamic_symbol_table(), file.symbol_table()];
    let symbol = tables
        .into_iter()
        .flatten()
        .flatten()
        .find_map(|(symbols, names)| {
            symbols.iter().find(|it| {
                it.st_size == 8
                    && names
                        .get(it.st_name as usize)
                        .is_ok_and(|name| name == STREAMS)
            })
        })?;
    symbol.st_value.checked_sub(first.p_vaddr)
}

#[cfg(all(test, target_env = "gnu"))]
mod tests {
    use std::ffi::CString;

    use super::*;

    #[test]
    fn a_buffer_is_read_with_its_place_in_the_file_and_outlives_its_stream() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().canonicalize().unwrap();
        let name = CString::new(path.to_str().unwrap()).unwrap();
        let pid = std::process::id().cast_signed();
        let mut writers = Writers::default();
        writers.processes.insert((pid, 0), Stdio::of(pid));
        // SAFETY: the strings end with a zero, and the stream is used only while it is open.
        unsafe {
            let stream = libc::fopen(name.as_ptr(), c"w".as_ptr());
            assert!(!stream.is_null());
            libc::fputs(c"early".as_ptr(), stream);
            libc::fflush(stream);
            libc::fputs(c"late\n".as_ptr(), stream);
            writers.read(&path);
            libc::fclose(stream);
        }
        writers.read(&path);
        assert_eq!(
            Vec::from_iter(writers.buffers.into_values()),
            [(5, b"late\n".to_vec())]
        );
    }
}

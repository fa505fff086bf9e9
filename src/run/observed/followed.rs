//! Reads the lines of a log file on a node.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use bytes::Bytes;
use cluster::Node;
use systems::lines::LINE_BYTES_MAX;
use tokio::sync::watch;
use tokio::time::sleep;

use super::growth::Growth;
use super::log::{ObservedLog, POLL};

/// Tails a log file on a node. The file may not exist yet.
pub(super) struct FollowedFile {
    log: ObservedLog,
    node: Node,
    path: String,
    growth: Growth,
    /// The incomplete last line of each generation of the rotated file.
    partial: BTreeMap<u64, Vec<u8>>,
    latest_generation: u64,
    stop: watch::Receiver<bool>,
    is_finished: bool,
    /// When the file was last asked for all of its content, and the time before that.
    read_ns: [i64; 2],
    bytes_read: usize,
    /// The lengths at which the file ended within a line, and on a multiple of a buffer's size.
    cut_blocks: BTreeSet<usize>,
}

/// The size of a full read. A shorter read has reached the current end of the file.
const FULL_READ_BYTES: usize = 1 << 20;
/// The usual sizes of output buffers are multiples of this.
const BLOCK_BYTES: usize = 1024;

impl FollowedFile {
    pub fn new(
        log: ObservedLog,
        node: Node,
        path: String,
        stop: watch::Receiver<bool>,
    ) -> FollowedFile {
        FollowedFile {
            growth: Growth::new(&log, &node, &path),
            log,
            node,
            path,
            partial: BTreeMap::new(),
            latest_generation: 0,
            stop,
            is_finished: false,
            read_ns: [0; 2],
            bytes_read: 0,
            cut_blocks: BTreeSet::new(),
        }
    }

    /// A time before which the latest lines had not been written.
    pub fn unwritten_until_ns(&self) -> i64 {
        self.read_ns[1]
    }

    /// Whether the writer keeps its lines in a buffer, and writes only full blocks. One such block may be chance.
    pub fn is_block_buffered(&self) -> bool {
        self.cut_blocks.len() > 1
    }

    /// The next complete lines; `None` when the run is over and all have been read.
    pub async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        while !self.is_finished {
            let is_stopped = *self.stop.borrow();
            let asked_ns = self.log.now_ns();
            if is_stopped {
                self.is_finished = true;
                return self.read_remaining().await.map(Some);
            }
            let (generation, bytes) = self.read_new_bytes().await?;
            if bytes.len() < FULL_READ_BYTES {
                self.read_ns = [asked_ns, self.read_ns[0]];
            }
            self.bytes_read += bytes.len();
            if bytes.is_empty() {
                // A program that writes a line in pieces is seldom between two of them for long.
                let is_within_line = self.partial.values().any(|line| !line.is_empty());
                if is_within_line && self.bytes_read.is_multiple_of(BLOCK_BYTES) {
                    self.cut_blocks.insert(self.bytes_read);
                }
                let node = self.node.name().to_owned();
                self.log.state().read_until_ns.insert(node, asked_ns);
                tokio::select! {
                    grown = self.growth.wait() => grown?,
                    () = self.log.refresh.notified() => {}
                    Ok(()) = self.stop.changed() => {}
                }
                self.read_ns[0] = self.read_ns[0].max(self.growth.quiet_ns);
            }
            let lines = self.take_complete_lines(generation, &bytes)?;
            if !lines.is_empty() {
                return Ok(Some(lines.into()));
            }
        }
        Ok(None)
    }

    async fn read_new_bytes(&mut self) -> anyhow::Result<(u64, Bytes)> {
        let (generation, bytes) = self.node.follow(&self.path).await?;
        self.log.state().has_input |= !bytes.is_empty();
        Ok((generation, bytes))
    }

    /// Buffers the next bytes of a generation, and returns the lines that they complete.
    fn take_complete_lines(&mut self, generation: u64, bytes: &[u8]) -> anyhow::Result<Vec<u8>> {
        let mut lines = Vec::new();
        if generation > self.latest_generation && !bytes.is_empty() {
            self.latest_generation = generation;
            lines = self.take_unterminated_lines();
        }
        let partial = self.partial.entry(generation).or_default();
        let end = bytes
            .iter()
            .rposition(|byte| b"\r\n".contains(byte))
            .map_or(0, |last| last + 1);
        if end > 0 {
            lines.append(partial);
            lines.extend(&bytes[..end]);
        }
        partial.extend(&bytes[end..]);
        if partial.len() > LINE_BYTES_MAX {
            let path = &self.path;
            let limit = LINE_BYTES_MAX >> 20;
            bail!("{path} has a line of more than {limit} MiB: end each event with a line feed");
        }
        Ok(lines)
    }

    /// Returns the buffered lines that lack only their line feed. Unfinished JSON stays in the
    /// buffer.
    fn take_unterminated_lines(&mut self) -> Vec<u8> {
        let is_complete = |line: &[u8]| !line.is_empty() && !is_unfinished_json(line);
        self.partial
            .values_mut()
            .filter(|line| is_complete(line))
            .flat_map(|line| std::mem::take(line).into_iter().chain(*b"\n"))
            .collect()
    }

    /// Reads what was written before the run ended. The application may still be writing.
    async fn read_remaining(&mut self) -> anyhow::Result<Bytes> {
        let mut lines = Vec::new();
        loop {
            let (generation, bytes) = self.read_new_bytes().await?;
            let is_at_end = generation == self.latest_generation && bytes.len() < FULL_READ_BYTES;
            lines.extend(self.take_complete_lines(generation, &bytes)?);
            if bytes.is_empty() || is_at_end {
                break;
            }
        }
        let mut is_growing = false;
        if self.partial.values().any(|line| !line.is_empty()) {
            sleep(5 * POLL).await;
            let (generation, bytes) = self.read_new_bytes().await?;
            lines.extend(self.take_complete_lines(generation, &bytes)?);
            is_growing = !bytes.is_empty();
        }
        if is_growing {
            // That line began after the run.
            self.partial.remove(&self.latest_generation);
        }
        lines.extend(self.take_unterminated_lines());
        if self.partial.values().any(|line| !line.is_empty()) {
            let path = &self.path;
            let node = self.node.name();
            self.log.state().notes.push(format!(
                "warning: {path} on {node} has an unfinished last line, which was not read: flush each line"
            ));
        }
        Ok(lines.into())
    }
}

fn is_unfinished_json(line: &[u8]) -> bool {
    let parsed = serde_json::from_slice::<serde::de::IgnoredAny>(line);
    line.trim_ascii_start().starts_with(b"{") && parsed.is_err_and(|error| error.is_eof())
}

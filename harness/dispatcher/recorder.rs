//! Timestamps every event with the run's clock and appends it to the history.
//!
//! A run has a single recorder, so the history is totally ordered and its timestamps are monotonic.
//! Write errors, such as a full disk, are reported at the end. Events that do not fit are buffered
//! in memory until there is space; none is dropped silently.

mod condense;
mod files;

use std::fs::File;
use std::io;
use std::path::Path;

use history::clock::Clock;
use history::{Event, Header, HistoryWriter};

use self::condense::Condenser;
use self::files::HistoryFile;
pub use self::files::compress_history;
use super::state::RunState;

/// How long an event may stay buffered before it is written, in nanoseconds.
const FLUSH_EVERY: u64 = 20_000_000;
/// The same for a full history, which compresses better in larger blocks.
const FLUSH_FULL_EVERY: u64 = 1_000_000_000;

pub struct Recorder {
    writer: HistoryWriter<File>,
    /// The file with every event, if the other one is condensed, and when it was last flushed.
    full: Option<(HistoryWriter<HistoryFile>, u64)>,
    condenser: Option<Condenser>,
    /// The live state, which is updated from every event.
    pub state: RunState,
    /// Called after each event with its time, and with a function that flushes the history. An exact
    /// run may stop there.
    pub checkpoint: fn(u64, &mut dyn FnMut()),
    clock: Clock,
    flushed_at: u64,
    last: u64,
    write_error: Option<io::Error>,
}

impl Recorder {
    /// Creates the history file with its header.
    pub fn create(path: &Path, header: &Header, clock: Clock) -> io::Result<Recorder> {
        let file = File::create(path)?;
        let writer = HistoryWriter::new(file, &header.clone().with_end())?;
        Ok(Recorder {
            writer,
            full: None,
            condenser: None,
            state: RunState::default(),
            checkpoint: |_, _| (),
            clock,
            flushed_at: 0,
            last: 0,
            write_error: None,
        })
    }

    /// Writes every event to the file at `full`, and condenses the history until the time limit.
    pub fn condense(
        &mut self,
        full: &Path,
        is_compressed: bool,
        header: &Header,
        period_ns: u64,
    ) -> io::Result<()> {
        let file = HistoryFile::create(full, is_compressed)?;
        self.full = Some((HistoryWriter::new(file, &header.clone().with_end())?, 0));
        self.condenser = Some(Condenser::new(header.clone(), period_ns));
        Ok(())
    }

    /// Sets an event's time to now, appends it, and returns that time.
    pub fn record(&mut self, event: &mut Event) -> u64 {
        event.time = self.clock.now();
        self.last = event.time;
        self.state.observe(event);
        if let Some((full, _)) = &mut self.full {
            let result = full.append(event);
            self.store_write_error(result.map(drop));
        }
        // From the time limit on, the run reads its history to decide what to do.
        if self.condenser.is_some() && checkers::progress::Window::is_recorded_by(event) {
            self.stop_condensing();
        }
        match self.condenser.as_mut().map(|it| it.push(event)) {
            Some(ready) => ready.iter().for_each(|event| self.append(event)),
            None => self.append(event),
        }
        (self.checkpoint)(event.time, &mut || self.flush());
        event.time
    }

    fn append(&mut self, event: &Event) {
        let result = self.writer.append(event);
        self.store_write_error(result.map(drop));
    }

    /// Records all further events in both files.
    pub fn stop_condensing(&mut self) {
        let rest = self.condenser.take().map(|mut it| it.take_all());
        rest.iter().flatten().for_each(|event| self.append(event));
    }

    /// Flushes the buffered events if the flush interval has passed.
    pub fn flush_if_due(&mut self) {
        if self.clock.now().saturating_sub(self.flushed_at) >= FLUSH_EVERY {
            self.flush();
        }
    }

    /// Writes all buffered events, so that readers of the file see them.
    pub fn flush(&mut self) {
        self.flushed_at = self.clock.now();
        let mut result = self.writer.flush();
        if let Some((full, flushed_at)) = &mut self.full
            && self.flushed_at - *flushed_at >= FLUSH_FULL_EVERY
        {
            *flushed_at = self.flushed_at;
            result = result.and(full.flush());
        }
        self.store_write_error(result);
    }

    /// The latest write error, if there has been one.
    pub fn write_error(&self) -> Option<&io::Error> {
        self.write_error.as_ref()
    }

    /// Appends the end marker, at the time of the last event, and syncs the file. A failure of one
    /// file does not keep the other from being completed.
    pub fn finish(mut self) -> io::Result<()> {
        self.stop_condensing();
        let end = Event::end(self.last);
        // If `append` fails, the event stays buffered. The final flush retries it, and reports a
        // failure that lasts.
        let _ = self.writer.append(&end);
        let synced = self.writer.sync();
        let Some((mut full, _)) = self.full else {
            return synced;
        };
        let _ = full.append(&end);
        synced.and(full.into_inner().and_then(HistoryFile::finish))
    }

    fn store_write_error(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            self.write_error = Some(error);
        }
    }
}

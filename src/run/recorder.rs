//! Timestamps every event with the run's clock and appends it to the history.
//!
//! A run has a single recorder, so the history is totally ordered and its timestamps are monotonic.
//! Write errors, such as a full disk, are reported at the end. Events that do not fit are buffered
//! in memory until there is space; none is dropped silently.

use std::fs::File;
use std::io;
use std::path::Path;

use history::clock::Clock;
use history::{Event, Header, HistoryWriter};

use super::state::RunState;

/// How long an event may stay buffered before it is written, in nanoseconds.
const FLUSH_EVERY: u64 = 20_000_000;

pub struct Recorder {
    writer: HistoryWriter<File>,
    /// The live state, which is updated from every event.
    pub state: RunState,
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
            state: RunState::default(),
            clock,
            flushed_at: 0,
            last: 0,
            write_error: None,
        })
    }

    /// Sets an event's time to now, appends it, and returns that time.
    pub fn record(&mut self, event: &mut Event) -> u64 {
        event.time = self.clock.now();
        self.last = event.time;
        self.state.observe(event);
        let result = self.writer.append(event);
        self.store_write_error(result.map(|_| ()));
        event.time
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
        let result = self.writer.flush();
        self.store_write_error(result);
    }

    /// The latest write error, if there has been one.
    pub fn write_error(&self) -> Option<&io::Error> {
        self.write_error.as_ref()
    }

    /// Appends the end marker, at the time of the last event, and syncs the file.
    pub fn finish(mut self) -> io::Result<()> {
        // Ignore failure: the event stays buffered, and the sync retries it.
        let _ = self.writer.append(&Event::end(self.last));
        self.writer.sync()
    }

    fn store_write_error(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            self.write_error = Some(error);
        }
    }
}

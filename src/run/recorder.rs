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

/// How long an event may wait in memory before it is handed to the system, in nanoseconds.
const FLUSH_EVERY: u64 = 20_000_000;

/// Writes the history of a run.
pub struct Recorder {
    writer: HistoryWriter<File>,
    /// Sees every event.
    pub state: RunState,
    clock: Clock,
    flushed_at: u64,
    last: u64,
    trouble: Option<io::Error>,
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
            trouble: None,
        })
    }

    /// Stamps an event with the present time, appends it, and returns the time.
    pub fn record(&mut self, event: &mut Event) -> u64 {
        event.time = self.clock.now();
        self.last = event.time;
        self.state.observe(event);
        let result = self.writer.append(event);
        self.note(result.map(|_| ()));
        event.time
    }

    /// Hands events to the system if they have waited long enough.
    pub fn tick(&mut self) {
        if self.clock.now().saturating_sub(self.flushed_at) >= FLUSH_EVERY {
            self.flush();
        }
    }

    /// Hands all events so far to the system, so that whoever reads the file finds them.
    pub fn flush(&mut self) {
        self.flushed_at = self.clock.now();
        let result = self.writer.flush();
        self.note(result);
    }

    /// Whether the file could not be written at some time.
    pub fn trouble(&self) -> Option<&io::Error> {
        self.trouble.as_ref()
    }

    /// Ends the history, at the time of its last event, and writes everything to the disk.
    ///
    /// # Errors
    /// What the system said, now or, if it never recovered, earlier.
    pub fn finish(mut self) -> io::Result<()> {
        // Where it does not fit, the next flush tries again.
        let _ = self.writer.append(&Event::end(self.last));
        self.writer.sync()
    }

    fn note(&mut self, result: io::Result<()>) {
        if let Err(error) = result {
            self.trouble = Some(error);
        }
    }
}

//! Keeps the events of `schism up` in memory, in place of a history file.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, ready};

use history::Event;
use history::clock::Clock;
use tokio::sync::mpsc;

use dispatcher::state::RunState;

pub(super) struct EventLog(Arc<Mutex<Received>>);

struct Received {
    source: mpsc::UnboundedReceiver<Event>,
    clock: Clock,
    state: RunState,
    events: Vec<Event>,
}

impl EventLog {
    /// Timestamps the events and passes them to `state`, until their senders are gone.
    pub fn start(
        source: mpsc::UnboundedReceiver<Event>,
        clock: Clock,
        state: RunState,
    ) -> EventLog {
        let received = Arc::new(Mutex::new(Received {
            source,
            clock,
            state,
            events: Vec::new(),
        }));
        let log = EventLog(received.clone());
        tokio::spawn(poll_fn(move |context| {
            let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
            while let Some(event) = ready!(received.source.poll_recv(context)) {
                received.record(event);
            }
            Poll::Ready(())
        }));
        log
    }

    /// Every event that was sent before this call, except the leader samples.
    pub fn snapshot(&self) -> Vec<Event> {
        let mut received = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for _ in 0..received.source.len() {
            if let Ok(event) = received.source.try_recv() {
                received.record(event);
            }
        }
        received.events.clone()
    }
}

impl Received {
    fn record(&mut self, mut event: Event) {
        event.time = self.clock.now();
        self.state.observe(&event);
        // A cluster may run for days.
        if event.f != "leader" {
            self.events.push(event);
        }
    }
}

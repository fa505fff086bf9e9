//! Tracks the holder of each lock from the recorded events, so that faults can target it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use history::{Event, Kind, Lease, Meaning, Process};
use nemeses::Effect;
use serde_json::Value;
use tokio::sync::{oneshot, watch};

/// How long a fault waits for a holder to start a write.
const WRITE_WITHIN: Duration = Duration::from_secs(1);

/// The holders of all locks, shared by the recorder, the driver and the nemesis.
#[derive(Debug, Clone, Default)]
pub struct HolderTracker {
    state: Arc<Mutex<HolderState>>,
    /// The lease of the first grant in nanoseconds; 0 if the client reported none.
    granted_ttl: watch::Sender<Option<u64>>,
}

#[derive(Debug, Default)]
struct HolderState {
    locks: BTreeMap<String, Lock>,
    /// Faults that wait for a holder to start a write.
    waiting: Vec<WaitingFault>,
    /// The latest `acquire` or `renew` of each thread.
    requests: BTreeMap<usize, LeaseRequest>,
    grants: u64,
}

#[derive(Debug, Default)]
struct Lock {
    holder: Option<Holder>,
    /// The client nodes that have tried to acquire the lock.
    contenders: BTreeSet<String>,
}

#[derive(Debug)]
struct Holder {
    client: String,
    thread: usize,
    token: Value,
    ttl_ns: u64,
    /// When the last successful `acquire` or `renew` was invoked.
    renewed_ns: u64,
}

#[derive(Debug)]
struct LeaseRequest {
    process: Process,
    invoked_ns: u64,
    ttl_ns: Option<u64>,
}

/// A fault that is to start at a lock holder's write. If this is dropped, the fault waits for the
/// next write.
#[derive(Debug)]
pub struct WaitingFault {
    pub effect: Effect,
    start: oneshot::Sender<(String, Duration)>,
}

impl WaitingFault {
    /// Starts the fault on a client node after a delay.
    pub fn start(self, client: String, delay: Duration) {
        // The fault may have stopped waiting.
        let _ = self.start.send((client, delay));
    }
}

impl HolderState {
    /// The request that a reply completes; `None` if the thread has abandoned it for a newer one.
    fn request_completed_by(&self, thread: usize, reply: &Event) -> Option<&LeaseRequest> {
        self.requests
            .get(&thread)
            .filter(|request| request.process == reply.process)
    }

    /// The holders that faults should target: those of contended locks, if there are any.
    fn targetable_holders(&self) -> impl Iterator<Item = (&String, &Holder)> {
        let is_contended = |lock: &Lock| lock.contenders.len() > 1;
        let any_contended = self.locks.values().any(is_contended);
        let locks = self
            .locks
            .iter()
            .filter(move |(_, lock)| is_contended(lock) == any_contended);
        locks.filter_map(|(key, lock)| Some((key, lock.holder.as_ref()?)))
    }
}

impl HolderTracker {
    /// A client node that holds a lock.
    pub fn holder(&self) -> Option<String> {
        self.state()
            .targetable_holders()
            .next()
            .map(|(_, holder)| holder.client.clone())
    }

    /// The client nodes that have asked for a lock that another one holds.
    pub fn waiters(&self) -> Vec<String> {
        let state = self.state();
        let waiters = state.targetable_holders().flat_map(|(key, holder)| {
            let contenders = state.locks[key].contenders.iter();
            contenders.filter(|&client| *client != holder.client)
        });
        Vec::from_iter(BTreeSet::from_iter(waiters.cloned()))
    }

    /// Waits briefly for a holder to start a write, and returns its node.
    pub async fn holder_at_next_write(&self, effect: Effect) -> Option<String> {
        let mut write = std::pin::pin!(async {
            loop {
                let (start, started) = oneshot::channel();
                self.state().waiting.push(WaitingFault { effect, start });
                if let Ok(writer) = started.await {
                    return writer;
                }
            }
        });
        let grants = self.state().grants;
        let mut writer = tokio::time::timeout(WRITE_WITHIN, &mut write).await;
        // A new holder may not have had time for its first write.
        if writer.is_err() && self.state().grants > grants {
            writer = tokio::time::timeout(WRITE_WITHIN, write).await;
        }
        let (client, delay) = writer.ok()?;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        Some(client)
    }

    /// Waits for the first grant and returns its lease; 0 if the client reports none.
    pub async fn granted_ttl_ns(&self) -> u64 {
        let mut granted = self.granted_ttl.subscribe();
        granted
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|ttl| *ttl)
            .unwrap_or(0)
    }

    /// Forgets the locks of a client process that has exited.
    pub fn forget_client(&self, client: &str) {
        for lock in self.state().locks.values_mut() {
            lock.holder.take_if(|holder| holder.client == client);
        }
    }

    /// Takes the fault that is waiting to start at this write, if any. Also returns the earliest
    /// time at which the writer's lease may expire.
    pub fn take_waiting_fault(&self, client: &str, write: &Event) -> Option<(WaitingFault, u64)> {
        let mut state = self.state();
        state.waiting.retain(|fault| !fault.start.is_closed());
        if state.waiting.is_empty() {
            return None;
        }
        let key = key_of(write);
        let (_, holder) = state
            .targetable_holders()
            .find(|(held, holder)| **held == key && holder.is_same_acquisition(client, write))?;
        let expiry_ns = holder.renewed_ns.saturating_add(holder.ttl_ns);
        Some((state.waiting.remove(0), expiry_ns))
    }

    /// Updates the holders from a recorded event of a client thread. Returns whether the thread
    /// became a holder.
    pub fn observe(&self, client: &str, thread: usize, meaning: Meaning, event: &Event) -> bool {
        match (meaning, event.kind) {
            (Meaning::Acquire | Meaning::Renew, Kind::Invoke) => {
                self.observe_request(client, thread, meaning, event)
            }
            (Meaning::Acquire, Kind::Ok) if workloads::is_grant(&event.value) => {
                return self.observe_grant(client, thread, event);
            }
            (Meaning::Renew, Kind::Ok) => self.observe_renew(thread, event),
            (Meaning::Renew | Meaning::Guarded, Kind::Fail)
                if event.error.as_deref().is_some_and(workloads::is_loss) =>
            {
                self.clear_holder(client, event)
            }
            (Meaning::Release, Kind::Invoke) | (Meaning::Lost, _) => {
                self.clear_holder(client, event)
            }
            _ => {}
        }
        false
    }

    fn observe_request(&self, client: &str, thread: usize, meaning: Meaning, event: &Event) {
        let mut state = self.state();
        let request = LeaseRequest {
            process: event.process.clone(),
            invoked_ns: event.time,
            ttl_ns: ttl_ns(event),
        };
        state.requests.insert(thread, request);
        if meaning == Meaning::Acquire {
            let lock = state.locks.entry(key_of(event)).or_default();
            lock.contenders.insert(client.to_owned());
            lock.holder.take_if(|holder| holder.thread == thread);
        }
    }

    fn observe_grant(&self, client: &str, thread: usize, event: &Event) -> bool {
        let mut state = self.state();
        let Some(request) = state.request_completed_by(thread, event) else {
            return false;
        };
        let holder = Holder {
            client: client.to_owned(),
            thread,
            token: event.value["token"].clone(),
            ttl_ns: ttl_ns(event).or(request.ttl_ns).unwrap_or(u64::MAX),
            renewed_ns: request.invoked_ns,
        };
        state.locks.entry(key_of(event)).or_default().holder = Some(holder);
        state.grants += 1;
        if state.grants == 1 {
            self.granted_ttl
                .send_replace(Some(ttl_ns(event).unwrap_or(0)));
        }
        true
    }

    fn observe_renew(&self, thread: usize, event: &Event) {
        let mut state = self.state();
        if let Some(&LeaseRequest { invoked_ns, .. }) = state.request_completed_by(thread, event)
            && let Some(lock) = state.locks.get_mut(&key_of(event))
            && let Some(holder) = &mut lock.holder
            && holder.thread == thread
        {
            holder.renewed_ns = invoked_ns;
            holder.ttl_ns = ttl_ns(event).unwrap_or(holder.ttl_ns);
        }
    }

    fn clear_holder(&self, client: &str, event: &Event) {
        if let Some(lock) = self.state().locks.get_mut(&key_of(event)) {
            lock.holder
                .take_if(|holder| holder.is_same_acquisition(client, event));
        }
    }

    fn state(&self) -> MutexGuard<'_, HolderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holder {
    /// Whether a client's event belongs to this lock acquisition, and not to an earlier one.
    fn is_same_acquisition(&self, client: &str, event: &Event) -> bool {
        let token = &event.value["token"];
        self.client == client && (token.is_null() || *token == self.token)
    }
}

fn ttl_ns(event: &Event) -> Option<u64> {
    Lease::of_json(&event.value).map(Lease::ttl_ns)
}

fn key_of(event: &Event) -> String {
    event.key.as_ref().map(Value::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lock_event(kind: Kind, key: &str, token: u64, error: Option<&str>) -> Event {
        let mut event = Event::new(0, Process::Number(0), kind, "", json!({ "token": token }));
        event.key = Some(key.into());
        event.error = error.map(str::to_owned);
        event
    }

    /// A tracker in which c2 holds L1 while c3 waits for it, and c1 holds L0 uncontended.
    fn tracker_with_contended_lock() -> HolderTracker {
        let board = HolderTracker::default();
        for (client, thread, key) in [("c1", 0, "L0"), ("c2", 1, "L1"), ("c3", 2, "L1")] {
            let request = lock_event(Kind::Invoke, key, 0, None);
            board.observe(client, thread, Meaning::Acquire, &request);
        }
        board.observe(
            "c2",
            1,
            Meaning::Acquire,
            &lock_event(Kind::Ok, "L1", 5, None),
        );
        board.observe(
            "c1",
            0,
            Meaning::Acquire,
            &lock_event(Kind::Ok, "L0", 6, None),
        );
        board
    }

    #[test]
    fn holder_is_cleared_only_by_a_loss_of_its_current_token() {
        let board = tracker_with_contended_lock();
        for (token, error, holder) in [
            (5, "not-leader", Some("c2")),
            (4, "not-held", Some("c2")),
            (5, "not-held: expired", None),
        ] {
            let failure = lock_event(Kind::Fail, "L1", token, Some(error));
            board.observe("c2", 1, Meaning::Renew, &failure);
            assert_eq!(board.holder().as_deref(), holder, "{token} {error}");
        }
    }

    #[test]
    fn a_late_grant_does_not_replace_the_holder() {
        let board = tracker_with_contended_lock();
        let mut retry = lock_event(Kind::Invoke, "L1", 0, None);
        retry.process = Process::Number(5);
        board.observe("c3", 2, Meaning::Acquire, &retry);
        assert!(!board.observe(
            "c3",
            2,
            Meaning::Acquire,
            &lock_event(Kind::Ok, "L1", 4, None)
        ));
        assert_eq!(board.holder().as_deref(), Some("c2"));
    }

    #[tokio::test]
    async fn fault_starts_at_a_write_by_the_holder_of_a_contended_lock() {
        let board = tracker_with_contended_lock();
        let write = |client: &str, key, token| {
            let claimed =
                board.take_waiting_fault(client, &lock_event(Kind::Invoke, key, token, None));
            claimed
                .map(|(fault, _)| fault.start(client.to_owned(), Duration::ZERO))
                .is_some()
        };
        let (writer, started) = tokio::join!(board.holder_at_next_write(Effect::Frozen), async {
            [
                write("c1", "L0", 6),
                write("c3", "L1", 4),
                write("c2", "L1", 5),
                write("c2", "L1", 5),
            ]
        });
        assert_eq!(writer.as_deref(), Some("c2"));
        assert_eq!(started, [false, false, true, false]);
    }
}

//! A node's HTTP handlers. Each turns a request from [`crate::api`] into a command or a state
//! machine read, and the result into a response.

use crate::api::*;
use crate::handle::Handle;
use crate::machine::{Command, Machine, Outcome};
use crate::pending::Refusal;
use crate::web::{Answer, Call, Failure, Service, line, ok, stream};
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

const TTL_MS_MAX: u64 = 86_400_000;
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// The HTTP handlers of one node.
#[derive(Debug)]
pub struct Routes {
    /// The node.
    pub handle: Handle,
    /// The node's Raft id.
    pub id: u64,
    /// The names of all nodes, by Raft id.
    pub names: BTreeMap<u64, String>,
    /// The client addresses that are known, by Raft id.
    pub addresses: BTreeMap<u64, String>,
    /// Whether watches ignore the requested revision (`--watch-gap`).
    pub watch_gap: bool,
}

impl Service for Routes {
    async fn call(&self, call: Call) -> Result<Answer, Failure> {
        match call.path.as_str() {
            "/status" => ok(&self.status()),
            "/health" => self.health(),
            "/dump" => ok(&self.handle.look(Machine::dump)),
            "/kv/get" => self.read_register(call.parse()?).await,
            "/kv/put" => {
                let PutRequest { key, value } = call.parse()?;
                self.propose_and_respond(Command::Put { key, value }).await
            }
            "/kv/cas" => {
                let CasRequest { key, old, new } = call.parse()?;
                self.propose_and_respond(Command::Cas { key, old, new })
                    .await
            }
            "/session/open" => self.open_session(call.parse()?).await,
            "/session/renew" => {
                let SessionRequest { session } = call.parse()?;
                self.propose_and_respond(Command::Renew { session }).await
            }
            "/session/close" => {
                let SessionRequest { session } = call.parse()?;
                self.propose_and_respond(Command::Close { session }).await
            }
            "/lock/acquire" => {
                let AcquireRequest { key, session } = call.parse()?;
                self.acquire(key, session, Value::Null).await
            }
            "/leader/campaign" => {
                let request: CampaignRequest = call.parse()?;
                self.acquire(request.key, request.session, request.value)
                    .await
            }
            "/lock/release" | "/leader/resign" => {
                let ReleaseRequest {
                    key,
                    session,
                    token,
                } = call.parse()?;
                self.propose_and_respond(Command::Release {
                    key,
                    session,
                    token,
                })
                .await
            }
            "/lock/holder" | "/leader/observe" => self.read_holder(call.parse()?).await,
            "/set/add" => {
                let AddRequest { key, v } = call.parse()?;
                self.propose_and_respond(Command::Add { key, v }).await
            }
            "/set/read" => self.read_set(call.parse()?).await,
            "/ids/generate" => self.propose_and_respond(Command::GenerateId).await,
            "/watch" => self.start_watch(call.parse()?),
            _ => Err(Failure::definite(StatusCode::NOT_FOUND, "no-route")),
        }
    }
}

impl Routes {
    fn status(&self) -> Status {
        let status = self.handle.belief();
        Status {
            id: self.names.get(&self.id).cloned().unwrap_or_default(),
            role: status.role.to_string(),
            leader: status.leader.and_then(|id| self.names.get(&id).cloned()),
            term: status.term,
            commit: status.commit,
            applied: status.applied,
            last_index: status.last_index,
        }
    }

    fn health(&self) -> Result<Answer, Failure> {
        let status = self.handle.belief();
        if status.leader.is_some() && status.applied == status.commit && status.commit > 0 {
            return ok(&self.status());
        }
        let failure = Failure::definite(StatusCode::SERVICE_UNAVAILABLE, "unavailable");
        Err(failure.with("no leader is known, or the log is not applied"))
    }

    async fn read_register(&self, request: GetRequest) -> Result<Answer, Failure> {
        self.await_read_barrier(!request.serializable).await?;
        ok(&self.handle.look(|machine| machine.get(&request.key)))
    }

    async fn read_holder(&self, request: HolderRequest) -> Result<Answer, Failure> {
        self.await_read_barrier(!request.serializable).await?;
        ok(&HolderResponse {
            holder: self.handle.look(|machine| machine.holder(&request.key)),
        })
    }

    async fn read_set(&self, request: SetReadRequest) -> Result<Answer, Failure> {
        self.await_read_barrier(!request.local).await?;
        ok(&self.handle.look(|machine| SetReadResponse {
            values: machine.set(&request.key),
            applied: machine.applied(),
        }))
    }

    async fn open_session(&self, request: OpenRequest) -> Result<Answer, Failure> {
        let ttl_ms = request.ttl_ms;
        if !(1..=TTL_MS_MAX).contains(&ttl_ms) {
            return Err(Failure::bad_request(format!(
                "ttl_ms must be 1 to {TTL_MS_MAX}"
            )));
        }
        self.propose_and_respond(Command::Open { ttl_ms }).await
    }

    /// If `linearizable`, waits until this node has applied every acknowledged write.
    async fn await_read_barrier(&self, linearizable: bool) -> Result<(), Failure> {
        if linearizable {
            let confirmed = self.handle.confirm().await;
            confirmed.map_err(|refusal| self.refusal_response(refusal))?;
        }
        Ok(())
    }

    async fn propose_and_respond(&self, command: Command) -> Result<Answer, Failure> {
        let outcome = self
            .handle
            .write(command)
            .await
            .map_err(|refusal| self.refusal_response(refusal))?;
        let conflict = |error| Failure::definite(StatusCode::CONFLICT, error);
        match outcome {
            Outcome::Written(revision) => ok(&Written { revision }),
            Outcome::Opened { session, ttl_ms } => ok(&Opened { session, ttl_ms }),
            Outcome::Renewed { ttl_ms } => ok(&Renewed { ttl_ms }),
            Outcome::Done | Outcome::Void => ok(&Done {}),
            Outcome::Granted(token) => ok(&Granted { token }),
            Outcome::Id(id) => ok(&Id { id }),
            Outcome::NoSession => Err(Failure::definite(StatusCode::NOT_FOUND, "no-session")),
            Outcome::NotHolder => Err(conflict("not-holder")),
            Outcome::Mismatch(actual) => {
                let mut failure = conflict("mismatch");
                failure.body.actual = Some(actual);
                Err(failure)
            }
            Outcome::Held(holder) => {
                let mut failure = conflict("held");
                failure.body.holder = Some(holder);
                Err(failure)
            }
        }
    }

    async fn acquire(&self, key: String, session: u64, value: Value) -> Result<Answer, Failure> {
        self.propose_and_respond(Command::Acquire {
            key,
            session,
            value,
            minted: None,
        })
        .await
    }

    fn refusal_response(&self, refusal: Refusal) -> Failure {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        match refusal {
            Refusal::NotLeader(leader) => {
                let mut failure = Failure::definite(StatusCode::MISDIRECTED_REQUEST, "not-leader");
                failure.body.leader = leader.and_then(|id| self.names.get(&id).cloned());
                failure.body.addr = leader.and_then(|id| self.addresses.get(&id).cloned());
                failure
            }
            Refusal::Unavailable(why) => Failure::definite(unavailable, "unavailable").with(why),
            Refusal::Superseded => Failure::definite(unavailable, "superseded")
                .with("another leader's entry replaced it in the log"),
            Refusal::Unknown => {
                let mut failure = Failure::definite(unavailable, "unknown");
                failure.body.definite = false;
                failure.with("the write was proposed, but its outcome is unknown")
            }
        }
    }

    fn start_watch(&self, request: WatchRequest) -> Result<Answer, Failure> {
        let applied = self.handle.look(Machine::applied);
        let from = match request.from_revision {
            // Seeded bug `--watch-gap`: events written before the watch was resumed are skipped.
            Some(_) if self.watch_gap => applied + 1,
            Some(from) => from,
            None => applied + 1,
        };
        let (lines, body) = mpsc::channel(16);
        tokio::spawn(stream_events(self.handle.clone(), request.key, from, lines));
        stream(body)
    }
}

/// Streams events from a revision until the client disconnects. Each batch is read from the
/// revision after the previous batch, so there are no gaps.
async fn stream_events(
    handle: Handle,
    key: Option<String>,
    mut from: u64,
    lines: mpsc::Sender<Bytes>,
) {
    let mut statuses = handle.beliefs();
    let mut idle = true;
    loop {
        let seen = statuses.borrow_and_update().applied;
        let read =
            |machine: &Machine| (machine.events_from(key.as_deref(), from), machine.applied());
        let (events, applied) = handle.look(read);
        let events = match events {
            Ok(events) => events,
            Err(oldest) => {
                let last = WatchLine::Compacted {
                    error: "compacted".to_owned(),
                    oldest,
                };
                let _ = lines.send(line(&last)).await;
                return;
            }
        };
        idle &= events.is_empty();
        for event in events {
            if lines.send(line(&WatchLine::Event(event))).await.is_err() {
                return;
            }
        }
        from = from.max(applied + 1);
        if idle
            && lines
                .send(line(&WatchLine::Progress { progress: from - 1 }))
                .await
                .is_err()
        {
            return;
        }
        let advanced = statuses.wait_for(|status| status.applied > seen);
        match timeout(PROGRESS_EVERY, advanced).await {
            Ok(Ok(_)) => idle = false,
            Ok(Err(_)) => return,
            Err(_) => idle = true,
        }
    }
}

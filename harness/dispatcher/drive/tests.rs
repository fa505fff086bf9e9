//! Tests the driver against clients that violate the protocol, crash, or never respond.

use std::collections::VecDeque;

use history::{Header, History};
use systems::protocol::Request;
use systems::transport::{Message, Transport};
use workloads::generator::{Generator, op};

use super::*;

/// A fake client process at the far end of a link.
struct FakeClient {
    invocations: mpsc::UnboundedReceiver<Vec<u8>>,
    output: mpsc::Sender<(usize, FromClient)>,
    waiting: VecDeque<(u64, String)>,
}

impl FakeClient {
    async fn next_request_id(&mut self) -> u64 {
        self.next_request().await.0
    }

    /// The id and function of the next request.
    async fn next_request(&mut self) -> (u64, String) {
        loop {
            if let Some(request) = self.waiting.pop_front() {
                return request;
            }
            let lines = self.invocations.recv().await.expect("the driver runs");
            for line in lines.split(|&byte| byte == b'\n') {
                if let Ok(Request::Invoke(invoke)) = Request::parse(line) {
                    self.waiting.push_back((invoke.id, invoke.f.into_owned()));
                }
            }
        }
    }

    async fn send_output(&self, text: &str) {
        let bytes = bytes::Bytes::copy_from_slice(text.as_bytes());
        let _ = self.output.send((0, FromClient::Bytes(bytes))).await;
    }

    async fn reply_ok(&self, id: u64) {
        self.send_output(&format!("{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n"))
            .await;
    }

    async fn reply_to_next(&mut self) {
        let id = self.next_request_id().await;
        self.reply_ok(id).await;
    }

    async fn close(&self) {
        let _ = self.output.send((0, FromClient::Closed)).await;
    }
}

fn client_link(out: mpsc::UnboundedSender<Vec<u8>>) -> ClientLink {
    let mut transport = Transport::default();
    transport.receive(b"{\"x\":\"hello\",\"client\":\"c\",\"can\":[],\"max_in_flight\":1}\n");
    let Some(Ok(Message::Hello(hello))) = transport.next_message() else {
        panic!("no handshake");
    };
    ClientLink {
        name: "c1".to_owned(),
        hello,
        transport,
        out,
        is_dead: false,
    }
}

fn pause_event(verified: bool) -> Event {
    let value = serde_json::json!({ "id": 1, "phase": "begin", "target": "c1", "programs": "frozen", "verified": verified });
    Event::new(0, Process::nemesis(), Kind::Info, "freeze", value)
}

/// A driver with one single-threaded client, and the resources that must outlive it.
struct Fixture {
    driver: Driver,
    dir: tempfile::TempDir,
    events: mpsc::UnboundedSender<Event>,
}

impl Fixture {
    /// Creates a driver and its fake client. `op_timeout` is in nanoseconds.
    fn new(op_timeout: u64) -> (Fixture, FakeClient) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let clock = Clock::start();
        let (out, invocations) = mpsc::unbounded_channel();
        let (output, incoming) = mpsc::channel(8);
        let (events, external) = mpsc::unbounded_channel();
        let header = Header::new("register", &[]);
        let driver = Driver::new(Setup {
            clock,
            recorder: Recorder::create(&path, &header, clock).unwrap(),
            clients: vec![client_link(out)],
            incoming,
            external,
            threads: 1,
            servers: Vec::new(),
            op_timeout,
            interceptor: None,
            ok: Arc::default(),
        });
        let fixture = Fixture {
            driver,
            dir,
            events,
        };
        let waiting = VecDeque::new();
        (
            fixture,
            FakeClient {
                invocations,
                output,
                waiting,
            },
        )
    }

    /// Runs a generator concurrently with `client`, and returns the statistics and the history.
    async fn run(
        mut self,
        generator: Box<dyn Generator>,
        client: impl Future,
    ) -> (DriveStats, History) {
        let (_never, mut cancel) = watch::channel(false);
        tokio::join!(self.driver.run(generator, &mut cancel), client);
        self.finish()
    }

    fn finish(self) -> (DriveStats, History) {
        let (recorder, stats, _) = self.driver.finish();
        recorder.finish().unwrap();
        let read = history::read_path(&self.dir.path().join("history.jsonl")).unwrap();
        (stats, read.history)
    }
}

/// Drives a generator against a fake client with this behaviour.
async fn drive_fake_client(
    generator: impl Generator + Clone + 'static,
    client: impl AsyncFnOnce(&mut FakeClient),
) -> (DriveStats, History) {
    let (fixture, mut fake) = Fixture::new(100_000_000);
    let generator = generator.time_limit(20_000_000_000).boxed();
    fixture.run(generator, client(&mut fake)).await
}

fn repeated_reads(count: u64) -> impl Generator + Clone + 'static {
    op("read").repeat().limit(count)
}

/// The kind and error of each completion, in order.
fn completion_summaries(history: &History) -> Vec<String> {
    let events = history.events();
    let ends = events.filter(|event| event.kind() != Kind::Invoke && !event.is_observer());
    ends.map(|event| match event.error() {
        Some(error) => format!("{:?}: {error}", event.kind()),
        None => format!("{:?}", event.kind()),
    })
    .collect()
}

const OK: &str = "Ok";

#[tokio::test]
async fn conforming_client_has_no_protocol_errors() {
    let (stats, history) = drive_fake_client(repeated_reads(3), async |client| {
        for _ in 0..3 {
            client.reply_to_next().await;
        }
    })
    .await;
    assert_eq!((history.ops().count(), stats.ok, stats.late), (3, 3, 0));
    assert_eq!(stats.protocol_errors, [""; 0]);
    assert_eq!(completion_summaries(&history), [OK, OK, OK]);
    assert!(history.ops().all(|op| op.output().is_some()));
}

#[tokio::test]
async fn responses_may_be_split_or_batched() {
    let (stats, history) = drive_fake_client(repeated_reads(2), async |client| {
        let id = client.next_request_id().await;
        let line = format!("{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n");
        let (first, second) = line.split_at(7);
        client.send_output(first).await;
        client.send_output(second).await;
        let id = client.next_request_id().await;
        let event = r#"{"x":"event","f":"notice","value":null}"#;
        client
            .send_output(&format!(
                "{event}\n{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n"
            ))
            .await;
    })
    .await;
    assert_eq!(stats.protocol_errors, [""; 0]);
    assert_eq!(completion_summaries(&history), [OK, "Info", OK]);
}

#[tokio::test]
async fn duplicate_response_is_a_protocol_error() {
    let (stats, history) = drive_fake_client(repeated_reads(2), async |client| {
        let id = client.next_request_id().await;
        client.reply_ok(id).await;
        client.reply_ok(id).await;
        client.reply_to_next().await;
    })
    .await;
    assert_eq!(
        stats.protocol_errors,
        ["client c1: a response to id 0, which is not pending"]
    );
    assert_eq!(completion_summaries(&history), [OK, OK]);
}

#[tokio::test]
async fn response_to_an_unknown_id_is_a_protocol_error() {
    let (stats, history) = drive_fake_client(repeated_reads(1), async |client| {
        let id = client.next_request_id().await;
        client.reply_ok(4711).await;
        client.reply_ok(id).await;
    })
    .await;
    assert_eq!(
        stats.protocol_errors,
        ["client c1: a response to id 4711, which is not pending"]
    );
    assert_eq!(completion_summaries(&history), [OK]);
}

#[tokio::test]
async fn garbage_is_a_protocol_error_and_its_operation_stays_indeterminate() {
    let (stats, history) = drive_fake_client(repeated_reads(2), async |client| {
        client.next_request_id().await;
        client.send_output("panicked at src/main.rs:3\n").await;
        client.reply_to_next().await;
    })
    .await;
    assert_eq!(stats.protocol_errors.len(), 1);
    assert!(
        stats.protocol_errors[0].contains("panicked"),
        "{:?}",
        stats.protocol_errors
    );
    assert_eq!(completion_summaries(&history), [OK, "Info: no answer"]);
    // After an indeterminate operation its process is not used again.
    let processes: Vec<_> = history
        .events()
        .filter(|event| event.kind() == Kind::Invoke)
        .map(|event| event.process().clone())
        .collect();
    assert_eq!(processes, [Process::Number(0), Process::Number(1)]);
}

#[tokio::test]
async fn a_late_reply_completes_its_operation() {
    let (stats, history) = drive_fake_client(repeated_reads(2), async |client| {
        let late = client.next_request_id().await;
        let id = client.next_request_id().await;
        client.reply_ok(late).await;
        client.reply_ok(id).await;
    })
    .await;
    assert_eq!((stats.late, stats.ok), (1, 2));
    assert_eq!(stats.protocol_errors, [""; 0]);
    assert_eq!(completion_summaries(&history), [OK, OK]);
    assert!(history.ops().all(history::Op::is_ok));
}

#[tokio::test]
async fn an_operation_does_not_time_out_while_its_client_is_paused() {
    let (mut fixture, mut fake) = Fixture::new(1);
    fixture.driver.record_external_event(pause_event(true));
    let client = async {
        let id = fake.next_request_id().await;
        tokio::time::sleep(Duration::from_nanos(2 * RESPONSE_SLACK)).await;
        fake.reply_ok(id).await;
    };
    let (stats, _) = fixture.run(repeated_reads(1).boxed(), client).await;
    assert_eq!((stats.ok, stats.late), (1, 0));
}

#[tokio::test]
async fn client_exit_makes_open_operations_indeterminate_and_fails_later_ones_after_a_delay() {
    let (stats, history) = drive_fake_client(repeated_reads(3), async |client| {
        client.next_request_id().await;
        client.close().await;
    })
    .await;
    assert_eq!(stats.protocol_errors, [""; 0]);
    let dead = "Fail: client is dead";
    assert_eq!(
        completion_summaries(&history),
        ["Info: client died", dead, dead]
    );
    assert!(
        history.end() >= 2 * DEAD_CLIENT_DELAY,
        "operations on a dead client must be rate-limited"
    );
}

#[tokio::test]
async fn cancellation_makes_open_operations_indeterminate_immediately() {
    let (mut fixture, mut fake) = Fixture::new(3_600_000_000_000);
    let (sink, mut cancel) = watch::channel(false);
    tokio::join!(fixture.driver.run(op("read").boxed(), &mut cancel), async {
        fake.next_request_id().await;
        sink.send(true).unwrap();
    });
    let (stats, history) = fixture.finish();
    assert!(stats.cancelled);
    assert_eq!(completion_summaries(&history), ["Info: cancelled"]);
}

#[tokio::test]
async fn a_restarted_client_gets_new_ids_and_process_numbers() {
    let (stats, history) = drive_fake_client(repeated_reads(2), async |client| {
        let old = client.next_request_id().await;
        let (out, invocations) = mpsc::unbounded_channel();
        client.invocations = invocations;
        let restarted = FromClient::Restarted(Box::new(client_link(out)));
        client.output.send((0, restarted)).await.unwrap();
        let id = client.next_request_id().await;
        assert!(id > old);
        client.reply_ok(id).await;
    })
    .await;
    assert_eq!(stats.protocol_errors, [""; 0]);
    assert_eq!(completion_summaries(&history), ["Info: client died", OK]);
    let last = history.ops().next_back().unwrap();
    assert_eq!(*last.invoke.process(), Process::Number(1));
}

/// Stops the first operation at a barrier.
struct BarrierOnFirstOp(Option<Barrier>);

impl Interceptor for BarrierOnFirstOp {
    fn extra_time_ns(&self) -> u64 {
        0
    }

    fn needs_barrier(&self, _: &ClientLink) -> bool {
        true
    }

    fn on_invoke(&mut self, _: &ClientLink, _: &Event) -> Delivery {
        self.0.take().map_or(Delivery::Normal, Delivery::AtBarrier)
    }

    fn on_success(&mut self, _: &str, _: &mut Value) -> Result<(), &'static str> {
        Ok(())
    }
}

impl Fixture {
    /// Stops the first operation at a barrier, and sends the nemesis `event` when it gets there.
    fn set_barrier(&mut self, until_ns: u64, event: Option<Event>) {
        let events = self.events.clone();
        let steps = BarrierSteps {
            before: "before",
            after: "after",
        };
        let barrier = Barrier::new(until_ns, Some(steps), move || {
            if let Some(event) = event {
                events.send(event).unwrap();
            }
        });
        self.driver.interceptor = Some(Box::new(BarrierOnFirstOp(Some(barrier))));
    }
}

#[tokio::test]
async fn operation_resumes_from_its_barrier_only_after_a_verified_pause() {
    for (until_ns, event, second) in [
        (u64::MAX, Some(pause_event(true)), "after"),
        (u64::MAX, Some(pause_event(false)), "read"),
        (50_000_000, None, "read"),
    ] {
        let (mut fixture, mut fake) = Fixture::new(3_600_000_000_000);
        fixture.set_barrier(until_ns, event);
        let client = async {
            for expected in ["before", second] {
                let (id, f) = fake.next_request().await;
                assert_eq!(f, expected);
                fake.reply_ok(id).await;
            }
        };
        let (stats, history) = fixture.run(repeated_reads(1).boxed(), client).await;
        assert_eq!((history.ops().count(), stats.ok), (1, 1));
    }
}

#[tokio::test]
async fn operation_that_reaches_its_barrier_after_timing_out_fails() {
    let (mut fixture, mut fake) = Fixture::new(1);
    fixture.set_barrier(u64::MAX, None);
    let client = async {
        for id in [fake.next_request_id().await, fake.next_request_id().await] {
            fake.reply_ok(id).await;
        }
    };
    let (_, history) = fixture.run(repeated_reads(2).boxed(), client).await;
    assert_eq!(completion_summaries(&history), ["Fail: client-blocked", OK]);
}

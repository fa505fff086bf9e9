//! Tests the driver against clients that violate the protocol, crash, or never respond.

use std::collections::VecDeque;

use history::{Header, History};
use systems::protocol::Request;
use systems::transport::{Message, Transport};
use workloads::generator::{Generator, op};

use super::*;

/// The far end of a link, in the place of a client program.
struct Fake {
    invocations: mpsc::UnboundedReceiver<Vec<u8>>,
    answers: mpsc::Sender<(usize, FromClient)>,
    waiting: VecDeque<(u64, String)>,
}

impl Fake {
    /// The id of the next operation that it is asked to do.
    async fn asked(&mut self) -> u64 {
        self.request().await.0
    }

    /// The id and function of the next request.
    async fn request(&mut self) -> (u64, String) {
        loop {
            if let Some(request) = self.waiting.pop_front() {
                return request;
            }
            let lines = self.invocations.recv().await.expect("the driver goes on");
            for line in lines.split(|&byte| byte == b'\n') {
                if let Ok(Request::Invoke(invoke)) = Request::parse(line) {
                    self.waiting.push_back((invoke.id, invoke.f.into_owned()));
                }
            }
        }
    }

    async fn say(&self, text: &str) {
        let bytes = bytes::Bytes::copy_from_slice(text.as_bytes());
        let _ = self.answers.send((0, FromClient::Bytes(bytes))).await;
    }

    async fn answer(&self, id: u64) {
        self.say(&format!("{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n"))
            .await;
    }

    async fn close(&self) {
        let _ = self.answers.send((0, FromClient::Closed)).await;
    }
}

fn link(out: mpsc::UnboundedSender<Vec<u8>>) -> ClientLink {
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

fn pause(verified: bool) -> Event {
    let value = serde_json::json!({ "id": 1, "phase": "begin", "target": "c1", "programs": "frozen", "verified": verified });
    Event::new(0, Process::nemesis(), Kind::Info, "freeze", value)
}

/// A driver with one client of one thread, and all that must live as long as it.
struct Bench {
    driver: Driver,
    dir: tempfile::TempDir,
    events: mpsc::UnboundedSender<Event>,
}

impl Bench {
    /// `op_timeout` in nanoseconds.
    fn new(op_timeout: u64) -> (Bench, Fake) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.jsonl");
        let clock = Clock::start();
        let (out, invocations) = mpsc::unbounded_channel();
        let (answers, incoming) = mpsc::channel(8);
        let (events, outside) = mpsc::unbounded_channel();
        let header = Header::new("register", &[]);
        let driver = Driver::new(Setup {
            clock,
            recorder: Recorder::create(&path, &header, clock).unwrap(),
            clients: vec![link(out)],
            incoming,
            outside,
            threads: 1,
            servers: Vec::new(),
            op_timeout,
            interceptor: None,
            ok: Arc::default(),
        });
        let bench = Bench {
            driver,
            dir,
            events,
        };
        let waiting = VecDeque::new();
        (
            bench,
            Fake {
                invocations,
                answers,
                waiting,
            },
        )
    }

    fn finish(self) -> (DriveStats, History) {
        let (recorder, driven) = self.driver.finish();
        recorder.finish().unwrap();
        let read = history::read_path(&self.dir.path().join("history.jsonl")).unwrap();
        (driven, read.history)
    }
}

/// Drives a generator against a client that behaves like this.
async fn driven_by(
    generator: impl Generator + Clone + 'static,
    client: impl AsyncFnOnce(&mut Fake),
) -> (DriveStats, History) {
    let (mut bench, mut fake) = Bench::new(100_000_000);
    let (_never, mut cancel) = watch::channel(false);
    let generator = generator.time_limit(20_000_000_000).boxed();
    tokio::join!(bench.driver.run(generator, &mut cancel), client(&mut fake));
    bench.finish()
}

fn reads(count: u64) -> impl Generator + Clone + 'static {
    op("read").repeat().limit(count)
}

/// What became of the operations, in order.
fn completions(history: &History) -> Vec<(Kind, Option<String>)> {
    let ends = history
        .events()
        .filter(|event| event.kind() != Kind::Invoke && !event.is_observer());
    ends.map(|event| (event.kind(), event.error().map(str::to_owned)))
        .collect()
}

fn ended(kind: Kind, error: &str) -> (Kind, Option<String>) {
    (kind, Some(error.to_owned()))
}

const OK: (Kind, Option<String>) = (Kind::Ok, None);

#[tokio::test]
async fn a_client_that_keeps_the_protocol_has_no_faults() {
    let (driven, history) = driven_by(reads(3), async |client| {
        for _ in 0..3 {
            let id = client.asked().await;
            client.answer(id).await;
        }
    })
    .await;
    assert_eq!((history.ops().count(), driven.ok, driven.late), (3, 3, 0));
    assert_eq!(driven.protocol_errors, [""; 0]);
    assert_eq!(completions(&history), [OK, OK, OK]);
    assert!(history.ops().all(|op| op.output().is_some()));
}

#[tokio::test]
async fn an_answer_may_come_in_pieces_and_several_in_one() {
    let (driven, history) = driven_by(reads(2), async |client| {
        let id = client.asked().await;
        let line = format!("{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n");
        let (first, second) = line.split_at(7);
        client.say(first).await;
        client.say(second).await;
        let id = client.asked().await;
        let event = r#"{"x":"event","f":"notice","value":null}"#;
        client
            .say(&format!(
                "{event}\n{{\"x\":\"ok\",\"id\":{id},\"value\":1}}\n"
            ))
            .await;
    })
    .await;
    assert_eq!(driven.protocol_errors, [""; 0]);
    assert_eq!(completions(&history), [OK, (Kind::Info, None), OK]);
}

#[tokio::test]
async fn an_id_that_is_answered_twice_is_a_fault() {
    let (driven, history) = driven_by(reads(2), async |client| {
        let id = client.asked().await;
        client.answer(id).await;
        client.answer(id).await;
        let id = client.asked().await;
        client.answer(id).await;
    })
    .await;
    assert_eq!(
        driven.protocol_errors,
        ["client c1: a response to id 0, which is not pending"]
    );
    assert_eq!(completions(&history), [OK, OK]);
}

#[tokio::test]
async fn an_id_that_was_never_asked_is_a_fault() {
    let (driven, history) = driven_by(reads(1), async |client| {
        let id = client.asked().await;
        client.answer(4711).await;
        client.answer(id).await;
    })
    .await;
    assert_eq!(
        driven.protocol_errors,
        ["client c1: a response to id 4711, which is not pending"]
    );
    assert_eq!(completions(&history), [OK]);
}

#[tokio::test]
async fn garbage_is_a_fault_and_its_operation_stays_indeterminate() {
    let (driven, history) = driven_by(reads(2), async |client| {
        client.asked().await;
        client.say("panicked at src/main.rs:3\n").await;
        let id = client.asked().await;
        client.answer(id).await;
    })
    .await;
    assert_eq!(driven.protocol_errors.len(), 1);
    assert!(
        driven.protocol_errors[0].contains("panicked"),
        "{:?}",
        driven.protocol_errors
    );
    assert_eq!(completions(&history), [OK, ended(Kind::Info, "no answer")]);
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
    let (driven, history) = driven_by(reads(2), async |client| {
        let late = client.asked().await;
        let id = client.asked().await;
        client.answer(late).await;
        client.answer(id).await;
    })
    .await;
    assert_eq!((driven.late, driven.ok), (1, 2));
    assert_eq!(driven.protocol_errors, [""; 0]);
    assert_eq!(completions(&history), [OK, OK]);
    assert!(history.ops().all(history::Op::is_ok));
}

#[tokio::test]
async fn an_operation_does_not_time_out_while_its_client_is_paused() {
    let (mut bench, mut fake) = Bench::new(1);
    bench.driver.record_outside(pause(true));
    let (_never, mut cancel) = watch::channel(false);
    tokio::join!(bench.driver.run(reads(1).boxed(), &mut cancel), async {
        let id = fake.asked().await;
        tokio::time::sleep(Duration::from_nanos(2 * ANSWER_SLACK)).await;
        fake.answer(id).await;
    });
    let (driven, _) = bench.finish();
    assert_eq!((driven.ok, driven.late), (1, 0));
}

#[tokio::test]
async fn what_is_open_when_a_client_closes_is_indeterminate_and_the_rest_fails_slowly() {
    let (driven, history) = driven_by(reads(3), async |client| {
        client.asked().await;
        client.close().await;
    })
    .await;
    assert_eq!(driven.protocol_errors, [""; 0]);
    let dead = ended(Kind::Fail, "client is dead");
    assert_eq!(
        completions(&history),
        [ended(Kind::Info, "client died"), dead.clone(), dead]
    );
    assert!(
        history.end() >= 2 * DEAD_PAUSE,
        "a dead client was asked as fast as it goes"
    );
}

#[tokio::test]
async fn a_drive_that_is_cancelled_ends_at_once_with_what_is_open_indeterminate() {
    let (mut bench, mut fake) = Bench::new(3_600_000_000_000);
    let (sink, mut cancel) = watch::channel(false);
    tokio::join!(bench.driver.run(op("read").boxed(), &mut cancel), async {
        fake.asked().await;
        sink.send(true).unwrap();
    });
    let (driven, history) = bench.finish();
    assert!(driven.cancelled);
    assert_eq!(completions(&history), [ended(Kind::Info, "cancelled")]);
}

#[tokio::test]
async fn a_restarted_client_gets_new_ids_and_process_numbers() {
    let (driven, history) = driven_by(reads(2), async |client| {
        let old = client.asked().await;
        let (out, invocations) = mpsc::unbounded_channel();
        client.invocations = invocations;
        let restarted = FromClient::Restarted(Box::new(link(out)));
        client.answers.send((0, restarted)).await.unwrap();
        let id = client.asked().await;
        assert!(id > old);
        client.answer(id).await;
    })
    .await;
    assert_eq!(driven.protocol_errors, [""; 0]);
    assert_eq!(
        completions(&history),
        [ended(Kind::Info, "client died"), OK]
    );
    let last = history.ops().next_back().unwrap();
    assert_eq!(*last.invoke.process(), Process::Number(1));
}

/// Stops the first operation at a barrier.
struct StopFirst(Option<Barrier>);

impl Interceptor for StopFirst {
    fn extra_time_ns(&self) -> u64 {
        0
    }

    fn needs_barrier(&self, _: &ClientLink) -> bool {
        true
    }

    fn invoked(&mut self, _: &ClientLink, _: &Event) -> Delivery {
        self.0.take().map_or(Delivery::Normal, Delivery::AtBarrier)
    }

    fn succeeded(&mut self, _: &str, _: &mut Value) -> Result<(), &'static str> {
        Ok(())
    }
}

impl Bench {
    /// Sets a barrier, at which the nemesis reports `event`.
    fn set_barrier(&mut self, until_ns: u64, event: Option<Event>) {
        let events = self.events.clone();
        let steps = Steps {
            before: "before",
            after: "after",
        };
        let barrier = Barrier::new(until_ns, Some(steps), move || {
            if let Some(event) = event {
                events.send(event).unwrap();
            }
        });
        self.driver.interceptor = Some(Box::new(StopFirst(Some(barrier))));
    }
}

#[tokio::test]
async fn only_a_verified_pause_continues_from_the_barrier() {
    for (until_ns, event, second) in [
        (u64::MAX, Some(pause(true)), "after"),
        (u64::MAX, Some(pause(false)), "read"),
        (50_000_000, None, "read"),
    ] {
        let (mut bench, mut fake) = Bench::new(3_600_000_000_000);
        bench.set_barrier(until_ns, event);
        let (_never, mut cancel) = watch::channel(false);
        tokio::join!(bench.driver.run(reads(1).boxed(), &mut cancel), async {
            for expected in ["before", second] {
                let (id, f) = fake.request().await;
                assert_eq!(f, expected);
                fake.answer(id).await;
            }
        });
        let (driven, history) = bench.finish();
        assert_eq!((history.ops().count(), driven.ok), (1, 1));
    }
}

#[tokio::test]
async fn a_late_arrival_at_the_barrier_is_not_a_success() {
    let (mut bench, mut fake) = Bench::new(1);
    bench.set_barrier(u64::MAX, None);
    let (_never, mut cancel) = watch::channel(false);
    tokio::join!(bench.driver.run(reads(2).boxed(), &mut cancel), async {
        for id in [fake.asked().await, fake.asked().await] {
            fake.answer(id).await;
        }
    });
    let (_, history) = bench.finish();
    assert_eq!(
        completions(&history),
        [ended(Kind::Fail, "client-blocked"), OK]
    );
}

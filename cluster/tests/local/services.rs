//! Tests of the agent's service, file and connection requests.

use std::net::SocketAddr;
use std::time::Duration;

use cluster::{
    Error, Exit, FreezeMethod, LinkPolicy, NodeEvent, NodeEventKind, Pipe, RefusalKind, ServiceSpec,
};

use crate::support::{TestCluster, program, shell, wait_until, with_timeout};

/// A service that grows a file as fast as it can, and a child that does the same to another.
const BUSY: &str = "(while :; do echo x >> child; done) & while :; do echo x >> parent; done";

fn file_len(fixture: &TestCluster, file: &str) -> u64 {
    std::fs::metadata(fixture.dir.path().join("n1").join(file)).map_or(0, |meta| meta.len())
}

pub(crate) async fn start_freeze_thaw_kill() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let pid = n1.start(&shell("busy", BUSY)).await.expect("started");
    wait_until("progress", || async {
        file_len(&fixture, "child") > 0 && file_len(&fixture, "parent") > 0
    })
    .await;

    let frozen = n1.freeze("busy").await.expect("frozen");
    assert_eq!(frozen.method, FreezeMethod::Sigstop);
    assert!(frozen.asked_ns <= frozen.at_ns);
    assert_eq!(frozen.processes.len(), 2);
    assert_eq!(frozen.processes[0].pid, pid);
    assert!(
        frozen.processes.iter().all(|process| process.state == 'T'),
        "{frozen:?}"
    );
    let before = (file_len(&fixture, "parent"), file_len(&fixture, "child"));
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(
        before,
        (file_len(&fixture, "parent"), file_len(&fixture, "child")),
        "it ran while frozen"
    );

    let thawed = n1.thaw("busy").await.expect("thawed");
    assert!(
        thawed.processes.iter().all(|process| process.state != 'T'),
        "{thawed:?}"
    );
    wait_until("progress", || async {
        file_len(&fixture, "child") > before.1 && file_len(&fixture, "parent") > before.0
    })
    .await;

    // SIGKILL must also work on paused processes.
    n1.freeze("busy").await.expect("frozen again");
    let killed = n1.kill("busy", libc::SIGKILL).await.expect("killed");
    assert!(killed.gone);
    assert_eq!(killed.processes.len(), 2);
    assert_eq!(n1.processes("busy").await.expect("a list"), []);

    // The name can be reused at once.
    let again = n1.start(&shell("busy", BUSY)).await.expect("started again");
    let listed = n1.processes("busy").await.expect("a list");
    assert_eq!(listed[0].pid, again);
    assert!(
        !killed.processes.contains(&listed[0]),
        "the old process still runs"
    );
    fixture.destroy().await;
}

async fn next_exit(events: &mut cluster::Events) -> (String, Exit) {
    loop {
        let NodeEvent { node, kind } = with_timeout("an event", events.next())
            .await
            .expect("an event");
        assert_eq!(node, "n1");
        if let NodeEventKind::ServiceExit { service, exit, .. } = kind {
            return (service, exit);
        }
    }
}

pub(crate) async fn exits_and_logs_are_reported() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let mut events = fixture.cluster.events();
    n1.start(&shell(
        "seven",
        "echo to stdout; echo to stderr >&2; exit 7",
    ))
    .await
    .expect("started");
    assert_eq!(
        next_exit(&mut events).await,
        ("seven".to_owned(), Exit::Code(7))
    );
    assert_eq!(
        n1.tail("seven.log", 10).await.expect("a log"),
        "to stdout\nto stderr"
    );

    n1.start(&shell("shot", "kill -9 $$"))
        .await
        .expect("started");
    assert_eq!(
        next_exit(&mut events).await,
        ("shot".to_owned(), Exit::Signal(9))
    );

    // The log is appended to, so that a restart keeps the cause of the exit.
    wait_until("the exit", || async {
        n1.processes("seven").await.expect("a list").is_empty()
    })
    .await;
    n1.start(&shell("seven", "hostname; echo \"$TOLD\"; pwd"))
        .await
        .expect("started again");
    assert_eq!(
        next_exit(&mut events).await,
        ("seven".to_owned(), Exit::Code(0))
    );
    let mut spec = shell("told", "echo \"$TOLD\"; hostname; pwd");
    spec.env.push(("TOLD".to_owned(), "it was told".to_owned()));
    n1.start(&spec).await.expect("started");
    assert_eq!(
        next_exit(&mut events).await,
        ("told".to_owned(), Exit::Code(0))
    );
    let dir = n1.dir().display();
    assert_eq!(
        n1.tail("told.log", 10).await.expect("a log"),
        format!("it was told\nn1\n{dir}")
    );
    assert_eq!(
        n1.tail("seven.log", 10)
            .await
            .expect("a log")
            .lines()
            .count(),
        5
    );
    fixture.destroy().await;
}

pub(crate) async fn orphans_belong_to_their_service() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let mut events = fixture.cluster.events();
    // The grandchild leaves its session, its environment and its parents behind.
    let command = "(setsid env -i sleep 1000 &) ; exit 0";
    n1.start(&shell("daemon", command)).await.expect("started");
    assert_eq!(
        next_exit(&mut events).await,
        ("daemon".to_owned(), Exit::Code(0))
    );
    wait_until("the orphan", || async {
        let left = n1.processes("daemon").await.expect("a list");
        left.len() == 1 && left[0].command == "sleep"
    })
    .await;
    let again = n1.start(&shell("daemon", "true")).await;
    assert_eq!(refusal_kind(again), RefusalKind::AlreadyRunning);
    let frozen = n1.freeze("daemon").await.expect("frozen");
    assert_eq!(frozen.processes.len(), 1);
    assert!(n1.kill("daemon", libc::SIGKILL).await.expect("killed").gone);
    let gone = with_timeout("an event", events.next())
        .await
        .expect("an event");
    assert_eq!(
        gone.kind,
        NodeEventKind::ServiceGone {
            service: "daemon".to_owned()
        }
    );
    fixture.destroy().await;
}

pub(crate) async fn stop_sends_sigterm_first() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let mut events = fixture.cluster.events();
    let polite = "trap 'echo bye; exit 3' TERM; echo up; while :; do sleep 0.01; done";
    n1.start(&shell("polite", polite)).await.expect("started");
    wait_until("the trap", || async {
        n1.tail("polite.log", 1).await.is_ok_and(|up| up == "up")
    })
    .await;
    // A paused service also gets to handle SIGTERM.
    n1.freeze("polite").await.expect("frozen");
    assert!(n1.stop("polite").await.expect("stopped").gone);
    assert_eq!(
        next_exit(&mut events).await,
        ("polite".to_owned(), Exit::Code(3))
    );
    assert!(
        n1.tail("polite.log", 1)
            .await
            .expect("a log")
            .contains("bye")
    );
    fixture.destroy().await;
}

fn refusal_kind<T: std::fmt::Debug>(result: Result<T, Error>) -> RefusalKind {
    result
        .expect_err("a refusal")
        .refusal()
        .expect("a refusal of the agent")
        .kind
}

pub(crate) async fn refusals_have_kinds() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let missing = ServiceSpec {
        argv: vec!["/no/such/program".to_owned()],
        ..shell("x", "")
    };
    assert_eq!(
        refusal_kind(n1.start(&missing).await),
        RefusalKind::CannotStart
    );
    // A failed start releases the name.
    n1.start(&shell("x", "exit 0")).await.expect("started");
    assert_eq!(
        refusal_kind(n1.freeze("y").await),
        RefusalKind::NoSuchService
    );
    assert_eq!(
        refusal_kind(n1.fetch_from("../../etc/passwd", 0).await),
        RefusalKind::BadRequest
    );
    assert_eq!(
        refusal_kind(n1.fetch_from("nothing", 0).await),
        RefusalKind::Io
    );
    wait_until("the exit", || async {
        n1.processes("x").await.expect("a list").is_empty()
    })
    .await;
    assert_eq!(refusal_kind(n1.freeze("x").await), RefusalKind::NotRunning);
    assert_eq!(refusal_kind(n1.kill("x", 9).await), RefusalKind::NotRunning);
    assert_eq!(
        refusal_kind(n1.kill("x", 4000).await),
        RefusalKind::BadRequest
    );
    fixture.destroy().await;
}

pub(crate) async fn files_are_uploaded_and_fetched() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let bytes: Vec<u8> = (0..3_000_000_u32).map(|at| (at * 31 % 251) as u8).collect();
    n1.put_file("bin/data", bytes.clone(), 0o644)
        .await
        .expect("put");
    let mut fetched = Vec::new();
    loop {
        let piece = n1.fetch_from("bin/data", fetched.len() as u64).await;
        match piece.expect("fetched") {
            end if end.is_empty() => break,
            piece => fetched.extend_from_slice(&piece),
        }
    }
    assert_eq!(fetched, bytes);
    n1.put_file("bin/run", "#!/bin/sh\necho ran\n", 0o755)
        .await
        .expect("put");
    let spec = ServiceSpec {
        argv: vec!["bin/run".to_owned()],
        ..shell("run", "")
    };
    n1.start(&spec).await.expect("started");
    wait_until("its output", || async {
        n1.tail("run.log", 1).await.is_ok_and(|out| out == "ran")
    })
    .await;
    let content = std::fs::read(n1.dir().join("bin/data")).expect("the same file");
    assert_eq!(content, bytes, "it is where the controller sees it");
    fixture.destroy().await;
}

pub(crate) async fn connect_reports_refusal_success_and_timeout() {
    let fixture = TestCluster::new(2).await;
    let (n1, n2) = (fixture.node("n1"), fixture.node("n2"));
    let port = SocketAddr::new(n2.addr(), 80);
    let timeout = Duration::from_secs(5);
    assert_eq!(
        refusal_kind(n1.connect(port, timeout).await),
        RefusalKind::Unreachable
    );
    n2.start(&program(&["web-server"])).await.expect("started");
    wait_until("the server", || async {
        n1.connect(port, timeout).await.is_ok()
    })
    .await;
    fixture.apply(&[("n1", "n2", LinkPolicy::CUT)]).await;
    let timeout = Duration::from_millis(50);
    assert_eq!(
        refusal_kind(n1.connect(port, timeout).await),
        RefusalKind::Timeout
    );
    fixture.destroy().await;
}

pub(crate) async fn streams_are_intact() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let Pipe {
        stdin, mut stdout, ..
    } = n1.spawn(&shell("cat", "cat")).await.expect("spawned");
    let total = 64 << 20;
    let writer = tokio::spawn(async move {
        for piece in 0..total / 4096 {
            stdin
                .write(vec![(piece % 251) as u8; 4096])
                .await
                .expect("written");
        }
    });
    let mut at = 0_usize;
    while let Some(chunk) = stdout.read().await {
        for (offset, &byte) in chunk.iter().enumerate().step_by(509) {
            assert_eq!(
                byte,
                ((at + offset) / 4096 % 251) as u8,
                "at {}",
                at + offset
            );
        }
        at += chunk.len();
    }
    assert_eq!(at, total);
    writer.await.expect("the writer");

    // Many short lines in both directions, as in the client protocol.
    let count = 100_000;
    let spec = program(&["lines", &count.to_string()]);
    let Pipe {
        stdin, mut stdout, ..
    } = n1.spawn(&spec).await.expect("spawned");
    tokio::spawn(async move {
        for number in 0..count {
            stdin
                .write(format!("{{\"x\":\"invoke\",\"id\":{number}}}\n"))
                .await
                .expect("written");
        }
    });
    let mut output = Vec::new();
    while let Some(chunk) = stdout.read().await {
        output.extend_from_slice(&chunk);
    }
    let output = String::from_utf8(output).expect("text");
    assert_eq!(output.lines().count(), count + 1);
    assert_eq!(output.lines().last(), Some("100000"));
    fixture.destroy().await;
}

pub(crate) async fn unread_stream_blocks_only_its_producer() {
    let fixture = TestCluster::new(1).await;
    let n1 = fixture.node("n1");
    let flood = shell("flood", "exec cat /dev/zero");
    let mut unread = n1.spawn(&flood).await.expect("spawned");
    // The window and the pipe fill up and block the process; other requests and streams still work.
    tokio::time::sleep(Duration::from_millis(100)).await;
    with_timeout("the freeze", n1.freeze("flood"))
        .await
        .expect("frozen");
    n1.thaw("flood").await.expect("thawed");
    let mut cat = n1.spawn(&shell("cat", "cat")).await.expect("spawned");
    cat.stdin.write("through\n").await.expect("written");
    assert_eq!(
        with_timeout("the line", cat.stdout.read())
            .await
            .expect("a line"),
        "through\n"
    );
    // The stream resumes when it is read, and dropping the reader unblocks the process.
    let mut bytes = 0;
    while bytes < 32 << 20 {
        bytes += with_timeout("more", unread.stdout.read())
            .await
            .expect("more")
            .len();
    }
    drop(unread);
    assert!(n1.kill("flood", libc::SIGKILL).await.expect("killed").gone);
    fixture.destroy().await;
}

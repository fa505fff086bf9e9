//! What a tap records of each protocol. Here a row's expectation is the recorded text.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{Row, frame, messages, reply, request, resp};
use crate::actions::step::{Message, Recording};
use crate::emulation::tap::decode::grpc::PREFACE;
use crate::emulation::tap::tests::record;

fn redis(secret: &str) -> Vec<Row> {
    let command = |text: &str, shown| request(resp(&text.replace('@', secret)), shown);
    vec![
        command(
            "set lock:L1 owner-7 NX PX 2000",
            "SET lock:L1 owner-7 NX PX 2000",
        ),
        reply("$-1\r\n", "nil"),
        command(
            "AUTH @; SET session @ ex 60",
            "AUTH <12 bytes>; SET session <12 bytes> EX 60",
        ),
        reply(
            format!("-WRONGPASS {secret}\r\n+OK\r\n"),
            "error WRONGPASS; OK",
        ),
        command("EVAL @ 1 L1 @ 2000", "EVAL <12 bytes> 1 L1 <12 bytes> 2000"),
        reply(":0\r\n", "0"),
        command(
            &format!("EVALSHA {} 0 @", "a1".repeat(20)),
            "EVALSHA a1a1a1a... 0 <12 bytes>",
        ),
        reply(format!("$12\r\n{secret}\r\n"), "<12 bytes>"),
        command("SENTINEL SET @ 1", "SENTINEL SET <12 bytes> <1 byte>"),
        reply(format!("-{secret}\r\n"), "error"),
        command(
            "MODULE.LOGIN @; HSET L1 @ @",
            "MODULE.LOGIN <12 bytes>; HSET L1 <12 bytes> <12 bytes>",
        ),
        reply(
            format!("+{secret}\r\n{}", resp(secret)),
            "<12 bytes>; <list of 1>",
        ),
        request(format!("AUTH {secret}\r\n"), ""),
    ]
}

fn http(secret: &str) -> Vec<Row> {
    let rest = format!("\r\n{secret}: {secret}\r\nContent-Length: 12\r\n\r\n{secret}");
    vec![
        request(
            format!("LIST /v1/kv/L1/{secret}?{secret}={secret} HTTP/1.1{rest}"),
            "/v1/kv/L1/<12 bytes>",
        ),
        reply(format!("HTTP/1.1 409 {secret}{rest}"), "status 409"),
        request(
            format!("GET http://app:{secret}@n1 HTTP/1.1{rest}"),
            "<5 bytes>//<19 bytes>",
        ),
    ]
}

fn postgres(secret: &str) -> Vec<Row> {
    let with = |texts: &str| messages(&texts.replace('@', secret));
    vec![
        request(format!("\0\0\0\x1b\0\x03\0\0user\0{secret}\0\0"), ""),
        reply(with("R@"), ""),
        request(with("p@\0"), ""),
        reply(with("S@\0@\0|K@|ZI"), ""),
        request(with("Q/* @ */ update @ set a = '@'\0"), ""),
        reply(with("T@|D@|CUPDATE 0\0|ZI"), "UPDATE 0"),
        request(with("P@\0select @\0|B\0@\0@|E|S"), ""),
        reply(with("EM@\0C23505\0D@\0|A@|ZI"), "error 23505"),
    ]
}

fn zookeeper(secret: &str) -> Vec<Row> {
    let sized = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let frame = |numbers: &[i32], strings: &[&str]| {
        let numbers = numbers.iter().flat_map(|it| it.to_be_bytes());
        sized(&Vec::from_iter(
            numbers.chain(strings.iter().flat_map(|it| sized(it.as_bytes()))),
        ))
    };
    vec![
        request(frame(&[0; 6], &[secret]), ""),
        reply(frame(&[0; 4], &[secret]), ""),
        request(frame(&[1, 102], &[&format!("/{secret}")]), ""),
        reply(frame(&[1, 0, 0, 0], &[secret]), "OK"),
        request(
            frame(&[2, 1], &["/L1/lock-", secret, "digest", secret]),
            "/L1/lock-",
        ),
        reply(frame(&[2, 0, 0, 0], &["/L1/lock-1"]), "/L1/lock-1"),
        request(
            [frame(&[3, 4], &["/a"]), frame(&[4, 8], &["/L1"])].concat(),
            "/a; /L1",
        ),
        reply(frame(&[3, 0, 0, 0], &[secret]), "OK"),
        reply(
            frame(&[4, 0, 0, 0, 2], &["lock-0", "lock-1"]),
            "[lock-0, lock-1]",
        ),
        reply(
            frame(&[-1, 0, 0, 0, 2, 3], &["/L1/lock-0"]),
            "deleted /L1/lock-0",
        ),
    ]
}

fn grpc(secret: &str) -> Vec<Row> {
    let data = |stream, body: &str| {
        frame(
            0,
            0,
            stream,
            &[&[0, 0, 0, 0, body.len() as u8], body.as_bytes()].concat(),
        )
    };
    let mut encoder = loona_hpack::Encoder::new();
    let mut call = |stream, path: &str, body: &str| {
        let headers = [
            (":path", path),
            ("content-type", "application/grpc"),
            (secret, secret),
        ];
        let block =
            encoder.encode(headers.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
        [frame(1, 4, stream, &block), data(stream, body)].concat()
    };
    let both = format!("\x0a\x0c{secret}\x12\x0c{secret}");
    vec![
        request(
            [PREFACE, &call(1, "/etcdserverpb.Auth/Authenticate", &both)].concat(),
            "",
        ),
        reply(data(1, &both), ""),
        request(call(3, "/other.KV/Put", &both), ""),
        request(
            call(
                5,
                "/etcdserverpb.KV/Put",
                &format!("\x0a\x02L1\x12\x0c{secret}"),
            ),
            "L1",
        ),
        request(
            call(7, "/etcdserverpb.Lease/LeaseKeepAlive", "\x08\x2a"),
            "lease 2a",
        ),
        reply(data(7, "\x0a\x00\x10\x2a"), "lease 2a, TTL 0"),
    ]
}

fn nats(secret: &str) -> Vec<Row> {
    vec![
        reply(format!("INFO {secret}\r\n"), ""),
        request(format!("CONNECT {secret}\r\n"), ""),
    ]
}

/// Conversations with a credential of 12 bytes in the fields that are not harmless.
fn conversations(secret: &str) -> [Vec<Row>; 6] {
    [redis, http, postgres, zookeeper, grpc, nats].map(|rows| rows(secret))
}

fn recorded(rows: &[Row], segment_bytes: usize, recording: Recording) -> Vec<Message> {
    let segments = rows
        .iter()
        .flat_map(|(is_request, bytes, _)| bytes.chunks(segment_bytes).map(|it| (*is_request, it)));
    record(
        Recording {
            lock: "L1".to_owned(),
            ..recording
        },
        segments,
    )
}

#[test]
fn harmless_fields_are_shown_and_payloads_only_on_request() {
    let recording = Recording {
        has_payloads: true,
        ..Recording::default()
    };
    for rows in conversations("open-sesame1") {
        let messages = recorded(&rows, 1000, recording.clone());
        assert_eq!(
            Vec::from_iter(messages.iter().map(|it| &*it.text)),
            Vec::from_iter(rows.iter().map(|it| it.2))
        );
        assert!(
            messages
                .iter()
                .any(|it| it.payload.contains("open-sesame1"))
        );
    }
}

#[test]
fn requests_share_a_form_if_only_their_ids_differ() {
    let post = |path: &str, body: &str| {
        format!(
            "POST /api/v1/locks{path} HTTP/1.1\r\nAuthorization: a\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    };
    let eval = |end: &str, rest: &str| resp(&format!("EVAL {}{end} 1 {rest}", "-".repeat(300)));
    for (first, again, renewal, level) in [
        (
            post("/W0l1/acquire", "a1"),
            post("/L1/acquire", "b2"),
            post("/L1/renew", "b2"),
            0,
        ),
        (
            post("", "op=tryLock&id=a1"),
            post("", "op=tryLock&id=b22"),
            post("", "op=renew&id=b22"),
            1,
        ),
        (
            eval("1", "W0l1 abc"),
            eval("1", "L1 xyz"),
            eval("2", "L1 xyz"),
            0,
        ),
        (
            eval("1", "W0l1 take"),
            eval("1", "L1 take"),
            eval("1", "L1 keep"),
            1,
        ),
        (
            resp("SET W0l1 abc NX"),
            resp("SET L1 xyz NX"),
            resp("SET L1 xyz XX"),
            0,
        ),
    ] {
        // A body may have a segment of its own.
        let parts = [&first, &again, &renewal]
            .into_iter()
            .flat_map(|it| it.split_inclusive("\r\n\r\n"));
        let messages = recorded(
            &Vec::from_iter(parts.map(|it| request(it, ""))),
            1000,
            Recording::default(),
        );
        let forms = Vec::from_iter(messages.iter().map(|it| it.form[level]));
        assert!(forms[0] == forms[1] && forms[1] != forms[2], "{first}");
    }
}

fn seed() -> u64 {
    std::env::var("SCHISM_PROPTEST_SEED").map_or(7, |it| it.parse().unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(seed()), failure_persistence: None, ..ProptestConfig::default() })]

    /// Equal recordings also exclude a part, an encoding or a digest of the credential.
    #[test]
    fn a_recording_does_not_depend_on_the_credential(
        secret in "[a-z]{12}|[A-Z]{12}|[0-9]{12}|[a-zA-Z0-9_.+-]{12}",
        unknown in any::<Vec<u8>>(),
        segment_bytes in 1..200_usize,
    ) {
        let all = |secret: &str| {
            let bytes = [b"\xfe", &unknown[..], secret.as_bytes()].concat();
            let all = conversations(secret).into_iter().chain([vec![request(&bytes, ""), reply(&bytes, "")]]);
            Vec::from_iter(all.flat_map(|rows| recorded(&rows, segment_bytes, Recording::default())))
        };
        let without_forms = |secret| Vec::from_iter(all(secret).into_iter().map(|it| Message { form: Vec::new(), ..it }));
        prop_assert_eq!(without_forms(&secret), without_forms("open-sesame1"));
    }
}

//! Conversations in each protocol: whole, split and damaged.

mod fields;

use proptest::prelude::*;
use proptest::sample::Index;

use super::parser::{BUFFER_BYTES_MAX, PENDING_MAX};
use super::{Decoded, Decoder, grpc};

/// A segment: whether it is a request, its bytes, and the expected result of `label`.
type Row = (bool, Vec<u8>, &'static str);

fn request(bytes: impl AsRef<[u8]>, expected: &'static str) -> Row {
    (true, bytes.as_ref().to_vec(), expected)
}

fn reply(bytes: impl AsRef<[u8]>, expected: &'static str) -> Row {
    (false, bytes.as_ref().to_vec(), expected)
}

/// The command, with `~` for a keep-alive. Chatter is empty, and `?` is opaque.
fn label(decoded: Decoded) -> String {
    match decoded {
        Decoded::Opaque => "?".to_owned(),
        Decoded::Chatter => String::new(),
        Decoded::Message {
            command,
            is_keep_alive,
            ..
        } => command + &"~".repeat(is_keep_alive.into()),
    }
}

fn check(rows: &[Row]) {
    let mut decoder = Decoder::default();
    for (is_request, bytes, expected) in rows {
        let found = label(decoder.decode(*is_request, bytes, "L1"));
        assert_eq!(found, *expected, "{}", bytes.escape_ascii());
    }
}

fn resp(pipeline: &str) -> String {
    let mut text = String::new();
    for command in pipeline.split("; ") {
        text += &format!("*{}\r\n", command.split(' ').count());
        text.extend(
            command
                .split(' ')
                .map(|it| format!("${}\r\n{it}\r\n", it.len())),
        );
    }
    text
}

fn redis() -> Vec<Row> {
    vec![
        request(resp("HELLO 3 AUTH user secret"), "HELLO"),
        reply("%1\r\n+modules\r\n*0\r\n", "HELLO"),
        request(resp("PING; client caching yes; MULTI; get L1; EXEC"), "GET"),
        reply("+PONG\r\n", "PING~"),
        reply(">2\r\n$10\r\ninvalidate\r\n_\r\n", "push"),
        reply("+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n", "GET"),
        request(resp("SCRIPT LOAD *1\r\n$4\r\nAUTH\r\n"), "SCRIPT LOAD"),
        reply("|1\r\n+a\r\n:1\r\n$2\r\nab\r\n", "SCRIPT LOAD"),
        request(resp("SUBSCRIBE a b; PING"), "SUBSCRIBE"),
        reply(resp("subscribe a 1"), "SUBSCRIBE"),
        reply(resp("subscribe b 2"), "SUBSCRIBE"),
        reply(resp("message a 0"), "push"),
        reply(resp("pong "), "PING~"),
    ]
}

fn zookeeper() -> Vec<Row> {
    let frame = |words: &[i32]| {
        let all = [&[4 * words.len() as i32], words].concat();
        Vec::from_iter(all.into_iter().flat_map(i32::to_be_bytes))
    };
    vec![
        request(frame(&[0; 11]), "connect"),
        reply(frame(&[0; 9]), "connect"),
        request(frame(&[-4, 100, 0]), "auth"),
        request(frame(&[-2, 11]), "ping~"),
        request([frame(&[-2, 11]), frame(&[1, 15, 7])].concat(), "create"),
        reply(frame(&[-2, 0, 0, 0]), "ping~"),
        reply(frame(&[-2, 0, 0, 0]), "ping~"),
        reply(frame(&[-1, 0, 0, 0]), "event"),
        reply(frame(&[1, 0, 0, 0]), "create"),
    ]
}

fn frame(kind: u8, flags: u8, stream: u8, body: &[u8]) -> Vec<u8> {
    [
        &[0, 0, body.len() as u8, kind, flags, 0, 0, 0, stream],
        body,
    ]
    .concat()
}

fn grpc() -> Vec<Row> {
    let mut encoder = loona_hpack::Encoder::new();
    let mut block = |path: &str| {
        let headers = [(":path", path), ("content-type", "application/grpc")];
        encoder.encode(headers.map(|(name, value)| (name.as_bytes(), value.as_bytes())))
    };
    let data = |stream| frame(0, 0, stream, b"\0\0\0\0\x02L1");
    let keep_alive = block("/etcdserverpb.Lease/LeaseKeepAlive");
    vec![
        reply(frame(4, 0, 0, b""), ""),
        request(grpc::PREFACE, ""),
        request(frame(1, 0, 1, &keep_alive[..5]), ""),
        request(frame(9, 4, 1, &keep_alive[5..]), ""),
        request(data(1), "LeaseKeepAlive~"),
        request(frame(1, 4, 3, &block("/etcdserverpb.KV/Txn")), ""),
        request([data(1), data(3)].concat(), "Txn"),
        reply(frame(6, 0, 0, &[0; 8]), ""),
        reply(frame(0, 8, 3, b"\x01\0\0\0\0\x02L\0"), "Txn"),
        reply([frame(0, 0, 3, b"1"), frame(1, 5, 3, b"")].concat(), ""),
        request(
            frame(1, 4, 5, &block("/etcdserverpb.Auth/Authenticate")),
            "",
        ),
        request(data(5), "Authenticate"),
        reply(frame(1, 5, 5, b""), "Authenticate"),
    ]
}

const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

/// PostgreSQL's messages, each written as its type and its content.
fn messages(texts: &str) -> Vec<u8> {
    let encode = |it: &[u8]| [&[it[0], 0, 0, 0, it.len() as u8 + 3], &it[1..]].concat();
    Vec::from_iter(texts.split('|').map(str::as_bytes).flat_map(encode))
}

fn postgres() -> Vec<Row> {
    vec![
        request(SSL_REQUEST, ""),
        reply("N", ""),
        request("\0\0\0\x10\0\x03\0\0user\0u\0\0", "startup"),
        reply(messages("R\0\0\0\x03"), "startup"),
        request(messages("psecret\0"), "password"),
        reply(messages("R\0\0\0\0|Sa\0b\0|ZI"), "password"),
        request(messages("Qbegin; /* a */ -- b\n (select 1)\0"), "SELECT"),
        reply(messages("CBEGIN\0"), "SELECT"),
        reply(messages("T|D|C|ZT"), ""),
        request(messages("Ps1\0update t\0|DSs1\0|S"), "prepare"),
        reply(messages("1|ZT"), "prepare"),
        request(messages("P\0BEGIN\0|B\0\0|E|B\0s1\0|E|S"), "UPDATE"),
        request(messages("Q-- ping\0"), "ping~"),
        reply(messages("A"), "notification"),
        reply(messages("1|2|C|2|C|ZT"), "UPDATE"),
        reply(messages("I|ZT"), "ping~"),
    ]
}

fn http() -> Vec<Row> {
    vec![
        request(
            "PUT /v1/kv/L1/a HTTP/1.1\r\nContent-Length: 5\r\n\r\n",
            "PUT /v1/kv",
        ),
        reply("HTTP/1.1 100 Continue\r\n\r\n", ""),
        request("GET /", ""),
        reply(
            "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}",
            "PUT /v1/kv",
        ),
        request(
            "HEAD /a/b/c/d HTTP/1.1\r\nAuthorization: x\r\n\r\n",
            "HEAD /a/b/c",
        ),
        reply(
            "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n",
            "HEAD /a/b/c",
        ),
        request("GET /watch?key=a HTTP/1.1\r\n\r\n", "GET /watch"),
        reply(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
            "GET /watch",
        ),
        reply("1\r\n{\r\n2\r\n}\n\r\n", ""),
        reply("3\r\n{}\n\r\n", "event"),
        reply("0\r\nA: b\r\n\r\n", ""),
        request("GET /ping HTTP/1.1\r\n\r\n", "GET /ping~"),
        reply("HTTP/1.0 200 OK\r\n\r\nuntil the end", "GET /ping~"),
    ]
}

/// `finished` is the type of the record with the Finished message: 22 in TLS 1.2, and 23 in TLS 1.3.
fn tls(finished: u8) -> Vec<Row> {
    let record = |kind: u8| [kind, 3, 3, 0, 2, 1, 0];
    vec![
        request(record(22), ""),
        reply([22, 20, finished].map(record).concat(), ""),
        request([20, finished].map(record).concat(), ""),
        request(record(23), "?"),
        reply(record(23), "?"),
        request(record(21), ""),
    ]
}

fn conversations() -> [Vec<Row>; 7] {
    let upgraded = [vec![request(SSL_REQUEST, ""), reply("S", "")], tls(23)].concat();
    [
        redis(),
        zookeeper(),
        grpc(),
        postgres(),
        http(),
        tls(22),
        upgraded,
    ]
}

#[test]
fn each_protocol_is_detected_and_its_commands_are_named() {
    conversations().iter().for_each(|rows| check(rows));
}

#[test]
fn a_split_message_is_named_once() {
    for rows in conversations() {
        for size in 1..40 {
            let mut decoder = Decoder::default();
            for (is_request, bytes, expected) in &rows {
                let pieces = bytes.chunks(size);
                let labels =
                    Vec::from_iter(pieces.map(|it| label(decoder.decode(*is_request, it, "L1"))));
                let times = if expected.is_empty() { labels.len() } else { 1 };
                let found = labels.iter().filter(|it| it == expected).count();
                assert_eq!(found, times, "{expected} in {labels:?}");
            }
        }
    }
}

#[test]
fn other_protocols_stay_opaque() {
    let kafka = request("\0\0\0\x20\0\x03\0\0\0\0\0\x01", "?");
    for first in [kafka, request("x", "?"), reply("INFO {}\r\n", "?")] {
        check(&[first, request(resp("PING"), "?")]);
    }
}

#[test]
fn a_long_payload_is_skipped_and_other_state_is_bounded() {
    let long = "1".repeat(2 * BUFFER_BYTES_MAX);
    let set = resp(&format!("SET a {long}"));
    let (most, end) = set.split_at(set.len() - 9);
    check(&[
        request(most, "SET"),
        request(end, ""),
        reply("+OK\r\n", "SET"),
    ]);
    check(&[request("*1", ""), request(&long, "?")]);
    check(&[request("GET /", ""), request(&long, "?")]);
    check(&[request(resp("PING").repeat(PENDING_MAX + 1), "?")]);
}

proptest! {
    #[test]
    fn damaged_conversations_give_only_short_printable_names(
        damage in prop::collection::vec(any::<(Index, Index, u8)>(), 1..6),
        garbage in any::<Vec<u8>>(),
        size in 1..80_usize,
    ) {
        let headers = vec![request(grpc::PREFACE, ""), request(frame(1, 4, 1, &garbage), "")];
        for mut rows in conversations().into_iter().chain([headers]) {
            for (row, at, byte) in &damage {
                *at.get_mut(&mut row.get_mut(&mut rows).1) = *byte;
            }
            rows.extend([request(&garbage, ""), reply(&garbage, "")]);
            let mut decoder = Decoder::default();
            for (is_request, bytes, _) in rows {
                for piece in bytes.chunks(size) {
                    let name = label(decoder.decode(is_request, piece, "L1"));
                    prop_assert!(name.len() < 300 && name.bytes().all(|it| (b' '..=b'~').contains(&it)));
                }
            }
        }
    }
}

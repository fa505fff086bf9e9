//! HTTP/1 (RFC 9112). A request and its response are named by the method and the beginning of the path.

use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Header, Status};

use super::parser::{
    Command, PENDING_MAX, Parser, Rank, Segment, Stop, identifier, line, require, withheld,
};
use crate::emulation::tap::form::{digest_of_words, mentions};

pub(super) const OPENINGS: &[&[u8]] = &[
    b"GET /",
    b"PUT /",
    b"POST /",
    b"HEAD /",
    b"LIST /",
    b"PATCH /",
    b"DELETE /",
    b"OPTIONS /",
];

pub(super) const HEADERS_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Http {
    next: [Part; 2],
    asked: VecDeque<Command>,
}

#[derive(Default, Clone, Copy, PartialEq)]
enum Part {
    #[default]
    Head,
    Chunk {
        follows_line: bool,
    },
    /// The last byte of a chunk, and CR LF.
    ChunkEnd,
    Trailer,
}

impl Parser for Http {
    fn read(
        &mut self,
        is_request: bool,
        input: &[u8],
        segment: &mut Segment,
    ) -> Result<usize, Stop> {
        let side = usize::from(is_request);
        let (length, next) = match self.next[side] {
            Part::Head if is_request => self.request(input, segment)?,
            Part::Head => self.response(input, segment)?,
            Part::Chunk { follows_line } => match complete(httparse::parse_chunk_size(input))? {
                (length, 0) => (length, Part::Trailer),
                (length, size) => {
                    // The watches of etcd and Kubernetes are responses with one line for each event.
                    if follows_line && !is_request {
                        segment.add(&Command::new("event", Rank::Unsolicited));
                    }
                    (length.saturating_add(size as usize) - 1, Part::ChunkEnd)
                }
            },
            Part::ChunkEnd => {
                require(input.get(1..3).ok_or(Stop::Incomplete)? == b"\r\n")?;
                let follows_line = input[0] == b'\n';
                (3, Part::Chunk { follows_line })
            }
            Part::Trailer => match line(input)?.len() {
                0 => (2, Part::Head),
                length => (length + 2, Part::Trailer),
            },
        };
        self.next[side] = next;
        Ok(length)
    }
}

impl Http {
    fn request(&mut self, input: &[u8], segment: &mut Segment) -> Result<(usize, Part), Stop> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let length = complete(request.parse(input))?;
        let method = request.method.and_then(|it| identifier(it.as_bytes()));
        let target = request.path.unwrap_or("/");
        let path = target.split('?').next().unwrap_or_default();
        let command = command(method.ok_or(Stop::Unknown)?, path)
            .calling(digest_of_words(target.as_bytes(), &segment.lock));
        segment.describe(|lock| Some(describe_path(path, lock)));
        require(self.asked.len() < PENDING_MAX)?;
        segment.add(&command);
        self.asked.push_back(command);
        Ok(with_body(length, request.headers).unwrap_or((length, Part::Head)))
    }

    fn response(&mut self, input: &[u8], segment: &mut Segment) -> Result<(usize, Part), Stop> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        let length = complete(response.parse(input))?;
        // 101 switches to another protocol, and the other interim responses precede the real one.
        require(response.code != Some(101))?;
        if response.code < Some(200) {
            return Ok((length, Part::Head));
        }
        let command = self.asked.pop_front().ok_or(Stop::Unknown)?;
        segment.add(&command);
        segment.describe(|_| Some(format!("status {}", response.code?)));
        segment.position = revision_of_etcd(&command.name, &input[length..]);
        if command.name.starts_with("HEAD ") || matches!(response.code, Some(204 | 304)) {
            return Ok((length, Part::Head));
        }
        // A body without a length ends with the connection.
        Ok(with_body(length, response.headers).unwrap_or((usize::MAX, Part::Head)))
    }
}

/// The revision that a request to etcd's gateway has created, by the start of its reply.
fn revision_of_etcd(command: &str, body: &[u8]) -> Option<u64> {
    let proof = match command.strip_prefix("POST /v3/kv/")? {
        "put" => "",
        "txn" => r#""succeeded":true"#,
        "deleterange" => r#""deleted":"#,
        _ => return None,
    };
    let body = String::from_utf8_lossy(body).replace(' ', "");
    let (_, rest) = body.split_once(r#""revision":""#)?;
    rest.split('"')
        .next()
        .filter(|_| rest.contains(proof))?
        .parse()
        .ok()
}

fn complete<T, E>(parsed: Result<Status<T>, E>) -> Result<T, Stop> {
    match parsed {
        Ok(Status::Complete(value)) => Ok(value),
        Ok(Status::Partial) => Err(Stop::Incomplete),
        Err(_) => Err(Stop::Unknown),
    }
}

/// How much to skip from the start of a head, and what follows, if the headers announce a body.
fn with_body(head_bytes: usize, headers: &[Header<'_>]) -> Option<(usize, Part)> {
    let find = |name| headers.iter().find(|it| it.name.eq_ignore_ascii_case(name));
    if find("transfer-encoding").is_some_and(|it| mentions(it.value, "chunked")) {
        return Some((
            head_bytes,
            Part::Chunk {
                follows_line: false,
            },
        ));
    }
    let length = str::from_utf8(find("content-length")?.value).ok()?;
    Some((head_bytes.saturating_add(length.parse().ok()?), Part::Head))
}

/// The leading parts of a path that look like the names of an API, and not like keys or ids.
fn fixed_parts(path: &str) -> Vec<&str> {
    let is_fixed = |part: &&str| {
        let is_version = part
            .strip_prefix('v')
            .is_some_and(|it| it.parse::<u8>().is_ok());
        let is_word = part.bytes().all(|it| it.is_ascii_lowercase());
        identifier(part.as_bytes()).is_some() && (is_word || is_version)
    };
    Vec::from_iter(path.split('/').skip(1).take(3).take_while(is_fixed))
}

/// A path may have a token, so only its fixed parts and the lock's name are shown.
fn describe_path(path: &str, lock: &str) -> String {
    let fixed = fixed_parts(path).len();
    let parts = path.splitn(12, '/').enumerate().map(|(at, part)| {
        if (1..=fixed).contains(&at) || part.is_empty() || part == lock {
            part.to_owned()
        } else {
            withheld(part.len())
        }
    });
    Vec::from_iter(parts).join("/")
}

fn command(method: &str, path: &str) -> Command {
    let parts = fixed_parts(path);
    let rank = match parts.last() {
        Some(&"keepalive" | &"ping") => Rank::KeepAlive,
        _ => Rank::Ordinary,
    };
    Command::new(&format!("{method} /{}", parts.join("/")), rank)
}

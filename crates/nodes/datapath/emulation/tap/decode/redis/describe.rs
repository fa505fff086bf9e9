//! The harmless fields of Redis's commands and replies, as `redis-cli` would show them.

use std::ops::Range;

use super::element;
use crate::emulation::tap::decode::parser::{harmless, line, withheld};
use crate::emulation::tap::form::{digest, mentions};

/// The commands whose arguments are all keys or channels.
const OF_KEYS: &str = "DEL UNLINK EXISTS MGET WATCH SUBSCRIBE UNSUBSCRIBE PSUBSCRIBE PUNSUBSCRIBE SSUBSCRIBE SUNSUBSCRIBE";
/// The commands whose first argument is a key or channel.
const OF_ONE_KEY: &str = "GET GETDEL GETEX GETSET SET SETNX SETEX PSETEX DELEX INCR INCRBY DECR DECRBY EXPIRE PEXPIRE \
    EXPIREAT PEXPIREAT PERSIST TTL PTTL TYPE HGET HGETALL HSET HSETNX HDEL HEXISTS HINCRBY LPUSH RPUSH LPOP RPOP BLPOP \
    BRPOP LRANGE LREM SADD SREM SMEMBERS ZADD ZREM ZRANGE ZRANK ZSCORE XADD PUBLISH SPUBLISH";
/// The commands whose arguments are a script, a number of keys, and those keys.
const OF_SCRIPT: &str = "EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO";
/// The commands that can store a lock's owner under its key.
const SETTERS: &str = "SET SETNX SETEX PSETEX GETSET DELEX";
const OPTIONS: &str = "NX XX GT LT EX PX EXAT PXAT KEEPTTL GET IFEQ IFNE";
/// The first words of statuses and errors. The rest of an error may quote the request.
const CODES: &str = "OK PONG QUEUED ERR NOSCRIPT WRONGTYPE NOAUTH WRONGPASS NOPERM READONLY LOADING BUSY MOVED ASK \
    TRYAGAIN CLUSTERDOWN CROSSSLOT MASTERDOWN NOREPLICAS EXECABORT OOM";

const ARGUMENTS_MAX: usize = 16;
/// Enough for counts and leases, and too few for a one-time password.
const DIGITS_MAX: usize = 5;
/// A longer script may span segments, so only its length identifies it.
const SCRIPT_BYTES_MAX: usize = 8 << 10;
const SHA1_DIGITS: usize = 40;

fn find(list: &'static str, word: &[u8]) -> Option<&'static str> {
    list.split(' ')
        .find(|it| it.as_bytes().eq_ignore_ascii_case(word))
}

fn is_listed(list: &'static str, name: &str) -> bool {
    find(list, name.as_bytes()).is_some()
}

struct Argument<'a> {
    length: usize,
    /// Empty unless the segment has all of it.
    bytes: &'a [u8],
}

pub(super) struct Request<'a> {
    name: &'a str,
    arguments: Vec<Argument<'a>>,
    has_more: bool,
}

impl<'a> Request<'a> {
    /// Reads as many of the `words` at the start of `input` as the segment has, the name included.
    pub fn read(name: &'a str, words: usize, mut input: &'a [u8]) -> Request<'a> {
        let mut arguments = Vec::new();
        while arguments.len() < words.min(ARGUMENTS_MAX)
            && let Ok(head @ [b'$', b'0'..=b'9', ..]) = line(input)
            && let Ok((end, _)) = element(input)
        {
            let content = head.len() + 2..end - 2;
            arguments.push(Argument {
                length: content.len(),
                bytes: input.get(content).unwrap_or_default(),
            });
            input = input.get(end..).unwrap_or_default();
        }
        let has_more = arguments.len() < words;
        arguments.drain(..name.split(' ').count().min(arguments.len()));
        Request {
            name,
            arguments,
            has_more,
        }
    }

    /// The digest of the script and the options.
    pub fn target(&self) -> u64 {
        let script = self
            .arguments
            .first()
            .filter(|_| is_listed(OF_SCRIPT, self.name));
        let script = script.map(|it| {
            (
                it.length,
                (it.length <= SCRIPT_BYTES_MAX).then_some(it.bytes),
            )
        });
        let options = self
            .arguments
            .iter()
            .filter_map(|it| find(OPTIONS, it.bytes));
        digest((script, Vec::from_iter(options)))
    }

    /// The positions of the keys; `None` for a command of which nothing is known to be harmless.
    fn keys(&self) -> Option<Range<usize>> {
        if is_listed(OF_SCRIPT, self.name) {
            let count: u8 = str::from_utf8(self.arguments.get(1)?.bytes)
                .ok()?
                .parse()
                .ok()?;
            Some(2..2 + usize::from(count))
        } else if is_listed(OF_KEYS, self.name) {
            Some(0..ARGUMENTS_MAX)
        } else {
            is_listed(OF_ONE_KEY, self.name).then_some(0..1)
        }
    }

    pub fn describe(&self, lock: &str) -> String {
        let keys = self.keys();
        let sets_lock = is_listed(SETTERS, self.name)
            && self
                .arguments
                .first()
                .is_some_and(|key| mentions(key.bytes, lock));
        let mut words = vec![self.name.to_owned()];
        for (at, &Argument { length, bytes }) in self.arguments.iter().enumerate() {
            let is_number = length <= DIGITS_MAX && bytes.iter().all(u8::is_ascii_digit);
            let is_digest = at == 0 && self.name.starts_with("EVALSHA") && length == SHA1_DIGITS;
            words.push(match keys.as_ref().filter(|_| !bytes.is_empty()) {
                Some(_) if is_digest => format!("{}...", harmless(&bytes[..7])),
                Some(keys) if keys.contains(&at) || sets_lock || is_number => harmless(bytes),
                Some(_) => find(OPTIONS, bytes).map_or_else(|| withheld(length), str::to_owned),
                None => withheld(length),
            });
        }
        words.extend(self.has_more.then(|| "...".to_owned()));
        words.join(" ")
    }
}

/// Describes the reply to `command` by its first element.
pub(super) fn reply(command: &str, input: &[u8]) -> Option<String> {
    let (kind, text) = line(input).ok()?.split_first()?;
    let number = || str::from_utf8(text).ok()?.parse::<i64>().ok();
    let code = || find(CODES, text.split(|&it| it == b' ').next()?);
    Some(match kind {
        b'_' => "nil".to_owned(),
        b'$' | b'*' if text == b"-1" => "nil".to_owned(),
        b'#' => (text == b"t").to_string(),
        b':' if [OF_KEYS, OF_ONE_KEY, OF_SCRIPT]
            .iter()
            .any(|it| is_listed(it, command)) =>
        {
            number()?.to_string()
        }
        b'+' => code().map_or_else(|| withheld(text.len()), str::to_owned),
        b'-' => code().map_or_else(|| "error".to_owned(), |code| format!("error {code}")),
        b'$' => withheld(number()?.try_into().ok()?),
        b'*' | b'~' | b'>' | b'%' => format!("<list of {}>", number()?),
        _ => withheld(text.len()),
    })
}

//! Parses one line of an event source. `docs/applications.md` specifies the format.

use history::Kind;
use serde::Deserialize;
use serde_json::{Value, json};

/// What an application did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Function {
    Acquire,
    Renew,
    Release,
    Lost,
    Put,
    Act,
    Run,
}

impl Function {
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Whether it is what the lock is held for.
    pub fn is_work(self) -> bool {
        matches!(self, Function::Put | Function::Act | Function::Run)
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    f: Function,
    by: Option<String>,
    r#type: Option<Kind>,
    key: Option<Value>,
    #[serde(default)]
    value: Value,
    token: Option<u64>,
    seq: Option<u64>,
    ttl_ms: Option<u64>,
    error: Option<String>,
    time: Option<Value>,
    begin: Option<Value>,
    end: Option<Value>,
}

/// What is known about the grant under which a node wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grant {
    /// A source reports it, or the write's token stands for it.
    Reported,
    /// It may have preceded the start of the sources.
    Presumed,
    /// The node had never been granted a lock.
    Never,
}

/// An observed operation.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub f: Function,
    pub by: String,
    pub kind: Kind,
    pub key: Value,
    pub value: Value,
    pub token: Option<u64>,
    pub seq: Option<u64>,
    pub ttl_ms: Option<u64>,
    pub error: Option<String>,
    /// By the clock of the [`ObservedLog`](super::ObservedLog); negative before it was created.
    pub begin_ns: i64,
    pub end_ns: i64,
    /// Whether the line had times of its own.
    pub is_timed: bool,
    pub grant: Grant,
}

/// What is needed to interpret the lines of one source.
pub(super) struct Origin {
    pub node: String,
    /// Whether other nodes have sources too.
    pub has_peers: bool,
    /// The node's time of day when the log's clock read zero.
    pub zero_ns: i64,
    /// No service had been started before this.
    pub earliest_ns: i64,
}

/// How far a timestamp may lie after the arrival of its line.
const FUTURE_NS_MAX: i64 = 1_000_000_000;

/// `None` for a blank line or the heartbeat `{}`.
pub(super) fn parse(
    text: &[u8],
    origin: &Origin,
    now_ns: i64,
) -> Result<Option<Operation>, String> {
    if matches!(text.trim_ascii(), b"" | b"{}") {
        return Ok(None);
    }
    let line: Line = serde_json::from_slice(text)
        .map_err(|error| error.to_string().replace("at line 1 ", "at "))?;
    let times = line.times(origin, now_ns)?;
    let (begin_ns, end_ns) = times.unwrap_or((now_ns, now_ns));
    // As in the client protocol, these fields may also be inside `value`.
    let number = |field: &str, outer: Option<u64>| match &line.value[field] {
        _ if outer.is_some() || line.f == Function::Run => Ok(outer),
        Value::Null => Ok(None),
        inner => inner
            .as_u64()
            .map(Some)
            .ok_or(format!("`{field}` must be a non-negative integer")),
    };
    let (token, seq, ttl_ms) = (
        number("token", line.token)?,
        number("seq", line.seq)?,
        number("ttl_ms", line.ttl_ms)?,
    );
    let problem = if line.r#type == Some(Kind::Invoke) {
        "`type` must be \"ok\", \"fail\" or \"info\""
    } else if line.error.is_some() && matches!(line.r#type, None | Some(Kind::Ok)) {
        "an `error` needs the `type` \"fail\" (no effect) or \"info\" (unknown)"
    } else if line
        .key
        .as_ref()
        .is_some_and(|key| !key.is_string() && !key.is_i64())
    {
        "`key` must be a string or an integer"
    } else if line.f == Function::Run && line.key.is_none() && line.value.is_null() {
        "a `run` needs a `key` or `value` that identifies it"
    } else if times.is_none() && (origin.has_peers || ttl_ms.is_some()) {
        "`begin` and `end` are required with `ttl_ms`, and if several nodes report events"
    } else if origin.has_peers
        && line.time.is_some()
        && (matches!(line.f, Function::Put | Function::Act) || ttl_ms.is_some())
    {
        "a node can be paused between an operation and its timestamp: report `begin` and `end` instead of `time`"
    } else {
        return Ok(Some(Operation {
            f: line.f,
            by: line.by.unwrap_or_else(|| origin.node.clone()),
            kind: line.r#type.unwrap_or(Kind::Ok),
            key: line
                .key
                .unwrap_or_else(|| json!(if line.f == Function::Run { "J0" } else { "L0" })),
            value: line.value,
            token,
            seq,
            ttl_ms,
            error: line.error,
            begin_ns,
            end_ns,
            is_timed: times.is_some(),
            grant: Grant::Reported,
        }));
    };
    Err(problem.to_owned())
}

impl Line {
    fn times(&self, origin: &Origin, now_ns: i64) -> Result<Option<(i64, i64)>, String> {
        let (begin, end) = match (&self.time, &self.begin, &self.end) {
            (None, None, None) => return Ok(None),
            (Some(time), None, None) => (time, time),
            (None, Some(begin), Some(end)) => (begin, end),
            _ => return Err("give either `time`, or both `begin` and `end`".to_owned()),
        };
        let convert = |time: &Value| {
            let ns = epoch_ns(time).ok_or(format!(
                "{time} is neither RFC 3339 with a time zone nor seconds since 1970"
            ))?;
            Some(ns.saturating_sub(origin.zero_ns))
                .filter(|ns| (origin.earliest_ns..=now_ns + FUTURE_NS_MAX).contains(ns))
                .ok_or(format!(
                    "{time} lies outside the run: check its unit and time zone"
                ))
        };
        let (begin_ns, end_ns) = (convert(begin)?, convert(end)?);
        if end_ns < begin_ns {
            return Err("`end` is before `begin`".to_owned());
        }
        // A timestamp in whole seconds may have been truncated. The line order of a single source settles ties.
        let is_coarse = origin.has_peers && epoch_ns(end).is_some_and(|ns| ns % 1_000_000_000 == 0);
        Ok(Some((
            begin_ns,
            end_ns + i64::from(is_coarse) * 1_000_000_000,
        )))
    }
}

fn epoch_ns(time: &Value) -> Option<i64> {
    match time.as_f64().or_else(|| time.as_str()?.parse().ok()) {
        Some(seconds) => ((seconds * 1e6).round() as i64).checked_mul(1000),
        None => chrono::DateTime::parse_from_rfc3339(time.as_str()?)
            .ok()?
            .timestamp_nanos_opt(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn parsed(text: &str, has_peers: bool) -> Result<Option<Operation>, String> {
        let origin = Origin {
            node: "n1".to_owned(),
            has_peers,
            zero_ns: 100_000_000_000,
            earliest_ns: -10_000_000_000,
        };
        parse(text.as_bytes(), &origin, 50_000_000_000)
    }

    #[test]
    fn times_are_converted_to_the_clock_of_the_log() {
        let line = r#"{"f":"acquire","value":{"token":2},"begin":99.5,"end":"1970-01-01T01:01:41.25+01:00"}"#;
        let op = parsed(line, true).unwrap().unwrap();
        assert_eq!(
            (op.begin_ns, op.end_ns, op.token, &*op.by),
            (-500_000_000, 1_250_000_000, Some(2), "n1")
        );
        assert!(parsed("{}\r", false).unwrap().is_none());
    }

    #[test]
    fn ambiguous_lines_are_errors() {
        for (line, has_peers, message) in [
            ("starting", false, "expected value"),
            (r#"{"f":"write"}"#, false, "unknown variant"),
            (r#"{"f":"put","tokn":1}"#, false, "unknown field"),
            (r#"{"f":"put","value":{"token":"a"}}"#, false, "integer"),
            (r#"{"f":"put","error":"x"}"#, false, "needs the `type`"),
            (r#"{"f":"run"}"#, false, "identifies"),
            (r#"{"f":"acquire","ttl_ms":5}"#, false, "required"),
            (r#"{"f":"put"}"#, true, "required"),
            (r#"{"f":"put","time":101.5}"#, true, "paused"),
            (r#"{"f":"put","time":101500}"#, false, "outside the run"),
            (r#"{"f":"put","begin":102,"end":101}"#, false, "before"),
            (r#"{"f":"put","begin":102}"#, false, "either"),
        ] {
            let error = parsed(line, has_peers).unwrap_err();
            assert!(error.contains(message), "{line}: {error}");
        }
    }
}

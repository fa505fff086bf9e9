//! Parses one line of an event source. `docs/reference/events.md` specifies the format.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow, bail};
use history::Kind;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use systems::hooks::TimeZone;

use super::timestamp;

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
    /// No source reports these: see `checkers::effects`.
    #[serde(skip)]
    Change,
    #[serde(skip)]
    Load,
    #[serde(skip)]
    Check,
}

impl Function {
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Whether this is work that the lock protects.
    pub fn is_protected_work(self) -> bool {
        matches!(self, Function::Put | Function::Act | Function::Run)
    }
}

#[derive(Deserialize)]
struct Line {
    f: Function,
    by: Option<String>,
    r#type: Option<Kind>,
    key: Option<Value>,
    #[serde(default)]
    value: Value,
    token: Option<Value>,
    seq: Option<Value>,
    ttl_ms: Option<Value>,
    error: Option<String>,
    time: Option<Value>,
    begin: Option<Value>,
    end: Option<Value>,
    /// Any other fields that a logging library adds.
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

/// The evidence that a node had been granted the lock when it wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrantEvidence {
    /// A source reports the grant, or the write's token implies it.
    Reported,
    /// The grant may have preceded the start of the sources.
    Presumed,
    /// The node had never been granted a lock.
    Never,
}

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
    /// The start time on the clock of the [`ObservedLog`](super::ObservedLog); negative if it
    /// precedes the log's creation.
    pub begin_ns: i64,
    pub end_ns: i64,
    /// Whether the line had its own timestamps.
    pub is_timed: bool,
    pub grant: GrantEvidence,
}

impl Operation {
    /// One that took place between these times, and has no key or value yet.
    pub fn new(f: Function, by: &str, kind: Kind, times_ns: std::ops::Range<i64>) -> Operation {
        Operation {
            f,
            by: by.to_owned(),
            kind,
            key: DEFAULT_LOCK.into(),
            value: Value::Null,
            token: None,
            seq: None,
            ttl_ms: None,
            error: None,
            begin_ns: times_ns.start,
            end_ns: times_ns.end,
            is_timed: true,
            grant: GrantEvidence::Reported,
        }
    }
}

/// The context for parsing the lines of one source.
pub(super) struct SourceContext {
    pub node: String,
    /// Whether other nodes have sources too.
    pub has_peers: bool,
    /// The node's wall-clock time when the log's clock read zero.
    pub zero_ns: i64,
    /// The earliest time at which a service may have started.
    pub earliest_ns: i64,
    pub time_zone: Option<TimeZone>,
}

/// The key of an event that names none.
pub(super) const DEFAULT_LOCK: &str = "L0";
/// How far a timestamp may be ahead of the arrival of its line.
const FUTURE_NS_MAX: i64 = 1_000_000_000;

/// Strips a byte order mark, and the NUL bytes that a writer leaves in a truncated file.
pub(super) fn strip_bom_and_nuls(text: &[u8]) -> anyhow::Result<&[u8]> {
    let text = &text[text.iter().take_while(|&&byte| byte == 0).count()..];
    match text {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, _, 0, ..] => {
            Err(anyhow!("it is UTF-16: write UTF-8, or convert it in `run`"))
        }
        _ => Ok(text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)),
    }
}

/// Parses an integer, also if it is written as `"7"` or `7.0`.
fn parse_integer(value: &Value) -> Option<i128> {
    const EXACT_MAX: f64 = (1_u64 << 53) as f64;
    let number: serde_json::Number = match value {
        Value::Number(number) => number.clone(),
        Value::String(text) => text.parse().ok()?,
        _ => return None,
    };
    let whole = number
        .as_f64()
        .filter(|float| float.fract() == 0.0 && float.abs() <= EXACT_MAX);
    number.as_i128().or(whole.map(|float| float as i128))
}

/// Normalizes a key or the id of a job's run, so that `7` and `"7"` are equal.
fn normalize_key(value: Value) -> Value {
    let number = parse_integer(&value).and_then(|number| i64::try_from(number).ok());
    let is_plain = |number: &i64| value.as_str().is_none_or(|text| text == number.to_string());
    number.filter(is_plain).map_or(value.clone(), Value::from)
}

/// Parses an event; `None` for a blank line or the heartbeat `{}`.
pub(super) fn parse(
    text: &[u8],
    origin: &SourceContext,
    now_ns: i64,
) -> anyhow::Result<Option<Operation>> {
    if matches!(text.trim_ascii(), b"" | b"{}") {
        return Ok(None);
    }
    let mut line: Line = serde_json::from_slice(text).map_err(|error| {
        let error = error.to_string().replace("at line 1 ", "at ");
        anyhow!("{error}; if the line is not an event, match it with `ignore` in `[events]`")
    })?;
    line.reject_misspelled_fields()?;
    line.key = line.key.take().map(normalize_key);
    line.error.take_if(|error| error.is_empty());
    if line.f == Function::Run {
        line.value = normalize_key(line.value.take());
    }
    let times = line.parse_times(origin, now_ns)?;
    let (begin_ns, end_ns) = times.unwrap_or((now_ns, now_ns));
    // As in the client protocol, these fields may also be inside `value`.
    let number = |field: &str, outer: &Option<Value>| {
        let inner =
            Some(&line.value[field]).filter(|inner| line.f != Function::Run && !inner.is_null());
        let parse = |value: &Value| {
            let number = parse_integer(value).and_then(|number| u64::try_from(number).ok());
            number
                .with_context(|| format!("`{field}` must be a non-negative integer, found {value}"))
        };
        outer.as_ref().or(inner).map(parse).transpose()
    };
    let token = number("token", &line.token)?;
    let seq = number("seq", &line.seq)?;
    let ttl_ms = number("ttl_ms", &line.ttl_ms)?;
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
        && line.begin.is_none()
        && (matches!(line.f, Function::Put | Function::Act) || ttl_ms.is_some())
    {
        "a node can be paused between an operation and its timestamp: report `begin` and `end` instead of `time`"
    } else {
        return Ok(Some(Operation {
            f: line.f,
            by: line.by.unwrap_or_else(|| origin.node.clone()),
            kind: line.r#type.unwrap_or(Kind::Ok),
            key: line.key.unwrap_or_else(|| {
                json!(if line.f == Function::Run {
                    "J0"
                } else {
                    DEFAULT_LOCK
                })
            }),
            value: line.value,
            token,
            seq,
            ttl_ms,
            error: line.error,
            begin_ns,
            end_ns,
            is_timed: times.is_some(),
            grant: GrantEvidence::Reported,
        }));
    };
    Err(anyhow!(problem))
}

impl Line {
    /// Rejects an unknown field that looks like a misspelling of a missing one, because its value
    /// would be ignored.
    fn reject_misspelled_fields(&self) -> anyhow::Result<()> {
        let fields = [
            ("by", self.by.is_some()),
            ("type", self.r#type.is_some()),
            ("key", self.key.is_some()),
            ("token", self.token.is_some()),
            ("seq", self.seq.is_some()),
            ("ttl_ms", self.ttl_ms.is_some()),
            ("begin", self.begin.is_some() || self.time.is_some()),
        ];
        for other in self.others.keys() {
            let lower = other.to_lowercase();
            let resembles = |field: &str| match field {
                "ttl_ms" => lower.starts_with("ttl"),
                "token" => strsim::osa_distance(&lower, field) <= 1 || lower.starts_with("fenc"),
                _ => lower == field,
            };
            if let Some((field, _)) = fields
                .iter()
                .find(|(field, is_set)| !is_set && resembles(field))
            {
                bail!(
                    "unknown field `{other}`: write `{field}`, or rename it if it means something else"
                );
            }
        }
        Ok(())
    }

    fn parse_times(
        &self,
        origin: &SourceContext,
        now_ns: i64,
    ) -> anyhow::Result<Option<(i64, i64)>> {
        let (begin, end) = match (&self.time, &self.begin, &self.end) {
            (None, None, None) => return Ok(None),
            (Some(time), None, None) => (time, time),
            (_, Some(begin), Some(end)) => (begin, end),
            _ => bail!("give either `time`, or both `begin` and `end`"),
        };
        let convert = |time: &Value| {
            let during_run = origin.earliest_ns..=now_ns + FUTURE_NS_MAX;
            timestamp::candidate_times_ns(time, origin.time_zone)?
                .into_iter()
                .map(|ns| ns.saturating_sub(origin.zero_ns))
                .find(|ns| during_run.contains(ns))
                .with_context(|| format!("{time} lies outside the run: check its time zone"))
        };
        let begin_ns = convert(begin)?;
        let end_ns = convert(end)?;
        if end_ns < begin_ns {
            bail!("`end` is before `begin`");
        }
        // A timestamp in whole seconds may have been truncated. The line order of a single source settles ties.
        let is_coarse = origin.has_peers && (end_ns + origin.zero_ns) % 1_000_000_000 == 0;
        Ok(Some((
            begin_ns,
            end_ns + i64::from(is_coarse) * 1_000_000_000,
        )))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn parse_line(text: &str, has_peers: bool) -> anyhow::Result<Option<Operation>> {
        let origin = SourceContext {
            node: "n1".to_owned(),
            has_peers,
            zero_ns: 100_000_000_000,
            earliest_ns: -10_000_000_000,
            time_zone: None,
        };
        parse(text.as_bytes(), &origin, 50_000_000_000)
    }

    #[test]
    fn times_are_converted_to_the_clock_of_the_log() {
        let line = r#"{"f":"acquire","value":{"token":2},"begin":99.5,"end":"1970-01-01T01:01:41.25+01:00"}"#;
        let op = parse_line(line, true).unwrap().unwrap();
        assert_eq!(
            (op.begin_ns, op.end_ns, op.token, &*op.by),
            (-500_000_000, 1_250_000_000, Some(2), "n1")
        );
        assert!(parse_line("{}\r", false).unwrap().is_none());
    }

    #[test]
    fn ambiguous_lines_are_errors() {
        for (line, has_peers, message) in [
            ("starting", false, "expected value"),
            (r#"{"f":"write"}"#, false, "unknown variant"),
            (r#"{"f":"put","tokn":1}"#, false, "unknown field"),
            (r#"{"f":"put","value":{"token":"a"}}"#, false, "integer"),
            (r#"{"f":"put","error":"x"}"#, false, "needs the `type`"),
            (r#"{"f":"put","token":7.5}"#, false, "integer"),
            (r#"{"f":"put","token":"1,000"}"#, false, "integer"),
            (r#"{"f":"acquire","ttl":3}"#, false, "write `ttl_ms`"),
            (r#"{"f":"put","token":1,"token":2}"#, false, "duplicate"),
            (r#"{"f":"run"}"#, false, "identifies"),
            (r#"{"f":"acquire","ttl_ms":5}"#, false, "required"),
            (r#"{"f":"put"}"#, true, "required"),
            (r#"{"f":"put","time":101.5}"#, true, "paused"),
            (r#"{"f":"put","time":1015}"#, false, "outside the run"),
            (r#"{"f":"put","begin":102,"end":101}"#, false, "before"),
            (r#"{"f":"put","begin":102}"#, false, "either"),
        ] {
            let error = support::error::error_text(parse_line(line, has_peers).unwrap_err());
            assert!(error.contains(message), "{line}: {error}");
        }
    }

    #[test]
    fn extra_fields_and_alternative_formats_parse_identically() {
        let plain = r#"{"f":"put","key":3,"token":7,"begin":101.5,"end":101.75}"#;
        for line in [
            r#"{"level":"info","pid":1,"env":{},"time":"x","f":"put","key":3,"token":7,"begin":101.5,"end":101.75}"#,
            r#"{"f":"put","key":"3","token":"7","error":"","begin":"101.5","end":101750}"#,
            r#"{"f":"put","key":3.0,"token":7.0,"begin":101500000,"end":"1970-01-01 00:01:41,75+0000"}"#,
        ] {
            assert_eq!(
                format!("{:?}", parse_line(line, true)),
                format!("{:?}", parse_line(plain, true))
            );
        }
        assert_eq!(
            strip_bom_and_nuls("\0\0\u{feff}{}".as_bytes()).unwrap(),
            b"{}"
        );
        assert!(strip_bom_and_nuls(b"\xff\xfe{\0}\0").is_err());
    }
}

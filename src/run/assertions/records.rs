//! Parses the output of the Antithesis SDKs.

use serde::Deserialize;
use serde_json::{Deserializer, Value, json};

use super::repair::repair;

/// Go's SDK fails this assertion at every start of a program without cgo.
const ABOUT_CGO: &str = "Go application under test compiled with CGO enabled";
/// Longer details are left out whole, because a secret that was cut short could not be masked.
const DETAILS_BYTES_MAX: usize = 4096;

#[derive(Deserialize)]
struct Record {
    antithesis_assert: Option<Assertion>,
}

#[derive(Deserialize)]
struct Assertion {
    message: String,
    assert_type: AssertType,
    must_hit: bool,
    hit: bool,
    condition: bool,
    #[serde(default)]
    location: Value,
    #[serde(default)]
    details: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum AssertType {
    Always,
    Sometimes,
    Reachability,
}

/// Removes the whole records from the start of `pending`, and returns the value of each assertion's
/// event; `None` for what cannot be read. A line may have several records, and lack its end.
pub(super) fn take_records(pending: &mut Vec<u8>) -> Vec<Option<Value>> {
    let mut values = Vec::new();
    let mut rest = &pending[..];
    loop {
        let failed_lines = parse(&mut rest, &mut values);
        // Each line that the parser has looked at gets one more attempt, so the time stays linear.
        let lines = rest
            .split_inclusive(|&byte| byte == b'\n')
            .take(failed_lines);
        let before = rest.len();
        for line in lines.filter_map(|it| it.strip_suffix(b"\n")) {
            if !line.trim_ascii_start().starts_with(b"{")
                || parse(&mut repair(line).as_bytes(), &mut values) > 0
            {
                values.push(None);
            }
            rest = &rest[line.len() + 1..];
        }
        if rest.len() == before {
            break;
        }
    }
    *pending = rest.to_vec();
    values
}

/// Moves records from `rest` to `values`. Returns the number of lines from the start of the first
/// unreadable record to its error, or 0 if there is none.
fn parse(rest: &mut &[u8], values: &mut Vec<Option<Value>>) -> usize {
    loop {
        *rest = rest.trim_ascii_start();
        let mut stream = Deserializer::from_slice(rest).into_iter::<Record>();
        let assertion = match stream.next() {
            Some(Ok(record)) => record.antithesis_assert,
            Some(Err(error)) => return error.line().max(1),
            None => return 0,
        };
        values.extend(
            assertion
                .filter(|it| it.message != ABOUT_CGO)
                .map(|it| Some(it.into_value())),
        );
        *rest = &rest[stream.byte_offset()..];
    }
}

impl Assertion {
    fn into_value(self) -> Value {
        let kind = match (self.assert_type, self.must_hit) {
            (AssertType::Always, true) => "always",
            (AssertType::Always, false) => "always-or-unreachable",
            (AssertType::Sometimes, _) => "sometimes",
            (AssertType::Reachability, true) => "reachable",
            (AssertType::Reachability, false) => "unreachable",
        };
        let file = self.location["file"]
            .as_str()
            .and_then(|it| it.rsplit('/').next());
        json!({
            "message": self.message,
            "kind": kind,
            "condition": self.hit.then_some(self.condition || kind == "reachable"),
            "location": file.map_or("an unknown place".to_owned(), |it| format!("{it}:{}", self.location["begin_line"])),
            "details": Some(self.details).filter(|it| it.to_string().len() <= DETAILS_BYTES_MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_may_share_a_line_and_arrive_in_parts() {
        let record = |message| json!({"antithesis_assert": {"message": message, "assert_type": "always", "must_hit": true, "hit": true, "condition": false}});
        let text = format!(
            "{{\"own\":1}}\n{}{}\n\n{}\n{{\"torn\n{}",
            record("a"),
            record("b"),
            record(ABOUT_CGO),
            record("c")
        );
        for size in [1, 7, text.len()] {
            let mut pending = Vec::new();
            let mut found = Vec::new();
            for chunk in text.as_bytes().chunks(size) {
                pending.extend(chunk);
                found.extend(
                    take_records(&mut pending)
                        .into_iter()
                        .map(|it| it.unwrap_or_default()["message"].clone()),
                );
            }
            assert_eq!(json!(found), json!(["a", "b", null, "c"]));
        }
    }

    #[test]
    fn unusual_details_do_not_hide_a_failure() {
        let details_of = |details: &[u8]| {
            let start =
                br#"{"antithesis_assert":{"assert_type":"always","condition":false,"details":"#;
            let end = br#","hit":true,"message":"a","must_hit":true}}"#;
            let found = take_records(&mut [start, details, end, b"\n"].concat());
            let [Some(value)] = &found[..] else {
                panic!("{found:?}")
            };
            assert_eq!(value["condition"], false);
            value["details"].clone()
        };
        assert_eq!(
            details_of(br#""\udcff \ud83d\ude00 \" \x""#),
            "\\udcff \u{1f600} \" \\x"
        );
        assert_eq!(
            details_of(b"{\"\xff\":\"\x01\"}"),
            json!({"\u{fffd}": "\u{1}"})
        );
        assert_eq!(
            details_of(b"[nan, -inf, 1e999, 2]"),
            json!(["nan", "-inf", "1e999", 2])
        );
        assert!(details_of(&[[b'['; 500], [b']'; 500]].concat()).is_array());
    }

    #[test]
    fn long_lines_and_unfinished_records_take_linear_time() {
        assert!(take_records(&mut b"{\"event\":1}".repeat(100_000)).is_empty());
        assert_eq!(take_records(&mut b"{\"a\":\n".repeat(50_000)).len(), 50_000);
    }
}

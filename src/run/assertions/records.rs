//! Parses the output of the Antithesis SDKs.

use serde::Deserialize;
use serde_json::{Deserializer, Value, json};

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
    let (mut values, mut rest) = (Vec::new(), &pending[..]);
    loop {
        rest = rest.trim_ascii_start();
        let mut stream = Deserializer::from_slice(rest).into_iter::<Record>();
        match (stream.next(), rest.iter().position(|&byte| byte == b'\n')) {
            (Some(Ok(record)), _) => {
                values.extend(
                    record
                        .antithesis_assert
                        .filter(|it| it.message != ABOUT_CGO)
                        .map(|it| Some(it.into_value())),
                );
                rest = &rest[stream.byte_offset()..];
            }
            (Some(Err(_)), Some(end)) => {
                values.push(None);
                rest = &rest[end..];
            }
            _ => break,
        }
    }
    *pending = rest.to_vec();
    values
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
            let (mut pending, mut found) = (Vec::new(), Vec::new());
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
}

//! Compares `stale-writes` with a simulated resource that knows which writes it accepted.

use checkers::Verdict;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::check;
use crate::made::cases;
use crate::script;

/// How the simulated resource assigns sequence numbers to writes.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Numbering {
    Absent,
    PerKey,
    Shared,
    Sparse,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Delivery {
    Answered,
    RequestLost,
    /// The client times out, possibly before the request arrives.
    ResponseLost,
}

#[derive(Debug, Clone, Copy)]
struct Request {
    key: usize,
    /// The fencing token of a write; `None` for a read.
    token: Option<usize>,
    /// Milliseconds from the invocation to the effect, and from the effect to the response.
    delays: (usize, usize),
    delivery: Delivery,
}

/// Generates requests in order of arrival, preceded by a write and followed by a read of each key.
fn requests() -> impl Strategy<Value = Vec<Request>> {
    let delay = || prop_oneof![2 => 1usize..4, 1 => 1usize..90];
    let delivery = prop_oneof![
        4 => Just(Delivery::Answered),
        1 => Just(Delivery::RequestLost),
        2 => Just(Delivery::ResponseLost),
    ];
    let request = (
        0usize..2,
        prop::option::weighted(0.8, 1usize..3),
        (delay(), delay()),
        delivery,
    );
    prop::collection::vec(request, 1..14).prop_map(|drawn| {
        let prompt = |token| {
            [0, 1].map(|key| Request {
                key,
                token,
                delays: (1, 1),
                delivery: Delivery::Answered,
            })
        };
        let drawn = drawn
            .into_iter()
            .enumerate()
            .map(|(at, (key, token, delays, delivery))| Request {
                key,
                token: token.map(|token| token + at / 4),
                delays,
                delivery,
            });
        prompt(Some(1))
            .into_iter()
            .chain(drawn)
            .chain(prompt(None))
            .collect()
    })
}

/// Simulates the resource, and returns the history's script and whether a stale write was accepted.
fn simulate_resource(
    requests: &[Request],
    numbering: Numbering,
    is_fenced: bool,
) -> (String, bool) {
    let mut lines = vec!["param fencing true".to_owned()];
    let mut values = [Value::Null, Value::Null];
    let (mut newest, mut counts, mut is_stale) = ([0; 2], [0; 2], false);
    for (
        at,
        &Request {
            key,
            token,
            delays,
            delivery,
        },
    ) in requests.iter().enumerate()
    {
        let is_refused = is_fenced && token.is_some_and(|token| token < newest[key]);
        let input = token.map_or(Value::Null, |token| json!({"v": at, "token": token}));
        if let Some(token) = token.filter(|_| !is_refused && delivery != Delivery::RequestLost) {
            is_stale |= token < newest[key];
            newest[key] = newest[key].max(token);
            counts[key] += 1;
            let seq = match numbering {
                Numbering::Absent => None,
                Numbering::PerKey => Some(counts[key]),
                Numbering::Shared => Some(counts[0] + counts[1]),
                Numbering::Sparse => Some(at * 100),
            };
            values[key] = json!({"v": at, "token": token, "seq": seq});
        }
        let now = 100 + 10 * at;
        let from = now - delays.0;
        let (to, response) = match delivery {
            Delivery::Answered if is_refused => (now + delays.1, "fail stale-token".to_owned()),
            Delivery::Answered => (now + delays.1, values[key].to_string()),
            _ => (from + delays.1, "info timeout".to_owned()),
        };
        let f = if token.is_some() { "put" } else { "get" };
        lines.push(format!("{from}-{to} {at} {f} r{key} {input} -> {response}"));
    }
    (lines.join("\n"), is_stale)
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn stale_writes_matches_the_simulated_resource(requests in requests(), is_fenced in any::<bool>()) {
        use Numbering::{Absent, PerKey, Shared, Sparse};
        for numbering in [Absent, PerKey, Shared, Sparse] {
            let (text, is_stale) = simulate_resource(&requests, numbering, is_fenced);
            match check("stale-writes", &script::history("lock", &text)).verdict {
                Verdict::Valid => prop_assert!(!is_stale, "{text}"),
                Verdict::Invalid => prop_assert!(is_stale, "{text}"),
                Verdict::Unknown(why) => {
                    let lost = requests.iter().filter(|one| one.delivery == Delivery::ResponseLost);
                    // A request invoked before the first response may precede the first number.
                    let is_early = |(at, one): (usize, &Request)| {
                        one.delivery != Delivery::Answered && one.delays.0 + 12 > 10 * at
                    };
                    let lacks_evidence = matches!(numbering, Absent | Sparse)
                        || lost.count() > 0
                        || requests.iter().enumerate().any(is_early);
                    prop_assert!(lacks_evidence, "{why}\n{text}");
                }
            }
        }
    }
}

//! `stats`: every function has enough successful operations.
//!
//! Like `coverage`, it never returns `invalid`: a run in which nothing succeeded violates no
//! property. `coverage` checks faults and phases; this checks each function.

use std::collections::BTreeMap;

use history::{History, Outcome};
use verdict::params::{Param, Takes};

use crate::registry::property::{Property, metrics};
use crate::run_records::condensed::condensed_by_function;
use crate::{Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Reason, Scope};

const MIN_OK: &str = "min_ok_per_function";
const MIN_SHARE: &str = "min_ok_percent";

pub(crate) static STATS: Property = Property {
    name: "stats",
    aliases: &[],
    promise: "Every invoked function has enough successful operations.",
    method: "\
The checker guards against a test that finds nothing because, for example, every read failed. Too
few successes make the verdict `unknown`.

Sources: Jepsen's `stats` checker and scalar-jepsen issue 222.

### Example

Then no `read` has succeeded, and the verdict is `unknown`.",
    declaration: Declaration::reading(Functions::Any).in_scope(Scope::Configured),
    params: &[
        Param {
            name: MIN_OK,
            takes: Takes::Count,
            default: "1",
            about: "minimum successful operations per function",
        },
        Param {
            name: MIN_SHARE,
            takes: Takes::Count,
            default: "0",
            about: "minimum success rate per function, in percent",
        },
    ],
    counts: metrics! {
        number "ok": "successful operations",
        number "fail": "failed operations",
        number "info": "operations whose outcome is unknown",
        number "ok" per "function": "`ok` of one function",
        number "fail" per "function": "`fail` of one function",
        number "info" per "function": "`info` of one function",
    },
    evidence: &[Evidence::of(&["ok"], 1)],
    example: Example {
        history: "0-1 A write x 1 -> 1
            2-3 B read x null -> 1",
        change: ("null -> 1", "null -> fail refused"),
    },
    laws: &[],
    check,
    violations: None,
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let mut by_function: BTreeMap<&str, [u64; 3]> = BTreeMap::new();
    for op in history.ops() {
        let outcome = match op.outcome() {
            Outcome::Ok => 0,
            Outcome::Fail => 1,
            Outcome::Info => 2,
        };
        by_function.entry(op.f()).or_default()[outcome] += 1;
    }
    for (_, f, [ok, fail]) in condensed_by_function(history) {
        let counts = by_function.entry(f).or_default();
        (counts[0], counts[1]) = (counts[0] + ok, counts[1] + fail);
    }
    let shortfalls = describe_shortfalls(history, &by_function);
    let mut result = if by_function.is_empty() {
        CheckResult::unknown(Reason::Coverage("no operations were invoked".to_owned()))
    } else if shortfalls.is_empty() {
        CheckResult::valid()
    } else {
        CheckResult::unknown(Reason::Coverage(shortfalls.join("; ")))
    };
    for (name, outcome) in [("ok", 0), ("fail", 1), ("info", 2)] {
        let sum = by_function.values().map(|counts| counts[outcome]).sum();
        result = result.count(name, sum);
    }
    for (f, [ok, fail, info]) in by_function {
        result = result
            .with(Count::number("ok", ok).of(f))
            .with(Count::number("fail", fail).of(f))
            .with(Count::number("info", info).of(f));
    }
    result
}

fn describe_shortfalls(history: &History, by_function: &BTreeMap<&str, [u64; 3]>) -> Vec<String> {
    let least = history.header.param_u64(MIN_OK).unwrap_or(1);
    let percent = history.header.param_u64(MIN_SHARE).unwrap_or(0);
    let mut shortfalls = Vec::new();
    for (f, outcomes) in by_function {
        let (ok, all) = (outcomes[0], outcomes.iter().sum::<u64>());
        if ok < least {
            shortfalls.push(format!(
                "{ok} of {all} `{f}` succeeded, expected at least {least}"
            ));
        } else if u128::from(ok) * 100 < u128::from(percent) * u128::from(all) {
            shortfalls.push(format!(
                "{ok} of {all} `{f}` succeeded, expected at least {percent}%"
            ));
        }
    }
    shortfalls
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::assertions::*;
    use crate::{CheckResult, Checker, Verdict, script};

    fn check_with_params(params: &str) -> CheckResult {
        let text = r#"
            0-1 A write x 1 -> 1
            2-3 A write x 2 -> fail refused
            4-5 A write x 3 -> fail refused
            6-7 A read x null -> 1
            8- A read x"#;
        let history = script::history("register", &format!("{params}\n{text}"));
        STATS.check(&history, &Budget::unlimited())
    }

    #[test]
    fn too_few_successes_make_the_verdict_unknown() {
        let found = check_with_params("");
        assert_valid(&found);
        assert_eq!(found.counted_of("write", "fail"), Some(2));
        assert_eq!(found.counted_of("read", "info"), Some(1));
        for (params, shortfalls) in [
            (
                "param min_ok_per_function 2",
                "1 of 2 `read` succeeded, expected at least 2; 1 of 3 `write` succeeded, expected \
                 at least 2",
            ),
            (
                "param min_ok_percent 50",
                "1 of 3 `write` succeeded, expected at least 50%",
            ),
        ] {
            let shortfalls = Reason::Coverage(shortfalls.to_owned());
            assert_eq!(
                check_with_params(params).verdict,
                Verdict::Unknown(shortfalls)
            );
        }
    }
}

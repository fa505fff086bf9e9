//! The client checks shared by the lease workloads.

use history::Lease;
use serde_json::{Value, json};

use super::{ClientChecks, Repeat, Request, Results, Step, call, require};

/// A TTL that outlasts the checks.
pub(crate) const LONG_TTL_MS: u64 = 20_000;
/// A TTL that expires during the checks.
const SHORT_TTL_MS: u64 = 2_000;

/// An `acquire` request with a TTL that outlasts the checks.
pub(crate) fn acquire_request() -> Request {
    call("acquire", json!({ Lease::TTL_MS: LONG_TTL_MS }))
}

pub(crate) fn renew_request() -> Request {
    call("renew", json!({ Lease::TTL_MS: LONG_TTL_MS }))
}

pub(crate) fn release_request() -> Request {
    call("release", Value::Null)
}

/// Checks that the result grants the lease, which any value except `false` does.
pub(crate) fn check_grant(result: &Value, _: &Results) -> Result<(), String> {
    require(*result != json!(false), "a grant, not false")
}

/// Checks that the result is a grant whose fencing token, if it has one, exceeds that of the step
/// `acquire`.
pub(crate) fn check_grant_has_higher_token(
    result: &Value,
    results: &Results,
) -> Result<(), String> {
    check_grant(result, results)?;
    match (
        results.of("acquire")["token"].as_i64(),
        result["token"].as_i64(),
    ) {
        (Some(first), Some(second)) => require(second > first, format!("a token above {first}")),
        _ => Ok(()),
    }
}

/// Creates client checks from these steps, with `acquire` as the write request.
pub(crate) fn lease_client_checks(steps: Vec<Step>) -> ClientChecks {
    let update = |number| short_ttl_acquire_request().key(format!("update{number}"));
    ClientChecks::new(steps, update).preparing_updates()
}

/// Checks that a lock passes to another thread after a release, and after its lease has expired.
pub(crate) fn single_lock_checks() -> ClientChecks {
    const SHORT: &str = "acquire with a short lease";
    let expiry = Repeat::UntilExpiry {
        grant: SHORT,
        ttl_ms: SHORT_TTL_MS,
    };
    lease_client_checks(vec![
        acquire_request().check("acquire", check_grant),
        acquire_request().by(2).fails("acquire a held lock"),
        renew_request().check("renew", check_grant),
        release_request().check("release", check_grant),
        acquire_request()
            .by(2)
            .check("acquire a released lock", check_grant_has_higher_token),
        short_ttl_acquire_request()
            .by(3)
            .key("y")
            .check(SHORT, check_grant),
        (acquire_request().by(4).key("y"))
            .check("an unrenewed lease expires", check_grant)
            .repeated(expiry),
    ])
}

fn short_ttl_acquire_request() -> Request {
    call("acquire", json!({ Lease::TTL_MS: SHORT_TTL_MS }))
}

//! Lease operations of the built-in clients (`acquire`, `renew` and `release`), and the session of
//! each lease that a worker holds. Guarded operations are in `holder.rs`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::client::{Call, DEFAULT_KEY, Failure, Op};

pub const NOT_HELD: Failure = Failure::Definite(Cow::Borrowed("not-held"));

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    pub token: u64,
    /// The id of the underlying session or lease.
    pub session: u64,
    /// How long the lease lasts without a renewal.
    pub ttl: Duration,
}

#[async_trait(?Send)]
pub trait Leases {
    /// Acquires the lock with a new session; fails with `held` if another session has it.
    async fn acquire(&mut self, call: &mut Call<'_>, ttl: Duration) -> Result<Grant, Failure>;

    /// Extends the session by another TTL; fails with `not-held` if it has expired.
    async fn renew(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure>;

    /// Releases the lock; fails with `not-held` if the lease has expired.
    async fn release(&mut self, call: &mut Call<'_>, grant: Grant) -> Result<(), Failure>;
}

/// The leases that a worker believes it holds.
#[derive(Debug, Default)]
pub struct Leaseholder {
    held: BTreeMap<String, Grant>,
}

impl Leaseholder {
    /// Performs `acquire`, `renew` or `release`.
    pub async fn invoke(
        &mut self,
        leases: &mut impl Leases,
        call: &mut Call<'_>,
    ) -> Result<Value, Failure> {
        let op = call.op;
        if op.f == "acquire" {
            return self.acquire(leases, call).await;
        }
        let key = find_lease(&self.held, op, |grant| Some(grant.token)).ok_or(NOT_HELD)?;
        let grant = self.held[&key];
        let result = match &*op.f {
            "renew" => leases.renew(call, grant).await,
            "release" => leases.release(call, grant).await,
            _ => return Err(Failure::unknown_function(op)),
        };
        // A lost lease is kept, so that its release reaches the system.
        if op.f == "release" && (result.is_ok() || result == Err(NOT_HELD)) {
            self.held.remove(&key);
        }
        result.map(|()| match &*op.f {
            "renew" => json!({ "ttl_ms": saturating_millis(grant.ttl) }),
            _ => Value::Null,
        })
    }

    async fn acquire(
        &mut self,
        leases: &mut impl Leases,
        call: &mut Call<'_>,
    ) -> Result<Value, Failure> {
        let Some(ttl_ms) = call.op.int("ttl_ms").filter(|&ttl| ttl > 0) else {
            return Err(Failure::bad_argument(call.op, "{\"ttl_ms\": N}"));
        };
        let sent = Instant::now();
        let ttl = Duration::from_millis(ttl_ms);
        let grant = leases.acquire(call, ttl).await?;
        self.held.insert(call.op.key_or(DEFAULT_KEY), grant);
        let left = ttl_after_grant_delay(grant.ttl, sent.elapsed());
        Ok(if left == ttl {
            json!({ "token": grant.token })
        } else {
            json!({ "token": grant.token, "ttl_ms": saturating_millis(left) })
        })
    }
}

/// The key of the lease that an operation refers to. Different locks may have equal tokens, so the
/// token alone is used only if the operation does not name a lock.
pub(crate) fn find_lease<L>(
    held: &BTreeMap<String, L>,
    op: &Op,
    token_of: impl Fn(&L) -> Option<u64>,
) -> Option<String> {
    let (key, token) = (op.key_or(DEFAULT_KEY), op.int("token"));
    let fits = |lease: &L| {
        token_of(lease)
            .zip(token)
            .is_none_or(|(own, named)| own == named)
    };
    if held.get(&key).is_some_and(fits) {
        return Some(key);
    }
    if token.is_none() || !op.key.is_null() && matches!(&*op.f, "renew" | "release") {
        return None;
    }
    let found = held.iter().find(|(_, lease)| token_of(lease) == token);
    found.map(|(key, _)| key.clone())
}

pub(crate) fn saturating_millis(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)
}

/// The TTL to report for a lease that was granted `elapsed` after the request: the remainder if
/// more than 5% has passed, or else the full TTL.
fn ttl_after_grant_delay(ttl: Duration, elapsed: Duration) -> Duration {
    if elapsed > ttl / 20 {
        ttl.saturating_sub(elapsed)
    } else {
        ttl
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_with_equal_tokens_are_distinguished_by_key() {
        let held = BTreeMap::from([("T1".to_owned(), 7), ("T2".to_owned(), 7)]);
        for (f, key, token, expected) in [
            ("renew", "T2", 7, Some("T2")),
            ("renew", "T2", 6, None),
            ("release", "T3", 7, None),
            ("put", "table", 7, Some("T1")),
        ] {
            let op = Op {
                id: 0,
                process: 0,
                thread: 0,
                node: None,
                f: f.to_owned(),
                key: key.into(),
                value: json!({ "token": token }),
                timeout: Duration::ZERO,
            };
            let found = find_lease(&held, &op, |&token| Some(token));
            assert_eq!(found.as_deref(), expected, "{f} {key} {token}");
        }
    }
}

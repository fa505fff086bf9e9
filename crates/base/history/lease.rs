//! The lease in the value of a lock operation, and in a history's header. Only this module reads
//! its length.

use serde_json::{Value, json};

use crate::{Header, ValueRef};

/// The length of a lease that a client requested, or that a service granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    /// The time to live, in milliseconds.
    pub ttl_ms: u64,
}

impl Lease {
    /// The name of the field, and of the header parameter.
    pub const TTL_MS: &str = "ttl_ms";

    /// The lease in a request or a reply of a history, if it states one.
    pub fn of(value: ValueRef<'_>) -> Option<Lease> {
        let ttl_ms = value.get(Lease::TTL_MS)?.as_u64()?;
        Some(Lease { ttl_ms })
    }

    /// The same for a request or a reply that is not recorded yet.
    pub fn of_json(value: &Value) -> Option<Lease> {
        let ttl_ms = value.get(Lease::TTL_MS)?.as_u64()?;
        Some(Lease { ttl_ms })
    }

    /// The time to live that a history's requests have unless they state one, in nanoseconds.
    pub fn default_ns(header: &Header) -> Option<u64> {
        header.param_ms(Lease::TTL_MS)
    }

    /// The time to live, in nanoseconds.
    pub fn ttl_ns(self) -> u64 {
        self.ttl_ms.saturating_mul(1_000_000)
    }

    /// The value of an `acquire` that requests this lease.
    pub fn acquire(self) -> Value {
        json!({ Lease::TTL_MS: self.ttl_ms })
    }

    /// The value of a `renew` that requests this lease for the grant with this token.
    pub fn renew(self, token: &Value) -> Value {
        json!({ Lease::TTL_MS: self.ttl_ms, "token": token })
    }
}

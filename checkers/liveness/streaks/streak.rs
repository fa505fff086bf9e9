//! Requests that are all answered, but get their client nowhere.

use ::params::SECOND;
use history::{EventRef, Op};
use verdict::Subject;

use crate::suspicion::Symptom;

/// Fewer requests, or those of less than a second, may have lost a race.
const REQUESTS_MIN: usize = 3;
/// Clients have given up after this time without a request, or after twice their longest pause.
const IN_USE: u64 = 5 * SECOND;

pub struct Streak<'h> {
    pub symptom: Symptom,
    pub subject: Subject,
    /// What happened, without its duration.
    pub what: String,
    /// The event after which the requests should have succeeded, with its note.
    pub cause: (EventRef<'h>, &'static str),
    pub requests: Vec<Op<'h>>,
}

impl<'h> Streak<'h> {
    /// The first and the last request, if the streak is long enough to matter and lasts until `now`.
    pub fn ends(&self, now: u64) -> Option<(Op<'h>, Op<'h>)> {
        let (first, last) = (*self.requests.first()?, *self.requests.last()?);
        let pauses = self.requests.windows(2);
        let pause = (pauses.map(|pair| pair[1].start().abs_diff(pair[0].start()))).max()?;
        let is_current = self.requests.len() >= REQUESTS_MIN
            && last.start().saturating_sub(first.start()) >= SECOND
            && now.saturating_sub(last.completion?.time()) <= IN_USE.max(pause.saturating_mul(2));
        is_current.then_some((first, last))
    }
}

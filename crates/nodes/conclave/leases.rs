//! Session expiry: the table of deadlines, kept only by the leader.
//!
//! When a session has not been renewed for its TTL, the leader *proposes* its expiry with the
//! generation it observed. If a renewal reaches the log first, the expiry has no effect. A deposed
//! leader cannot commit, so it can neither renew nor expire sessions. A new leader gives every
//! session a full TTL once it has applied all entries committed by its predecessors, so a deadline
//! is never earlier than TTL after the last acknowledged renewal was received.
//!
//! After the leader stalls (a process pause or a blocked disk), expiry is briefly suspended so that
//! queued renewals are processed first. No session is extended by more than the leader's grace
//! period, however often it stalls.

use crate::clock::Clock;
use crate::machine::Session;
use std::collections::BTreeMap;
use std::time::Duration;

/// The leader's table of session deadlines.
#[derive(Debug)]
pub struct Leases {
    clock: Clock,
    deadlines: BTreeMap<u64, Lease>,
    /// Until this time, only sessions that are more than `grace` past their deadline expire.
    suspended_until: Duration,
    grace: Duration,
}

#[derive(Debug)]
struct Lease {
    deadline: Duration,
    generation: u64,
    proposed: bool,
}

impl Leases {
    /// Creates an empty table that uses `clock` and extends no session by more than `grace`.
    pub fn new(clock: Clock, grace: Duration) -> Leases {
        Leases {
            clock,
            suspended_until: Duration::ZERO,
            grace,
            deadlines: BTreeMap::new(),
        }
    }

    /// Drops all deadlines, when the node loses leadership.
    pub fn clear(&mut self) {
        self.deadlines.clear();
    }

    /// Gives every session a full TTL, when the node becomes leader.
    pub fn begin<'a>(&mut self, sessions: impl Iterator<Item = (&'a u64, &'a Session)>) {
        self.deadlines.clear();
        for (id, session) in sessions {
            self.touch(*id, *session);
        }
    }

    /// Gives a session a full TTL, when it is opened or renewed.
    pub fn touch(&mut self, id: u64, session: Session) {
        let deadline = self.clock.now() + Duration::from_millis(session.ttl_ms);
        let lease = Lease {
            deadline,
            generation: session.generation,
            proposed: false,
        };
        self.deadlines.insert(id, lease);
    }

    /// Drops a session that has ended.
    pub fn remove(&mut self, id: u64) {
        self.deadlines.remove(&id);
    }

    /// Suspends expiry for half the grace period, after the node has stalled.
    pub fn wait(&mut self) {
        self.suspended_until = self.clock.now() + self.grace / 2;
    }

    /// The ids and generations of the expired sessions. Each is returned only once.
    pub fn over(&mut self) -> Vec<(u64, u64)> {
        let now = self.clock.now();
        let extension = if now < self.suspended_until {
            self.grace
        } else {
            Duration::ZERO
        };
        let over = self
            .deadlines
            .iter_mut()
            .filter(|(_, lease)| !lease.proposed && lease.deadline + extension <= now);
        over.map(|(id, lease)| {
            lease.proposed = true;
            (*id, lease.generation)
        })
        .collect()
    }

    /// Makes [`Leases::over`] return a session again, because proposing its expiry failed.
    pub fn not_proposed(&mut self, id: u64) {
        if let Some(lease) = self.deadlines.get_mut(&id) {
            lease.proposed = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(ttl_ms: u64, generation: u64) -> Session {
        Session { ttl_ms, generation }
    }

    fn leases_with_grace_period(clock: Clock) -> Leases {
        Leases::new(clock, Duration::from_millis(500))
    }

    #[tokio::test(start_paused = true)]
    async fn an_expired_session_is_reported_once() {
        let mut leases = leases_with_grace_period(Clock::monotonic());
        leases.touch(1, session(1000, 0));
        leases.touch(2, session(2000, 0));
        tokio::time::advance(Duration::from_millis(999)).await;
        assert_eq!(leases.over(), []);
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(leases.over(), [(1, 0)]);
        assert_eq!(leases.over(), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_after_the_proposal_starts_a_new_ttl() {
        let mut leases = leases_with_grace_period(Clock::monotonic());
        leases.touch(1, session(1000, 0));
        tokio::time::advance(Duration::from_millis(1000)).await;
        assert_eq!(leases.over(), [(1, 0)]);
        leases.touch(1, session(1000, 1));
        tokio::time::advance(Duration::from_millis(1000)).await;
        assert_eq!(leases.over(), [(1, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_resets_every_ttl() {
        let sessions = BTreeMap::from([(1, session(1000, 3))]);
        let mut leases = leases_with_grace_period(Clock::monotonic());
        leases.begin(sessions.iter());
        tokio::time::advance(Duration::from_millis(900)).await;
        leases.begin(sessions.iter());
        tokio::time::advance(Duration::from_millis(900)).await;
        assert_eq!(leases.over(), []);
        tokio::time::advance(Duration::from_millis(100)).await;
        assert_eq!(leases.over(), [(1, 3)]);
    }

    #[tokio::test(start_paused = true)]
    async fn expiry_is_suspended_after_a_stall() {
        let mut leases = leases_with_grace_period(Clock::monotonic());
        leases.touch(1, session(1000, 0));
        leases.touch(2, session(1000, 0));
        tokio::time::advance(Duration::from_millis(1100)).await;
        leases.wait();
        assert_eq!(leases.over(), []);
        leases.touch(1, session(1000, 1));
        tokio::time::advance(Duration::from_millis(250)).await;
        assert_eq!(leases.over(), [(2, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_stalls_extend_a_session_by_at_most_the_grace_period() {
        let mut leases = leases_with_grace_period(Clock::monotonic());
        leases.touch(1, session(1000, 0));
        for _ in 0..15 {
            assert_eq!(leases.over(), []);
            tokio::time::advance(Duration::from_millis(100)).await;
            leases.wait();
        }
        assert_eq!(leases.over(), [(1, 0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn wall_clock_leases_ignore_monotonic_time() {
        // This advances virtual monotonic time, but not the wall clock.
        let mut wall = leases_with_grace_period(Clock::Wall);
        wall.touch(1, session(60_000, 0));
        tokio::time::advance(Duration::from_millis(120_000)).await;
        assert_eq!(wall.over(), []);
    }
}

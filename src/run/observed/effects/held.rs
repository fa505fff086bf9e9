//! The write that a run has held, and the effects that belong to it.

use policy::HeldWrite;

use super::ledger::Effect;

/// The effect of a request precedes the news that its reply is held by at most this time.
const LAG_NS: i64 = 100_000_000;

/// What a run remembers of its trial.
#[derive(Clone)]
pub(in crate::run::observed) struct TrialRecord {
    /// [`HeldWrite::Accepted`] stands for any write that was tried, until the accounts tell more.
    pub outcome: HeldWrite,
    pub(super) held: Option<Held>,
    pub(super) form: u32,
}

#[derive(Clone)]
pub(super) struct Held {
    pub node: String,
    pub port: u16,
    pub since_ns: i64,
}

impl TrialRecord {
    /// Whether the held request has made this effect.
    pub(super) fn has_made(&self, effect: &Effect) -> bool {
        self.held.as_ref().is_some_and(|held| {
            let requests = [effect.statement, effect.commit].into_iter();
            let mut own = requests.filter(|it| it.port == held.port && it.form == self.form);
            effect.by == held.node
                && own.any(|request| request.sent_ns <= held.since_ns)
                && effect.made_ns > held.since_ns - LAG_NS
        })
    }
}

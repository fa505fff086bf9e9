//! A checker's example history and the metamorphic laws of its verdicts, used by docs and tests.

/// A small history that satisfies a property, and a change that violates it.
#[derive(Debug, Clone, Copy)]
pub struct Example {
    /// The history as a script, one operation or event per line; see `docs/reference/checkers.md`.
    pub history: &'static str,
    /// A substring of the history, and the replacement that causes a violation.
    pub change: (&'static str, &'static str),
}

impl Example {
    /// The history with the change applied.
    pub fn broken(&self) -> String {
        self.history.replace(self.change.0, self.change.1)
    }
}

/// A metamorphic law: a relation between the verdicts of a history and of its transformation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Law {
    /// Widening an operation's interval never creates a violation.
    Longer,
    /// Like `Longer`, except for reads, because a read that is invoked earlier may no longer be the
    /// final one.
    LongerButReads,
    /// Like `Longer`, except for responses to lock holders. A holder that learns of a loss later
    /// holds the lock for longer, and an acquire that waits longer than its ttl has a lease that
    /// starts later.
    LongerButAnswersToHolders,
    /// A history has a violation if and only if the subhistory of some key has one.
    ByKey,
    /// Neither later events nor later host problems can excuse a violation. A violation in a
    /// prefix, where some operations are still pending, is therefore one in the whole history.
    Lasting,
    /// Reversing time does not change the verdict.
    Timeless,
}

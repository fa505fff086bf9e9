//! A checker's requirements on a history and a run, declared so that the controller and the verdict
//! policy need not special-case checkers by name.

/// The client functions that a checker understands. An imported history with other functions gets
/// no verdict until the user maps them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Functions {
    /// Any function: the checker ignores client operations, or selects the relevant ones itself.
    Any,
    /// Any function that at least one other checker understands.
    Known,
    /// The [`Known`](Self::Known) functions, and those whose meaning the history header declares.
    ByMeaning,
    /// Functions that have the meaning of a lock operation.
    Locks,
    /// The listed functions, which the checker reads or which cannot affect its property.
    Named(&'static [&'static str]),
}

impl Functions {
    /// The register functions that the session and causal consistency checkers understand.
    pub const REGISTERS: Functions =
        Functions::Named(&["read", "write", "cas", "read-init", "read-serializable"]);
}

/// A situation that a run must create, because no violation can be observed without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    /// Clients compete for a lock.
    Contention,
    /// A client reads from a server that is partitioned from the others.
    IsolatedRead,
    /// Every server catches up and gets a final read. Final reads are retried for up to the
    /// `settle` time while the checker finds a violation.
    CaughtUp,
    /// Several servers report their own state after recovery. A test case runs the checker by default
    /// only if its client has the function `replica-state`.
    ReplicaStates,
}

/// Which test cases (cells) of a suite run a checker by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Test cases whose workload lists the checker.
    Workload,
    /// Test cases whose workload lists the checker, or that set one of its parameters.
    Configured,
    /// All test cases whose workload sends requests.
    Clients,
    /// All test cases.
    Always,
}

/// The requirements of a checker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Declaration {
    /// The client functions that the checker understands.
    pub functions: Functions,
    /// The situations that a run must create for the checker.
    pub situations: &'static [Situation],
    /// Which test cases run the checker by default.
    pub scope: Scope,
    /// Whether the checker concerns a feature that a system may lack, such as leaders or leases. If
    /// the feature is absent and the checker runs only by default, it is reported as not checked.
    pub optional: bool,
    /// The parameters that set the checker's thresholds. Unless one is set, the checker only
    /// reports counts and cannot fail.
    pub limits: &'static [&'static str],
}

impl Declaration {
    /// Declares a checker that understands these functions and has no other requirements.
    pub const fn reading(functions: Functions) -> Declaration {
        Declaration {
            functions,
            situations: &[],
            scope: Scope::Workload,
            optional: false,
            limits: &[],
        }
    }

    /// Sets [`situations`](Self::situations).
    #[must_use]
    pub const fn needing(self, situations: &'static [Situation]) -> Declaration {
        Declaration { situations, ..self }
    }

    /// Sets [`scope`](Self::scope).
    #[must_use]
    pub const fn in_scope(self, scope: Scope) -> Declaration {
        Declaration { scope, ..self }
    }

    /// Sets [`optional`](Self::optional).
    #[must_use]
    pub const fn optional(self) -> Declaration {
        Declaration {
            optional: true,
            ..self
        }
    }

    /// Sets [`limits`](Self::limits).
    #[must_use]
    pub const fn limited_by(self, limits: &'static [&'static str]) -> Declaration {
        Declaration { limits, ..self }
    }
}

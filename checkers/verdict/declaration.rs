//! What a checker needs from a history and from a run, so that the controller and the verdict
//! policy know no checker by name.

/// The client functions that a checker understands. An imported history with other functions gets
/// no verdict until the user maps them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Functions {
    /// The checker reads no client operations, or decides itself which it can interpret.
    Any,
    /// The functions that some other checker understands.
    Known,
    /// The known functions, and those whose meaning the header declares.
    ByMeaning,
    /// Lock operations, identified by their meaning.
    Locks,
    /// The listed functions, which the checker reads or which cannot affect its property.
    Named(&'static [&'static str]),
}

impl Functions {
    /// The functions of the session and causal guarantees.
    pub const REGISTERS: Functions =
        Functions::Named(&["read", "write", "cas", "read-init", "read-serializable"]);
}

/// A situation that a run must create, because no violation can be observed without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Situation {
    /// Clients compete for a lock.
    Contention,
    /// An isolated server is read.
    IsolatedRead,
    /// Every server catches up and is read at the end. Final reads are repeated, for up to `settle`,
    /// while the checker finds a violation.
    CaughtUp,
}

/// Which cells run a checker without naming it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// Cells whose workload lists the checker.
    Workload,
    /// Also cells that set one of the checker's parameters.
    Configured,
    /// All cells whose workload sends requests.
    Clients,
    /// All cells.
    Always,
}

/// The requirements of a checker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Declaration {
    /// The client functions that the checker understands.
    pub functions: Functions,
    /// The situations that a run must create for the checker.
    pub situations: &'static [Situation],
    /// Which cells run the checker.
    pub scope: Scope,
    /// Whether the checker concerns a feature that a system may lack, such as leaders or leases. As
    /// a default assertion it is then listed as not checked.
    pub optional: bool,
    /// The parameters that set its limits. Unless one is set, the checker only counts and cannot
    /// fail.
    pub limits: &'static [&'static str],
}

impl Declaration {
    /// A checker that understands these functions and needs nothing else.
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

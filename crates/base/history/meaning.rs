//! The semantics of a history's functions, independent of their names.
//!
//! Well-known names have their usual meaning ([`Meaning::of_name`]). A workload declares other
//! names in the header's `functions`.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{EventRef, Header, History, ValueRef};

/// The header parameter that maps function names to their [`Meaning`].
pub const FUNCTIONS: &str = "functions";

/// The field of an acquire result that marks its fencing token as assigned by the harness, for
/// locks without native tokens.
pub const NUMBERED: &str = "numbered";

/// The semantics of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Meaning {
    /// Reads state without changing it.
    Read,
    /// Replaces a value.
    Write,
    /// Replaces a value if it equals the expected one.
    CompareAndSet,
    /// Adds to a collection, a queue or a counter.
    Add,
    /// Acquires a lock, a lease or leadership.
    Acquire,
    /// Extends a held lock or lease.
    Renew,
    /// Releases a lock, a lease or leadership.
    Release,
    /// An unsolicited notice that a client has lost its lock, lease or leadership.
    Lost,
    /// Changes a resource that checks the caller's fencing token.
    Guarded,
    /// Any other function.
    Other,
}

impl Meaning {
    /// The default meaning of a function name.
    pub fn of_name(function: &str) -> Meaning {
        match function {
            "read" | "get" | "final-read" | "list" | "drain" => Meaning::Read,
            "write" => Meaning::Write,
            "cas" => Meaning::CompareAndSet,
            "add" | "enqueue" => Meaning::Add,
            "acquire" | "lead" => Meaning::Acquire,
            "renew" => Meaning::Renew,
            "release" | "resign" => Meaning::Release,
            "lost" => Meaning::Lost,
            "put" | "delete" | "act" | "fence" => Meaning::Guarded,
            _ => Meaning::Other,
        }
    }
}

impl Header {
    /// The meaning of a function: as declared in the header, or else the default for its name.
    pub fn meaning(&self, function: &str) -> Meaning {
        let declared = self.params.get(FUNCTIONS).and_then(Value::as_object);
        declared
            .and_then(|functions| Meaning::deserialize(functions.get(function)?).ok())
            .unwrap_or_else(|| Meaning::of_name(function))
    }
}

impl History {
    /// The meaning of each function, indexed by [`EventRef::f_id`].
    pub fn meanings(&self) -> Vec<Meaning> {
        let functions = self.functions();
        functions.map(|name| self.header.meaning(name)).collect()
    }
}

impl EventRef<'_> {
    /// The meaning of the event's function. For many events, [`History::meanings`] is faster.
    pub fn meaning(self) -> Meaning {
        self.history().header.meaning(self.f())
    }
}

/// Whether the result of an `ok` `acquire` means that the lock was granted. Any result except
/// `false` does, because many locks return no fencing token.
pub fn is_grant(result: ValueRef<'_>) -> bool {
    result.as_bool() != Some(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn header_overrides_default_meanings() {
        let mut header = Header::new("kv", &[]);
        assert_eq!(header.meaning("put"), Meaning::Guarded);
        assert_eq!(header.meaning("read-serializable"), Meaning::Other);
        let functions = json!({ "put": "write", "read-serializable": "read", "cas": "nonsense" });
        header.params.insert(FUNCTIONS.to_owned(), functions);
        assert_eq!(header.meaning("put"), Meaning::Write);
        assert_eq!(header.meaning("read-serializable"), Meaning::Read);
        assert_eq!(header.meaning("cas"), Meaning::CompareAndSet);
        assert_eq!(header.meaning("get"), Meaning::Read);
    }
}

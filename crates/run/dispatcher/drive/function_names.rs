//! Translates between a client's function names and keys, and those of the history.

use std::borrow::Cow;

use workloads::Declaration;

use crate::keys::KeySpace;

/// The client modules up to 0.3.0 report any error of these functions as a definite failure.
const ASSUMED_READS: [&str; 5] = ["read", "read-serializable", "final-read", "get", "status"];

/// The names of one workload's functions.
#[derive(Debug, Clone, Default)]
pub struct FunctionNames {
    /// The workload's name, unless it is the cell's first.
    pub qualifier: Option<&'static str>,
    /// The workload's [`sent_as`](workloads::Declaration::sent_as).
    pub sent_as: Vec<(&'static str, &'static str)>,
    pub keys: KeySpace,
    /// The workload's writes that have the name of one of `ASSUMED_READS`.
    pub writes_named_as_reads: Vec<&'static str>,
}

impl FunctionNames {
    pub fn new(
        qualifier: Option<&'static str>,
        declaration: Declaration,
        keys: KeySpace,
    ) -> FunctionNames {
        let functions = &declaration.operations.functions;
        let writes = |f: &&str| {
            functions
                .get(*f)
                .is_some_and(|it| it.access == history::Access::Write)
        };
        FunctionNames {
            qualifier,
            writes_named_as_reads: ASSUMED_READS.into_iter().filter(writes).collect(),
            sent_as: declaration.sent_as,
            keys,
        }
    }

    pub fn for_client<'a>(&self, recorded: &'a str) -> &'a str {
        let own = history::split_function(recorded).1;
        let mut renamed = self.sent_as.iter();
        renamed.find(|it| it.0 == own).map_or(own, |it| it.1)
    }

    /// Whether a `fail` may come from a copied module that took this write for a read. Such modules
    /// add details to every code but `timeout`.
    pub fn is_doubtful_failure(&self, recorded: &str, error: &str) -> bool {
        let codes = [
            "timeout:",
            "connection-lost:",
            "unreachable:",
            "unavailable:",
        ];
        self.writes_named_as_reads
            .contains(&self.for_client(recorded))
            && (error == "timeout" || codes.iter().any(|code| error.starts_with(code)))
    }

    pub fn for_history<'a>(&self, f: &'a str) -> Cow<'a, str> {
        let qualified = self.qualifier.map(|it| history::qualified_function(it, f));
        qualified.map_or(f.into(), Cow::Owned)
    }
}

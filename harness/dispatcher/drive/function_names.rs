//! Translates between a client's function names and keys, and those of the history.

use std::borrow::Cow;

use workloads::Declaration;

use crate::keys::KeySpace;

/// The names of one workload's functions.
#[derive(Debug, Clone, Default)]
pub struct FunctionNames {
    /// The workload's name, unless it is the cell's first.
    pub qualifier: Option<&'static str>,
    /// The workload's [`sent_as`](workloads::Declaration::sent_as).
    pub sent_as: Vec<(&'static str, &'static str)>,
    pub keys: KeySpace,
}

impl FunctionNames {
    pub fn new(
        qualifier: Option<&'static str>,
        declaration: Declaration,
        keys: KeySpace,
    ) -> FunctionNames {
        FunctionNames {
            qualifier,
            sent_as: declaration.sent_as,
            keys,
        }
    }

    pub fn for_client<'a>(&self, recorded: &'a str) -> &'a str {
        let own = history::split_function(recorded).1;
        let mut renamed = self.sent_as.iter();
        renamed.find(|it| it.0 == own).map_or(own, |it| it.1)
    }

    pub fn for_history<'a>(&self, f: &'a str) -> Cow<'a, str> {
        let qualified = self.qualifier.map(|it| history::qualified_function(it, f));
        qualified.map_or(f.into(), Cow::Owned)
    }
}

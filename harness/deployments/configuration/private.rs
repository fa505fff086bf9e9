//! Text from a user's file, which may hold a secret under any name.

use std::fmt;
use std::str::FromStr;

/// It cannot be printed or serialized, and only the readers can take it apart. It leaves them through
/// [`Vocabulary`](privacy::vocabulary::Vocabulary), which knows what is harmless.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Private(String);

impl Private {
    /// The text, for parsing. Neither it nor a part of it may go into a message or a file directly.
    pub(super) fn expose(&self) -> &str {
        &self.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn starts_with(&self, start: &str) -> bool {
        self.0.starts_with(start)
    }

    pub(super) fn ends_with(&self, end: &str) -> bool {
        self.0.ends_with(end)
    }

    pub(super) fn contains(&self, part: &str) -> bool {
        self.0.contains(part)
    }

    pub(super) fn parse<T: FromStr>(&self) -> Result<T, T::Err> {
        self.0.parse()
    }
}

impl fmt::Debug for Private {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Private")
    }
}

impl<T: Into<String>> From<T> for Private {
    fn from(text: T) -> Private {
        Private(text.into())
    }
}

impl PartialEq<&str> for Private {
    fn eq(&self, other: &&str) -> bool {
        self.0 == *other
    }
}

impl PartialEq<String> for Private {
    fn eq(&self, other: &String) -> bool {
        self.0 == *other
    }
}

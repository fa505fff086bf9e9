//! Names that are known only at run time, as the `&'static str` that generators use.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

/// The static copy of a text. Each distinct text is allocated once, and never freed.
pub fn intern(text: &str) -> &'static str {
    static ALL: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
    all.get(text).copied().unwrap_or_else(|| {
        let leaked: &str = text.to_owned().leak();
        all.insert(leaked);
        leaked
    })
}

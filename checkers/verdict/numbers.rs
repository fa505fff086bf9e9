//! Interns values as small integers, for use in tables and sets.

use history::ValueRef;
use rustc_hash::FxHashMap;

use crate::ident::Ident;

/// Assigns small ids to values in order of first use. `null` is 0.
#[derive(Debug, Default)]
pub struct Numbers {
    /// The ids of small non-negative integers, indexed by value; 0 if unassigned.
    small: Vec<u32>,
    others: FxHashMap<Ident, u32>,
    count: u32,
}

/// The id of `null`.
pub const NULL: u32 = 0;

/// Integers below this bound are looked up in a table instead of a hash map.
const SMALL: usize = 1 << 22;

impl Numbers {
    /// The id of a value, assigned on first use.
    pub fn of(&mut self, value: ValueRef<'_>) -> u32 {
        if value.is_null() {
            return NULL;
        }
        let int = value.packed().as_int();
        let small = int.and_then(|int| usize::try_from(int).ok());
        match small.filter(|&at| at < SMALL) {
            Some(at) => {
                if self.small.len() <= at {
                    self.small.resize((at + 1).next_power_of_two(), NULL);
                }
                if self.small[at] == NULL {
                    self.count += 1;
                    self.small[at] = self.count;
                }
                self.small[at]
            }
            None => *self.others.entry(Ident::of(value)).or_insert_with(|| {
                self.count += 1;
                self.count
            }),
        }
    }

    /// The id of a JSON value, such as one nested in an argument. A model must use either this
    /// method or [`of`](Self::of) for all its values.
    pub fn of_json(&mut self, value: &serde_json::Value) -> u32 {
        if value.is_null() {
            return NULL;
        }
        let ident = Ident::Text(value.to_string());
        *self.others.entry(ident).or_insert_with(|| {
            self.count += 1;
            self.count
        })
    }
}

//! What an application has changed in its stores, by their own accounts.
//!
//! ```text
//! accounts, taps --reader--> ledger --profile--> its work, and the kinds of its writes
//!                               |  \--harm-----> repeated units and replaced values, as operations
//!                               \--trial-------> holds one write, until a successor has taken over
//! ```

mod commands;
mod harm;
mod held;
mod holder;
mod ledger;
mod load;
mod operations;
mod profile;
mod reader;
mod retries;
mod selection;
#[cfg(test)]
mod tests;
mod trial;
mod units;
mod values;

pub(super) use self::commands::{await_load, follow_load, run_check};
pub(super) use self::held::TrialRecord;
pub(super) use self::ledger::Ledger;
pub(super) use self::load::Load;
pub(super) use self::operations::{Judgement, judge};
pub(super) use self::reader::AccountReader;
pub use self::trial::Trial;
pub use self::values::shape_of;

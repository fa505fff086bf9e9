//! Checks whether the transactions of a history satisfy an isolation level.
//!
//! - [`Append`] checks transactions that append to lists and read them, which shows the order of
//!   writes;
//! - [`Wr`] checks transactions that read and write registers, each value written once;
//! - [`page`] explains the levels, from read uncommitted to strictly serializable, and the
//!   anomalies that each forbids, in Markdown;
//! - [`Finding`] gives reports the anomaly and the cycle of a counterexample.
//!
//! Both checkers implement [`verdict::Checker`] and read `level` from the history header. The
//! default is strict serializability.
//!
//! ```
//! use transactions::Append;
//! use verdict::{Budget, Verdict};
//!
//! let mut history = history::read_bytes(
//!     b"{:process 0, :type :invoke, :f :txn, :value [[:append :x 1]]}
//!       {:process 0, :type :ok,     :f :txn, :value [[:append :x 1]]}
//!       {:process 1, :type :invoke, :f :txn, :value [[:r :x nil]]}
//!       {:process 1, :type :ok,     :f :txn, :value [[:r :x []]]}",
//! )?
//! .history;
//! let mut at = |level: &str| {
//!     history.header.params.insert("level".to_owned(), level.into());
//!     verdict::run(&Append, &history, &Budget::unlimited()).verdict
//! };
//! // The second transaction missed an append that completed before it began.
//! assert_eq!(at("strict-serializable"), Verdict::Invalid);
//! assert_eq!(at("serializable"), Verdict::Valid);
//! # Ok::<(), history::Error>(())
//! ```
//!
//! Internally, `input` indexes the transactions, `registers` matches reads to writes, `graph`
//! stores dependencies, `cycles` and `walk` find cycles, `anomalies` defines the anomalies,
//! and `levels` lists those that each level forbids. `weak` decides weak levels by their
//! axioms.

mod anomalies;
mod append;
mod cycles;
mod dsg;
mod explain;
mod finding;
mod graph;
mod id;
mod input;
mod levels;
pub mod page;
mod registers;
mod report;
mod sets;
mod walk;
mod weak;
mod wr;

pub use append::Append;
pub use finding::{Edge, Finding};
pub use wr::Wr;

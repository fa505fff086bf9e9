//! Engine tests against an in-memory cluster that can fail and misreport. They use tokio's paused
//! clock and never wait in real time.

mod excuses;
mod fake;
mod fake_system;
mod fixture;
mod healing;
mod links;
#[path = "../support/mod.rs"]
mod support;
mod targets;
mod triggers;
mod verification;

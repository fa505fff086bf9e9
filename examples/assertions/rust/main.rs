//! Asserts its argument, and declares an assertion that it never satisfies.

use antithesis_sdk::{assert_always, assert_reachable};
use serde_json::json;

fn main() {
    let details = json!({ "language": "rust" });
    match std::env::args().nth(1) {
        Some(holds) => assert_always!(holds == "true", "the start is sound", &details),
        None => assert_reachable!("the argument is missing", &details),
    };
}

//! The version of a product that this host has without `schism install`.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, PoisonError};

use regex::Regex;

/// `None` if the host lacks the product, or its server cannot tell quickly.
pub fn of(product: &str) -> Option<String> {
    static KNOWN: Mutex<BTreeMap<&str, Option<String>>> = Mutex::new(BTreeMap::new());
    let program = match product {
        "etcd" => "etcd",
        "nats" => "nats-server",
        "patroni" => "patroni",
        "redis-sentinel" => "redis-server",
        _ => return None,
    };
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.entry(program).or_insert_with(|| ask(program)).clone()
}

#[expect(
    clippy::disallowed_methods,
    reason = "runs on the controller's host, outside any node"
)]
fn ask(program: &str) -> Option<String> {
    static VERSION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[0-9]+\.[0-9]+\.[0-9]+").expect("a valid pattern"));
    // Debian keeps some servers there, which is not on an ordinary user's PATH.
    let path = which::which(program).unwrap_or_else(|_| ["/usr/sbin", program].iter().collect());
    let output = std::process::Command::new(path)
        .arg("--version")
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Some(VERSION.find(&text)?.as_str().to_owned())
}

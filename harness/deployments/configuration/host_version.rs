//! The version of a product that this host has without `schism install`.

use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex, PoisonError};

use regex::Regex;

/// `None` if the host lacks the product, or its server cannot tell quickly.
pub fn of(product: &str) -> Option<String> {
    let program = match product {
        "etcd" => "etcd",
        "nats" => "nats-server",
        "patroni" => "patroni",
        "redis-sentinel" => "redis-server",
        _ => return None,
    };
    of_program(program)
}

/// The major version of the `postgres` on the PATH, or else of Debian's newest, as a copy of Patroni chooses it.
pub fn of_postgresql() -> Option<u64> {
    if let Some(version) = of_program("postgres") {
        return version.split('.').next()?.parse().ok();
    }
    let dirs = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    let with_server = dirs.filter(|dir| dir.path().join("bin/postgres").exists());
    let majors = with_server.filter_map(|dir| dir.file_name().to_str()?.parse().ok());
    majors.max()
}

fn of_program(program: &'static str) -> Option<String> {
    static KNOWN: Mutex<BTreeMap<&str, Option<String>>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.entry(program).or_insert_with(|| ask(program)).clone()
}

#[expect(
    clippy::disallowed_methods,
    reason = "runs on the controller's host, outside any node"
)]
fn ask(program: &str) -> Option<String> {
    static VERSION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"[0-9]+(\.[0-9]+)+").expect("a valid pattern"));
    // Debian keeps some servers there, which is not on an ordinary user's PATH.
    let path = which::which(program).unwrap_or_else(|_| ["/usr/sbin", program].iter().collect());
    let output = std::process::Command::new(path)
        .arg("--version")
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Some(VERSION.find(&text)?.as_str().to_owned())
}

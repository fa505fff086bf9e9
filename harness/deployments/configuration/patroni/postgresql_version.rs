//! Compares the PostgreSQL of a deployment with the one that its copy runs, which is the host's.

use std::sync::LazyLock;

use regex::Regex;

use super::super::member::Configured;
use super::super::{host_version, setting};

/// The major version that a member reports, or that its `bin_dir` names.
fn major_of(member: &Configured) -> Option<u64> {
    static IN_PATH: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?:postgresql|pgsql|postgres)[-/@]?([0-9]+)").expect("a valid pattern")
    });
    member.reported.postgresql_major.or_else(|| {
        let dir = setting::value(&member.settings, "postgresql.bin_dir")?;
        IN_PATH.captures(dir)?[1].parse().ok()
    })
}

/// Says how they differ, if they do.
pub fn difference(members: &[Configured]) -> Option<String> {
    let original = members.iter().find_map(major_of)?;
    let of_host = host_version::of_postgresql().filter(|major| *major != original)?;
    Some(format!(
        "The deployment has PostgreSQL {original}, but the copy runs {of_host}. To test yours, run `schism install postgres@{original}`, and put the `bin` of the directory that it prints first on PATH."
    ))
}

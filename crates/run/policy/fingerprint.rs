//! Matches the fingerprints in a suite or a `claims.toml` against violations.

/// Whether the configured fingerprint `written` matches the violation's fingerprint `found`, either
/// exactly or in the coarser form of earlier releases.
pub fn covers(written: &str, found: &str) -> bool {
    if written == found {
        return true;
    }
    let Some((property, kind)) = written.split_once(':') else {
        return false;
    };
    // A log line or an exit status refines the coarse fingerprint.
    if found
        .strip_prefix(written)
        .is_some_and(|rest| rest.starts_with(':'))
    {
        return true;
    }
    // The coarse fingerprint of a register lists the functions involved.
    let involves = |wanted: &[&str]| kind.split('+').any(|function| wanted.contains(&function));
    match found
        .strip_prefix("linearizable:")
        .filter(|_| property == "linearizable")
    {
        Some("stale-read") => involves(&["read"]),
        Some("stale-serializable-read") => involves(&["read-serializable"]),
        Some("lost-write") => involves(&["write", "cas"]),
        Some("repeated-write") => kind == "lost-write" || involves(&["write", "cas"]),
        Some("unwritten-value") => {
            !kind.contains('+') && involves(&["read", "read-serializable", "cas"])
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn coarse_fingerprints_match_refinements_and_precise_ones_match_exactly() {
        let (stale, lost) = ("linearizable:stale-read", "linearizable:lost-write");
        let wal = "log-pattern:panic:wal";
        assert!(covers("linearizable:read+write", stale));
        assert!(covers("linearizable:read+write", lost));
        assert!(!covers("linearizable:read-serializable+write", stale));
        assert!(!covers(stale, lost));
        assert!(covers(lost, "linearizable:repeated-write"));
        assert!(!covers("linearizable:repeated-write", lost));
        assert!(covers("log-pattern:panic", wal));
        assert!(!covers(wal, "log-pattern:panic:wal-sync"));
        assert!(!covers("log-pattern", "log-pattern:panic"));
    }
}

//! Matches the fingerprints in a suite or a `claims.toml` against violations.

/// Whether the configured fingerprint `written` matches the violation's fingerprint `found`. That of a kind
/// also matches if a log line or an exit status refines it.
pub fn covers(written: &str, found: &str) -> bool {
    let rest = found.strip_prefix(written);
    rest.is_some_and(|rest| rest.is_empty() || written.contains(':') && rest.starts_with(':'))
}

#[cfg(test)]
mod tests {
    use super::covers;

    #[test]
    fn coarse_fingerprints_match_refinements_and_precise_ones_match_exactly() {
        let (stale, lost) = ("linearizable:stale-read", "linearizable:lost-write");
        let wal = "log-pattern:panic:wal";
        assert!(!covers(stale, lost));
        assert!(covers("log-pattern:panic", wal));
        assert!(!covers(wal, "log-pattern:panic:wal-sync"));
        assert!(!covers("log-pattern", "log-pattern:panic"));
    }
}

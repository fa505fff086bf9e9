//! Interprets the exit status (the field `how`) in observer events that record a process exit.

/// SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV and SIGSYS.
const CRASH_SIGNALS: &[u32] = &[4, 5, 6, 7, 8, 11, 31];

/// Whether an exit description names a crash signal, directly or as a shell's exit status 128 +
/// signal.
pub fn is_crash_signal(how: &str) -> bool {
    let number = |prefix| how.strip_prefix(prefix)?.parse::<u32>().ok();
    let signal = number("signal ").or_else(|| number("exit status ")?.checked_sub(128));
    signal.is_some_and(|signal| CRASH_SIGNALS.contains(&signal))
}

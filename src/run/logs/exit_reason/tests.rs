//! Tests on the last output of programs in several languages.

use super::*;

const NULL: &str = "java.lang.NullPointerException\n\tat a.Log.roll(Log.java:7)\n";

#[test]
fn the_reason_is_quoted_with_its_root_cause() {
    for (log, expected) in [
        (
            "10:00:01.123 [main] ERROR Main - cannot start\njava.lang.RuntimeException: no quorum\n\
             \tat a.Main.run(Main.java:1)\nCaused by: java.io.EOFException\n\
             \tat java.base/java.io.In.read(In.java:2)\n\tat a.Header.read(Header.java:3)\n\
             10:00:01.124 [peer] WARN Peer - closed\njava.net.SocketException: closed\n\
             10:00:01.125 [main] ERROR Utils - Exiting JVM with code 1\n",
            "java.lang.RuntimeException: no quorum; caused by java.io.EOFException at a.Header.read",
        ),
        (
            "panic: runtime error: index out of range\n\ngoroutine 1 [running]:\npanic({0x1})\n\
             \t/go/panic.go:1\nmain.(*Log).get(0x0)\n\t/log.go:2\nexit status 2\n",
            "panic: runtime error: index out of range at main.(*Log).get",
        ),
        (
            "thread 'a' panicked at a.rs:1:2:\nno term\nthread 'b' panicked at b.rs:3:4:\nPoisonError\n",
            "thread 'a' panicked at a.rs:1:2: no term",
        ),
        (
            "INFO up\nTraceback (most recent call last):\n  File \"a\"\nKeyError: 'k'\n\n\
             During handling of the above exception, another exception occurred:\n\n\
             Traceback (most recent call last):\n  File \"a\"\ndb.Broken: no index\n",
            "db.Broken: no index; caused by KeyError: 'k'",
        ),
        (
            "db: a.c:3: main: Assertion `n > 0' failed.\nAborted (core dumped)\n",
            "db: a.c:3: main: Assertion `n > 0' failed.",
        ),
        (
            "2026-01-01 10:00:00 \x1b[31mFATAL\x1b[0m bad page\nINFO bye\n",
            "FATAL bad page",
        ),
        ("ERROR no lock file\nINFO bye\n", "ERROR no lock file"),
        ("starting\ncannot open x\n\n", "cannot open x"),
    ] {
        assert_eq!(find(log.as_bytes()).unwrap().text, expected);
    }
    assert_eq!(find(b"\n"), None);
}

#[test]
fn only_a_memory_error_that_ended_the_process_counts() {
    let go = "panic: runtime error: invalid memory address or nil pointer dereference\n";
    let stacks = "\ngoroutine 7 [select]:\nmain.run(0x1)\n\t/a.go:1\n".repeat(500);
    let routine = "INFO serving\n".repeat(SHUTDOWN_ENTRIES);
    for (log, expected) in [
        (format!("ERROR no space left\n{go}{stacks}"), true),
        ("#\n#  SIGSEGV (0xb) at pc=0x1\n#\n".to_owned(), true),
        (
            format!("ERROR no space left\nException in thread \"main\" {NULL}"),
            true,
        ),
        (format!("ERROR unrecoverable\n{NULL}INFO bye\n"), true),
        (format!("panic: no space left on device\n{stacks}"), false),
        (
            "fatal error: fault\n[signal SIGBUS: bus error]\n".to_owned(),
            false,
        ),
        (format!("{go}{routine}"), false),
        (format!("{go}FATAL cannot write\n"), false),
        (format!("WARN ignored\n{NULL}"), false),
        (
            format!("ERROR request failed\n{NULL}ERROR cannot write\n"),
            false,
        ),
        (
            format!("FATAL no space left\nERROR cannot close\n{NULL}"),
            false,
        ),
    ] {
        let found = find(log.as_bytes()).unwrap();
        assert_eq!(found.is_memory_error, expected, "{log:.200}");
    }
}

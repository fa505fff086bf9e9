//! Reduces a stack dump of Go, the JVM or Python's `faulthandler` to its distinct application stacks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

const GO_RUNTIME: &[&str] = &[
    "runtime.",
    "internal/",
    "sync.",
    "syscall.",
    "os/signal.",
    "created by ",
];
const GO_BLOCKED: &[&str] = &["sync.Mutex", "sync.RWMutex", "semacquire", "chan send"];
const JVM_RUNTIME: &[&str] = &["java.", "jdk.", "sun."];
/// The frame in which the Java module calls a client. A copy of the module may be in any package.
const JVM_OPERATION: &str = "Schism$Worker.lambda$call$";
const PYTHON_RUNTIME: &[&str] = &["/threading.py", "/concurrent/futures/", "/schism.py"];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stack {
    /// Whether the thread waits for a lock, or is in a client operation that has not returned.
    pub is_blocked: bool,
    pub state: String,
    /// The frames outside the runtime, innermost first.
    pub frames: Vec<String>,
}

/// The distinct stacks with their thread counts. Blocked ones come first, and among them the
/// rarest, because one deadlocked thread usually has many others waiting for it.
pub fn summarize(dump: &str) -> Vec<(Stack, usize)> {
    let mut counts = BTreeMap::new();
    for block in dump.split("\n\n") {
        let stack = parse_go(block)
            .or_else(|| parse_jvm(block))
            .or_else(|| parse_python(block));
        if let Some(stack) = stack.filter(|stack| !stack.frames.is_empty()) {
            *counts.entry(stack).or_default() += 1;
        }
    }
    let mut stacks = Vec::from_iter(counts);
    stacks.sort_by_key(|(stack, count)| (!stack.is_blocked, *count, Reverse(stack.frames.len())));
    stacks
}

fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

fn parse_go(block: &str) -> Option<Stack> {
    let mut lines = block
        .lines()
        .skip_while(|line| !line.starts_with("goroutine "));
    let state = lines.next()?.split_once('[')?.1.split([',', ']']).next()?;
    let frames = lines
        .clone()
        .zip(lines.skip(1))
        .filter_map(|(call, place)| {
            let place = place.strip_prefix('\t')?.split(" +0x").next()?;
            let (function, _arguments) = call.rsplit_once('(')?;
            (!starts_with_any(function, GO_RUNTIME)).then(|| format!("{function}  {place}"))
        });
    Some(Stack {
        is_blocked: starts_with_any(state, GO_BLOCKED)
            || block.contains("(*schismWorker).call.func1("),
        state: state.to_owned(),
        frames: frames.collect(),
    })
}

fn parse_jvm(block: &str) -> Option<Stack> {
    let mut lines = block.split_once("java.lang.Thread.State: ")?.1.lines();
    let state = lines.next()?;
    let frames = lines.filter_map(|line| line.strip_prefix("\tat "));
    let frames = frames.filter(|frame| !starts_with_any(frame, JVM_RUNTIME));
    Some(Stack {
        is_blocked: state.starts_with("BLOCKED")
            || block.contains("Lock.lock")
            || block.contains(JVM_OPERATION),
        state: state.to_owned(),
        frames: frames.map(str::to_owned).collect(),
    })
}

fn parse_python(block: &str) -> Option<Stack> {
    let lines = block.split_once("(most recent call first):")?.1.lines();
    let is_blocked = lines
        .clone()
        .any(|line| line.contains("/schism.py\"") && line.ends_with(" in _call"));
    let frames = lines.filter_map(|line| {
        let (file, rest) = line.split_once("File \"")?.1.split_once("\", line ")?;
        let (number, function) = rest.split_once(" in ")?;
        let is_runtime = PYTHON_RUNTIME.iter().any(|part| file.contains(part));
        (!is_runtime).then(|| format!("{function}  {file}:{number}"))
    });
    let state = if is_blocked {
        "in an operation"
    } else {
        "outside operations"
    };
    Some(Stack {
        is_blocked,
        state: state.to_owned(),
        frames: frames.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goroutines_are_grouped_and_the_rarest_blocked_one_leads() {
        let goroutine = |(state, function)| {
            format!(
                "goroutine 7 gp=0xc0 m=nil [{state}]:\nruntime.gopark(0x0?)\n\t/go/proc.go:4 +0xce\n\
                 {function}(0xc0, {{0x1}})\n\t/a.go:54 +0x1 fp=0xc0\n\
                 created by main.(*db).run in goroutine 1\n\t/a.go:9 +0x2\n\n"
            )
        };
        let dump = [
            ("select", "main.idle"),
            ("GC worker (idle)", "runtime.gcBgMarkWorker"),
            ("sync.Mutex.Lock", "main.(*db).get"),
            ("sync.Mutex.Lock, 2 minutes", "main.(*db).get"),
            ("sync.Mutex.Lock", "main.(*db).reset"),
        ];
        let stacks = summarize(&dump.map(goroutine).concat()).into_iter();
        let stacks = stacks.map(|(it, count)| format!("{count} {}", it.frames.concat()));
        assert_eq!(
            Vec::from_iter(stacks),
            [
                "1 main.(*db).reset  /a.go:54",
                "2 main.(*db).get  /a.go:54",
                "1 main.idle  /a.go:54"
            ]
        );
    }

    #[test]
    fn a_java_operation_is_blocked_in_any_package() {
        for (frame, is_blocked) in [
            ("Schism$Worker.lambda$call$3", true),
            ("schism.Schism$Worker.lambda$call$5", true),
            ("schism.Schism$Worker.call", false),
        ] {
            let dump =
                format!("java.lang.Thread.State: TIMED_WAITING\n\tat {frame}(Schism.java:8)\n");
            assert_eq!(summarize(&dump)[0].0.is_blocked, is_blocked, "{frame}");
        }
    }

    #[test]
    fn a_java_thread_that_waits_for_a_lock_is_blocked() {
        let dump = "\"main\" #1\n   java.lang.Thread.State: WAITING (parking)\n\
            \tat java.util.concurrent.locks.ReentrantLock.lock(ReentrantLock.java:3)\n\tat Db.put(Db.java:8)\n";
        let (stack, _) = &summarize(dump)[0];
        assert!(stack.is_blocked);
        assert_eq!(stack.frames, ["Db.put(Db.java:8)"]);
    }
}

//! Suggests `--map` rules for unknown functions. A suggestion is a guess and never decides a verdict.

use history::{History, Op, ValueRef};

use crate::interpretation::{locks, vocabulary};

/// Target functions, and common names for them.
const SYNONYMS: &[(&str, &[&str])] = &[
    (
        "acquire",
        &["lock", "try-lock", "trylock", "try-acquire", "campaign"],
    ),
    ("renew", &["refresh", "extend", "keepalive", "keep-alive"]),
    ("release", &["unlock"]),
    (
        "put-if-absent",
        &["claim", "setnx", "create", "put-if-absent"],
    ),
    ("add", &["broadcast", "insert", "incr", "inc", "increment"]),
    ("read", &["get", "final-read", "strong-read"]),
    ("write", &["set", "put"]),
    ("cas", &["compare-and-set", "compare-and-swap"]),
    ("enqueue", &["push"]),
    ("dequeue", &["pop"]),
];

/// Suggests `--map` rules for the functions of a history that no checker knows; `None` if there are
/// none.
pub fn mapping_hint(history: &History) -> Option<String> {
    let header = &history.header;
    if header.is_of_run() || header.workload == "etcd" {
        return None;
    }
    let known = vocabulary::functions();
    let mut unknown: Vec<&str> = history
        .ops()
        .map(Op::f)
        .filter(|f| !known.contains(f))
        .collect();
    unknown.sort_unstable();
    unknown.dedup();
    (!unknown.is_empty()).then(|| {
        format!(
            "no checker knows `{}`; if it matches what the client does, use --map {} \
         (NAME=ignore skips a function; see `schism docs histories`)",
            unknown.join("`, `"),
            mapping_rules(history, &unknown)
        )
    })
}

/// The `--map` rules for these functions, with a placeholder where there is no guess.
pub(crate) fn mapping_rules(history: &History, functions: &[&str]) -> String {
    const RULES_MAX: usize = 12;
    let mut rules = Vec::new();
    let mut renamings = Vec::new();
    for &function in functions.iter().take(RULES_MAX) {
        let synonym = SYNONYMS.iter().find(|entry| entry.1.contains(&function));
        let all_return = |shape: fn(ValueRef<'_>) -> bool| {
            let mut results = history
                .ops_of(std::slice::from_ref(&function))
                .filter_map(Op::output)
                .peekable();
            results.peek().is_some() && results.all(shape)
        };
        let target = match synonym {
            Some((target, _)) => target,
            None if all_return(|result| result.as_txn().is_some()) => "txn",
            None if all_return(|result| result.get("leader").is_some()) => "leader",
            None if all_return(is_name_and_number) => "leader,.value.0=leader,.value.1=term",
            None => "FUNCTION",
        };
        rules.push(format!("{function}={target}"));
        renamings.push((function, target));
    }
    let meaning = |op: Op<'_>| {
        let renamed = renamings.iter().find(|(from, _)| *from == op.f());
        history.header.meaning(renamed.map_or(op.f(), |(_, to)| to))
    };
    let paths = locks::candidate_lock_name_paths(history, &meaning);
    rules.extend(paths.first().map(|path| format!("{path}=key")));
    rules.join(",")
}

fn is_name_and_number(value: ValueRef<'_>) -> bool {
    let items: Vec<_> = value.as_list().into_iter().flatten().take(3).collect();
    matches!(items[..], [name, number]
        if (name.is_null() || name.as_str().is_some()) && number.as_i64().is_some())
}

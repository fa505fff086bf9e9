//! Generates `docs/reference/suites.md`, the reference for suite keys. Numbers and durations are declared
//! with their bounds in `fields.rs`; a test checks the keys against the grammar in `raw.rs`.

use std::fmt::Write;

use params::Param;

use super::fields;

enum DocumentedKey {
    /// A key with a default and bounds.
    Bounded(&'static Param),
    /// A key with bounds, and a description of its default.
    Within(&'static Param, &'static str),
    /// A key's name, example value, default and description.
    Plain(&'static str, &'static str, &'static str, &'static str),
}

use DocumentedKey::{Bounded, Plain, Within};

impl DocumentedKey {
    fn markdown_row(&self) -> String {
        match self {
            Bounded(param) => {
                DocumentedKey::markdown_row_with_bounds(param, &format!("`{}`", param.default()))
            }
            Within(param, default) => DocumentedKey::markdown_row_with_bounds(param, default),
            Plain(name, example, default, about) => {
                format!("| `{name} = {example}` | {default} | {about} |")
            }
        }
    }

    fn markdown_row_with_bounds(param: &Param, default: &str) -> String {
        let (name, about, takes) = (param.name, param.about, param.expects());
        format!("| `{name}` | {default} | {about}: {takes} |")
    }
}

const REQUIRED: &str = "required";

const SUITE: &[DocumentedKey] = &[
    Plain(
        "name",
        "\"nightly\"",
        REQUIRED,
        "results are stored in `results/nightly`",
    ),
    Plain("about", "\"what we deploy\"", "nothing", "shown at startup"),
    Bounded(&fields::JOBS),
    Bounded(&fields::DEADLINE),
    Bounded(&fields::FOLLOW_UP),
    Plain(
        "include",
        "[\"redis.toml\"]",
        "none",
        "suites whose cells are included, by paths relative to this file",
    ),
    Plain(
        "defaults",
        "{ ... }",
        "none",
        "defaults for every cell in this file, written as `[defaults]`. Takes the keys of a cell; parameter tables are merged",
    ),
    Plain(
        "cell",
        "[ ... ]",
        "none",
        "test cases, each written as `[[cell]]`",
    ),
    Plain(
        "matrix",
        "[ ... ]",
        "none",
        "dimensions that are combined into cells, see below",
    ),
    Plain(
        "without",
        "{ ... }",
        "none",
        "matrix combinations to exclude, each with a reason",
    ),
];

const CELL: &[DocumentedKey] = &[
    Plain(
        "id",
        "\"frozen-holder/naive\"",
        REQUIRED,
        "stable name across runs, and its results directory",
    ),
    Plain(
        "workload",
        "\"lock\"",
        "`status`, or `observed` with `[events]`",
        "what clients do: one of `schism list workloads` or of [the system's own](own-workloads.md), or a list of them. `status` sends no operations",
    ),
    Plain(
        "command",
        "\"pytest tests/\"",
        "none",
        "[your own tests](own-tests.md), in place of a workload",
    ),
    Plain(
        "workload-params",
        "{ ttl = \"3s\" }",
        "workload defaults",
        "`schism list workloads lock` lists them",
    ),
    Plain(
        "system",
        "\"etcd\"",
        REQUIRED,
        "the system under test: one of `schism list systems`, or a directory such as `\"./my-system\"`, relative to this file",
    ),
    Plain(
        "system-params",
        "{ pre-vote = true }",
        "system defaults",
        "`schism list systems etcd` lists them; for your own system, see its `system.toml`",
    ),
    Plain(
        "resource",
        "\"./my-table\"",
        "the built-in store",
        "the protected resource: a directory laid out like a system's",
    ),
    Plain(
        "resource-params",
        "{ check-token = true }",
        "resource defaults",
        "its parameters",
    ),
    Bounded(&fields::NODES),
    Within(&fields::SPARES, "as many as the faults need"),
    Plain(
        "zones",
        r#"{ a = ["n1"], b = ["n2", "n3"] }"#,
        "the system's",
        "[groups of nodes](zones.md), and the latency between them",
    ),
    Plain(
        "backend",
        "\"docker\"",
        "`\"local\"`",
        "the backend to run on, see [backends](backends.md); `--backend` overrides it",
    ),
    Plain(
        "image",
        "\"your/etcd:3.5.1\"",
        "the system's image",
        "the image of all nodes; without `backend` it selects `docker`, or `vm` for the path of a directory",
    ),
    Plain(
        "faults",
        "[{ at = \"5s\", fault = \"cut\" }]",
        "none",
        "faults to inject, see below",
    ),
    Plain(
        "scenario",
        "\"unaware-leader\"",
        "none",
        "a [scenario](scenarios.md), or a list of them, whose faults come before those of `faults`",
    ),
    Plain(
        "bursts",
        "true",
        "`false`, or `true` with most scenarios",
        "every client thread sends four requests without a pause when a server learns of a new leader or returns, and when a fault ends. `register` then reads each key before it overwrites it",
    ),
    Plain(
        "random-faults",
        "{ faults = [\"cut\", \"kill\"] }",
        "none",
        "additional faults; the seed selects type, target, time and duration",
    ),
    Plain(
        "phases",
        r#"[{ start = "lag" }, { wait = "5s" }]"#,
        "none",
        "[steps](own-tests.md#phases) that start and heal faults, change the workload and wait",
    ),
    Bounded(&fields::FAULT_JITTER),
    Within(&fields::MAX_HARMED, "all"),
    Bounded(&fields::START_WITHIN),
    Within(
        &fields::TIME_LIMIT,
        "[derived](#derived-defaults), at least 20 s",
    ),
    Bounded(&fields::OP_TIMEOUT),
    Within(
        &fields::SETTLE,
        "[derived](#derived-defaults), at least 10 s",
    ),
    Plain(
        "seed",
        "7",
        "random for each run",
        "determines all random choices; `--seed` is for cells that have none",
    ),
    Plain(
        "asserts",
        "[\"linearizable\"]",
        "the workload's checkers",
        "the properties that must hold, any of `schism list checkers`; the workload's other checkers run too, but do not affect the exit code",
    ),
    Plain(
        "claims",
        "[\"linearizable\"]",
        "",
        "deprecated name of `asserts`",
    ),
    Plain(
        "expect",
        "\"invalid:stale-writes\"",
        "`\"valid\"`",
        "the expected verdict. With `invalid:`, exactly these properties must be violated, in one of three runs",
    ),
    Plain(
        "fixed-in",
        "\"2.9.21\"",
        "none",
        "from this version of the system on, the violation in `expect` is no longer expected and the cell must pass",
    ),
    Plain(
        "known",
        "{ fingerprint = \"...\", ... }",
        "none",
        "a known violation, or a list of them, see below",
    ),
    Plain(
        "coverage",
        "{ min-ok = 100 }",
        "`{ min-ok = 20 }`",
        "minimum activity for a conclusive verdict, see below",
    ),
    Plain(
        "checker-params",
        "{ max-terms = 3 }",
        "checker defaults",
        "`schism list checkers election-churn` lists them",
    ),
    Plain(
        "checkers",
        r#"{ no-gaps = "python3 no_gaps.py" }"#,
        "none",
        "[custom checkers](custom-checkers.md) by name",
    ),
    Bounded(&fields::CHECK_TIME_LIMIT),
    Bounded(&fields::CHECK_MEMORY),
    Plain(
        "compress-history",
        "true",
        "`false`",
        "store the history compressed",
    ),
    Plain(
        "if-installed",
        "true",
        "`false`",
        "skip the cell with a warning if its system is not installed, as `--if-installed` does for all cells",
    ),
];

const FAULT: &[DocumentedKey] = &[
    Within(
        &fields::AT,
        "2 s after the start, or after the expected end of the previous timed fault; 0 s with `on`",
    ),
    Plain(
        "on",
        "\"leader-change\"",
        "none",
        "an event that starts the fault, once `at` has passed; see [triggers](faults.md#triggers)",
    ),
    Bounded(&fields::DELAY),
    Bounded(&fields::REPEAT),
    Within(&fields::EVERY, "none"),
    Plain(
        "until",
        "{ writes = 5000 }",
        "none",
        "a [condition](faults.md#ending-on-a-condition) that ends the fault; `for` is then its upper bound",
    ),
    Plain(
        "optional",
        "true",
        "`false`",
        "whether a run can pass although the fault did not take effect; see [optional faults](faults.md#optional-faults)",
    ),
    Plain(
        "name",
        "\"outage\"",
        "none",
        "the name by which `on` of another fault refers to it",
    ),
    Plain(
        "system-params",
        "{ bin = \"/opt/new/etcd\" }",
        "none",
        "the parameters that a `rolling-restart` changes",
    ),
    Plain(
        "fault",
        "\"freeze\"",
        REQUIRED,
        "fault name or alias: `schism list faults`",
    ),
    Plain(
        "target",
        "\"leader\"",
        "depends on the fault",
        "nodes or links, see [faults](faults.md#targets)",
    ),
    Within(&fields::FOR, "[derived](#derived-defaults)"),
    Plain(
        "params",
        "{ delay = \"50ms\" }",
        "depends on the fault",
        "`schism list faults slow` lists them",
    ),
    Plain(
        "hit",
        "\"n2\"",
        "nothing",
        "the resolved target, recorded in a run's `plan.toml`; ignored on replay",
    ),
];

const KNOWN: &[DocumentedKey] = &[
    Plain(
        "fingerprint",
        "\"split-brain:two-leaders-at-once\"",
        REQUIRED,
        "the violation's fingerprint, from a run's report",
    ),
    Plain("issue", "\"https://...\"", REQUIRED, "tracking issue"),
    Plain("owner", "\"storage team\"", REQUIRED, "who is responsible"),
    Plain(
        "expires",
        "2026-12-31",
        REQUIRED,
        "the last day on which it is tolerated",
    ),
];

const COVERAGE: &[DocumentedKey] = &[
    Plain(
        "min-ok",
        "100",
        "`20`",
        "minimum number of successful operations",
    ),
    Plain(
        "required",
        "[\"cas\", \"freeze\"]",
        "none",
        "functions and faults that must occur, in addition to every planned fault",
    ),
];

const RANDOM: &[DocumentedKey] = &[
    Plain(
        "faults",
        "[\"cut\", \"kill\"]",
        REQUIRED,
        "the faults to draw from, or `\"all\"`: every fault that the system supports, except those that destroy data or need a host for each node",
    ),
    Within(
        &fields::VERSION,
        "the one that the seed was chosen for, and 1 for your own seeds, so that every recorded seed replays its plan; 3 with `rate` or a fault that 1 and 2 cannot draw; otherwise 4 with `\"all\"`",
    ),
    Within(
        &fields::RATE,
        "a pause of one or two timeouts between faults",
    ),
];

const TABLES: &[(&str, &[DocumentedKey])] = &[
    ("The suite", SUITE),
    ("A cell", CELL),
    ("A fault", FAULT),
    ("Random faults", RANDOM),
    ("A known violation", KNOWN),
    ("Coverage", COVERAGE),
];

/// The introduction of the page. A test parses the example that follows it.
const BEGIN: &str = "\
# Suites

A suite file defines test cases (cells): a system, faults and an expected verdict. `schism run FILE` runs it,
`schism plan FILE` lists its cells, and `schism list suites first` prints a built-in suite to start from.

";

const EXAMPLE: &str = r#"name = "my-first"
about = "a lock while its holder is paused"

[defaults]                      # for all cells below
system = "conclave"
workload = "lock"
faults = [{ fault = "freeze", target = "holder" }]

[[cell]]
id = "holder/fenced"
workload-params = { holder = "fenced", ttl = "2s" }

[[cell]]                        # an expected violation
id = "holder/naive"
workload-params = { holder = "naive", ttl = "2s" }
asserts = ["stale-writes"]
expect = "invalid:stale-writes"
"#;

const END: &str = "
A duration is a number with its unit: `250ms`, `3s`, `1m30s`, `2h`, `5 s`, `2min`. An unknown key or name is rejected before
anything runs, with its line number. So is a setting that has no effect on any cell.

This page is written by `schism docs --write docs`.
";

const DERIVED: &str = r#"
## Derived defaults

Explicit values take precedence. The `plan.toml` of a run has the values that were used.

| setting | default |
|---|---|
| `for` | twice the longer of the lease and the longest election timeout (10 s without either), plus the system's declared lease slack. The lease is the one that was granted, if that is longer than `ttl` |
| `time-limit` | until 5 s, or two election timeouts, after the last fault, also if that fault starts late. A low `rate` raises it, up to 2 min, to reach `min-ok` |
| `op-timeout` | 5 s, plus the longest pause of the protected resource. Without locks, if a pause or partition outlasts the election timeout: a third of its duration, so that clients send new requests after the failover. That is at least 500 ms, or 2 s beside faults that slow the system down, and does not apply to final reads. With locks it applies only to `bursts` under pauses and partitions of at most 5 s, which could block every client |
| `settle` | four election timeouts, or the system's `recovery-time`; in a dense plan also the length of its partitions, for which TCP may back off |
| `processes`, `clients` | with `route = "fixed"`, two threads for each server, and a third if the workload reads. For locks, two client nodes for each key, up to 24 nodes |
| `handovers` | every lock is released once before the faults and once after them, unless `writes-per-hold` is set |
| `drift` | 500 ms, and at most a quarter of `ttl` |
| `fencing` of the built-in resource | on for `holder = "fenced"` only |
| `asserts` | the workload's checkers, `availability`, `server-recovery`, `crash` and `log-pattern`, and `replicas` if the client has `replica-state`. A parameter of `election-churn`, `split-brain` or `stats` in `checker-params` adds that checker |
"#;

const MATRIX: &str = r#"
## A matrix

A suite may have up to 100,000 cells, counted before `without` removes any.

```toml
[[matrix]]
etcd = { system = "etcd" }
redis = { system = "redis", nodes = 1 }

[[matrix]]
calm = {}
cut = { faults = [{ at = "3s", fault = "cut", target = "isolate" }] }

[without]
"redis/cut" = "one server has no link"
```

Each table is a dimension, and every combination of one entry per table is a cell: `etcd/calm`, `etcd/cut`,
`redis/calm`. Later tables override earlier ones, and a `[[cell]]` with the same id overrides both.
`[without]` excludes cells by id or id prefix, with a reason that reports show.
"#;

pub fn markdown() -> String {
    let mut page = format!("{BEGIN}```toml\n{EXAMPLE}```\n{END}");
    for (of, keys) in TABLES {
        let _ = writeln!(page, "\n## {of}\n\n| key | default | |\n|---|---|---|");
        for key in *keys {
            let _ = writeln!(page, "{}", key.markdown_row());
        }
    }
    page + DERIVED + MATRIX
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::super::raw::{RawCell, RawCoverage, RawFault, RawKnown, RawRandom, RawSuite};
    use super::*;
    use crate::suite;

    /// The keys of a table in the grammar, taken from its error for an unknown key.
    fn accepted_toml_keys<T: DeserializeOwned>() -> Vec<String> {
        let error = toml::from_str::<T>("no-such-key = 1")
            .err()
            .unwrap()
            .to_string();
        let (_, list) = error.split_once("expected").unwrap();
        let names = list.split('`').skip(1).step_by(2);
        names.map(str::to_owned).collect()
    }

    #[test]
    fn documented_keys_match_the_grammar() {
        let grammar = [
            accepted_toml_keys::<RawSuite>(),
            accepted_toml_keys::<RawCell>(),
            accepted_toml_keys::<RawFault>(),
            accepted_toml_keys::<RawRandom>(),
            accepted_toml_keys::<RawKnown>(),
            accepted_toml_keys::<RawCoverage>(),
        ];
        for ((of, keys), mut known) in TABLES.iter().zip(grammar) {
            let name = |key: &DocumentedKey| match key {
                Bounded(param) | Within(param, _) => param.name,
                Plain(name, ..) => name,
            };
            let mut documented: Vec<&str> = keys.iter().map(name).collect();
            documented.sort_unstable();
            known.sort_unstable();
            assert_eq!(documented, known, "{of}");
        }
    }

    #[test]
    fn the_example_runs_and_defaults_are_within_their_bounds() {
        let suite = suite::parse("docs", EXAMPLE).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!((suite.cells.len(), suite.warnings), (2, Vec::new()));
        for key in TABLES.iter().flat_map(|(_, keys)| *keys) {
            if let Bounded(param) = key {
                param.check(&param.default()).unwrap();
            }
        }
    }
}

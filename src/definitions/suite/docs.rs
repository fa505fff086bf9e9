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
        let name = param.name;
        let about = param.about;
        let takes = param.expects();
        format!("| `{name}` | {default} | {about}. The value is {takes} |")
    }
}

const REQUIRED: &str = "required";

const SUITE: &[DocumentedKey] = &[
    Plain(
        "name",
        "\"nightly\"",
        REQUIRED,
        "the name of the suite; with this example, results are stored in `results/nightly`",
    ),
    Plain(
        "about",
        "\"what we deploy\"",
        "none",
        "a description, shown when the suite starts",
    ),
    Bounded(&fields::JOBS),
    Bounded(&fields::DEADLINE),
    Bounded(&fields::FOLLOW_UP),
    Plain(
        "fail-on-regression",
        "true",
        "`false`",
        "exit 1 if a fault [costs more than in earlier suite runs](../guides/nights.md#regressions). A suite that includes this one inherits it",
    ),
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
        "defaults for every cell in this file, written as `[defaults]`. Takes the keys of a cell. A cell's own table of parameters, such as `workload-params`, is merged with the one here",
    ),
    Plain(
        "cell",
        "[ ... ]",
        "none",
        "tests, each written as `[[cell]]`",
    ),
    Plain(
        "matrix",
        "[ ... ]",
        "none",
        "dimensions whose combinations become cells; see [a matrix](#a-matrix)",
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
        "the name of the cell, which identifies it across runs and names its results directory",
    ),
    Plain(
        "workload",
        "\"lock\"",
        "`status`; `observed` if the system has `[events]`",
        "what clients do: one of `schism list workloads` or of [the system's own](own-workloads.md), or a list of them, such as `[\"register\", \"set\"]`. `status` sends no operations",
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
        "the parameters of the workload; `schism list workloads lock` lists those of `lock`",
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
        "the parameters of the system; `schism list systems etcd` lists those of etcd. For your own system, see its `system.toml`",
    ),
    Plain(
        "resource",
        "\"./my-table\"",
        "the built-in store",
        "the [protected resource](systems.md#what-a-lock-protects) to which lock holders write: a directory laid out like a system's",
    ),
    Plain(
        "resource-params",
        "{ check-token = true }",
        "resource defaults",
        "the parameters of the protected resource",
    ),
    Within(&fields::NODES, "the system's `nodes`, or else 3"),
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
        "the image of all nodes. Without `backend`, an image selects the backend `docker`, or `vm` if it is the path of a directory",
    ),
    Plain(
        "faults",
        "[{ at = \"5s\", fault = \"cut\" }]",
        "none",
        "the [faults](#a-fault) to inject",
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
        "whether every client thread sends four requests in a row whenever a server learns of a new leader, a server returns, or a fault ends. In a burst, the workload `register` reads each key before it overwrites it",
    ),
    Plain(
        "probe",
        "true",
        "`true` with an `availability-bound` or `outage-bound`, if the system has a `probe`",
        "whether to [measure outages precisely](../guides/impact.md#probes), with fresh writes to every server",
    ),
    Plain(
        "random-faults",
        "{ faults = [\"cut\", \"kill\"] }",
        "none",
        "additional [random faults](#random-faults); the seed selects their type, target, time and duration",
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
        "[derived](#derived-defaults), usually at least 20 s",
    ),
    Within(
        &fields::OP_TIMEOUT,
        "[derived](#derived-defaults), usually 5 s",
    ),
    Within(
        &fields::SETTLE,
        "[derived](#derived-defaults), at least 10 s",
    ),
    Plain(
        "seed",
        "7",
        "random for each run",
        "determines all random choices. `--seed` applies only to cells without this key",
    ),
    Plain(
        "asserts",
        "[\"linearizable\"]",
        "[derived](#derived-defaults)",
        "the properties that must hold, from `schism list checkers`. The workload's other checkers run too, but do not affect the exit code",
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
        "the [expected verdict](verdicts.md#expected-and-known-violations). With `invalid:`, the cell passes only if exactly the listed properties are violated, and gets up to three runs to show that",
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
        "a [known violation](#a-known-violation), or a list of them",
    ),
    Plain(
        "coverage",
        "{ min-ok = 100 }",
        "`{ min-ok = 20 }`",
        "the [minimum activity](#coverage) that a run needs to pass",
    ),
    Plain(
        "checker-params",
        "{ max-terms = 3 }",
        "checker defaults",
        "the parameters of the checkers; `schism list checkers election-churn` lists those of one checker",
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
        "2 s after the previous timed fault is expected to end, or 2 s for the first fault. With `on`, 0 s",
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
        "awaits-failover",
        "true",
        "`true` without `for`",
        "whether a kill, pause or partition that removes a leader outlasts `for` [until the failover](../guides/impact.md#a-pass-needs-a-failover)",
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
        "a name for this fault, so that the key `on` of another fault can refer to it",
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
        "the parameters of the fault; `schism list faults slow` lists those of `slow`",
    ),
    Plain(
        "hit",
        "\"n2\"",
        "nothing",
        "the nodes to which `target` resolved. schism writes this key into a run's `plan.toml`, and ignores it on replay",
    ),
];

const KNOWN: &[DocumentedKey] = &[
    Plain(
        "fingerprint",
        "\"split-brain:two-leaders-at-once\"",
        REQUIRED,
        "the violation's fingerprint, from a run's report",
    ),
    Plain(
        "issue",
        "\"https://...\"",
        REQUIRED,
        "the URL of the issue that tracks the bug",
    ),
    Plain(
        "owner",
        "\"storage team\"",
        REQUIRED,
        "who is responsible for the fix",
    ),
    Plain(
        "expires",
        "2026-12-31",
        REQUIRED,
        "the last day on which the violation is tolerated",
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
        "the faults to draw from. `\"all\"` means every fault that the system supports, except faults that destroy data, need a host for each node, or need Kubernetes pods",
    ),
    Within(&fields::VERSION, "see above"),
    Within(
        &fields::RATE,
        "none: faults are one or two [timeouts](faults.md#random-plans) apart",
    ),
];

const RANDOM_INTRODUCTION: &str = r#"With the key `random-faults`, a cell draws faults from its seed; see [random plans](faults.md#random-plans).

The algorithm that draws the faults has several versions, so that a recorded seed still replays the same plan. If you do not set `version`,
the first of these rules that applies selects it:

1. With `rate`, the version is 3.
2. With `faults = "all"`, the version is 4.
3. With a fault that versions 1 and 2 cannot draw, the version is 3.
4. With a seed that schism chose, the version is the one for which schism chose that seed. For a new seed, that is 3.
5. With a seed that you chose, such as `seed = 7`, the version is 1."#;

/// The heading, introduction and keys of each table.
const TABLES: &[(&str, &str, &[DocumentedKey])] = &[
    (
        "The suite",
        "These keys are at the top level of a suite file.",
        SUITE,
    ),
    (
        "A cell",
        "A cell is one test. Write these keys in a `[[cell]]` table, in `[defaults]`, or in an entry of a [matrix](#a-matrix).",
        CELL,
    ),
    (
        "A fault",
        "Each entry of a cell's list `faults` takes these keys. [Faults](faults.md) describes the kinds of fault and their targets.",
        FAULT,
    ),
    ("Random faults", RANDOM_INTRODUCTION, RANDOM),
    (
        "A known violation",
        "The key `known` of a cell names a bug that you have not fixed yet. schism still reports that violation, but it does not fail the suite\n\
         until after its expiry date; see [known violations](nights.md#known-violations).",
        KNOWN,
    ),
    (
        "Coverage",
        "The key `coverage` of a cell says how much must happen in a run. A run that finds no violation, but falls short of these minimums, is\n\
         inconclusive instead of passed.",
        COVERAGE,
    ),
];

/// The introduction of the page. A test parses the example that follows it.
const BEGIN: &str = "\
# Suites

A suite is a TOML file of tests, which are called *cells*. Each cell names a system, a workload, faults and an expected verdict.
`schism run FILE` runs the cells, and `schism plan FILE` lists them. `schism list suites first` prints a built-in suite to start from.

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
A duration is a number with its unit, such as `250ms`, `3s`, `1m30s`, `2h`, `5 s` or `2min`.

schism checks the whole file before anything runs. It rejects an unknown key or name, and also a setting that has no effect on any cell,
and prints the number of the line.

This page is written by `schism docs --write docs`.
";

const DERIVED: &str = r#"
## Derived defaults

If you leave out one of the settings below, schism derives it from the rest of the cell. The `plan.toml` of a run has the values that were used.
An "election timeout" in this section is [twice the system's `election-timeout`](time.md#an-election-is-twice-election-timeout).

**The duration of a fault (`for`)** must be long enough for a lease to expire and for an election to finish. The default is twice the lease or
twice the election timeout, whichever is longer, and 10 s if the cell has neither. A fault that removes a leader then
[waits for the failover](../guides/impact.md#a-pass-needs-a-failover). Two cases lengthen the time for the lease:

- If the system grants a longer lease than the workload's `ttl`, schism uses the granted lease.
- If the system declares [`lease-expiry-factor` or `lock-delay`](systems.md#parameters-that-schism-reads), schism adds the extra time for which an
  abandoned lock may stay unavailable.

**`time-limit`** lets the workload continue after the last fault has ended, for 5 s or two election timeouts, whichever is longer. If that fault
starts late, the limit moves with it. If the workload's `rate` is too low to complete `min-ok` operations in that time, the limit grows, up to 2 min.
The limit is at least 20 s, except in [dense random plans](faults.md#random-plans), which have their own rule.

**`op-timeout`** is 5 s, with these exceptions:

- If a pause or partition lasts longer than the election timeout, `op-timeout` shrinks to a third of that fault's duration. Blocked requests then time
  out early enough for clients to send new ones after the failover. The timeout stays at least 500 ms, or 2 s if other faults slow the system down.
  The final reads do not use the shortened timeout.
- In a lock workload, `op-timeout` shrinks only if the cell has `bursts` and its faults are pauses and partitions of at most 5 s. A burst could
  otherwise leave every client blocked for a whole fault.
- If a fault pauses the protected resource, `op-timeout` grows by the longest such pause, because only the resource's replies show
  which writes it accepted.

**`settle`**, the time to recover after healing, is the longest of 10 s, four election timeouts, and the system's `recovery-time`. For an observed
[application](applications.md), it is also at least two leases. In a dense random plan, it is also at least as long as the plan's partitions, because
TCP may back off for that long before it retransmits.

**`asserts`**, the list of properties that must hold, has these checkers by default:

- the checkers of the workload, and the cell's custom `checkers`;
- `availability`, `server-recovery`, `crash` and `log-pattern`;
- `replicas`, if there are several servers and the client has the function `replica-state`;
- `assertions`, if the system declares that it emits [assertions](assertions.md);
- `election-churn`, `split-brain` or `stats` in any workload, if `checker-params` sets a parameter of that checker. `election-churn` has no default
  bound, so it needs a parameter even if the workload lists it.

Some parameters of [workloads](workloads.md) and of the built-in protected resource are derived too:

| parameter | default |
|---|---|
| `processes`, `clients` | with `route = "fixed"`, enough for two threads per server, or three if the workload reads. In a lock workload, two client nodes for each key, so that every lock is contended, up to 24 nodes |
| `handovers` | every lock is released once before the faults and once after them, unless `writes-per-hold` is set |
| `drift` | 500 ms, or a quarter of `ttl` if that is less |
| `fencing` of the built-in resource | on only for `holder = "fenced"` |
"#;

const MATRIX: &str = r#"
## A matrix

A matrix generates cells from combinations, so that you need not write each one. This example combines two systems with two lists of faults:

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

Each `[[matrix]]` table is one dimension. Every combination of one entry from each table becomes a cell, whose id joins the names of the entries.
The example yields `etcd/calm`, `etcd/cut` and `redis/calm`.

If two dimensions of a matrix set the same key, the later dimension wins. A `[[cell]]` with the id of a generated cell overrides both.

`[without]` excludes generated cells by id or id prefix, such as `redis/cut` in the example. Each value is the reason, which reports show.
A suite may have up to 100,000 cells, counted before `[without]` removes any.
"#;

pub fn markdown() -> String {
    let mut page = format!("{BEGIN}```toml\n{EXAMPLE}```\n{END}");
    for (of, introduction, keys) in TABLES {
        let _ = writeln!(page, "\n## {of}\n\n{introduction}\n");
        page.push_str("| key | default | meaning |\n|---|---|---|\n");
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
    use crate::definitions::suite;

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
        for ((of, _, keys), mut known) in TABLES.iter().zip(grammar) {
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
        for key in TABLES.iter().flat_map(|(_, _, keys)| *keys) {
            if let Bounded(param) = key {
                param.check(&param.default()).unwrap();
            }
        }
    }
}

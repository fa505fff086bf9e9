//! Generates `docs/reference/faults.md` from the fault registry.

use std::fmt::Write;

use params::{Param, Params};

use crate::event::effect_fields;
use crate::fault::Fault;
use crate::faults::{ALIASES, COMMON, FAULTS, declared};
use crate::links::{CLIENTS, DIRECTION, NODE, PORT};
use crate::target::{ROLE_DOCS, SHAPES, TargetKind};

const LINK_PARAMS: &[Param] = &[NODE, DIRECTION, CLIENTS, PORT];

/// The fault reference page, in Markdown.
pub fn markdown() -> String {
    let mut page = String::from(INTRODUCTION);
    page.push_str("## Aliases\n\n| alias | canonical name, used in results |\n|---|---|\n");
    for (alias, canonical) in ALIASES {
        push_row(
            &mut page,
            &[&as_inline_code(alias), &as_inline_code(canonical)],
        );
    }
    page.push_str("\n## Targets\n\n| nodes | |\n|---|---|\n");
    for (word, meaning) in &ROLE_DOCS {
        push_row(&mut page, &[&as_inline_code(word), meaning]);
    }
    page.push_str(LINKS);
    for (name, _, meaning) in &SHAPES {
        push_row(&mut page, &[&as_inline_code(name), meaning]);
    }
    page.push_str(WAITING);
    page.push_str(CONTACT);
    page.push_str(TRIGGERS);
    page.push_str("## Parameters of every fault\n\n");
    push_param_table(&mut page, COMMON);
    page.push_str("\n## Link parameters\n\nEvery fault that targets links also takes these.\n\n");
    push_param_table(&mut page, LINK_PARAMS);
    for fault in FAULTS {
        let takes = match fault.target_kind() {
            TargetKind::Nodes => "nodes",
            TargetKind::Links => "links",
            TargetKind::FlappingLinks => "links, optionally flapping",
        };
        let (name, about, evidence) = (fault.name(), fault.about(), fault.evidence());
        let (default, events) = (fault.default_target(), format_effect_fields(*fault));
        let defaults = Params::resolve(&declared(*fault), []).unwrap_or_default();
        let contact = fault.contact(&defaults).describe();
        let _ = write!(
            page,
            "\n## {name}\n\nIt {about}.\n\nTargets: {takes}; by default `{default}`. Event fields: \
             `{events}`. {contact}\n\n{evidence}\n\n"
        );
        push_fault_params(&mut page, *fault);
    }
    page
}

/// Appends a fault's own parameters, and a reference to the link parameters if it takes them.
fn push_fault_params(page: &mut String, fault: &dyn Fault) {
    let (shared, own): (Vec<Param>, Vec<Param>) = fault.params().iter().partition(|param| {
        fault.target_kind() != TargetKind::Nodes
            && LINK_PARAMS.iter().any(|link| link.name == param.name)
    });
    push_param_table(page, &own);
    if !shared.is_empty() {
        let names: Vec<String> = shared
            .iter()
            .map(|param| as_inline_code(param.name))
            .collect();
        let _ = writeln!(
            page,
            "\n[Link parameters](#link-parameters): {}.",
            names.join(", ")
        );
    }
}

/// The effect fields in a fault's history events, with default parameters.
fn format_effect_fields(fault: &dyn Fault) -> String {
    let params = Params::resolve(&declared(fault), []).unwrap_or_default();
    let fields = effect_fields(fault.effect(&params)).into_iter();
    let fields = fields.map(|(name, value)| format!("\"{name}\": {value}"));
    fields.collect::<Vec<_>>().join(", ")
}

const INTRODUCTION: &str = "\
<!-- Generated from the registry in `nemeses/faults.rs` by `schism docs --write docs`. -->

# Faults

A plan is a list of faults, each with a time, a target and a duration:

```toml
[[faults]]
at = \"5s\"
fault = \"cut\"
target = \"isolate\"
for = \"6s\"                 # or \"end\": until the workload stops. By default it outlasts lease and election
params = { clients = \"with-minority\" }
```

Every fault is injected, verified, held, rechecked, healed, and verified as healed. Without
evidence it is recorded as unverified, with the reason in the ledger.

Its `begin` and `end` events in the history record the effect: `programs` are `frozen`, `ended`,
`degraded` (possibly slow or down) or `running` (`exits` lists the expected exits; any other is a crash), `links` are `cut` or `impaired`, the
`clock` is `moved`. In a run's `plan.toml`, `hit` records each fault's resolved target. A replay
ignores it and resolves `leader` again. To affect the same nodes or links, copy `hit` to `target`.

";

const LINKS: &str = "
For a network fault, a node target selects its links to all other servers and roles. Links can also be
named: `a>b` from a to b, `a-b` in both directions, where a and b are nodes as above (`n1>n2`,
`leader-n1`, `clients>leader`, `all-all`), or a comma-separated list. `flapping` before a target
(`flapping n1-n3`), or alone, makes a partition intermittent; alone it means `flapping partial`.

| shape | |
|---|---|
";

const WAITING: &str = "
Targets are resolved at injection time; the seed selects `one`. If nothing matches, the fault waits,
and is recorded as unverified on timeout. Faults on the same process run one at a time, except that
one under `disk-slow` can be paused or killed, that a user-defined fault with `effect = \"none\"` frees its target once it is
verified, and that a [triggered kill](#a-kill-inside-another-fault) does not wait for a pause or a clock fault. A fault also
waits while it would affect more than `max-harmed` servers at once, counted as the servers that must
be excluded for the rest to be up and fully connected.

";

const CONTACT: &str = "## A fault must touch the system

Verification uses schism's own probes. Where it can, schism also counts the system's packets, calls or clock reads that a fault
affected, and records them in the field `touched` of its `end` event. A fault that touched nothing did not take effect, and the run is
inconclusive. The same applies if a service under a clock fault ran programs that exited before they could be patched. It is a
blind spot of a passing run instead if:

- a random plan drew the fault, and another fault took effect;
- the same fault, on the same ports, touched the system at another time;
- its links join servers that only talk to others, such as two followers, or random loss spared the few packets;
- its targets read only monotonic clocks;
- the nodes are SSH hosts, where packets are not counted.

A fault that was verified has taken effect even if another one masks it later.

";

const TRIGGERS: &str = r#"## Triggers

With `on`, an event starts the fault instead of the clock:

```toml
faults = [
    { fault = "kill", target = "leader", name = "crash" },
    { fault = "pause", target = "trigger", on = "leader-change", delay = "50ms", repeat = 2 },
    { fault = "partition", on = { end = "crash" } },
]
```

| `on` | fires when |
|---|---|
| `"leader-change"` | most servers name a different leader than before; they are polled every 100 ms |
| `"grant"` | a client acquires a lock |
| `{ log = "REGEX" }` | a matching line is appended to a server's log during the workload; logs are polled every 5 ms |
| `{ milestone = "NAME" }` | the same for the pattern of one of the system's [milestones](explore.md#milestones) |
| `{ start = "NAME" }`, `{ end = "NAME" }` | the fault with this `name` was verified, or healed |
| `{ op = "write", type = "ok", nth = 1 }` | the history records the `nth` event of this function and `type`: `invoke`, `ok` (the default), `fail` or `info`. `trigger` is the server that the operation addressed; with that target, only operations whose server is known count |
| `{ step = "acquire", message = "reply", nth = 1 }` | a client's `nth` `request` or `reply` of that function is on its way; see [faults at a step](sweep.md#faults-at-a-step) |
| `{ function = "raft.(*Raft).dispatchLogs", nth = 1 }` | a goroutine makes the `nth` call of that function in a Go program; see [code points](code-points.md) |
| `{ file = "*.wal", call = "sync", nth = 1 }` | a server is about to make its `nth` `write`, `sync`, `rename` or `unlink` on matching files of its data directory |

Events before the fault's `at` are ignored. The event is recorded in the field `trigger` of the
fault's history events. A trigger that does not fire `repeat` times makes the run inconclusive.
Repetitions overlap if events come faster than the fault ends. Faults are numbered in the order of
`at`, so a triggered fault may come first.

### File triggers

`file` is a glob like the `files` of `corrupt`; a rename matches by its old or new path. Each server counts its own calls, and the
first to reach `nth` fires the trigger. Directory syncs, `sync`, `syncfs` and the writeback of mapped pages are not counted. File
triggers need /dev/fuse, like the disk faults.

The call is held until the fault is installed, for at most 2 s; other threads keep running. The ledger says what became of it:

| fault on that server | the held call |
|---|---|
| `kill`, `power-loss`, or one that damages data | is never performed |
| `freeze` or a clock fault | completes as the process stops, because Linux cannot stop a thread that waits for FUSE |
| `disk-slow`, `disk-error`, `disk-full` | is subject to the fault, if it is a write or a sync |

A fault whose call went ahead too early is unverified, and so is one whose target is absent or occupied at that moment. The call is
not held if the fault has a `delay`, or needs time or a working server to be installed: `restart`, `rolling-restart`, `rollback`,
`suspend`, membership changes, user-defined faults, and the three disk faults above on a rename or unlink.

### A kill inside another fault

A triggered `kill` or `power-loss` lands at once on a process that is paused, has a skewed clock or waits for a slow disk:

```toml
faults = [
    { fault = "disk-slow", params = { delay = "1h" }, for = "5s", name = "stall" },
    { fault = "power-loss", target = "trigger", on = { start = "stall" }, delay = "1s" },
]
```

A slow disk stays slow. A pause or clock fault ends with the process: it is rechecked just before the kill, healed on all its
targets just after it, and counts as complete.

## Times that scale

`at`, `delay`, `for` and `every` may count the system's timeouts, as in `for = "2 leases"` or `at = "1s + 1.5 elections"`.

| unit | length |
|---|---|
| `election` | the longest election timeout, which is twice `election-timeout`; 1 s if the system declares none |
| `lease` | the longest time until an abandoned lock is free. It follows the lease that was granted, if that is longer than `ttl` |
| `timeout` | the longer of the two; 5 s if the cell has neither |

## Periodic faults

`every` repeats a fault from `at` until the time limit, or `repeat` times. An occurrence is skipped if the previous one is still
active, if its target is absent or occupied, or if it would outlast the time limit. Random targets are drawn again each time. Every
injected occurrence must be verified, and there must be at least one, or `repeat`.

```toml
faults = [{ fault = "compact", every = "500ms", for = "1ms" }]
```

A periodic fault that leaves its targets serving, such as one with `effect = "none"`, is background maintenance. It runs beside
other faults, and one verified occurrence suffices; failed ones are a blind spot. It is abandoned 2 s after the workload stops.

All occurrences share the fault's number and its row in the report. Each has its own history events. After the first verified one,
the ledger has only verifications and failures.

## Ending on a condition

| `until` | the fault ends when |
|---|---|
| `{ log = "REGEX" }`, `{ milestone = "NAME" }` | a matching line is appended to any server's log |
| `{ writes = 5000 }` | this many client writes were acknowledged since it began |
| `{ command = "test -e snapshot" }` | the shell command has succeeded in the directory of every target node, or of the first server for a link fault. It is retried after 200 ms, and each run may take 10 s |

`for` is the upper bound: by default ten times the usual duration, and at least a minute. A derived time limit extends while the
fault waits. Reaching either limit without the condition makes the run inconclusive.

## Optional faults

With `optional = true`, a fault that did not take effect is a blind spot of the verdict and does not prevent a pass: its trigger did
not fire, its target was absent or occupied, it was not verified, or its `until` condition was not met. A run in which no fault took
effect is still inconclusive. An optional trigger extends a derived time limit only once it fires, and is ignored if it fires too
close to an explicit one.

## Random plans

`random-faults = { faults = ["kill", "partition", "disk-slow"], rate = 12 }` draws targets, times and
parameters from the seed. Each listed fault is drawn once before any is drawn again. Faults that
damage data all go to the same server.

`random-faults = { faults = "all" }`, or `version = 4` with a list, draws a *dense* plan:

- Faults follow each other within one timeout, and last from 50 ms to ten timeouts. A timeout is the longer of the lease and the
  longest election timeout, 5 s if the cell has neither, and at most 1 s on a single server without leases.
- Half of them have a second fault: inside the first, on the new leader, or during recovery. With `max-harmed` there is none.
- Some start at a client operation or, if a listed fault needs /dev/fuse anyway, at a file call.
- User-defined faults with `effect = "none"` repeat in the background.
- All are [optional](#optional-faults). A derived time limit gives each listed fault its turn, and ends a second after the last, or
  once each workload has reached `min-ok`.

`version = 5`, which `schism explore` uses, has more targets: `hub`, `all-all`, holders and waiters for pauses, kills and clock faults,
and the clients of a single server.

`"all"` grows with the faults that schism and the system have, so replay such a run from its `plan.toml`, not from its seed.

A system can [define further faults](systems.md) as shell commands.

"#;

fn push_param_table(page: &mut String, params: &[Param]) {
    if params.is_empty() {
        return;
    }
    page.push_str("| parameter | takes | default | |\n|---|---|---|---|\n");
    for param in params {
        let default = param.default();
        let default = default
            .as_str()
            .map_or_else(|| default.to_string(), str::to_owned);
        let default = if default.is_empty() {
            String::new()
        } else {
            as_inline_code(&default)
        };
        push_row(
            page,
            &[
                &as_inline_code(param.name),
                &param.expects(),
                &default,
                param.about,
            ],
        );
    }
}

fn push_row(page: &mut String, cells: &[&str]) {
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

fn as_inline_code(text: &str) -> String {
    if text.contains('`') {
        text.to_owned()
    } else {
        format!("`{text}`")
    }
}

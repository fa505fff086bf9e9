//! Generates `docs/reference/faults.md` from the fault registry.

use std::collections::BTreeMap;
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
    push_contact_table(&mut page);
    page.push_str(TRIGGERS);
    page.push_str("## Parameters of every fault\n\n");
    push_param_table(&mut page, COMMON);
    page.push_str("\n## Link parameters\n\nEvery network fault also takes these parameters.\n\n");
    push_param_table(&mut page, LINK_PARAMS);
    page.push_str(SHARED);
    for fault in FAULTS {
        let takes = match fault.target_kind() {
            TargetKind::Nodes => "nodes",
            TargetKind::Links => "links",
            TargetKind::FlappingLinks => "links, optionally flapping",
        };
        let (name, about, evidence) = (fault.name(), fault.about(), fault.evidence());
        let (default, events) = (fault.default_target(), format_effect_fields(fault));
        let _ = write!(
            page,
            "\n## {name}\n\n`{name}` {about}.\n\n\
             - [Target](faults.md#targets): {takes}; by default `{default}`\n\
             - [Event fields](faults.md#events-in-the-history): `{events}`\n\n\
             {evidence}\n\n"
        );
        push_fault_params(&mut page, fault);
    }
    page
}

/// Appends what the faults count as affected, with one row for all that count the same.
fn push_contact_table(page: &mut String) {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for fault in FAULTS {
        let defaults = Params::resolve(&declared(fault), []).unwrap_or_default();
        let counted = fault.contact(&defaults).describe();
        groups
            .entry(counted)
            .or_default()
            .push(as_inline_code(fault.name()));
    }
    page.push_str("| faults | what is counted |\n|---|---|\n");
    for (counted, names) in groups.iter().rev() {
        push_row(page, &[&names.join(", "), counted]);
    }
    page.push('\n');
}

/// Appends a fault's own parameters, and a reference to the link parameters if it takes them.
fn push_fault_params(page: &mut String, fault: &Fault) {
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
fn format_effect_fields(fault: &Fault) -> String {
    let params = Params::resolve(&declared(fault), []).unwrap_or_default();
    let fields = effect_fields(fault.effect(&params)).into_iter();
    let fields = fields.map(|(name, value)| format!("\"{name}\": {value}"));
    fields.collect::<Vec<_>>().join(", ")
}

const INTRODUCTION: &str = r#"<!-- Generated from the registry in `nemeses/faults.rs` by `schism docs --write docs`. -->

# Faults

A cell's *plan* is its list of [faults](suites.md#a-fault), built-in or
[user-defined](systems.md#user-defined-faults):

```toml
[[cell.faults]]
at = "5s"
fault = "cut"
target = "isolate"
for = "6s"                 # or "end": until the workload stops. By default it outlasts lease and election
params = { clients = "with-minority" }
```

schism *verifies* each fault after injection and before healing, for example by sending *probe*
packets across a partition, and finally verifies that it is gone. An *unverified* fault makes the
run [inconclusive](inconclusive.md), unless it is [optional](#optional-faults). The run's *ledger*,
`faults.jsonl`, has the evidence of each step.

## Events in the history

A fault's `begin` and `end` events tell the checkers what it did:

| field | value |
|---|---|
| `programs` | the state of the target's processes: `frozen` (paused), `ended` (killed or stopped), `degraded` (possibly slow or down) or `running` |
| `exits` | the ways in which these processes are expected to exit; the [`crash` checker](checkers/crash.md) reports any other exit |
| `links` | `cut` if the links drop all traffic, and `impaired` for any other network fault |
| `clock` | `moved` if the target's clock is skewed |

"#;

const LINKS: &str = r#"
A network fault on nodes affects their links to and from all other servers and the nodes of other
[roles](systems.md#roles). It can also target links, separated by commas: `n1>n2` is one direction,
and `n1-n2` is both. Each end can be any node target, as in `clients>leader`.

`flapping` before a target makes a partition intermittent; alone, it means `flapping partial`. These
shapes are network targets too:

| shape | |
|---|---|
"#;

const WAITING: &str = r#"
Targets are resolved at injection, and random ones are drawn from the run's seed. If no node matches
within `wait`, the fault is unverified.

A run's `plan.toml` records the affected nodes or links in `hit`. A replay resolves the target
again, unless you copy `hit` to `target`.

### Overlapping faults

A fault *occupies* its process, so a second fault waits until the first is healed. The exceptions
are:

- A pause or kill does not wait for `disk-slow`.
- A triggered `kill` or `power-loss` ends a pause or clock fault early, on all its targets. The
  shortened fault counts as complete.
- A triggered fault that neither stops nor restarts its target, such as `reset`, does not wait for
  `disk-slow`, `disk-error`, `disk-full` or a clock fault.
- `park`, `dns` and `connection-limit` can overlap other faults.
- A user-defined fault with `effect = "none"` occupies its target only until it is verified. If it
  is periodic, other kinds of fault never wait for it.

A fault also waits if it would exceed `max-harmed`, which counts the fewest servers that must be
left out for the rest to be up and fully connected. Splitting five servers into two and three counts
as 2.

"#;

const CONTACT: &str = "\
## A fault must touch the system

A verified fault can miss the system, as a partition of an unused port does. schism therefore counts
what each fault affected, in the field `touched` of its `end` event. A count of zero makes the run
inconclusive, as does a clock fault that missed a service's short-lived programs. A count of zero is
only a [blind spot](verdicts.md#blind-spots) if:

- The fault is optional or from a random plan, and another fault took effect.
- Another fault of the same kind, on the same ports, affected the system.
- Its links were idle because of who was elected, as between two Raft followers.
- It picks packets at random, and by chance picked none of the few that were sent.
- It skews the wall clock, but its targets read only monotonic clocks.
- It is a network fault on SSH hosts, where schism cannot count packets.

A verified fault still counts if a later fault hides its effect, as when a slow link is cut.

";

const TRIGGERS: &str = r#"## Triggers

A fault with the key `on` starts at an event, its *trigger*:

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
| `{ log = "REGEX" }` | a server logs a matching line during the workload; logs are polled every 5 ms |
| `{ milestone = "NAME" }` | a server logs that [milestone](explore.md#milestones) |
| `{ start = "NAME" }`, `{ end = "NAME" }` | the fault with this `name` was verified, or healed |
| `{ op = "write", type = "ok", nth = 1 }` | the history records the `nth` event of this function and `type`: `invoke`, `ok` (the default), `fail` or `info`. The target `trigger` is the operation's server, and skips operations whose server is unknown |
| `{ step = "acquire", message = "reply", nth = 1 }` | a client's `nth` `request` or `reply` of that function is on its way; see [faults at a message](sweep.md#faults-at-a-message) |
| `{ function = "raft.(*Raft).dispatchLogs", nth = 1 }` | a goroutine makes the `nth` call of that function in a Go program; see [code points](code-points.md) |
| `{ file = "*.wal", call = "sync", nth = 1 }` | a server is about to make its `nth` `create`, `write`, `truncate`, `sync`, `sync-dir`, `rename` or `unlink` on matching files of its data directory |

A trigger ignores events before the fault's `at` (0 s by default), which also orders the faults'
numbers. The history records the event in the fault's field `trigger`.

The fault is injected at `repeat` events (one by default); with fewer, the run is inconclusive.
Injections may overlap, but an event is skipped if the target stays occupied.

### Missed windows

A fault that had to wait may no longer test what the plan asks for. Unless it is optional, these
waits make a run inconclusive:

| trigger | the fault |
|---|---|
| `start` | waited until the named fault had ended, or `until` ended that fault during the `delay` |
| `end`, or a step of `phases` | waited for another fault for more than 500 ms |
| any other | waited that long for another fault, or for longer than `wait` for its target |

Other waits for a fault are blind spots, although a fault without a trigger may wait 500 ms. To run
faults in sequence, use the trigger `end`.

### File triggers

File triggers need `/dev/fuse`. `file` is a glob pattern for names or paths relative to the data
directory; a rename matches by either path. Each server counts its own calls. `call = "sync"`
excludes directory syncs, the system calls `sync` and `syncfs`, and the writeback of memory-mapped
pages. For `sync-dir`, the data directory itself is `.`.

| further key | meaning |
|---|---|
| `target = "n3"` | only the calls of these servers count |
| `after = true` | the call is performed, and its return is blocked instead |
| `hold = "100ms"` | the call stays blocked for this long before the fault, at most 1 s, so that other threads get ahead |

schism blocks the calling thread until the fault is installed, for at most 2 s:

| fault on that server | the blocked call |
|---|---|
| `kill`, `power-loss`, or one that damages data | is never performed |
| `freeze` or a clock fault | completes as the process stops, because Linux cannot stop a thread that waits for FUSE |
| `disk-slow`, `disk-error`, `disk-full` | is subject to the fault, if it is a write or a sync |

The fault is unverified if the call proceeds too early, or if the target is missing or occupied at
that moment. These faults do not block the call:

- a fault with a `delay`, which counts from the call's completion;
- `restart`, `rolling-restart`, `rollback`, `suspend`, membership changes and user-defined faults,
  which need time or a working server;
- `disk-slow`, `disk-error` and `disk-full` at a call other than `write` and `sync`, which may lock the directory.

## Times that scale

So that one plan fits fast and slow systems, `at`, `delay`, `for` and `every` accept multiples of
the system's timeouts, as in `"1s + 1.5 elections"`. In a cell, values in `params` do not scale.

| unit | length |
|---|---|
| `election` | the longest election timeout, which is twice `election-timeout`; 1 s if the system declares none |
| `lease` | the longest time until an abandoned lock is free. It follows the lease that was granted, if that is longer than `ttl` |
| `timeout` | the longer of `election` and `lease`; 5 s if the cell has neither |

## Periodic faults

`every` repeats a fault from `at` until the time limit, or `repeat` times. A random target is drawn
again each time.

```toml
faults = [{ fault = "compact", every = "500ms", for = "1ms" }]
```

An occurrence is skipped if the previous one is still active, its target is missing or occupied, or
it would outlast the time limit. A pass requires at least one injected occurrence, or `repeat` of
them, and all must be verified.

A periodic fault whose targets keep serving, such as one with `effect = "none"`, is *background
maintenance*. Other faults may make it fail, so one verified occurrence is enough, and failures are
a blind spot. It is abandoned 2 s after the workload stops.

All occurrences share one fault number. After the first verified one, `faults.jsonl` records only
verifications and failures.

## Ending on a condition

With the key `until`, a fault lasts until a condition holds:

| `until` | the fault ends when |
|---|---|
| `{ log = "REGEX" }`, `{ milestone = "NAME" }` | any server logs a matching line |
| `{ writes = 5000 }` | this many client writes were acknowledged since it began |
| `{ command = "test -e snapshot" }` | the shell command has succeeded in the directory of every target node, or of the first server for a link fault. It is retried after 200 ms, and each run may take 10 s |

If `for` or the time limit is reached first, the run is inconclusive. Here `for` defaults to ten
times the [usual duration](suites.md#derived-defaults), and at least a minute. Without a
`time-limit`, the run is extended while the fault waits.

## Optional faults

A fault with `optional = true` is only a blind spot if its trigger never fires, its target is
missing or occupied, it is unverified, or its `until` is never met. At least one fault of the run
must still take effect.

A run does not wait for an optional fault's trigger. If it fires too late for the fault to fit, the
run is extended; with a `time-limit`, the fault is skipped instead.

## Random plans

[`random-faults`](suites.md#random-faults) draws faults, targets, times and parameters from the
run's seed. Each listed fault is drawn once before any repeats. All damage to data goes to one
server, so that a copy survives.

`random-faults = { faults = "all" }`, or a list with `version = 4`, draws a *dense* plan:

- Each fault lasts between 50 ms and ten [timeouts](#times-that-scale), and the next follows within
  one timeout. For a single server without leases, a timeout is at most 1 s.
- Unless `max-harmed` is set, about half of the faults are paired with a second, which starts during
  the first, at the next leader change, or during recovery.
- Some faults are triggered by client operations and, if a listed fault needs `/dev/fuse`, by file
  system calls.
- User-defined faults with `effect = "none"` repeat in the background.
- Every fault is optional, because an earlier one may have removed its target.
- Without a `time-limit`, the run draws every listed fault and ends one second after the last, or
  later if a workload has not reached [`min-ok`](suites.md#coverage).

`version = 5`, which `schism explore` uses, adds the targets `hub` and `all-all`. It also aims
pauses, kills and clock faults at lock holders and waiters or, with a single server, at any client.

`"all"` grows with each new fault, so repeat such a run from its `plan.toml`, not its seed.

"#;

/// The sections that several faults share. `schism list faults NAME` also prints the section that the
/// first `[Heading](#heading)` link of a fault names, so their other links must name the file.
const SHARED: &str = "
## Membership changes

Membership faults run the system's [membership hooks](systems.md#membership). The `list` hook must
report the expected members, which the history records in the field `members`. A node always joins
with an empty data directory. Before a member is removed, schism reads its data for the checkers.

Only the change and its reversal excuse an outage. Between them, the new members are an ordinary
cluster, which must serve and fail over.

## Process clocks

`clock` and `clock-drift` briefly stop each target process and patch its vDSO, the code through
which it reads the time. They need x86_64 and permission to use ptrace. They do not affect the
host's clock, monotonic clocks, kernel timers, file timestamps, or system calls that bypass the
vDSO.

A forked child inherits the skew. A newly executed program sees the true time until it is patched,
within tens of milliseconds.

## Disk faults

Disk faults mount a FUSE file system, without extended attributes or `O_TMPFILE`, on the data
directory. They need `/dev/fuse`, and the `local`, `docker` or `ssh` backend. schism verifies their
effect on its own *probe file* there, and checks that the services have written to the directory.

A service may exit under `disk-slow`, `disk-error` or `disk-full`, and is restarted after healing.
Under the last two it may also panic, and a server that is not ready 6 s after healing is restarted,
which is a blind spot. A segmentation fault or nil dereference is never deliberate, and remains a
violation.

## Damaged data

A server may refuse to run on damaged data. If a service has exited when the fault ends, schism
restores the data and restarts it. Otherwise the damage stays for the system to repair. Symbolic
links in the data directory are not followed.
";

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

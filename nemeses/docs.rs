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
        let (default, events) = (fault.default_target(), format_effect_fields(*fault));
        let defaults = Params::resolve(&declared(*fault), []).unwrap_or_default();
        let contact = fault.contact(&defaults).describe();
        let _ = write!(
            page,
            "\n## {name}\n\n`{name}` {about}.\n\n| property | value |\n|---|---|\n\
             | [target](faults.md#targets) | {takes}; by default `{default}` |\n\
             | [fields of its events](faults.md#events-in-the-history) | `{events}` |\n\
             | [counted as affected](faults.md#a-fault-must-touch-the-system) | {contact} |\n\n\
             {evidence}\n\n"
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

const INTRODUCTION: &str = r#"<!-- Generated from the registry in `nemeses/faults.rs` by `schism docs --write docs`. -->

# Faults

A test lists its faults in a [suite file](suites.md#a-fault), each with a start time, a target and a
duration. This list is the test's *plan*:

```toml
[[cell.faults]]
at = "5s"
fault = "cut"
target = "isolate"
for = "6s"                 # or "end": until the workload stops. By default it outlasts lease and election
params = { clients = "with-minority" }
```

schism does not assume that a fault worked. It injects the fault and *verifies* it, for example by
sending probe packets across a partition. When the fault's time is over, schism checks it again,
heals it, and verifies that it is gone. These steps are performed by the *agent*, a schism process
on each node.

If schism cannot confirm that a fault took effect, it records the fault as *unverified*, and the run
is [inconclusive](inconclusive.md) unless the fault is [optional](#optional-faults). The evidence of
each step, or the reason why it failed, is in the run's *ledger*, the file `faults.jsonl`.

## Events in the history

Each fault adds a `begin` and an `end` event to the history. The following fields of these events
tell the checkers what the fault did:

| field | value |
|---|---|
| `programs` | the state of the target's processes: `frozen` (paused), `ended` (killed or stopped), `degraded` (possibly slow or down) or `running` |
| `exits` | the ways in which these processes are expected to exit; the [`crash` checker](checkers/crash.md) reports any other exit |
| `links` | `cut` if the links drop all traffic, and `impaired` for any other network fault |
| `clock` | `moved` if the target's clock is skewed |

"#;

const LINKS: &str = r#"
A network fault affects links. If its target is a set of nodes, such as `leader`, the fault affects
the links from those nodes to all other servers and back. That includes their links to the nodes of
the system's other [roles](systems.md#roles), such as its database.

You can also name links directly. `n1>n2` is the link from n1 to n2, and `n1-n2` is both directions.
Each end can be any node target, as in `leader-n1`, `clients>leader` or `all-all`. Separate several
links with commas.

To make a partition intermittent, write `flapping` before its target, as in `flapping n1-n3`. The
target `flapping` alone is short for `flapping partial`, which repeatedly cuts the link between the
leader and one other server.

The target of a network fault can also be one of these partition shapes:

| shape | |
|---|---|
"#;

const WAITING: &str = r#"
A target is resolved to nodes at the moment of injection, so `leader` is whichever server leads
then. Random targets, such as `one`, are drawn from the run's seed. If no node matches, for example
during an election, the fault waits for up to its parameter `wait` (2 s by default), and is then
recorded as unverified.

A run's `plan.toml` records the nodes or links that each fault affected, in the key `hit`. A replay
of that file ignores `hit` and resolves the target again, so `leader` may be a different server. To
affect the same nodes or links again, copy the value of `hit` to `target`.

### Overlapping faults

A process normally has one fault at a time. A second fault on the same process waits until the first
is healed, and its target is called *occupied* meanwhile. The exceptions are:

- A process can be paused or killed while `disk-slow` delays its disk.
- A [triggered kill](#a-kill-inside-another-fault) does not wait for a pause or a clock fault on its
  target.
- A triggered fault that neither stops nor restarts its target, such as `reset` or etcd's `defrag`,
  does not wait for `disk-slow`, `disk-error`, `disk-full` or a clock fault.
- The faults `park`, `dns` and `connection-limit` can overlap other faults on the same process.
- A [user-defined fault](systems.md#user-defined-faults) with `effect = "none"`, such as a
  compaction, stops occupying its target as soon as it is verified. If it is
  [periodic](#periodic-faults), other kinds of fault do not wait for it at all.

The suite key `max-harmed` limits how many servers may be affected by faults at once, and a fault
that would exceed the limit waits. The count is the fewest servers that must be left out for the
rest to be up and fully connected. For example, isolating one of five servers counts as 1, and
splitting them into groups of two and three counts as 2.

"#;

const CONTACT: &str = "\
## A fault must touch the system

A fault can be in place and still miss the system under test: a partition of a port that the system
does not use drops only schism's own probes. Where possible, schism therefore counts the system's
packets, disk calls or clock reads that the fault affected. The count is in the field `touched` of
the fault's `end` event, and a count of zero makes the run [inconclusive](inconclusive.md).

A clock fault can also miss part of a service. If the service starts short-lived programs that exit
before schism can patch their clocks, those programs saw the true time, and the run is inconclusive
too.

In the following cases, a fault that touched nothing does not prevent a pass. The verdict lists it
as a [blind spot](verdicts.md#blind-spots) instead:

- The fault is [optional](#optional-faults) or was drawn by a [random plan](#random-plans), and
  another fault of the run took effect.
- A fault of the same kind, on the same ports, did affect the system at another time in the run.
- The fault's links were idle because of who was elected. For example, two Raft followers talk only
  to the leader, so a partition between them drops no packet.
- The fault picks packets at random, as `lossy` does, and by chance it picked none of the few that
  the system sent.
- The fault skews the wall clock, but its targets read only monotonic clocks.
- The fault is a network fault on SSH hosts, where schism cannot count packets.

A fault that was verified still counts as having taken effect if a later fault hides its effect, as
when a partition cuts a link that is already slow.

";

const TRIGGERS: &str = r#"## Triggers

A fault with the key `on` starts when an event occurs, instead of at a fixed time. This event is the
fault's *trigger*:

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
| `{ milestone = "NAME" }` | a server logs the line that marks one of the system's [milestones](explore.md#milestones), such as taking a snapshot |
| `{ start = "NAME" }`, `{ end = "NAME" }` | the fault with this `name` was verified, or healed |
| `{ op = "write", type = "ok", nth = 1 }` | the history records the `nth` event of this function and `type`: `invoke`, `ok` (the default), `fail` or `info`. The target `trigger` is then the server that the operation addressed; with that target, only operations whose server is known count |
| `{ step = "acquire", message = "reply", nth = 1 }` | a client's `nth` `request` or `reply` of that function is on its way; see [faults at a message](sweep.md#faults-at-a-message) |
| `{ function = "raft.(*Raft).dispatchLogs", nth = 1 }` | a goroutine makes the `nth` call of that function in a Go program; see [code points](code-points.md) |
| `{ file = "*.wal", call = "sync", nth = 1 }` | a server is about to make its `nth` `write`, `sync`, `rename` or `unlink` on matching files of its data directory |

A trigger ignores events that occur before the fault's `at`, which is 0 s by default. Faults are
numbered in the order of `at`, so a triggered fault can have a lower number than a timed fault that
starts before it. The event that fired the trigger is recorded in the field `trigger` of the fault's
history events.

With `repeat = 3`, a triggered fault is injected three times, each time at a new event. If the next
event comes before the previous injection has ended, the injections overlap, or the event is skipped
if the target stays occupied. If the trigger fires fewer than `repeat` times (once by default), the
run is inconclusive.

### Missed windows

A fault that has to wait is still injected, but it may no longer test what the plan asks for. Unless
the fault is optional, a run without a violation is inconclusive in these cases:

| trigger | the fault |
|---|---|
| `start` | waited until the named fault had ended, or `until` ended that fault during the `delay` |
| `end`, or a step of `phases` | waited for another fault for more than 500 ms |
| any other | waited that long for another fault, or for longer than `wait` for its target |

Other waits for a fault are listed as blind spots. A fault without a trigger is aimed at no event,
so it is listed only after 500 ms. To run one fault after another, use `on = { end = "NAME" }`.

### File triggers

A file trigger starts a fault just before a server's file system call, for example to kill the
server between a write and its sync. `file` is a glob pattern for file names or for paths relative
to the data directory, such as `*.wal`. A rename matches if either its old or its new path does.
Like the [disk faults](#disk-faults), file triggers need `/dev/fuse`.

Each server counts its own matching calls, and the first server to reach `nth` fires the trigger.
`call = "sync"` counts syncs of a single file. It does not count syncs of a directory, the system
calls `sync` and `syncfs`, or the kernel's writeback of memory-mapped pages.

schism blocks the triggering call until the fault is installed, for at most 2 s, while the server's
other threads keep running. What then happens to the blocked call depends on the fault, and is
recorded in `faults.jsonl`:

| fault on that server | the blocked call |
|---|---|
| `kill`, `power-loss`, or one that damages data | is never performed |
| `freeze` or a clock fault | completes as the process stops, because Linux cannot stop a thread that waits for FUSE |
| `disk-slow`, `disk-error`, `disk-full` | is subject to the fault, if it is a write or a sync |

If the blocked call proceeds before the fault is installed, for example because the 2 s ran out, the
fault is recorded as unverified. The fault cannot wait for its target either: it is also unverified
if, at that moment, no node matches the target or another fault occupies it.

In these cases the triggering call is not blocked, so the fault starts after the call:

- The fault has a `delay`, which postpones its injection.
- The fault needs time or a working server to be installed. This applies to `restart`,
  `rolling-restart`, `rollback`, `suspend`, membership changes and user-defined faults.
- The fault is `disk-slow`, `disk-error` or `disk-full`, and the call is a rename or an unlink. The
  kernel locks the directory during these calls, and schism must read that directory to install the
  fault.

### A kill inside another fault

A `kill` or `power-loss` that has a trigger (`on`) does not wait for a pause, a clock fault or a
slow disk on its target to end. It kills the process at once. In this example, a server loses power
one second into a disk stall:

```toml
faults = [
    { fault = "disk-slow", params = { delay = "1h" }, for = "5s", name = "stall" },
    { fault = "power-loss", target = "trigger", on = { start = "stall" }, delay = "1s" },
]
```

What happens to the surrounding fault depends on its kind. `disk-slow` continues after the kill. A
pause or a clock fault cannot outlive its process, so schism ends it early: it checks the fault once
more just before the kill, and heals it on all its targets just after. The shortened fault still
counts as complete.

## Times that scale

A fault's `at`, `delay`, `for` and `every` can be written as multiples of the system's own timeouts,
so that one plan fits both fast and slow systems. Examples are `for = "2 leases"` and
`at = "1s + 1.5 elections"`. In a cell, the values in a fault's `params` do not scale, so the
latency of `slow`, which is also named `delay`, must be a plain duration.

| unit | length |
|---|---|
| `election` | the longest election timeout, which is twice `election-timeout`; 1 s if the system declares none |
| `lease` | the longest time until an abandoned lock is free. It follows the lease that was granted, if that is longer than `ttl` |
| `timeout` | the longer of `election` and `lease`; 5 s if the test has neither an election timeout nor a lease |

## Periodic faults

`every` repeats a fault at a fixed period. The first occurrence is at the time `at`, and the fault
repeats until the run's time limit, or `repeat` times if that key is set. A random target, such as
`one`, is drawn again for each occurrence.

```toml
faults = [{ fault = "compact", every = "500ms", for = "1ms" }]
```

An occurrence of a periodic fault is skipped in these cases:

- The previous occurrence is still active.
- No node matches the target, or another fault occupies it.
- The occurrence would not end before the run's time limit.

A run can pass only if every occurrence that was injected was also verified. At least one occurrence
must be injected, or `repeat` of them if that key is set.

A periodic fault whose targets keep serving requests counts as *background maintenance*. An example
is a compaction that is [defined](systems.md#user-defined-faults) with `effect = "none"`.
Maintenance runs at the same time as other faults, which may make it fail, so one verified
occurrence is enough for a pass. The verdict lists failed occurrences as a
[blind spot](verdicts.md#blind-spots). An occurrence that is still running 2 s after the workload
stops is abandoned.

The report shows a periodic fault as one row with one fault number, while the history has a `begin`
and an `end` event for each occurrence. Once an occurrence has been verified, `faults.jsonl` records
only the verifications and failures of later occurrences, and omits their other steps.

## Ending on a condition

With the key `until`, a fault lasts until a condition holds. For example, a follower can stay
partitioned until it has missed 5,000 writes.

| `until` | the fault ends when |
|---|---|
| `{ log = "REGEX" }`, `{ milestone = "NAME" }` | a matching line is appended to any server's log |
| `{ writes = 5000 }` | this many client writes were acknowledged since it began |
| `{ command = "test -e snapshot" }` | the shell command has succeeded in the directory of every target node, or of the first server for a link fault. It is retried after 200 ms, and each run may take 10 s |

For a fault with `until`, `for` is the longest time to wait for the condition. It defaults to ten
times the [usual duration of a fault](suites.md#derived-defaults), and at least a minute. If you set
no `time-limit`, the run is extended while the fault waits. If `for` or the time limit is reached
before the condition holds, the run is inconclusive.

## Optional faults

A fault that did not take effect normally makes the run inconclusive. With `optional = true`, the
run can still pass, and the verdict lists the fault as a [blind spot](verdicts.md#blind-spots). At
least one fault of the run must take effect, however. An optional fault is excused in these cases:

- Its trigger did not fire.
- No node matched its target, or another fault occupied the target.
- It was injected, but could not be verified.
- Its `until` condition was never met.

A run does not wait for the trigger of an optional fault. If you set no `time-limit`, the run is
extended to fit the fault only once its trigger has fired. If you set `time-limit`, and the trigger
fires too late for the fault to fit, the fault is not injected.

## Random plans

With the suite key [`random-faults`](suites.md#random-faults), schism draws faults from the run's
seed. For example, `random-faults = { faults = ["kill", "partition", "disk-slow"], rate = 12 }`
injects about 12 faults a minute, with random targets, times and parameters. Each listed fault is
drawn once before any is drawn again.

In a random plan, all faults that damage data go to the same server, because damage on several
servers could destroy every copy.

`random-faults = { faults = "all" }` draws a *dense* plan, in which some fault is active most of the
time. To get a dense plan from your own list of faults, add `version = 4`. A dense plan has these
properties:

- Each fault lasts between 50 ms and ten [timeouts](#times-that-scale), and the next fault follows
  within one timeout. A timeout is the longer of the lease and the longest election timeout. For a
  single server without leases it is at most 1 s, because there is no failover to wait for.
- About half of the faults are paired with a second fault, which starts during the first, at the
  next leader change, or while the cluster recovers from the first. There are no such pairs if the
  test sets `max-harmed`.
- Some faults are [triggered](#triggers) by a client operation. If one of the listed faults needs
  `/dev/fuse` anyway, some are also triggered by a server's file system call.
- [User-defined faults](systems.md#user-defined-faults) with `effect = "none"`, such as a
  compaction, repeat in the background throughout the plan.
- Every fault is [optional](#optional-faults), because an earlier fault may have removed its target.
- If you set no `time-limit`, the run is long enough for each listed fault to be drawn, and ends one
  second after the last fault. It is extended if a workload has not yet completed
  [`min-ok`](suites.md#coverage) successful operations.

`version = 5` draws dense plans with more targets, and is the version that `schism explore` uses. It
adds the network targets `hub` and `all-all`. It also aims pauses, kills and clock faults at clients
that hold or wait for a lock. If the system has a single server, any client can be a target.

To repeat a run that used `faults = "all"`, run its `plan.toml` instead of reusing its seed. The
meaning of `"all"` grows when schism or the system gains a fault, and the same seed then draws a
different plan.

A system can [define further faults](systems.md#user-defined-faults) as shell commands.

"#;

/// The sections that several faults share. `schism list faults NAME` also prints the section that the
/// first `[Heading](#heading)` link of a fault names, so their other links must name the file.
const SHARED: &str = "
## Membership changes

`add-member`, `remove-member` and `replace-member` change the cluster's membership by running the
system's [membership hooks](systems.md#membership), which are commands in its `system.toml`. To
verify a change, schism runs the `list` hook, which must report the expected members after
injection, before healing and after healing. The field `members` of the fault's history events has
the new membership.

A node always joins the cluster with an empty data directory. Before a member is removed, schism
reads the workload's data from it, so that the checkers still see what that member had stored.

## Disk faults

`power-loss`, `disk-slow`, `disk-error` and `disk-full` intercept a server's file system calls by
mounting a FUSE file system on its data directory. They need `/dev/fuse`, and the `local`, `docker`
or `ssh` backend. The mounted directory supports neither extended attributes nor `O_TMPFILE`.

schism verifies a disk fault on a *probe file*, a file of its own in the data directory. It also
checks that the services have written to that directory, because a fault on an unused directory
would test nothing.

`disk-slow`, `disk-error` and `disk-full` also count how many of the services' own calls they
affected. A count of zero does not fail verification, but it means that the fault
[did not touch the system](faults.md#a-fault-must-touch-the-system).

## Damaged data

`corrupt`, `wipe` and `rollback` kill a server's services, damage its data directory, and restart
the services on the damaged data. They do not follow symbolic links in the data directory.

A server may refuse to run on damaged data. If one of its services has exited by the time the fault
ends, schism restores the undamaged data and restarts the service. If the services are still
running, the damage stays, and it is up to the system to repair it.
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

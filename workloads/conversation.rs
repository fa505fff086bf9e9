//! `conversation`: one short, scripted use of a lock, for a fault at one of its steps. `script.rs` has
//! what each client does, and `player.rs` performs it.

mod player;
mod script;
#[cfg(test)]
mod tests;

use history::{Lease, Meaning};
use params::{Param, ParamKind};
use serde_json::{Map, json};

pub use self::player::FAULT_BEGAN;
use crate::declaration::Declaration;
use crate::generator::Generator;
use crate::spec::{WorkloadSpec, duration_param_kind};
use crate::workload::{HOLDER_KEY, Placement};

/// The name of the workload that the cells of a sweep run.
pub const CONVERSATION: &str = "conversation";
/// The values of the parameter `script`.
pub const SCRIPTS: &[&str] = &[
    "alone",
    "waits",
    "gives-up",
    "waits-long",
    "contended",
    TAKES_OVER,
];
/// The script in which a fault must kill the first holder.
pub const TAKES_OVER: &str = "takes-over";
/// Which successful `acquire` of a run is that of the first holder. Three warm-ups precede it.
pub const HOLDER_GRANT: u64 = 4;

const PARAMS: &[Param] = &[
    Param {
        name: "script",
        kind: ParamKind::Choice(SCRIPTS),
        about: "the situation in which c1 asks for the lock",
    },
    Param {
        name: "rivals",
        kind: ParamKind::Choice(&["stay", "leave", "absent"]),
        about: "whether a rival that gets the lock during a fault keeps it beyond the fault's end, releases it soon, or none competes",
    },
    Param {
        name: "ttl",
        kind: duration_param_kind("2s", "500ms"..="2m"),
        about: "the lease, which also sets the pace of the script",
    },
    Param {
        name: "expiry",
        kind: duration_param_kind("0s", "0s"..="1h"),
        about: "how long an abandoned lock may stay taken, if that is longer than the lease; a suite derives it from the system",
    },
    Param {
        name: "key",
        kind: ParamKind::Text("L0000"),
        about: "the name of the lock",
    },
    Param {
        name: "variant",
        kind: ParamKind::Text(""),
        about: "which of the usage variants that the client program declares to test; empty \
            for the first",
    },
    Param {
        name: "persistent",
        kind: ParamKind::Bool(false),
        about: "whether c1 repeats its acquire until it is granted, for a client that stays in the queue after a refusal",
    },
    Param {
        name: "renewable",
        kind: ParamKind::Bool(true),
        about: "whether the client has `renew`; without it every hold ends within its lease, and the rivals take turns to keep the lock taken",
    },
];

const DETAILS: &str = "\
[`schism sweep`](sweep.md) runs this workload, which follows a script and uses no protected
resource. The client under test runs on `c1`, and its *rivals* for the lock on `c2`. Each first
acquires and releases a private lock, to open its connections.

| script | what c1 does |
|---|---|
| `alone` | takes the free lock, holds it for more than a lease, and releases it |
| `waits` | waits until a rival releases the lock |
| `gives-up` | waits briefly while a rival holds the lock, and gives up |
| `waits-long` | waits for two leases, and then holds the lock for more than one |
| `contended` | is refused without waiting, while a second rival keeps trying for two leases |
| `takes-over` | asks for the lock when the lease of a killed holder has run out |

`takes-over` needs this preparatory fault, which a sweep adds:
`{ on = { op = \"acquire\", nth = 4 }, fault = \"kill\", target = \"c2\", for = \"100ms\" }`.

When any other fault begins, the rivals try to get the lock. So that an orphaned lock is noticed,
`c1` retries only a `release` with an unknown outcome and, if `persistent`, its `acquire`. After
healing, a rival must be able to acquire the lock, and then `c1` must hold it for more than a lease.

A run is inconclusive if a call ends with an error before any fault, or if `c1` has no fault and
waits in vain.
";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: CONVERSATION,
    about: "One client acquires, holds and releases a lock once, while a fault hits one of its \
        messages; detects two holders, orphaned locks, and a holder that is told too late \
        of losing its lock.",
    details: DETAILS,
    params: PARAMS,
    validate: |_| Ok(()),
    functions: |params| {
        let mut functions = vec![
            ("acquire", Meaning::Acquire),
            ("renew", Meaning::Renew),
            ("release", Meaning::Release),
        ];
        functions.retain(|&(name, _)| name != "renew" || params.bool("renewable"));
        functions
    },
    declaration: |_| {
        let declaration = Declaration {
            is_scripted: true,
            min_ok: Some(1),
            ..Declaration::default()
        };
        declaration.promise(&Vec::from_iter(PARAMS.iter().map(|param| param.name)))
    },
    client_checks: Some(crate::client_checks::leases::single_lock_checks),
    checkers: |_| {
        vec![
            "mutual-exclusion",
            "lease-early",
            "lease-stuck",
            "loss-notice",
            "coverage",
        ]
    },
    header_params: |params| {
        let entries = [
            (Lease::TTL_MS, json!(params.duration_ms("ttl"))),
            ("variant", json!(params.text("variant"))),
            (HOLDER_KEY, json!(params.text("key"))),
            ("evidence", json!("claims")),
            (
                "free_within_ms",
                json!(player::free_within_ns(params) / 1_000_000),
            ),
        ];
        let mut map = Map::from_iter(entries.map(|(name, value)| (name.to_owned(), value)));
        if params.text("script") == TAKES_OVER {
            map.insert("holder_dies".to_owned(), json!(true));
        }
        map
    },
    placement: |_| Placement {
        client_nodes: 2,
        processes_per_node: 3,
    },
    vault: None,
    generator: |params, _| player::Player::new(params).boxed(),
    final_generator: None,
    recovery_probe: None,
};

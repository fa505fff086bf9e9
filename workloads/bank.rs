//! `bank`: transfers between accounts, and reads of all balances.

use history::{Access, Meaning};
use params::{Param, Params};
use serde_json::{Map, Value, json};

use crate::client_checks::{ClientChecks, Request, call};
use crate::clients::{self, CLIENTS, PROCESSES, ROUTE_FIXED, Route};
use crate::declaration::Declaration;
use crate::generator::{Generator, from_fn, op};
use crate::random::Seed;
use crate::readers::final_reads;
use crate::spec::{WorkloadSpec, int_param_kind};
use crate::transactions::{self, ISOLATION, RATE};
use crate::workload::Setup;

const TRANSFER: &str = "transfer";
const READ: &str = "read";

const OPENING_BALANCE: u64 = 20;
const AMOUNT_MAX: u64 = 5;

const PARAMS: &[Param] = &[
    CLIENTS,
    PROCESSES,
    ROUTE_FIXED,
    RATE,
    ISOLATION,
    Param {
        name: "accounts",
        kind: int_param_kind(5, 2..=64),
        about: "the number of accounts; fewer accounts cause more conflicts",
    },
];

const DETAILS: &str = r#"| function | value of the invocation | value when ok |
|---|---|---|
| `transfer` | `{"from": "a0", "to": "a1", "amount": 3}` | the same |
| `read` | null | `{"a0": 17, "a1": 23, ...}` |

After healing, all balances are read through every server. See [transactions](transactions.md).
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "bank",
    about: "Transfers money between accounts and reads all balances; detects lost updates and read \
        skew as a wrong total, and lost or repeated transfers in the final balances.",
    details: DETAILS,
    params: PARAMS,
    validate: clients::validate_params,
    functions: |_| vec![(TRANSFER, Meaning::Write), (READ, Meaning::Read)],
    declaration: |_| {
        Declaration::default()
            .steady(Access::Write, &[TRANSFER])
            .steady(Access::Read, &[READ])
            .reading_members(|_, _| final_reads::read_on_departing_member([op(READ)]))
            .tunable(&["clients", "processes", "route", "rate", "accounts"])
            .promise(&[ISOLATION.name])
    },
    client_checks: Some(client_checks),
    checkers: |_| vec!["bank", "availability", "split-brain", "coverage"],
    header_params,
    placement: clients::placement,
    vault: None,
    generator,
    final_generator: Some(|_, setup| final_reads::run_ops_on_all_servers(&[op(READ)], setup)),
    recovery_probe: None,
};

fn client_checks() -> ClientChecks {
    fn transfer_request(amount: u64) -> Request {
        call(
            TRANSFER,
            json!({"from": "a0", "to": "a1", "amount": amount}),
        )
    }
    let balances = json!({"a0": 17, "a1": 23, "a2": 20, "a3": 20, "a4": 20});
    let steps = vec![
        transfer_request(3).by(2).succeeds("transfer"),
        transfer_request(18).fails("an overdraft"),
        call(READ, Value::Null).returns("read", [balances]),
    ];
    ClientChecks::new(steps, |_| transfer_request(1)).preparing_updates()
}

fn header_params(params: &Params) -> Map<String, Value> {
    let count = params.int("accounts");
    let mut header = transactions::header_params(params, &[TRANSFER, READ]);
    header.insert(
        "accounts".to_owned(),
        (0..count).map(account_name).collect(),
    );
    header.insert("opening_balance".to_owned(), json!(OPENING_BALANCE));
    header.insert("total_amount".to_owned(), json!(count * OPENING_BALANCE));
    header
}

fn generator(params: &Params, setup: &Setup) -> Box<dyn Generator> {
    let seed = Seed::new(setup.seed).named("bank");
    let count = params.int("accounts");
    let mut random = seed.stream();
    let ops = from_fn(move |_| {
        if random.chance(0.4) {
            return Some(op(READ));
        }
        let from = random.below(count);
        let to = (from + 1 + random.below(count - 1)) % count;
        let amount = 1 + random.below(AMOUNT_MAX);
        let transfer =
            json!({"from": account_name(from), "to": account_name(to), "amount": amount});
        Some(op(TRANSFER).value(transfer))
    });
    ops.rate(params.int("rate"), seed)
        .map(Route::new(params, setup).invocation_router())
        .boxed()
}

fn account_name(index: u64) -> String {
    format!("a{index}")
}

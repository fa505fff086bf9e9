//! The client protocol of schism, for clients in Rust (`schism docs client-protocol`).
//!
//! Implement [`Client`], and call [`serve`]. An asynchronous library needs a runtime in each client.

#![warn(missing_docs)]

mod protocol;
mod worker;

use std::collections::HashMap;
use std::sync::{mpsc, Arc, Mutex};
use std::{io, process, thread};

use protocol::lock;
pub use protocol::{Client, Error, Nodes, Op};
pub use serde_json::{self, json, Value};
use worker::{Setup, Worker};

/// These have no effect, so their errors are definite failures. The handshake may have another list.
const READS: [&str; 5] = ["read", "read-serializable", "final-read", "get", "status"];

/// Changes the behavior of [`serve`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServeOption {
    /// Declares that the library keeps leases alive by itself.
    RenewsInBackground,
    /// Declares that a release succeeds only if the client still owns the lock.
    ReleaseChecksOwner,
    /// Keeps a client that is blocked in a call, even if it never acquired a lock.
    KeepBlocked,
    /// Declares that `acquire` waits for the lock, for up to [`Op::wait_limit`]. If it outlasts its
    /// timeout, the worker's next `acquire` of that key joins it.
    AcquireWaits,
    /// Declares that the client passes on the library's signal with [`Op::lost`], which then decides
    /// `renew`. It implies [`ServeOption::RenewsInBackground`].
    SignalsLoss,
}

static VARIANTS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Names ways to use the library; the first is the default. Call it before [`serve`].
pub fn declare_variants(names: &[&str]) {
    *lock(&VARIANTS) = names.iter().map(ToString::to_string).collect();
}

fn choose_variant(hello: &Value) -> String {
    let variants = lock(&VARIANTS);
    let Some(default) = variants.first() else {
        return String::new();
    };
    let named = hello["params"]["variant"].as_str();
    let chosen = named.filter(|it| !it.is_empty()).unwrap_or(default).into();
    assert!(
        variants.contains(&chosen),
        "unknown variant {chosen:?}; choose one of {variants:?}"
    );
    chosen
}

fn handshake_reply(can: &[&str], options: &[ServeOption]) -> Value {
    let mut reply = json!({"x": "hello", "client": concat!("rust ", env!("CARGO_PKG_VERSION")), "can": can, "max_in_flight": 64});
    for (option, key, value) in [
        (ServeOption::RenewsInBackground, "renews", "background"),
        (ServeOption::ReleaseChecksOwner, "release", "checks-owner"),
        (ServeOption::AcquireWaits, "acquire", "waits"),
        (ServeOption::SignalsLoss, "loss", "signals"),
        (ServeOption::SignalsLoss, "renews", "background"),
    ] {
        if options.contains(&option) {
            reply[key] = value.into();
        }
    }
    if options.contains(&ServeOption::SignalsLoss) && !can.contains(&"renew") {
        reply["can"] = [can, &["renew"]].concat().into();
    }
    let variants = lock(&VARIANTS);
    if !variants.is_empty() {
        reply["variants"] = json!(*variants);
    }
    reply
}

/// Handles requests from the harness until end of input, and then exits. A panic ends the program.
///
/// `can` lists the supported functions. `make` creates the client of one worker, given the address
/// of each node and the harness's handshake.
pub fn serve<C: Client + 'static>(
    can: &[&str],
    options: &[ServeOption],
    make: impl Fn(&Nodes, &Value) -> Result<C, Error> + Send + Sync + 'static,
) -> ! {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        process::exit(1)
    }));
    let lines = io::stdin()
        .lines()
        .map(|line| line.expect("standard input"));
    let mut input = lines.map(|line| line.parse::<Value>().expect("a line of JSON"));
    let hello = input.next().expect("a handshake");
    assert_eq!(hello["protocol"], 1, "unsupported protocol");
    let variant = choose_variant(&hello);
    let reply = handshake_reply(can, options);
    protocol::send(&reply);
    let listed = hello["nodes"].as_array().into_iter().flatten();
    let nodes: Nodes = listed
        .filter_map(|node| Some((node["id"].as_str()?.into(), node["addr"].as_str()?.into())))
        .collect();
    let setup = Arc::new(Setup {
        can: can.iter().map(ToString::to_string).collect(),
        names: nodes.keys().cloned().collect(),
        reads: serde_json::from_value(hello["params"]["read_only_functions"].clone())
            .unwrap_or_else(|_| READS.map(str::to_owned).into()),
        releases_late: reply["renews"] == "background"
            && (hello["vault"].is_object() || hello["workload"] == "conversation"),
        waits: options.contains(&ServeOption::AcquireWaits),
        signals_loss: options.contains(&ServeOption::SignalsLoss),
        variant,
        keeps_blocked: options.contains(&ServeOption::KeepBlocked),
        make: Box::new(move || Ok(Box::new(make(&nodes, &hello)?))),
    });
    let mut workers = HashMap::new();
    for request in input {
        let number = request["thread"]
            .as_u64()
            .or(request["process"].as_u64())
            .expect("a process");
        let (queue, _) = workers.entry(number).or_insert_with(|| {
            let (queue, requests) = mpsc::channel();
            let mut worker = Worker::new(setup.clone(), number);
            (
                queue,
                thread::spawn(move || requests.iter().for_each(|request| worker.handle(&request))),
            )
        });
        queue.send(request).expect("a running worker");
    }
    for (queue, worker) in workers.into_values() {
        drop(queue);
        worker.join().expect("a panic ends the program");
    }
    process::exit(0)
}

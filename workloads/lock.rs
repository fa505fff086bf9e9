//! `lock`: clients acquire a leased lock and write to the protected resource. See `holder.rs`.

use history::Access;

use crate::client_checks::leases;
use crate::clients;
use crate::generator::Generator;
use crate::holder::{self, Holders};
use crate::spec::WorkloadSpec;

const KEY_PREFIX: &str = "L";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "lock",
    about: "Clients acquire a lock with a lease, write to a store that the lock protects, \
        renew and release; detects concurrent holders and stale writes.",
    details: holder::DETAILS,
    params: holder::PARAMS,
    validate: holder::validate_params,
    functions: |_| holder::FUNCTIONS.to_vec(),
    declaration: |params| {
        holder::declaration(params)
            .steady(Access::Resource, &["put"])
            .tunable(&[
                "processes",
                "check-to-write-pause",
                "keys",
                "writes-per-hold",
                "write-every",
                "renew-every",
                "get-ratio",
            ])
            .promise(&["notice-bound"])
            .safe("holder", "fenced")
    },
    client_checks: Some(leases::single_lock_checks),
    checkers: holder::checkers,
    header_params: holder::header_params,
    placement: clients::placement,
    vault: Some(holder::protected_resource_config),
    generator: |params, setup| Holders::new(params, setup, KEY_PREFIX).boxed(),
    final_generator: Some(|params, _| holder::final_reads(params, KEY_PREFIX).boxed()),
    recovery_probe: Some(|params| holder::recovery_probe(params, KEY_PREFIX).boxed()),
};

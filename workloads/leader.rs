//! `leader`: clients campaign, and the leader writes to the protected resource. See `holder.rs`.

use crate::generator::Generator;
use crate::holder::{self, Holders};
use crate::lock;
use crate::spec::WorkloadSpec;

const KEY_PREFIX: &str = "E";

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "leader",
    about: "Clients campaign (`acquire`), the leader writes, renews and resigns \
        (`release`); detects concurrent leaders and stale writes.",
    generator: |params, setup| Holders::new(params, setup, KEY_PREFIX).boxed(),
    final_generator: Some(|params, _| holder::final_reads(params, KEY_PREFIX).boxed()),
    recovery_probe: Some(|params| holder::recovery_probe(params, KEY_PREFIX).boxed()),
    ..lock::WORKLOAD
};

//! `lock`: clients acquire a leased lock and write to the protected resource. See `holder.rs`.

use history::{Access, Meaning};
use params::{Param, Params};
use serde_json::{Map, Value};

use crate::client_checks::{ClientChecks, leases};
use crate::generator::Generator;
use crate::holder::{self, Holders};
use crate::{Declaration, Error, Placement, Setup, Vault, Workload, clients, declaration};

/// The workload `lock`.
pub(crate) struct Lock;

const KEY_PREFIX: &str = "L";

impl Workload for Lock {
    fn name(&self) -> &'static str {
        "lock"
    }

    fn about(&self) -> &'static str {
        "Clients acquire a leased lock, write to the protected resource, renew and release; \
         detects concurrent holders and stale writes."
    }

    fn details(&self) -> &'static str {
        holder::DETAILS
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        holder::FUNCTIONS.to_vec()
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        let declaration = declaration::lease_declaration()
            .steady(Access::Resource, &["put"])
            .tunable(&["keys", "writes-per-hold", "write-every", "get-ratio"]);
        Some(declaration)
    }

    fn client_checks(&self) -> Option<ClientChecks> {
        Some(leases::single_lock_checks())
    }

    fn params(&self) -> &'static [Param] {
        holder::PARAMS
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        holder::validate(params)
    }

    fn checkers(&self, params: &Params) -> Vec<&'static str> {
        holder::checkers(params)
    }

    fn header_params(&self, params: &Params) -> Map<String, Value> {
        holder::header_params(params)
    }

    fn placement(&self, params: &Params) -> Placement {
        clients::placement(params)
    }

    fn vault(&self, params: &Params) -> Option<Vault> {
        Some(holder::vault(params))
    }

    fn generator(&self, params: &Params, setup: &Setup) -> Box<dyn Generator> {
        Holders::new(params, setup, KEY_PREFIX).boxed()
    }

    fn recovery_probe(&self, params: &Params) -> Option<Box<dyn Generator>> {
        Some(holder::recovery_probe(params, KEY_PREFIX).boxed())
    }

    fn final_generator(&self, params: &Params, _: &Setup) -> Option<Box<dyn Generator>> {
        Some(holder::final_reads(params, KEY_PREFIX).boxed())
    }
}

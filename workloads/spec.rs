//! The definition of a workload as data, and its implementation of [`Workload`].

use std::ops::RangeInclusive;

use history::Meaning;
use params::{Param, ParamKind, Params};
use serde_json::{Map, Value};

use crate::client_checks::ClientChecks;
use crate::declaration::Declaration;
use crate::error::Error;
use crate::generator::Generator;
use crate::workload::{Placement, Setup, Vault, Workload};

type Functions = Vec<(&'static str, Meaning)>;
type BoxedGenerator = Box<dyn Generator>;

/// The kind of an integer parameter with this default and range.
pub(crate) const fn int_param_kind(default: u64, range: RangeInclusive<u64>) -> ParamKind {
    ParamKind::Int {
        default,
        least: *range.start(),
        most: *range.end(),
    }
}

/// The kind of a duration parameter with this default and range.
pub(crate) const fn duration_param_kind(
    default: &'static str,
    range: RangeInclusive<&'static str>,
) -> ParamKind {
    ParamKind::Duration {
        default,
        least: range.start(),
        most: range.end(),
    }
}

/// The definition of a workload. The fields are documented with the methods of [`Workload`].
pub(crate) struct WorkloadSpec {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) details: &'static str,
    pub(crate) params: &'static [Param],
    pub(crate) validate: fn(&Params) -> Result<(), Error>,
    pub(crate) functions: fn(&Params) -> Functions,
    pub(crate) declaration: fn(&Params) -> Declaration,
    pub(crate) client_checks: Option<fn() -> ClientChecks>,
    pub(crate) checkers: fn(&Params) -> Vec<&'static str>,
    pub(crate) header_params: fn(&Params) -> Map<String, Value>,
    pub(crate) placement: fn(&Params) -> Placement,
    pub(crate) vault: Option<fn(&Params) -> Vault>,
    pub(crate) generator: fn(&Params, &Setup) -> BoxedGenerator,
    pub(crate) final_generator: Option<fn(&Params, &Setup) -> BoxedGenerator>,
    pub(crate) recovery_probe: Option<fn(&Params) -> BoxedGenerator>,
}

impl Workload for WorkloadSpec {
    fn name(&self) -> &'static str {
        self.name
    }

    fn about(&self) -> &'static str {
        self.about
    }

    fn details(&self) -> &'static str {
        self.details
    }

    fn params(&self) -> &'static [Param] {
        self.params
    }

    fn validate(&self, params: &Params) -> Result<(), Error> {
        (self.validate)(params)
    }

    fn functions(&self, params: &Params) -> Functions {
        (self.functions)(params)
    }

    fn declaration(&self, params: &Params) -> Option<Declaration> {
        Some((self.declaration)(params))
    }

    fn client_checks(&self) -> Option<ClientChecks> {
        self.client_checks.map(|checks| checks())
    }

    fn checkers(&self, params: &Params) -> Vec<&'static str> {
        (self.checkers)(params)
    }

    fn header_params(&self, params: &Params) -> Map<String, Value> {
        (self.header_params)(params)
    }

    fn placement(&self, params: &Params) -> Placement {
        (self.placement)(params)
    }

    fn vault(&self, params: &Params) -> Option<Vault> {
        self.vault.map(|vault| vault(params))
    }

    fn generator(&self, params: &Params, setup: &Setup) -> BoxedGenerator {
        (self.generator)(params, setup)
    }

    fn final_generator(&self, params: &Params, setup: &Setup) -> Option<BoxedGenerator> {
        self.final_generator.map(|build| build(params, setup))
    }

    fn recovery_probe(&self, params: &Params) -> Option<BoxedGenerator> {
        self.recovery_probe.map(|build| build(params))
    }
}

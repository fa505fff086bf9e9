//! `observed`: sends no requests. The history consists of an application's observed operations.

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value};

use crate::generator::{Generator, sleep};
use crate::{Declaration, Error, OBSERVED, Placement, Setup, Workload};

/// The workload `observed`.
pub(crate) struct Observed;

impl Workload for Observed {
    fn name(&self) -> &'static str {
        OBSERVED
    }

    fn about(&self) -> &'static str {
        "Records what an unmodified application does; detects stale writes, concurrent holders and repeated jobs."
    }

    fn details(&self) -> &'static str {
        "The workload of every system that has `[events]`; it has no clients. The reported operations decide which of \
         `stale-writes`, `mutual-exclusion` and `job-once` are asserted by default. See [applications](applications.md).\n"
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        Vec::new()
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        Some(Declaration {
            min_ok: Some(2),
            ..Declaration::default()
        })
    }

    fn params(&self) -> &'static [Param] {
        &[]
    }

    fn validate(&self, _: &Params) -> Result<(), Error> {
        Ok(())
    }

    fn checkers(&self, _: &Params) -> Vec<&'static str> {
        vec!["stale-writes", "mutual-exclusion", "job-once", "coverage"]
    }

    fn header_params(&self, _: &Params) -> Map<String, Value> {
        Map::new()
    }

    fn placement(&self, _: &Params) -> Placement {
        Placement {
            client_nodes: 0,
            processes_per_node: 0,
        }
    }

    fn generator(&self, _: &Params, _: &Setup) -> Box<dyn Generator> {
        sleep(u64::MAX / 2).boxed()
    }
}

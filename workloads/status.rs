//! `status`: sends no requests. The history consists of the leaders that the servers report.

use history::Meaning;
use params::{Param, Params};
use serde_json::{Map, Value};

use crate::generator::{Generator, sleep};
use crate::{Declaration, Error, Placement, STATUS, Setup, Workload};

/// The workload `status`.
pub(crate) struct Status;

impl Workload for Status {
    fn name(&self) -> &'static str {
        STATUS
    }

    fn about(&self) -> &'static str {
        "Only records the leaders that servers report; detects split brain, crashes and bad log lines."
    }

    fn details(&self) -> &'static str {
        "The default workload of a cell; it has no clients. The client program needs only `status`. A pass requires \
         that a leader was reported before the first fault, and again at the end of the run.\n"
    }

    fn functions(&self, _: &Params) -> Vec<(&'static str, Meaning)> {
        Vec::new()
    }

    fn declaration(&self, _: &Params) -> Option<Declaration> {
        Some(Declaration {
            min_ok: Some(0),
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
        vec!["split-brain", "coverage"]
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

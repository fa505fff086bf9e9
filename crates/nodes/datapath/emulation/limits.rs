//! The nodes that accept no new connections. Does no I/O.

use std::collections::BTreeMap;

use serde_json::json;

use super::tap::segment::{ACK, SYN, Segment};
use crate::actions::names::ConnectionLimit;
use crate::actions::{ActionCall, ActionReport, Stage};

/// Each limit and the attempts that it has stopped, by node and fault.
#[derive(Default)]
pub(super) struct Limits(BTreeMap<(usize, u64), (ConnectionLimit, u64)>);

pub(super) enum Admission {
    Admitted,
    Dropped,
    /// The sender gets this frame.
    Refused(Vec<u8>),
}

impl Limits {
    pub fn run_stage(
        &mut self,
        node: usize,
        limit: ConnectionLimit,
        call: &ActionCall,
    ) -> ActionReport {
        let key = (node, call.fault);
        let active = match call.stage {
            Stage::Install => Some(*self.0.entry(key).or_insert((limit, 0))),
            Stage::Heal => self.0.remove(&key).and(None),
            _ => self.0.get(&key).copied(),
        };
        match active {
            Some((_, attempts)) => ActionReport {
                summary: format!("the switch has stopped {attempts} attempts to connect"),
                facts: json!({ "attempts": attempts }),
            },
            None => "new connections are admitted".to_owned().into(),
        }
    }

    pub fn admit(&mut self, to: usize, frame: &[u8]) -> Admission {
        if self.0.is_empty() {
            return Admission::Admitted;
        }
        let mut admission = Admission::Admitted;
        if let Some(segment) = Segment::parse(frame).filter(|it| it.has(SYN) && !it.has(ACK)) {
            for (&(node, _), (limit, attempts)) in &mut self.0 {
                if node == to && limit.ports.selects(&[segment.to.addr.port()]) {
                    *attempts += 1;
                    admission = if limit.refuses {
                        Admission::Refused(segment.refusal().to_frame())
                    } else {
                        Admission::Dropped
                    };
                }
            }
        }
        admission
    }
}

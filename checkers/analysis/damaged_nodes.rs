//! Nodes that lost synced data to a fault with `"data":"damaged"`.
//!
//! Such a node may exit until its data is restored. For the rest of the run it may stay silent, and
//! it may have forgotten terms and votes. Damage never excuses a wrong response to a client.

use history::{EventRef, History, ValueRef};

use crate::faults::{Fault, faults};
use crate::leaders::View;

/// The damage that one fault did to one node.
pub struct Damage {
    pub from_ns: u64,
    /// When the undamaged data was put back.
    pub restored_ns: Option<u64>,
    /// Since when the server has been serving on data that was missing or old, but well-formed. It
    /// may have caught up at any time after that.
    pub outdated_ns: Option<u64>,
}

/// The faults that damaged data, each with the time by which the damage was complete.
#[derive(Default)]
pub struct DamagedNodes<'h>(Vec<(Fault<'h>, u64)>);

impl<'h> DamagedNodes<'h> {
    pub fn of(history: &'h History) -> DamagedNodes<'h> {
        let faults = faults(history).into_iter();
        DamagedNodes(
            faults
                .filter_map(|fault| Some((fault, fault.damage_time()?)))
                .collect(),
        )
    }

    /// The earliest time at which this node may have been damaged.
    pub fn damaged_since(&self, node: &str) -> Option<u64> {
        let own = self.0.iter().filter(|(fault, _)| fault.involves(node));
        own.map(|(fault, _)| fault.begin_time()).min()
    }

    /// The periods in which this node's data was damaged.
    pub fn damage_periods(&self, node: &str) -> impl Iterator<Item = Damage> {
        let own = self.0.iter().filter(move |(fault, _)| fault.involves(node));
        own.map(move |(fault, _)| {
            let field = |name| fault.end.and_then(|end| end.value().get(name));
            let damaged_ns = fault
                .begin
                .value()
                .get("damaged_ns")
                .and_then(ValueRef::as_u64);
            Damage {
                from_ns: damaged_ns.unwrap_or(fault.begin_time()),
                restored_ns: field("restored_ns").and_then(|nodes| nodes.get(node)?.as_u64()),
                outdated_ns: field("outdated").map(|_| fault.end_time()),
            }
        })
    }

    /// Whether a node lost data between two status responses. Any node counts: one that forgot its
    /// vote can elect another in a term that already had a leader.
    pub fn lost_data_between(&self, earlier: EventRef<'_>, later: EventRef<'_>) -> bool {
        self.0.iter().any(|(fault, complete)| {
            View::of(earlier).asked <= *complete && fault.begin_time() <= later.time()
        })
    }
}

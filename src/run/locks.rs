//! The driver's extension for lock workloads: numbers lock grants that have no fencing token, and
//! starts faults when a holder writes.

use std::time::Duration;

use history::{Event, Header, Kind, Meaning};
use nemeses::Effect;
use serde_json::{Value, json};
use systems::holder::{BARRIER_CHECK, BARRIER_PUT};

use super::clients::ClientLink;
use dispatcher::drive::{Barrier, BarrierSteps, Delivery, Interceptor};
use dispatcher::holders::HolderTracker;

/// The longest that a write waits for its client to be paused, in nanoseconds.
const BARRIER_NS_MAX: u64 = 2_000_000_000;

/// The [`Interceptor`] of the workloads with lock holders.
pub struct LockInterceptor {
    header: Header,
    holders: HolderTracker,
    /// How long holders sleep between their check and their write.
    write_pause_ns: u64,
    /// The number of grants without fencing tokens so far.
    numbered: u64,
}

impl LockInterceptor {
    /// The interceptor for the history with this header.
    pub fn boxed(header: &Header, holders: HolderTracker) -> Box<dyn Interceptor> {
        let pause = header.param_str("check-to-write-pause");
        Box::new(LockInterceptor {
            header: header.clone(),
            holders,
            write_pause_ns: pause
                .and_then(|text| params::parse_duration(text).ok())
                .unwrap_or(0),
            numbered: 0,
        })
    }
}

fn supports_barrier(client: &ClientLink) -> bool {
    client.hello.can.iter().any(|f| f == BARRIER_PUT)
}

impl Interceptor for LockInterceptor {
    fn extra_time_ns(&self) -> u64 {
        self.write_pause_ns
    }

    fn needs_barrier(&self, client: &ClientLink) -> bool {
        self.header.param_str("holder") == Some("deadline") && supports_barrier(client)
    }

    fn on_invoke(&mut self, client: &ClientLink, event: &Event) -> Delivery {
        if self.header.meaning(&event.f) != Meaning::Guarded {
            return Delivery::Normal;
        }
        let Some((fault, expiry_ns)) = self.holders.take_waiting_fault(&client.name, event) else {
            return Delivery::Normal;
        };
        let node = client.name.clone();
        let has_barrier = event.f == "put" && supports_barrier(client);
        // The holder cannot renew while it waits. A third of the remaining lease leaves time for a
        // renewal even if the generator skips one after the stall.
        let wait_ns = (expiry_ns.saturating_sub(event.time) / 3).min(BARRIER_NS_MAX);
        if fault.effect == Effect::Frozen
            && wait_ns > 0
            && (has_barrier || self.write_pause_ns == 0)
        {
            let steps = has_barrier.then_some(BarrierSteps {
                before: BARRIER_CHECK,
                after: BARRIER_PUT,
            });
            let start = move || fault.start(node, Duration::ZERO);
            return Delivery::AtBarrier(Barrier::new(event.time + wait_ns, steps, start));
        }
        // Aim at the middle of the holder's sleep: any earlier, it may not have checked its lease yet.
        fault.start(node, Duration::from_nanos(self.write_pause_ns / 2));
        Delivery::Targeted
    }

    fn late_update(&self, completion: &Event) -> Option<&'static str> {
        let is_grant = completion.kind == Kind::Ok
            && self.header.meaning(&completion.f) == Meaning::Acquire
            && workloads::is_grant(&completion.value);
        is_grant.then_some(workloads::LATE_GRANT)
    }

    /// Numbers a grant without a fencing token, so that stale writes can be identified.
    fn on_success(&mut self, f: &str, result: &mut Value) -> Result<(), &'static str> {
        let is_grant = self.header.meaning(f) == Meaning::Acquire && workloads::is_grant(result);
        if !is_grant || !result["token"].is_null() {
            return Ok(());
        }
        if !result.is_object() {
            *result = json!({});
        }
        self.numbered += 1;
        result["token"] = self.numbered.into();
        result[history::NUMBERED] = true.into();
        match self.header.param_str("holder") {
            Some("fenced") => {
                Err("the locks have no fencing tokens, which `holder = \"fenced\"` requires")
            }
            _ => Ok(()),
        }
    }
}

//! Decides which exits and kills make an observed node lose its lock.
//!
//! Only the exit of the holder's own process loses the lock. If it is unknown which of a node's
//! services that is, an exit is recorded as a possible loss: a `lost` event with `until_ns`.

use std::collections::{BTreeMap, BTreeSet};

use cluster::service_and_program;
use history::{Event, Kind, Process};
use serde_json::{Value, json};

use crate::run::exits::EXPECTED_EXIT;
use dispatcher::recorded::{FaultPhase, FaultRecord, Programs};

/// A successor may get the lock this long before the exit of its holder is recorded.
const EXIT_DELAY_NS: u64 = 250_000_000;

/// A node that reported operations.
pub(super) struct HolderNode<'a> {
    pub node: &'a str,
    /// The node's services that may be the lock holder.
    pub services: BTreeSet<&'a str>,
}

/// The exit or kill of a service that may be the holder.
struct ServiceExit<'a> {
    service: &'a str,
    earliest_ns: u64,
    recorded_ns: u64,
}

/// The `lost` lock events that the `recorded` exits and kills imply. A kill that may have missed
/// the holder is marked, so that checkers do not infer a lock loss from the kill itself.
pub(super) fn implied_lock_losses(
    recorded: &mut [Event],
    observed: &[Event],
    actors: &[HolderNode<'_>],
) -> Vec<Event> {
    let mut losses = Vec::new();
    for (thread, actor) in (0..).zip(actors) {
        let is_own = |event: &&Event| matches!(event.process, Process::Number(process) if process % actors.len() as u64 == thread);
        let own: Vec<&Event> = observed.iter().filter(is_own).collect();
        let departures: Vec<ServiceExit<'_>> = recorded
            .iter_mut()
            .flat_map(|event| actor.service_exits(event))
            .collect();
        for index in 0..departures.len() {
            if let Some((time, value)) = actor.implied_lock_loss(&departures, index, &own) {
                let process = Process::Number(thread);
                losses.push(Event::new(time, process, Kind::Info, "lost", value));
            }
        }
    }
    losses
}

fn is_grant(event: &Event) -> bool {
    event.f == "acquire" && event.kind == Kind::Ok
}

impl<'a> HolderNode<'a> {
    fn service_exits(&self, event: &mut Event) -> Vec<ServiceExit<'a>> {
        let value = &event.value;
        let is_exit = event.process == Process::observer()
            && matches!(&*event.f, "exit" | EXPECTED_EXIT)
            && event.node.as_deref() == Some(self.node);
        let kill = FaultRecord::of(event).filter(|fault| {
            (fault.programs, fault.phase) == (Programs::Ended, Some(FaultPhase::Begin))
                && fault.nodes().any(|target| target == self.node)
                && !fault.services.is_empty()
        });
        let (names, earliest_ns) = match &kill {
            Some(kill) => (
                kill.services.iter().map(String::as_str).collect(),
                kill.since_ns.unwrap_or(event.time),
            ),
            None if is_exit => (
                Vec::from_iter(value["service"].as_str()),
                event.time.saturating_sub(EXIT_DELAY_NS),
            ),
            None => return Vec::new(),
        };
        let services: BTreeSet<&str> = names
            .into_iter()
            .filter_map(|name| self.services.get(service_and_program(name).0).copied())
            .collect();
        if kill.is_some() && services != self.services {
            event.value["ends_holds"] = false.into();
        }
        let departure = |service| ServiceExit {
            service,
            earliest_ns,
            recorded_ns: event.time,
        };
        services.into_iter().map(departure).collect()
    }

    /// The time and value of the `lost` event that the exit at `index` implies, given the node's
    /// `own` events.
    fn implied_lock_loss(
        &self,
        departures: &[ServiceExit<'_>],
        index: usize,
        own: &[&Event],
    ) -> Option<(u64, Value)> {
        let departure = &departures[index];
        let (before, after) =
            own.split_at(own.partition_point(|event| event.time <= departure.recorded_ns));
        let time = before.last()?.time.max(departure.earliest_ns);
        let granted = before.iter().rfind(|event| is_grant(event));
        // The holder is certainly gone once each of the services has exited since the grant.
        let mut first_ends = BTreeMap::new();
        for other in departures {
            if granted.is_none_or(|grant| grant.time <= other.recorded_ns) {
                first_ends.entry(other.service).or_insert(other.earliest_ns);
            }
        }
        let gone_ns = if first_ends.len() == self.services.len() {
            first_ends.into_values().max()?
        } else {
            u64::MAX
        };
        if gone_ns <= time {
            return Some((time, Value::Null));
        }
        let mut next_ns = u64::MAX;
        let mut is_invoked = false;
        for event in after.iter().take_while(|event| event.time < gone_ns) {
            if is_grant(event) || matches!(&*event.f, "lost" | "release") {
                next_ns = event.value["until_ns"].as_u64().unwrap_or(event.time);
                break;
            }
            // A holder that renews its lease afterwards has survived.
            if event.f == "renew" && event.kind == Kind::Ok && is_invoked {
                return None;
            }
            is_invoked |= event.f == "renew" && event.kind == Kind::Invoke;
        }
        let until_ns = gone_ns.min(next_ns);
        Some((
            time,
            json!({ "until_ns": until_ns, "service": departure.service }),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::observations::observer_event;

    use params::SECOND;

    fn exit_event(second: u64, service: &str) -> Event {
        let mut event = observer_event(EXPECTED_EXIT, "n1", json!({ "service": service }));
        event.time = second * SECOND;
        event
    }

    /// The values of the `lost` events of a node that acquires the lock at 0 s, and performs
    /// `later` at 5 s.
    fn lost_event_values(services: &[&str], recorded: &mut [Event], later: &str) -> Vec<Value> {
        let observed = [(0, "acquire"), (5 * SECOND, later)].map(|(time, f)| {
            [Kind::Invoke, Kind::Ok]
                .map(|kind| Event::new(time, Process::Number(0), kind, f, Value::Null))
        });
        let actor = HolderNode {
            node: "n1",
            services: services.iter().copied().collect(),
        };
        let losses = implied_lock_losses(recorded, observed.as_flattened(), &[actor]);
        losses.into_iter().map(|event| event.value).collect()
    }

    #[test]
    fn only_an_exit_of_the_holder_service_loses_the_lock() {
        let after_exit =
            |service| lost_event_values(&["app"], &mut [exit_event(1, service)], "put");
        assert_eq!(after_exit("app"), [Value::Null]);
        assert!(after_exit("sidecar").is_empty());
    }

    #[test]
    fn exit_of_a_possible_holder_is_an_uncertain_lock_loss() {
        let both = ["app", "sidecar"];
        let doubt = |until_ns: u64| json!({ "until_ns": until_ns, "service": "sidecar" });
        let after_sidecar_exit = |f| lost_event_values(&both, &mut [exit_event(1, "sidecar")], f);
        assert_eq!(after_sidecar_exit("release"), [doubt(5 * SECOND)]);
        assert_eq!(after_sidecar_exit("put"), [doubt(u64::MAX)]);
        assert!(after_sidecar_exit("renew").is_empty());
        assert_eq!(
            lost_event_values(
                &both,
                &mut [exit_event(1, "sidecar"), exit_event(2, "app")],
                "put"
            ),
            [doubt(2 * SECOND - EXIT_DELAY_NS), Value::Null]
        );
    }

    #[test]
    fn killing_another_service_does_not_lose_the_lock() {
        for (service, ends) in [("sidecar", false), ("app/worker", true)] {
            let value = json!({"phase": "begin", "target": "n1", "programs": "ended", "services": [service]});
            let mut kill = [Event::new(
                SECOND,
                Process::nemesis(),
                Kind::Info,
                "kill",
                value,
            )];
            assert_eq!(
                lost_event_values(&["app"], &mut kill, "put").len(),
                usize::from(ends)
            );
            assert_eq!(kill[0].value["ends_holds"] != false, ends);
        }
    }
}

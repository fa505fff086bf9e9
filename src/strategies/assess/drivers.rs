//! How long the users of a cluster wait. Probes show when the cluster serves again, but a driver that waits
//! for a failed server notices that only after its own timeout.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use checkers::impact::Resumed;
use serde::{Deserialize, Serialize};

use super::sample::{Sample, has_awaited_repair};
use crate::definitions::events::{Each, Event, Fitted, Writes};

/// About what a driver needs after its timeout to find a server, and to get a write through.
const RETRY_MS: u64 = 200;

/// An entry of `drivers.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Driver {
    pub name: String,
    /// The instruction that shortens its wait.
    pub setting: String,
    pub client: Client,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Client {
    pub timeout_ms: Option<u64>,
    /// Whether the user gave that timeout.
    pub is_stated: bool,
    pub uses_followers: bool,
    pub loses_requests: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    Ms(u64),
    UntilRepair,
}

pub fn of_product(product: &str) -> Option<&'static Driver> {
    static DRIVERS: LazyLock<BTreeMap<String, Driver>> =
        LazyLock::new(|| toml::from_str(include_str!("drivers.toml")).expect("a test parses it"));
    DRIVERS.get(product)
}

impl Client {
    /// The product's usual driver, with the timeout that the user has stated. An unknown product may have
    /// the worst habits.
    pub fn of(product: &str, stated_ms: Option<u64>, allowed_ms: Option<u64>) -> Option<Client> {
        let mut client = match of_product(product) {
            Some(driver) => driver.client,
            None => Client {
                timeout_ms: Some(stated_ms?),
                is_stated: true,
                uses_followers: true,
                loses_requests: true,
            },
        };
        client.is_stated = stated_ms.is_some();
        client.timeout_ms = stated_ms.or(client.timeout_ms);
        if let (Some(own_ms), Some(allowed_ms)) = (client.timeout_ms, allowed_ms) {
            client.timeout_ms = Some(own_ms.min(allowed_ms));
        }
        Some(client)
    }

    /// Whether a request of this run's event gets no reply at all.
    fn hangs(self, event: &Event, run: &Sample) -> bool {
        let has_election = run.impact.iter().any(|it| it.elections != Some(0));
        let has_failed_over =
            has_election && run.outages().any(|it| it.resumed != Resumed::Uninterrupted);
        let faults = event.with_target(run.target()).faults;
        faults.iter().any(|fault| {
            let target = fault.target.as_deref().unwrap_or_default();
            let is_on_leader =
                target.starts_with("leader") || faults.len() == 1 && run.hit_leader();
            let is_isolation =
                fault.fault == "partition" && ["leader", "follower"].contains(&target);
            let is_abrupt =
                ["kill", "partition", "wipe", "disk-slow", "disk-full"].contains(&&*fault.fault);
            fault.is_silent() && (is_on_leader || self.uses_followers)
                || self.loses_requests && (is_isolation || is_abrupt && has_failed_over)
        })
    }
}

/// How long a client waited in a run, if that is longer than the cluster's own outage.
pub fn wait(client: Option<Client>, event: &Event, run: &Sample) -> Option<Wait> {
    let impact = run.impact.as_ref()?;
    let has_failed = has_awaited_repair(impact) && !event.is_brief || run.never_resumed();
    if run.is_of_application || has_failed || event.writes == Writes::Stop {
        return None;
    }
    let outage_ms = run.longest_outage_ms().unwrap_or(0);
    // The test's own clients that choose their server have the usual driver's timeouts.
    let measured = (impact.worst_clients.as_ref())
        .filter(|outage| outage.server.is_none() && !client.is_some_and(|it| it.is_stated))
        .map(|outage| match outage.resumed {
            Resumed::AfterRepair | Resumed::Never if !event.is_brief => Wait::UntilRepair,
            _ => Wait::Ms(outage.ms.saturating_sub(outage.precision_ms)),
        });
    // Clients do not talk to a supporting service.
    let hanging = client.filter(|it| event.each != Some(Each::Role) && it.hangs(event, run));
    let derived = hanging.map(|client| match client.timeout_ms {
        Some(timeout_ms) => {
            let attempts = outage_ms.div_ceil(timeout_ms.max(1)).max(1);
            Wait::Ms(attempts.saturating_mul(timeout_ms).saturating_add(RETRY_MS))
        }
        None => Wait::UntilRepair,
    });
    measured.max(derived).filter(|&it| it > Wait::Ms(outage_ms))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::definitions::events::{Topology, events, server_names};

    /// The wait of a product's driver in an event whose run hit the leader, and stopped writes for this long.
    fn wait_in(product: &str, stated_ms: Option<u64>, id: &str, outage_ms: u64) -> Option<Wait> {
        let topology = Topology {
            members: server_names(3),
            ..Topology::default()
        };
        let all = events(&systems::find(product).unwrap(), &topology);
        let run = json!({
            "dir": "runs/a", "sentence": "", "version": "", "had_leader": true, "was_untouched": false,
            "has_failed_recovery": false, "outcome": "passed", "violations": [],
            "impact": {
                "faults": [{"leader": "n1"}], "outage": {"resumed": "during-fault", "ms": outage_ms},
                "elections": u8::from(!id.starts_with("follower")),
            },
        });
        wait(
            Client::of(product, stated_ms, None),
            all.iter().find(|event| event.id == id).unwrap(),
            &serde_json::from_value(run).unwrap(),
        )
    }

    #[test]
    fn a_driver_waits_for_whole_timeouts_where_its_request_gets_no_reply() {
        for (product, stated_ms, event, outage_ms, expected) in [
            ("etcd", None, "server-leader", 1300, Some(Wait::Ms(5200))),
            ("etcd", None, "leader-isolation", 1400, Some(Wait::Ms(5200))),
            (
                "etcd",
                Some(1000),
                "leader-pause",
                1200,
                Some(Wait::Ms(2200)),
            ),
            ("etcd", None, "switchover", 100, None),
            ("etcd", None, "follower-empty", 100, None),
            ("etcd", None, "disk-full", 1900, Some(Wait::Ms(5200))),
            ("nats", None, "leader-pause", 5400, Some(Wait::Ms(10_200))),
            (
                "zookeeper",
                None,
                "leader-pause",
                11_900,
                Some(Wait::Ms(20_200)),
            ),
            ("zookeeper", None, "leader-isolation", 11_400, None),
            ("zookeeper", None, "leader-crash", 900, None),
            (
                "patroni",
                None,
                "server-leader",
                27_200,
                Some(Wait::UntilRepair),
            ),
            ("patroni", None, "leader-isolation", 25_000, None),
            ("patroni", None, "leader-crash", 25_000, None),
            (
                "redis-sentinel",
                Some(5000),
                "leader-pause",
                32_400,
                Some(Wait::Ms(35_200)),
            ),
            ("conclave", None, "leader-pause", 900, None),
            (
                "conclave",
                Some(2000),
                "leader-pause",
                900,
                Some(Wait::Ms(2200)),
            ),
        ] {
            let found = wait_in(product, stated_ms, event, outage_ms);
            assert_eq!(found, expected, "{product}, {event}");
        }
    }

    #[test]
    fn the_servers_may_shorten_a_timeout() {
        let timeout_ms = |allowed_ms| Client::of("zookeeper", None, Some(allowed_ms))?.timeout_ms;
        assert_eq!(
            [timeout_ms(2666), timeout_ms(40_000)],
            [Some(2666), Some(20_000)]
        );
    }
}

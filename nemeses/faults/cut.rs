//! Network partition: links silently drop all traffic, as after a switch or route failure.
//! Connections stay open and stall. A flapping target makes it intermittent.

use async_trait::async_trait;
use cluster::LinkPolicy;

use crate::evidence::{Evidence, Proof};
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::ledger::Step;
use crate::links::{CLIENTS, DIRECTION, DOWN, LinkFault, NODE, PORT, UP};
use crate::probe::ExpectedState;
use crate::strike::Strike;

const EVIDENCE: &str = "\
schism's probes must be dropped on every cut link, and arrive on a healthy one. A flapping partition
is verified at each change.

With `port`, schism cannot tell which nodes can still cooperate, so the history reports the links as
`impaired` and claims no connected majority. A [pass](verdicts.md#what-a-pass-requires) then
requires neither a takeover of an isolated holder's lock nor a read from an isolated server.";

pub(super) static FAULT: Fault = Fault {
    name: "cut",
    about: "partitions the network: links silently drop all traffic in one or both directions",
    evidence: EVIDENCE,
    params: &[NODE, DIRECTION, CLIENTS, DOWN, UP, PORT],
    default_target: "isolate",
    random_targets: &[
        "halves",
        "isolate",
        "majority-ring",
        "bridge",
        "partial",
        "one-way",
        "leader-minority",
        "flapping",
        "holder",
    ],
    random_params: &[
        r#"{"direction":"from"}"#,
        r#"{"clients":"with-majority"}"#,
        r#"{"down":"500ms","up":"500ms"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Links {
        flaps: true,
        check: |_| Ok(()),
        policy: |_| LinkPolicy::CUT,
        arm: |strike| {
            Box::new(PartitionInjection {
                hold: LinkFault::new(strike),
            })
        },
    },
};

struct PartitionInjection {
    hold: LinkFault,
}

#[async_trait]
impl Injection for PartitionInjection {
    fn strike(&self) -> &Strike {
        &self.hold.strike
    }

    async fn install(&mut self) -> Proof {
        self.hold.install().await
    }

    async fn verify(&mut self) -> Proof {
        self.hold.verify_link_state(ExpectedState::Cut).await
    }

    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        let strike = self.strike();
        if !strike.is_flapping() {
            strike.wait_until(until_ns).await;
            return Ok(Evidence::says(String::new()));
        }
        let down_ns = strike.params().duration_ns(DOWN.name);
        let up_ns = strike.params().duration_ns(UP.name);
        let mut changes = 0_u32;
        let mut first_failure = None;
        let mut next = strike.now().saturating_add(down_ns);
        let ends_before = |next: u64| until_ns.is_some_and(|until| until <= next);
        // End with the links cut, so that the recheck before healing finds the partition.
        while !ends_before(next.saturating_add(up_ns)) && !strike.wait_until(Some(next)).await {
            let up = self.toggle_partition(Step::FlapUp).await;
            next = next.saturating_add(up_ns);
            strike.wait_until(Some(next)).await;
            let down = self.toggle_partition(Step::FlapDown).await;
            next = next.saturating_add(down_ns);
            changes += 2;
            first_failure = first_failure.or(up.err()).or(down.err());
        }
        strike.wait_until(until_ns).await;
        match first_failure {
            None => Ok(Evidence::says(format!("{changes} changes, each verified"))),
            Some(failure) => Err(failure),
        }
    }

    async fn heal(&mut self) -> Proof {
        self.hold.heal().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.hold.verify_link_state(ExpectedState::Healed).await
    }
}

impl PartitionInjection {
    /// Restores or cuts the flapping links once, verifies the change, and writes it to the ledger.
    async fn toggle_partition(&self, step: Step) -> Proof {
        let up = step == Step::FlapUp;
        let change = if up {
            self.hold.heal().await
        } else {
            self.hold.install().await
        };
        let proof = match change {
            Err(failure) => Err(failure),
            Ok(_) if up => self.hold.verify_link_state(ExpectedState::Healed).await,
            Ok(_) => self.hold.verify_link_state(ExpectedState::Cut).await,
        };
        self.strike().record_step(step, &proof);
        proof
    }
}

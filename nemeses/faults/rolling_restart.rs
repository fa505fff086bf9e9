//! Rolling restart: restarts servers one at a time, optionally with changed parameters. With another
//! binary as a parameter, this is an upgrade.

use std::time::Duration;

use async_trait::async_trait;
use params::{Param, ParamKind};

use super::restart::EXITS;
use crate::deployment::Requirement;
use crate::effect::Effect;
use crate::evidence::Proof;
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::installed::SIGTERM;
use crate::param_kinds::duration_param_kind;
use crate::processes::ServiceTermination;
use crate::strike::Strike;

const GRACE: Param = Param {
    name: "grace",
    kind: duration_param_kind("30s", "0s"..="10m"),
    about: "shutdown timeout; after it the service is killed and the fault is unverified",
};

const INTERVAL: Param = Param {
    name: "interval",
    kind: duration_param_kind("1s", "0s"..="1h"),
    about: "how long the cluster runs after one server is ready, before the next is stopped",
};

const TO: Param = Param {
    name: "to",
    kind: ParamKind::Text(""),
    about: "`SYSTEM@VERSION`: the [installed version](install.md) to restart the servers with",
};

const EVIDENCE: &str = r#"Each server is stopped with SIGTERM, gets regenerated files, and must be ready again within
`start-within`. A node outside the cluster gets the new parameters when it joins. `for` counts from
the last restart. Healing does not restore the old parameters, because upgrades are often
irreversible.

```toml
faults = [{ fault = "rolling-restart", system-params = { bin = "/opt/etcd-3.5/etcd" } }]
faults = [{ fault = "upgrade", params = { to = "etcd@3.5.16" } }]
```"#;

pub(super) static FAULT: Fault = Fault {
    name: "rolling-restart",
    about: "restarts servers one at a time, optionally with changed `system-params` or a new \
        version",
    evidence: EVIDENCE,
    params: &[GRACE, INTERVAL, TO],
    default_target: "all",
    random_targets: &["all"],
    random_params: &[r#"{"interval": "0s"}"#],
    requirements: &[Requirement::Servers],
    mechanism: Mechanism::Gradual {
        effect: Effect::Degraded { exits: EXITS },
        overhead: |params| {
            4 * (Duration::from_secs(1) + Duration::from_nanos(params.duration_ns(INTERVAL.name)))
        },
        arm: |strike| {
            Box::new(RollingInjection {
                strike,
                current: None,
                restarted: Vec::new(),
                removed: 0,
            })
        },
    },
};

struct RollingInjection {
    strike: Strike,
    /// The server that is being restarted, and so may be down.
    current: Option<ServiceTermination>,
    /// The servers that were verified as restarted, with their versions.
    restarted: Vec<String>,
    /// The number of targets that left the cluster before their restart was due.
    removed: usize,
}

#[async_trait]
impl Injection for RollingInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    // Each wait has a timeout of its own.
    fn step_timeout(&self) -> Duration {
        Duration::MAX
    }

    async fn install(&mut self) -> Proof {
        let (strike, system) = (&self.strike, self.strike.deployment()?);
        let grace = Duration::from_nanos(strike.params().duration_ns(GRACE.name));
        let mut due_ns = 0;
        for node in strike.nodes() {
            if strike.wait_until(Some(due_ns)).await {
                break;
            }
            let claimed = strike.claim_node(node).await;
            if !strike.is_member(node) {
                system.reconfigure(strike.id(), node).await?;
                self.removed += 1;
                strike.release_claim();
                continue;
            }
            let server = self.current.insert(ServiceTermination::new(claimed, true));
            server.terminate(SIGTERM, grace).await?;
            system.reconfigure(strike.id(), node).await?;
            server.restart().await?;
            let version = system.wait_ready(node).await?;
            server.verify_restarted().await?;
            self.restarted.push(format!("{node} ({version})"));
            self.current = None;
            strike.release_claim();
            due_ns = strike.now() + strike.params().duration_ns(INTERVAL.name);
        }
        Ok(format!("servers restarted: {}", self.restarted.len()).into())
    }

    async fn verify(&mut self) -> Proof {
        let says = format!("restarted and ready: {}", self.restarted.join(", "));
        match self.strike.nodes().len() - self.restarted.len() - self.removed {
            0 if self.restarted.is_empty() => {
                Err("every target had left the cluster".to_owned().into())
            }
            0 => Ok(says.into()),
            left => Err(format!("the run ended with {left} to go; {says}").into()),
        }
    }

    async fn heal(&mut self) -> Proof {
        match &self.current {
            Some(server) => server.restart().await,
            None => Ok("no server is down".to_owned().into()),
        }
    }

    async fn verify_healed(&mut self) -> Proof {
        match &self.current {
            Some(server) => server.verify_restarted().await,
            None => Ok("each server was verified after its restart"
                .to_owned()
                .into()),
        }
    }
}

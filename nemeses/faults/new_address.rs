//! `new-address`: a server restarts with a new address, as a rescheduled pod does.

use std::time::Duration;

use async_trait::async_trait;
use params::{Param, ParamKind};

use crate::actions::ServiceState;
use crate::deployment::Requirement;
use crate::evidence::Proof;
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::installed::SIGKILL;
use crate::processes::ServiceTermination;
use crate::strike::Strike;

const TAKEOVER: Param = Param {
    name: "takeover",
    kind: ParamKind::Bool(false),
    about: "whether the next server in order also receives the old address, as when a pod's IP \
        address is reused; otherwise packets to the old address are lost",
};

const EVIDENCE: &str = "\
schism verifies the kill and every node's addresses. The server keeps its new address after healing.
The fault needs the local backend and [host names](names.md). Random plans do not draw it.";

pub(super) static FAULT: Fault = Fault {
    name: "new-address",
    about: "kills a server, points its host name at a new IP address, and restarts it with its \
        data",
    evidence: EVIDENCE,
    params: &[TAKEOVER],
    default_target: "leader",
    random_targets: &[],
    random_params: &[],
    requirements: &[Requirement::Names, Requirement::Servers],
    mechanism: Mechanism::Nodes {
        check: |_| Ok(()),
        effect: |_| ServiceState::Down.effect(),
        arm: |strike| {
            Box::new(NewAddress {
                kill: ServiceTermination::new(strike, true).into_injection(SIGKILL, Duration::ZERO),
                moves: Vec::new(),
            })
        },
    },
};

struct NewAddress {
    kill: Box<dyn Injection>,
    moves: Vec<String>,
}

#[async_trait]
impl Injection for NewAddress {
    fn strike(&self) -> &Strike {
        self.kill.strike()
    }

    async fn install(&mut self) -> Proof {
        let (evidence, strike) = (self.kill.install().await?, self.strike().clone());
        let servers = strike.run.active_faults().servers.clone();
        for node in strike.nodes() {
            let mut next = servers.iter().skip_while(|it| *it != node).chain(&servers);
            let heir = if strike.params().bool(TAKEOVER.name) {
                Some(
                    next.find(|it| *it != node)
                        .ok_or_else(|| "`takeover` needs a second server".to_owned())?
                        .as_str(),
                )
            } else {
                None
            };
            self.moves
                .push(strike.deployment()?.move_address(node, heir).await?);
        }
        strike.annotate("addresses", self.moves.clone());
        Ok(evidence)
    }

    async fn verify(&mut self) -> Proof {
        let mut evidence = self.kill.verify().await?;
        evidence.says += &format!("; {}", self.moves.join("; "));
        Ok(evidence)
    }

    async fn recheck(&mut self) -> Proof {
        self.kill.recheck().await
    }

    async fn heal(&mut self) -> Proof {
        self.kill.heal().await
    }

    async fn verify_healed(&mut self) -> Proof {
        self.kill.verify_healed().await
    }
}

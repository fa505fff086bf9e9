//! Makes the nodes of a process fault silent, like hosts that have failed.
//!
//! The history records only the effect on the processes. A node whose processes are gone serves
//! nobody anyway, and a recorded cut of its links to the clients would excuse those clients.

use std::collections::BTreeSet;

use async_trait::async_trait;
use cluster::LinkPolicy;
use params::{Param, ParamKind, Params};

use crate::evidence::{Evidence, Proof};
use crate::injection::Injection;
use crate::probe::{ExpectedState, verify_link_state};
use crate::strike::Strike;

pub(crate) const SILENT: Param = Param {
    name: "silent",
    kind: ParamKind::Bool(false),
    about: "whether the nodes also drop all packets, as hosts do that have lost power",
};

/// Whether these parameters ask for silence. Most faults have no such parameter.
pub(crate) fn is_silent(params: &Params) -> bool {
    params
        .iter()
        .any(|(name, value)| name == SILENT.name && value.as_bool() == Some(true))
}

pub(crate) struct SilentHost {
    processes: Box<dyn Injection>,
    /// Both directions of every link of the target nodes.
    links: BTreeSet<(String, String)>,
}

impl SilentHost {
    pub(crate) fn around(processes: Box<dyn Injection>) -> SilentHost {
        let strike = processes.strike();
        let all_nodes = strike.cluster_changes().access.nodes();
        let mut links = BTreeSet::new();
        for node in strike.nodes() {
            for other in all_nodes.iter().filter(|other| *other != node) {
                links.insert((node.to_owned(), other.clone()));
                links.insert((other.clone(), node.to_owned()));
            }
        }
        SilentHost { processes, links }
    }

    /// Adds the state of the links to the evidence about the processes.
    async fn with_links(&mut self, mut evidence: Evidence, expected: ExpectedState) -> Proof {
        let changes = self.strike().cluster_changes();
        let links = verify_link_state(changes, &self.links, &LinkPolicy::CUT, expected).await?;
        evidence.says += &format!("; {}", links.says);
        Ok(evidence)
    }
}

#[async_trait]
impl Injection for SilentHost {
    fn strike(&self) -> &Strike {
        self.processes.strike()
    }

    async fn install(&mut self) -> Proof {
        // The links go first, because the kernel resets the connections of a killed process.
        let strike = self.strike().clone();
        let policies = self
            .links
            .iter()
            .map(|link| (link.clone(), LinkPolicy::CUT));
        strike
            .cluster_changes()
            .set_links(strike.id(), policies.collect())
            .await
            .map_err(|error| Evidence::says(format!("cannot cut the links: {error}")))?;
        strike.annotate(SILENT.name, true);
        self.processes.install().await
    }

    async fn verify(&mut self) -> Proof {
        let evidence = self.processes.verify().await?;
        self.with_links(evidence, ExpectedState::Cut).await
    }

    async fn heal(&mut self) -> Proof {
        let strike = self.strike().clone();
        let cleared = strike.cluster_changes().clear_links(strike.id()).await;
        let restarted = self.processes.heal().await;
        cleared.map_err(|error| Evidence::says(format!("cannot restore the links: {error}")))?;
        restarted
    }

    async fn verify_healed(&mut self) -> Proof {
        let evidence = self.processes.verify_healed().await?;
        self.with_links(evidence, ExpectedState::Healed).await
    }
}

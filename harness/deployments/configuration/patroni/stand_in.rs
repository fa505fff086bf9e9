//! Starts the copy's DCS: etcd or ZooKeeper, with the tuning of the team's own if that is known.

use std::time::Duration;

use super::super::definition::Definition;
use super::super::{Setting, certificates, template};

/// A member that loses its disk also loses its server of etcd, which must be replaced by hand.
const ETCD_ON_EMPTY_DISK: &str = r#"
[[documented]]
fingerprint = "refused-start"
faults = ["wipe"]
about = "A member of etcd that has lost its data must be removed with `etcdctl member remove`, added again, and started with the cluster state `existing`."
url = "https://etcd.io/docs/v3.5/op-guide/runtime-configuration/#replace-a-failed-machine"
"#;

const ZOOKEEPER: &str = r#"
packages = ["zookeeper", "default-jre-headless", "python3-kazoo"]
services.etcd = false
"#;

const START_ZOOKEEPER: &str = r"exec {{schism | quote}} isolate -- java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData \
    -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar -Dzookeeper.admin.enableServer=false \
    -Dorg.slf4j.simpleLogger.showDateTime=true -Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS \
    org.apache.zookeeper.server.quorum.QuorumPeerMain ./zoo.cfg
";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Program {
    Etcd,
    ZooKeeper,
}

impl Program {
    /// That of its service, its role and its section in `patroni.yml`.
    pub fn name(self) -> &'static str {
        match self {
            Program::Etcd => "etcd",
            Program::ZooKeeper => "zookeeper",
        }
    }

    /// The first is for clients.
    pub fn ports(self) -> &'static [u16] {
        match self {
            Program::Etcd => &[2379, 2380],
            Program::ZooKeeper => &[2181, 3888, 2888],
        }
    }
}

pub struct StandIn<'a> {
    pub program: Program,
    /// The node of each server, as an expression of a template.
    pub servers: Vec<String>,
    pub tuning: Option<&'a [Setting]>,
    pub uses_tls: bool,
    pub checks_certificates: bool,
    pub is_colocated: bool,
    pub round_trip: Duration,
}

impl StandIn<'_> {
    /// Adds what the service needs, and returns its start script.
    pub fn define(&self, definition: &mut Definition) -> String {
        match self.program {
            Program::Etcd => self.define_etcd(definition),
            Program::ZooKeeper => self.define_zookeeper(definition),
        }
    }

    fn define_etcd(&self, definition: &mut Definition) -> String {
        if self.is_colocated {
            definition.merge(ETCD_ON_EMPTY_DISK);
        }
        let peer = |node| format!("{{{{{node}.name}}}}=http://{{{{{node}.ip}}}}:2380");
        let peers = Vec::from_iter(self.servers.iter().map(peer));
        let scheme = if self.uses_tls { "https" } else { "http" };
        let url = format!("{scheme}://{{{{ip}}}}:2379");
        let mut flags = vec![
            "--name {{name}} --data-dir data/etcd".to_owned(),
            "--listen-peer-urls http://{{ip}}:2380 --initial-advertise-peer-urls http://{{ip}}:2380".to_owned(),
            format!("--listen-client-urls {url} --advertise-client-urls {url}"),
            format!("--initial-cluster {}", peers.join(",")),
        ];
        // A DCS is nearly idle, and with several threads Go spends its CPU time on waking them.
        let mut variables = vec!["ETCD_ENABLE_V2=true GOMAXPROCS=1".to_owned()];
        if let Some(tuning) = self.tuning {
            for setting in tuning {
                variables.push(definition.assignment(&setting.key, setting.value.expose()));
            }
        } else {
            let election_ms = (self.round_trip.as_millis() * 10).clamp(1000, 50_000);
            flags.push(format!("--pre-vote=true --election-timeout {election_ms}"));
        }
        let mut script = String::new();
        if self.uses_tls {
            script += &certificates::write("tls-etcd", &[]);
            flags.push("--cert-file tls-etcd/cert.pem --key-file tls-etcd/key.pem".to_owned());
            if self.checks_certificates {
                flags.push("--client-cert-auth --trusted-ca-file tls-etcd/ca.pem".to_owned());
            }
        }
        format!(
            "{script}exec {{{{schism | quote}}}} isolate -- env {} etcd {}\n",
            variables.join(" "),
            flags.join(" \\\n    ")
        )
    }

    fn define_zookeeper(&self, definition: &mut Definition) -> String {
        definition.merge(ZOOKEEPER);
        let mut lines = Vec::new();
        for setting in self.tuning.unwrap_or_default() {
            lines.push(definition.assignment(&setting.key, setting.value.expose()));
        }
        lines.push(template::word("dataDir=data/zookeeper") + " clientPort=2181");
        let mut script = "mkdir -p data/zookeeper\n".to_owned();
        for (id, node) in (1..).zip(&self.servers) {
            lines.push(format!("server.{id}={{{{{node}.ip}}}}:2888:3888"));
            script += &format!(
                "[ {{{{name}}}} != {{{{{node}.name}}}} ] || [ -s data/zookeeper/myid ] || echo {id} >data/zookeeper/myid\n"
            );
        }
        format!(
            "{script}printf '%s\\n' {} >zoo.cfg\n{START_ZOOKEEPER}",
            lines.join(" \\\n    ")
        )
    }
}

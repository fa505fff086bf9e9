//! Recognizes a server by its command line.

use super::setting::Setting;

/// If an input has the servers of several products, the first is copied. Patroni therefore precedes etcd,
/// on which it depends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    Patroni,
    Etcd,
    ZooKeeper,
    Sentinel,
    Redis,
    Nats,
}

/// Programs that only prepare the process for the command that follows their own arguments.
const WRAPPERS: &[&str] = &[
    "chpst",
    "chrt",
    "command",
    "dumb-init",
    "env",
    "exec",
    "gosu",
    "ionice",
    "nice",
    "nohup",
    "numactl",
    "runuser",
    "setpriv",
    "setsid",
    "stdbuf",
    "su-exec",
    "sudo",
    "taskset",
    "tini",
];
/// With one of these, a server's program does something else and ends.
const OTHER_TASKS: &[&str] = &[
    "--version",
    "--help",
    "--validate-config",
    "--signal",
    "grpc-proxy",
    "gateway",
    "stop",
    "status",
];

impl Program {
    /// The server that a program with this file name is, whatever its arguments.
    pub fn named(name: &str) -> Option<Program> {
        Some(match name {
            "patroni" | "patroni.py" => Program::Patroni,
            "etcd" => Program::Etcd,
            // Several releases may be installed side by side.
            _ if name.starts_with("etcd-v3") || name.starts_with("etcd-3") => Program::Etcd,
            "zkServer.sh" | "zookeeper-server-start" | "zookeeper-server-start.sh" => {
                Program::ZooKeeper
            }
            "redis-sentinel" | "valkey-sentinel" => Program::Sentinel,
            "redis-server" | "valkey-server" => Program::Redis,
            "nats-server" | "gnatsd" => Program::Nats,
            _ => return None,
        })
    }

    /// The server that a command starts, with its words from the server's own program on.
    pub fn of(command: &[Setting]) -> Option<(Program, &[Setting])> {
        let first = command.first()?.file_name();
        let has = |wanted: &str| command.iter().any(|word| word.value == wanted);
        if OTHER_TASKS.contains(&command.get(1).map_or("", |word| word.value.expose())) {
            return None;
        }
        if is_wrapper(first) || first.starts_with("python") {
            let is_start = |word: &Setting| {
                Program::named(word.file_name()).is_some() || word.file_name() == "java"
            };
            // In `gosu etcd etcd`, the first is a user.
            let options = command.iter().position(|word| word.value.starts_with("--"));
            let start = command[..options.unwrap_or(command.len())]
                .iter()
                .rposition(|word| is_start(word) && !word.value.starts_with("/etc/"));
            return Program::of(&command[start.or_else(|| command.iter().position(is_start))?..]);
        }
        let is_main_class = |word: &Setting| {
            word.value.ends_with(".QuorumPeerMain") || word.value.ends_with(".ZooKeeperServerMain")
        };
        let program = match Program::named(first) {
            None if first == "java" && command.iter().any(is_main_class) => Program::ZooKeeper,
            Some(Program::Redis) if has("--sentinel") => Program::Sentinel,
            named => named?,
        };
        Some((program, command))
    }

    /// The built-in system that a copy of this server extends.
    pub fn product(self) -> &'static str {
        match self {
            Program::Patroni => "patroni",
            Program::Etcd => "etcd",
            Program::ZooKeeper => "zookeeper",
            Program::Sentinel | Program::Redis => "redis-sentinel",
            Program::Nats => "nats",
        }
    }
}

pub fn is_wrapper(name: &str) -> bool {
    WRAPPERS.contains(&name)
}

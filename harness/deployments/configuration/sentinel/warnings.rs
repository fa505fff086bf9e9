//! Mistakes that the files alone show, by the documentation of Redis and Sentinel.

use super::directive::{File, Program};
use super::remedies::SENTINEL_COMMANDS;
use super::topology::Topology;
use super::words;

pub fn list(topology: &Topology<'_>) -> Vec<String> {
    let mut warnings = Vec::from_iter(about_votes(topology));
    let redis = topology.files(Program::Redis);
    let needs_password = redis.iter().any(|file| !file.admits_anonymous_clients());
    let lacks_masterauth = |file: &&&File| file.value("masterauth").is_empty();
    if needs_password && let Some(file) = redis.iter().find(lacks_masterauth) {
        warnings.push(format!("{} has no masterauth, although Redis needs a password. That server cannot replicate from another, as it must after a failover.", file.name()));
    }
    for sentinel in topology.files(Program::Sentinel) {
        let password = sentinel.value_for("sentinel auth-pass", topology.group());
        if needs_password && password.is_none() {
            warnings.push(format!("{} has no `sentinel auth-pass`, although Redis needs a password. That sentinel takes every server for down.", sentinel.name()));
        }
    }
    for file in redis {
        warnings.extend(about_renamed_commands(topology, file));
        warnings.extend(about_redis(topology, file));
    }
    warnings
}

fn about_votes(topology: &Topology<'_>) -> Option<String> {
    let count = topology.servers(Program::Sentinel).len();
    let quorum = topology.quorum();
    if quorum > count {
        Some(format!(
            "The quorum is {quorum}, but there are only {count} sentinels, so they never fail over. If you have more, also pass their files."
        ))
    } else if count == 2 {
        Some("A failover needs the votes of a majority of the sentinels, whatever the quorum is. Two cannot fail over once either host is lost: add a third sentinel on another host.".to_owned())
    } else if quorum == count && count > 2 {
        Some(format!(
            "The quorum is {quorum}, which is all sentinels, so they cannot fail over once the primary's host takes one with it. Set it to {}.",
            count / 2 + 1
        ))
    } else {
        None
    }
}

fn about_renamed_commands(topology: &Topology<'_>, redis: &File) -> Vec<String> {
    let mut warnings = Vec::new();
    for command in SENTINEL_COMMANDS {
        let Some(name) = redis.value_for("rename-command", command) else {
            continue;
        };
        let knows_name = |sentinel: &&File| {
            let lines = sentinel.about("sentinel rename-command", topology.group());
            lines
                .iter()
                .any(|line| line.arg(1) == command && line.arg(2).eq_ignore_ascii_case(name))
        };
        if !topology.files(Program::Sentinel).iter().all(knows_name) {
            warnings.push(format!("{} renames or disables {command}, which Sentinel sends, so a failover may never complete. Give each sentinel the name with `sentinel rename-command`.", redis.name()));
        }
    }
    warnings
}

fn about_redis(topology: &Topology<'_>, file: &File) -> Vec<String> {
    let mut warnings = Vec::new();
    if words::bytes(file.value("maxmemory")).unwrap_or(0) == 0 {
        warnings.push("Nothing in these files limits the memory of every server, so Redis grows until the kernel kills it. A primary that restarts at once is then not replaced while it loads its data. Set maxmemory, and from Redis 7.0 on also `sentinel master-reboot-down-after-period`.".to_owned());
    }
    let replicas = topology.servers(Program::Redis).len().saturating_sub(1);
    let required: usize = file.value("min-replicas-to-write").parse().unwrap_or(0);
    if required > 0 && required >= replicas {
        warnings.push(format!("min-replicas-to-write is {required}, but a primary has only {} once any server is lost, and then refuses writes. Add a replica.", report::plural(replicas.saturating_sub(1) as u64, "replica")));
    }
    warnings
}

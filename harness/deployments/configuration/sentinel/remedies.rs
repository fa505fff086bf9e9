//! Remedies that depend on several files, or on the number of servers.

use std::collections::BTreeSet;

use super::super::Risk::{
    self, LongOutage, LostWrites, NoRecovery, NoService, NoStart, TwoLeaders,
};
use super::super::{Change, Layout, Remedy, Safeguard, Setting, hosts, remedy};
use super::directive::{Directive, File, Key, Program};
use super::render::is_host_name;
use super::topology::Topology;
use super::words;

/// The commands that Sentinel sends to Redis.
pub const SENTINEL_COMMANDS: [&str; 10] = [
    "AUTH",
    "CLIENT",
    "CONFIG",
    "EXEC",
    "INFO",
    "MULTI",
    "PING",
    "PUBLISH",
    "SLAVEOF",
    "SUBSCRIBE",
];
const SENTINEL_RULES: &str = "&__sentinel__:hello +client +config|rewrite +exec +info +multi +ping +publish +role +script|kill +slaveof +subscribe";
const REPLICA_RULES: &str = "+ping +psync +replconf";
/// The risks of servers that cannot work together.
const BROKEN: &[Risk] = &[NoStart, NoService, NoRecovery];

struct Remedies<'a> {
    topology: &'a Topology<'a>,
    /// The group's name as a key has it.
    group: String,
    list: Vec<Remedy>,
}

pub fn all(topology: &Topology<'_>, layout: &Layout) -> Vec<Remedy> {
    let mut remedies = Remedies {
        topology,
        group: words::quote(topology.group()),
        list: Vec::new(),
    };
    let redis = topology.files(Program::Redis);
    let sentinels = topology.files(Program::Sentinel);
    remedies.membership();
    remedies.renamed_commands(&redis, &sentinels);
    for file in redis.iter().chain(&sentinels) {
        remedies.credentials(file, &redis);
        remedies.connections(file, &redis);
    }
    for file in &redis {
        let unnumbered =
            |line: &Directive| Setting::new(Key::parse(&line.setting.key).words, line.arg(0));
        let settings = Vec::from_iter(file.directives.iter().map(unnumbered));
        for fixed in remedy::listed(include_str!("remedies.toml"), &settings) {
            remedies.add(&fixed.risks, &fixed.about, &fixed.cost, fixed.changes);
            remedies.mark(&fixed.about, fixed.weakens);
        }
        remedies.required_replicas(file);
    }
    remedies.timeouts(layout);
    remedies.list
}

impl Remedies<'_> {
    /// Changes with the same instruction form one remedy, so that it repairs all files.
    fn add(
        &mut self,
        risks: &[Risk],
        about: &str,
        cost: &str,
        changes: impl IntoIterator<Item = Change>,
    ) {
        for change in changes {
            match self.list.iter_mut().find(|remedy| remedy.about == about) {
                Some(remedy) if remedy.changes.contains(&change) => {}
                Some(remedy) => remedy.changes.push(change),
                None => self.list.push(Remedy {
                    risks: risks.to_vec(),
                    about: about.to_owned(),
                    cost: cost.to_owned(),
                    changes: vec![change],
                    weakens: None,
                }),
            }
        }
    }

    /// Notes what the remedy with this instruction weakens.
    fn mark(&mut self, about: &str, weakens: Option<Safeguard>) {
        if let Some(remedy) = self.list.iter_mut().find(|remedy| remedy.about == about) {
            remedy.weakens = weakens;
        }
    }

    fn set(&mut self, risks: &[Risk], key: &str, value: impl ToString, cost: &str) {
        let value = value.to_string();
        self.add(
            risks,
            &format!("set {key} {value}"),
            cost,
            [Change::set(key, value)],
        );
    }

    fn membership(&mut self) {
        let topology = self.topology;
        let group = self.group.clone();
        let sentinels = topology.servers(Program::Sentinel);
        let ids = Vec::from_iter(sentinels.iter().filter_map(|server| server.id));
        if BTreeSet::from_iter(&ids).len() < ids.len() {
            self.add(
                BROKEN,
                "remove sentinel myid",
                "Nothing: each sentinel generates an id of its own.",
                [Change::remove("sentinel myid")],
            );
        }
        let is_gone = |line: &&Directive| {
            line.address()
                .is_some_and(|address| topology.find(Program::Sentinel, &address).is_none())
        };
        let gone = topology
            .known(Program::Sentinel)
            .into_iter()
            .filter(is_gone);
        self.add(
            BROKEN,
            &format!("run SENTINEL RESET {group} to forget the sentinels that no longer exist"),
            "Reset one sentinel at a time, because each must discover its peers again.",
            gone.map(|line| Change::remove(&line.setting.key)),
        );

        let monitor = |host: &str, port: &str, quorum: usize| {
            [Change::set(
                format!("sentinel monitor {group}"),
                format!("{} {port} {quorum}", words::quote(host)),
            )]
        };
        let host = topology.monitor.arg(1);
        let port = topology.monitor.arg(2);
        let quorum = topology.quorum();
        let majority = sentinels.len() / 2 + 1;
        if quorum != majority {
            let risks = if quorum > majority {
                BROKEN
            } else {
                &[TwoLeaders, LostWrites]
            };
            self.add(
                risks,
                &format!("set the quorum of sentinel monitor {group} to {majority}"),
                "A majority of the sentinels then decides that the primary is down.",
                monitor(host, port, majority),
            );
        }
        let primary = topology.servers(Program::Redis)[0];
        let named = primary
            .file
            .replica_of()
            .map_or(primary.file.own_hosts().into_iter().next(), |(host, _)| {
                Some(host)
            });
        let host = named
            .as_deref()
            .filter(|_| hosts::is_loopback(host))
            .unwrap_or(host);
        let port = if primary.owns_file {
            primary.file.announced_port()
        } else {
            primary.port()
        };
        let address = Some((hosts::canonical(host), port));
        let monitors = sentinels
            .iter()
            .flat_map(|server| server.file.about("sentinel monitor", topology.group()));
        if monitors
            .map(Directive::address)
            .any(|other| other != address)
        {
            self.add(
                BROKEN,
                &format!("set the address of sentinel monitor {group} to {host} {port}"),
                "Nothing.",
                monitor(host, &port.to_string(), quorum),
            );
        }
    }

    /// Sentinel promotes a replica in one transaction, which any unknown command aborts. All names
    /// therefore change together.
    fn renamed_commands(&mut self, redis: &[&File], sentinels: &[&File]) {
        let mut steps = Vec::new();
        let mut changes = Vec::new();
        let mut weakens = None;
        for command in SENTINEL_COMMANDS {
            let names = Vec::from_iter(
                redis
                    .iter()
                    .map(|file| file.value_for("rename-command", command).unwrap_or(command)),
            );
            let mut name = names[0];
            if names
                .iter()
                .any(|other| other.is_empty() || !other.eq_ignore_ascii_case(name))
            {
                name = command;
                weakens = Some(Safeguard::Authentication);
                steps.push(format!("remove rename-command {command}"));
                changes.push(Change::remove(format!("rename-command {command}")));
            }
            let knows_name = |file: &&File| {
                let renames = file.about("sentinel rename-command", self.topology.group());
                renames
                    .iter()
                    .find(|line| line.arg(1) == command)
                    .map_or(command, |line| line.arg(2))
                    .eq_ignore_ascii_case(name)
            };
            if sentinels.iter().all(knows_name) {
                continue;
            }
            let key = format!("sentinel rename-command {} {command}", self.group);
            if name == command {
                steps.push(format!("remove {key}"));
                changes.push(Change::remove(key));
            } else {
                steps.push(format!("add {key} with its name in Redis"));
                changes.push(Change::set(key, words::quote(name)));
            }
        }
        let about = steps.join(", and ");
        let cost = "Whoever can read a sentinel's file can use these commands.";
        self.add(BROKEN, &about, cost, changes);
        self.mark(&about, weakens);
    }

    /// The password and the permissions with which a replica or a sentinel connects to Redis.
    fn credentials(&mut self, file: &File, redis: &[&File]) {
        let of_group = |name| {
            file.value_for(name, self.topology.group())
                .unwrap_or_default()
        };
        let (key, user, password, rules) = match file.program {
            Program::Redis => (
                "masterauth".to_owned(),
                file.value("masteruser"),
                file.value("masterauth"),
                REPLICA_RULES,
            ),
            Program::Sentinel => (
                format!("sentinel auth-pass {}", self.group),
                of_group("sentinel auth-user"),
                of_group("sentinel auth-pass"),
                SENTINEL_RULES,
            ),
        };
        let user = if user.is_empty() { "default" } else { user };
        let entries = Vec::from_iter(redis.iter().flat_map(|file| file.about("user", user)));
        let mut accepted = Vec::from_iter(
            entries
                .iter()
                .flat_map(|entry| &entry.args)
                .filter_map(|rule| rule.strip_prefix('>')),
        );
        if user == "default" {
            accepted.extend(
                redis
                    .iter()
                    .map(|file| file.value("requirepass"))
                    .find(|password| !password.is_empty()),
            );
        }
        let about =
            "use Redis's password in requirepass, masterauth and sentinel auth-pass on every host";
        let cost = "The password is in more files.";
        if let Some(right) = accepted.first() {
            let quoted = words::quote(right);
            if !accepted.contains(&password) {
                self.add(BROKEN, about, cost, [file.change(&key, &quoted)]);
            }
            if file.program == Program::Redis
                && entries.is_empty()
                && file.value("requirepass") != *right
            {
                self.add(BROKEN, about, cost, [file.change("requirepass", &quoted)]);
            }
        } else if user == "default" && entries.is_empty() && !password.is_empty() {
            self.add(
                BROKEN,
                "set requirepass to the password that replicas and sentinels send",
                "Clients need the password.",
                [Change::set("requirepass", words::quote(password))],
            );
        }
        for (owner, entry) in redis.iter().flat_map(|&owner| {
            owner
                .about("user", user)
                .into_iter()
                .map(move |entry| (owner, entry))
        }) {
            let missing =
                Vec::from_iter(rules.split(' ').filter(|rule| !surely_grants(entry, rule)))
                    .join(" ");
            if !missing.is_empty() {
                let change = owner.change(
                    &entry.setting.key,
                    &format!("{} {missing}", entry.setting.value.expose()),
                );
                self.add(
                    BROKEN,
                    &format!(
                        "add {missing} to the rules of the user with which the servers log in"
                    ),
                    "The user has more permissions.",
                    [change],
                );
            }
        }
    }

    fn connections(&mut self, file: &File, redis: &[&File]) {
        let is_local = |line: &Directive| {
            line.args
                .iter()
                .all(|host| hosts::is_loopback(host.trim_start_matches('-')))
        };
        if !self.topology.is_on_loopback && file.named("bind").pop().is_some_and(is_local) {
            self.add(
                BROKEN,
                "bind to an address that the other hosts can reach",
                "The port needs a password or a firewall.",
                [file.change("bind", "0.0.0.0")],
            );
        }
        for name in ["replica-announce-ip", "sentinel announce-ip"] {
            let host = file.value(name);
            let is_same = |other: &&File| {
                other.number != file.number
                    && other.value(name) == host
                    && other.announced_port() == file.announced_port()
            };
            if !host.is_empty()
                && (hosts::is_loopback(host)
                    || hosts::is_wildcard(host)
                    || self.topology.files(file.program).iter().any(is_same))
            {
                self.add(
                    BROKEN,
                    &format!("remove {name}"),
                    "Behind address translation, each host must announce its own address instead.",
                    [Change::remove(name)],
                );
            }
        }
        if redis.iter().any(|other| other.uses_tls()) && !file.is_on("tls-replication") {
            self.add(
                BROKEN,
                "set tls-replication yes for Redis and Sentinel",
                "Each of them needs a certificate.",
                [file.change("tls-replication", "yes")],
            );
        }
        if file.program == Program::Redis {
            return;
        }
        if file.is_on("protected-mode") && file.value("requirepass").is_empty() {
            let about = "set protected-mode no for Sentinel";
            let change = file.change("protected-mode", "no");
            self.add(BROKEN, about, "The port needs a firewall.", [change]);
            self.mark(about, Some(Safeguard::Authentication));
        }
        if !file.is_on("sentinel resolve-hostnames")
            && !file.resolves_names
            && file
                .directives
                .iter()
                .filter_map(Directive::address)
                .any(|(host, _)| is_host_name(&host))
        {
            self.set(
                &[NoStart],
                "sentinel resolve-hostnames",
                "yes",
                "Slow DNS lookups delay Sentinel.",
            );
        }
    }

    fn required_replicas(&mut self, file: &File) {
        let servers = self.topology.servers(Program::Redis).len();
        let required: usize = file.value("min-replicas-to-write").parse().unwrap_or(0);
        let spare = servers.saturating_sub(2).min(servers / 2);
        if required > spare {
            self.set(
                BROKEN,
                "min-replicas-to-write",
                spare,
                "A write may reach fewer replicas before a failover.",
            );
            let about = format!("set min-replicas-to-write {spare}");
            self.mark(&about, Some(Safeguard::Durability));
        }
        // Replicas acknowledge once a second, and the primary counts their lag in whole seconds, so
        // it may write for 2 s longer than the limit. Sentinel must not replace it earlier.
        let down_after_s = self.topology.down_after_ms() / 1000;
        // Whatever it writes alone is lost, so the limit is the shortest that a healthy replica meets.
        let safe_lag_s = 2;
        let lag_s: u64 = file.value("min-replicas-max-lag").parse().unwrap_or(10);
        let mut settings = Vec::new();
        if required < servers / 2 {
            settings.push((
                "min-replicas-to-write".to_owned(),
                (servers / 2).to_string(),
            ));
        }
        if !(1..=safe_lag_s).contains(&lag_s) {
            settings.push(("min-replicas-max-lag".to_owned(), safe_lag_s.to_string()));
        }
        if down_after_s < 4 {
            settings.push((
                format!("sentinel down-after-milliseconds {}", self.group),
                "4000".to_owned(),
            ));
        }
        let lines = Vec::from_iter(settings.iter().map(|(key, value)| format!("{key} {value}")));
        self.add(
            &[TwoLeaders, LostWrites],
            &format!("set {}", lines.join(" and ")),
            "The primary refuses writes while too few replicas keep up with it.",
            settings
                .into_iter()
                .map(|(key, value)| Change::set(key, value)),
        );
    }

    /// After how long a primary without replicas refuses writes, if it ever does.
    fn isolated_primary_stops_ms(&self) -> Option<u64> {
        let primary = self.topology.servers(Program::Redis)[0].file;
        let required: u64 = primary.value("min-replicas-to-write").parse().unwrap_or(0);
        let lag_s: u64 = primary.value("min-replicas-max-lag").parse().unwrap_or(10);
        (required > 0 && lag_s > 0).then(|| lag_s.saturating_add(2).saturating_mul(1000))
    }

    fn timeouts(&mut self, layout: &Layout) {
        let key = format!("sentinel down-after-milliseconds {}", self.group);
        let down_after_ms = self.topology.down_after_ms();
        let least_ms = (10 * layout.round_trip.as_millis() as u64).max(1000);
        if down_after_ms < least_ms {
            self.set(
                &[NoStart, NoRecovery, LostWrites],
                &key,
                least_ms.max(5000),
                "A failover starts later.",
            );
        }
        for ms in [5000, 2000, 1000]
            .into_iter()
            .filter(|ms| (least_ms..down_after_ms).contains(ms))
        {
            let risks: &[Risk] = if down_after_ms > 30_000 {
                &[LongOutage, NoService]
            } else {
                &[LongOutage]
            };
            self.set(risks, &key, ms, "A shorter pause causes a failover. An isolated primary overlaps with its successor unless min-replicas-max-lag is 2 s shorter.");
            if self
                .isolated_primary_stops_ms()
                .is_some_and(|stops_ms| (ms + 1..=down_after_ms).contains(&stops_ms))
            {
                self.mark(&format!("set {key} {ms}"), Some(Safeguard::Fencing));
            }
        }
        let key = format!("sentinel failover-timeout {}", self.group);
        match self.topology.failover_timeout_ms() {
            ..3000 => self.set(&[NoService, NoRecovery, LongOutage], &key, 10_000, "A failed failover is repeated later."),
            3000..=10_000 => {}
            _ => self.set(&[NoService, NoRecovery, LongOutage], &key, 10_000, "Sentinel gives up on a slow promotion sooner, and may resynchronize all replicas at once."),
        }
    }
}

/// Whether an ACL entry has a permission, as far as that shows without the categories' contents.
fn surely_grants(entry: &Directive, permission: &str) -> bool {
    let command = permission.split('|').next().unwrap_or_default();
    entry.args.iter().skip(1).fold(false, |is_granted, rule| {
        match (&*rule.to_lowercase(), command.strip_prefix('+')) {
            (rule, _) if rule == permission || rule == command => true,
            ("allchannels" | "&*", None) | ("allcommands" | "+@all", Some(_)) => true,
            ("resetchannels", None) | ("nocommands", Some(_)) => false,
            (rule, Some(name))
                if rule.starts_with("-@") || rule.starts_with(&format!("-{name}")) =>
            {
                false
            }
            _ => is_granted,
        }
    })
}

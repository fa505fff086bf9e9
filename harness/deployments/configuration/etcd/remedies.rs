//! What to change in a deployment of etcd, and what to warn about. The remedies are computed,
//! because each names its setting as the user's file spells it.

use std::collections::BTreeMap;

use super::super::Risk::{
    LongOutage, LostWrites, NoRecovery, NoService, NoStart, TwoLeaders, Violation,
};
use super::super::hosts::Address;
use super::super::{Change, Defect, Layout, Remedy, Risk};
use super::member::Member;

/// etcd refuses a longer election timeout.
pub const ELECTION_TIMEOUT_MS_MAX: u64 = 50_000;
const RETENTION: &str = "auto-compaction-retention";
const DEFAULT_QUOTA_BYTES: u64 = 2 << 30;

/// The switches that must be off, each with its risks and the cost of removing it.
const UNSAFE_SWITCHES: &[(&str, &[Risk], &str)] = &[
    (
        "unsafe-no-fsync",
        &[LostWrites, NoRecovery, NoService, Violation],
        "Every write waits for the disks of a majority.",
    ),
    (
        "force-new-cluster",
        &[LostWrites, TwoLeaders, NoRecovery, NoService, Violation],
        "Nothing: it is meant for a single start, after the majority was lost for good.",
    ),
];

fn remedy(risks: &[Risk], about: String, cost: &str, changes: Vec<Change>) -> Remedy {
    Remedy {
        risks: risks.to_vec(),
        about,
        cost: cost.to_owned(),
        changes,
        weakens: None,
    }
}

/// etcd's tuning guide asks for an election timeout of at least ten round trips.
fn shortest_timeout_ms(layout: &Layout) -> u64 {
    (layout.round_trip.as_micros() / 100).min(ELECTION_TIMEOUT_MS_MAX.into()) as u64
}

fn lacks_pre_vote(member: &Member, layout: &Layout) -> bool {
    if member.get("pre-vote").is_some() {
        return !member.is_on("pre-vote");
    }
    // The deployment's own version counts, even if the copy must run another.
    let version = member.version.clone().or(layout.version.clone());
    version
        .or_else(|| super::super::host_version::of("etcd"))
        .is_some_and(|version| version == "3.4" || version.starts_with("3.4."))
}

pub fn list(members: &[Member], layout: &Layout) -> Vec<Remedy> {
    let mut remedies = Vec::new();
    let find = |test: &dyn Fn(&Member) -> bool| members.iter().find(|member| test(member));
    let removal = |member: &Member, name: &str, risks: &[Risk], cost: &str| {
        remedy(
            risks,
            format!("remove {}", member.key(name)),
            cost,
            vec![Change::remove(name)],
        )
    };
    for (name, risks, cost) in UNSAFE_SWITCHES {
        remedies.extend(
            find(&|member| member.is_on(name)).map(|member| removal(member, name, risks, cost)),
        );
    }
    let quota = "quota-backend-bytes";
    if let Some(member) = find(&|member| {
        member
            .number(quota)
            .is_some_and(|bytes| (1..DEFAULT_QUOTA_BYTES).contains(&bytes))
    }) {
        remedies.push(removal(
            member,
            quota,
            &[NoStart, NoService, NoRecovery],
            "The database may grow to 2 GiB.",
        ));
    }
    if let Some(keys) = members
        .iter()
        .map(Member::shadowed_variables)
        .find(|keys| !keys.is_empty())
    {
        let about = format!("set {} only as flags", keys.join(", "));
        remedies.push(remedy(
            &[NoStart],
            about,
            "A flag that uses such a variable needs its value instead.",
            keys.iter().map(Change::remove).collect(),
        ));
    }
    let token = "initial-cluster-token";
    if let Some(member) = find(&|member| member.value(token) != members[0].value(token)) {
        let uses = |value: &Option<&str>| {
            members
                .iter()
                .filter(|other| other.value(token) == *value)
                .count()
        };
        let value = members
            .iter()
            .map(|member| member.value(token))
            .max_by_key(uses)
            .flatten();
        let change = Change {
            key: token.to_owned(),
            value: value.map(Into::into),
            member: None,
        };
        let about = format!("give all members the same {}", member.key(token));
        remedies.push(remedy(
            &[NoStart, NoService],
            about,
            "A member that started with another one must join again, without its data.",
            vec![change],
        ));
    }
    remedies.extend(one_more_member(members));
    remedies.extend(timeouts(members, layout));
    if let Some(member) = find(&|member| lacks_pre_vote(member, layout)) {
        let about = format!("set {} to true", member.key("pre-vote"));
        remedies.push(remedy(
            &[LongOutage, NoService, Violation],
            about,
            "An election takes one more round trip.",
            vec![Change::set("pre-vote", "true")],
        ));
    }
    remedies
}

/// Makes the number of listed members odd, since an even one tolerates no more failures.
fn one_more_member(members: &[Member]) -> Option<Remedy> {
    const CLUSTER: &str = "initial-cluster";
    let mut changes = Vec::new();
    for (index, member) in members.iter().enumerate() {
        let list = member.value(CLUSTER)?.trim_end_matches(',');
        let mut peers = BTreeMap::new();
        for entry in list.split(',') {
            let (name, url) = entry.split_once('=')?;
            peers.insert(name.trim(), url);
        }
        if !peers.len().is_multiple_of(2) {
            return None;
        }
        let mut url = Address::parse(peers.values().next()?)?;
        "new-host".clone_into(&mut url.host);
        let change = Change::set(CLUSTER, format!("{list},new-member={url}"));
        changes.push(change.of_member(index));
    }
    Some(remedy(
        &[NoService],
        "add a member, so that their number is odd".to_owned(),
        "It needs another host, whose name and address replace new-member and new-host. A running cluster takes it with `etcdctl member add`.",
        changes,
    ))
}

fn timeouts(members: &[Member], layout: &Layout) -> Vec<Remedy> {
    const SLOWER: &str = "A lost leader is replaced later.";
    const FASTER: &str =
        "A shorter pause of the leader, its disk or the network causes an election.";
    let set = |timeout: u64, risks: &[Risk], cost| {
        let mut about = format!("set {} to {timeout}", members[0].key("election-timeout"));
        let mut changes = vec![Change::set("election-timeout", timeout.to_string())];
        if members
            .iter()
            .any(|member| !(1..=timeout / 10).contains(&member.heartbeat_interval_ms()))
        {
            about += &format!(
                " and {} to {}",
                members[0].key("heartbeat-interval"),
                timeout / 10
            );
            changes.push(Change::set(
                "heartbeat-interval",
                (timeout / 10).to_string(),
            ));
        }
        remedy(risks, about, cost, changes)
    };
    let shortest = shortest_timeout_ms(layout).max(500);
    let usual = shortest.max(1000);
    let is_refused = |member: &Member| {
        let timeout = member.election_timeout_ms();
        timeout > ELECTION_TIMEOUT_MS_MAX
            || !(1..=timeout / 5).contains(&member.heartbeat_interval_ms())
    };
    let mut remedies = Vec::new();
    if members
        .iter()
        .any(|member| member.election_timeout_ms() < usual)
    {
        remedies.push(set(
            usual,
            &[NoStart, NoService, NoRecovery, LongOutage, Violation],
            SLOWER,
        ));
    } else if members.iter().any(is_refused) {
        remedies.push(set(usual, &[NoStart], FASTER));
    }
    for timeout in [usual, shortest] {
        if members
            .iter()
            .any(|member| member.election_timeout_ms() > timeout)
        {
            remedies.push(set(timeout, &[LongOutage], FASTER));
        }
    }
    remedies.dedup();
    remedies
}

/// The API server of Kubernetes compacts its etcd itself.
fn keeps_all_history(member: &Member) -> bool {
    let values = member.settings.iter().map(|setting| &setting.value);
    let is_of_kubernetes = values.chain(&member.image).any(|value| {
        ["/etc/kubernetes/", "k8s.io/", "k8s.gcr.io/"]
            .iter()
            .any(|part| value.contains(part))
    });
    let retention = member.value(RETENTION).unwrap_or_default();
    let is_off = !retention.contains(|digit| ('1'..='9').contains(&digit));
    is_off && !is_of_kubernetes
}

pub fn defects(members: &[Member]) -> Vec<(Defect, String)> {
    let mut defects = Vec::new();
    for member in members {
        if member.is_on("unsafe-no-fsync") {
            defects.push((Defect::NoSync, format!("{} is set, so a power loss takes acknowledged writes, and may damage the data. Remove it.", member.key("unsafe-no-fsync"))));
        }
        if member.is_on("force-new-cluster") {
            defects.push((Defect::ForcedNewCluster, format!("{} is set, so every restart of this member removes all others from its cluster. Remove it.", member.key("force-new-cluster"))));
        }
    }
    defects
}

pub fn warnings(members: &[Member], layout: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    let shortest = shortest_timeout_ms(layout);
    for member in members {
        let timeout = member.election_timeout_ms();
        let key = member.key("election-timeout");
        if timeout < shortest {
            let place = member
                .get("election-timeout")
                .and_then(|setting| setting.place.as_ref());
            let place = place.map_or("the default".to_owned(), ToString::to_string);
            warnings.push(format!("{key} is {timeout} ms ({place}), which is under ten round trips, so elections may start needlessly and fail. Raise it to {shortest} or more."));
        }
        if timeout != members[0].election_timeout_ms()
            || member.heartbeat_interval_ms() != members[0].heartbeat_interval_ms()
        {
            warnings.push("The members have different election timeouts or heartbeat intervals, which can make the leadership unstable.".to_owned());
        }
        if member.value("initial-cluster-token") != members[0].value("initial-cluster-token") {
            warnings.push(
                "The members have different cluster tokens, so they do not form one cluster."
                    .to_owned(),
            );
        }
        if keeps_all_history(member) {
            warnings.push(format!("Nothing in these files compacts the history, so the database grows until its quota stops all writes. Set {}, such as to 1h, unless a client compacts it.", member.key(RETENTION)));
        }
        if lacks_pre_vote(member, layout) {
            warnings.push(format!("Pre-vote is off, so a member that returns from a partition deposes a healthy leader. Set {} to true.", member.key("pre-vote")));
        }
    }
    warnings
}

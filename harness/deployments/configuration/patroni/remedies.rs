//! The remedies that depend on a deployment's values. The fixed ones are in `remedies.toml`.

use super::super::Risk::{
    LongOutage, LostWrites, NoRecovery, NoService, NoStart, TwoLeaders, Violation,
};
use super::super::member::Configured;
use super::super::{Change, Layout, Remedy, Risk, Safeguard, Setting, remedy, setting};
use super::files::DYNAMIC_KEYS;
use super::members::{self, Member};
use super::{
    AUTO_FILE, BASE_FILE, Dynamic, PARAMETERS, access, boolean, is_on, items, names, nest, section,
};

const DEFAULT_LAG_BYTES: u64 = 1 << 20;

pub fn all(given: &[Configured], layout: &Layout) -> Vec<Remedy> {
    let settings = &Vec::from_iter(given.iter().flat_map(|member| member.settings.clone()));
    let Ok(dynamic) = Dynamic::of(given) else {
        return Vec::new();
    };
    let Ok((members, _)) = members::find(given, &dynamic, layout) else {
        return Vec::new();
    };
    let mut candidates = Vec::from_iter(intended(settings, &dynamic));
    candidates.extend(timeouts(&dynamic));
    for member in &members {
        let mut effective = effective(member, &dynamic);
        candidates.extend(replication(&effective, &dynamic));
        effective
            .iter_mut()
            .for_each(|it| it.value = normalized(it.value.expose()).into());
        candidates.extend(remedy::listed(include_str!("remedies.toml"), &effective));
    }
    for remedy in &mut candidates {
        remedy.changes = remedy
            .changes
            .iter()
            .flat_map(|it| locate(it, settings, &dynamic))
            .collect();
        if remedy
            .changes
            .iter()
            .any(|it| it.key.starts_with(dynamic.parent))
        {
            remedy.about += " with patronictl edit-config";
        }
    }
    candidates.extend(
        members
            .iter()
            .flat_map(|it| admission(&members, it, &dynamic)),
    );
    let mut remedies: Vec<Remedy> = Vec::new();
    for remedy in candidates {
        if remedies.iter().all(|other| other.changes != remedy.changes) {
            remedies.push(remedy);
        }
    }
    remedies
}

fn normalized(value: &str) -> String {
    boolean(value).map_or(value.to_owned(), |it| it.to_string())
}

/// What is in effect on a member, where the last of two equal keys counts.
pub fn effective(member: &Member, dynamic: &Dynamic) -> Vec<Setting> {
    let file = |name| nest(section(&member.settings, name), PARAMETERS);
    let local = member
        .settings
        .iter()
        .filter(|it| it.is_under("postgresql") || it.is_under("tags"));
    file(BASE_FILE)
        .chain(dynamic.settings.iter().chain(local).cloned())
        .chain(file(AUTO_FILE))
        .collect()
}

/// Applies a change wherever the setting is written with effect, or else to the dynamic configuration.
fn locate(change: &Change, settings: &[Setting], dynamic: &Dynamic) -> Vec<Change> {
    let shared = format!("{}.{}", dynamic.parent, change.key);
    let mut keys = vec![shared.clone()];
    keys.extend(change.key.contains('.').then(|| change.key.clone()));
    if let Some(name) = change.key.strip_prefix(PARAMETERS) {
        keys.extend([BASE_FILE, AUTO_FILE].map(|file| format!("{file}{name}")));
    }
    keys.retain(|key| setting::last(settings, key).is_some());
    if keys.is_empty() {
        keys.push(shared);
    }
    let value = change
        .value
        .as_ref()
        .map(|value| normalized(value.expose()));
    keys.retain(|key| {
        let written = items(settings, key);
        written.is_empty()
            || written
                .iter()
                .any(|it| Some(normalized(it.value.expose())) != value)
    });
    keys.into_iter()
        .map(|key| Change {
            key,
            ..change.clone()
        })
        .collect()
}

fn set(risks: &[Risk], values: &[(&str, impl ToString)], cost: &str) -> Remedy {
    let parts = Vec::from_iter(
        values
            .iter()
            .map(|(key, value)| format!("{key} to {}", value.to_string())),
    );
    Remedy {
        risks: risks.to_vec(),
        about: format!("set {}", parts.join(" and ")),
        cost: cost.to_owned(),
        changes: values
            .iter()
            .map(|(key, value)| Change::set(*key, value.to_string()))
            .collect(),
        weakens: None,
    }
}

/// Dynamic settings that are written where Patroni does not read them, each with its proper key.
pub fn without_effect<'a>(
    settings: &'a [Setting],
    dynamic: &Dynamic,
) -> Vec<(&'static str, &'a Setting)> {
    let find = |&key: &&'static str| {
        let actual = match key {
            "ttl" => dynamic.ttl_s.to_string(),
            "loop_wait" => dynamic.loop_wait_s.to_string(),
            "retry_timeout" => dynamic.retry_timeout_s.to_string(),
            _ => setting::value(&dynamic.settings, key)
                .unwrap_or("false")
                .to_owned(),
        };
        let differs = |it: &&Setting| {
            names(&it.key).pop().as_deref() == Some(key)
                && normalized(it.value.expose()) != normalized(&actual)
        };
        Some((key, settings.iter().find(differs)?))
    };
    DYNAMIC_KEYS.iter().filter_map(find).collect()
}

/// Turns on the synchronous mode that a file asks for in vain.
fn intended(settings: &[Setting], dynamic: &Dynamic) -> Option<Remedy> {
    let ignored = without_effect(settings, dynamic).into_iter();
    let wanted = ignored.filter(|(key, it)| {
        key.starts_with("synchronous_mode") && boolean(it.value.expose()) == Some(true)
    });
    let values = Vec::from_iter(wanted.map(|(key, _)| (key, true)));
    (!values.is_empty()).then(|| {
        set(
            &[LostWrites, TwoLeaders],
            &values,
            "Each commit waits for a standby. In strict mode, writes stop while there is none.",
        )
    })
}

fn timeouts(dynamic: &Dynamic) -> Vec<Remedy> {
    let mut remedies = Vec::new();
    let impatient = "A shorter outage of the DCS makes the primary step down.";
    let third = (dynamic.ttl_s / 3).max(1);
    if dynamic.safe_ttl_s() > dynamic.ttl_s {
        let current = [
            ("loop_wait", dynamic.loop_wait_s),
            ("retry_timeout", dynamic.retry_timeout_s),
        ];
        let values = Vec::from_iter(
            current
                .iter()
                .filter(|it| it.1 > third)
                .map(|it| (it.0, third)),
        );
        let risks = [TwoLeaders, Violation, NoService, NoRecovery];
        remedies.push(set(&risks, &values, impatient));
        remedies.push(set(
            &[TwoLeaders, NoStart],
            &[("ttl", dynamic.safe_ttl_s())],
            "A failover takes that many seconds.",
        ));
    }
    if dynamic.ttl_s > 30 {
        remedies.push(set(
            &[LongOutage, NoService],
            &[
                ("ttl", 30),
                ("loop_wait", dynamic.loop_wait_s.min(10)),
                ("retry_timeout", dynamic.retry_timeout_s.min(10)),
            ],
            impatient,
        ));
    }
    // Patroni 3.2 and later accept no shorter lease.
    if dynamic.ttl_s > 20 {
        remedies.push(set(
            &[LongOutage],
            &[
                ("ttl", 20),
                ("loop_wait", dynamic.loop_wait_s.min(2)),
                ("retry_timeout", dynamic.retry_timeout_s.min(5)),
            ],
            impatient,
        ));
    }
    remedies
}

fn replication(effective: &[Setting], dynamic: &Dynamic) -> Vec<Remedy> {
    let mut remedies = Vec::new();
    let lag = "maximum_lag_on_failover";
    if setting::value(effective, lag)
        .and_then(|it| it.parse::<u64>().ok())
        .is_some_and(|bytes| bytes < DEFAULT_LAG_BYTES)
    {
        remedies.push(Remedy {
            weakens: Some(Safeguard::Durability),
            ..set(
                &[NoService],
                &[(lag, DEFAULT_LAG_BYTES)],
                "A replica that lacks up to 1 MiB of WAL may be promoted.",
            )
        });
    }
    let standbys = format!("{PARAMETERS}.synchronous_standby_names");
    if !dynamic.is_synchronous() && !items(effective, &standbys).is_empty() {
        remedies.push(Remedy {
            risks: vec![NoService, LostWrites, NoRecovery],
            about:
                "replace synchronous_standby_names by synchronous_mode and synchronous_mode_strict"
                    .to_owned(),
            cost: "Patroni chooses the standby. Writes still stop while there is none.".to_owned(),
            changes: vec![
                Change::remove(standbys),
                Change::set("synchronous_mode", "true"),
                Change::set("synchronous_mode_strict", "true"),
            ],
            weakens: None,
        });
    }
    if dynamic.is_synchronous() {
        let timeout = format!("{PARAMETERS}.wal_sender_timeout");
        remedies.push(Remedy {
            about: "set wal_sender_timeout to 10s".to_owned(),
            ..set(
                &[LongOutage],
                &[(&timeout, "10s")],
                "A standby that is silent for 10 s must reconnect.",
            )
        });
    }
    remedies
}

/// Lets the other members connect to `own`.
fn admission(members: &[Member], own: &Member, dynamic: &Dynamic) -> Vec<Remedy> {
    let mut remedies = Vec::new();
    let mut missing = access::missing_rules(members, own, dynamic);
    missing.sort();
    missing.dedup();
    if let Some(last) = access::lines(own, dynamic).pop()
        && let Some((list, index)) = last.key.trim_end_matches(']').rsplit_once('[')
        && let Ok(index) = index.parse::<usize>()
        && !missing.is_empty()
    {
        // The new items must not replace those of a member with a longer list.
        let longest = members
            .iter()
            .map(|it| items(&it.settings, list).len())
            .fold(index + 1, usize::max);
        remedies.push(Remedy {
            risks: vec![NoStart, NoRecovery, NoService],
            about: "admit every member in pg_hba, for replication and pg_rewind".to_owned(),
            cost: "More hosts may log in as those users.".to_owned(),
            changes: (longest..)
                .zip(missing)
                .map(|(index, rule)| Change::set(format!("{list}[{index}]"), rule))
                .collect(),
            weakens: None,
        });
    }
    let include = "restapi.allowlist_include_members";
    if is_on(&dynamic.settings, "failsafe_mode")
        && !items(&own.settings, "restapi.allowlist").is_empty()
        && !is_on(&own.settings, include)
    {
        remedies.push(set(
            &[NoService],
            &[(include, true)],
            "Every member may call the others' REST API.",
        ));
    }
    remedies
}

//! Doubts about an ensemble that a run cannot show, or does not explain.

use super::ensemble::{Ensemble, View, is_local};
use super::jaas;
use crate::configuration::{Setting, hosts, setting};

pub fn list(ensemble: &Ensemble, settings: &[Setting]) -> Vec<String> {
    let mut warnings = Vec::new();
    let servers = ensemble.members.len();
    let voters = ensemble
        .members
        .iter()
        .filter(|it| ensemble.votes(it))
        .count();
    if servers < 2 {
        warnings.push("There is only one server, so nothing takes over when it fails.".to_owned());
    } else if voters < 3 {
        warnings.push(format!("The voters are {voters} of {servers} servers. It takes three to survive the loss of any one."));
    } else if voters.is_multiple_of(2) {
        warnings.push(format!(
            "{voters} voters need a larger majority than {} voters, so they tolerate no further failure. Use an odd number.",
            voters - 1
        ));
    }
    for view in &ensemble.views {
        warnings.extend(about_members(ensemble, view));
        warnings.extend(view.settings.iter().filter_map(about_setting));
        let hours = setting::value(&view.settings, "autopurge.purgeInterval").unwrap_or("0");
        if hours.parse::<i64>().is_ok_and(|hours| hours <= 0) {
            warnings.push("Nothing in these files purges snapshots and transaction logs, so they grow until the disk is full. Set autopurge.purgeInterval, such as to 1, unless a job runs zkCleanup.sh.".to_owned());
        }
    }
    warnings.extend(about_learner(settings));
    warnings
}

/// How much data a follower can receive before its leader gives up on it.
pub fn data_limit(ensemble: &Ensemble, bits_per_second: u64) -> Option<String> {
    let limits = ensemble.views.iter();
    let limit_ms = limits.map(|view| view.tick_ms * view.init_limit).min()?;
    if ensemble.members.len() < 2 || limit_ms == 0 {
        return None;
    }
    let megabits = bits_per_second as f64 / 1e6;
    let megabytes = (limit_ms as f64 * megabits / 8000.0).floor();
    Some(format!(
        "A follower that lags must receive all data within initLimit, which is {}: at most {megabytes} MB at {megabits} Mbit/s. With more, it is dropped, and the loss of the leader meanwhile may stop the ensemble.",
        params::exact_ns(limit_ms.saturating_mul(params::MS)),
    ))
}

fn about_members(ensemble: &Ensemble, view: &View) -> Vec<String> {
    let mut warnings = Vec::new();
    for member in &ensemble.members {
        let key = member.key();
        match view.server(member.id) {
            None => warnings.push(format!("Not every file lists {key}.")),
            Some(server) if server.is_observer() != member.is_observer() => {
                warnings.push(format!("The files disagree on whether {key} votes."))
            }
            Some(server) if !is_local(server.host()) && server.host() != member.host() => {
                warnings.push(format!("{key} is {} in one file and {} in another. The copy takes them for one host, unless another server has that address.", member.host(), server.host()));
            }
            Some(server)
                if hosts::is_loopback(server.host())
                    && !view.servers.iter().all(|it| is_local(it.host())) =>
            {
                warnings.push(format!(
                    "{key} has a loopback address, which the other servers cannot reach."
                ));
            }
            Some(_) => {}
        }
    }
    warnings
}

fn about_setting(setting: &Setting) -> Option<String> {
    let doubt = match setting.key.as_str() {
        "jute.maxbuffer" => "has no effect in this file. Pass it to the JVM with -D",
        key if key.starts_with("zookeeper.") => {
            "has no effect, because ZooKeeper adds the prefix `zookeeper.` itself"
        }
        _ => return None,
    };
    Some(format!(
        "{} ({}) {doubt}.",
        setting.key,
        setting.place.as_ref()?
    ))
}

fn about_learner(settings: &[Setting]) -> Option<String> {
    let option = |side: &str, default, option: &str| {
        let section = setting::value(settings, &format!("quorum.auth.{side}.saslLoginContext"))
            .unwrap_or(default);
        setting::last(settings, &format!("{}{section} {option}", jaas::PREFIX))
    };
    let user = option("learner", "QuorumLearner", "username")?
        .value
        .expose();
    let password = option("learner", "QuorumLearner", "password")?;
    let place = password.place.as_ref()?;
    option("server", "QuorumServer", &format!("user_{user}"))
        .is_none_or(|expected| expected.value != password.value)
        .then(|| format!("The password with which servers log in to each other ({place}) does not match that of the account in the section of the quorum's servers."))
}

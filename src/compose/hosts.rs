//! Replaces the host names of services with the names of their nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::Omissions;
use super::service::Service;

/// A host name, an address or any other word.
pub(super) static WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w.-]+").expect("a valid pattern"));
static BEFORE_HOST: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r#"(?i)(//|@|(host|hostname|etcd_name|-name|-h|[-_]ip|[-_]join)[= \x00]|\bname: ['"]?)$"#,
    )
    .expect("a valid pattern")
});
static AFTER_HOST: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^([: \x00]\d{2,5}\b|=http)").expect("a valid pattern"));

/// The numbers of the nodes that have each name.
type Hosts = BTreeMap<String, BTreeSet<usize>>;

pub(super) fn rename(services: &mut [Service], omissions: &mut Omissions) {
    let mut hosts = Hosts::new();
    for (number, service) in (1..).zip(&*services) {
        for alias in &service.aliases {
            hosts.entry(alias.clone()).or_default().insert(number);
        }
    }
    for service in services {
        let mut replace =
            |text: &str| replace(text, &hosts, |why| omissions.add(&service.name, why));
        // The neighboring arguments show whether one is a host.
        service.argv = replace(&service.argv.join("\0"))
            .split('\0')
            .map(str::to_owned)
            .collect();
        for (name, value) in &mut service.environment {
            let assignment = replace(&format!("{name}={value}"));
            assignment
                .split_once('=')
                .unwrap_or_default()
                .1
                .clone_into(value);
        }
        for text in service.files.values_mut() {
            *text = replace(text);
        }
    }
}

/// A name that ends in a digit is replaced anywhere but in a path. One such as `redis` or `master`
/// has other meanings, and is replaced only where a host is expected.
fn replace(text: &str, hosts: &Hosts, mut report: impl FnMut(String)) -> String {
    let replaced = WORD.replace_all(text, |captures: &Captures<'_>| {
        let found = captures.get(0).expect("the whole match");
        let (before, word, after) = (&text[..found.start()], found.as_str(), &text[found.end()..]);
        let is_path = (before.ends_with('/') && !before.ends_with("//")) || after.starts_with("://");
        let Some(nodes) = hosts.get(word).filter(|_| !is_path) else { return word.to_owned() };
        let is_numbered = word.starts_with(char::is_alphabetic) && word.ends_with(|c: char| c.is_ascii_digit());
        match nodes.first().filter(|_| nodes.len() == 1) {
            Some(number) if is_numbered || BEFORE_HOST.is_match(before) || AFTER_HOST.is_match(after) => format!("n{number}"),
            _ => {
                report(format!("the ambiguous word `{word}` is unchanged; where it means a host, write a node's name"));
                word.to_owned()
            }
        }
    });
    replaced.into_owned()
}

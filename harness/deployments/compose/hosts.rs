//! Replaces the host names of services with the names of their nodes, and lists them for `[hosts]`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::group::ServiceGroup;
use super::references::REFERENCE_MARK;
use super::text::WORD;

static HOST_NAME: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u)^[[:alnum:]][\w.-]*$").expect("a valid pattern"));
static BEFORE_HOST: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r#"(?i)(//|@|(host|hostname|etcd_name|-name|server_name|-h|[-_]ip|[-_]join)[= \x00]|(\b|server_)name: ['"]?)$"#,
    )
    .expect("a valid pattern")
});
static AFTER_HOST: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^([: \x00]\d{2,5}\b|=http)").expect("a valid pattern"));

/// Maps each host name to the nodes that it resolves to.
pub(super) type Hosts = BTreeMap<String, BTreeSet<String>>;

/// Replaces service names with node names. Returns the names that must still resolve, because the
/// image or a variable may use them.
pub(super) fn rename_hosts(groups: &mut [ServiceGroup]) -> Hosts {
    let mut hosts = Hosts::new();
    let services = || groups.iter().flat_map(|group| &group.services);
    for service in services() {
        let qualified = service.qualified_names.iter();
        let used = qualified.filter(|name| services().any(|other| other.refers_to_host(name)));
        for alias in service.aliases.iter().chain(used) {
            hosts
                .entry(alias.clone())
                .or_default()
                .insert(service.node.clone());
        }
    }
    let nodes: BTreeSet<String> = services().map(|service| service.node.clone()).collect();
    for service in groups.iter_mut().flat_map(|group| &mut group.services) {
        let replace = |text: &str| replace_host_names(text, &hosts);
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
    hosts
        .retain(|name, _| HOST_NAME.is_match(name) && !nodes.contains(name) && name != "localhost");
    hosts
}

/// Replaces service host names in a text with node names. A name that ends in a digit is replaced
/// everywhere except in paths. A name such as `redis` or `master` is ambiguous, and is replaced
/// only where a host is expected.
fn replace_host_names(text: &str, hosts: &Hosts) -> String {
    let replaced = WORD.replace_all(text, |captures: &Captures<'_>| {
        let found = captures.get(0).expect("the whole match");
        let before = &text[..found.start()];
        let word = found.as_str();
        let after = &text[found.end()..];
        let is_path =
            (before.ends_with('/') && !before.ends_with("//")) || after.starts_with("://");
        let Some(nodes) = hosts
            .get(word)
            .filter(|_| !is_path && !before.ends_with(REFERENCE_MARK))
        else {
            return word.to_owned();
        };
        let is_numbered =
            word.starts_with(char::is_alphabetic) && word.ends_with(|c: char| c.is_ascii_digit());
        let is_host = is_numbered || BEFORE_HOST.is_match(before) || AFTER_HOST.is_match(after);
        nodes
            .first()
            .filter(|_| is_host && nodes.len() == 1)
            .map_or(word, String::as_str)
            .to_owned()
    });
    replaced.into_owned()
}

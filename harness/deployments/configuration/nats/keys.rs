//! What the keys of NATS mean. The server ignores their case, and most have several names.

use std::sync::LazyLock;

use regex::Regex;

use crate::configuration::key_table::{KeyTable, Kind, pattern};
use crate::configuration::{nested, passwords};

pub static TABLE: LazyLock<KeyTable> = LazyLock::new(|| KeyTable::parse(include_str!("keys.toml")));

/// The blocks, the usual name, and the other names of each key that the importer reads.
const ALIASES: &[(&str, &str, &str)] = &[
    ("|cluster|gateway|leafnodes|websocket|mqtt", "host", "net"),
    ("", "http_port", "monitor_port"),
    ("", "leafnodes", "leaf"),
    ("", "websocket", "ws"),
    ("", "log_file", "logfile"),
    ("", "pid_file", "pidfile"),
    ("", "store_dir", "storedir"),
    ("", "system_account", "system"),
    ("", "no_system_account", "no_system no_sys_acc"),
    (
        "",
        "operator",
        "operators root roots root_operator root_operators trusted trusted_keys",
    ),
    ("", "resolver", "account_resolver accounts_resolver"),
    ("|accounts.<name>", "mappings", "maps"),
    ("|accounts.<name>.limits", "max_connections", "max_conn"),
    (
        "cluster|leafnodes",
        "advertise",
        "cluster_advertise leafnode_advertise",
    ),
    ("jetstream", "store_dir", "store storedir"),
    ("jetstream", "sync_interval", "sync"),
    ("jetstream", "max_memory_store", "max_mem_store max_mem"),
    ("jetstream", "max_file_store", "max_file"),
    ("jetstream", "enabled", "enable"),
    ("jetstream", "encryption_key", "key ek"),
    ("jetstream", "prev_encryption_key", "prev_key prev_ek"),
    (
        "accounts.<name>.jetstream",
        "max_file",
        "max_store max_disk store disk",
    ),
    (
        "accounts.<name>.jetstream",
        "max_bytes_required",
        "max_stream_bytes max_bytes",
    ),
    (
        "accounts.<name>.jetstream",
        "disk_max_stream_bytes",
        "store_max_stream_bytes",
    ),
    ("websocket|mqtt", "authorization", "authentication"),
    ("authorization", "auth_callout", "auth_hook"),
    ("<any>(authorization|users<i>)", "user", "username"),
    ("<any>(authorization|users<i>)", "password", "pass"),
    ("<any>tls", "handshake_first", "first immediate"),
];

/// The usual key of the entry `name` in the block `parent`.
pub fn join(parent: &str, name: &str) -> String {
    static USERS_NAMES: LazyLock<Regex> = LazyLock::new(|| {
        pattern(
            "accounts|(accounts.<name>.)?mappings|default_js_domain|resolver_preload|server_metadata|websocket.headers",
        )
    });
    if USERS_NAMES.is_match(parent) {
        return nested::join(parent, name);
    }
    let name = name.to_lowercase();
    let alias = ALIASES.iter().find(|(blocks, _, others)| {
        others.split(' ').any(|other| other == name) && pattern(blocks).is_match(parent)
    });
    nested::join(parent, alias.map_or(&name, |(_, usual, _)| usual))
}

/// The key of the block that contains `key`. That of the whole file is empty.
pub fn parent(key: &str) -> &str {
    static LAST: LazyLock<Regex> = LazyLock::new(|| pattern("((?:<name>|<i>|.)*)(?:.<name>|<i>)"));
    LAST.captures(key)
        .and_then(|found| found.get(1))
        .map_or("", |parent| parent.as_str())
}

/// Whether an entry that serves as a variable also configures the server.
pub fn is_also_setting(key: &str) -> bool {
    static KEYS: LazyLock<Regex> = LazyLock::new(|| {
        pattern(concat!(
            "((cluster|gateway|leafnodes|websocket|mqtt).)?",
            "(host|port|listen|tls|tls.(cert_file|key_file|ca_file|timeout)|authorization(.(user|password|token|timeout))?|ping_interval|ping_max|write_deadline)",
            "|server_name|server_tags|client_advertise|system_account|no_auth_user|store_dir|debug|max_(payload|pending|connections)",
            "|(cluster|gateway).(name|advertise)|cluster.routes|<any>.default_permissions|<any>users<i>.(user|password)",
            "|jetstream(.(domain|store_dir|sync_interval|encryption_key|max_(file|memory)_store))?",
        ))
    });
    KEYS.is_match(key)
}

pub fn is_secret(key: &str) -> bool {
    // An nkey is public, except in a leaf node's remote.
    static KEYS: LazyLock<Regex> = LazyLock::new(|| {
        pattern("leafnodes.remotes<i>.nkey|operator<any>|resolver_preload.<any>|default_sentinel")
    });
    !key.contains("mappings.") && (passwords::is_secret_key(key) || KEYS.is_match(key))
}

/// Whether the copy does not depend on the value, so that it may come from an unknown variable.
pub fn is_replaced(key: &str) -> bool {
    let kind = TABLE.kind(key, "");
    is_secret(key) || matches!(kind, Kind::Mapped | Kind::Secret | Kind::LeftOut(_))
}

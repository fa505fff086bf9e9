//! What the files of etcd or ZooKeeper say that matters to a product which coordinates through it.

use super::Setting;

/// A key with one of these concerns addresses, logins or the creation of a cluster, which a stand-in has its own of.
const OWN_OF_STAND_IN: &[&str] = &[
    "address",
    "admin",
    "auth",
    "cert",
    "cipher",
    "cnxnfactory",
    "cors",
    "enable-v2",
    "force-new",
    "gateway",
    "host",
    "metrics",
    "pass",
    "port",
    "proxy",
    "reconfig",
    "sasl",
    "secure",
    "ssl",
    "standalone",
    "tls",
];

pub struct Store {
    /// The host of each server.
    pub hosts: Vec<String>,
    /// The timeouts and other tuning of the first server, with the keys by which a server takes them.
    pub tuning: Vec<Setting>,
}

pub fn is_tuning(key: &str) -> bool {
    let key = key.to_lowercase();
    !OWN_OF_STAND_IN.iter().any(|word| key.contains(word))
}

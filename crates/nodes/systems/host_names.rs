//! The host names of nodes, and the system parameters that select them instead of addresses.

use params::Params;

/// Starts the cluster's DNS, and makes the template variable `host` a name.
pub const BY_NAME: &str = "by-name";
/// Gives the clients names too, if [`BY_NAME`] is set.
pub const CLIENTS_BY_NAME: &str = "clients-by-name";

/// RFC 6761 reserves `.test`.
pub fn host_name(node: &str) -> String {
    format!("{node}.cluster.test")
}

pub fn is_set(params: &Params, name: &str) -> bool {
    params
        .iter()
        .any(|(other, value)| value == true && other.replace('_', "-") == name)
}

/// These parameters with [`BY_NAME`] set, if they have it.
pub fn switched_on(params: &Params) -> Params {
    let own = params
        .iter()
        .filter(|(name, value)| value.is_boolean() && name.replace('_', "-") == BY_NAME);
    params.merged(
        &own.map(|(name, _)| (name.to_owned(), true.into()))
            .collect(),
    )
}

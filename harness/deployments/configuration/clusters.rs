//! Tells apart the clusters among servers of one product, and selects one.
//!
//! Each server has *ties*: the ids and addresses of itself and of the peers that it knows. Servers with a
//! common tie are one cluster, however alike or different their processes look.

use std::collections::BTreeSet;
use std::path::Path;

use params::SpecError;

use super::member::{Configured, Membership};
use super::product::Product;
use super::program::Program;
use super::source::path_error;

/// The ports and names that select a cluster.
pub enum Wanted {
    /// The user has written them, so some cluster must have one.
    Asked(Vec<String>),
    /// They only choose among several clusters.
    Likely(Vec<String>),
}

struct Cluster {
    membership: Membership,
    /// The indices of its members.
    members: Vec<usize>,
}

/// The indices of the members of the one cluster, or of the one that has a label among `wanted`. A member that
/// knows no peer is taken to belong to it.
pub fn select(
    product: &dyn Product,
    members: &[Configured],
    wanted: &Wanted,
) -> Result<BTreeSet<usize>, SpecError> {
    let mut clusters: Vec<Cluster> = Vec::new();
    let mut selected = BTreeSet::new();
    for (index, member) in members.iter().enumerate() {
        let mut own = Cluster {
            membership: product.membership(member),
            members: vec![index],
        };
        own.membership.absorb(member.reported.membership.clone());
        if own.membership.ties.is_empty() {
            selected.insert(index);
            continue;
        }
        let ties = own.membership.ties.clone();
        for other in clusters.extract_if(.., |other| !other.membership.ties.is_disjoint(&ties)) {
            own.membership.absorb(other.membership);
            own.members.extend(other.members);
        }
        clusters.push(own);
    }
    // A Redis that no sentinel watches is a cache.
    clusters.retain(|cluster| {
        cluster
            .members
            .iter()
            .any(|&it| members[it].program != Program::Redis)
    });
    let (Wanted::Asked(labels) | Wanted::Likely(labels)) = wanted;
    let is_asked = matches!(wanted, Wanted::Asked(_)) && !labels.is_empty();
    let is_wanted = |cluster: &&Cluster| {
        labels
            .iter()
            .any(|it| cluster.membership.labels.contains(it))
    };
    match (
        &clusters[..],
        &Vec::from_iter(clusters.iter().filter(is_wanted))[..],
    ) {
        ([], _) => {}
        ([only], []) if is_asked => return Err(unknown_selector(product, only)),
        ([only], _) | (_, &[only]) => selected.extend(&only.members),
        _ => return Err(several(product, members, &clusters)),
    }
    Ok(selected)
}

fn unknown_selector(product: &dyn Product, cluster: &Cluster) -> SpecError {
    let labels = Vec::from_iter(cluster.membership.labels.iter().map(String::as_str));
    let message = "no cluster on these hosts has the port, name or product after `#`";
    path_error(Path::new(product.name()), message).help(format!(
        "remove it to copy the only one, which has {}",
        labels.join(", ")
    ))
}

fn several(product: &dyn Product, members: &[Configured], clusters: &[Cluster]) -> SpecError {
    let describe = |cluster: &Cluster| {
        let hosts =
            BTreeSet::from_iter(cluster.members.iter().map(|&it| members[it].name.as_str()));
        let is_own = |label: &&String| {
            let with_it = clusters
                .iter()
                .filter(|it| it.membership.labels.contains(*label));
            with_it.count() == 1
        };
        let labels = cluster.membership.labels.iter().filter(is_own);
        let labels = Vec::from_iter(labels.map(String::as_str)).join(", ");
        let hosts = Vec::from_iter(hosts).join(", ");
        if labels.is_empty() {
            format!("one on {hosts}")
        } else {
            format!("one with {labels} on {hosts}")
        }
    };
    let all = Vec::from_iter(clusters.iter().map(describe)).join("; ");
    let message = format!(
        "these servers are {} separate clusters: {all}",
        clusters.len()
    );
    path_error(Path::new(product.name()), message).help(
        "name only the hosts or files of one. For running servers, you may instead add one of its ports or names to an address, as in `ssh://db1#2379`",
    )
}

//! Reads the members of a running cluster through the user's own `ssh`, `docker` or `kubectl`. It changes nothing there.

mod address;
mod docker;
mod kubernetes;
mod processes;
mod session;

use std::thread;

use params::SpecError;

use address::Address;
pub use address::is_address;
use session::Target;

use super::member::Member;
use super::system_copy::Note;

/// Every command that reading these addresses may run, for a person to review.
pub fn commands(addresses: &[String]) -> Result<String, SpecError> {
    let mut text = String::new();
    for address in addresses {
        text += &match Address::parse(address)? {
            Address::Ssh(host) => params::shell::join(host.target().shell()) + "\n",
            Address::Docker(project) => docker::commands(&project),
            Address::Kubernetes(pods) => kubernetes::commands(&pods),
        };
    }
    Ok(format!(
        "{text}\n# Each of these shells gets the following functions, and then calls of them.\n{}",
        session::FUNCTIONS
    ))
}

/// What follows `#` in the addresses: a product, or a port or name of one cluster.
pub fn selectors(addresses: &[String]) -> Vec<String> {
    let found = addresses
        .iter()
        .filter_map(|address| address.split_once('#'));
    found.map(|(_, selector)| selector.to_owned()).collect()
}

pub fn members(addresses: &[String], notes: &mut Vec<Note>) -> Result<Vec<Member>, SpecError> {
    let mut targets: Vec<Target> = Vec::new();
    for address in addresses {
        match Address::parse(address)? {
            Address::Ssh(host) => targets.push(host.target()),
            Address::Docker(project) => targets.extend(docker::targets(address, &project)?),
            Address::Kubernetes(pods) => {
                targets.extend(kubernetes::targets(address, &pods, notes)?)
            }
        }
    }
    let is_alone = targets.len() == 1;
    // The containers of a pod may share their processes. A server then counts for the one that starts it.
    targets.sort_by_key(|target| {
        target.declared.as_ref().is_some_and(Vec::is_empty) && target.shares_processes
    });
    let results = thread::scope(|scope| {
        let threads = Vec::from_iter(
            targets
                .into_iter()
                .map(|target| scope.spawn(move || processes::members(target, is_alone))),
        );
        Vec::from_iter(
            threads
                .into_iter()
                .map(|thread| thread.join().expect("reading a host does not panic")),
        )
    });
    let mut members = Vec::new();
    for result in results {
        let (found, own_notes) = result?;
        for member in found {
            if !members
                .iter()
                .any(|other| processes::is_same(other, &member))
            {
                members.push(member);
            }
        }
        notes.extend(own_notes);
    }
    Ok(members)
}

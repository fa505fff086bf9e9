//! What every input becomes: the members of a cluster, each as its server is started.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::files::Files;
use super::fork::Fork;
use super::hosts;
use super::private::Private;
use super::program::Program;
use super::running::Running;
use super::setting::Setting;
use super::source::Source;

/// A directory whose content does not last.
#[derive(Clone, Copy)]
pub struct Temporary {
    /// What it is, after "the data directory is in".
    pub what: &'static str,
    /// Whether a restart of the server empties it, and not only the loss of its host.
    pub on_restart: bool,
}

/// A machine, a container or a pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// Its names and addresses, beginning with the one that the user knows. Single files do not say where
    /// they are from, so their host has none.
    pub names: Vec<String>,
    /// The ports at which the machine of a container forwards to it.
    pub published: Vec<u16>,
    /// Whether it has the addresses of its machine, like other containers.
    pub shares_network: bool,
    pub zone: Option<String>,
}

impl Host {
    /// Whether the input lists the hosts, so that a reader must assume no further one.
    pub fn is_known(&self) -> bool {
        !self.names.is_empty()
    }

    /// A name with or without its domain means the same host.
    pub fn has_name(&self, name: &str) -> bool {
        let name = hosts::canonical(name);
        let is_in_domain = |long: &str, short: &str| {
            let rest = long.strip_prefix(short);
            long.parse::<IpAddr>().is_err() && rest.is_some_and(|rest| rest.starts_with('.'))
        };
        self.names.iter().any(|own| {
            let own = hosts::canonical(own);
            own == name || is_in_domain(&name, &own) || is_in_domain(&own, &name)
        })
    }

    pub fn address(&self) -> Option<&String> {
        self.names
            .iter()
            .find(|name| name.parse::<IpAddr>().is_ok())
    }
}

/// One server process.
#[derive(Clone)]
pub struct Member {
    pub program: Program,
    pub host: Host,
    pub image: Option<Private>,
    /// All or the first parts of its version, such as `3.5.16` or `7`.
    pub version: Option<String>,
    /// The words of its command line, beginning with the program. A word has an empty key.
    pub arguments: Vec<Setting>,
    pub environment: Vec<Setting>,
    pub files: Files,
    /// The directories whose content does not last, each with what it is.
    pub temporary_dirs: Vec<(PathBuf, Temporary)>,
    /// The process itself, if it runs.
    pub running: Option<Arc<dyn Running>>,
}

impl Member {
    pub fn new(program: Program, arguments: Vec<Setting>, files: Files) -> Member {
        Member {
            program,
            host: Host::default(),
            image: None,
            version: None,
            arguments,
            environment: Vec::new(),
            files,
            temporary_dirs: Vec::new(),
            running: None,
        }
    }

    /// The name of the program that its command line begins with.
    pub fn launcher(&self) -> &str {
        self.arguments.first().map_or("", Setting::file_name)
    }
}

/// The word by which a command line names one of its member's given files.
pub fn word_for(file: &Source) -> Setting {
    let path = file.seen_as.as_ref().unwrap_or(&file.path);
    Setting::new("", path.to_string_lossy()).at(file.place(1, 1))
}

/// Those of the files that are no closer to another member's main file than to `main`.
pub fn closest_to(main: &Source, mains: &[&Source], files: &[Source]) -> Vec<Source> {
    let closeness = |file: &Source, main: &Source| {
        let dirs =
            [file, main].map(|source| source.path.parent().unwrap_or(Path::new("")).components());
        let [of_file, of_main] = dirs;
        of_file
            .zip(of_main)
            .take_while(|(one, other)| one == other)
            .count()
    };
    let is_closest = |file: &&Source| {
        mains
            .iter()
            .all(|other| closeness(file, other) <= closeness(file, main))
    };
    files.iter().filter(is_closest).cloned().collect()
}

/// A member with the settings that its server would read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Configured {
    pub program: Program,
    pub host: Host,
    /// What messages call it: its host, or else its main file.
    pub name: String,
    pub image: Option<Private>,
    pub version: Option<String>,
    pub fork: Option<&'static Fork>,
    pub settings: Vec<Setting>,
    pub reported: Reported,
}

/// What a running server says beyond its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reported {
    /// The size of its cluster.
    pub members: Option<usize>,
    /// The lowest replica count among its streams.
    pub replicas_min: Option<usize>,
    pub membership: Membership,
    /// The major version of the PostgreSQL that a Patroni runs.
    pub postgresql_major: Option<u64>,
}

/// What a member knows of its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    pub ties: BTreeSet<String>,
    /// The ports and names by which a user may select its cluster.
    pub labels: BTreeSet<String>,
}

impl Membership {
    /// Adds an address as it is seen from `from`. A loopback address means another server on each host.
    pub fn tie_to_address(&mut self, from: &Host, host: &str, port: u16) {
        let is_own = hosts::is_loopback(host) || hosts::is_wildcard(host);
        let host = match from.names.first() {
            Some(_) if is_own && from.shares_network => "localhost",
            Some(name) if is_own => name,
            _ => host,
        };
        self.ties
            .insert(format!("{}:{port}", hosts::canonical(host)));
    }

    /// Adds a port of the member itself, under each name of its host.
    pub fn listen_on(&mut self, host: &Host, port: u16) {
        for name in &host.names {
            self.tie_to_address(host, name, port);
        }
        self.labels.insert(port.to_string());
    }

    pub fn absorb(&mut self, other: Membership) {
        self.ties.extend(other.ties);
        self.labels.extend(other.labels);
    }
}

impl Configured {
    pub fn of(member: &Member, settings: Vec<Setting>) -> Configured {
        Configured {
            program: member.program,
            host: member.host.clone(),
            name: member.host.names.first().cloned().unwrap_or_default(),
            image: member.image.clone(),
            version: member.version.clone(),
            fork: None,
            settings,
            reported: Reported::default(),
        }
    }
}

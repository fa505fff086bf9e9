//! Finds the members. No file of Patroni lists them, so those without a file are inferred.

use params::SpecError;

use super::super::hosts::{self, Address};
use super::super::member::Configured;
use super::super::{Condition, Layout, Note, NoteKind, Setting, setting};
use super::{Dynamic, access, dcs, is_on, items};

const DEFAULT_COUNT: usize = 3;
/// A longer list of hosts is more likely to be one of clients.
const IMPLIED_MAX: usize = 7;
pub const ADDRESS_KEYS: [&str; 4] = [
    "postgresql.listen",
    "restapi.listen",
    "postgresql.connect_address",
    "restapi.connect_address",
];

#[derive(Clone)]
pub struct Member {
    pub name: String,
    /// Its names and addresses in the deployment, if they are known.
    pub hosts: Vec<String>,
    pub settings: Vec<Setting>,
    /// Whether it has no file, and borrows the first member's settings.
    pub is_assumed: bool,
}

pub fn is_specific(host: &str) -> bool {
    !hosts::is_wildcard(host) && !hosts::is_loopback(host)
}

/// The addresses in a value, which commas separate.
pub fn addresses(setting: &Setting) -> Result<Vec<Address>, SpecError> {
    let parts = setting
        .value
        .expose()
        .split(',')
        .filter(|part| !part.trim().is_empty());
    let parse = |part| {
        Address::parse(part).ok_or_else(|| {
            setting
                .error("this is not an address")
                .help("write `host:port`")
        })
    };
    parts.map(parse).collect()
}

impl Member {
    fn new(given: &Configured, earlier: &[Member]) -> Result<Member, SpecError> {
        let settings = given.settings.clone();
        let mut found = Vec::new();
        for it in ADDRESS_KEYS
            .iter()
            .filter_map(|key| setting::last(&settings, key))
        {
            found.extend(
                addresses(it)?
                    .iter()
                    .map(|address| hosts::canonical(&address.host)),
            );
        }
        found.retain(|host| !hosts::is_wildcard(host));
        if found.iter().any(|host| is_specific(host)) {
            found.retain(|host| is_specific(host));
        }
        // An address that was copied from another member's file remains that member's.
        let is_new = |host: &String| !earlier.iter().any(|other| other.has_host(host));
        if found.iter().any(is_new) {
            found.retain(is_new);
        }
        if !given.host.shares_network {
            found.extend(
                given
                    .host
                    .names
                    .iter()
                    .map(|name| hosts::canonical(name))
                    .filter(is_new),
            );
        }
        let name = setting::value(&settings, "name")
            .or(setting::value(&settings, "postgresql.name"))
            .or(given.host.names.first().map(String::as_str))
            .map_or_else(|| next_name(earlier), str::to_owned);
        Ok(Member {
            name,
            hosts: found,
            settings,
            is_assumed: false,
        })
    }

    pub fn has_host(&self, host: &str) -> bool {
        self.hosts.contains(&hosts::canonical(host))
    }

    /// Whether it has only loopback addresses, as in a cluster on a single machine.
    pub fn is_on_loopback(&self) -> bool {
        self.hosts.iter().any(|host| hosts::is_loopback(host))
    }

    pub fn may_lead(&self) -> bool {
        !is_on(&self.settings, "tags.nofailover")
            && setting::value(&self.settings, "tags.failover_priority") != Some("0")
    }

    /// The port on which `postgresql` or `restapi` listens.
    pub fn port(&self, service: &str) -> u16 {
        let port = |key| {
            addresses(setting::last(&self.settings, &format!("{service}.{key}"))?)
                .ok()?
                .pop()?
                .port
        };
        port("listen").unwrap_or(if service == "restapi" { 8008 } else { 5432 })
    }

    /// The name of the `superuser`, `replication` or `rewind` user.
    pub fn user(&self, kind: &str) -> &str {
        let name = setting::value(
            &self.settings,
            &format!("postgresql.authentication.{kind}.username"),
        );
        name.unwrap_or(if kind == "replication" {
            "replicator"
        } else {
            "postgres"
        })
    }
}

/// An unused name in the series of the first member's, such as `pg02` or `db-b`.
fn next_name(members: &[Member]) -> String {
    let first = members.first().map_or("member1", |it| &it.name);
    let stem = first.trim_end_matches(|c: char| c.is_ascii_digit());
    let width = first.len() - stem.len();
    let lettered = first
        .strip_suffix("-a")
        .into_iter()
        .flat_map(|stem| ('b'..='z').map(move |letter| format!("{stem}-{letter}")));
    let numbered = (1..=members.len() + 1).map(|number| format!("{stem}{number:0width$}"));
    lettered
        .chain(numbered)
        .find(|name| members.iter().all(|it| it.name != *name))
        .expect("there are more names than members")
}

fn with_files(given: &[Configured]) -> Result<Vec<Member>, SpecError> {
    let mut members = Vec::new();
    for member in given {
        members.push(Member::new(member, &members)?);
    }
    let mut scopes = members
        .iter()
        .filter_map(|it| setting::last(&it.settings, "scope"));
    if let Some(first) = scopes.next()
        && let Some(other) = scopes.find(|it| it.value != first.value)
    {
        return Err(other
            .error("the files belong to two clusters")
            .help("pass the files of one cluster, or give its members the same `scope`"));
    }
    Ok(members)
}

/// Lists of hosts that are probably the members', each with its origin, the most reliable first.
fn hints(first: &Member, dynamic: &Dynamic) -> Result<Vec<(&'static str, Vec<String>)>, SpecError> {
    let allowed = items(&first.settings, "restapi.allowlist");
    let mut hints = vec![
        (
            "restapi.allowlist",
            Vec::from_iter(
                allowed
                    .iter()
                    .filter_map(|it| access::single_host(it.value.expose())),
            ),
        ),
        ("the addresses of the DCS", dcs::listed_hosts(first)?),
    ];
    hints.retain(|(_, hosts)| {
        hosts
            .iter()
            .any(|host| is_specific(host) && first.has_host(host))
    });
    hints.insert(0, ("pg_hba", access::replication_hosts(first, dynamic)));
    hints.retain(|(_, hosts)| hosts.len() <= IMPLIED_MAX);
    Ok(hints)
}

/// The members in the order of the nodes, and a note on those without a file.
pub fn find(
    configured: &[Configured],
    dynamic: &Dynamic,
    layout: &Layout,
) -> Result<(Vec<Member>, Option<Note>), SpecError> {
    let mut members = with_files(configured)?;
    if configured[0].host.is_known() {
        return Ok((members, None));
    }
    let given = members.len();
    if layout.servers.is_some_and(|count| count < given) {
        return Err(setting::file_error(
            &configured[0].settings,
            format!("the files describe {given} members, which is more than `--servers`"),
        )
        .help("leave out `--servers`, or pass fewer files"));
    }
    let mut count = layout.servers.or((given > 1).then_some(given));
    let mut reason = String::new();
    let mut others = Vec::new();
    for (origin, hosts) in hints(&members[0], dynamic)? {
        for host in hosts {
            if is_specific(&host)
                && !others.contains(&host)
                && !members.iter().any(|it| it.has_host(&host))
            {
                others.push(host);
            }
        }
        if count.is_none() && !others.is_empty() {
            count = Some(given + others.len());
            reason = format!(", as implied by {origin}");
        }
    }
    let count = count.unwrap_or(DEFAULT_COUNT);
    for index in 0..count - given {
        members.push(Member {
            name: next_name(&members),
            hosts: others.get(index).cloned().into_iter().collect(),
            settings: members[0].settings.clone(),
            is_assumed: true,
        });
    }
    let kind = match layout.servers {
        Some(_) => NoteKind::Assumed,
        None => NoteKind::Unmet(Condition::Members),
    };
    let note = (count > given).then(|| {
        Note::new(kind, format!("No file lists the members. The copy has {count}{reason}. Those without a file have invented names, and the settings and tags of {}. `--servers N` or the files of all members state the number.", members[0].name))
    });
    Ok((members, note))
}

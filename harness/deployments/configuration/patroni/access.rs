//! Maps `pg_hba` and the REST API's allowlist, so that each rule covers the same members as before.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;

use regex::Regex;

use super::super::definition::Definition;
use super::super::{NoteKind, Setting, hosts, nested};
use super::members::{Member, is_specific};
use super::{Dynamic, HBA_FILE, items};

/// Admits the roles that `prepare.sql` creates.
const CLIENT_RULE: &str = "host postgres schism,schism_account all trust";
/// What `initdb` writes, and `bootstrap.pg_hba` adds to.
const INITDB_RULES: [&str; 6] = [
    "local all all trust",
    "host all all 127.0.0.1/32 trust",
    "host all all ::1/128 trust",
    "local replication all trust",
    "host replication all 127.0.0.1/32 trust",
    "host replication all ::1/128 trust",
];

/// One line of `pg_hba`.
struct Rule {
    /// The type, the databases and the users.
    head: Vec<String>,
    /// Empty for a Unix socket.
    network: String,
    method: String,
    options: Vec<String>,
}

impl Rule {
    fn parse(line: &str) -> Option<Rule> {
        static FIELD: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"#.*|(?:"[^"]*"|,\s*|[^\s"\x23])+"#).expect("a valid pattern")
        });
        let mut fields = FIELD
            .find_iter(line)
            .map(|it| it.as_str().to_owned())
            .filter(|it| !it.starts_with('#'));
        let head = Vec::from_iter(fields.by_ref().take(3));
        let mut network = if head.first()? == "local" {
            String::new()
        } else {
            fields.next()?
        };
        let mut method = fields.next()?;
        if let Ok(mask) = method.parse() {
            let length = match mask {
                IpAddr::V4(mask) => mask.to_bits().leading_ones(),
                IpAddr::V6(mask) => mask.to_bits().leading_ones(),
            };
            network = format!("{network}/{length}");
            method = fields.next()?;
        }
        Some(Rule {
            head,
            network,
            method,
            options: fields.collect(),
        })
    }

    fn lists(&self, field: usize, name: &str) -> bool {
        self.head[field]
            .split(',')
            .any(|it| it.trim_matches([' ', '"']) == name)
    }

    fn admits_replication(&self, member: &Member) -> bool {
        self.method != "reject"
            && self.lists(1, "replication")
            && (self.lists(2, "all") || self.lists(2, member.user("replication")))
    }

    /// The method with its options, without anything that depends on the deployment's hosts.
    fn authentication(&self, definition: &mut Definition) -> String {
        let method = match &*self.method {
            "peer" | "ident" => "trust",
            "ldap" | "radius" | "pam" | "gss" | "sspi" | "bsd" => "md5",
            method => method,
        };
        if method != self.method {
            definition.note(NoteKind::Replaced, format!("The pg_hba method {} became {method}, because the copy has none of your accounts.", self.method));
        }
        let options = self
            .options
            .iter()
            .filter(|it| it.starts_with("clientcert="));
        options.fold(method.to_owned(), |text, option| text + " " + option)
    }
}

/// The lines that are in effect on a member. Their keys are complete.
pub fn lines(member: &Member, dynamic: &Dynamic) -> Vec<Setting> {
    let shared = super::nest(
        items(&dynamic.settings, "postgresql.pg_hba"),
        dynamic.parent,
    )
    .collect();
    let own = |key| items(&member.settings, key);
    let lists = [
        own("postgresql.pg_hba"),
        shared,
        own(HBA_FILE),
        own("bootstrap.pg_hba"),
    ];
    lists
        .into_iter()
        .find(|list| !list.is_empty())
        .unwrap_or_default()
}

/// The host, if the network has only one.
pub fn single_host(network: &str) -> Option<String> {
    let host = network
        .strip_suffix(if network.contains(':') { "/128" } else { "/32" })
        .unwrap_or(network);
    let is_single = !host.contains('/') && !host.starts_with('.') && !is_keyword(host);
    is_single.then(|| hosts::canonical(host))
}

fn is_keyword(network: &str) -> bool {
    matches!(network, "" | "all" | "samehost" | "samenet")
}

fn is_numeric(network: &str) -> bool {
    network.contains('/') || network.parse::<IpAddr>().is_ok()
}

/// The hosts that may replicate, if the rules list them one by one and in the member's notation.
pub fn replication_hosts(member: &Member, dynamic: &Dynamic) -> Vec<String> {
    let rules = lines(member, dynamic)
        .into_iter()
        .filter_map(|it| Rule::parse(it.value.expose()));
    let remote = rules.filter(|rule| {
        rule.admits_replication(member)
            && rule.network != "samehost"
            && !rule.network.is_empty()
            && !is_loopback(&rule.network)
    });
    let comparable = |host: &String| {
        member
            .hosts
            .iter()
            .any(|own| is_numeric(own) == is_numeric(host))
    };
    remote
        .map(|rule| single_host(&rule.network).filter(comparable))
        .collect::<Option<_>>()
        .unwrap_or_default()
}

fn is_loopback(network: &str) -> bool {
    hosts::is_loopback(network.split('/').next().unwrap_or_default())
}

/// Whether the network contains the member, unless only a lookup of a name could tell.
fn contains(network: &str, member: &Member) -> Option<bool> {
    if is_loopback(network) {
        return Some(member.is_on_loopback());
    }
    let matches = |host: &String| {
        hosts::network_contains(network, host)
            || (network.starts_with('.') && host.ends_with(network))
    };
    let is_found = member.hosts.iter().any(matches);
    let is_comparable = member
        .hosts
        .iter()
        .any(|host| is_numeric(host) == is_numeric(network));
    (is_found || is_comparable).then_some(is_found)
}

/// The networks that stand for `network` in a rule of the member `own`, whose method is `method`.
fn map(
    network: &str,
    method: &str,
    members: &[Member],
    own: usize,
    definition: &mut Definition,
) -> Vec<String> {
    if is_keyword(network) {
        return vec![network.to_owned()];
    }
    let mut mapped = Vec::from_iter(is_loopback(network).then(|| network.to_owned()));
    if mapped.is_empty() && hosts::network_contains(network, &Ipv4Addr::LOCALHOST.to_string()) {
        mapped.push("127.0.0.1/32".to_owned());
    }
    for node in 0..members.len() {
        // In a borrowed file, its owner and the borrower change places.
        let member = match members[own].is_assumed {
            true if node == own => &members[0],
            true if node == 0 => &members[own],
            _ => &members[node],
        };
        let is_like_first =
            member.hosts.is_empty() && single_host(network).is_none_or(|host| !is_specific(&host));
        let known = contains(network, if is_like_first { &members[0] } else { member });
        if known.is_none() {
            definition.note(NoteKind::Assumed, "Where the files do not show whether an access rule covers a member, the member is admitted.");
        }
        if known.unwrap_or(method != "reject") {
            mapped.push(format!("{}/32", hosts::node_ip(node)));
        }
    }
    mapped
}

/// The `pg_hba` of a member of the copy.
pub fn rules(
    members: &[Member],
    own: usize,
    dynamic: &Dynamic,
    definition: &mut Definition,
) -> Vec<String> {
    // A replica inherits the file with its base backup.
    let mut lists = [&members[own]]
        .into_iter()
        .chain(members)
        .map(|it| lines(it, dynamic));
    let lines = lists.find(|list| !list.is_empty()).unwrap_or_default();
    let mut rules = vec![CLIENT_RULE.to_owned()];
    if lines.iter().all(|it| it.is_under("bootstrap.pg_hba")) {
        rules.extend(INITDB_RULES.map(str::to_owned));
    }
    if lines.is_empty() {
        definition.note(
            NoteKind::Assumed,
            "All members may connect with a password. Pass pg_hba.conf to test your rules.",
        );
        rules.extend(["all", "replication"].map(|database| format!("host {database} all all md5")));
    }
    for line in lines
        .iter()
        .filter(|it| !it.value.expose().trim_start().starts_with('#'))
    {
        let Some(rule) = Rule::parse(line.value.expose())
            .filter(|rule| !rule.head.iter().any(|it| it.starts_with('@')))
        else {
            definition.note(
                NoteKind::LeftOut,
                format!("{} is incomplete or names another file.", line.key),
            );
            continue;
        };
        let admit = |field: &String| definition.admit("pg_hba", field, nested::escape);
        let head = Vec::from_iter(rule.head.iter().map(admit)).join(" ");
        let is_shared = line.is_under("bootstrap") || line.is_under(dynamic.parent);
        for network in map(
            &rule.network,
            &rule.method,
            members,
            if is_shared { 0 } else { own },
            definition,
        ) {
            rules.push(format!(
                "{head} {network} {}",
                rule.authentication(definition)
            ));
        }
    }
    rules
}

/// The `restapi.allowlist` of a member of the copy.
pub fn allowlist(members: &[Member], own: usize, definition: &mut Definition) -> Vec<String> {
    let entries = items(&members[own].settings, "restapi.allowlist");
    let mut mapped = Vec::from_iter(
        entries
            .iter()
            .flat_map(|it| map(it.value.expose(), "trust", members, own, definition)),
    );
    if mapped.is_empty() && !entries.is_empty() {
        // An empty list would admit everyone.
        mapped.push(Ipv4Addr::LOCALHOST.to_string());
    }
    mapped
}

/// The rules that a member lacks for the others to replicate from it, or to rewind to it.
pub fn missing_rules(members: &[Member], own: &Member, dynamic: &Dynamic) -> Vec<String> {
    let rules = Vec::from_iter(
        lines(own, dynamic)
            .iter()
            .filter_map(|it| Rule::parse(it.value.expose())),
    );
    let has_rewind_user = own
        .settings
        .iter()
        .any(|it| it.is_under("postgresql.authentication.rewind"));
    let rewind_user = own.user(if has_rewind_user {
        "rewind"
    } else {
        "superuser"
    });
    let mut missing = Vec::new();
    for member in members.iter().filter(|_| !rules.is_empty()) {
        let covers = |rule: &&Rule| match &*rule.network {
            "" | "samehost" => false,
            network => is_keyword(network) || contains(network, member) != Some(false),
        };
        let network = match member.hosts.first() {
            Some(host) if host.contains(':') => format!("{host}/128"),
            Some(host) if is_numeric(host) => format!("{host}/32"),
            Some(host) => host.clone(),
            None => "samenet".to_owned(),
        };
        if !rules
            .iter()
            .filter(covers)
            .any(|rule| rule.admits_replication(own))
        {
            missing.push(format!(
                "host replication {} {network} md5",
                own.user("replication")
            ));
        }
        let admits_rewind = |rule: &Rule| {
            rule.method != "reject"
                && (rule.lists(1, "all") || rule.lists(1, "postgres"))
                && (rule.lists(2, "all") || rule.lists(2, rewind_user))
        };
        if !rules.iter().filter(covers).any(admits_rewind) {
            missing.push(format!("host postgres {rewind_user} {network} md5"));
        }
    }
    missing
}

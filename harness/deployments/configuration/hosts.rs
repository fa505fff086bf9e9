//! Maps the user's hosts to nodes, one to one, and takes addresses apart.

use std::fmt;
use std::net::IpAddr;

use super::template;

const INVENTED: &str = "198.18.";

/// `[scheme://][credentials@]host[:port][/path]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub scheme: Option<String>,
    pub credentials: Option<String>,
    /// An IPv6 address has no brackets here.
    pub host: String,
    pub port: Option<u16>,
    pub path: String,
}

impl Address {
    /// Returns `None` if the port or the brackets are invalid.
    pub fn parse(text: &str) -> Option<Address> {
        fn prefix<'a>(split: Option<(&str, &'a str)>, whole: &'a str) -> (Option<String>, &'a str) {
            split.map_or((None, whole), |(prefix, rest)| {
                (Some(prefix.to_owned()), rest)
            })
        }
        let text = text.trim();
        let (scheme, rest) = prefix(text.split_once("://"), text);
        let (credentials, rest) = prefix(rest.rsplit_once('@'), rest);
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (host, port) = match authority.strip_prefix('[') {
            Some(rest) => rest.split_once(']')?,
            None if authority.parse::<IpAddr>().is_ok() => (authority, ""),
            None => authority.split_at(authority.rfind(':').unwrap_or(authority.len())),
        };
        let port = match port {
            "" => None,
            port => Some(port.strip_prefix(':')?.parse().ok()?),
        };
        Some(Address {
            scheme,
            credentials,
            host: host.to_owned(),
            port,
            path: path.to_owned(),
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scheme) = &self.scheme {
            write!(f, "{scheme}://")?;
        }
        if let Some(credentials) = &self.credentials {
            write!(f, "{credentials}@")?;
        }
        if self.host.contains(':') {
            write!(f, "[{}]", self.host)?
        } else {
            f.write_str(&self.host)?
        }
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        f.write_str(&self.path)
    }
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']'])
        .parse()
        .ok()
        .map(|ip: IpAddr| ip.to_canonical())
}

/// One spelling for all that mean the same host.
pub fn canonical(host: &str) -> String {
    parse_ip(host).map_or_else(
        || host.trim_end_matches('.').to_lowercase(),
        |ip| ip.to_string(),
    )
}

/// Whether a listener on this host accepts connections to every address.
pub fn is_wildcard(host: &str) -> bool {
    matches!(host, "" | "*" | "::*") || parse_ip(host).is_some_and(|ip| ip.is_unspecified())
}

pub fn is_loopback(host: &str) -> bool {
    canonical(host) == "localhost" || parse_ip(host).is_some_and(|ip| ip.is_loopback())
}

/// An address for a container whose real one only its engine knows. RFC 2544 reserves this network, so the files
/// name none of these.
pub fn invented_address(index: usize) -> String {
    format!("{INVENTED}{}.{}", index / 250 % 250, index % 250 + 1)
}

/// Whether a network, such as `10.0.0.0/24` or a single host, contains `host`.
pub fn network_contains(network: &str, host: &str) -> bool {
    let Some((base, length)) = network.split_once('/') else {
        return canonical(network) == canonical(host);
    };
    if host.starts_with(INVENTED) {
        return !is_loopback(base);
    }
    let shared = match (parse_ip(base), parse_ip(host)) {
        (Some(IpAddr::V4(base)), Some(IpAddr::V4(ip))) => {
            (base.to_bits() ^ ip.to_bits()).leading_zeros()
        }
        (Some(IpAddr::V6(base)), Some(IpAddr::V6(ip))) => {
            (base.to_bits() ^ ip.to_bits()).leading_zeros()
        }
        (Some(_), None) => 0,
        _ => return false,
    };
    length.parse().is_ok_and(|length: u32| length <= shared)
}

/// The [`template::variable`] for the address of a node, where 0 is `n1`.
pub fn node_ip(node: usize) -> String {
    template::variable(&format!("nodes[{node}].ip"))
}

/// The user's hosts. Nodes count from 0, in the order in which their hosts are added.
#[derive(Debug, Clone, Default)]
pub struct Hosts {
    nodes: Vec<String>,
    outside: Vec<String>,
}

impl Hosts {
    /// The node of a member's host, which is new unless the host is known.
    pub fn add(&mut self, host: &str) -> usize {
        self.node(host).unwrap_or_else(|| {
            self.nodes.push(canonical(host));
            self.nodes.len() - 1
        })
    }

    pub fn node(&self, host: &str) -> Option<usize> {
        let host = canonical(host);
        self.nodes.iter().position(|other| *other == host)
    }

    /// The host in the copy: a [`node_ip`], the IPv4 form of a wildcard or loopback address, or else
    /// an address of its own at which nothing answers.
    pub fn replace(&mut self, host: &str) -> String {
        match self.node(host) {
            Some(node) => node_ip(node),
            None if is_wildcard(host) => "0.0.0.0".to_owned(),
            None if is_loopback(host) => "127.0.0.1".to_owned(),
            None => {
                let host = canonical(host);
                let index = self
                    .outside
                    .iter()
                    .take_while(|other| **other != host)
                    .count();
                if index == self.outside.len() {
                    self.outside.push(host);
                }
                // RFC 5737 reserves this network for documentation.
                format!("203.0.113.{}", index % 254 + 1)
            }
        }
    }
}

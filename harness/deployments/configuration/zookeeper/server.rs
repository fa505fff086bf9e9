//! The value of `server.ID`: `HOST:PORT:PORT[:ROLE][|...][;[HOST:]PORT[;[HOST:]TLS_PORT]]`.

use std::fmt;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use crate::configuration::Setting;

#[derive(Debug, Clone)]
pub struct Server {
    pub id: u64,
    /// At least one.
    pub peers: Vec<Peer>,
    /// The listener for plain clients, then the one for TLS.
    pub clients: Vec<Option<Listener>>,
}

/// An address at which the other servers reach a server.
#[derive(Debug, Clone)]
pub struct Peer {
    pub host: String,
    /// For replication and for elections.
    pub ports: [u16; 2],
    pub role: Option<String>,
}

#[derive(Debug, Clone)]
pub struct Listener {
    pub host: Option<String>,
    pub port: u16,
}

impl Server {
    /// Returns `None` for a setting that defines no server.
    pub fn parse(setting: &Setting) -> Option<Result<Server, SpecError>> {
        let id = setting.key.strip_prefix("server.")?;
        let parse = || {
            let mut parts = setting.value.expose().split(';').map(str::trim);
            let listener = |text| match text {
                "" => Some(None),
                _ => Listener::parse(text).map(Some),
            };
            Some(Server {
                id: id.parse().ok()?,
                peers: parts
                    .next()?
                    .split('|')
                    .map(Peer::parse)
                    .collect::<Option<_>>()?,
                clients: parts.map(listener).collect::<Option<_>>()?,
            })
        };
        Some(parse().ok_or_else(|| {
            setting.error("this is not a server's id and address").help(
                "write `server.1=HOST:2888:3888`, optionally with `:observer` and `;2181`, and without a variable or a comment",
            )
        }))
    }

    pub fn key(&self) -> String {
        format!("server.{}", self.id)
    }

    pub fn host(&self) -> &str {
        &self.peers[0].host
    }

    pub fn is_observer(&self) -> bool {
        self.peers
            .iter()
            .flat_map(|peer| &peer.role)
            .any(|role| role.eq_ignore_ascii_case("observer"))
    }
}

impl Peer {
    fn parse(text: &str) -> Option<Peer> {
        static PEER: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"^(\[[^\]]+\]|[A-Za-z0-9._-]+):([0-9]+):([0-9]+)(?::((?i)observer|participant))?:?$").expect("a valid pattern")
        });
        let found = PEER.captures(text.trim())?;
        Some(Peer {
            host: found[1].to_owned(),
            ports: [found[2].parse().ok()?, found[3].parse().ok()?],
            role: found.get(4).map(|role| role.as_str().to_owned()),
        })
    }
}

impl Listener {
    fn parse(text: &str) -> Option<Listener> {
        let (host, port) = text
            .rsplit_once(':')
            .map_or((None, text), |(host, port)| (Some(host.to_owned()), port));
        Some(Listener {
            host,
            port: port.parse().ok()?,
        })
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, Peer { host, ports, role }) in self.peers.iter().enumerate() {
            let separator = if index == 0 { "" } else { "|" };
            write!(f, "{separator}{host}:{}:{}", ports[0], ports[1])?;
            if let Some(role) = role {
                write!(f, ":{role}")?;
            }
        }
        self.clients.iter().try_for_each(|listener| match listener {
            Some(Listener {
                host: Some(host),
                port,
            }) => write!(f, ";{host}:{port}"),
            Some(Listener { host: None, port }) => write!(f, ";{port}"),
            None => f.write_str(";"),
        })
    }
}

//! The products whose built-in client works with a cluster from a Compose file.

use regex::Regex;

use super::Omissions;
use super::service::Service;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    Etcd,
    ZooKeeper,
    Redis,
}

/// An image's name without its tag and digest.
pub(super) fn repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.rsplit_once(':')
        .filter(|(_, tag)| !tag.contains('/'))
        .map_or(name, |(name, _)| name)
}

/// The first group of a pattern in a service's settings, in any case.
fn setting(service: &Service, pattern: &str) -> Option<String> {
    let pattern = Regex::new(&format!("(?im){pattern}")).expect("a valid pattern");
    Some(pattern.captures(&service.settings())?[1].to_owned())
}

impl Product {
    pub(super) fn of_image(image: &str) -> Option<Product> {
        match repository(image)
            .trim_end_matches("-server")
            .rsplit(['/', '-', '_'])
            .next()?
        {
            "etcd" => Some(Product::Etcd),
            "zookeeper" => Some(Product::ZooKeeper),
            "redis" | "valkey" => Some(Product::Redis),
            _ => None,
        }
    }

    /// The name of its built-in system.
    pub(super) fn name(self) -> &'static str {
        match self {
            Product::Etcd => "etcd",
            Product::ZooKeeper => "zookeeper",
            Product::Redis => "redis",
        }
    }

    /// Makes the services fit the built-in client, and lists what that client cannot do.
    pub(super) fn adapt(self, services: &mut [Service], omissions: &mut Omissions) {
        const UNSUPPORTED: &str = r"(requirepass|(?:redis|valkey|etcd_root)_password|zoo_enable_auth=yes|client.urls[=: ]+https|tls.port|cluster.enabled[= ]yes)";
        for service in &mut *services {
            service.port = Some(self.client_port(service));
            if self == Product::Etcd {
                // The client reports the leader by its member name.
                service.aliases.extend(setting(
                    service,
                    r#"(?:\s--?name[= ]|^etcd_name=|^name: )['"]?([\w.-]+)"#,
                ));
            }
            if let Some(found) = setting(service, UNSUPPORTED) {
                omissions.add(&service.name, format!("`{found}`: the built-in client supports no passwords, TLS or Redis Cluster; adapt `client`"));
            }
        }
        if self == Product::Redis && services.len() > 1 {
            services.sort_by_cached_key(|service| {
                setting(service, "(replicaof|slaveof|_master_host|_primary_host)").is_some()
            });
            omissions.add("client", "it uses only n1, the primary; for failover see `schism init --from redis-sentinel`");
        }
    }

    fn client_port(self, service: &Service) -> u16 {
        let (pattern, default) = match self {
            Product::Etcd => (r"listen.client.urls[=: ]+\S+?:(\d+)", 2379),
            Product::ZooKeeper => (
                r"(?:client_?port=|zoo_port(?:_number)?=|:\w+;(?:[\w.]+:)?)(\d+)",
                2181,
            ),
            Product::Redis => (
                r"(?:--port |^port |^(?:redis|valkey)_port_number=)(\d+)",
                6379,
            ),
        };
        setting(service, pattern)
            .and_then(|port| port.parse().ok())
            .unwrap_or(default)
    }

    /// The configured election timeout, or else the customary one.
    pub(super) fn election_timeout_ms(self, service: &Service) -> Option<u64> {
        let number = |name: &str, default: u32| {
            u64::from(
                setting(service, &format!(r"{name}[=: ]+(\d+)"))
                    .and_then(|text| text.parse().ok())
                    .unwrap_or(default),
            )
        };
        match self {
            Product::Etcd => Some(number("election.timeout", 1000)),
            Product::ZooKeeper => Some(number("tick_?time", 2000) * number("sync_?limit", 5)),
            Product::Redis => None,
        }
    }
}

//! The built-in systems whose client can test a cluster from a Compose file.

use regex::Regex;

use super::project::Omissions;
use super::service::{Service, image_repository};

/// A built-in system. Its patterns are matched case-insensitively against the settings of a
/// service.
#[derive(Debug)]
pub(super) struct KnownProduct {
    pub(super) name: &'static str,
    /// The suffixes of the system's image and program names.
    words: &'static [&'static str],
    default_port: u16,
    /// A pattern that captures the client port.
    port: Option<&'static str>,
    /// A pattern that captures a setting that the client does not support.
    unsupported: Option<&'static str>,
    /// A setup that the client expects of the servers, and that a Compose file may not provide.
    expects: Option<&'static str>,
    /// A pattern that matches a replica's settings, if the client connects only to the primary, n1.
    replica: Option<&'static str>,
}

pub(super) const USES_ONLY_PRIMARY: &str =
    "it uses only n1, the primary; for failover see the systems `redis-sentinel` and `patroni`";

const REDIS_PORT: &str = r"(?:--port |^port |^(?:redis|valkey)_port_number=)(\d+)";
const REDIS_UNSUPPORTED: &str = r"(requirepass|(?:redis|valkey)_password|tls.port)";
const POSTGRES_PORT: &str = r"(?:\s-p |^pgport=|\s-c port=|^postgresql_port_number=)(\d+)";

const PRODUCTS: &[KnownProduct] = &[
    KnownProduct::new("conclave", &["conclave"], 7100),
    KnownProduct::new("etcd", &["etcd"], 2379)
        .with_port_regex(r"listen.client.urls[=: ]+\S+?:(\d+)")
        .with_unsupported_setting_regex(r"(etcd_root_password|client.urls[=: ]+https)"),
    KnownProduct::new("zookeeper", &["zookeeper"], 2181)
        .with_port_regex(r"(?:(?:^|\s|=|zookeeper_|zoo_)client_?port=|zoo_port(?:_number)?=|:\w+;(?:[\w.]+:)?)(\d+)(?:[^\w:.]|$)")
        .with_unsupported_setting_regex(r"(zoo_enable_auth=yes|secure_?client_?port|zoo_tls_client_enable=(?:true|yes))"),
    KnownProduct::new("redis-cluster", &["redis-cluster", "valkey-cluster"], 6379)
        .with_port_regex(REDIS_PORT)
        .with_unsupported_setting_regex(REDIS_UNSUPPORTED)
        .with_expected_setup("a cluster that has been created"),
    KnownProduct::new("redis-sentinel", &["redis-sentinel", "valkey-sentinel"], 6379)
        .with_unsupported_setting_regex(REDIS_UNSUPPORTED)
        .with_expected_setup("a server and a Sentinel on each node"),
    KnownProduct {
        replica: Some("(replicaof|slaveof|_master_host|_primary_host)"),
        ..KnownProduct::new("redis", &["redis", "valkey"], 6379).with_port_regex(REDIS_PORT).with_unsupported_setting_regex(REDIS_UNSUPPORTED)
    },
    KnownProduct::new("consul", &["consul"], 8500)
        .with_port_regex(r"-http-port[= ](\d+)")
        .with_unsupported_setting_regex(r"(-https-port|\bacl\b)")
        .with_expected_setup("only servers, which listen with `-client 0.0.0.0`"),
    KnownProduct::new("hashicorp-vault", &["vault"], 8200)
        .with_port_regex(r"listen.address[= ]\S*:(\d+)")
        .with_unsupported_setting_regex("(tls_cert_file)")
        .with_expected_setup("an unsealed cluster, a key-value engine and the secret `token`"),
    KnownProduct::new("kafka", &["kafka", "cp-server", "kafka-native"], 9092)
        .with_port_regex(r"^kafka_(?:cfg_)?listeners=(?:\S*,)?plaintext://[^:]*:(\d+)")
        .with_unsupported_setting_regex(r"listeners=\S*(sasl_\w+|\bssl)://")
        .with_expected_setup("`schism install` of this directory, and brokers that are numbered from 1 and create topics automatically"),
    KnownProduct::new("mongodb", &["mongo", "mongod", "mongodb"], 27017)
        .with_port_regex(r"(?:--port[= ]|^mongodb_port_number=)(\d+)")
        .with_unsupported_setting_regex("(root_password|--auth|--keyfile|--tlsmode)")
        .with_expected_setup("an initiated replica set"),
    KnownProduct::new("nats", &["nats"], 4222)
        .with_port_regex(r"(?:--port[= ]|\s-p |^port[:= ]+)(\d+)")
        .with_unsupported_setting_regex("(--auth|--pass|--tls|^authorization)")
        .with_expected_setup("JetStream, and server names equal to the node names"),
    KnownProduct::new("patroni", &["patroni", "spilo"], 5432)
        .with_expected_setup("the user `postgres` without a password, and its tables"),
    KnownProduct {
        replica: Some("(pg_basebackup|primary_conninfo|replication_mode=(?:slave|replica))"),
        ..KnownProduct::new("postgres", &["postgres", "postgresql"], 5432)
            .with_port_regex(POSTGRES_PORT)
            .with_expected_setup("the user `postgres` without a password, and its tables")
    },
    KnownProduct::new("keepalived", &["keepalived"], 8000)
        .with_expected_setup("a virtual address, and a service on each node that answers with its name"),
];

/// The first capture group of a pattern in a service's settings, matched case-insensitively.
pub(super) fn find_setting_by_regex(service: &Service, pattern: &str) -> Option<String> {
    let pattern = Regex::new(&format!("(?im){pattern}")).expect("a valid pattern");
    Some(pattern.captures(&service.settings)?[1].to_owned())
}

impl KnownProduct {
    const fn new(
        name: &'static str,
        words: &'static [&'static str],
        default_port: u16,
    ) -> KnownProduct {
        KnownProduct {
            name,
            words,
            default_port,
            port: None,
            unsupported: None,
            expects: None,
            replica: None,
        }
    }

    const fn with_port_regex(self, pattern: &'static str) -> KnownProduct {
        KnownProduct {
            port: Some(pattern),
            ..self
        }
    }

    const fn with_unsupported_setting_regex(self, pattern: &'static str) -> KnownProduct {
        KnownProduct {
            unsupported: Some(pattern),
            ..self
        }
    }

    const fn with_expected_setup(self, what: &'static str) -> KnownProduct {
        KnownProduct {
            expects: Some(what),
            ..self
        }
    }

    /// The product of an image or a program, such as `bitnami/etcd:3.5` or `/bin/redis-server`.
    pub(super) fn from_image_name(name: &str) -> Option<&'static KnownProduct> {
        const EDITIONS: &[&str] = &["server", "community", "enterprise", "stack"];
        let name = image_repository(name).rsplit('/').next()?.to_lowercase();
        let mut words: Vec<&str> = name.split(['-', '_']).collect();
        loop {
            let name = format!("-{}", words.join("-"));
            let matches = |product: &&KnownProduct| {
                product
                    .words
                    .iter()
                    .any(|word| name.ends_with(&format!("-{word}")))
            };
            if let Some(product) = PRODUCTS.iter().find(matches) {
                return Some(product);
            }
            words
                .pop()
                .filter(|word| EDITIONS.contains(word) || word.parse::<u32>().is_ok())?;
        }
    }

    /// The product that a service runs, by its program or else its image.
    pub(super) fn of_service(service: &Service) -> Option<&'static KnownProduct> {
        let program = service.plain_argv.iter().find(|word| *word != "entrypoint");
        let product = program
            .and_then(|word| KnownProduct::from_image_name(word))
            .or(KnownProduct::from_image_name(&service.image))?;
        if product.name == "redis"
            && find_setting_by_regex(service, "(cluster.enabled[= ]yes)").is_some()
        {
            KnownProduct::from_image_name("redis-cluster")
        } else {
            Some(product)
        }
    }

    /// Whether the client uses only the primary, however the other servers are started.
    pub(super) fn has_one_primary(&self) -> bool {
        self.replica.is_some()
    }

    /// Adapts the servers to the built-in client, and lists the settings that the client does not
    /// support.
    pub(super) fn adapt_to_built_in_client(
        &self,
        services: &mut [Service],
        omissions: &mut Omissions,
    ) {
        let name = self.name;
        for service in &mut *services {
            service.port = Some(self.client_port(service));
            if matches!(name, "etcd" | "nats") {
                // The client reports the leader by its member name.
                service.aliases.extend(find_setting_by_regex(
                    service,
                    r#"(?:\s--?(?:server_)?name[= ]|^etcd_name=|^(?:server_)?name: )['"]?([\w.-]+)"#,
                ));
            }
            if let Some(found) = self
                .unsupported
                .and_then(|pattern| find_setting_by_regex(service, pattern))
            {
                omissions.add(&service.name, format!("`{found}`: the built-in client supports neither TLS nor passwords; adapt `client`"));
            }
        }
        if let Some(what) = self.expects {
            omissions.add(
                "client",
                format!("it expects {what}; `schism init --from {name}` shows how to set that up"),
            );
        }
        if let Some(replica) = self.replica.filter(|_| services.len() > 1) {
            services
                .sort_by_cached_key(|service| find_setting_by_regex(service, replica).is_some());
            omissions.add("client", USES_ONLY_PRIMARY);
        }
    }

    pub(super) fn client_port(&self, service: &Service) -> u16 {
        let port = self
            .port
            .and_then(|pattern| find_setting_by_regex(service, pattern)?.parse().ok());
        port.unwrap_or(self.default_port)
    }

    /// The service's configured election timeout, or else the product's default.
    pub(super) fn election_timeout_ms(&self, service: &Service) -> Option<u64> {
        let number = |name: &str, default: u32| {
            let text = find_setting_by_regex(service, &format!(r"{name}[=: ]+(\d+)"));
            u64::from(text.and_then(|text| text.parse().ok()).unwrap_or(default))
        };
        match self.name {
            "etcd" => Some(number("election.timeout", 1000)),
            "zookeeper" => Some(number("tick_?time", 2000) * number("sync_?limit", 5)),
            // NATS has no setting, and waits for up to twice this.
            "nats" => Some(4500),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_in_systems_are_recognized_by_image_name() {
        // These are applications, or other uses of a product. The client of `mysql` needs its own login.
        let others = [
            "id-service",
            "kubernetes-lease",
            "locked-job",
            "mysql",
            "nats-streams",
            "postgres-lease",
        ];
        for name in systems::SYSTEMS.iter().map(|system| system.name()) {
            let product = KnownProduct::from_image_name(&format!("schism/{name}"))
                .map(|product| product.name);
            assert_eq!(product, (!others.contains(&name)).then_some(name));
        }
        for (image, name) in [
            ("mongodb/mongodb-community-server:7.0", Some("mongodb")),
            ("confluentinc/cp-server", Some("kafka")),
            ("localhost:5000/zalando/spilo-16@sha256:1", Some("patroni")),
            ("mongo-express", None),
            ("provectuslabs/kafka-ui", None),
        ] {
            assert_eq!(
                KnownProduct::from_image_name(image).map(|product| product.name),
                name,
                "{image}"
            );
        }
    }
}

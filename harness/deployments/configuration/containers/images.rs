//! The usual images of the products. A script in `images/` imitates what each entry point does with the image's
//! documented variables, and is followed like the user's own.

use regex::Regex;

use super::version_in_tag;
use crate::configuration::files::Files;
use crate::configuration::program::Program;
use crate::configuration::setting::Setting;
use crate::configuration::source::Source;

/// A script expands this variable if it imitates only some of its image's variables.
pub const MARKER: &str = "SCHISM_IMITATES_SOME";

pub struct Image {
    /// A pattern for the end of the repository.
    repository: &'static str,
    pub entrypoint: &'static [&'static str],
    pub command: &'static [&'static str],
    dir: &'static str,
    /// The paths and texts of files in the image.
    files: &'static [(&'static str, &'static str)],
    /// The image's own variables, as `NAME=VALUE` with spaces between them. `<version>` is that of its tag.
    environment: &'static str,
    /// A pattern for the variables that the real entry point may turn into settings.
    variables: &'static str,
    /// The server's version in a reference to the image.
    pub version: fn(&str) -> Option<String>,
}

const PLAIN: Image = Image {
    repository: "",
    entrypoint: &[],
    command: &[],
    dir: "/",
    files: &[],
    environment: "",
    variables: "^$",
    version: version_in_tag,
};
const ENTRYPOINT: &str = "/usr/local/bin/docker-entrypoint.sh";
const PASS_ON: &str = "exec \"$@\"\n";
/// The account of the routes is public, and the same in every copy of the image.
const NATS_CONFIGURATION: &str = "port: 4222\nmonitor_port: 8222\ncluster {\n  name: my_cluster\n  port: 6222\n  \
    authorization { user: ruser, password: T0pS3cr3t, timeout: 2 }\n  routes: []\n}\n";

/// An image of Bitnami, whose scripts are below `/opt/bitnami/scripts/NAME`.
macro_rules! bitnami {
    ($name:literal, $variables:literal) => {
        Image {
            repository: concat!("bitnami(legacy)?/", $name),
            entrypoint: &[concat!("/opt/bitnami/scripts/", $name, "/entrypoint.sh")],
            command: &[concat!("/opt/bitnami/scripts/", $name, "/run.sh")],
            files: &[
                (
                    concat!("/opt/bitnami/scripts/", $name, "/entrypoint.sh"),
                    PASS_ON,
                ),
                (
                    concat!("/opt/bitnami/scripts/", $name, "/run.sh"),
                    include_str!(concat!("images/bitnami-", $name, ".sh")),
                ),
                ("/entrypoint.sh", PASS_ON),
                (
                    "/run.sh",
                    include_str!(concat!("images/bitnami-", $name, ".sh")),
                ),
            ],
            variables: $variables,
            ..PLAIN
        }
    };
}

/// The first that matches counts.
const IMAGES: &[Image] = &[
    bitnami!("etcd", "^ETCD_(CFG_|DISASTER_RECOVERY|START_FROM_SNAPSHOT)"),
    bitnami!("zookeeper", "^ZOO_"),
    bitnami!("redis", "^REDIS_"),
    bitnami!("redis-sentinel", "^REDIS_"),
    Image {
        repository: "confluentinc/cp-zookeeper",
        command: &["/etc/confluent/docker/run"],
        files: &[(
            "/etc/confluent/docker/run",
            include_str!("images/confluent-zookeeper.sh"),
        )],
        variables: "^ZOOKEEPER_(SSL|AUTH|SECURE|X509|CLIENT_PORT_UNIFICATION)",
        version: zookeeper_of_confluent,
        ..PLAIN
    },
    Image {
        repository: "/kubernetes-zookeeper",
        files: &[(
            "/usr/bin/start-zookeeper",
            include_str!("images/kubernetes-zookeeper.sh"),
        )],
        // Its tags are like `1.0-3.4.10`.
        version: |image| {
            version_in_tag(&format!(
                ":{}",
                image.rsplit_once(':')?.1.split_once('-')?.1
            ))
        },
        ..PLAIN
    },
    Image {
        repository: "(^|library/|docker\\.io/)zookeeper",
        entrypoint: &["/docker-entrypoint.sh"],
        command: &["zkServer.sh", "start-foreground"],
        files: &[("/docker-entrypoint.sh", include_str!("images/zookeeper.sh"))],
        environment: "ZOO_CONF_DIR=/conf ZOOCFGDIR=/conf ZOO_DATA_DIR=/data ZOO_DATA_LOG_DIR=/datalog ZOO_IMAGE_VERSION=<version>",
        ..PLAIN
    },
    Image {
        repository: "(^|library/|docker\\.io/)redis",
        entrypoint: &[ENTRYPOINT],
        command: &["redis-server"],
        dir: "/data",
        files: &[(
            ENTRYPOINT,
            "case $1 in -* | *.conf) exec redis-server \"$@\" ;; esac\nexec \"$@\"\n",
        )],
        ..PLAIN
    },
    Image {
        repository: "valkey/valkey(-bundle)?",
        entrypoint: &[ENTRYPOINT],
        command: &["valkey-server"],
        dir: "/data",
        files: &[(
            ENTRYPOINT,
            "case $1 in -* | *.conf) set -- valkey-server \"$@\" ;; esac\nexec \"$@\" $VALKEY_EXTRA_FLAGS\n",
        )],
        ..PLAIN
    },
    Image {
        repository: "(^|library/|docker\\.io/)nats",
        entrypoint: &[ENTRYPOINT],
        command: &["--config", "/etc/nats/nats-server.conf"],
        files: &[
            (
                ENTRYPOINT,
                "case $1 in -*) exec nats-server \"$@\" ;; esac\nexec \"$@\"\n",
            ),
            ("/etc/nats/nats-server.conf", NATS_CONFIGURATION),
            ("/nats-server.conf", NATS_CONFIGURATION),
        ],
        ..PLAIN
    },
    Image {
        repository: "(coreos|etcd-development|k8s\\.io|k8s\\.gcr\\.io|google_containers)/etcd(-amd64|-arm64)?",
        command: &["etcd"],
        ..PLAIN
    },
];

/// The series of ZooKeeper that comes with a release of Confluent's platform.
fn zookeeper_of_confluent(image: &str) -> Option<String> {
    let tag = version_in_tag(image)?;
    let numbers = Vec::from_iter(tag.split('.').flat_map(str::parse::<u32>));
    let firsts = [
        ([7, 6], "3.8"),
        ([7, 0], "3.6"),
        ([5, 4], "3.5"),
        ([0, 0], "3.4"),
    ];
    let (_, series) = firsts.iter().find(|(first, _)| numbers[..] >= first[..])?;
    Some((*series).to_owned())
}

fn repository_of(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    Regex::new(pattern).expect("a valid pattern").is_match(text)
}

/// The server that an image is named after. A tool for it, such as `etcd-browser`, has further words.
pub fn program_named_by(image: &str) -> Option<Program> {
    let name = repository_of(image).rsplit('/').next()?.to_lowercase();
    let last_word = name
        .trim_end_matches("-amd64")
        .trim_end_matches("-server")
        .rsplit(['-', '_'])
        .next()?;
    Some(match last_word {
        _ if name.starts_with("spilo") => Program::Patroni,
        "patroni" => Program::Patroni,
        "etcd" => Program::Etcd,
        "zookeeper" => Program::ZooKeeper,
        "sentinel" => Program::Sentinel,
        "redis" | "valkey" => Program::Redis,
        "nats" => Program::Nats,
        _ => return None,
    })
}

pub fn may_have_server(image: &str) -> bool {
    program_named_by(image).is_some()
}

/// The usual command of a server, and how the names of its main file begin and end.
pub fn usual_start(
    program: Program,
) -> (
    &'static [&'static str],
    &'static [(&'static str, &'static str)],
) {
    match program {
        Program::Patroni => (&["patroni"], &[("patroni", "ml"), ("postgres", "ml")]),
        Program::Etcd => (&["etcd"], &[]),
        Program::ZooKeeper => (
            &["zkServer.sh", "start-foreground"],
            &[("zoo.cfg", ""), ("zookeeper.properties", "")],
        ),
        Program::Sentinel => (&["redis-sentinel"], &[("", "sentinel.conf")]),
        Program::Redis => (&["redis-server"], &[("redis", ".conf")]),
        Program::Nats => (&["nats-server"], &[("", ".conf")]),
    }
}

impl Image {
    pub fn find(image: &str) -> Option<&'static Image> {
        let repository = repository_of(image);
        IMAGES
            .iter()
            .find(|known| matches(&format!("{}$", known.repository), repository))
    }

    /// Adds the image's files. Their lines have the place of its `reference`.
    pub fn install(&self, files: &mut Files, reference: &Setting) {
        for (path, text) in self.files {
            let mut source = Source::from_lines(&reference.with_value(*text).lines());
            source.is_stand_in = true;
            files.write(path, source);
        }
        files.dir = self.dir.into();
    }

    pub fn defaults(&self, reference: &Setting) -> Vec<Setting> {
        let version = version_in_tag(reference.value.expose()).unwrap_or_default();
        let environment = self.environment.replace("<version>", &version);
        let assignments = environment.split_whitespace();
        assignments
            .filter_map(|text| reference.with_value(text).as_assignment())
            .collect()
    }

    pub fn may_read(&self, variable: &str) -> bool {
        matches(self.variables, variable)
    }
}

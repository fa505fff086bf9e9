//! Copies of small ensembles, and of those in `tests/deployments`.

use std::path::Path;

use crate::configuration::{Change, Configuration, Layout, Remedy, Risk};

const BASE: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/srv/zk\nclientPort=2181\n";
const THREE: &str =
    "server.1=a.test:2888:3888\nserver.2=b.test:2888:3888\nserver.3=c.test:2888:3888\n";

fn with(lines: &str) -> Configuration {
    Configuration::from_texts(&[("zoo.cfg", &format!("{BASE}{lines}"))]).unwrap()
}

fn deployment(name: &str) -> Configuration {
    let dir = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("tests/deployments");
    Configuration::read(&[dir.join(name)]).unwrap().unwrap()
}

fn system(configuration: &Configuration, changes: &[Change]) -> String {
    let copy = configuration.copy(&Layout::default(), changes).unwrap();
    copy.withheld.fill(&copy.files[0].1)
}

fn notes(configuration: &Configuration) -> String {
    format!(
        "{:?}",
        configuration.copy(&Layout::default(), &[]).unwrap().notes
    )
}

/// The text of a file on each node, or one text if they are the same.
fn versions(system: &str, file: &str) -> Vec<String> {
    let table: toml::Table = system.parse().unwrap();
    let tag = regex::Regex::new(r"\{%.*?%\}").unwrap();
    let texts = tag.split(table["files"][file].as_str().unwrap());
    texts
        .filter(|it| !it.is_empty())
        .map(str::to_owned)
        .collect()
}

fn first_remedy(configuration: &Configuration, risk: Risk) -> Remedy {
    let mut remedies = configuration.remedies(&Layout::default()).into_iter();
    remedies.find(|it| it.risks.contains(&risk)).unwrap()
}

#[track_caller]
fn check(text: &str, present: &[&str], absent: &[&str]) {
    for part in present {
        assert!(text.contains(part), "{part} is missing from {text}");
    }
    for part in absent {
        assert!(!text.contains(part), "{part} is in {text}");
    }
}

#[test]
fn the_last_value_counts_and_unfamiliar_settings_stay() {
    let configuration = with(&format!(
        "{THREE}syncLimit : 3  \r\n!forceSync=no\nnovel=a, \\\n  b\\nc\n"
    ));
    check(
        &system(&configuration, &[]),
        &["\"6000ms\"", "novel=a, b\\u000ac\n"],
        &["forceSync", "/srv", "syncLimit=5"],
    );
    assert_eq!(
        configuration.resets(),
        ["tickTime", "novel"].map(Change::remove)
    );
}

#[test]
fn observers_come_from_the_named_dynamic_file() {
    let current = "server.1=a.test:2888:3888\nserver.2=b.test:2888:3888\nserver.7=c.test:2888:3888:observer;2191";
    let configuration = Configuration::from_texts(&[
        (
            "zoo.cfg",
            &format!("{BASE}dynamicConfigFile=/srv/zoo.cfg.dynamic.2\n"),
        ),
        ("zoo.cfg.dynamic.1", THREE),
        ("zoo.cfg.dynamic.2", current),
    ])
    .unwrap();
    let copy = system(&configuration, &[]);
    check(
        &copy,
        &["n1 n2", "port = [2181, 2181, 2191]"],
        &["server.3"],
    );
    assert_eq!(versions(&copy, "myid"), ["1", "2", "7"]);
    check(
        &versions(&copy, "zoo.cfg")[2],
        &["clientPort=2191"],
        &["server."],
    );
    let remedy = first_remedy(&configuration, Risk::NoService);
    assert_eq!(remedy.about, "make server.7 a participant");
    check(
        &system(&configuration, &remedy.changes),
        &[":participant;2191"],
        &["observer", "voters"],
    );
}

#[test]
fn each_server_has_the_wildcard_for_itself() {
    let copy = system(&with(&THREE.replace("b.test", "0.0.0.0")), &[]);
    let files = versions(&copy, "zoo.cfg");
    check(
        &files[0],
        &["server.1=0.0.0.0:", "server.2={{nodes[1].ip}}:"],
        &[],
    );
    check(
        &files[1],
        &["server.2=0.0.0.0:", "server.1={{nodes[0].ip}}:"],
        &[],
    );
}

#[test]
fn a_repeated_address_collides_but_a_shared_host_does_not() {
    check(
        &system(&with(&THREE.replace("c.test", "B.test")), &[]),
        &["server.3={{nodes[1].ip}}"],
        &[],
    );
    let shared = with(&THREE.replace("c.test:2888:3888", "b.test:2889:3889"));
    check(&system(&shared, &[]), &["server.3={{nodes[2].ip}}"], &[]);
    check(
        &notes(&shared),
        &["server.2 and server.3 share a host"],
        &[],
    );
}

#[test]
fn an_incomplete_deployment_is_refused_on_its_line() {
    for (line, message) in [
        ("syncLimit=5 # ticks", "not a number"),
        ("server.1=${HOST}:2888:3888", "id and address"),
        (
            "dynamicConfigFile=/srv/missing",
            "not among the given files",
        ),
        ("quorum.auth.enableSasl=true", "needs a JAAS file"),
        ("novel=\\uf8f0", "invalid"),
    ] {
        let error = Configuration::from_texts(&[("zoo.cfg", &format!("{BASE}{line}\n"))])
            .and_then(|it| it.copy(&Layout::default(), &[]))
            .unwrap_err();
        check(&error.message, &[message], &[]);
        assert_eq!(error.source.lines().count(), 6, "{line}");
    }
}

#[test]
fn tls_and_sasl_work_without_the_users_secrets() {
    let configuration = deployment("zookeeper-kafka");
    let copy = system(&configuration, &[]);
    check(
        &copy,
        &[
            "port = 2182",
            "--tls",
            "ssl.quorum.keyStore.type=PEM",
            "sessionRequireClientSASLAuth=true",
            "zookeeper-password",
        ],
        &["invented", "/srv", "javaagent", "JKS", "kafka"],
    );
    check(
        &versions(&copy, "jaas.conf")[0],
        &[
            r#""user_peer"="generated-password-3""#,
            r#""password"="generated-password-3""#,
        ],
        &[],
    );
    check(
        &notes(&configuration),
        &["-javaagent"],
        &["invented", "Warning"],
    );
}

#[test]
fn servers_without_a_trust_store_trust_the_generated_authority() {
    let configuration = with(&format!(
        "{THREE}sslQuorum=true\nssl.quorum.keyStore.location=/pki/key.p12\n"
    ));
    check(
        &versions(&system(&configuration, &[]), "zoo.cfg")[0],
        &[
            "ssl.quorum.trustStore.type=PEM",
            "ssl.quorum.trustStore.location=tls/ca.pem",
        ],
        &["ssl.trustStore"],
    );
    check(&notes(&configuration), &["The JVM trusts"], &[]);
}

#[test]
fn an_option_of_the_jvm_is_removed_where_it_is_written() {
    let configuration = deployment("zookeeper-sites");
    check(
        &system(&configuration, &[]),
        &["-Dzookeeper.forceSync=no"],
        &["invented", "jute", "TokenProvider", "data/log", "Xmx4g"],
    );
    let changes = first_remedy(&configuration, Risk::LostWrites).changes;
    assert_eq!(
        configuration.place_of(&changes[0]).unwrap(),
        "zookeeper-env.sh, line 4"
    );
    check(
        &system(&configuration, &changes),
        &["snapCount=50000"],
        &["forceSync"],
    );
}

#[test]
fn init_limit_is_raised_for_data_that_takes_longer() {
    let remedies = |data_bytes| {
        let mut layout = Layout::default();
        layout.volume.data_bytes = data_bytes;
        let all = with(THREE).remedies(&layout).into_iter();
        Vec::from_iter(all.map(|remedy| remedy.about)).join("; ")
    };
    check(
        &remedies(500_000_000),
        &["set initLimit=40"],
        &["initLimit=5"],
    );
    check(&remedies(50_000_000), &[], &["initLimit=40"]);
}

#[test]
fn a_change_reaches_the_file_of_every_server() {
    let configuration = deployment("zookeeper-sites");
    check(
        &system(&configuration, &[]),
        &["group.1=1:2", "weight.3=1"],
        &[],
    );
    let remedy = first_remedy(&configuration, Risk::NoService);
    check(
        &system(&configuration, &remedy.changes),
        &[],
        &["group.", "weight."],
    );
    check(
        &configuration.diff(&remedy.changes),
        &["zk1/conf/zoo.cfg", "zk3/conf/zoo.cfg"],
        &[],
    );
}

//! Checks the files that each node gets, and the remedies for typical mistakes.

use std::path::Path;

use super::super::{Configuration, Layout, Remedy, Risk, SystemCopy};
use super::words;

const REDIS: &str = "bind 192.0.2.1\nrequirepass hidden-1\nmasterauth hidden-1\nappendonly yes\n";
const SENTINEL: &str = "sentinel monitor shop 192.0.2.1 6379 2\nsentinel auth-pass shop hidden-1\n";

/// A sound deployment with further lines.
fn with(redis: &str, sentinel: &str) -> Configuration {
    Configuration::from_texts(&[
        ("redis.conf", &format!("{REDIS}{redis}")),
        ("sentinel.conf", &format!("{SENTINEL}{sentinel}")),
    ])
    .unwrap()
}

fn deployment(name: &str) -> Configuration {
    let dir = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("tests/deployments");
    Configuration::read(&[dir.join(name)]).unwrap().unwrap()
}

fn copy_of(configuration: &Configuration) -> SystemCopy {
    let copy = configuration.copy(&Layout::default(), &[]).unwrap();
    for private in ["hidden", "example-only", "/var/", "/opt/"] {
        assert!(
            !format!("{copy:?}").contains(private),
            "{private}: {copy:?}"
        );
    }
    copy
}

/// The template of a file on the node with this number.
fn file(copy: &SystemCopy, name: &str, node: usize) -> String {
    let system: toml::Table = copy.files[0].1.parse().unwrap();
    let text = copy.withheld.fill(system["files"][name].as_str().unwrap());
    let own = text.split(&format!("index == {node} %}}")).last().unwrap();
    own.split("{% e").next().unwrap().to_owned()
}

#[track_caller]
fn assert_has(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|other| other == *line), "{line}:\n{text}");
    }
}

fn first_remedy(configuration: &Configuration, risk: Risk) -> Option<Remedy> {
    configuration
        .remedies(&Layout::default())
        .into_iter()
        .find(|remedy| remedy.risks.contains(&risk))
}

#[test]
fn words_follow_the_quoting_of_redis() {
    let split = |line: &str| {
        words::split(line).map(|all| Vec::from_iter(all.into_iter().map(|word| word.0)))
    };
    let all = split(r#"a#b  "\x41\n\"" 'c\'\n' "" "\xc3\xa9""#).unwrap();
    assert_eq!(all, ["a#b", "A\n\"", "c'\\n", "", "é"]);
    assert_eq!(split(&words::join(&all)), Some(all));
    assert_eq!(split("a \"b"), None);
    assert_eq!(split("'a'b"), None);
}

#[test]
fn one_file_serves_all_hosts_and_keeps_unfamiliar_settings() {
    let copy = copy_of(&with(
        "Min-Slaves-To-Write 1\nnovel 'a b'\nloadmodule /opt/a.so\n",
        "",
    ));
    assert_eq!(copy.members, ["192.0.2.1", "n2", "n3"]);
    assert!(!file(&copy, "redis.conf", 1).contains("replicaof"));
    assert_has(
        &file(&copy, "redis.conf", 3),
        &[
            "bind {{ip}}",
            "min-replicas-to-write 1",
            "novel \"a b\"",
            "replicaof {{nodes[0].ip}} 6379",
        ],
    );
}

#[test]
fn a_replica_selects_its_group() {
    let copy = copy_of(&with(
        "bind 192.0.2.8\nslaveof 192.0.2.7 6379\n",
        "sentinel monitor mail 192.0.2.7 6379 2\nsentinel down-after-milliseconds mail 700\n",
    ));
    assert_eq!(copy.members, ["192.0.2.7", "192.0.2.8", "n3"]);
    assert!(!file(&copy, "sentinel.conf", 1).contains("shop"));
    assert_has(&copy.files[0].1, &["election-timeout = \"700ms\""]);
}

#[test]
fn an_id_is_shared_unless_sentinel_wrote_it() {
    for (rest, expected) in [("", 3), ("sentinel current-epoch 0\n", 1)] {
        let configuration = with("", &format!("sentinel myid abc\n{rest}"));
        let copy = copy_of(&configuration);
        let sharing =
            (1..=3).filter(|node| file(&copy, "sentinel.conf", *node).contains("myid abc"));
        assert_eq!(sharing.count(), expected);
        assert_eq!(
            first_remedy(&configuration, Risk::NoStart).is_some(),
            expected == 3
        );
    }
}

#[test]
fn a_rewritten_file_gives_the_members_and_their_ids() {
    let configuration = deployment("sentinel-rewritten");
    let copy = copy_of(&configuration);
    assert_eq!(
        copy.members,
        ["198.51.100.21", "198.51.100.22", "198.51.100.30"]
    );
    assert_eq!(file(&copy, "redis.conf", 3), "");
    for node in 1..=3 {
        for other in 1..=3 {
            let id = other.to_string().repeat(40);
            let line = if other == node {
                format!("sentinel myid {id}")
            } else {
                format!(
                    "sentinel known-sentinel quotes {{{{nodes[{}].ip}}}} 26379 {id}",
                    other - 1
                )
            };
            assert_has(&file(&copy, "sentinel.conf", node), &[&line]);
        }
    }
    assert_eq!(first_remedy(&configuration, Risk::NoStart), None);
}

#[test]
fn a_digest_in_an_acl_still_matches_its_password() {
    let configuration = deployment("sentinel-tls-acl");
    let copy = copy_of(&configuration);
    assert_eq!(copy.members.len(), 3);
    let redis = file(&copy, "redis.conf", 3);
    assert_has(
        &redis,
        &[
            "tls-key-file ../../redis-tls/key.pem",
            "replica-announce-ip {{ip}}",
            "replicaof {{nodes[0].ip}} 6390",
        ],
    );
    let password = redis
        .lines()
        .find_map(|line| line.strip_prefix("masterauth "))
        .unwrap();
    let user = format!(
        "user replication on #{} +ping +psync +replconf",
        super::render::sha256(password)
    );
    assert_has(&file(&copy, "redis.acl", 1), &["user default off", &user]);
    assert_eq!(first_remedy(&configuration, Risk::NoStart), None);
}

#[test]
fn a_shared_include_is_edited_once() {
    let configuration = deployment("sentinel-tls-acl");
    let changes = [super::Change::set("appendfsync", "no")];
    let diff = configuration.diff(&changes);
    assert_eq!(diff.matches("appendfsync").count(), 2, "{diff}");
    let copy = configuration.copy(&Layout::default(), &changes).unwrap();
    assert!(!copy.files[0].1.contains("appendfsync always"));
}

#[test]
fn sentinels_that_are_gone_stay_in_the_electorate() {
    let replicas = [2, 3].map(|n| format!("sentinel known-replica shop 192.0.2.{n} 6379\n"));
    let sentinels =
        [9, 2, 3].map(|n| format!("sentinel known-sentinel shop 192.0.2.{n} 26379 id{n}\n"));
    let configuration = with("", &(replicas.concat() + &sentinels.concat()));
    let layout = Layout {
        servers: Some(3),
        ..Layout::default()
    };
    let copy = configuration.copy(&layout, &[]).unwrap();
    assert_eq!(copy.members.len(), 3);
    assert_has(
        &file(&copy, "sentinel.conf", 2),
        &["sentinel known-sentinel shop 203.0.113.1 26379 id9"],
    );
    assert!(
        configuration.remedies(&layout)[0]
            .about
            .contains("SENTINEL RESET")
    );
}

#[test]
fn each_mistake_has_its_remedy_first() {
    for (redis, sentinel, risk, edit) in [
        ("appendonly no", "", Risk::LostWrites, "+appendonly yes"),
        ("", "", Risk::LostWrites, "+appendfsync always"),
        ("", "", Risk::TwoLeaders, "+min-replicas-to-write 1"),
        (
            "min-slaves-to-write 2",
            "",
            Risk::NoService,
            "+min-replicas-to-write 1",
        ),
        ("slave-priority 0", "", Risk::NoService, "-slave-priority 0"),
        (
            "rename-command config hidden-2",
            "",
            Risk::NoService,
            "sentinel rename-command: (not set) → *",
        ),
        (
            "rename-command CONFIG ''",
            "",
            Risk::NoService,
            "-rename-command CONFIG",
        ),
        (
            "masterauth hidden-2",
            "",
            Risk::NoStart,
            "masterauth: ******** → ********",
        ),
        (
            "",
            "sentinel auth-pass shop hidden-2",
            Risk::NoStart,
            "line 3: sentinel auth-pass: ******** → ********",
        ),
        (
            "user s on >hidden-1 +@all",
            "sentinel auth-user shop s",
            Risk::NoStart,
            "line 5: user: ******** → ********",
        ),
        ("", "bind 127.0.0.1", Risk::NoStart, "+bind 0.0.0.0"),
    ] {
        let configuration = with(redis, sentinel);
        let changes = first_remedy(&configuration, risk).unwrap().changes;
        let mut diff = configuration.diff(&changes);
        diff.extend(
            configuration
                .describe(&changes)
                .iter()
                .map(ToString::to_string),
        );
        assert!(
            diff.contains(edit) && !diff.contains("hidden"),
            "{edit}:\n{diff}"
        );
    }
}

#[test]
fn bad_input_gets_its_line_and_no_secret() {
    for (line, message) in [
        ("requirepass \"hidden", "unbalanced"),
        ("hidden", "a directive and its value"),
        ("replicaof ${PRIMARY} 6379", "unrendered"),
        ("replicaof 192.0.2.1:6379", "a host and a port"),
        ("aclfile /etc/users.acl", "not among the given files"),
        ("cluster-enabled yes", "Redis Cluster"),
    ] {
        let error =
            Configuration::from_texts(&[("redis.conf", &format!("{REDIS}{line}"))]).unwrap_err();
        assert_eq!(error.place().0, 5, "{line}");
        let error = format!("{error:?}");
        assert!(
            error.contains(message) && !error.contains("hidden"),
            "{error}"
        );
    }
}

#[test]
fn valkey_runs_as_valkey() {
    let files = [("valkey.conf", REDIS), ("sentinel.conf", SENTINEL)];
    let layout = Layout {
        version: Some("9.1".to_owned()),
        ..Layout::default()
    };
    let copy = Configuration::from_texts(&files)
        .unwrap()
        .copy(&layout, &[]);
    let system: toml::Table = copy.unwrap().files[0].1.parse().unwrap();
    assert_eq!(system["params"]["bin"].as_str(), Some("valkey-server"));
    assert_eq!(system["software"]["version"].as_str(), Some("valkey-9.1"));
    let built_in = systems::find("redis-sentinel").unwrap();
    let params = built_in
        .defaults()
        .merged(&systems::software::version_param("valkey-9.1"));
    let installation = built_in.installation(&params).unwrap().unwrap();
    assert_eq!(installation.sources[0].conda, ["valkey-server=9.1"]);
    assert!(built_in.check_version(&params, "9.1.0").is_ok());
}

#[test]
fn protected_mode_is_turned_off_only_if_the_servers_met_on_loopback() {
    let server = |port| format!("bind 127.0.0.1\nprotected-mode yes\nport {port}\n");
    let on_loopback = Configuration::from_texts(&[
        ("redis-1.conf", &server(7000)),
        (
            "redis-2.conf",
            &(server(7001) + "replicaof 127.0.0.1 7000\n"),
        ),
        ("sentinel.conf", "sentinel monitor shop 127.0.0.1 7000 1\n"),
    ]);
    let is_off = |found: &Configuration| {
        file(&copy_of(found), "redis.conf", 1).contains("protected-mode no")
    };
    assert!(is_off(&on_loopback.unwrap()));
    assert!(!is_off(&with("protected-mode yes\n", "")));
}

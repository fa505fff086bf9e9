//! Tests of the copy's files, remedies and diffs. None starts a server.

use std::path::Path;

use crate::configuration::{Change, Configuration, Layout, SystemCopy};

fn layout(version: &str) -> Layout {
    Layout {
        version: Some(version.to_owned()),
        ..Layout::default()
    }
}

fn stored(name: &str) -> Configuration {
    let dir = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .join("tests/deployments")
        .join(name);
    Configuration::read(&[dir]).unwrap().unwrap()
}

fn written(text: &str) -> Configuration {
    Configuration::from_texts(&[("nats.conf", text)]).unwrap()
}

fn clustered(cluster: &str) -> Configuration {
    written(&format!(
        "server_name: mq-1\njetstream: enabled\ncluster {{ name: c, {cluster} }}"
    ))
}

fn copy(configuration: &Configuration, changes: &[Change]) -> SystemCopy {
    configuration.copy(&layout("2.10.27"), changes).unwrap()
}

/// The template of a server's file, on one line.
fn file(copy: &SystemCopy, node: usize) -> String {
    let system: toml::Table = copy.files[0].1.parse().unwrap();
    let all = copy
        .withheld
        .fill(system["files"]["nats.conf"].as_str().unwrap());
    Vec::from_iter(all.split("{% elif").nth(node).unwrap().split_whitespace()).join(" ")
}

fn remedy(configuration: &Configuration, about: &str) -> Vec<Change> {
    let remedies = configuration.remedies(&layout("2.10.27"));
    remedies
        .into_iter()
        .find(|remedy| remedy.about.contains(about))
        .map_or(Vec::new(), |remedy| remedy.changes)
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part} in {text}");
    }
}

#[test]
fn each_file_is_a_server_with_its_includes_aliases_and_variables() {
    let copy = copy(&stored("nats-per-server"), &[]);
    assert_eq!(copy.members, ["orders-1", "orders-2", "orders-3"]);
    let second = file(&copy, 1);
    assert_has(
        &second,
        &[
            r#"server_tags: [ "az:2" ]"#,
            r#"store_dir: "data""#,
            r#"default_permissions: { publish: [ "orders.>" ]"#,
            "@{{nodes[0].ip}}:6422",
            "Shop: {",
            "Legacy.*",
        ],
    );
    let login = regex::Regex::new(r"://(generated-[\w-]+):(generated-[\w-]+)@").unwrap();
    let (_, [user, password]) = login.captures(&second).unwrap().extract();
    let expected = format!(r#"authorization: {{ user: "{user}" password: "{password}""#);
    assert_has(&second, &[&expected]);
    assert!(
        !second.contains("nodes[1]")
            && !second.contains("{{wildcard")
            && !second.contains("orders_only")
    );
    assert_has(
        &copy.files[0].1,
        &["after-info", "\"max_bytes\"", "port = 4422"],
    );
}

#[test]
fn a_config_map_needs_no_variables_of_its_pods() {
    let copy = copy(&stored("nats-config-map"), &[]);
    assert_eq!(copy.members, ["events-0", "events-1", "events-2"]);
    assert_has(
        &file(&copy, 2),
        &[
            "max_file_store: 50Gi",
            "connect_retries: 120",
            "0.0.0.0:20443",
            r#"advertise: "{{ip}}""#,
        ],
    );
    assert_has(
        &copy.files[0].1,
        &[r#""auth_token":"generated-password-1""#],
    );
}

#[test]
fn sound_deployments_leak_nothing_and_need_no_repair() {
    for configuration in ["nats-per-server", "nats-config-map"].map(stored) {
        let all = format!("{:?}", copy(&configuration, &[]));
        for private in ["invented", "192.0.2.", "prod.test", "/var/", "/etc/orders"] {
            assert!(!all.contains(private), "{private} in {all}");
        }
        assert_eq!(remedy(&configuration, "every"), []);
    }
}

#[test]
fn routes_name_all_servers_the_others_or_a_seed() {
    for (routes, count, of_second) in [
        ("mq-1 mq-2 mq-3", 3, "012"),
        ("mq-2 mq-3", 3, "02"),
        ("mq-2 mq-3 mq-4", 4, "023"),
        ("192.0.2.2 192.0.2.3", 3, "02"),
        ("mq-1 mq-2", 2, "01"),
        ("mq-1", 3, "0"),
        ("mq.prod.test", 3, "012"),
    ] {
        let urls = Vec::from_iter(routes.split(' ').map(|host| format!("nats://{host}:6222")));
        let copy = copy(
            &clustered(&format!("port: 6222, routes: [{}]", urls.join(","))),
            &[],
        );
        let targets = String::from_iter(
            file(&copy, 1)
                .split("nodes[")
                .skip(1)
                .map(|rest| &rest[..1]),
        );
        assert_eq!(
            (copy.members.len(), &*targets),
            (count, of_second),
            "{routes}"
        );
    }
}

#[test]
fn mistakes_stay_in_the_copy_until_their_remedy() {
    for (cluster, about, sound) in [
        (
            "port: 6222, routes: [nats://mq-1:6222]",
            "list every",
            "nodes[2]",
        ),
        (
            "port: 6222, routes: [nats://mq-1:6222, nats://mq-2:6222]",
            "add a server",
            "nodes[2]",
        ),
        (
            "port: 6222, routes: [nats://mq-1:4222]",
            "cluster port",
            "ip}}:6222",
        ),
        (
            "listen: localhost:6222, routes: [nats://mq-1:6222]",
            "loopback",
            "0.0.0.0:6222",
        ),
        (
            "port: 6222, authorization { user: r, pass: hidden-a }, routes: [nats://r:hidden-b@mq-1:6222]",
            "login",
            "password-2@",
        ),
    ] {
        let configuration = clustered(cluster);
        let changes = remedy(&configuration, about);
        assert!(
            !file(&copy(&configuration, &[]), 0).contains(sound),
            "{about}"
        );
        assert_has(&file(&copy(&configuration, &changes), 0), &[sound]);
        assert!(!format!("{changes:?} {}", configuration.diff(&changes)).contains("hidden"));
    }
}

#[test]
fn a_loss_of_unsynced_writes_is_documented_only_without_a_remedy() {
    let configuration = written("jetstream {}");
    for (version, has_remedy) in [("2.9.25", false), ("2.10.0", true)] {
        let remedies = configuration.remedies(&layout(version));
        assert_eq!(remedies[0].about.contains("sync_interval"), has_remedy);
        let copy = configuration.copy(&layout(version), &[]).unwrap();
        assert_eq!(copy.files[0].1.contains("[[documented]]"), !has_remedy);
    }
}

#[test]
fn a_diff_edits_the_block_as_it_is_written() {
    for (text, added) in [
        (
            "jetstream { Sync = 5s }",
            "+jetstream { Sync = \"always\" }\n",
        ),
        (
            "jetstream: enabled",
            "+jetstream: {\n+  sync_interval: \"always\"\n+}\n",
        ),
        (
            "jetstream {\n\tdomain: d\n}",
            "+\tsync_interval: \"always\"\n",
        ),
        (
            r#"{"jetstream": {"max_file": 1}}"#,
            r#"+{"jetstream": {"sync_interval": "always", "max_file": 1}}"#,
        ),
    ] {
        let configuration = written(text);
        assert_has(
            &configuration.diff(&remedy(&configuration, "sync_interval")),
            &[added],
        );
    }
    let removal = [Change::remove("jetstream.max_file_store")];
    let one_line = written("jetstream { max_mem: 1G; max_file: 20G; sync: 5s }");
    assert_has(&one_line.diff(&removal), &["max_mem: 1G; sync"]);
    let shared = stored("nats-per-server").describe(&removal);
    let expected = "base.conf, line 6: jetstream.max_file_store: 20G → (not set)";
    assert_eq!(shared.len(), 1);
    assert_has(&shared[0].to_string(), &[expected]);
}

#[test]
fn the_environment_and_the_flags_of_a_unit_count() {
    let unit = "[Service]\nEnvironmentFile=/etc/nats.env\nExecStart=/usr/bin/nats-server -c /etc/nats.conf -js --name=a\n";
    let files = [
        ("nats.conf", "max_payload: $SIZE\nnovel: 1"),
        ("nats.env", "SIZE=2MB"),
        ("nats.service", unit),
    ];
    for (count, name) in [(2, "server-1"), (3, "a")] {
        let copy = copy(&Configuration::from_texts(&files[..count]).unwrap(), &[]);
        assert_has(&file(&copy, 0), &["max_payload: 2MB novel: 1"]);
        assert_eq!(copy.members, [name]);
    }
}

#[test]
fn the_main_file_is_the_one_that_includes_the_others() {
    let files = [
        ("js.conf", "jetstream {}"),
        ("main.conf", "ping_max: 7\ninclude js.conf"),
    ];
    let copy = copy(&Configuration::from_texts(&files).unwrap(), &[]);
    assert_has(&file(&copy, 0), &["ping_max: 7 jetstream: {"]);
}

#[test]
fn a_system_account_outlasts_its_operator() {
    let configuration =
        written("operator: hidden\nsystem_account: AB\nresolver_preload { AB: hidden }");
    let file = file(&copy(&configuration, &[]), 0);
    assert_has(&file, &["accounts: { SYS: {} }", "system_account: \"SYS\""]);
    assert!(!file.contains("hidden"));
}

#[test]
fn bad_files_get_a_reason_without_their_secrets() {
    let doubling =
        Vec::from_iter((0..30).map(|level| format!("v{}: [$v{level}, $v{level}]", level + 1)))
            .join("\n");
    for (text, reason) in [
        ("jetstream {\nkey: hidden", "closing `}`"),
        ("token: \"hidden", "closing quote"),
        ("port: $PORT", "no file sets"),
        ("port: ${PORT}", "unrendered"),
        ("include nats.conf", "includes are limited"),
        ("jetstream: off", "disabled"),
        ("accounts { A {} }", "no account"),
        ("cluster { port: 6222 }", "no route"),
        (&"a {".repeat(100), "too deeply"),
        (&format!("v0: 1\n{doubling}"), "too many"),
    ] {
        let result = Configuration::from_texts(&[("nats.conf", text)])
            .and_then(|read| read.copy(&layout("2.10.27"), &[]));
        let error = format!("{:?}", result.unwrap_err());
        assert!(
            error.contains(reason) && !error.contains("hidden"),
            "{error}"
        );
    }
}

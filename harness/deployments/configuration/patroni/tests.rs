//! Copies of small files, and of the deployments in `tests/deployments`.

use std::path::Path;

use super::super::{Change, Configuration, Layout, Remedy, Risk, SystemCopy};

const MEMBER: &str = "\
scope: shop
name: pg1
etcd3: {hosts: [kv1.test, kv2.test, kv3.test]}
postgresql:
  listen: 192.0.2.1:5432
";

fn deployment(name: &str) -> Configuration {
    let dir = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .join("tests/deployments")
        .join(name);
    Configuration::read(&[dir]).unwrap().unwrap()
}

fn member_with(more: &str, others: &[(&str, &str)]) -> Configuration {
    let text = format!("{MEMBER}{more}\n");
    Configuration::from_texts(&[&[("patroni.yml", text.as_str())], others].concat()).unwrap()
}

fn copy(configuration: &Configuration) -> SystemCopy {
    configuration.copy(&Layout::default(), &[]).unwrap()
}

fn system(copy: &SystemCopy) -> toml::Table {
    copy.files[0].1.parse().unwrap()
}

fn yaml(copy: &SystemCopy) -> String {
    system(copy)["files"]["patroni.yml"]
        .as_str()
        .unwrap()
        .to_owned()
}

fn first_remedy(configuration: &Configuration, risk: Risk) -> Remedy {
    let remedies = configuration.remedies(&Layout::default());
    remedies
        .into_iter()
        .find(|it| it.risks.contains(&risk))
        .unwrap()
}

#[test]
fn no_secret_command_path_or_address_reaches_a_copy() {
    for name in ["patroni-witness", "patroni-kubernetes"] {
        let copy = copy(&deployment(name));
        let text = format!("{copy:?}");
        for part in [
            "invented-",
            "192.0.2.",
            ".test",
            "/scripts",
            "/usr/share",
            "/var/",
            "/tls/",
            "wal-g",
            "wal2json",
        ] {
            assert!(!text.contains(part), "{name} has {part}");
        }
        assert!(yaml(&copy).contains("watchdog:\n  mode: \"off\""));
    }
}

#[test]
fn etcd_shares_the_hosts_that_it_shares_in_the_deployment() {
    let witness = copy(&deployment("patroni-witness"));
    assert_eq!(witness.members, ["ledger01", "ledger02"]);
    assert!(
        yaml(&witness)
            .contains("{{nodes[0].ip}}:2379,{{nodes[1].ip}}:2379,{{roles.etcd[0].ip}}:2379")
    );
    assert_eq!(
        system(&copy(&member_with("", &[])))["roles"]["etcd"]["nodes"].as_integer(),
        Some(3)
    );
    for hosts in [
        "localhost:2379",
        "192.0.2.1",
        "[192.0.2.1, 192.0.2.2, 192.0.2.3]",
    ] {
        let shared = copy(&member_with(&format!("etcd3:\n  hosts: {hosts}"), &[]));
        assert!(!system(&shared).contains_key("roles"), "{hosts}");
    }
}

#[test]
fn a_pod_keeps_its_name_timeouts_and_unfamiliar_settings() {
    let copy = copy(&deployment("patroni-kubernetes"));
    assert_eq!(copy.members, ["basket-0", "basket-1", "basket-2"]);
    assert_eq!(
        system(&copy)["params"]["election-timeout"].as_str(),
        Some("20s")
    );
    assert!(
        system(&copy)["setup"]
            .as_str()
            .unwrap()
            .ends_with("setup.sh patronictl 1 --set loop_wait=5")
    );
    assert!(yaml(&copy).contains("bg_mon.listen_address"));
    assert!(
        copy.notes
            .iter()
            .any(|it| it.text.contains("the DCS kubernetes"))
    );
}

#[test]
fn the_stored_configuration_is_not_merged_with_the_initial_one() {
    let stored = [("patroni.dynamic.json", r#"{"ttl": 40}"#)];
    let configuration = member_with("bootstrap: {dcs: {synchronous_mode: on}}", &stored);
    let has_mode = |changes: &[Change]| {
        yaml(&configuration.copy(&Layout::default(), changes).unwrap()).contains("synchronous_mode")
    };
    let changes = first_remedy(&configuration, Risk::LostWrites).changes;
    assert_eq!(changes, [Change::set("dcs.synchronous_mode", "true")]);
    assert!(has_mode(&changes));
    assert!(!has_mode(&[]));
    assert!(!has_mode(&[Change::remove("dcs.ttl")]));
}

#[test]
fn a_remedy_edits_a_setting_where_it_is_written() {
    let auto = [("postgresql.auto.conf", "fsync = 'off'\n")];
    for (configuration, risk, key, value) in [
        (
            member_with("  parameters: {synchronous_commit: local}", &[]),
            Risk::LostWrites,
            "postgresql.parameters.synchronous_commit",
            "on",
        ),
        (
            member_with("", &auto),
            Risk::LostWrites,
            "auto_conf.fsync",
            "on",
        ),
        (
            member_with("bootstrap: {dcs: {retry_timeout: 60}}", &[]),
            Risk::TwoLeaders,
            "bootstrap.dcs.retry_timeout",
            "10",
        ),
        (
            deployment("patroni-witness"),
            Risk::NoRecovery,
            "bootstrap.dcs.postgresql.use_pg_rewind",
            "true",
        ),
    ] {
        assert_eq!(
            first_remedy(&configuration, risk).changes,
            [Change::set(key, value)]
        );
    }
}

#[test]
fn a_member_that_pg_hba_omits_stays_locked_out() {
    let configuration = member_with(
        "restapi: {allowlist: [192.0.2.1, 192.0.2.2, 192.0.2.9]}\n\
         bootstrap: {pg_hba: [host replication all 192.0.2.0/30 md5, host all all all md5]}",
        &[],
    );
    let text = yaml(&copy(&configuration));
    assert!(text.contains("host replication all {{nodes[1].ip}}/32"));
    assert!(!text.contains("host replication all {{nodes[2].ip}}/32"));
    let rule = Change::set(
        "bootstrap.pg_hba[2]",
        "host replication replicator 192.0.2.9/32 md5",
    );
    assert_eq!(first_remedy(&configuration, Risk::NoStart).changes, [rule]);
}

#[test]
fn an_option_of_initdb_is_never_shell_code() {
    let text = yaml(&copy(&member_with(
        "bootstrap: {initdb: [data-checksums, encoding: $(hostname)]}",
        &[],
    )));
    assert!(text.contains("data-checksums") && !text.contains("hostname"));
}

#[test]
fn incomplete_and_ambiguous_files_are_refused() {
    let other = MEMBER.replace("shop", "bank");
    let unrendered = MEMBER.replace("pg1", "${NAME}");
    for (files, message) in [
        (
            vec![("config", "ttl: 30\nloop_wait: 10")],
            "only the dynamic configuration",
        ),
        (vec![("a.yml", MEMBER), ("b.yml", &other)], "two clusters"),
        (vec![("a.yml", unrendered.as_str())], "unrendered"),
        (
            vec![("a.yml", MEMBER), ("config", "ttl: 30s\nloop_wait: 10")],
            "number of seconds",
        ),
    ] {
        let error = Configuration::from_texts(&files)
            .and_then(|it| it.copy(&Layout::default(), &[]))
            .unwrap_err();
        assert!(format!("{error:?}").contains(message), "{error:?}");
    }
}

#[test]
fn the_store_gets_the_tuning_and_the_size_of_its_own_files() {
    let start = |copy: &SystemCopy, name: &str| system(copy)["services"][name]["start"].to_string();
    let with_etcd = copy(&deployment("patroni-etcd"));
    let script = start(&with_etcd, "etcd");
    assert!(script.contains("ETCD_ELECTION_TIMEOUT=5000") && !script.contains("pre-vote"));
    assert_eq!(with_etcd.colocated.unwrap().nodes, ["n1", "n2", "n3"]);

    let with_zookeeper = copy(&deployment("patroni-zookeeper"));
    assert!(start(&with_zookeeper, "zookeeper").contains("syncLimit=2"));
    assert!(yaml(&with_zookeeper).contains("{{roles.zookeeper[2].ip}}:2181"));
    assert_eq!(with_zookeeper.colocated, None);

    let peers = Vec::from_iter((1..=5).map(|id| format!("kv{id}=http://kv{id}.test:2380")));
    let five = format!("ETCD_NAME=kv1\nETCD_INITIAL_CLUSTER={}\n", peers.join(","));
    let larger = copy(&member_with("", &[("etcd.env", &five)]));
    assert_eq!(
        system(&larger)["roles"]["etcd"]["nodes"].as_integer(),
        Some(5)
    );
}

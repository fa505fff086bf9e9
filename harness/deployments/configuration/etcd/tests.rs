//! Tests of the importer for etcd, from files to the generated definition.

use std::path::Path;
use std::time::Duration;

use super::super::{Change, Configuration, Layout, NoteKind, Risk};

fn environment(number: usize, extra: &str) -> String {
    format!(
        "ETCD_NAME=kv{number}
ETCD_LISTEN_PEER_URLS=http://192.0.2.{number}:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://192.0.2.{number}:2380
ETCD_INITIAL_CLUSTER=kv1=http://192.0.2.1:2380,kv2=http://192.0.2.2:2380,kv3=http://192.0.2.3:2380
{extra}
"
    )
}

fn with(extra: &str) -> Configuration {
    Configuration::from_texts(&[("etcd.env", &environment(1, extra))]).unwrap()
}

fn deployment(name: &str) -> Configuration {
    let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
        .join("tests/deployments")
        .join(name);
    Configuration::read(&[path]).unwrap().unwrap()
}

fn definition(configuration: &Configuration, changes: &[Change]) -> toml::Table {
    let copy = configuration.copy(&Layout::default(), changes).unwrap();
    copy.files[0].1.parse().unwrap()
}

/// The start script of each node.
fn starts(configuration: &Configuration, changes: &[Change]) -> Vec<String> {
    let definition = definition(configuration, changes);
    definition["start"]
        .as_str()
        .unwrap()
        .split("{% elif")
        .map(str::to_owned)
        .collect()
}

fn warns(configuration: &Configuration, layout: &Layout, text: &str) -> bool {
    let notes = configuration.copy(layout, &[]).unwrap().notes;
    notes
        .iter()
        .any(|note| note.kind == NoteKind::Warning && note.text.contains(text))
}

#[test]
fn one_file_configures_every_member_and_keeps_unfamiliar_settings() {
    let configuration = with("ETCD_NOVEL=7\nETCD_ROOT_PASSWORD=hunter22\nETCD_DATA_DIR=/srv/kv");
    let starts = starts(&configuration, &[]);
    assert_eq!(starts.len(), 3);
    for (number, start) in (1..).zip(starts) {
        for kept in [
            &format!("ETCD_NAME=kv{number}"),
            "ETCD_NOVEL='withheld_etcd_novel_1",
            "kv3=http://{{nodes[2].ip}}:2380",
        ] {
            assert!(start.contains(kept), "{kept}: {start}");
        }
        for gone in ["hunter22", "/srv/kv", "192.0.2"] {
            assert!(!start.contains(gone), "{start}");
        }
    }
}

#[test]
fn a_wrong_name_or_address_stays_wrong() {
    for (line, expected) in [
        ("ETCD_NAME=kv9", "ETCD_NAME=kv9"),
        (
            "ETCD_LISTEN_PEER_URLS=http://127.0.0.1:2380",
            "PEER_URLS=http://127.0.0.1:2380",
        ),
        (
            "ETCD_LISTEN_PEER_URLS=http://192.0.2.2:2380",
            "PEER_URLS=http://{{nodes[1].ip}}",
        ),
        (
            "ETCD_INITIAL_ADVERTISE_PEER_URLS=http://192.0.2.9:2380",
            "PEER_URLS=http://203.0.113.1",
        ),
    ] {
        assert!(starts(&with(line), &[])[0].contains(expected), "{line}");
    }
}

#[test]
fn a_mistake_of_one_member_stays_with_it_until_the_remedy() {
    let configuration = Configuration::from_texts(&[
        (
            "etcd.service",
            "[Service]\nEnvironmentFile=/etc/etcd/env\nExecStart=/usr/bin/etcd --max-wals 9\n",
        ),
        ("kv1.env", &environment(1, "")),
        ("kv2.env", &environment(2, "ETCD_UNSAFE_NO_FSYNC=True")),
        ("kv3.env", &environment(3, "")),
    ])
    .unwrap();
    let have = |changes: &[Change], text: &str| {
        Vec::from_iter(
            starts(&configuration, changes)
                .iter()
                .map(|start| start.contains(text)),
        )
    };
    assert_eq!(have(&[], "--max-wals=9"), [true; 3]);
    assert_eq!(have(&[], "FSYNC"), [false, true, false]);
    let remedy = configuration.remedies(&Layout::default()).remove(0);
    assert_eq!(remedy.about, "remove ETCD_UNSAFE_NO_FSYNC");
    assert!(remedy.risks.contains(&Risk::LostWrites));
    assert_eq!(
        configuration.place_of(&remedy.changes[0]).unwrap(),
        "kv2.env, line 5"
    );
    assert_eq!(have(&remedy.changes, "FSYNC"), [false; 3]);
}

#[test]
fn a_timeout_under_ten_round_trips_gets_a_warning() {
    for (round_trip_ms, expected) in [(100, false), (101, true)] {
        let layout = Layout {
            round_trip: Duration::from_millis(round_trip_ms),
            ..Layout::default()
        };
        assert_eq!(warns(&with(""), &layout, "ten round trips"), expected);
    }
}

#[test]
fn a_shorter_timeout_takes_the_heartbeat_with_it() {
    let configuration = with("ETCD_ELECTION_TIMEOUT=5000\nETCD_HEARTBEAT_INTERVAL=250");
    let changes = configuration.remedies(&Layout::default()).remove(0).changes;
    assert!(starts(&configuration, &changes)[2].contains("ETCD_HEARTBEAT_INTERVAL=100"));
    assert_eq!(
        definition(&configuration, &changes)["params"]["election-timeout"].as_str(),
        Some("1000ms")
    );
}

#[test]
fn what_the_files_do_not_say_is_refused() {
    let discovery = "ETCD_INITIAL_CLUSTER=\nETCD_DISCOVERY_SRV=kv.test";
    let copy = |extra, servers| {
        with(extra).copy(
            &Layout {
                servers,
                ..Layout::default()
            },
            &[],
        )
    };
    assert_eq!(copy(discovery, Some(5)).unwrap().members.len(), 5);
    for (extra, servers, expected) in [
        (discovery, None, "their number is unknown"),
        ("", Some(5), "is 3, not 5"),
        ("ETCD_ELECTION_TIMEOUT=$(cat timeout)", None, "depends on"),
        ("ETCD_INITIAL_CLUSTER=$PEERS", None, "$PEERS"),
    ] {
        let error = format!("{:?}", copy(extra, servers).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_configuration_file_overrides_the_unit() {
    let configuration = deployment("etcd-systemd");
    let definition = definition(&configuration, &[]);
    assert_eq!(
        definition["params"]["election-timeout"].as_str(),
        Some("1500ms")
    );
    assert_eq!(definition["port"].as_integer(), Some(4001));
    assert!(warns(
        &configuration,
        &Layout::default(),
        "ignores ETCD_ELECTION_TIMEOUT"
    ));
    let yaml = definition["files"]["etcd.yml"].as_str().unwrap();
    assert_eq!(yaml.matches("auto-tls: true").count(), 6);
    assert!(yaml.contains("enable-grpc-gateway: true"));
    assert!(!yaml.contains("/var/") && !yaml.contains(".test"), "{yaml}");
}

#[test]
fn pods_that_joined_one_by_one_form_one_cluster_of_their_version() {
    let configuration = deployment("etcd-static-pods");
    let copy = configuration.copy(&Layout::default(), &[]).unwrap();
    assert_eq!(copy.members, ["plane-1", "plane-2", "plane-3"]);
    assert!(
        copy.notes
            .iter()
            .any(|note| note.text.starts_with("etcd 3.5.16 runs"))
    );
    let changes = [Change::set("election-timeout", "700")];
    for start in starts(&configuration, &changes) {
        for text in [
            "plane-3=https://{{nodes[2].ip}}",
            "--peer-key-file=tls/key.pem",
            "--election-timeout=700",
        ] {
            assert!(start.contains(text), "{text}: {start}");
        }
        assert!(
            start
                .lines()
                .all(|it| !it.contains("existing") || it.contains("-e replaced"))
        );
    }
    assert_eq!(
        configuration
            .diff(&changes)
            .matches("+    - --election-timeout=700")
            .count(),
        3
    );
}

#[test]
fn the_script_that_a_unit_starts_adds_its_flags() {
    let configuration = Configuration::from_texts(&[
        (
            "etcd.service",
            "[Service]\nEnvironmentFile=/etc/etcd.env\nExecStart=/opt/run\n",
        ),
        ("etcd.env", &environment(1, "")),
        (
            "run",
            "#!/bin/sh\netcd --version\nexec etcd --unsafe-no-fsync \"$@\"\n",
        ),
    ])
    .unwrap();
    assert!(starts(&configuration, &[])[2].contains("--unsafe-no-fsync=true"));
}

#[test]
fn a_command_whose_output_is_a_value_starts_no_server() {
    let has_no_pass = |line: &str| {
        let text = format!("ETCD_NAME=a\nETCD_DATA_DIR=/var/lib/etcd\n{line}\n");
        let configuration = Configuration::from_texts(&[("etcd.env", &text)]).unwrap();
        let notes = configuration.copy(&Layout::default(), &[]).unwrap().notes;
        notes
            .iter()
            .any(|note| note.to_string().contains("no pass:"))
    };
    assert!(!has_no_pass("GOMAXPROCS=$(nproc)"));
    assert!(has_no_pass("start-store"));
}

//! What the files alone show: things that grow or run out, and members that differ.

use std::fs;

use super::super::{Configuration, Defect, Layout, NoteKind, SystemCopy};

const ETCD: &str = "ETCD_NAME=a\nETCD_INITIAL_CLUSTER=a=http://a.test:2380,b=http://b.test:2380,c=http://c.test:2380\n";
const ZOOKEEPER: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/srv/zk\nclientPort=2181\n\
    server.1=a.test:2888:3888\nserver.2=b.test:2888:3888\nserver.3=c.test:2888:3888\n";
const PATRONI: &str = include_str!("../../../../examples/defaults/patroni/patroni.yml");

fn copy(files: &[(&str, &str)]) -> SystemCopy {
    let configuration = Configuration::from_texts(files).unwrap();
    configuration.copy(&Layout::default(), &[]).unwrap()
}

fn has_note(copy: &SystemCopy, kind: NoteKind, words: &str) -> bool {
    let mut notes = copy.notes.iter();
    notes.any(|note| note.kind == kind && note.text.contains(words))
}

#[test]
fn what_only_grows_gets_a_warning_until_it_is_limited() {
    for (file, base, addition, expected) in [
        ("etcd.env", ETCD, "", true),
        ("etcd.env", ETCD, "ETCD_AUTO_COMPACTION_RETENTION=0", true),
        (
            "etcd.env",
            ETCD,
            "ETCD_AUTO_COMPACTION_RETENTION=10m",
            false,
        ),
        (
            "etcd.env",
            ETCD,
            "ETCD_TRUSTED_CA_FILE=/etc/kubernetes/pki/etcd/ca.crt",
            false,
        ),
        ("zoo.cfg", ZOOKEEPER, "", true),
        ("zoo.cfg", ZOOKEEPER, "autopurge.purgeInterval=0", true),
        ("zoo.cfg", ZOOKEEPER, "autopurge.purgeInterval=1", false),
    ] {
        let copy = copy(&[(file, &format!("{base}{addition}\n"))]);
        let warns = has_note(&copy, NoteKind::Warning, "Nothing in these files");
        assert_eq!(warns, expected, "{file} with {addition}");
    }
    for (limit, expected) in [("", true), ("maxmemory 0", true), ("maxmemory 2gb", false)] {
        let copy = copy(&[
            (
                "redis.conf",
                &format!("port 6379\nappendonly yes\n{limit}\n"),
            ),
            ("sentinel.conf", "sentinel monitor it a.test 6379 2\n"),
        ]);
        let warns = has_note(&copy, NoteKind::Warning, "Set maxmemory");
        assert_eq!(warns, expected, "{limit}");
    }
}

#[test]
fn a_paused_cluster_is_not_said_to_demote_its_primary() {
    let dynamic = r#"{"ttl": 30, "pause": true}"#;
    let copy = copy(&[("patroni.yml", PATRONI), ("patroni.dynamic.json", dynamic)]);
    assert!(has_note(&copy, NoteKind::Warning, "is paused"));
    assert!(!has_note(&copy, NoteKind::Warning, "failsafe_mode"));
}

#[test]
fn the_timeouts_state_their_limits() {
    let ensemble = copy(&[("zoo.cfg", ZOOKEEPER)]);
    assert!(has_note(&ensemble, NoteKind::Limit, "250 MB at 100 Mbit/s"));
    let limited = |limit: &str| {
        let redis = format!("port 6379\n{limit}\n");
        copy(&[
            ("redis.conf", &redis),
            ("sentinel.conf", "sentinel monitor it a.test 6379 2\n"),
        ])
    };
    assert!(has_note(
        &limited(""),
        NoteKind::Limit,
        "127 s at 1 MB/s: at most 1587 MB"
    ));
    let small = limited("client-output-buffer-limit slave 8m 0 0");
    assert!(has_note(&small, NoteKind::Limit, "at most 100 MB"));
    let unlimited = limited("client-output-buffer-limit replica 0 0 0");
    assert!(!has_note(&unlimited, NoteKind::Limit, ""));
    let unsynced = r#"{"ttl": 30, "postgresql": {"parameters": {"synchronous_commit": "off"}}}"#;
    let unsynced = copy(&[("patroni.yml", PATRONI), ("patroni.dynamic.json", unsynced)]);
    assert!(has_note(
        &unsynced,
        NoteKind::Defect(Defect::AsynchronousCommit),
        "synchronous_commit is off"
    ));
    let warns = |more: &[(&str, &str)]| {
        let files = [&[("patroni.yml", PATRONI)], more].concat();
        has_note(&copy(&files), NoteKind::Warning, "failsafe_mode")
    };
    assert!(warns(&[]));
    assert!(!warns(&[(
        "patroni.dynamic.json",
        r#"{"ttl": 30, "failsafe_mode": true}"#
    )]));
}

#[test]
#[ignore = "needs openssl"]
#[expect(clippy::disallowed_methods, reason = "makes the test's input")]
fn a_certificate_gets_a_warning_only_if_it_expires_soon() {
    for (days, expected) in [("1", true), ("90", false)] {
        let dir = tempfile::tempdir().unwrap();
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout peer.key -out peer.crt -days";
        let mut openssl = std::process::Command::new("openssl");
        openssl.args(request.split(' ')).arg(days).current_dir(&dir);
        assert!(openssl.output().unwrap().status.success());
        fs::copy(dir.path().join("peer.crt"), dir.path().join("proxy.pem")).unwrap();
        let text = format!("{ETCD}ETCD_PEER_CERT_FILE=/etc/etcd/pki/peer.crt\n");
        fs::write(dir.path().join("etcd.env"), text).unwrap();
        let configuration = Configuration::read(&[dir.path().to_owned()])
            .unwrap()
            .unwrap();
        let copy = configuration.copy(&Layout::default(), &[]).unwrap();
        let words = "ETCD_PEER_CERT_FILE (etcd.env, line 3) expires on";
        assert_eq!(
            has_note(&copy, NoteKind::Warning, words),
            expected,
            "{days} days"
        );
        let warns = |words| has_note(&copy, NoteKind::Warning, words);
        assert_eq!(warns("in proxy.pem expires on"), expected);
        assert!(!warns("in peer.crt"), "it is named once");
    }
}

#[test]
fn members_are_equal_unless_a_setting_or_a_duty_differs() {
    assert_eq!(copy(&[("etcd.env", ETCD)]).kinds, [0, 0, 0]);
    let slower = ETCD.replace("NAME=a", "NAME=c") + "ETCD_ELECTION_TIMEOUT=5000\n";
    assert_eq!(
        copy(&[("a.env", ETCD), ("c.env", &slower)]).kinds,
        [0, 0, 2]
    );
    let with_observer = format!("{ZOOKEEPER}server.4=d.test:2888:3888:observer\n");
    assert_eq!(copy(&[("zoo.cfg", &with_observer)]).kinds, [0, 0, 0, 3]);
    for product in ["etcd", "nats", "patroni", "sentinel", "zookeeper"] {
        let dir = format!(
            "{}/examples/defaults/{product}",
            concat!(env!("CARGO_MANIFEST_DIR"), "/../..")
        );
        let configuration = Configuration::read(&[dir.into()]).unwrap().unwrap();
        let copy = configuration.copy(&Layout::default(), &[]).unwrap();
        assert_eq!(copy.kinds, [0, 0, 0], "{product}");
    }
}

#[test]
fn mistakes_of_sentinel_need_no_run() {
    let monitor = "sentinel monitor it a.test 6379";
    let renames = "2\nsentinel rename-command it CONFIG hidden";
    for (redis, sentinel, servers, words, expected) in [
        ("", "1", 2, "add a third sentinel", true),
        ("", "2", 3, "add a third sentinel", false),
        ("", "3", 3, "which is all sentinels", true),
        ("requirepass secret", "2", 3, "has no masterauth", true),
        (
            "requirepass secret",
            "2",
            3,
            "no `sentinel auth-pass`",
            true,
        ),
        (
            "rename-command CONFIG hidden",
            "2",
            3,
            "renames or disables CONFIG",
            true,
        ),
        (
            "rename-command CONFIG hidden",
            renames,
            3,
            "renames or disables",
            false,
        ),
        (
            "min-replicas-to-write 2",
            "2",
            3,
            "then refuses writes",
            true,
        ),
        (
            "min-replicas-to-write 1",
            "2",
            3,
            "then refuses writes",
            false,
        ),
    ] {
        let files = [
            (
                "redis.conf",
                &*format!("port 6379\nappendonly yes\n{redis}\n"),
            ),
            ("sentinel.conf", &*format!("{monitor} {sentinel}\n")),
        ];
        let layout = Layout {
            servers: Some(servers),
            ..Layout::default()
        };
        let copy = Configuration::from_texts(&files)
            .unwrap()
            .copy(&layout, &[])
            .unwrap();
        let warns = has_note(&copy, NoteKind::Warning, words);
        assert_eq!(warns, expected, "{redis}; {sentinel}; {words}");
    }
}

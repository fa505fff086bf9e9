//! What the files leave open, or show to be wrong, and what a saved copy keeps of that.

use super::super::{Condition, Configuration, Defect, Layout, NoteKind, Saved, SystemCopy};

const ETCD: &str = include_str!("../../../../examples/defaults/etcd/etcd.env");
const NATS: &str = include_str!("../../../../examples/defaults/nats/nats.conf");
const PATRONI: &str = include_str!("../../../../examples/defaults/patroni/patroni.yml");
const DYNAMIC: &str = include_str!("../../../../examples/defaults/patroni/show-config.yml");
const REDIS: &str = include_str!("../../../../examples/defaults/sentinel/redis.conf");
const SENTINEL: &str = include_str!("../../../../examples/defaults/sentinel/sentinel.conf");
const ZOOKEEPER: &str = include_str!("../../../../examples/defaults/zookeeper/zoo.cfg");

fn copy(files: &[(&str, &str)], servers: Option<usize>) -> SystemCopy {
    let layout = Layout {
        servers,
        ..Layout::default()
    };
    let configuration = Configuration::from_texts(files).unwrap();
    configuration.copy(&layout, &[]).unwrap()
}

/// The names of the unmet conditions, and then the defects.
fn findings(files: &[(&str, &str)], servers: Option<usize>) -> String {
    let mut names = Vec::new();
    for note in copy(files, servers).notes {
        names.extend(note.kind.condition().map(|it| it.name().to_owned()));
        if let NoteKind::Defect(defect) = note.kind {
            names.push(format!("{defect:?}"));
        }
    }
    names.join(" ")
}

#[test]
fn the_default_files_leave_one_thing_open_at_most() {
    assert_eq!(findings(&[("etcd.env", ETCD)], None), "");
    assert_eq!(findings(&[("zoo.cfg", ZOOKEEPER)], None), "");
    assert_eq!(findings(&[("nats.conf", NATS)], None), "replicas");
    let patroni = [("patroni.yml", PATRONI), ("show-config.yml", DYNAMIC)];
    let sentinel = [("redis.conf", REDIS), ("sentinel.conf", SENTINEL)];
    for files in [patroni, sentinel] {
        assert_eq!(findings(&files, None), "members");
        assert_eq!(findings(&files, Some(3)), "");
    }
    assert_eq!(findings(&patroni[..1], Some(3)), "dynamic-configuration");
}

#[test]
fn each_product_finds_its_shared_hosts_temporary_data_and_defects() {
    let second_port = ETCD.replace("198.51.100.2:2380", "198.51.100.1:2382");
    let alone = ETCD.replace(
        ",beta=http://198.51.100.2:2380,gamma=http://198.51.100.3:2380",
        "",
    );
    let one_host = NATS
        .replace("100.2:6222", "100.1:6223")
        .replace("100.3:6222", "100.1:6224");
    let without_store = NATS.replace("store_dir: /var/lib/nats", "");
    let seed = NATS.replace(", nats://198.51.100.2:6222, nats://198.51.100.3:6222", "");
    let core = NATS.replace("jetstream {\n  store_dir: /var/lib/nats\n}", "");
    for (file, text, expected) in [
        ("etcd.env", second_port, "shared-host"),
        ("etcd.env", alone, "members"),
        (
            "etcd.env",
            ETCD.replace("/var/lib", "/dev/shm"),
            "temporary-data",
        ),
        (
            "etcd.env",
            format!("{ETCD}ETCD_WAL_DIR=/run/wal"),
            "temporary-data",
        ),
        (
            "etcd.env",
            format!("{ETCD}ETCD_UNSAFE_NO_FSYNC=true"),
            "NoSync",
        ),
        (
            "etcd.env",
            format!("{ETCD}ETCD_FORCE_NEW_CLUSTER=true"),
            "ForcedNewCluster",
        ),
        (
            "zoo.cfg",
            ZOOKEEPER.replace("100.2:2888:3888", "100.1:2889:3889"),
            "shared-host",
        ),
        (
            "zoo.cfg",
            ZOOKEEPER.replace("/var/lib", "/tmp"),
            "temporary-data",
        ),
        ("zoo.cfg", format!("{ZOOKEEPER}forceSync=no"), "NoSync"),
        ("nats.conf", one_host, "replicas shared-host"),
        ("nats.conf", without_store, "replicas temporary-data"),
        ("nats.conf", seed, "members replicas"),
        ("nats.conf", core, "jetstream replicas"),
    ] {
        assert_eq!(findings(&[(file, &text)], None), expected, "{text}");
    }
    let fenced = format!("{PATRONI}watchdog: {{mode: required}}\n");
    let files = [("patroni.yml", &*fenced), ("show-config.yml", DYNAMIC)];
    assert_eq!(findings(&files, Some(3)), "fencing");
    let remembered =
        (2..=4).map(|it| format!("sentinel known-sentinel main 198.51.100.{it} 26379 {it:040}\n"));
    let replica = "sentinel known-replica main 198.51.100.2 6379\n";
    let sentinel = format!("{SENTINEL}{replica}{}", String::from_iter(remembered));
    let files = [("redis.conf", REDIS), ("sentinel.conf", &sentinel)];
    assert_eq!(findings(&files, None), "members");
}

#[test]
fn only_the_unset_variables_of_a_server_are_unresolved() {
    for (server, application, expected) in [
        ("${NOT_SET_FOR_TEST}", "1", "settings"),
        ("1", "${NOT_SET_FOR_TEST}", ""),
    ] {
        let file = format!(
            "services:\n  db:\n    image: quay.io/coreos/etcd\n    command: etcd --name db --advertise-client-urls http://db:2379 --listen-client-urls http://0.0.0.0:2379\n    environment: {{ETCD_AUTO_COMPACTION_RETENTION: '{server}'}}\n  \
             web:\n    image: web\n    environment: {{KEY: '{application}'}}\n"
        );
        assert_eq!(findings(&[("compose.yml", &file)], None), expected);
    }
}

#[test]
fn a_saved_copy_keeps_its_hosts_conditions_and_defects() {
    let text = ETCD
        .replace("198.51.100.2:2380", "198.51.100.1:2382")
        .replace("/var/lib", "/tmp")
        + "ETCD_UNSAFE_NO_FSYNC=true";
    let copy = copy(&[("etcd.env", &text)], None);
    let dir = tempfile::tempdir().unwrap();
    systems::init::write_files(dir.path(), &copy.saved_files()).unwrap();
    let saved = Saved::read(dir.path()).unwrap();
    assert_eq!(saved.original, copy.original);
    assert_eq!(saved.original.hosts, [0, 0, 2]);
    let temporary = Condition::TemporaryData {
        on_restart: false,
        on_all_servers: true,
    };
    let kinds = [
        NoteKind::Unmet(Condition::SharedHost),
        NoteKind::Unmet(temporary),
        NoteKind::Defect(Defect::NoSync),
    ];
    assert_eq!(
        Vec::from_iter(saved.notes.iter().map(|note| note.kind)),
        kinds
    );
}

#[test]
fn a_change_of_patroni_has_the_command_for_a_running_cluster() {
    let files = [("patroni.yml", PATRONI), ("show-config.yml", DYNAMIC)];
    for files in [&files[..], &files[..1]] {
        let configuration = Configuration::from_texts(files).unwrap();
        let mut remedies = configuration.remedies(&Layout::default()).into_iter();
        let remedy = remedies
            .find(|it| it.about.starts_with("set synchronous_mode to true"))
            .unwrap();
        assert_eq!(
            configuration.commands(&remedy.changes),
            ["patronictl edit-config --set 'synchronous_mode=true'"]
        );
    }
}

#[test]
fn the_status_of_zookeeper_gets_its_groups() {
    let text = format!("{ZOOKEEPER}group.1=1:2\ngroup.2=3\nweight.1=2\n");
    let definition = &copy(&[("zoo.cfg", &text)], None).files[0].1;
    assert!(
        definition.contains(r#"[{"n1":2,"n2":1},{"n3":1}]"#),
        "{definition}"
    );
}

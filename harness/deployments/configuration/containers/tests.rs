//! Tests of Compose files and manifests, from their text to the copy.

use crate::configuration::{Condition, Configuration, Layout, NoteKind, SystemCopy};

fn copy(files: &[(&str, &str)]) -> SystemCopy {
    let configuration = Configuration::from_texts(files).unwrap();
    configuration.copy(&Layout::default(), &[]).unwrap()
}

#[track_caller]
fn assert_has(copy: &SystemCopy, parts: &[&str]) {
    let definition = &copy.files[0].1;
    for part in parts {
        assert!(definition.contains(part), "{part}: {definition}");
    }
}

fn notes(copy: &SystemCopy, kind: NoteKind) -> String {
    let own = copy.notes.iter().filter(|note| note.kind == kind);
    own.map(ToString::to_string).collect()
}

const SENTINEL: &str = r#"
x-sentinel: &sentinel
  image: redis:7
  command: sh -c 'cp /seed.conf /data/s.conf && echo "sentinel down-after-milliseconds cart $$DOWN" >>/data/s.conf && exec redis-sentinel /data/s.conf'
  environment: [DOWN=1700]
  volumes: ["./seed.conf:/seed.conf"]
services:
  first:
    image: redis:7
    command: --appendonly yes
  second:
    image: bitnami/redis:7
    environment: {REDIS_REPLICATION_MODE: slave, REDIS_MASTER_HOST: first, ALLOW_EMPTY_PASSWORD: "yes"}
  s1: *sentinel
  s2: *sentinel
  s3: *sentinel
  web:
    image: nginx
"#;

#[test]
fn compose_follows_anchors_mounts_scripts_and_the_variables_of_images() {
    let seed = "sentinel resolve-hostnames yes\nsentinel monitor cart first 6379 2\n";
    let copy = copy(&[("compose.yml", SENTINEL), ("seed.conf", seed)]);
    assert_eq!(copy.members.len(), 5);
    assert_has(
        &copy,
        &["appendonly yes", "down-after-milliseconds cart 1700"],
    );
    assert_eq!(notes(&copy, NoteKind::Unresolved), "");
}

#[test]
fn a_mount_that_is_missing_is_not_guessed() {
    let error = Configuration::from_texts(&[("compose.yml", SENTINEL)]).unwrap_err();
    assert!(error.message.contains("s.conf"), "{}", error.message);
}

const ZOOKEEPER: &str = r#"
apiVersion: v1
kind: ConfigMap
metadata: {name: timing}
data: {ZOO_TICK_TIME: "1700"}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk}
spec:
  replicas: 3
  serviceName: peers
  template:
    spec:
      volumes: [{name: data, emptyDir: {}}]
      containers:
        - name: zk
          image: zookeeper:3.8
          command: [bash, -c, 'export ZOO_MY_ID=$((${HOSTNAME##*-} + 1)); exec /docker-entrypoint.sh zkServer.sh start-foreground']
          volumeMounts: [{name: data, mountPath: /data}]
          envFrom: [{configMapRef: {name: timing}}]
          env:
            - name: ZOO_SERVERS
              value: server.1=zk-0.peers:2888:3888;2181 server.2=zk-1.peers:2888:3888;2181 server.3=zk-2.peers:2888:3888;2181
"#;

#[test]
fn a_stateful_set_has_its_replicas_and_config_maps_and_says_if_its_disk_is_temporary() {
    let copy = copy(&[("rendered.yaml", ZOOKEEPER)]);
    assert_eq!(copy.members.len(), 3);
    assert_has(&copy, &["tickTime=1700"]);
    let temporary = Condition::TemporaryData {
        on_restart: false,
        on_all_servers: true,
    };
    assert!(notes(&copy, NoteKind::Unmet(temporary)).contains("emptyDir"));
    assert_eq!(notes(&copy, NoteKind::Unresolved), "");
}

#[test]
fn a_missing_config_map_is_refused() {
    let without = ZOOKEEPER.split_once("---").unwrap().1;
    let error = Configuration::from_texts(&[("rendered.yaml", without)]).unwrap_err();
    assert!(error.help.unwrap().contains("ConfigMap"));
}

#[test]
fn what_another_tool_must_render_is_refused_with_the_next_command() {
    for (name, text, command) in [
        ("values.yaml", "replicaCount: 3\n", "helm template"),
        (
            "db.yaml",
            "apiVersion: acid.zalan.do/v1\nkind: postgresql\n",
            "k8s://",
        ),
        ("site.yml", "- hosts: all\n  roles: [etcd]\n", "ssh://"),
    ] {
        let error = Configuration::from_texts(&[(name, text)]).unwrap_err();
        assert!(error.help.as_ref().unwrap().contains(command), "{name}");
    }
}

/// The copy of a Compose file with three services, in whose text `#` is each one's number.
fn copy_of_three(service: &str) -> Result<String, String> {
    let services =
        ["1", "2", "3"].map(|number| format!("  s#: {{{service}}}\n").replace('#', number));
    let compose = format!("services:\n{}", services.concat());
    let copy = Configuration::from_texts(&[("compose.yml", &compose)])
        .and_then(|found| found.copy(&Layout::default(), &[]));
    copy.map(|copy| copy.files[0].1.clone())
        .map_err(|error| error.message)
}

#[test]
fn a_copy_gets_nothing_without_which_the_original_does_not_work() {
    let servers = "environment: {ZOO_MY_ID: #, ZOO_SERVERS: 'server.1=s1:2888:3888 server.2=s2:2888:3888 server.3=s3:2888:3888'}";
    let zookeeper = |tag| copy_of_three(&format!("image: 'zookeeper:{tag}', {servers}"));
    assert!(zookeeper("3.4.14").unwrap().contains("clientPort=2181"));
    assert!(
        zookeeper("latest")
            .unwrap_err()
            .contains("no port for clients")
    );
    let routes = "--cluster nats://0.0.0.0:6222 --routes nats://s1:6222";
    let nats = |flags| copy_of_three(&format!("image: nats, command: '{routes} {flags}'"));
    assert!(nats("-js").unwrap_err().contains("no name"));
    // Here JetStream is the copy's own addition.
    assert!(nats("").unwrap().contains("name: \"cluster\""));
}

#[test]
fn a_seed_server_gets_the_routes_that_the_copys_jetstream_needs() {
    let service = |name, routes| {
        format!("  {name}: {{image: nats, command: '--cluster nats://0.0.0.0:6222 {routes}'}}\n")
    };
    let compose = format!(
        "services:\n{}{}",
        service("seed", ""),
        service("other", "--routes nats://seed:6222")
    );
    let notes = copy(&[("compose.yml", &compose)]).notes;
    assert!(
        notes
            .iter()
            .any(|note| note.text.contains("seed server has the routes")),
        "{notes:?}"
    );
}

#[test]
fn the_image_of_the_kubernetes_tutorial_takes_its_options() {
    let manifest = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: zk}
spec:
  serviceName: zk-hs
  replicas: 3
  template:
    spec:
      containers:
        - name: zk
          image: registry.k8s.io/kubernetes-zookeeper:1.0-3.4.10
          command: [sh, -c, start-zookeeper --servers=3 --tick_time=1700 --purge_interval=12]
";
    let copy = copy(&[("zk.yaml", manifest)]);
    assert_has(&copy, &["nodes = 3", "tickTime=1700", "syncLimit=5"]);
    assert!(!copy.files[0].1.contains("purgeInterval="));
}

#[test]
fn an_ensemble_of_confluent_has_the_default_limits_of_its_image() {
    let services = (1..=3).map(|id| {
        format!(
            "  z{id}:
    image: confluentinc/cp-zookeeper:7.3.2
    environment:
      ZOOKEEPER_CLIENT_PORT: 2181
      ZOOKEEPER_SYNC_LIMIT: 7
      ZOOKEEPER_SERVER_ID: {id}
      ZOOKEEPER_SERVERS: z1:2888:3888;z2:2888:3888;z3:2888:3888\n"
        )
    });
    let text = format!("services:\n{}", String::from_iter(services));
    assert_has(
        &copy(&[("compose.yml", &text)]),
        &["initLimit=10", "syncLimit=7"],
    );
}

#[test]
fn a_script_that_copies_a_missing_file_is_told_from_one_that_computes_it() {
    let error = copy_of_three(
        "image: nats, entrypoint: [sh, -c, 'cp /mnt/nats.conf /n.conf; nats-server -c /n.conf']",
    );
    assert!(
        error
            .unwrap_err()
            .contains("from a file that was not found")
    );
}

#[test]
fn an_override_beside_a_named_compose_file_is_mentioned() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("compose.yml");
    std::fs::write(&path, "services:\n  bus: {image: nats, command: -js}\n").unwrap();
    std::fs::write(dir.path().join("compose.override.yml"), "services: {}\n").unwrap();
    let configuration = Configuration::read(&[path]).unwrap().unwrap();
    let notes = configuration.copy(&Layout::default(), &[]).unwrap().notes;
    assert!(
        notes
            .iter()
            .any(|note| note.text.contains("compose.override.yml was not read")),
        "{notes:?}"
    );
}

#[test]
fn a_manifest_without_a_server_is_not_taken_for_a_compose_file() {
    let pod = "kind: Pod\nmetadata: {name: zk}\nspec:\n  containers: [{name: zk, image: own, command: [start-zookeeper]}]\n";
    for (first_line, message) in [
        ("apiVersion: v1", "found no container"),
        ("ApiVersion: v1", "no `apiVersion`"),
    ] {
        let error =
            Configuration::from_texts(&[("zk.yaml", &format!("{first_line}\n{pod}"))]).unwrap_err();
        assert!(error.message.contains(message), "{error}");
    }
}

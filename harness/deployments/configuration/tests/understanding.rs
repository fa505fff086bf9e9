//! What a reader does not understand is refused, or leaves the copy without a pass.

use super::super::{Configuration, Layout, NoteKind};

/// The definition of the copy, and its notes that prevent a pass.
fn copy_of(files: &[(&str, &str)]) -> (String, String) {
    let configuration = Configuration::from_texts(files).unwrap();
    let copy = configuration.copy(&Layout::default(), &[]).unwrap();
    let unmet = copy
        .notes
        .iter()
        .filter(|note| note.kind == NoteKind::Unresolved);
    let unmet = String::from_iter(unmet.map(|note| note.text.clone()));
    (copy.withheld.fill(&copy.files[0].1), unmet)
}

fn refusal_of(files: &[(&str, &str)]) -> String {
    Configuration::from_texts(files).unwrap_err().message
}

/// The services of a cluster of etcd, each with these further lines.
fn etcd_services(prefix: &str, image: &str, more: &str) -> String {
    let peers = [1, 2, 3]
        .map(|n| format!("{prefix}{n}=http://{prefix}{n}:2380"))
        .join(",");
    let service = |n| {
        format!(
            "  {prefix}{n}:\n    image: {image}\n    environment:\n      ETCD_NAME: {prefix}{n}\n      ETCD_INITIAL_CLUSTER: {peers}\n      \
             ETCD_INITIAL_ADVERTISE_PEER_URLS: http://{prefix}{n}:2380\n      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380\n{more}\n"
        )
    };
    [1, 2, 3].map(service).concat()
}

#[test]
fn two_clusters_in_one_project_are_named_and_not_merged() {
    let [first, second] = ["e", "v"].map(|prefix| etcd_services(prefix, "coreos/etcd:v3.5.9", ""));
    let message = refusal_of(&[("compose.yml", &format!("services:\n{first}{second}"))]);
    assert!(
        message.contains("2 separate clusters: one with e1, e2, e3 on e1, e2, e3; one with v1"),
        "{message}"
    );
}

#[test]
fn an_unknown_variable_key_or_tag_gets_no_pass() {
    let project = |image, more| format!("services:\n{}", etcd_services("e", image, more));
    let plain = project("bitnami/etcd:3.6.4", "");
    assert_eq!(copy_of(&[("compose.yml", &plain)]).1, "");
    let variable = project(
        "bitnami/etcd:3.6.4",
        "      ETCD_CFG_ELECTION_TIMEOUT: 7000",
    );
    assert!(
        copy_of(&[("compose.yml", &variable)])
            .1
            .contains("ETCD_CFG_ELECTION_TIMEOUT")
    );
    let key = project(
        "coreos/etcd:v3.5.9",
        "    comand: etcd --election-timeout 7000",
    );
    assert!(refusal_of(&[("compose.yml", &key)]).contains("no such key"));
    let tag = project(
        "coreos/etcd:v3.5.9",
        "      ETCD_ELECTION_TIMEOUT: !env TIMEOUT",
    );
    assert!(refusal_of(&[("compose.yml", &tag)]).contains("this tag"));
}

#[test]
fn a_script_is_followed_exactly_or_gets_no_pass() {
    let compose = "services:\n  a: {image: 'coreos/etcd:v3.5.9', command: [bash, /run.sh], volumes: ['./run.sh:/run.sh']}\n";
    let copy_after = |line: &str| {
        let script =
            format!("#!/bin/bash\nT=1500\n{line}\nexec etcd --name a --election-timeout=$T\n");
        copy_of(&[("compose.yml", compose), ("run.sh", &script)])
    };
    for line in ["f() { local T=2500; }; f", "(T=2500)", "echo | T=2500"] {
        let (definition, unmet) = copy_after(line);
        assert!(
            definition.contains("--election-timeout=1500") && unmet.is_empty(),
            "{line}"
        );
    }
    let unmet = copy_after("let T=T+500").1;
    assert!(
        unmet.contains("run.sh, line 3 uses `let`") && unmet.contains("docker://"),
        "{unmet}"
    );
}

#[test]
fn an_unknown_section_of_patroni_is_left_out_with_its_commands() {
    let file = "scope: main\nname: a\netcd3: {host: 'db:2379'}\nrestapi: {listen: '0.0.0.0:8008'}\n\
        postgresql:\n  listen: 0.0.0.0:5432\n  parameters_primary: {archive_command: ship}\n  on_start_command: ship\n";
    let (definition, unmet) = copy_of(&[("patroni.yml", file)]);
    assert!(
        !definition.contains("ship") && unmet.contains("postgresql.parameters_primary"),
        "{unmet}"
    );
}

#[test]
fn the_images_of_redis_and_valkey_have_their_own_settings() {
    let project = |primary: &str| {
        format!(
            "services:\n  redis: {primary}\n  sentinel: {{image: 'bitnami/redis-sentinel:8.2', scale: 3}}\n"
        )
    };
    let bitnami = project("{image: 'bitnami/redis:8.2'}");
    assert!(
        copy_of(&[("compose.yml", &bitnami)])
            .0
            .contains("save \"\"")
    );
    let valkey = project(
        "{image: 'valkey/valkey:9', environment: {VALKEY_EXTRA_FLAGS: '--appendfsync no'}}",
    );
    assert!(
        copy_of(&[("compose.yml", &valkey)])
            .0
            .contains("appendfsync no")
    );
}

#[test]
fn a_pod_has_the_map_of_its_namespace_and_an_escaped_dollar_sign() {
    let map = |namespace, timeout| {
        format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: tuning, namespace: {namespace}}}\ndata: {{T: '{timeout}'}}\n---\n"
        )
    };
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd, namespace: production}\nspec:\n  containers:\n  \
        - {name: etcd, image: 'coreos/etcd:v3.5.9', envFrom: [{configMapRef: {name: tuning}}], command: [sh, -c, 'exec etcd --name a --election-timeout=$${T}']}\n";
    let all = [
        map("staging", 1100),
        map("production", 4000),
        map("test", 1200),
        pod.to_owned(),
    ]
    .concat();
    assert!(
        copy_of(&[("all.yaml", &all)])
            .0
            .contains("--election-timeout=4000")
    );
}

#[test]
fn a_template_of_any_kind_is_refused_as_one() {
    for (name, value) in [
        ("sentinel.conf.tmpl", "$PRIMARY"),
        ("sentinel.conf.in", "@PRIMARY@"),
        ("sentinel.conf", "${var.primary}"),
    ] {
        let message = refusal_of(&[(name, &format!("sentinel monitor main {value} 6379 2\n"))]);
        assert!(message.contains("template"), "{name}: {message}");
    }
}

#[test]
fn a_replica_of_a_replica_gets_no_pass() {
    let project = |upstream: &str| {
        format!(
            "services:
  a: {{image: redis}}
  b: {{image: redis, command: --replicaof a 6379}}
  c: {{image: redis, command: --replicaof {upstream} 6379}}
  s: {{image: redis, command: redis-sentinel /s.conf, volumes: ['./s.conf:/s.conf']}}\n"
        )
    };
    let sentinel = "sentinel resolve-hostnames yes\nsentinel monitor main a 6379 1\n";
    let unmet = |upstream| copy_of(&[("compose.yml", &project(upstream)), ("s.conf", sentinel)]).1;
    assert_eq!(unmet("a"), "");
    assert!(unmet("b").contains("replicates another replica"));
}

#[test]
fn a_heading_in_an_environment_file_is_no_command() {
    let file = "ETCD_NAME=a\n[logging]\nETCD_LOG_LEVEL=info\n";
    assert_eq!(copy_of(&[("etcd.conf", file)]).1, "");
}

#[test]
fn an_image_whose_tag_begins_with_another_number_has_the_version_of_its_server() {
    use super::super::containers::images::Image;
    for (image, expected) in [
        ("k8s.gcr.io/kubernetes-zookeeper:1.0-3.4.10", Some("3.4.10")),
        ("confluentinc/cp-zookeeper:7.3.2", Some("3.6")),
        ("confluentinc/cp-zookeeper:7.10.1", Some("3.8")),
        ("confluentinc/cp-zookeeper:latest", None),
    ] {
        let version = (Image::find(image).unwrap().version)(image);
        assert_eq!(version.as_deref(), expected, "{image}");
    }
}

#[test]
#[ignore = "needs PostgreSQL: ./test all"]
fn another_major_version_of_postgresql_is_an_unmet_condition() {
    let file = "scope: a\nname: a\netcd3: {host: 'e:2379'}\nrestapi: {listen: 'a:8008'}\n\
        postgresql: {listen: 'a:5432', data_dir: /d, bin_dir: /usr/pgsql-9.6/bin}\n";
    let configuration = Configuration::from_texts(&[("patroni.yml", file)]).unwrap();
    let notes = configuration.copy(&Layout::default(), &[]).unwrap().notes;
    let mut unmet = notes.iter().filter(|note| note.kind.condition().is_some());
    assert!(unmet.any(|note| note.text.contains("has PostgreSQL 9,")));
}

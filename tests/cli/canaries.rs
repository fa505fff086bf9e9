//! Every command that reads configuration files runs on files full of canaries, and then all that it
//! printed or wrote is searched. `arguments.rs` does the same for all other text of the user's.

mod arguments;
mod search;

use std::fs;
use std::path::Path;

use random::Seed;

use self::search::{CANARY, NUMERIC_CANARY, search, search_below};
use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};
use crate::support::schism;

/// Writes the deployment to `in`, with another word for each `CANARY`, and a number for `NUMBER`.
fn plant(product: &str, dir: &Path) {
    let seed = std::env::var("SCHISM_PROPTEST_SEED").map_or(7, |seed| seed.parse().unwrap());
    let mut random = Seed::new(seed).named(product).stream();
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/canaries");
    for entry in fs::read_dir(from.join(product)).unwrap() {
        let entry = entry.unwrap();
        let mut text = read(entry.path());
        while text.contains("CANARY") {
            let word = format!("{CANARY}{:x}", random.below(1 << 32));
            text = text.replacen("CANARY", &word, 1);
        }
        let text = text.replace(
            "NUMBER",
            &format!("{NUMERIC_CANARY}{}", 10 + random.below(90)),
        );
        write(dir, &format!("in/{}", entry.file_name().display()), text);
    }
}

fn check_nothing_leaks(product: &str, event: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    plant(product, dir.path());
    let mut leaks = Vec::new();
    let mut run = |line: &str, code: i32, expected: &str| {
        let out = assert_exit_and_output(dir.path(), line, code, expected);
        search(line, (out.stdout + &out.stderr).as_bytes(), &mut leaks);
    };
    run("init copy --from in", 0, "results mask them");
    // Patroni's runs wait minutes for lost writes, and Sentinel's a minute for replicas that have
    // the wrong password. One at a time, they would not confirm a change before the deadline.
    let mostly_waits = matches!(product, "patroni" | "sentinel");
    let jobs = if mostly_waits { 3 } else { 1 };
    let options = format!("--event {event} --jobs {jobs} --within 12m --patch fix.patch");
    run(&format!("assess in {options}"), 1, "→");
    let suite = fs::read_dir(dir.path().join("results")).unwrap();
    let mut names = suite.map(|entry| entry.unwrap().file_name().display().to_string());
    let name = names.find(|name| name.starts_with("assess-")).unwrap();
    run(
        &format!("publish results/{name}/latest --disclose --out public"),
        0,
        "",
    );
    run("verify public", 0, "");
    for output in ["copy", "results", "public"] {
        search_below(&dir.path().join(output), &mut leaks);
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    dir
}

#[test]
#[ignore = "needs etcd"]
fn nothing_of_etcd_leaks_but_the_patch() {
    let dir = check_nothing_leaks("etcd", "power-loss");
    let patch = read(dir.path().join("fix.patch"));
    assert!(
        patch.contains("\n-ETCD_UNSAFE_NO_FSYNC=true # canary"),
        "{patch}"
    );
}

#[test]
#[ignore = "needs etcd"]
fn nothing_of_a_unit_leaks() {
    check_nothing_leaks("etcd-unit", "power-loss");
}

#[test]
#[ignore = "needs ZooKeeper"]
fn nothing_of_zookeeper_leaks() {
    check_nothing_leaks("zookeeper", "power-loss");
}

#[test]
#[ignore = "needs Redis"]
fn nothing_of_sentinel_leaks() {
    check_nothing_leaks("sentinel", "leader-crash");
}

#[test]
#[ignore = "needs NATS"]
fn nothing_of_nats_leaks() {
    check_nothing_leaks("nats", "leader-crash");
}

#[test]
#[ignore = "needs Patroni"]
fn nothing_of_patroni_leaks() {
    check_nothing_leaks("patroni", "power-loss");
}

/// etcd refuses an origin without a port, and quotes it. A placeholder would be quoted as it is.
#[test]
#[ignore = "needs etcd"]
fn a_lasting_copy_gives_its_servers_the_real_value() {
    let dir = tempfile::tempdir().unwrap();
    plant("etcd", dir.path());
    let file = read(dir.path().join("in/etcd.env"));
    let wrong = "ETCD_CORS=https://canary.test\n";
    write(dir.path(), "in/etcd.env", file + wrong);
    assert_exit_and_output(dir.path(), "init copy --from in", 0, "");
    let assess = ["assess", "copy", "--event", "leader-crash", "--no-remedies"];
    let out = schism(dir.path(), &assess);
    assert!(
        out.stdout.contains("invalid value \"*******************\""),
        "{}",
        out.stdout
    );
    fs::rename(dir.path().join("in"), dir.path().join("moved")).unwrap();
    let out = schism(dir.path(), &assess);
    assert!(
        out.stderr.contains("their paths in its file"),
        "{}",
        out.stderr
    );
}

#[test]
#[ignore = "needs etcd"]
fn a_copy_without_its_private_values_has_a_blind_spot() {
    let dir = tempfile::tempdir().unwrap();
    plant("etcd", dir.path());
    let file = read(dir.path().join("in/etcd.env"));
    // etcd would refuse a placeholder as an origin.
    let file = file.replace("ETCD_CORS", "ETCD_ORIGINS");
    write(dir.path(), "in/etcd.env", file);
    assert_exit_and_output(dir.path(), "init copy --from in", 0, "");
    fs::remove_file(dir.path().join("copy/.withheld")).unwrap();
    let run = "run copy/suite.toml --cell leader-crash";
    assert_exit_and_output(dir.path(), run, 0, "its servers got placeholders");
}

#[test]
fn an_assessment_of_files_that_0_5_0_stored_verifies_but_is_not_published_again() {
    let dir = tempfile::tempdir().unwrap();
    let record = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/assessment");
    assert_exit_and_output(dir.path(), &format!("verify {record}"), 0, "");
    let line = format!("publish {record} --disclose --out public");
    assert_exit_and_output(dir.path(), &line, 2, "may include passwords");
    assert!(!dir.path().join("public").exists());
}

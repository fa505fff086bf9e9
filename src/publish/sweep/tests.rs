use std::fs;
use std::path::{Path, PathBuf};

use records::result::Exit;
use records::{inventory, results};
use serde_json::json;

use crate::publish::recheck::recheck;
use crate::publish::{Options, evidence};
use crate::strategies::sweep::findings::tests::sweep_of;
use crate::strategies::sweep::record::{Status, Sweep};
use crate::strategies::sweep::status::tests::result_of;
use crate::strategies::sweep::store;
use support::check::custom::Permission;
use support::error::Failure;

const PLAN: &str = r#"[[cell]]
system = "./db"
system-params = {}
workload-params = { key = "L1", script = "alone", rivals = "stay", variant = "" }
faults = [{ fault = "kill", on = { step = "acquire", command = "SET" } }]
"#;

/// Any violation serves, and a duplicate id has the shortest history.
const HISTORY: &str = r#"{"schism":1,"kind":"history","workload":"ids","checkers":["unique-ids"],"asserts":["unique-ids"],"params":{"holder_key":"L1"},"rules":7}
{"i":0,"t":1,"p":0,"type":"invoke","f":"generate","value":null}
{"i":1,"t":2,"p":0,"type":"ok","f":"generate","value":7}
{"i":2,"t":3,"p":0,"type":"invoke","f":"generate","value":null}
{"i":3,"t":4,"p":0,"type":"ok","f":"generate","value":7}
{"i":4,"t":5,"p":"observer","type":"info","f":"message","value":{"step":"acquire","command":"SET /home/ann/key","text":"AUTH sesame"}}
"#;

/// Stores a sweep of a user's system, with one violated case.
async fn stored_sweep(results: &Path, id: &str) -> (PathBuf, Sweep) {
    let mut sweep = Sweep {
        id: id.to_owned(),
        ..sweep_of(&["plain alone acquire kill: x"])
    };
    let dir = crate::runner::store::create(results, &sweep).unwrap();
    for (name, text) in [
        ("runs/L1/plan.toml", PLAN),
        ("runs/L1/history.jsonl", HISTORY),
        ("runs/L1/nodes/n1/db.log", ""),
        ("cluster/db/system.toml", ""),
        ("cluster/db/.env", ""),
    ] {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        fs::write(dir.join(name), text).unwrap();
    }
    let run = dir.join("runs/L1");
    let mut result = result_of("violation", json!([]), Some(1));
    std::os::unix::fs::symlink("../../cluster/db", run.join("db")).unwrap();
    result.digests.extend(
        ["plan.toml", "history.jsonl"]
            .map(|it| (it.to_owned(), results::digest(&run.join(it)).unwrap())),
    );
    let result = recheck(run.clone(), result, Permission::Run).await.now.run;
    results::write_result(&run, &result).unwrap();
    sweep.cases[0].runs[0].status = Status::of(&result, |_| None);
    store::save(&dir, &sweep).unwrap();
    (dir, sweep)
}

async fn verify(dir: &Path) -> Exit {
    crate::publish::verify(dir, Permission::Run)
        .await
        .unwrap_or_else(Failure::print)
}

async fn publish(dirs: &[&Path], out: &Path, flags: &[&str]) -> Exit {
    let options = Options {
        out: Some(out.to_owned()),
        disclose: flags.contains(&"--disclose"),
        logs: false,
        history_bytes_max: u64::MAX,
        permission: Permission::Run,
    };
    let dirs = Vec::from_iter(dirs.iter().map(PathBuf::from));
    crate::publish::publish(&dirs, &options)
        .await
        .map_or_else(Failure::print, |_| Exit::Passed)
}

#[tokio::test]
async fn a_forged_record_fails_even_with_matching_pages() {
    let results = tempfile::tempdir().unwrap();
    let (dir, sweep) = stored_sweep(results.path(), "a").await;
    let out = results.path().join("out");
    assert_eq!(verify(&dir).await, Exit::Passed);
    let forgeries: [fn(&mut Sweep); 8] = [
        |it| it.cases[0].runs[0].status = Status::NotReached,
        |it| it.cases[0].runs[0].is_control = true,
        |it| it.cases[0].aim.as_mut().unwrap().column = "pause".to_owned(),
        |it| it.cases[0].aim.as_mut().unwrap().step.nth = 2,
        |it| it.cases[0].variant = "shared".to_owned(),
        |it| it.cases[0].runs.extend_from_within(..),
        |it| it.cases.clear(),
        |it| {
            if let Status::Violated(violated) = &mut it.cases[0].runs[0].status {
                violated.documented = Some("It is fine.".to_owned());
            }
        },
    ];
    for forge in forgeries {
        let mut forged = sweep.clone();
        forge(&mut forged);
        store::save(&dir, &forged).unwrap();
        assert!(
            matches!(verify(&dir).await, Exit::Violation | Exit::Inconclusive),
            "{forged:?}"
        );
        assert_ne!(publish(&[&dir], &out, &["--disclose"]).await, Exit::Passed);
        assert!(!out.exists());
    }
}

#[tokio::test]
async fn a_changed_or_removed_file_fails() {
    let results = tempfile::tempdir().unwrap();
    let (dir, _) = stored_sweep(results.path(), "a").await;
    for (name, from, to) in [
        ("runs/L1/history.jsonl", ":7", ":8"),
        ("runs/L1/plan.toml", "./db", "./other"),
        ("runs/L1/result.json", "\"invalid\"", "\"valid\""),
        ("index.html", "✗1", "✓"),
        ("summary.md", "✗1", "✓"),
    ] {
        let path = dir.join(name);
        let text = fs::read_to_string(dir.join(name)).unwrap();
        fs::write(&path, text.replace(from, to)).unwrap();
        assert_eq!(verify(&dir).await, Exit::Violation, "{name}");
        fs::remove_file(&path).unwrap();
        assert_eq!(verify(&dir).await, Exit::Violation, "{name}");
        fs::write(&path, text).unwrap();
    }
}

#[tokio::test]
async fn a_census_has_only_what_readers_need_and_can_be_published_again() {
    let results = tempfile::tempdir().unwrap();
    let [out, again] = ["out", "again"].map(|it| results.path().join(it));
    let a = stored_sweep(results.path(), "a").await.0;
    let b = stored_sweep(results.path(), "b").await.0;
    assert_eq!(publish(&[&a, &b], &out, &[]).await, Exit::Usage);
    assert_eq!(
        publish(&[&a, &b], &out, &["--disclose"]).await,
        Exit::Passed
    );
    assert_eq!(publish(&[&a], &out, &["--disclose"]).await, Exit::Usage);
    assert_eq!(
        publish(&[&out], &again, &["--disclose"]).await,
        Exit::Passed
    );
    assert_eq!(verify(&again).await, Exit::Passed);
    assert!(
        fs::read_to_string(again.join("db/index.html"))
            .unwrap()
            .contains("SET .../key")
    );
    let archive = tempfile::tempdir().unwrap();
    evidence::unpack(&again.join("db"), archive.path()).unwrap();
    for file in [
        out.join("db/index.html"),
        out.join("db/summary.md"),
        archive.path().join("runs/L1/history.jsonl"),
    ] {
        assert!(!fs::read_to_string(file).unwrap().contains("sesame"));
    }
    let expected = [
        "cluster/db/system.toml",
        "runs/L1/history.jsonl",
        "runs/L1/plan.toml",
        "runs/L1/result.json",
    ];
    assert_eq!(
        inventory::files_below(archive.path()).unwrap(),
        expected.map(Path::new)
    );
    fs::remove_dir_all(again.join("db-2")).unwrap();
    assert_eq!(verify(&again).await, Exit::Violation);
}

#[tokio::test]
async fn a_shard_is_published_only_after_a_merge() {
    let results = tempfile::tempdir().unwrap();
    let (dir, mut sweep) = stored_sweep(results.path(), "a").await;
    let out = results.path().join("out");
    sweep.shard = Some("1/2".parse().unwrap());
    store::save(&dir, &sweep).unwrap();
    assert_eq!(verify(&dir).await, Exit::Passed);
    assert_eq!(publish(&[&dir], &out, &["--disclose"]).await, Exit::Usage);
    let (merged, _) = crate::strategies::sweep::merge::merge(&[dir], results.path(), None).unwrap();
    assert_eq!(
        publish(&[&merged], &out, &["--disclose"]).await,
        Exit::Passed
    );
    assert_eq!(verify(&out).await, Exit::Passed);
}

#[tokio::test]
async fn a_killed_sweep_verifies_unless_it_omits_a_violation() {
    let results = tempfile::tempdir().unwrap();
    let (dir, mut sweep) = stored_sweep(results.path(), "a").await;
    let out = results.path().join("out");
    sweep.unfinished = Some("killed".to_owned());
    store::save(&dir, &sweep).unwrap();
    for page in crate::strategies::pages::PAGES {
        fs::remove_file(dir.join(page)).unwrap();
    }
    fs::create_dir(dir.join("runs/L2")).unwrap();
    assert_eq!(verify(&dir).await, Exit::Passed);
    assert_eq!(publish(&[&dir], &out, &["--disclose"]).await, Exit::Passed);
    assert_eq!(verify(&out).await, Exit::Passed);
    fs::copy(
        dir.join("runs/L1/result.json"),
        dir.join("runs/L2/result.json"),
    )
    .unwrap();
    assert_eq!(verify(&dir).await, Exit::Violation);
    assert_eq!(
        publish(&[&dir], &out.join("again"), &["--disclose"]).await,
        Exit::Inconclusive
    );
}

#[tokio::test]
async fn a_known_violation_hides_no_other_one_of_its_run() {
    let results = tempfile::tempdir().unwrap();
    let (dir, mut sweep) = stored_sweep(results.path(), "a").await;
    let recorded = sweep.cases[0].runs[0].status.clone();
    let known = json!([{"fingerprint": recorded.label(), "issue": "https://example.org/1", "owner": "ann", "expires": "2099-01-01"}]);
    sweep.known = serde_json::from_value(known).unwrap();
    store::save(&dir, &sweep).unwrap();
    assert_eq!(
        publish(&[&dir], &results.path().join("out"), &[]).await,
        Exit::Passed
    );

    let stored = results::read_result(&dir.join("runs/L1")).unwrap().unwrap();
    let mut other = stored.properties[0].clone();
    other.fingerprint = Some("lease-stuck:other".to_owned());
    let mut run = recheck(dir.join("runs/L1"), stored, Permission::Run).await;
    run.now.run.properties.push(other);
    let refusal = super::check_excuse(&sweep, &recorded, &dir, "conclave", &run).unwrap_err();
    assert_eq!(refusal.exit, Exit::Violation);
}

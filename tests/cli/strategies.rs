//! What every strategy offers for nightly use. One body checks them all.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::assertions::{assert_contains, assert_exit_and_output, split_args};
use crate::files::{read, write};
use crate::serve::Server;
use crate::support::{command, run_to_exit};

struct Strategy {
    /// Its directory below `results`.
    name: &'static str,
    /// A command that passes, and a cell of its summary.
    passing: &'static str,
    cell: &'static str,
    /// The time limit that it needs, if any, and one that is too short, with the exit code.
    enough_time: &'static str,
    too_little_time: (&'static str, i32),
    /// A command with a violation, and its fingerprint.
    violating: &'static str,
    fingerprint: &'static str,
    /// What makes that command read the known violation, and the exit code then.
    known: (&'static str, i32),
}

#[test]
fn a_suite_has_everything_for_nightly_use() {
    check(&Strategy {
        name: "t",
        passing: "run passing.toml",
        cell: "a",
        enough_time: "",
        too_little_time: ("--deadline 1s", 4),
        violating: "run violating.toml",
        fingerprint: crate::suite_runs::VIOLATED,
        known: ("", 0),
    });
}

#[test]
fn a_search_has_everything_for_nightly_use() {
    check(&Strategy {
        name: "explore-db",
        passing: "explore ./db --workload set --workload-param rate=50 --nodes 1 --fault kill \
            --scenario cluster-restart --seed 1 --jobs 1",
        cell: "workload/set",
        enough_time: "--within 1s",
        // Its first run finishes in any case, which suffices for one workload.
        too_little_time: ("--within 1s", 0),
        violating: "explore ./db --workload set --workload-param rate=50 --nodes 1 --fault none --seed 1 --jobs 1 \
            --within 1s --checker-param log_must=['never-said']",
        fingerprint: crate::suite_runs::VIOLATED,
        known: ("--known known.toml", 0),
    });
}

#[test]
fn a_sweep_has_everything_for_nightly_use() {
    check(&Strategy {
        name: "sweep-db",
        passing: "sweep ./db --nodes 1 --script gives-up --fault reset --jobs 4",
        cell: "gives-up/quiet",
        enough_time: "",
        too_little_time: ("--within 1s", 3),
        violating: "sweep flawed/db --nodes 1 --script gives-up --fault reset --jobs 4",
        fingerprint: "mutual-exclusion:two-holders",
        // A client that fails without any fault gets none, so the sweep cannot pass.
        known: ("--known known.toml", 3),
    });
}

#[test]
fn an_assessment_has_everything_for_nightly_use() {
    check(&Strategy {
        name: "assess-db",
        passing: "assess ./db --servers 1 --event power-loss,leader-restart",
        cell: "power-loss",
        enough_time: "",
        too_little_time: ("--within 1s", 3),
        violating: "assess ./db --servers 1 --event power-loss --system-param no-fsync=true --no-remedies",
        fingerprint: "risk:power-loss:lost-writes",
        known: ("--known known.toml", 0),
    });
}

#[test]
fn assessments_are_published_side_by_side() {
    let dir = tempfile::tempdir().unwrap();
    let assess = "assess conclave --servers 1 --event power-loss --no-remedies";
    assert_exit_and_output(&dir, &format!("{assess} --results a"), 0, "");
    assert_exit_and_output(
        &dir,
        &format!("{assess} --results b --system-param no-fsync=true"),
        1,
        "",
    );
    assert_exit_and_output(
        &dir,
        "publish a/assess-conclave/latest b/assess-conclave/latest --disclose --out site",
        0,
        "",
    );
    assert_exit_and_output(&dir, "verify site", 0, "");
    assert_exit_and_output(
        &dir,
        "publish site/conclave-2 --disclose --out again",
        0,
        "",
    );
    for report in ["site/conclave-2", "again"] {
        let page = read(
            dir.path()
                .join(report)
                .join("runs/power-loss-1/report.html"),
        );
        assert_contains(
            &page,
            &[r#"<a href="../../evidence.tar.zst" title="plan.toml"#],
        );
    }
    let page = read(dir.path().join("site/summary.md"));
    assert_contains(
        &page,
        &[
            "| [conclave-2](<./conclave-2/index.html>) |",
            "acknowledged writes are lost",
        ],
    );
    write(&dir, "site/summary.md", page.replace('✗', "✓"));
    assert_exit_and_output(&dir, "verify site", 1, "summary.md");
}

#[test]
fn a_sweep_of_servers_has_everything_for_nightly_use() {
    check(&Strategy {
        name: "sweep-servers-db",
        passing: "sweep ./db --servers --nodes 1 --system-param snapshot-every=20000",
        cell: "power-loss",
        enough_time: "",
        too_little_time: ("--within 1s", 3),
        violating: "sweep ./db --servers --nodes 1 --system-param snapshot-every=20000 --system-param no-fsync=true",
        fingerprint: "lost-writes:lost-write",
        known: ("--known known.toml", 0),
    });
}

const SUITE: &str = "name = 't'
defaults = { system = './db', workload = 'register', nodes = 1, time-limit = '2s', settle = '2s' }
[[cell]]
id = 'a'
";

/// Each client takes a lock of its own, so that nobody is refused.
const FLAWED: &str = r#"extends = 'conclave'
client = """sed -u 's/"key":"/&'$(hostname)/ | {{schism}} client conclave"""
"#;

fn check(it: &Strategy) {
    let Strategy {
        name,
        passing,
        enough_time,
        fingerprint,
        ..
    } = it;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let schism = |line: &str, code, text: &str| {
        assert_exit_and_output(dir, line.trim_end(), code, text).stdout
    };
    let violating = format!("{SUITE}checker-params.log_must = ['never-said']\n");
    write(dir, "violating.toml", &violating);
    write(dir, "passing.toml", format!("{SUITE}[[cell]]\nid = 'b'"));
    write(dir, "db/system.toml", "extends = 'conclave'");
    write(dir, "flawed/db/system.toml", FLAWED);

    // A violation is a failure, until it is known.
    let out = run_to_exit(command(dir, &split_args(it.violating)).env("GITHUB_ACTIONS", "true"));
    assert_eq!(out.code, 1, "{}{}", out.stdout, out.stderr);
    assert_contains(&out.stdout, &[&format!("::error title={}::", it.cell)]);
    let violated = latest_with_exit(dir, it, 1);
    let entry = format!(
        "known = {{ fingerprint = '{fingerprint}', issue = 'https://example.org/1', owner = 'us', expires = 2999-01-01 }}"
    );
    write(dir, "known.toml", &entry);
    write(dir, "violating.toml", violating + &entry);
    let (flag, code) = it.known;
    schism(&format!("{} {flag}", it.violating), code, "");
    let known = latest_with_exit(dir, it, code);
    assert_contains(&read(known.join("junit.xml")), &["known-violation"]);

    // A time limit ends it, and `--resume` continues in the same directory.
    let (limit, code) = it.too_little_time;
    schism(&format!("{passing} {limit}"), code, "");
    let resumed = latest_with_exit(dir, it, code);
    schism(&format!("{passing} --resume {enough_time}"), 0, "");
    assert_eq!(latest_with_exit(dir, it, 0), resumed);

    // Shards pass only together.
    let work = passing
        .strip_prefix("run ")
        .map_or(format!("-- {passing}"), str::to_owned);
    let job = format!("schism {} \"$SUITE\"", split_args(passing)[0]);
    schism(&format!("render github --shards 2 {work}"), 0, &job);
    let shard =
        |number| format!("{passing} --shard {number}/2 --run-id 7 --results shards {enough_time}");
    schism(&shard(1), 0, "");
    schism("merge shards --run-id 7 --results half", 4, "");
    schism(&shard(2), 0, "");
    schism("merge shards --run-id 7", 0, "");
    let merged = latest_with_exit(dir, it, 0);

    let trends = schism(&format!("trends results/{name}"), 0, "✗~✓✓");
    assert_contains(&trends, &[fingerprint]);
    schism(
        &format!("compare {} {}", merged.display(), violated.display()),
        0,
        "new:",
    );
    assert_pages_link_to_results(dir, name);
    schism(&format!("publish results/{name}/latest --out site"), 0, "");
    schism("verify site", 0, "");

    // The directory that `trends` takes means its latest result, and no other directory is reported as damaged.
    schism(&format!("publish results/{name} --out again"), 0, "");
    schism(
        &format!("compare results/{name} {}", violated.display()),
        0,
        "new:",
    );
    for command in ["publish", "verify", "shrink", "replay", "compare site"] {
        schism(
            &format!("{command} results"),
            2,
            "name one, such as results/",
        );
    }
    schism(
        &format!("prune results/{name} --keep 1"),
        0,
        "only one suite or system",
    );
    for wrong in ["results".to_owned(), format!("results/{name}/latest")] {
        schism(
            &format!("trends {wrong}"),
            5,
            "pass a directory such as results/",
        );
    }

    // Only the older pass may be pruned, and only while nobody needs it.
    let prune = "prune results --keep 1 --all-kinds";
    for file in [
        resumed.join("notes.md"),
        dir.join("results/published/report.md"),
    ] {
        write(dir, file.to_str().unwrap(), resumed.to_str().unwrap());
        assert_eq!(schism(prune, 0, ""), "");
        fs::remove_file(file).unwrap();
    }
    let by_default = schism("prune results --keep 1 --dry-run", 0, "");
    assert_eq!(by_default.is_empty(), !passing.starts_with("run "));
    schism(prune, 0, "");
    let kept = [violated, known, resumed, merged].map(|it| it.exists());
    assert_eq!(kept, [true, true, false, true]);
}

/// The target of `latest`, whose files must all agree with the exit code.
#[track_caller]
fn latest_with_exit(dir: &Path, it: &Strategy, code: i32) -> PathBuf {
    let latest = dir.join(format!("results/{}/latest", it.name));
    let summary: Value = serde_json::from_str(&read(latest.join("summary.json"))).unwrap();
    assert_eq!(summary["exit"], code);
    let metric = format!("schism_exit_code{{suite=\"{}\"}} {code}\n", it.name);
    assert_contains(&read(latest.join("metrics.prom")), &[&metric]);
    let junit = read(latest.join("junit.xml"));
    assert_eq!(junit.contains("<failure"), code == 1, "{junit}");
    assert_eq!(junit.contains("<error"), code > 1, "{junit}");
    latest.canonicalize().unwrap()
}

fn assert_pages_link_to_results(dir: &Path, name: &str) {
    let server = Server::start(dir);
    for path in ["/".to_owned(), format!("/{name}/")] {
        let page = server.get(&path);
        assert_contains(&page, &["VIOLATION", "/index.html"]);
        let links = page.split("href=\"").filter_map(|it| it.split('"').next());
        for link in links.filter(|it| it.ends_with(".html")) {
            let response = server.get(&format!("{path}{link}"));
            assert!(response.starts_with("HTTP/1.1 200"), "{link}: {response}");
        }
    }
}

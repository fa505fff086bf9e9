//! Tests reports on a user-defined system: known violations, withheld results and tamper detection.

use std::fs;
use std::path::Path;

use crate::assertions::assert_exit_and_output;
use crate::files::{read, write};
use crate::support::{program_command, run_to_exit};

const SYSTEM: &str = r#"
port = 7100
client = "{{schism}} client conclave"
start = """
printf '%s\\n' {{log | quote}} {{bare}}
exec {{schism}} conclave serve --name n1 --data-dir data \\
    --peers n1={{ip}}:7101 --clients n1={{ip}}:{{port}}
"""
[params]
log = ""
bare = ""
"#;
const CLAIM: &str = "[[claim]]\nquote = 'It never panics.'\nurl = 'https://example.org'\nversion = '1'\nproperty = 'log-pattern'\n";
const FINDING: &str = "[[finding]]\nfingerprints = ['log-pattern']\ntitle = 'a public panic'\nimpact = 'i'\ncause = 'c'\nupstream = 'u'\nurl = 'https://example.org/1'\n";
const OLD: &str = "thread 'main' panicked at wal.rs:7:\nold bug at offset 12";
const NEW: &str = "thread 'main' panicked at wal.rs:9:\nnew bug";
const COARSE: &str = "log-pattern:forbidden-pattern-bpanicked-at";

/// Writes a system with CRLF line endings, and a suite whose cells log these texts.
fn write_suite(dir: &Path, defaults: &str, logs: &[&str]) {
    write(dir, "acme/system.toml", SYSTEM.replace('\n', "\r\n"));
    write(dir, "acme/claims.toml", CLAIM);
    // The words of a parameter are masked, unless a file that every run stores has them too.
    write(dir, "acme/messages.txt", logs.join("\n"));
    let mut suite = format!(
        "name = 't'\njobs = 2\n[defaults]\nsystem = './acme'\nworkload = 'ids'\nnodes = 1\ntime-limit = '2 s'\n{defaults}\n"
    );
    for (id, log) in logs.iter().enumerate() {
        suite += &format!("[[cell]]\nid = 'c{id}'\nsystem-params = {{ log = {log:?} }}\n");
    }
    write(dir, "s.toml", suite);
}

#[test]
fn quoted_parameters_are_not_shell_expanded_and_unquoted_ones_warn() {
    let dir = tempfile::tempdir().unwrap();
    let text = "it's $(echo expanded) pa$$word";
    write_suite(dir.path(), "system-params = { bare = '$HOME' }", &[text]);
    let out = assert_exit_and_output(&dir, "run s.toml", 0, "{{bare | quote}}");
    assert!(!out.stderr.contains("{{log | quote}}"));
    assert!(read(dir.path().join("results/t/latest/c0/nodes/n1/acme.log")).contains(text));
}

#[test]
fn a_known_log_violation_does_not_mask_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let precise = format!("{COARSE}:thread-main-panicked-at-wal-rs-old-bug-at-offset");
    for (fingerprint, log, code, text) in [
        (COARSE, OLD.to_owned(), 0, format!("use {precise}")),
        (
            COARSE,
            format!("{OLD}\nfatal error: new"),
            1,
            "fatal error".to_owned(),
        ),
        (
            &precise,
            format!("{OLD}\n{}", OLD.replace("12", "99")),
            0,
            "known violation".to_owned(),
        ),
        (&precise, format!("{OLD}\n{NEW}"), 1, "VIOLATION".to_owned()),
    ] {
        let known = format!(
            "known = {{ fingerprint = '{fingerprint}', issue = 'https://example.org', owner = 'us', expires = 2999-01-01 }}"
        );
        write_suite(dir.path(), &known, &[&log]);
        assert_exit_and_output(&dir, "run s.toml", code, &text);
    }
}

#[test]
fn a_report_states_withheld_results_and_verify_detects_forgery() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write_suite(dir, "", &["", OLD]);
    assert_exit_and_output(dir, "run s.toml", 1, "");
    let publish = "publish results/t/latest --out out";

    write(dir, "out/index.html", "mine");
    assert_exit_and_output(dir, publish, 2, "index.html");
    fs::rename(dir.join("out/index.html"), dir.join("out/notes.html")).unwrap();

    assert_exit_and_output(dir, &format!("{publish} --disclose"), 0, "2 runs");
    assert!(read(dir.join("out/details/acme.md")).contains("✗ contradicted"));
    assert_exit_and_output(dir, publish, 0, "withheld: c1");
    assert_exit_and_output(dir, "publish out --out out", 0, "1 run");
    let page = read(dir.join("out/report.md")) + &read(dir.join("out/details/acme.md"));
    assert!(
        page.lines()
            .take(5)
            .any(|line| line.contains("Results were withheld")),
        "{page}"
    );
    assert!(page.contains("not settled"), "{page}");
    for hidden in ["No violation", "not contradicted", "old bug"] {
        assert!(!page.contains(hidden), "{hidden} is in {page}");
    }
    assert_exit_and_output(dir, "verify out", 0, "1 of 1 run");

    write(dir, "acme/claims.toml", format!("{CLAIM}{FINDING}"));
    assert_exit_and_output(dir, publish, 0, "2 runs");
    assert!(read(dir.join("out/details/acme.md")).contains("a public panic"));
    assert_eq!(read(dir.join("out/notes.html")), "mine");

    let id = records::results::read_result(&dir.join("results/t/latest/c1"))
        .unwrap()
        .unwrap()
        .id;
    fs::remove_dir_all(dir.join("acme")).unwrap();
    fs::remove_dir_all(dir.join("results")).unwrap();
    assert_exit_and_output(
        dir,
        &format!("run out/runs/{id}/plan.toml"),
        1,
        "Forbidden pattern",
    );

    for (forgery, code) in [
        ("true", 0),
        ("sed -i s/✗/✓/g index.html report.md", 1),
        ("sed -i 's/ successful operations/0&/' report.md", 1),
        ("sed -i s/✗/✓/g details/acme.html", 1),
        ("rm evidence.tar.zst", 3),
        ("rm report.json", 1),
        (r#"sed -i 's/"schism": "/&0./' report.json"#, 0),
    ] {
        let script = format!(
            "rm -rf forged; cp -r out forged; cd forged; {forgery}; rm SHA256SUMS; find * -type f | xargs sha256sum >../sums; mv ../sums SHA256SUMS"
        );
        let forged = run_to_exit(&mut program_command(dir, "sh", &["-ec", &script]));
        assert_eq!(forged.code, 0, "{}", forged.stderr);
        assert_exit_and_output(dir, "verify forged", code, "");
    }
    // The last forgery claims another version, whose pages cannot be compared. So the reader gets the verdicts.
    assert_exit_and_output(dir, "verify forged", 0, "rules give: 1 passed, 1 violation");
    crate::published::forge_evidence(&dir.join("out"), |evidence| {
        fs::remove_dir_all(evidence.join("runs").join(&id)).unwrap();
    });
    assert_exit_and_output(dir, "verify out", 1, "cites this run");
}

/// The next test shows that today's schism writes this page.
#[test]
fn a_comparison_has_its_table_before_the_notes_and_the_changes_beside_the_defaults() {
    let published = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/results/published"));
    let page = read(published.join("defaults/summary.md"));
    let mut rest = page.as_str();
    for part in [
        "| the leader crashes |",
        // Only Patroni has a supporting service.
        "| all of etcd is lost | – | – | **",
        "## The author's notes",
        "| event | as given | with the changes |",
        "## Method",
    ] {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part}")).1;
    }
}

#[test]
fn published_reports_verify_and_have_enough_runs() {
    let published = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/results/published"));
    let reports = records::night::folders(published);
    assert!(!reports.is_empty());
    for name in reports {
        // `defaults` has only one run for each risk.
        let code = if name == "defaults" { 3 } else { 0 };
        let verified = assert_exit_and_output(published, &format!("verify {name}"), code, "");
        for problem in verified.stdout.lines().rev().skip(1) {
            let is_explained = problem.starts_with("Another version of schism")
                || problem.contains("the author left them out");
            assert!(is_explained, "{name}: {problem}");
        }
        let warnings = verified.stderr;
        let is_about_version = |line: &str| line.contains("another version of schism");
        assert!(warnings.lines().all(is_about_version), "{name}: {warnings}");
        if published.join(&name).join("census.json").exists() {
            continue;
        }
        let pages = fs::read_dir(published.join(&name).join("details")).unwrap();
        let page: String = pages.map(|page| read(page.unwrap().path())).collect();
        for flaw in ["weak evidence", "another plan", "not run"] {
            assert!(!page.contains(flaw), "{name}: {flaw}");
        }
        let manifest = read(published.join(format!("{name}/report.json")));
        let manifest: serde_json::Value = serde_json::from_str(&manifest).unwrap();
        assert_eq!(manifest["withheld"], serde_json::json!([]), "{name}");
    }
    // The size of a directory depends on the file system, so only files count.
    let files = [".", "-type", "f", "-printf", "%s\n"];
    let sizes = run_to_exit(&mut program_command(published, "find", &files)).stdout;
    assert!(sizes.lines().count() < 250);
    let bytes: u64 = sizes.lines().map(|size| size.parse::<u64>().unwrap()).sum();
    assert!((1..25_000_000).contains(&bytes), "{bytes}");
}

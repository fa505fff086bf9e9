//! Tests that `plan` rejects a workload that the client does not support, without starting a
//! cluster.

use std::fs;
use std::path::Path;

use crate::assertions::{assert_contains, assert_exits};
use crate::files::{read, write};
use crate::support::schism;

fn write_suite(dir: &Path, system: &str, workload: &str) {
    let suite =
        format!("name = 't'\n[[cell]]\nid = 'a'\nsystem = '{system}'\nworkload = '{workload}'");
    write(dir, "s.toml", suite);
}

#[test]
fn a_custom_client_is_queried_for_its_functions() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    assert_exits(0, dir, &["init", "db"]);
    write_suite(dir, "./db", "queue");
    let plan = |code, flags: &[&str]| {
        assert_exits(code, dir, &[&["plan", "s.toml"], flags].concat()).stderr
    };
    let refusal = ["does not support enqueue", "s.toml:5", "register"];
    assert_contains(&plan(2, &[]), &refusal);
    assert_contains(&plan(0, &["--no-client"]), &["cannot tell"]);

    let path = dir.join("db/system.toml");
    let definition = read(&path);
    let keys = "functions = ['read', 'write', 'cas', 'acquire', 'renew', 'release', 'replica-state']\nsecrets.password = 'touch asked'";
    fs::write(&path, format!("{keys}\n{definition}")).unwrap();
    assert_contains(&plan(2, &["--no-client"]), &refusal);
    assert_contains(&plan(2, &[]), &["disagree about status", "system.toml:1"]);
    assert!(!dir.join("db/asked").exists());

    fs::write(&path, definition).unwrap();
    write(dir, "db/client.py", "import not_installed");
    assert_contains(&plan(0, &[]), &["cannot tell", "not_installed"]);
}

/// `plan` starts the client of a copied system and compares its functions with the declared ones.
/// Clients whose library is missing are skipped.
#[test]
fn built_in_systems_list_the_functions_of_their_clients() {
    let dir = tempfile::tempdir().unwrap();
    for system in ::systems::SYSTEMS
        .iter()
        .filter(|one| one.events().is_none())
    {
        let copy = dir.path().join(system.name());
        fs::create_dir(&copy).unwrap();
        system.folder().write_to(&copy).unwrap();
        write_suite(dir.path(), &format!("./{}", system.name()), "ids");
        let out = schism(&dir, &["plan", "s.toml"]);
        assert!(out.code == 0 || out.stderr.contains("does not support generate"));
        assert!(!out.stderr.contains("disagree"), "{}", out.stderr);
    }
}

#[test]
fn a_matrix_beyond_the_limit_is_refused_before_it_is_expanded() {
    let dir = tempfile::tempdir().unwrap();
    let entries: String = (0..10)
        .map(|number| format!("k{number} = {{}}\n"))
        .collect();
    let matrix = format!("[[matrix]]\n{entries}").repeat(30);
    write(&dir, "big.toml", format!("name = 'big'\n{matrix}"));
    let out = assert_exits(2, &dir, &["plan", "big.toml"]);
    assert_contains(&out.stderr, &["1000000 cells", "limit is 100000"]);
}

#[test]
fn flags_and_either_spelling_override_the_settings_of_a_suite() {
    let dir = crate::files::dir_with_suite(
        "name = 't'\ndefaults.checker-params.availability_bound_ms = 9000\n[[cell]]\nid = 'a'\n\
         system = 'conclave'\nnodes = 1\nworkload = 'ids'\ntime-limit = '2s'\n\
         system-params.snapshot-every = 50\nchecker-params.availability-bound = '7s'",
    );
    for (setting, text) in [
        ("snapshot-evry=1", "did you mean"),
        ("snapshot-every=x", "integer"),
        ("heartbeat=1h", "at most half"),
    ] {
        let out = assert_exits(2, &dir, &["plan", "s.toml", "--system-param", setting]);
        assert_contains(&out.stderr, &[text]);
    }
    assert_exits(
        0,
        &dir,
        &["run", "s.toml", "--system-param", "snapshot-every=77"],
    );
    let plan = read(dir.path().join("results/t/latest/a/plan.toml"));
    assert_contains(
        &plan,
        &["snapshot-every = 77", "availability_bound_ms = 7000"],
    );
}
